//! One version of a Service, reduced to the fields that determine its addresses. It shares no code with the controller, so that
//! it does not share the controller's bugs.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::IpAddr;

use k8s_openapi::api::core::v1::Service;
use serde_json::Value;

use super::pools::Pool;

/// Annotation with the number of the edit that made a version; a client increments it with every edit.
pub(super) const EDIT: &str = "churn.ferrolb.io/edit";
const POOL: &str = "metallb.io/address-pool";
const REQUESTED: &str = "metallb.io/loadBalancerIPs";
const SHARING: &str = "metallb.io/allow-shared-ip";
const PREVIOUS: &str = "ferrolb.io/previous-ips";
const ALLOCATED_FROM: &str = "metallb.io/ip-allocated-from-pool";

/// `spec.ipFamilyPolicy`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Policy {
    Single,
    Prefer,
    Require,
}

/// A version of a Service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ServiceVersion {
    pub(super) name: String,
    pub(super) uid: String,
    /// `metadata.resourceVersion`, which orders all changes.
    pub(super) revision: u64,
    pub(super) edit: u64,
    pub(super) load_balancer: bool,
    sharing: Option<String>,
    /// The Service's selector, which is part of the sharing key with `externalTrafficPolicy: Local`.
    backend: String,
    ports: BTreeSet<(String, i32)>,
    /// For each family of its cluster IPs whether it is IPv6.
    pub(super) families: Vec<bool>,
    pub(super) policy: Policy,
    /// The requested addresses, sorted.
    pub(super) requested: Vec<IpAddr>,
    pub(super) pool: Option<String>,
    /// The pool that the annotation `ip-allocated-from-pool` names.
    pub(super) from: Option<String>,
    /// `status.loadBalancer.ingress`, sorted.
    pub(super) ingress: Vec<IpAddr>,
    /// The previous addresses that the Service may return to.
    undoable: Vec<IpAddr>,
}

// === impl ServiceVersion ===

impl ServiceVersion {
    /// Reads an object.
    pub(super) fn of(object: &Service) -> Self {
        let empty = BTreeMap::new();
        let annotations = object.metadata.annotations.as_ref().unwrap_or(&empty);
        let annotation = |key: &str| annotations.get(key).cloned();
        let spec = object.spec.clone().unwrap_or_default();
        let local = spec.external_traffic_policy.as_deref() == Some("Local");
        let ports = spec.ports.unwrap_or_default().into_iter();
        let balancer = object.status.as_ref().and_then(|status| status.load_balancer.clone()).unwrap_or_default();
        let ingress = balancer.ingress.unwrap_or_default().into_iter().filter_map(|entry| entry.ip);
        let cluster_ips = spec.cluster_ips.unwrap_or_default();
        let mut previous: Vec<Value> =
            serde_json::from_str(&annotation(PREVIOUS).unwrap_or_default()).unwrap_or_default();
        previous.retain(|entry| entry.get("undoUntil").is_some());
        Self {
            undoable: previous.iter().filter_map(|entry| entry.get("ip")?.as_str()?.parse().ok()).collect(),
            name: object.metadata.name.clone().unwrap_or_default(),
            uid: object.metadata.uid.clone().unwrap_or_default(),
            revision: object
                .metadata
                .resource_version
                .as_deref()
                .and_then(|text| text.parse().ok())
                .unwrap_or_default(),
            edit: annotation(EDIT).and_then(|text| text.parse().ok()).unwrap_or_default(),
            load_balancer: spec.type_.as_deref() == Some("LoadBalancer"),
            sharing: annotation(SHARING).filter(|key| !key.is_empty()),
            backend: if local { format!("{:?}", spec.selector.unwrap_or_default()) } else { String::new() },
            ports: ports.map(|port| (port.protocol.unwrap_or_else(|| "TCP".to_owned()), port.port)).collect(),
            families: cluster_ips.iter().map(|ip| ip.contains(':')).collect(),
            policy: match spec.ip_family_policy.as_deref() {
                Some("PreferDualStack") => Policy::Prefer,
                Some("RequireDualStack") => Policy::Require,
                _ => Policy::Single,
            },
            requested: sorted(annotation(REQUESTED).unwrap_or_default().split(',').map(str::to_owned)),
            pool: annotation(POOL).filter(|name| !name.is_empty()),
            from: annotation(ALLOCATED_FROM),
            ingress: sorted(ingress),
        }
    }

