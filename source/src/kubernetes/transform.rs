//! Transformation of watched objects: each is reduced to the part that ferrolb uses, before it is stored.

use std::sync::Arc;

use ferrolb_api::v1beta1::IPAddressPoolStatus;
use ferrolb_config::{ConfigMapData, Kind, Labels, ObjectRef, Problem, Resources, SecretInfo, UnknownFields, read};
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1 as core;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::api::{ApiResource, DynamicObject, ObjectMeta};
use kube::core::gvk::GroupVersionKind;

use crate::calico::{Block, StatusRequest};
use crate::component::Component;
use crate::endpoint::{Endpoint, project_endpoints};
use crate::interner::Interner;
use crate::node_network::NodeNetwork;
use crate::object::{Age, ClusterIps, Node, ObjectKey, Service};

/// An object of a watched kind, reduced to what ferrolb uses of it. At most two words in size: there are many Services.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Object {
    Service(Arc<Service>),
    Slice(Box<Slice>),
    Node(Arc<Node>),
    Namespace(Box<Labels>),
    Config(Box<ConfigObject>),
    Network(Arc<NodeNetwork>),
    Block(Box<Block>),
    StatusRequest(Box<StatusRequest>),
}

/// An EndpointSlice: its Service and its endpoints, usually all that the Service has.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Slice {
    pub(super) service: ObjectKey,
    pub(super) endpoints: Arc<Vec<Endpoint>>,
}

/// An object with configuration.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct ConfigObject {
    pub(super) object: ObjectRef,
    pub(super) uid: String,
    /// The resources in the object; if it cannot be read, those of its last valid version.
    pub(super) resources: Resources,
    /// Error that prevents reading the object.
    pub(super) problems: Vec<Problem>,
    /// Whether the object may belong to another product. Its problems are then [suspects](crate::Cluster::suspects).
    pub(super) suspect: bool,
    pub(super) pool_status: Option<IPAddressPoolStatus>,
}

/// The API resource of a kind, in the version that is stored, so that reading needs no conversion.
pub(super) fn resource(kind: Kind) -> ApiResource {
    let info = kind.info();
    let gvk = GroupVersionKind::gvk(info.group, info.versions.first().copied().unwrap_or_default(), info.kind);
    ApiResource::from_gvk_with_plural(&gvk, info.plural)
}

pub(super) fn service(service: &core::Service, component: Component) -> Object {
    let created = service.metadata.creation_timestamp.as_ref().map(|time| time.0);
    let age = Age { created, ..Age::default() };
    Object::Service(component.uses(Service::project(service, age, ClusterIps::AsWritten)).into())
}

pub(super) fn slice(slice: &EndpointSlice, interner: &mut Interner) -> Option<Object> {
    let (mut service, mut endpoints) = project_endpoints(slice)?;
    service.namespace = interner.intern(&service.namespace);
    interner.intern_names(&mut endpoints);
    Some(Object::Slice(Slice { service, endpoints: Arc::new(endpoints) }.into()))
}

pub(super) fn node(node: &core::Node) -> Object {
    Object::Node(Node::project(node).into())
}

/// A custom resource; `counters`: with the counters of a pool.
pub(super) fn custom(kind: Kind, object: &DynamicObject, counters: bool) -> Object {
    let reference = reference(kind, &object.metadata);
    let read = match serde_json::to_value(object) {
        Ok(value) => read(kind.info().kind, &value, UnknownFields::Ignore),
        Err(error) => Err(vec![Problem::new(reference.clone(), "", "", error.to_string())]),
    };
    let status = || serde_json::from_value(object.data.get("status")?.clone()).ok();
    let pool_status = if counters && kind == Kind::IpAddressPool { status() } else { None };
    Object::Config(Box::new(config_object(reference, &object.metadata, read, pool_status)))
}

