//! Manifests: the objects in the documents of a file.

use std::sync::Arc;

use ferrolb_api::calico::v1::BlockAffinity;
use ferrolb_api::v1alpha1::NodeNetworkSpec;
use ferrolb_api::v1beta1::IPAddressPoolStatus;
use ferrolb_config::{
    CalicoSecrets, ConfigMapData, Kind, Labels, OPERATOR_KIND, ObjectRef, Problem, Resources, UnknownFields,
    from_value, legacy, not_understood, overlooked, read, secret_texts, size_in_values,
};
use ferrolb_text::yaml::Part;
use k8s_openapi::api::core::v1 as core;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::release;
use crate::calico::Block;
use crate::cluster::SkippedObject;
use crate::component::Component;
use crate::endpoint::{Endpoint, project_endpoints};
use crate::interner::Interner;
use crate::node_network::NodeNetwork;
use crate::object::{Age, ClusterIps, Node, ObjectKey, Position, Service};
use crate::service_status::ServiceStatus;

/// An object in a file.
#[derive(Debug, Clone)]
pub(super) struct Manifest {
    /// Kind, namespace and name as written.
    pub(super) object: ObjectRef,
    pub(super) position: Position,
    pub(super) content: Content,
    /// Error that prevents reading the object; `content` is then that of its last valid version, or [`Content::Nothing`].
    pub(super) problem: Option<Box<Problem>>,
    /// Number of values, if the object is configuration.
    pub(super) configuration_size: usize,
    /// Whether the object is a Service without a valid `spec.type`, as in a file that was cut short.
    pub(super) lacks_type: bool,
}

/// The part of an object that ferrolb uses. Large variants are boxed: there may be thousands of objects, mostly Services and endpoints.
#[derive(Debug, Clone)]
pub(super) enum Content {
    /// A Service with its present status, and the status in its manifest, which is rare.
    Service(Arc<Service>, Option<Box<ServiceStatus>>),
    /// Status of a Service, from a file below `status/`.
    ServiceStatus(ServiceStatus),
    /// Endpoints of a Service.
    Endpoints(ObjectKey, Arc<Vec<Endpoint>>),
    /// A node.
    Node(Arc<Node>),
    /// Labels of a namespace.
    Namespace(Labels),
    /// Resources of the configuration.
    Config(Box<Resources>),
    /// A Secret, which the configuration may refer to. Its namespace does not determine the namespace of the configuration.
    Secret(Box<Resources>),
    /// A block of Calico.
    Block(Box<Block>),
    /// An object that ferrolb does not use.
    Skipped(Box<SkippedObject>),
    /// A ConfigMap that is either invalid configuration or belongs to another product.
    Suspect(Box<Problem>),
    /// Counters of a pool, from a file below `status/`.
    PoolStatus(IPAddressPoolStatus),
    /// The networks that a node is in, from a file below `status/`.
    Network(Arc<NodeNetwork>),
    /// No content that ferrolb uses.
    Nothing,
}

// === impl Manifest ===

impl Manifest {
    /// The same manifest with the size of its document, if that is configuration.
    fn measured(mut self, document: &Value) -> Self {
        if matches!(self.content, Content::Config(_)) {
            self.configuration_size = size_in_values(document);
        }
        self
    }

    /// Takes the content of the last valid version, if this version cannot be read.
    pub(super) fn fall_back_to(&mut self, valid: &Self) {
        let was_config = matches!(valid.content, Content::Config(_));
        if !was_config && valid.object != self.object {
            return;
        }
        // An object that was configuration and is no longer recognized counts as corrupted, not as deleted.
        if self.problem.is_none()
            && was_config
            && let Content::Skipped(skipped) = &self.content
        {
            let reason = &skipped.reason;
            let message = format!("had configuration before; {reason}. Remove the file if that is intended");
            self.problem = Some(Box::new(Problem::new(self.object.clone(), "", "", message)));
        }
        if was_config && let Content::Suspect(problem) = &self.content {
            self.problem = Some(problem.clone());
        }
        if self.problem.is_some() {
            let unreadable = std::mem::replace(&mut self.content, valid.content.clone());
            if let Content::Config(readable) = unreadable {
                self.update_route_distribution(&readable);
            }
        }
    }

