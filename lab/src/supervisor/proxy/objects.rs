//! Services and their endpoints, reduced to what the rules need: from manifests, or from an API server.
//!
//! In a directory, a file below `status/` replaces the status of its manifest.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ferrolb_text::yaml;
use k8s_openapi::api::core::v1::{Service as ApiService, ServicePort};
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::ResourceExt;
use serde_json::Value;

use crate::layout::host_of;

/// Everything that the rules depend on.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Objects {
    /// Services of type LoadBalancer, by `namespace/name`.
    pub(crate) services: BTreeMap<String, Service>,
    /// Objects that could not be read, with the reason.
    pub(crate) problems: BTreeSet<String>,
}

/// A service of type LoadBalancer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Service {
    pub(crate) ports: Vec<Port>,
    pub(crate) traffic: TrafficPolicy,
    /// The addresses in the Service's status.
    pub(crate) addresses: Vec<IpAddr>,
}

/// A port of a service, with the endpoints behind it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Port {
    pub(crate) name: String,
    pub(crate) number: u16,
    pub(crate) protocol: Protocol,
    pub(crate) endpoints: Vec<Endpoint>,
}

/// A ready endpoint.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Endpoint {
    pub(crate) address: SocketAddr,
    pub(crate) node: Option<String>,
}

/// `spec.externalTrafficPolicy`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum TrafficPolicy {
    Cluster,
    Local,
}

/// The transport protocols that the rules know.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Protocol {
    Tcp,
    Udp,
}

// === impl Objects ===

impl Objects {
    /// Reads the manifest directory. What cannot be read is left out and named among the problems.
    pub(crate) fn read(folder: &Path) -> io::Result<Self> {
        let mut reader = Reader::default();
        for path in files(folder)? {
            // A file that went away in between is no problem.
            let Ok(text) = ferrolb_text::read(&path) else { continue };
            reader.read(&text, path.strip_prefix(folder).unwrap_or(&path));
        }
        Ok(reader.finish())
    }

    /// Converts the objects of an API server. What cannot be read is left out and named among the problems.
    pub(crate) fn of(services: &[Arc<ApiService>], slices: &[Arc<EndpointSlice>]) -> Self {
        let services = services.iter().map(|service| (key(&**service), (**service).clone())).collect();
        let slices = slices.iter().map(|slice| (**slice).clone()).collect();
        Reader { services, slices, problems: BTreeSet::new() }.finish()
    }
}

/// Whether a path under `folder` may hold Services or endpoints. The other statuses are those of pools and speakers.
pub(super) fn is_read(folder: &Path, path: &Path) -> bool {
    let Ok(status) = path.strip_prefix(folder.join("status")) else { return true };
    status.as_os_str().is_empty() || status.starts_with("services")
}

/// The manifests under `folder`, in order of their names, those with status last.
fn files(folder: &Path) -> io::Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    let mut folders = vec![folder.to_owned()];
    while let Some(next) = folders.pop() {
        let entries = match fs::read_dir(&next) {
            Ok(entries) => entries,
            Err(error) if next == folder => return Err(error),
            Err(_gone) => continue,
        };
        for path in entries.flatten().map(|entry| entry.path()).filter(|path| is_read(folder, path)) {
            if path.is_dir() {
                folders.push(path);
            } else if yaml::is_named(&path) {
                found.push(path);
            }
        }
    }
    let status = folder.join("status");
    found.sort_by_key(|path| (path.starts_with(&status), path.clone()));
    Ok(found)
}

/// `namespace/name`.
fn key(object: &impl ResourceExt) -> String {
    format!("{}/{}", object.namespace().as_deref().unwrap_or("default"), object.name_any())
}

/// Reader of Services and EndpointSlices, which collects their problems.
#[derive(Default)]
struct Reader {
    services: BTreeMap<String, ApiService>,
    slices: Vec<EndpointSlice>,
    problems: BTreeSet<String>,
}

impl Reader {
    fn read(&mut self, text: &str, path: &Path) {
        let is_status = path.starts_with("status");
        for document in yaml::documents(text) {
            let read = document.map_err(|error| error.to_string());
            let read = read.and_then(|value| self.object(value, is_status).map_err(|error| error.to_string()));
            if let Err(error) = read {
                self.problems.insert(format!("{}: {error}", path.display()));
                return;
            }
        }
    }

