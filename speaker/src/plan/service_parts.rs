//! Services whose addresses are in different pools, as after a pool was split. Each address follows the advertisements of its own pool.

use std::collections::BTreeMap;
use std::slice;

use ferrolb_config::Config;
use ferrolb_source::{ObjectKey, Service};

/// For each Service whose addresses are not in one pool, a copy for each address.
#[derive(Debug)]
pub(super) struct ServiceParts(BTreeMap<ObjectKey, Vec<Service>>);

// === impl ServiceParts ===

impl ServiceParts {
    pub(super) fn of<'a>(config: &Config, services: impl IntoIterator<Item = (&'a ObjectKey, &'a Service)>) -> Self {
        let mut parts = BTreeMap::new();
        for (key, service) in services {
            if service.ingress.len() == 2 && config.pool_of(&service.ingress).is_none() {
                let copies = service.ingress.iter().map(|ip| Service { ingress: [*ip].into(), ..service.clone() });
                parts.insert(key.clone(), copies.collect());
            }
        }
        Self(parts)
    }

    /// The copies of a Service, or else the Service itself.
    pub(super) fn get<'a>(&'a self, key: &ObjectKey, service: &'a Service) -> &'a [Service] {
        self.0.get(key).map_or(slice::from_ref(service), Vec::as_slice)
    }
}
