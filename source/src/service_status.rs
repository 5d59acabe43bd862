//! What the controller writes to a Service.

use std::net::IpAddr;
use std::sync::Arc;

use ferrolb_api::annotations::{ALLOCATED_FROM_POOL, PREVIOUS_IPS};

use crate::object::{Addresses, Service};

/// The part of a Service's status, and the annotations, that the controller writes.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ServiceStatus {
    /// `status.loadBalancer.ingress[].ip` in order.
    pub ips: Addresses,
    /// Annotation `metallb.io/ip-allocated-from-pool`: one name, or one for each address with a comma between them.
    pub pool: Option<Arc<str>>,
    /// Annotation `ferrolb.io/previous-ips`.
    pub previous: Option<Arc<str>>,
    /// Whether the status has fields that the controller never writes, such as a host name. A write replaces them.
    pub has_more: bool,
}

impl From<&Service> for ServiceStatus {
    fn from(service: &Service) -> Self {
        Self {
            ips: service.ingress.clone(),
            pool: service.annotations.get(ALLOCATED_FROM_POOL).map(Arc::from),
            previous: service.annotations.get(PREVIOUS_IPS).map(Arc::from),
            has_more: service.ingress_has_more,
        }
    }
}

impl ServiceStatus {
    /// Whether the status has neither addresses nor a pool.
    pub fn is_empty(&self) -> bool {
        self.ips.is_empty() && self.pool.is_none()
    }

    /// Each address with the name of its pool; nothing if another load balancer has written the status.
    pub fn pools(&self) -> impl Iterator<Item = (IpAddr, &str)> {
        self.ips.iter().copied().zip(self.pool.iter().flat_map(|names| names.split(',')).cycle())
    }

    /// The annotations; `None`: absent.
    pub(crate) fn annotations(&self) -> [(&'static str, Option<&str>); 2] {
        [(ALLOCATED_FROM_POOL, self.pool.as_deref()), (PREVIOUS_IPS, self.previous.as_deref())]
    }

    pub(crate) fn is_of(&self, service: &Service) -> bool {
        service.ingress == self.ips
            && service.ingress_has_more == self.has_more
            && self.annotations().iter().all(|(key, value)| service.annotations.get(key) == *value)
    }

    /// Gives a Service this status.
    pub fn apply_to(&self, service: &mut Service) {
        service.ingress.clone_from(&self.ips);
        service.ingress_has_more = self.has_more;
        for (key, value) in self.annotations() {
            match value {
                Some(value) => service.annotations.insert(key, value),
                None => service.annotations.remove(key),
            }
        }
    }
}
