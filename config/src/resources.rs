//! Snapshot of all configuration resources, not yet checked.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use ferrolb_api::calico::v1::{self as calico, BGPConfigurationSpec, BGPFilterSpec, IPPoolSpec};
use ferrolb_api::v1alpha1::{BGPAdvertisementOptionsSpec, BGPPeerOptionsSpec};
use ferrolb_api::v1beta1::{
    BFDProfileSpec, BGPAdvertisementSpec, CommunitySpec, IPAddressPoolSpec, L2AdvertisementSpec,
};
use ferrolb_api::v1beta2::BGPPeerSpec;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::kinds::Kind;
use crate::problem::{ObjectRef, Problem};
use crate::recorded;
use crate::resource::{Origin, Resource};
use crate::return_path::ReturnPathSpec;
use crate::route_distribution_spec::{DEFAULT_PORT, RouteDistributionSpec};
use crate::secret_string::SecretString;
use crate::selectors::Labels;

/// The part of a Secret that configuration depends on.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SecretInfo {
    /// `type` of the Secret.
    pub secret_type: String,
    /// Whether the Secret has the key `password`.
    pub has_password: bool,
    /// The password, of a Secret of type [`SecretInfo::BASIC_AUTH`]; never serialised.
    #[serde(skip)]
    pub password: SecretString,
}

impl SecretInfo {
    /// `type` of Secrets that hold the password of a BGP session.
    pub const BASIC_AUTH: &str = "kubernetes.io/basic-auth";
}

/// Texts of the Secrets that Calico's resources may refer to, by namespace and name, then by key. They are never serialised.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CalicoSecrets(pub BTreeMap<(String, String), BTreeMap<String, SecretString>>);

impl CalicoSecrets {
    /// The namespaces that Calico's agent is installed in, in the order in which they are searched.
    pub const NAMESPACES: [&str; 2] = ["kube-system", "calico-system"];

    /// The Secret of this name: in one of Calico's namespaces, or else in ferrolb's, where a copy needs no extra RBAC rules.
    pub(crate) fn find(&self, name: &str) -> Option<&BTreeMap<String, SecretString>> {
        let of_calico = |namespace: &&str| self.0.get(&((*namespace).to_owned(), name.to_owned()));
        let copy = || self.0.iter().find(|((_, known), _)| known == name).map(|(_, texts)| texts);
        Self::NAMESPACES.iter().find_map(of_calico).or_else(copy)
    }
}

/// Reader of one custom resource, whose kind decides the type of its `spec`.
pub(crate) trait ReadResource {
    /// The resource; `None`: it is invalid, and the reader has recorded the problems.
    fn read<S: DeserializeOwned>(&mut self) -> Option<Resource<S>>;
}