/// A ConfigMap with configuration; `None`: it is of another product.
pub(super) fn config_map(map: &core::ConfigMap) -> Option<Object> {
    let data = map.data.as_ref()?;
    let reference = reference(Kind::ConfigMap, &map.metadata);
    let text = ConfigMapData::of(&reference.name, |key| data.get(key).map(String::as_str));
    if text.is_empty() && !data.contains_key("config") {
        return None;
    }
    let read =
        if text.is_empty() { Err(vec![ConfigMapData::without_pools(&reference)]) } else { text.read(&reference) };
    let suspect = read.is_err() && !text.is_certain();
    let mut object = ConfigObject { suspect, ..config_object(reference, &map.metadata, read, None) };
    if !object.problems.is_empty() {
        object.resources = text.read_route_distribution(&object.object);
    }
    Some(Object::Config(Box::new(object)))
}

/// Transforms a Calico `BlockAffinity`; `None`: the block is not assigned to a node.
pub(super) fn block(object: &DynamicObject) -> Option<Object> {
    let spec = serde_json::from_value(object.data.get("spec")?.clone()).ok()?;
    Some(Object::Block(Block::of(&spec)?.into()))
}

/// A request for the status of a node.
pub(super) fn status_request(object: &DynamicObject) -> Option<Object> {
    let spec = serde_json::from_value(object.data.get("spec")?.clone()).ok()?;
    Some(Object::StatusRequest(StatusRequest::of(object.metadata.name.clone()?, spec).into()))
}

/// A Secret: its type, whether it has a password, and the password if the type is right. Calico's resources may refer to any key of any
/// type.
pub(super) fn secret(secret: &core::Secret, component: Component) -> Object {
    let secret_type = secret.type_.clone().unwrap_or_default();
    let stored = secret.data.as_ref().and_then(|data| data.get("password"));
    // A password that is not text will not match the router's, which `ferrolb bgp` shows.
    let text = stored.filter(|_| secret_type == SecretInfo::BASIC_AUTH);
    let text = text.map(|bytes| String::from_utf8_lossy(&ferrolb_text::to_utf8(bytes.0.clone())).into_owned());
    let facts = SecretInfo { secret_type, has_password: stored.is_some(), password: text.unwrap_or_default().into() };
    let name = secret.metadata.name.clone().unwrap_or_default();
    let mut resources = Resources::default();
    if component.understands(Kind::CalicoBgpPeer) {
        let namespace = secret.metadata.namespace.clone().unwrap_or_default();
        let text = |(key, bytes): (&String, &ByteString)| {
            Some((key.clone(), str::from_utf8(&bytes.0).ok()?.to_owned().into()))
        };
        let texts = secret.data.iter().flatten().filter_map(text).collect();
        resources.calico_secrets.0.insert((namespace, name.clone()), texts);
    }
    resources.secrets.insert(name, facts);
    Object::Config(Box::new(config_object(
        reference(Kind::Secret, &secret.metadata),
        &secret.metadata,
        Ok(resources),
        None,
    )))
}

fn reference(kind: Kind, metadata: &ObjectMeta) -> ObjectRef {
    let text = |text: &Option<String>| text.clone().unwrap_or_default();
    ObjectRef::new(
        Kind::reference(&kind.api_version(), kind.info().kind),
        text(&metadata.namespace),
        text(&metadata.name),
    )
}

fn config_object(
    object: ObjectRef,
    metadata: &ObjectMeta,
    read: Result<Resources, Vec<Problem>>,
    pool_status: Option<IPAddressPoolStatus>,
) -> ConfigObject {
    let (resources, problems) = match read {
        Ok(resources) => (resources, Vec::new()),
        Err(problems) => (Resources::default(), problems),
    };
    let uid = metadata.uid.clone().unwrap_or_default();
    ConfigObject { object, uid, resources, problems, suspect: false, pool_status }
}

