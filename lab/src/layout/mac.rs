//! Hardware addresses.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// A hardware address.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Mac(pub [u8; 6]);

impl fmt::Display for Mac {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, byte) in self.0.iter().enumerate() {
            let colon = if index == 0 { "" } else { ":" };
            write!(f, "{colon}{byte:02x}")?;
        }
        Ok(())
    }
}

impl fmt::Debug for Mac {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl Mac {
    /// The link-local address with the modified EUI-64 of this one (RFC 4291 appendix A).
    pub(crate) fn link_local(self) -> std::net::Ipv6Addr {
        let Self([first, second, third, high, middle, low]) = self;
        [0xfe, 0x80, 0, 0, 0, 0, 0, 0, first ^ 2, second, third, 0xff, 0xfe, high, middle, low].into()
    }
}

impl FromStr for Mac {
    type Err = BadMac;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let mut bytes = [0; 6];
        let mut parts = text.split(':');
        for byte in &mut bytes {
            let part = parts.next().ok_or(BadMac)?;
            *byte = u8::from_str_radix(part, 16).map_err(|_not_hex| BadMac)?;
        }
        if parts.next().is_some() {
            return Err(BadMac);
        }
        Ok(Self(bytes))
    }
}

impl TryFrom<String> for Mac {
    type Error = BadMac;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        text.parse()
    }
}

impl From<Mac> for String {
    fn from(mac: Mac) -> Self {
        mac.to_string()
    }
}

/// The text is no hardware address in colon notation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("not a hardware address such as 02:00:00:00:00:01")]
pub struct BadMac;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hardware_addresses_survive_text_and_refuse_nonsense() {
        let mac: Mac = "02:00:00:00:ee:01".parse().unwrap();
        assert_eq!(mac, Mac([2, 0, 0, 0, 0xee, 1]));
        assert_eq!(serde_json::to_string(&mac).unwrap(), "\"02:00:00:00:ee:01\"");
        for wrong in ["", "02:00:00:00:ee", "02:00:00:00:ee:01:02", "02:00:00:00:ee:zz"] {
            assert_eq!(wrong.parse::<Mac>(), Err(BadMac), "{wrong}");
        }
    }

    #[test]
    fn link_local_addresses_follow_from_hardware_addresses() {
        assert_eq!(Mac([2, 0, 0, 0, 0, 1]).link_local().to_string(), "fe80::ff:fe00:1");
    }
}
