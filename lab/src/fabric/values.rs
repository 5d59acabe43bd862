//! The Helm values of a fabric: those of the manual, and what day two changes in them.

use std::fmt;

use serde_json::{Value, json};

use super::MANUAL;
use crate::layout::{Fabric, Family, routed};

/// The values. They print as JSON, which is YAML too.
#[derive(Debug, Clone)]
pub struct Values(Value);

impl Values {
    /// The values of `docs/racks.md`, with the changes that it names for unnumbered links and for IPv6.
    pub fn new(fabric: Fabric, family: Family) -> Self {
        let heading = if fabric == Fabric::Racks { "\n## Racks\n" } else { "\n## Two leaves\n" };
        let block =
            MANUAL.split_once(heading).and_then(|(_, section)| section.split_once("```yaml")?.1.split_once("```"));
        let mut values = Self(block.and_then(|(yaml, _)| serde_yaml::from_str(yaml).ok()).unwrap_or_default());

        for leaf in crate::layout::fabric::LEAVES {
            if fabric == Fabric::Unnumbered {
                values.set_peer(leaf, "peerAddress", Value::Null);
                values.set_peer(leaf, "interface", json!(format!("up{leaf}")));
            }
            if family == Family::Dual {
                values.set_peer(leaf, "dualStackAddressFamily", json!(true));
            }
            if family == Family::Dual && fabric != Fabric::Racks {
                values.set_option(leaf, "allowedPrefixes", json!(["0.0.0.0/0", "::/0"]));
            }
        }
        values.set("/ipAddressPools/0", "addresses", json!(routed(family)));
        values
    }

    /// Sets a field of a leaf's BGPPeer; null removes it.
    pub fn set_peer(&mut self, leaf: u8, field: &str, value: Value) {
        self.set(&format!("/bgpPeers/{}", leaf - 1), field, value);
    }

    /// Sets a field of a leaf's BGPPeerOptions; null removes it.
    pub fn set_option(&mut self, leaf: u8, field: &str, value: Value) {
        self.set(&format!("/bgpPeerOptions/{}", leaf - 1), field, value);
    }

    fn set(&mut self, path: &str, field: &str, value: Value) {
        let Some(object) = self.0.pointer_mut(path).and_then(Value::as_object_mut) else { return };
        if value.is_null() {
            object.remove(field);
        } else {
            object.insert(field.to_owned(), value);
        }
    }
}

impl fmt::Display for Values {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:#}", self.0)
    }
}