    /// The addresses that the Service holds; none unless it is a load balancer.
    pub(super) fn holds(&self) -> &[IpAddr] {
        if self.load_balancer { &self.ingress } else { &[] }
    }

    /// Whether two Services may hold one address: the same sharing key, the same endpoints where the traffic policy is
    /// Local, and no port in common.
    pub(super) fn may_share(&self, other: &Self) -> bool {
        self.sharing.is_some()
            && self.sharing == other.sharing
            && self.backend == other.backend
            && self.ports.is_disjoint(&other.ports)
    }

    /// Whether a Service that may share with this version may not share with the next one.
    pub(super) fn shuts_out(&self, next: &Self) -> bool {
        let on = |seen: &Self| (seen.sharing.clone(), seen.backend.clone(), seen.ports.clone());
        self.sharing.is_some() && on(self) != on(next)
    }

    /// Reason why the Service's own specification does not permit `ip`; `None`: it does.
    pub(super) fn objection(&self, ip: IpAddr) -> Option<String> {
        let Some(pool) = Pool::of(ip) else { return Some(format!("{ip} is in no pool")) };
        if self.pool.as_deref().is_some_and(|asked| asked != pool.name) {
            return Some(format!("it asks for another pool than {}", pool.name));
        }
        if self.requested_in(ip.is_ipv6()).is_some_and(|requested| requested != ip) {
            return Some(format!("it asks for {:?}", self.requested));
        }
        (!self.families.contains(&ip.is_ipv6())).then(|| format!("{ip} is not of its families"))
    }

    /// The first objection to one of `ips`, unless the request is unclear.
    pub(super) fn objection_to_any(&self, ips: &[IpAddr]) -> Option<String> {
        ips.iter().find_map(|ip| self.objection(*ip)).filter(|_| self.is_clear())
    }

    pub(super) fn requested_in(&self, v6: bool) -> Option<IpAddr> {
        self.requested.iter().copied().find(|ip| ip.is_ipv6() == v6)
    }

    /// Whether the requested addresses fit the families and the requested pool. If not, the Service keeps what it has.
    pub(super) fn is_clear(&self) -> bool {
        let own: Vec<IpAddr> = self.families.iter().filter_map(|v6| self.requested_in(*v6)).collect();
        own.is_empty() == self.requested.is_empty() && own.iter().all(|ip| self.objection(*ip).is_none())
    }

    /// Whether the next version has given up `ip` for a previous address.
    pub(super) fn undoes(&self, next: &Self, ip: IpAddr) -> bool {
        self.undoable.iter().any(|old| old.is_ipv6() == ip.is_ipv6() && !next.undoable.contains(old))
    }
}

impl fmt::Display for ServiceVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { name, revision, edit, sharing, backend, ports, families, policy, requested, pool, from, .. } = self;
        let kind = if self.load_balancer { "LoadBalancer" } else { "ClusterIP" };
        let ports: Vec<String> = ports.iter().map(|(protocol, port)| format!("{protocol}/{port}")).collect();
        let families: Vec<&str> = families.iter().map(|v6| if *v6 { "IPv6" } else { "IPv4" }).collect();
        write!(
            f,
            "{revision:>7}  {name} edit {edit}: {kind} {} {policy:?}, ports {}",
            families.join("+"),
            ports.join(",")
        )?;
        if let Some(sharing) = sharing {
            write!(f, ", shares on {sharing} {backend}")?;
        }
        if let Some(pool) = pool {
            write!(f, ", wants pool {pool}")?;
        }
        if !requested.is_empty() {
            write!(f, ", wants {requested:?}")?;
        }
        write!(f, "; has {:?} from {}", self.ingress, from.as_deref().unwrap_or("-"))
    }
}

fn sorted(texts: impl Iterator<Item = String>) -> Vec<IpAddr> {
    let mut ips: Vec<IpAddr> = texts.filter_map(|text| text.trim().parse().ok()).collect();
    ips.sort_unstable();
    ips
}
