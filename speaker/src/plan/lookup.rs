//! Finds the Service that a user means.

use std::net::IpAddr;

use ferrolb_config::addresses::parse_ip;
use ferrolb_source::ObjectKey;

use super::Snapshot;
use crate::control_plane::{ControlPlane, NAME};

/// Maximum number of Services that an error names.
const MAX_NAMED: usize = 5;

/// The Service with this `NAMESPACE/NAME`, bare name or address. Of Services that share an address, the first.
///
/// # Errors
/// There is no such Service, or several namespaces have one of this name.
pub fn find_service(snapshot: &Snapshot, text: &str) -> Result<ObjectKey, String> {
    if let Some(ControlPlane { addresses, .. }) = &snapshot.options.control_plane {
        if parse_ip(text).is_some_and(|address| addresses.contains(&address)) || text.ends_with(&*NAME.name) {
            return Ok(NAME.clone());
        }
        return Err(format!("this speaker announces only the API server's address; ask for {}", NAME.name));
    }
    if let Some(address) = parse_ip(text) {
        return by_address(snapshot, address);
    }
    let Some((namespace, name)) = text.split_once('/') else { return by_name(snapshot, text) };

    let key = ObjectKey::new(namespace, name);
    if snapshot.cluster.services.contains_key(&key) {
        return Ok(key);
    }
    // The forms of kubectl and of BGP.
    if ["svc", "service", "services"].contains(&namespace) {
        return by_name(snapshot, name);
    }
    if let (Some(address), "32" | "128") = (parse_ip(namespace), name) {
        return by_address(snapshot, address);
    }
    let hint = by_name(snapshot, name).map_or_default(|other| format!("; there is {other}"));
    Err(format!("there is no Service {text} of type LoadBalancer{hint}"))
}

fn by_address(snapshot: &Snapshot, address: IpAddr) -> Result<ObjectKey, String> {
    if let Some((key, _)) = snapshot.cluster.services.iter().find(|(_, service)| service.ingress.contains(&address)) {
        return Ok(key.clone());
    }

    let node = snapshot.cluster.nodes.iter().find(|(_, node)| node.addresses().any(|own| own == address));
    let pool = snapshot.config.as_ref().and_then(|config| config.pool_of(&[address]));
    let place = match (node, pool) {
        (Some((node, _)), _) => format!("it is an address of node {node}"),
        (None, Some(pool)) => format!("it is unassigned in pool {:?}", pool.name),
        (None, None) => "it is in no pool; for the address of a pod use explain-route".to_owned(),
    };
    Err(format!("no Service has the address {address}: {place}"))
}

fn by_name(snapshot: &Snapshot, name: &str) -> Result<ObjectKey, String> {
    let mut found = Vec::new();
    for (key, service) in snapshot.cluster.services.iter() {
        if service.load_balancer && &*key.name == name {
            found.push(key);
        }
    }

    match found.as_slice() {
        [] => Err(format!("no namespace has a Service {name:?} of type LoadBalancer")),
        [key] => Ok((*key).clone()),
        several => {
            let named: Vec<String> = several.iter().take(MAX_NAMED).map(ToString::to_string).collect();
            let count = several.len();
            Err(format!("{count} namespaces have a Service {name:?}; choose one, such as {}", named.join(", ")))
        }
    }
}
