//! Assigned addresses that other Services list in `spec.externalIPs`. Speakers cannot see these: they read only Services of type
//! LoadBalancer.

use std::collections::BTreeMap;
use std::net::IpAddr;

use ferrolb_api::annotations::{self, ALLOCATED_FROM_POOL, ALLOW_SHARED_IP};
use ferrolb_source::Service;
use ferrolb_speaker::admin::{Fault, FaultCode};

/// A fault for each address whose traffic kube-proxy may send to another Service.
pub(crate) fn diverted(services: &BTreeMap<String, Service>) -> Vec<Fault> {
    let mut listing: BTreeMap<IpAddr, Vec<(&String, &Service)>> = BTreeMap::new();
    for (name, service) in services {
        for address in &service.external_ips {
            listing.entry(*address).or_default().push((name, service));
        }
    }

    let mut faults = Vec::new();
    for (name, holder) in services {
        if annotations::get(&holder.annotations, ALLOCATED_FROM_POOL).is_none() {
            continue;
        }
        for address in &holder.ingress {
            let mut others = listing.get(address).into_iter().flatten();
            let Some((other, _)) = others.find(|(other, service)| *other != name && !share(holder, service)) else {
                continue;
            };
            let message =
                format!("{address} is in spec.externalIPs of {other}, so kube-proxy may send its traffic there");
            faults
                .push(Fault { address: Some(*address), ..Fault::new(FaultCode::ExternalIp, "Service", name, message) });
        }
    }
    faults
}

/// Whether two Services have the same sharing key, and so use one address on purpose.
fn share(holder: &Service, other: &Service) -> bool {
    let key = annotations::get(&holder.annotations, ALLOW_SHARED_IP).filter(|key| !key.is_empty());
    key.is_some() && key == annotations::get(&other.annotations, ALLOW_SHARED_IP)
}

#[cfg(test)]
mod tests {
    use ferrolb_source::{Age, ClusterIps};
    use serde_json::json;

    use super::*;

    fn service(key: &str, ingress: &[&str], external: &[&str]) -> Service {
        let ingress: Vec<_> = ingress.iter().map(|ip| json!({ "ip": ip })).collect();
        let service = json!({
            "metadata": { "annotations": { ALLOCATED_FROM_POOL: "p", ALLOW_SHARED_IP: key } },
            "spec": { "type": "LoadBalancer", "externalIPs": external },
            "status": { "loadBalancer": { "ingress": ingress } },
        });
        Service::project(&serde_json::from_value(service).unwrap(), Age::default(), ClusterIps::AsWritten)
    }

    #[test]
    fn only_another_service_without_the_sharing_key_diverts_an_address() {
        let address = ["192.0.2.1"];
        for (own_key, other_key, expected) in [("k", "k", 0), ("k", "guess", 1), ("", "", 1)] {
            let holder = ("a/web".to_owned(), service(own_key, &address, &address));
            let other = ("b/ext".to_owned(), service(other_key, &[], &address));
            assert_eq!(diverted(&[holder, other].into()).len(), expected, "{own_key:?}, {other_key:?}");
        }
    }
}
