//! `address-pools`: addresses, and how they are announced.

use ferrolb_api::v1beta1::{AddressPoolSpec, LegacyBGPAdvertisement};
use serde_json::{Map, Value};

use super::reader::{Part, Reader};
use crate::address_pool;
use crate::kinds::Scope;

const POOL_KEYS: [&str; 6] = ["name", "protocol", "addresses", "auto-assign", "avoid-buggy-ips", "bgp-advertisements"];
const BGP_ADVERTISEMENT_KEYS: [&str; 4] = ["aggregation-length", "aggregation-length-v6", "localpref", "communities"];

impl Reader {
    pub(super) fn pool(&mut self, path: &str, value: &Value) {
        let Some(part) = self.part(path, value, &POOL_KEYS) else { return };
        let Some((written, name)) = self.name(part, "pool") else { return };
        let spec = AddressPoolSpec {
            protocol: match part.get("protocol") {
                Some(Value::String(protocol)) => protocol.clone(),
                other => other.map_or_default(Value::to_string),
            },
            addresses: self.texts(part, "addresses", "192.0.2.0/24"),
            auto_assign: self.flag(part, "auto-assign"),
            avoid_buggy_ips: self.flag(part, "avoid-buggy-ips").unwrap_or(false),
            bgp_advertisements: self.bgp_advertisements(part),
        };
        let pool = self.named(path, written, name, spec);
        address_pool::add(pool, &mut self.resources, &mut self.problems);
    }

    fn bgp_advertisements(&mut self, pool: Part<'_>) -> Vec<LegacyBGPAdvertisement> {
        if pool.get("bgp-advertisements").and_then(Value::as_object).is_some_and(Map::is_empty) {
            return Vec::new();
        }
        self.scope = Scope::Announcement;
        let mut advertisements = Vec::new();
        for (path, entry) in self.list(pool, "bgp-advertisements", "[{aggregation-length: 32}]") {
            // MetalLB reads null as an advertisement with all defaults.
            if entry.is_null() {
                advertisements.push(LegacyBGPAdvertisement::default());
                continue;
            }
            let Some(part) = self.part(&path, entry, &BGP_ADVERTISEMENT_KEYS) else {
                advertisements.push(LegacyBGPAdvertisement::default());
                continue;
            };
            advertisements.push(LegacyBGPAdvertisement {
                aggregation_length: self.number(part, "aggregation-length", 32),
                aggregation_length_v6: self.number(part, "aggregation-length-v6", 128),
                local_pref: self.number(part, "localpref", u32::MAX.into()),
                communities: self.texts(part, "communities", "64512:100"),
            });
        }
        self.scope = Scope::Allocation;
        advertisements
    }
}