    /// Takes a `routeDistribution` that could be read by itself: a mistake in a pool must not cut off pods.
    fn update_route_distribution(&mut self, readable: &Resources) {
        if let Content::Config(resources) = &mut self.content {
            resources.update_route_distribution(readable);
        }
    }

    /// Key and counters of a pool, if this manifest is a pool's status.
    pub(super) fn pool_status(&self) -> Option<(ObjectKey, IPAddressPoolStatus)> {
        let Content::PoolStatus(status) = self.content else { return None };
        Some((self.key(), status))
    }

    /// Name and networks of a node, if this manifest is a `NodeNetwork`.
    pub(super) fn node_network(&self) -> Option<(String, Arc<NodeNetwork>)> {
        let Content::Network(network) = &self.content else { return None };
        Some((self.object.name.to_string(), Arc::clone(network)))
    }

    /// Key and status of a Service, if this manifest is a Service's status.
    pub(super) fn service_status(&self) -> Option<(ObjectKey, &ServiceStatus)> {
        let Content::ServiceStatus(status) = &self.content else { return None };
        Some((self.key(), status))
    }

    /// Sets the status of a Service to the one in its file below `status/`; `None`: to the one in its manifest.
    pub(super) fn set_service_status(&mut self, status: Option<&ServiceStatus>) {
        let Content::Service(service, written) = &mut self.content else { return };
        let nothing = ServiceStatus::default();
        let status = status.or(written.as_deref()).unwrap_or(&nothing);
        if !status.is_of(service) {
            status.apply_to(Arc::make_mut(service));
        }
    }

    /// Namespace and name.
    pub(super) fn key(&self) -> ObjectKey {
        ObjectKey { namespace: Arc::clone(&self.object.namespace), name: Arc::clone(&self.object.name) }
    }
}

/// Converts YAML documents to manifests, one document at a time.
#[derive(Debug)]
pub(super) struct Reader {
    /// The component that the manifests are for.
    pub(super) component: Component,
    /// The Helm values so far, where files are read to be checked. Only then are those of a release read too.
    pub(super) values: Option<Vec<(ObjectRef, Value)>>,
    /// The values that releases take from elsewhere.
    pub(super) unread: Vec<Problem>,
    /// How the files were chosen.
    pub(super) selection: Selection,
    /// The values of named files that wait for [`Reader::merged_values`], each with its place.
    pub(super) layers: Vec<(String, Value)>,
    /// The text before the name of each file in messages.
    pub(super) prefix: String,
    interner: Interner,
    position: Position,
}

/// The way in which files were chosen, which decides what their Helm values mean.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Selection {
    /// All files of a folder. It may have the values of other charts.
    Folder,
    /// One named file.
    File,
    /// A named file among several paths. Its values override those of earlier files.
    Layer,
}

// === impl Reader ===

impl Reader {
    pub(super) fn new(component: Component) -> Self {
        Self {
            component,
            values: None,
            unread: Vec::new(),
            selection: Selection::Folder,
            layers: Vec::new(),
            prefix: String::new(),
            interner: Interner::default(),
            position: Position::default(),
        }
    }

    /// The manifests in a part of `file`. Lists are unfolded.
    pub(super) fn manifests(&mut self, part: &Part, file: &Arc<str>) -> Vec<Manifest> {
        self.position = Position { file: self.qualified(file), document: part.document, item: part.item };
        let document = &part.value;
        match document {
            Value::Null => Vec::new(),
            Value::Object(map) if map.contains_key("apiVersion") => self.objects(document),
            // The first part stands for the whole sequence.
            Value::Array(_) if part.item > 0 => Vec::new(),
            Value::Object(_) | Value::Array(_) | Value::String(_) | Value::Number(_) | Value::Bool(_) => {
                vec![self.without_version(document).measured(document)]
            }
        }
    }

