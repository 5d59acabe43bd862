//! `returnPath` in Helm values and in the chart's ConfigMap.

use std::net::IpAddr;

use serde_json::Value;

use super::Reader;
use crate::addresses::parse_ip;
use crate::return_path::{KEY, ReturnPathSpec};

/// The values of four bits, without 0.
const MAX_GATEWAYS: usize = 15;
/// The bit by which kube-proxy masquerades (`masqueradeBit`, Kubernetes 1.34), and that by which older versions drop.
const KUBERNETES_BITS: u32 = 0xc000;

impl Reader {
    /// Reads the `returnPath` at `path`.
    pub(crate) fn return_path(&mut self, path: &str, value: &Value) {
        let Some(part) = self.part(path, value, &["enabled", "gateways", "mask"]) else { return };
        let mut spec = ReturnPathSpec::default();

        for (place, (path, value)) in self.list(part, "gateways", "[192.0.2.1]").into_iter().enumerate() {
            if place == MAX_GATEWAYS {
                self.refuse(&path, value, format!("at most {MAX_GATEWAYS} gateways are supported"));
                break;
            }
            match gateway(value.as_str().unwrap_or_default()) {
                Ok(gateway) if spec.gateways.contains(&gateway) => self.refuse(&path, value, "is listed twice"),
                Ok(gateway) => spec.gateways.push(gateway),
                Err(message) => self.refuse(&path, value, message),
            }
        }

        if let Some(value) = part.get("mask") {
            spec.mask = mask(value);
            if spec.mask.is_none() {
                let message = "must have four adjacent bits, such as 0xf0, and none of Kubernetes' bits 0xc000";
                self.refuse(&part.field("mask"), value, message);
            }
        }

        if part.get("enabled").is_none() && !spec.gateways.is_empty() {
            self.refuse(&part.field("enabled"), &Value::Null, "must be set to true (use the gateways) or false");
        }
        match self.flag(part, "enabled") {
            Some(false) => spec = ReturnPathSpec::default(),
            Some(true) if part.get("gateways").is_some() => {}
            // A spec without gateways would remove the return path.
            Some(true) | None => return,
        }
        let resource = self.entry_resource(path, KEY, spec);
        self.resources.return_path.push(resource);
    }
}

/// Reads `ADDRESS` or `ADDRESS%INTERFACE` (RFC 4007 section 11).
fn gateway(text: &str) -> Result<(IpAddr, Option<String>), &'static str> {
    let mut parts = text.trim().splitn(2, '%');
    let is_unicast = |address: &IpAddr| !address.is_unspecified() && !address.is_loopback() && !address.is_multicast();
    let Some(address) = parts.next().and_then(parse_ip).filter(is_unicast) else {
        return Err("must be the address of a router, without a prefix length, such as 192.0.2.1");
    };

    match (address, parts.next()) {
        (IpAddr::V6(address), None) if address.is_unicast_link_local() => {
            Err("a link-local address needs its interface, as in fe80::1%eth1")
        }
        (_, Some(name)) if !(1..=15).contains(&name.len()) || name.contains([' ', '/']) => {
            Err("the name of an interface must follow the %, as in fe80::1%eth1")
        }
        (_, interface) => Ok((address, interface.map(str::to_owned))),
    }
}

/// Reads a number, or a text with one: `--set` of Helm leaves `0xf0` a text.
fn mask(value: &Value) -> Option<u32> {
    let text = value.as_str().map_or_else(|| value.to_string(), |text| text.trim().to_lowercase());
    let mask = match text.strip_prefix("0x") {
        Some(digits) => u32::from_str_radix(digits, 16).ok()?,
        None => text.parse().ok()?,
    };
    (mask.checked_shr(mask.trailing_zeros())? == 0xf && mask & KUBERNETES_BITS == 0).then_some(mask)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;
    use crate::legacy::from_values;

    #[test]
    fn a_wrong_value_is_refused_with_its_field_and_what_would_be_right() {
        let many: Vec<String> = (1..=16).map(|host| format!("192.0.2.{host}")).collect();
        for (value, field, remedy) in [
            (json!({"gateways": ["192.0.2.1/24"]}), "gateways[0]", "without a prefix length"),
            (json!({"gateways": ["fe80::1"]}), "gateways[0]", "needs its interface"),
            (json!({"gateways": ["fe80::1%"]}), "gateways[0]", "name of an interface"),
            (json!({"enabled": true, "gateways": ["fd00::1", "FD00:0::1"]}), "gateways[1]", "twice"),
            (json!({"enabled": true, "gateways": many}), "gateways[15]", "at most 15"),
            (json!({"gateways": ["192.0.2.1"]}), "enabled", "must be set to true"),
            (json!({"mask": 0}), "mask", "four adjacent bits"),
            (json!({"mask": "0xff"}), "mask", "four adjacent bits"),
            (json!({"mask": 0xf000}), "mask", "0xc000"),
        ] {
            let problems = from_values(&json!({ KEY: value }), "values.yaml").unwrap_err();
            assert_eq!((problems.len(), &problems[0].field), (1, &format!("{KEY}.{field}")));
            assert!(problems[0].message.contains(remedy), "{problems:?}");
        }
    }

    proptest! {
        #[test]
        fn fuzz_spelling_does_not_matter(shift in 0..=28_u32, text in "(fe80::1|192.0.2.1|.{0,9})(%.{0,17})?") {
            let bits = 0xf_u32 << shift;
            for value in [json!(bits), json!(bits.to_string()), json!(format!(" 0X{bits:X}"))] {
                prop_assert_eq!(mask(&value), (!(11..=15).contains(&shift)).then_some(bits));
            }
            prop_assert_eq!(gateway(&text), gateway(&format!(" {text}\t")));
        }
    }
}