pub(super) fn key(metadata: &ObjectMeta) -> ObjectKey {
    ObjectKey::new(metadata.namespace.clone().unwrap_or_default(), metadata.name.clone().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use ferrolb_api::annotations::{self, ALLOW_SHARED_IP};

    use super::*;

    fn read(data: &str) -> Option<ConfigObject> {
        let text = format!("{{metadata: {{namespace: lb, name: config}}, data: {{{data}}}}}");
        let stored = config_map(&serde_yaml::from_str(&text).unwrap())?;
        let Object::Config(configured) = stored else { panic!("{stored:?}") };
        Some(*configured)
    }

    #[test]
    fn a_speaker_has_nothing_to_do_when_a_service_changes_in_what_it_does_not_use() {
        let read = |version: u8, port: u16, more: &str, component| {
            let text = format!(
                "{{metadata: {{uid: u, resourceVersion: '{version}', annotations: {{metallb.universe.tf/allow-shared-ip: k, \
                 metallb.io/ip-allocated-from-pool: p{version}}}}}, spec: {{type: LoadBalancer, ports: [{{port: {port}}}]{more}}}, \
                 status: {{loadBalancer: {{ingress: [{{ip: 192.0.2.1}}]}}}}}}"
            );
            service(&serde_yaml::from_str(&text).unwrap(), component)
        };
        let before = read(1, 80, "", Component::Speaker);
        assert_eq!(before, read(2, 80, "", Component::Speaker));
        assert_ne!(before, read(1, 81, "", Component::Speaker), "dry runs need the ports");
        assert_ne!(before, read(1, 80, ", externalTrafficPolicy: Local", Component::Speaker));
        assert_ne!(read(1, 80, "", Component::Controller), read(2, 80, "", Component::Controller));
        let Object::Service(before) = before else { panic!("{before:?}") };
        assert_eq!((before.ingress.len(), &*before.version.uid), (1, "u"));
        assert_eq!(annotations::get(&before.annotations, ALLOW_SHARED_IP), Some("k"));
    }

    #[test]
    fn a_config_map_of_another_name_counts_if_it_has_pools_and_until_it_is_deleted() {
        let read = |text: &str| {
            let map = serde_json::json!({"metadata": {"name": "metallb"}, "data": {"config": text}});
            let Some(Object::Config(read)) = config_map(&serde_json::from_value(map).unwrap()) else {
                panic!("{text}")
            };
            *read
        };
        let good = "address-pools: [{name: a, protocol: layer2, addresses: [10.0.0.0/24]}]";
        assert_eq!((read(good).resources.pools.len(), read(good).suspect), (1, false));
        let damaged = read(&good.replace("address", "adress"));
        assert_eq!((damaged.problems.len(), damaged.suspect), (1, true));
    }

    #[test]
    fn the_map_of_the_chart_holds_legacy_configuration_and_lists_of_resources() {
        let both = read(
            "config: 'address-pools: [{name: a, protocol: layer2, addresses: [10.0.0.0/24]}]', \
             values: 'ipAddressPools: [{name: b, addresses: [10.0.1.0/24]}]'",
        );
        let pools: Vec<_> = both.unwrap().resources.pools.into_iter().map(|pool| pool.name).collect();
        assert_eq!(pools, ["a", "b"]);
    }

    #[test]
    fn a_foreign_config_map_is_ignored_or_suspect_and_an_invalid_one_of_ours_is_a_problem() {
        for foreign in ["", "other: text"] {
            assert_eq!(read(foreign), None, "{foreign}");
        }
        for foreign in ["config: 'log: debug'", "values: 'log: debug'", "config: '['"] {
            assert!(read(foreign).unwrap().suspect, "{foreign}");
        }
        for wrong in [
            "values: 'ipAddressPools: 5'",
            "values: 'bgpPeers: ['",
            "config: 'adress-pools: []'",
            "config: 'address-pools: 5'",
        ] {
            let configured = read(wrong).unwrap();
            assert_eq!((configured.problems.len(), configured.suspect), (1, false), "{wrong}");
            assert_eq!(configured.problems[0].object, configured.object, "{wrong}");
            assert_eq!(configured.resources, Resources::default(), "{wrong}");
        }
    }
}