    /// The name of a file in messages.
    pub(super) fn qualified(&self, file: &Arc<str>) -> Arc<str> {
        if self.prefix.is_empty() { Arc::clone(file) } else { format!("{}{file}", self.prefix).into() }
    }

    /// The manifest of some layers of values, merged in their order.
    pub(super) fn merged_values(&mut self, layers: Vec<(String, Value)>) -> Manifest {
        let (places, layers): (Vec<String>, Vec<Value>) = layers.into_iter().unzip();
        self.position = Position { file: places.join(" + ").into(), ..Position::default() };
        let mut merged = Value::Null;
        for layer in layers {
            release::merge(&mut merged, layer);
        }
        self.helm_values(&merged)
    }

    fn manifest(&self, object: ObjectRef, content: Content) -> Manifest {
        Manifest {
            object,
            position: self.position.clone(),
            content,
            problem: None,
            configuration_size: 0,
            lacks_type: false,
        }
    }

    fn config(&self, object: ObjectRef, read: Result<Resources, Vec<Problem>>) -> Manifest {
        match read {
            Ok(resources) => self.manifest(object, Content::Config(Box::new(resources))),
            Err(problems) => self.invalid_config(problems),
        }
    }

    fn invalid(&self, problem: Problem) -> Manifest {
        let kind = problem.object.known_kind();
        let for_speakers = [Some(Kind::EndpointSlice), Some(Kind::Node)].contains(&kind);
        let problem = if for_speakers { problem.announcement() } else { problem };
        Manifest { problem: Some(Box::new(problem.clone())), ..self.manifest(problem.object, Content::Nothing) }
    }

    /// A manifest of invalid configuration. The first problem becomes the manifest's; the others are stored in its resources.
    fn invalid_config(&self, problems: Vec<Problem>) -> Manifest {
        let mut problems = problems.into_iter();
        let Some(first) = problems.next() else { return self.manifest(self.file(), Content::Nothing) };
        let rest = Resources { problems: problems.collect(), ..Resources::default() };
        Manifest { content: Content::Config(Box::new(rest)), ..self.invalid(first) }
    }

    fn skipped(&self, object: ObjectRef, reason: &str) -> Manifest {
        let place = self.position.to_string();
        let reason = reason.to_owned() + &overlooked(reason);
        let skipped = SkippedObject { object: object.clone(), place, reason };
        self.manifest(object, Content::Skipped(Box::new(skipped)))
    }

    fn file(&self) -> ObjectRef {
        ObjectRef::new("File", "", Arc::clone(&self.position.file))
    }

    fn is_status(&self) -> bool {
        self.position.file.strip_prefix(&self.prefix).is_some_and(|name| name.starts_with("status/"))
    }

    /// A document without `apiVersion`: Helm values, legacy configuration, or of another program.
    fn without_version(&mut self, document: &Value) -> Manifest {
        let (object, place) = (self.file(), self.position.to_string());
        if legacy::is_values(document) {
            return self.values_file(document);
        }
        // The text of MetalLB's ConfigMap.
        if document.get("address-pools").is_some() {
            let object = ObjectRef::new("File", "", place);
            return self.config(object.clone(), legacy::from_config(document, object, ""));
        }
        if let Some((key, meant)) = legacy::misspelt_key(document) {
            let message = format!("unknown key {key:?}; did you mean {meant}?");
            return self.invalid(Problem::new(object, key, "", message));
        }
        if self.values.is_some()
            && let Some(values) = legacy::meant_as_values(document)
        {
            return self.values_file(values);
        }
        let kind = document.get("kind").and_then(Value::as_str).filter(|_| document.get("metadata").is_some());
        if let Some(kind) = kind.filter(|kind| Kind::meant("", kind).is_some()) {
            return self.invalid(not_understood(&object, "", kind));
        }
        self.skipped(object, "not read: neither a Kubernetes object (it has no apiVersion) nor Helm values")
    }