/// Declares [`Resources`] with a list for each kind, and the methods that treat all of these lists in the same way.
macro_rules! resources {
    ($($(#[$attribute:meta])* $list:ident: $kind:ident as $spec:ty,)*) => {
        /// Snapshot of all configuration resources, with the Secrets and nodes that they refer to. Passwords are never serialised, only
        /// whether there is one.
        #[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
        #[serde(rename_all = "camelCase")]
        pub struct Resources {
            $($(#[$attribute])* pub $list: Vec<Resource<$spec>>,)*
            /// The `routeDistribution` of the Helm values. Two that differ are a problem.
            #[serde(default, skip_serializing_if = "Vec::is_empty")]
            pub route_distribution: Vec<Resource<RouteDistributionSpec>>,
            /// The `returnPath` of the Helm values, likewise.
            #[serde(default, skip_serializing_if = "Vec::is_empty")]
            pub return_path: Vec<Resource<ReturnPathSpec>>,
            /// Whether Helm values have `routeDistribution.enabled: false`.
            #[serde(default, skip_serializing_if = "std::ops::Not::not")]
            pub routes_disabled: bool,
            /// The Secrets in the namespace of the configuration, by name.
            pub secrets: BTreeMap<String, SecretInfo>,
            /// Whether Calico's resources are in force. Its default mesh applies even if none exist.
            #[serde(default, skip_serializing_if = "std::ops::Not::not")]
            pub calico: bool,
            /// Whether Helm values have `routeDistribution.compat: calico`. For checks of files: speakers go by their flag.
            #[serde(skip)]
            pub calico_in_values: bool,
            /// The Secrets that Calico's resources may refer to.
            #[serde(skip)]
            pub calico_secrets: CalicoSecrets,
            /// Labels of all nodes, by name of the node. Empty: unknown; any two node selectors are then assumed to overlap.
            pub nodes: BTreeMap<String, Labels>,
            /// Problems of objects, or parts of them, that could not be read as a resource.
            #[serde(with = "recorded::problems")]
            pub problems: Vec<Problem>,
        }

        impl Resources {
            /// Adds the resources of `other`. Two resources of a kind with the same name are a problem for [`parse`](crate::parse).
            /// Generated names cannot collide: they are numbered over the whole set.
            pub fn extend(&mut self, other: Self) {
                $(self.$list.extend(other.$list);)*
                self.route_distribution.extend(other.route_distribution);
                self.return_path.extend(other.return_path);
                self.routes_disabled |= other.routes_disabled;
                self.secrets.extend(other.secrets);
                self.calico |= other.calico;
                self.calico_in_values |= other.calico_in_values;
                self.calico_secrets.0.extend(other.calico_secrets.0);
                self.nodes.extend(other.nodes);
                self.problems.extend(other.problems);
            }

            /// Removes the resources and problems that were read from `object`.
            pub fn remove(&mut self, object: &ObjectRef) {
                $(self.$list.retain(|resource| resource.origin.object != *object);)*
                self.route_distribution.retain(|resource| resource.origin.object != *object);
                self.return_path.retain(|resource| resource.origin.object != *object);
                self.problems.retain(|problem| problem.object != *object);
            }

            /// Removes all resources of kinds that only BGP uses.
            pub fn remove_bgp(&mut self) {
                $(if Kind::$kind.is_bgp() {
                    self.$list.clear();
                })*
            }

            /// The same resources with the entry at `path` of a list of Helm values in `object` as their origin.
            pub(crate) fn with_origin(mut self, object: &ObjectRef, path: &str) -> Self {
                $(for resource in &mut self.$list {
                    resource.origin = Origin::entry(object.clone(), path);
                })*
                self
            }

            /// Reads a custom resource of `kind` from `reader` and adds it.
            pub(crate) fn read(&mut self, kind: Kind, reader: &mut impl ReadResource) {
                $(if kind == Kind::$kind {
                    self.$list.extend(reader.read());
                })*
            }

            /// The resources with generated names for those without one: `l2advertisement1`, `peer1`, `communities`, ... A peer
            /// that is also [written with its password](Self::with_inline_password) has that form.
            pub(crate) fn numbered(&self) -> Cow<'_, Self> {
                let generated = [$(self.$list.iter().any(|resource| resource.origin.is_generated())),*];
                if !generated.contains(&true) && self.bgp_peers.iter().all(|peer| self.with_inline_password(peer).is_none()) {
                    return Cow::Borrowed(self);
                }
                let mut numbered = self.clone();
                for peer in &mut numbered.bgp_peers {
                    if let Some(spec) = self.with_inline_password(peer) {
                        peer.spec = spec;
                    }
                }
                $(number(Kind::$kind, &mut numbered.$list);)*
                Cow::Owned(numbered)
            }

            /// The resources as objects to apply, in `namespace`: pools, advertisements, peers, the options of both,
            /// communities, BFD profiles.
            ///
            /// # Errors
            /// A `spec` cannot be serialised. Those of `ferrolb-api` always can.
            pub fn to_objects(&self, namespace: &str) -> Result<Vec<Value>, serde_json::Error> {
                let (all, mut objects) = (self.numbered(), Vec::new());
                $(for resource in &all.$list {
                    objects.push(object(Kind::$kind, namespace, resource)?);
                })*
                Ok(objects)
            }
        }
    };
}

resources! {
    /// Every `IPAddressPool`.
    pools: IpAddressPool as IPAddressPoolSpec,
    /// Every `L2Advertisement`.
    l2_advertisements: L2Advertisement as L2AdvertisementSpec,
    /// Every `BGPAdvertisement`.
    bgp_advertisements: BgpAdvertisement as BGPAdvertisementSpec,
    /// Every `BGPPeer`, in its newest version.
    #[serde(serialize_with = "recorded::peers")]
    bgp_peers: BgpPeer as BGPPeerSpec,
    /// Every `BGPAdvertisementOptions`.
    #[serde(default)]
    bgp_advertisement_options: BgpAdvertisementOptions as BGPAdvertisementOptionsSpec,
    /// Every `BGPPeerOptions`.
    #[serde(default)]
    bgp_peer_options: BgpPeerOptions as BGPPeerOptionsSpec,
    /// Every `Community`.
    communities: Community as CommunitySpec,
    /// Every `BFDProfile`.
    bfd_profiles: BfdProfile as BFDProfileSpec,
    /// Every `BGPConfiguration` of Calico. Calico's kinds are read only where they are in force.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    calico_configurations: CalicoBgpConfiguration as BGPConfigurationSpec,
    /// Every `BGPPeer` of Calico.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    calico_peers: CalicoBgpPeer as calico::BGPPeerSpec,
    /// Every `BGPFilter`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    calico_filters: CalicoBgpFilter as BGPFilterSpec,
    /// Every `IPPool`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    calico_pools: CalicoIpPool as IPPoolSpec,
    /// Every `ClusterInformation`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    calico_information: CalicoClusterInformation as calico::ClusterInformationSpec,
    /// Every `KubeControllersConfiguration`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    calico_controllers: CalicoKubeControllersConfiguration as calico::KubeControllersConfigurationSpec,
}

// === impl Resources ===

impl Resources {
    /// The TCP ports on which these resources let a node or its MetalLB peers speak BGP; empty: there is no BGP.
    pub fn bgp_ports(&self) -> BTreeSet<u16> {
        let mut ports = BTreeSet::new();
        ports.extend(self.route_distribution.iter().map(|resource| resource.spec.port));
        ports.extend(self.bgp_peers.iter().map(|peer| peer.spec.peer_port));
        ports.extend(self.calico_configurations.iter().filter_map(|resource| resource.spec.listen_port));
        if self.calico || !self.bgp_peers.is_empty() {
            ports.insert(DEFAULT_PORT);
        }
        ports.remove(&0);
        ports
    }

    /// The `spec` of another object that is the same peer as one of the ConfigMap, but has the password that the chart has moved into a
    /// Secret. A password that is not known contradicts none: the webhook gets the ConfigMap before the Secret exists.
    fn with_inline_password(&self, peer: &Resource<BGPPeerSpec>) -> Option<BGPPeerSpec> {
        let secret = peer.spec.password_secret.as_ref()?.name.as_ref()?;
        if peer.origin.object.known_kind() != Some(Kind::ConfigMap) {
            return None;
        }
        let stored = self.secrets.get(secret).map(|secret| &secret.password);
        let stored = stored.filter(|password| !password.expose().is_empty());

        for other in &self.bgp_peers {
            let Some(password) = other.spec.password.clone().filter(|password| !password.is_empty()) else { continue };
            let has_name = other.name == peer.name || peer.origin.is_generated();
            let has_password = stored.is_none_or(|stored| *stored == SecretString::from(password.clone()));
            let spec = BGPPeerSpec { password: Some(password), password_secret: None, ..peer.spec.clone() };
            if other.origin.object != peer.origin.object && has_name && has_password && other.spec == spec {
                return Some(spec);
            }
        }
        None
    }

    /// Replaces each enabled `routeDistribution` with a problem that has this message.
    pub fn ignore_route_distribution(&mut self, message: &str) {
        for Resource { origin, .. } in self.route_distribution.drain(..) {
            self.problems.push(origin.problem("enabled", "true", message).without_effect());
        }
    }

    /// Replaces each `returnPath` that has gateways with a problem that has this message.
    pub fn ignore_return_path(&mut self, message: &str) {
        for Resource { origin, .. } in self.return_path.extract_if(.., |path| !path.spec.gateways.is_empty()) {
            self.problems.push(origin.problem("enabled", "true", message).without_effect());
        }
    }

    /// Takes the `routeDistribution` of `newer`, if that has one.
    pub fn update_route_distribution(&mut self, newer: &Self) {
        if newer.routes_disabled || !newer.route_distribution.is_empty() {
            self.route_distribution.clone_from(&newer.route_distribution);
            self.routes_disabled = newer.routes_disabled;
        }
    }
}

/// Generates names for resources without one, in their order, and skips names that are in use. Removes an unnamed resource that
/// equals a named one: it has been converted into that custom resource already.
fn number<S: PartialEq>(kind: Kind, resources: &mut Vec<Resource<S>>) {
    let is_named = |resource: &&Resource<S>| !resource.origin.is_generated();
    let written: BTreeSet<String> = resources.iter().filter(is_named).map(|resource| resource.name.clone()).collect();
    let is_converted = |resource: &Resource<S>| {
        let mut named = resources.iter().filter(is_named);
        resource.origin.is_generated()
            && named.any(|other| resource.spec == other.spec && resource.labels == other.labels)
    };
    let mut converted: VecDeque<bool> = resources.iter().map(is_converted).collect();
    resources.retain(|_| converted.pop_front() != Some(true));
    let names = (1_u64..).map(|number| generated_name(kind, number)).filter(|name| !written.contains(name));
    for (resource, name) in resources.iter_mut().filter(|resource| resource.origin.is_generated()).zip(names) {
        resource.name = name;
    }
}

/// Name of the `number`th resource of a kind that has no name in the legacy configuration, as MetalLB's converter generates it.
pub(crate) fn generated_name(kind: Kind, number: u64) -> String {
    if kind == Kind::Community {
        return if number == 1 { "communities".to_owned() } else { format!("communities{number}") };
    }
    let stem = match kind.info().kind {
        "BGPPeer" => "peer".to_owned(),
        other => other.to_lowercase(),
    };
    format!("{stem}{number}")
}

fn object<S: Serialize>(kind: Kind, namespace: &str, resource: &Resource<S>) -> Result<Value, serde_json::Error> {
    let mut metadata = json!({ "name": resource.name, "namespace": namespace });
    if let (false, Some(metadata)) = (resource.labels.is_empty(), metadata.as_object_mut()) {
        let labels = resource.labels.iter().map(|(key, value)| (key.to_owned(), value.into()));
        metadata.insert("labels".to_owned(), Value::Object(labels.collect::<Map<_, _>>()));
    }
    let spec = serde_json::to_value(&resource.spec)?;
    Ok(json!({ "apiVersion": kind.api_version(), "kind": kind.info().kind, "metadata": metadata, "spec": spec }))
}
