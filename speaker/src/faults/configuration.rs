//! The faults of the configuration, and of Services that have no address or a wrong annotation.

use ferrolb_api::annotations::KEEP_UDP_FLOWS;
use ferrolb_config::legacy::resource_name;
use ferrolb_config::{Config, legacy_beside_resources};
use ferrolb_source::{Endpoint, Family, FamilyPolicy, Service};

use crate::admin::{Fault, FaultCode};
use crate::node::Node;
use crate::plan::{assumed_release, competing_pools};

pub(super) fn check(node: &Node, faults: &mut Vec<Fault>) {
    let snapshot = node.snapshot();
    let labels = snapshot.cluster.nodes.get(snapshot.me.as_str()).map_or_default(|node| node.labels.clone());
    for problem in node.problems() {
        let mut fault = Fault::from(problem);
        if problem.forbids_announcement(&labels) {
            fault.message += "; until that is corrected, a speaker that starts or restarts announces no Service";
        }
        faults.push(fault);
    }
    if let Some((key, ip)) = node.address_without_pool() {
        let message = format!(
            "the newest configuration waits, because none of its pools has {ip} of {key}; unless you apply such a pool, the \
             controller takes the address within a minute"
        );
        faults.push(Fault::new(FaultCode::Configuration, "Namespace", &snapshot.cluster.namespace, message));
    }

    for object in legacy_beside_resources(&snapshot.cluster.resources) {
        let name = format!("{}/{}", object.namespace, object.name);
        let message = "its legacy configuration is in force beside the resources; if it is a leftover, delete the object, or with Helm the value configInline";
        faults.push(Fault::new(FaultCode::LegacyConfiguration, &object.kind, name, message));
    }

    faults.extend(competing_pools(snapshot).iter().map(Fault::from));
    if let Some(assumption) = assumed_release(snapshot) {
        faults.push(Fault::new(FaultCode::AssumedRelease, "ClusterInformation", "default", assumption));
    }

    let class = snapshot.options.class.as_deref();
    for (key, service) in snapshot.cluster.services.iter().filter(|(_, service)| service.load_balancer) {
        if !service.is_ours(class) {
            if let Some(message) = snapshot.config.as_ref().and_then(|config| other_class(service, class, config)) {
                faults.push(Fault::new(FaultCode::OtherClass, "Service", key, message));
            }
            continue;
        }

        if service.ingress.is_empty() {
            // Only the controller knows the reason; the command line adds it from the Service's events.
            faults.push(Fault::new(FaultCode::Pending, "Service", key, "no address is assigned"));
        } else if let Some(family) = missing_family(service) {
            faults.push(Fault::new(FaultCode::Pending, "Service", key, format!("no {family} address is assigned")));
        } else if let Some(message) = snapshot.config.as_ref().and_then(|config| unserved_request(service, config)) {
            faults.push(Fault::new(FaultCode::RequestNotServed, "Service", key, message));
        }
        if snapshot.host.observes_proxy && lacks_target_ports(service, snapshot.cluster.endpoints_of(key)) {
            let message = "no port has an endpoint; check that the pods declare each named targetPort";
            faults.push(Fault::new(FaultCode::NoTargetPort, "Service", key, message));
        }
        if let Err(value) = service.keeps_udp_flows() {
            let message = format!("annotation {KEEP_UDP_FLOWS}: {value:?} is ignored; write \"true\" or \"false\"");
            faults.push(Fault::new(FaultCode::Configuration, "Service", key, message));
        }
    }
}

/// Whether a Service has ready pods that serve none of its ports. A single spare port is common, and harms no client.
fn lacks_target_ports(service: &Service, endpoints: &[Endpoint]) -> bool {
    let is_served = |port| endpoints.iter().any(|endpoint| endpoint.serves(port));
    !service.port_names.is_empty()
        && endpoints.iter().any(|endpoint| endpoint.usable)
        && !service.port_names.iter().any(is_served)
}

/// The message for a Service of another class that requests or has something from these pools.
fn other_class(service: &Service, class: Option<&str>, config: &Config) -> Option<String> {
    let requested = service.requested_addresses().unwrap_or_default();
    let request = match requested.iter().chain(&service.ingress).find(|ip| config.pool_of(&[**ip]).is_some()) {
        Some(ip) if requested.contains(ip) => format!("requests {ip}"),
        Some(ip) => format!("uses {ip}"),
        None if service.ingress.is_empty() => {
            format!("requests pool {:?}", config.pools.get(service.requested_pool()?)?.name)
        }
        None => return None,
    };

    let [has, served] = [service.class.as_deref(), class].map(|class| match class {
        Some(class) => format!("loadBalancerClass {class:?}"),
        None => "no loadBalancerClass".to_owned(),
    });
    Some(format!("{request}, but has {has}; ferrolb serves Services with {served}"))
}

/// A family in which a Service requires or requests an address, and has none.
fn missing_family(service: &Service) -> Option<Family> {
    let family = *service.cluster_families.iter().find(|family| family.among(&service.ingress).is_none())?;
    let is_requested = family.among(&service.requested_addresses().unwrap_or_default()).is_some();
    (is_requested || service.family_policy == FamilyPolicy::RequireDualStack).then_some(family)
}

/// The message for a Service with addresses that are not all that it requests.
fn unserved_request(service: &Service, config: &Config) -> Option<String> {
    let requested = match service.requested_addresses() {
        Ok(requested) => requested,
        Err(error) => return Some(error.to_string()),
    };
    if let Some(ip) = requested
        .iter()
        .find(|ip| !service.ingress.contains(ip) && service.cluster_families.contains(&Family::of(**ip)))
    {
        return Some(format!("requests {ip}, but does not have it"));
    }

    let name = service.requested_pool()?;
    match config.pools.get(name).or_else(|| config.pools.get(&resource_name(name))) {
        Some(pool) if service.ingress.iter().all(|ip| pool.contains(*ip)) => None,
        Some(_) => Some(format!("requests pool {name:?}, but has an address outside it")),
        None => Some(format!("requests pool {name:?}, which does not exist")),
    }
}