    /// Helm values that are a document of their own.
    fn values_file(&mut self, values: &Value) -> Manifest {
        match self.selection {
            Selection::Folder if self.values.is_some() && legacy::may_be_of_any_chart(values) => {
                self.skipped(self.file(), "not read: these values may be another chart's; name the file to check them")
            }
            Selection::Folder | Selection::File => self.helm_values(values),
            Selection::Layer => {
                self.layers.push((self.position.to_string(), values.clone()));
                self.manifest(self.file(), Content::Nothing)
            }
        }
    }

    fn helm_values(&mut self, values: &Value) -> Manifest {
        let place = self.position.to_string();
        let object = ObjectRef::new("Values", "", &*place);
        if let Some(all) = &mut self.values {
            all.push((object.clone(), values.clone()));
        }

        let mut manifest = self.config(object, legacy::from_values(values, &place));
        if manifest.problem.is_some() {
            manifest.update_route_distribution(&legacy::route_distribution_of(values, &place));
        }
        manifest
    }

    fn release(&mut self, release: &Value) -> Manifest {
        let values =
            release::values(release, &ObjectRef::new("Values", "", self.position.to_string()), &mut self.unread);
        self.helm_values(legacy::of_dependency(&values).unwrap_or(&values)).measured(&values)
    }

