//! The addresses, pool and sharing key that a Service requests by annotations and `spec.loadBalancerIP`.

use ferrolb_api::annotations::{self, ADDRESS_POOL, ALLOW_SHARED_IP, LOAD_BALANCER_IPS};
use ferrolb_config::addresses::parse_ip;
use ferrolb_config::overlooked;
use thiserror::Error;

use crate::families::Family;
use crate::object::{Addresses, Service};

/// Error in the addresses that a Service requests.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Error)]
pub enum RequestError {
    /// Both the annotation and the field are set.
    #[error("service can not have both {LOAD_BALANCER_IPS} and svc.Spec.LoadBalancerIP")]
    Both,
    /// A part of the annotation is no address.
    #[error("invalid address {0:?} in {LOAD_BALANCER_IPS}: write one address, or an IPv4 and an IPv6 address separated by a comma{hint}", hint = overlooked(.0))]
    Address(String),
    /// The field is no address.
    #[error("invalid spec.loadBalancerIP {0:?}: write one address{hint}", hint = overlooked(.0))]
    LoadBalancerIp(String),
    /// The annotation has two addresses of one family.
    #[error("{LOAD_BALANCER_IPS} asks for {0}: at most one address of each family")]
    Families(String),
}

impl Service {
    /// The requested addresses, at most one of each family.
    ///
    /// # Errors
    /// The request is malformed or ambiguous.
    pub fn requested_addresses(&self) -> Result<Addresses, RequestError> {
        let mut ips = Addresses::new();
        let mut add = |ip| {
            if Family::of(ip).among(&ips).is_none() {
                ips.push(ip);
            }
            ips.contains(&ip)
        };

        let list = self.annotation(LOAD_BALANCER_IPS).unwrap_or_default();
        for text in list.split(',').map(str::trim).filter(|text| !text.is_empty()) {
            let Some(ip) = parse_ip(text) else { return Err(RequestError::Address(text.to_owned())) };
            if !add(ip) {
                return Err(RequestError::Families(list.to_owned()));
            }
        }

        if let Some(text) = self.requested_ip.as_deref() {
            let Some(ip) = parse_ip(text.trim()) else { return Err(RequestError::LoadBalancerIp(text.to_owned())) };
            if !add(ip) {
                return Err(RequestError::Both);
            }
        }
        Ok(ips)
    }

    /// The error for which MetalLB and release 0.4.0 ignore a request that [`requested_addresses`](Self::requested_addresses) understands.
    pub fn request_irregularity(&self) -> Option<RequestError> {
        let list = self.annotation(LOAD_BALANCER_IPS)?;
        if self.requested_ip.is_some() {
            return Some(RequestError::Both);
        }
        (list.split(',').count() != self.requested_addresses().ok()?.len())
            .then(|| RequestError::Address(list.to_owned()))
    }

    /// The name of the requested pool.
    pub fn requested_pool(&self) -> Option<&str> {
        self.annotation(ADDRESS_POOL)
    }

    /// The value of the annotation `allow-shared-ip`.
    pub fn sharing_annotation(&self) -> Option<&str> {
        self.annotation(ALLOW_SHARED_IP)
    }

    /// The value of an annotation, or of its deprecated name. An empty one counts as absent, and hides the deprecated one.
    fn annotation(&self, key: &str) -> Option<&str> {
        let own = self.annotations.get(key);
        // Fast path: deprecated annotations are rare, and this runs for every Service.
        let value = own.or_else(|| {
            annotations::deprecated(&self.annotations).next()?;
            annotations::get(&self.annotations, key)
        });
        value.filter(|value| !value.is_empty())
    }
}