    fn object(&mut self, value: Value, is_status: bool) -> Result<(), serde_json::Error> {
        match value.get("kind").and_then(Value::as_str) {
            Some("List") => {
                let items = value.get("items").and_then(Value::as_array).cloned().unwrap_or_default();
                items.into_iter().try_for_each(|item| self.object(item, is_status))
            }
            Some("Service") => {
                let service: ApiService = serde_json::from_value(value)?;
                let key = key(&service);
                if !is_status {
                    self.services.insert(key, service);
                } else if let Some(known) = self.services.get_mut(&key) {
                    known.status = service.status;
                }
                Ok(())
            }
            Some("EndpointSlice") if !is_status => {
                self.slices.push(serde_json::from_value(value)?);
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn finish(self) -> Objects {
        let Self { services, slices, mut problems } = self;
        let mut by_service: BTreeMap<String, Vec<&EndpointSlice>> = BTreeMap::new();
        for slice in &slices {
            let Some(name) = slice.labels().get("kubernetes.io/service-name") else { continue };
            by_service
                .entry(format!("{}/{name}", slice.namespace().as_deref().unwrap_or("default")))
                .or_default()
                .push(slice);
        }

        let mut read = BTreeMap::new();
        for (key, service) in services {
            match load_balancer(&service, &by_service.remove(&key).unwrap_or_default()) {
                Ok(service) => read.extend(service.map(|service| (key, service))),
                Err(problem) => drop(problems.insert(format!("{}: {problem}", service.name_any()))),
            }
        }
        Objects { services: read, problems }
    }
}

/// A Service with its endpoints; `None` for one of another type than `LoadBalancer`.
fn load_balancer(service: &ApiService, own: &[&EndpointSlice]) -> Result<Option<Service>, String> {
    let spec = service.spec.clone().unwrap_or_default();
    if spec.type_.as_deref() != Some("LoadBalancer") {
        return Ok(None);
    }
    let port = |port: ServicePort| {
        let (name, protocol) = (port.name.unwrap_or_default(), protocol(port.protocol.as_deref())?);
        let mut endpoints: Vec<Endpoint> = own.iter().flat_map(|slice| endpoints(slice, &name, protocol)).collect();
        endpoints.sort();
        endpoints.dedup();
        Ok(Port { name, number: u16::try_from(port.port).map_err(|error| error.to_string())?, protocol, endpoints })
    };
    let status = service.status.clone().and_then(|status| status.load_balancer).and_then(|status| status.ingress);
    Ok(Some(Service {
        ports: spec.ports.unwrap_or_default().into_iter().map(port).collect::<Result<_, String>>()?,
        traffic: match spec.external_traffic_policy.as_deref() {
            Some("Local") => TrafficPolicy::Local,
            _ => TrafficPolicy::Cluster,
        },
        addresses: status.unwrap_or_default().into_iter().filter_map(|ingress| ingress.ip?.parse().ok()).collect(),
    }))
}

fn protocol(name: Option<&str>) -> Result<Protocol, String> {
    match name {
        None | Some("TCP") => Ok(Protocol::Tcp),
        Some("UDP") => Ok(Protocol::Udp),
        Some(other) => Err(format!("the lab has no rules for {other}")),
    }
}

/// The ready endpoints of a slice behind the port of that name and protocol.
fn endpoints(slice: &EndpointSlice, name: &str, transport: Protocol) -> Vec<Endpoint> {
    let port = slice.ports.iter().flatten().find(|port| {
        port.name.as_deref().unwrap_or_default() == name && protocol(port.protocol.as_deref()) == Ok(transport)
    });
    let Some(port) = port.and_then(|port| u16::try_from(port.port?).ok()) else { return Vec::new() };
    // Unknown counts as ready, as the API says.
    let ready = slice
        .endpoints
        .iter()
        .filter(|endpoint| endpoint.conditions.as_ref().and_then(|conditions| conditions.ready) != Some(false));
    // The first address counts, as kube-proxy has it.
    let endpoint = |endpoint: &k8s_openapi::api::discovery::v1::Endpoint| {
        let address = SocketAddr::new(endpoint.addresses.first()?.parse().ok()?, port);
        Some(Endpoint { address, node: endpoint.node_name.as_deref().map(|name| host_of(name).to_owned()) })
    };
    ready.filter_map(endpoint).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const SERVICE: &str = "
apiVersion: v1
kind: Service
metadata: {name: web, namespace: default}
spec:
  type: LoadBalancer
  ports: [{name: http, port: 80}]
status: {loadBalancer: {ingress: [{ip: 10.10.52.9}]}}
";
    const SLICE: &str = "
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: web-x, namespace: default, labels: {kubernetes.io/service-name: web}}
addressType: IPv4
ports: [{name: http, port: 8080, protocol: TCP}]
endpoints:
- {addresses: [10.244.1.2], nodeName: node-1}
- {addresses: [10.244.2.2], nodeName: node-2, conditions: {ready: false}}
";

    fn read(files: &[(&str, &str)]) -> Objects {
        let mut reader = Reader::default();
        for (path, text) in files {
            reader.read(text, Path::new(path));
        }
        reader.finish()
    }

    #[test]
    fn only_ready_endpoints_of_the_services_own_slices_count() {
        let foreign = SLICE.replace("namespace: default", "namespace: other").replace("10.244.1.2", "10.244.9.9");
        let objects = read(&[("web.yaml", SERVICE), ("slice.yaml", SLICE), ("foreign.yaml", &foreign)]);
        let endpoints = &objects.services["default/web"].ports[0].endpoints;
        assert_eq!(
            endpoints,
            &[Endpoint { address: "10.244.1.2:8080".parse().unwrap(), node: Some("node-1".to_owned()) }]
        );
    }

    #[test]
    fn a_status_file_wins_over_the_status_in_the_manifest() {
        let status = "
apiVersion: v1
kind: Service
metadata: {name: web, namespace: default}
status: {loadBalancer: {ingress: [{ip: 10.10.52.0}, {hostname: ignored}]}}
";
        let with = read(&[("web.yaml", SERVICE), ("status/services/default/web.yaml", status)]);
        assert_eq!(with.services["default/web"].addresses, ["10.10.52.0".parse::<IpAddr>().unwrap()]);
        let without = read(&[("web.yaml", SERVICE)]);
        assert_eq!(without.services["default/web"].addresses, ["10.10.52.9".parse::<IpAddr>().unwrap()]);
    }

    #[test]
    fn a_status_without_its_service_is_nothing() {
        let objects = read(&[("status/services/default/web.yaml", SERVICE)]);
        assert_eq!(objects, Objects::default());
    }

    #[test]
    fn other_types_and_kinds_are_left_alone_and_lists_unfolded() {
        let list = "
kind: List
items:
- {kind: Service, metadata: {name: a}, spec: {type: ClusterIP, ports: [{port: 1}]}}
- {kind: Service, metadata: {name: b}, spec: {type: LoadBalancer, ports: [{port: 1}]}}
- {kind: Node, metadata: {name: n}}
";
        let objects = read(&[("list.yaml", list), ("values.yaml", "configInline: {address-pools: []}")]);
        assert_eq!(objects.services.keys().collect::<Vec<_>>(), ["default/b"]);
        assert_eq!(objects.problems, BTreeSet::new());
    }

    #[test]
    fn an_object_of_the_api_that_cannot_be_read_is_named_and_harms_no_other() {
        let service: ApiService = serde_yaml::from_str(SERVICE).unwrap();
        let slice: EndpointSlice = serde_yaml::from_str(SLICE).unwrap();
        let mut unknown = service.clone();
        unknown.metadata.name = Some("sctp".to_owned());
        unknown.spec.as_mut().unwrap().ports.as_mut().unwrap()[0].protocol = Some("SCTP".to_owned());
        let objects = Objects::of(&[Arc::new(unknown), Arc::new(service)], &[Arc::new(slice)]);
        assert_eq!(objects.services, read(&[("web.yaml", SERVICE), ("slice.yaml", SLICE)]).services);
        assert_eq!(objects.problems.len(), 1);
        assert!(objects.problems.first().unwrap().starts_with("sctp: "), "{:?}", objects.problems);
    }

    #[test]
    fn a_broken_file_is_named_and_harms_no_other() {
        let objects = read(&[("bad.yaml", "kind: Service\nmetadata: [1"), ("web.yaml", SERVICE)]);
        assert_eq!(objects.services.len(), 1);
        assert_eq!(objects.problems.len(), 1);
        assert!(objects.problems.first().unwrap().starts_with("bad.yaml: "), "{:?}", objects.problems);
    }
}