    fn objects(&mut self, document: &Value) -> Vec<Manifest> {
        let releases = if self.values.is_some() { release::releases(document) } else { Vec::new() };
        if !releases.is_empty() {
            return releases.into_iter().map(|release| self.release(release)).collect();
        }

        let kind = document.get("kind").and_then(Value::as_str).unwrap_or_default();
        let Some(list) = document.get("items").filter(|_| kind.ends_with("List")) else {
            return vec![self.object(document).measured(document)];
        };
        let mut manifests = Vec::new();
        for item in list.as_array().into_iter().flatten() {
            manifests.extend(self.objects(item));
            self.position.item += 1;
        }
        manifests
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "custom resources of all kinds are read alike")]
    fn object(&mut self, document: &Value) -> Manifest {
        let text = |pointer: &str| document.pointer(pointer).and_then(Value::as_str).unwrap_or_default();
        let (version, kind) = (text("/apiVersion"), text("/kind"));
        let reference = self.interner.intern(&Kind::reference(version, kind));
        let namespace = self.interner.intern(text("/metadata/namespace"));
        let object = ObjectRef::new(reference, namespace, text("/metadata/name"));
        let known = Kind::of(version, kind).filter(|kind| !version.is_empty() && self.component.understands(*kind));
        let Some(known) = known else {
            return self.unknown(object, version, kind);
        };
        // A ConfigMap may be of another product.
        let is_used = known.info().read_for.is_some() && known != Kind::ConfigMap;
        if is_used && let Some(problem) = self.invalid_name(&object, document) {
            return self.invalid(problem);
        }
        match known {
            Kind::Service => self.service(object, document),
            Kind::EndpointSlice => self.endpoint_slice(object, document),
            Kind::Node => {
                self.parse::<core::Node>(object, document, |node| Content::Node(Arc::new(Node::project(node))))
            }
            Kind::Namespace => self.parse::<core::Namespace>(object, document, |namespace| {
                Content::Namespace(namespace.metadata.labels.as_ref().map_or_default(Labels::from))
            }),
            Kind::ConfigMap => self.config_map(object, document),
            Kind::IpAddressPool if self.is_status() => {
                let status = document.get("status").and_then(|status| serde_json::from_value(status.clone()).ok());
                self.manifest(object, status.map_or(Content::Nothing, Content::PoolStatus))
            }
            Kind::NodeNetwork if self.is_status() => {
                let spec = document.get("spec").and_then(|spec| NodeNetworkSpec::deserialize(spec).ok());
                let network = spec.map(|spec| Content::Network(Arc::new(NodeNetwork::from(&spec))));
                self.manifest(object, network.unwrap_or(Content::Nothing))
            }
            status if status.info().read_for.is_none() => self.manifest(object, Content::Nothing),
            // The status of a `CalicoNodeStatus` can be written to an API server only.
            Kind::CalicoNodeStatus => self.manifest(object, Content::Nothing),
            Kind::CalicoBlockAffinity => self.parse::<BlockAffinity>(object, document, |affinity| {
                Block::of(&affinity.spec).map_or(Content::Nothing, |block| Content::Block(block.into()))
            }),
            Kind::Secret if document.get("sops").is_some() => {
                self.skipped(object, "not read: it is encrypted with SOPS")
            }
            Kind::Secret => match read(kind, document, UnknownFields::Refuse) {
                Ok(mut secret) => {
                    let is_calicos = CalicoSecrets::NAMESPACES.contains(&&*object.namespace);
                    if is_calicos && self.component.understands(Kind::CalicoBgpPeer) {
                        let key = (object.namespace.to_string(), object.name.to_string());
                        secret.calico_secrets.0.insert(key, secret_texts(document));
                    }
                    self.manifest(object, Content::Secret(Box::new(secret)))
                }
                Err(problems) => self.invalid_config(problems),
            },
            _ => self.config(object, read(kind, document, UnknownFields::Refuse)),
        }
    }

    /// The manifest of an unknown kind: skipped if it belongs to another product, invalid if it was meant to be configuration.
    /// Ignoring the latter would take their addresses from Services.
    fn unknown(&self, object: ObjectRef, api_version: &str, kind: &str) -> Manifest {
        let group = api_version.rsplit_once('/').map_or("", |(group, _)| group);
        let is_ours = [ferrolb_api::GROUP, ferrolb_api::v1alpha1::GROUP].contains(&group);
        match Kind::meant(api_version, kind).filter(|meant| self.component.understands(*meant)) {
            // Use the correct kind, so that the last valid version is found.
            Some(meant) => {
                let reference = Kind::reference(&meant.api_version(), meant.info().kind);
                let object = ObjectRef { kind: reference.into(), ..object };
                self.invalid(not_understood(&object, api_version, kind))
            }
            None if is_ours && kind != OPERATOR_KIND => self.invalid(not_understood(&object, api_version, kind)),
            None if kind.is_empty() => self.skipped(object, "not read: it has no kind"),
            None => self.skipped(object, &format!("not read: ferrolb does not use {api_version} {kind}")),
        }
    }

    /// The problem of a name that an API server would refuse. Names become parts of file names.
    fn invalid_name(&self, object: &ObjectRef, document: &Value) -> Option<Problem> {
        let longest = if &*object.kind == "Service" { 63 } else { 253 };
        for (field, text, longest) in [("name", &object.name, longest), ("namespace", &object.namespace, 63)] {
            let value = document.get("metadata").and_then(|metadata| metadata.get(field)).filter(|it| !it.is_null());
            if (value.is_none() && field == "namespace") || is_dns_name(text, longest) {
                continue;
            }
            let must =
                format!("must be a DNS name: lower case letters, digits, '-' and '.', at most {longest} characters");
            let message = match value {
                None => format!("is missing (in {}); it {must}", self.position),
                Some(_) => format!("{must} (in {})", self.position),
            };
            // Without a space after `name:`, YAML parses the metadata as one string.
            let value = value.or_else(|| document.get("metadata").filter(|metadata| metadata.is_string()));
            let value = value.map(|value| value.as_str().map_or_else(|| value.to_string(), str::to_owned));
            return Some(Problem::new(object.clone(), format!("metadata.{field}"), value.unwrap_or_default(), message));
        }
        None
    }

    fn parse<T: DeserializeOwned>(
        &self,
        object: ObjectRef,
        document: &Value,
        content: impl FnOnce(&T) -> Content,
    ) -> Manifest {
        match from_value::<T>(document, &object, "") {
            Ok((value, _)) => self.manifest(object, content(&value)),
            Err(problem) => self.invalid(*problem),
        }
    }

    fn service(&mut self, object: ObjectRef, document: &Value) -> Manifest {
        let object = self.in_default_namespace(object);
        let mut manifest = self.parse::<core::Service>(object, document, |service| {
            let created = service.metadata.creation_timestamp.as_ref().map(|time| time.0);
            let age = Age { created, position: Some(Box::new(self.position.clone())) };
            let service = self.component.uses(Service::project(service, age, ClusterIps::Defaulted));
            Content::Service(Arc::new(service), None)
        });
        let kind = document.pointer("/spec/type").and_then(Value::as_str);
        manifest.lacks_type = !matches!(kind, Some("LoadBalancer" | "ClusterIP" | "NodePort" | "ExternalName"));
        if let Content::Service(service, written) = &mut manifest.content {
            let mut status = ServiceStatus::from(&**service);
            status.pool = status.pool.map(|pool| self.interner.intern(&pool));
            if self.is_status() {
                manifest.content = Content::ServiceStatus(status);
            } else if status != ServiceStatus::default() {
                *written = Some(Box::new(status));
            }
        }
        manifest
    }

    fn endpoint_slice(&mut self, object: ObjectRef, document: &Value) -> Manifest {
        let object = self.in_default_namespace(object);
        let mut manifest = self.parse::<EndpointSlice>(object, document, |slice| {
            project_endpoints(slice)
                .map_or(Content::Nothing, |(key, endpoints)| Content::Endpoints(key, Arc::new(endpoints)))
        });
        if let Content::Endpoints(service, endpoints) = &mut manifest.content {
            service.namespace = self.interner.intern(&service.namespace);
            self.interner.intern_names(Arc::make_mut(endpoints).as_mut_slice());
        }
        manifest
    }

    fn in_default_namespace(&mut self, mut object: ObjectRef) -> ObjectRef {
        if object.namespace.is_empty() {
            object.namespace = self.interner.intern("default");
        }
        object
    }

    fn config_map(&self, object: ObjectRef, document: &Value) -> Manifest {
        let data = ConfigMapData::of(&object.name, |key| document.get("data")?.get(key)?.as_str());
        if data.is_empty() && document.pointer("/data/config").is_some_and(|text| !text.is_null()) {
            let problem = ConfigMapData::without_pools(&object);
            return self.manifest(object, Content::Suspect(Box::new(problem)));
        }
        if data.is_empty() {
            return self.skipped(object, "not read: not ferrolb configuration");
        }
        match data.read(&object) {
            Err(problems) if !data.is_certain() => {
                let suspect = problems.into_iter().next().map(|problem| Content::Suspect(Box::new(problem)));
                self.manifest(object, suspect.unwrap_or(Content::Nothing))
            }
            Err(problems) => {
                let mut manifest = self.invalid_config(problems);
                manifest.update_route_distribution(&data.read_route_distribution(&object));
                manifest
            }
            read @ Ok(_) => self.config(object, read),
        }
    }
}

fn is_dns_name(text: &str, longest: usize) -> bool {
    let allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-' || c == '.';
    let edge = |c: Option<char>| c.is_some_and(|c| c.is_ascii_lowercase() || c.is_ascii_digit());
    let (first, last) = (text.chars().next(), text.chars().next_back());
    text.len() <= longest && text.chars().all(allowed) && edge(first) && edge(last)
}
