//! Table of the kinds of objects that ferrolb reads and writes. All lists of kinds derive from it: watches, readers of manifests,
//! lists of Helm values, messages that name an object.

use std::borrow::Cow;

use ferrolb_api::{GROUP, calico, v1alpha1};
use serde::{Deserialize, Serialize};

/// Name of the ConfigMap that the chart writes. MetalLB before 0.13 read the same one, unless `--config` gave another name.
pub const CONFIG_MAP: &str = "config";

/// `kind` of the resource of MetalLB's operator, which is in MetalLB's API group and holds no configuration.
pub const OPERATOR_KIND: &str = "MetalLB";

/// Components that use a kind, or that a problem affects.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Scope {
    /// Controller and speakers.
    Allocation,
    /// Speakers only: addresses can still be assigned.
    Announcement,
}

/// A row of the table: the API names of a kind, and the components that use it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KindInfo {
    /// API group; empty: the core group.
    pub group: &'static str,
    /// Versions that are understood. The first is the one that is watched and written.
    pub versions: &'static [&'static str],
    /// `kind`.
    pub kind: &'static str,
    /// Name in paths of the API.
    pub plural: &'static str,
    /// Whether objects are in a namespace.
    pub namespaced: bool,
    /// Provider of the kind.
    pub origin: KindOrigin,
    /// Components that read the kind; `None`: ferrolb writes it.
    pub read_for: Option<Scope>,
    /// Whether readers wait for the first list of the kind. Other kinds are used once they arrive: a kind that cannot be read,
    /// such as one whose conversion webhook is this very process, must not block everything else.
    pub awaited: bool,
    /// The list of Helm values whose entries are objects of this kind.
    pub values_list: Option<&'static str>,
}

/// Provider of a kind on an API server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KindOrigin {
    /// Kubernetes itself.
    Kubernetes,
    /// A CRD of ferrolb, which has to be installed.
    Ferrolb,
    /// A CRD that need not be installed, such as one of another product.
    Foreign,
}

/// Base of all rows: a kind of Kubernetes' core group that controller and speakers wait for.
const CORE: KindInfo = KindInfo {
    group: "",
    versions: &["v1"],
    kind: "",
    plural: "",
    namespaced: true,
    origin: KindOrigin::Kubernetes,
    read_for: Some(Scope::Allocation),
    awaited: true,
    values_list: None,
};
/// Kinds that are shared with MetalLB, and those that ferrolb adds.
const METALLB: KindInfo = KindInfo { group: GROUP, versions: &["v1beta1"], origin: KindOrigin::Ferrolb, ..CORE };
/// Kinds of Calico, which are read only where they are in force.
const CALICO: KindInfo = KindInfo { group: calico::GROUP, versions: &["v1"], origin: KindOrigin::Foreign, ..CORE }
    .cluster_scoped()
    .for_bgp();
const FERROLB: KindInfo = KindInfo { group: v1alpha1::GROUP, versions: &["v1alpha1"], ..METALLB };

impl KindInfo {
    const fn named(self, kind: &'static str, plural: &'static str) -> Self {
        Self { kind, plural, ..self }
    }

    const fn cluster_scoped(self) -> Self {
        Self { namespaced: false, ..self }
    }

    /// Marks a kind that only speakers read.
    const fn for_speakers(self) -> Self {
        Self { read_for: Some(Scope::Announcement), ..self }
    }

    /// Marks a kind that only speakers read, without waiting for its first list.
    const fn for_bgp(self) -> Self {
        Self { awaited: false, ..self.for_speakers() }
    }

    const fn status(self) -> Self {
        Self { read_for: None, awaited: false, ..self }
    }

    const fn in_values(self, list: &'static str) -> Self {
        Self { values_list: Some(list), ..self }
    }
}

macro_rules! kinds {
    ($($(#[$doc:meta])* $variant:ident: $info:expr,)*) => {
        /// A kind of the API that ferrolb reads or writes.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Kind { $($(#[$doc])* $variant,)* }

        impl Kind {
            /// Every kind, in the order in which messages list them.
            pub const ALL: &'static [Self] = &[$(Self::$variant,)*];

            /// The row of the table.
            pub const fn info(self) -> &'static KindInfo {
                match self {
                    $(Self::$variant => { const INFO: KindInfo = $info; &INFO })*
                }
            }
        }
    };
}

kinds! {
    /// Services of type `LoadBalancer`, which get addresses.
    Service: CORE.named("Service", "services"),
    /// Endpoints of Services.
    EndpointSlice: KindInfo { group: "discovery.k8s.io", ..CORE }.named("EndpointSlice", "endpointslices").for_speakers(),
    /// Nodes that speakers run on.
    Node: CORE.named("Node", "nodes").cluster_scoped().for_speakers(),
    /// Namespaces, whose labels decide which pools a Service may use.
    Namespace: CORE.named("Namespace", "namespaces").cluster_scoped(),
    /// Configuration of the chart, and of MetalLB before 0.13.
    ConfigMap: CORE.named("ConfigMap", "configmaps"),
    /// Passwords of BGP peers.
    Secret: CORE.named("Secret", "secrets").for_bgp(),
    /// Addresses for Services.
    IpAddressPool: METALLB.named("IPAddressPool", "ipaddresspools").in_values("ipAddressPools"),
    /// Pools of MetalLB 0.12 and 0.13, which include their own advertisements.
    AddressPool: KindInfo { versions: &["v1beta1", "v1alpha1"], origin: KindOrigin::Foreign, ..METALLB }
        .named("AddressPool", "addresspools"),
    /// Announces pools by ARP and NDP.
    L2Advertisement: METALLB.named("L2Advertisement", "l2advertisements").for_speakers().in_values("l2Advertisements"),
    /// Announces pools over BGP.
    BgpAdvertisement: METALLB.named("BGPAdvertisement", "bgpadvertisements").for_bgp().in_values("bgpAdvertisements"),
    /// Options of ferrolb for a `BGPAdvertisement`.
    BgpAdvertisementOptions: FERROLB.named("BGPAdvertisementOptions", "bgpadvertisementoptions").for_bgp()
        .in_values("bgpAdvertisementOptions"),
    /// A BGP peer.
    BgpPeer: KindInfo { versions: &["v1beta2", "v1beta1"], ..METALLB }.named("BGPPeer", "bgppeers").for_bgp()
        .in_values("bgpPeers"),
    /// Options of ferrolb for a `BGPPeer`.
    BgpPeerOptions: FERROLB.named("BGPPeerOptions", "bgppeeroptions").for_bgp().in_values("bgpPeerOptions"),
    /// Names of BGP communities.
    Community: METALLB.named("Community", "communities").for_bgp().in_values("communities"),
    /// Timers of BFD sessions.
    BfdProfile: METALLB.named("BFDProfile", "bfdprofiles").for_bgp().in_values("bfdProfiles"),
    /// Calico's BGP configuration for all nodes, or for one.
    CalicoBgpConfiguration: CALICO.named("BGPConfiguration", "bgpconfigurations"),
    /// Sessions of Calico with routers, or among nodes.
    CalicoBgpPeer: CALICO.named("BGPPeer", "bgppeers"),
    /// Import and export filters of Calico.
    CalicoBgpFilter: CALICO.named("BGPFilter", "bgpfilters"),
    /// Calico's pools of Pod addresses.
    CalicoIpPool: CALICO.named("IPPool", "ippools"),
    /// Blocks of Pod addresses that Calico has assigned to nodes.
    CalicoBlockAffinity: CALICO.named("BlockAffinity", "blockaffinities"),
    /// The version of Calico.
    CalicoClusterInformation: CALICO.named("ClusterInformation", "clusterinformations"),
    /// The settings of Calico's controllers, which say whether Calico assigns addresses to all Services.
    CalicoKubeControllersConfiguration: CALICO.named("KubeControllersConfiguration", "kubecontrollersconfigurations"),
    /// Requests for the status of a node.
    CalicoNodeStatus: CALICO.named("CalicoNodeStatus", "caliconodestatuses"),
    /// The node that announces a Service by L2.
    ServiceL2Status: METALLB.named("ServiceL2Status", "servicel2statuses").status(),
    /// The peers that a node announces a Service to.
    ServiceBgpStatus: METALLB.named("ServiceBGPStatus", "servicebgpstatuses").status(),
    /// Whether a component's configuration is in force.
    ConfigurationState: METALLB.named("ConfigurationState", "configurationstates").status(),
    /// A BGP session of a node.
    BgpSessionStatus: FERROLB.named("BGPSessionStatus", "bgpsessionstatuses").status(),
    /// The Services that a node announces over BGP.
    NodeBgpStatus: FERROLB.named("NodeBGPStatus", "nodebgpstatuses").status(),
    /// Nodes that a node cannot reach.
    NodeHealthReport: FERROLB.named("NodeHealthReport", "nodehealthreports").status(),
    /// Networks that a node is in. The controller reads what the speakers write.
    NodeNetwork: KindInfo { origin: KindOrigin::Foreign, awaited: true, ..FERROLB.status() }
        .named("NodeNetwork", "nodenetworks"),
    /// The part of a Node that speakers use, written by the controller.
    NodeSummary: KindInfo { origin: KindOrigin::Foreign, ..FERROLB.status() }.named("NodeSummary", "nodesummaries"),
}

/// The letters and digits of a kind, in lower case. Full-width ones count as those of ASCII.
fn letters(kind: &str) -> String {
    let ascii = |letter: char| match letter {
        '\u{ff01}'..='\u{ff5e}' => char::from_u32(u32::from(letter) - 0xfee0).unwrap_or(letter),
        _ => letter,
    };
    kind.chars().map(ascii).filter(char::is_ascii_alphanumeric).map(|letter| letter.to_ascii_lowercase()).collect()
}

/// Whether two names are equal but for case, punctuation and a typing error of at most two adjacent letters.
pub fn resembles(a: &str, b: &str) -> bool {
    let (a, b) = (letters(a), letters(b));
    let prefix = a.bytes().zip(b.bytes()).take_while(|(a, b)| a == b).count();
    let suffix = a.bytes().rev().zip(b.bytes().rev()).take_while(|(a, b)| a == b).count();
    (prefix + suffix).min(a.len()).min(b.len()) + 2 >= a.len().max(b.len())
}

// === impl Kind ===

impl Kind {
    /// The kind of an object by its `apiVersion` and `kind`, if that version is supported. Without an `apiVersion`, `kind` is
    /// read as a [`Kind::reference`].
    pub fn of(api_version: &str, kind: &str) -> Option<Self> {
        // Calico's API server has the same objects in a group of its own.
        let api_version = if api_version == calico::API_SERVER_VERSION { calico::VERSION } else { api_version };
        let (group, version) = api_version.rsplit_once('/').unwrap_or(("", api_version));
        let is_same = |info: &KindInfo| info.group == group && info.versions.contains(&version) && info.kind == kind;
        if api_version.is_empty() { Self::referred(kind) } else { Self::find(is_same) }
    }

    /// The kind that the text of a reference names; see [`Kind::reference`].
    pub fn referred(reference: &str) -> Option<Self> {
        let (kind, group) = reference.split_once('.').unwrap_or((reference, ""));
        Self::find(|info| info.kind == kind && (group.is_empty() || info.group == group))
    }

    fn find(predicate: impl Fn(&KindInfo) -> bool) -> Option<Self> {
        Self::ALL.iter().copied().find(|kind| predicate(kind.info()))
    }

    /// The kind that an unknown object was probably meant to be: its `kind` differs in case or punctuation, its version is
    /// unknown, or its group is missing or misspelt. `None` for objects of other products.
    pub fn meant(api_version: &str, kind: &str) -> Option<Self> {
        let group = api_version.rsplit_once('/').map_or("", |(group, _)| group);
        let is_of = |products: &[&str]| products.iter().any(|product| letters(group).contains(product));
        let near = |info: &KindInfo| {
            let misspelt = if info.group == calico::GROUP {
                is_of(&["projectcalico"])
            } else {
                group.is_empty() || is_of(&["metallb", "ferrolb"])
            };
            letters(info.kind) == letters(kind) && (misspelt || resembles(info.group, group)) && info.read_for.is_some()
        };
        Self::find(near)
    }

    /// Name of an object's kind in messages: its `kind`, qualified with the group as for `kubectl get` if the `kind` alone would
    /// mean another kind of the table: `Service`, but `Service.serving.knative.dev`.
    pub fn reference<'a>(api_version: &str, kind: &'a str) -> Cow<'a, str> {
        let written = api_version.rsplit_once('/').map_or("", |(group, _)| group);
        // A kind of Calico has one name, in whichever of its two groups it is written.
        let group = Self::of(api_version, kind).map_or(written, |known| known.info().group);
        match Self::referred(kind) {
            Some(known) if !group.is_empty() && known.info().group != group => Cow::Owned(format!("{kind}.{group}")),
            Some(_) | None => Cow::Borrowed(kind),
        }
    }

    /// `apiVersion` of the version that is watched and written.
    pub fn api_version(self) -> String {
        let info = self.info();
        let version = info.versions.first().copied().unwrap_or_default();
        if info.group.is_empty() { version.to_owned() } else { format!("{}/{version}", info.group) }
    }

    /// Whether objects of this kind are configuration of ferrolb. ConfigMaps may be, and are not counted here.
    pub fn is_configuration(self) -> bool {
        let info = self.info();
        let is_ours = info.origin != KindOrigin::Kubernetes && !self.is_calico();
        info.read_for.is_some() && (is_ours || self == Self::Secret)
    }

    /// Whether the kind is one of Calico's, which are read only where they are in force.
    pub fn is_calico(self) -> bool {
        self.info().group == calico::GROUP
    }

    /// Whether the kind is configuration that only BGP uses.
    pub fn is_bgp(self) -> bool {
        self.is_configuration() && self != Self::Secret && !self.info().awaited
    }

    /// The lists of Helm values, by key, and the kind of their entries.
    pub fn in_values() -> impl Iterator<Item = (&'static str, Self)> {
        Self::ALL.iter().filter_map(|kind| Some((kind.info().values_list?, *kind)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_two_kinds_have_the_same_name_in_a_path_or_in_a_text() {
        for kind in Kind::ALL {
            let info = kind.info();
            assert_eq!(Kind::of(&kind.api_version(), info.kind), Some(*kind));
            assert_eq!(Kind::referred(&Kind::reference(&kind.api_version(), info.kind)), Some(*kind));
            let alike = |other: &&Kind| (other.info().group, other.info().plural) == (info.group, info.plural);
            assert_eq!(Kind::ALL.iter().filter(alike).count(), 1, "{}", info.plural);
        }
    }

    #[test]
    fn a_kind_of_another_group_is_another_kind_and_says_its_group() {
        for (api_version, kind, reference) in [
            ("serving.knative.dev/v1", "Service", "Service.serving.knative.dev"),
            ("frrk8s.metallb.io/v1beta1", "BGPPeer", "BGPPeer.frrk8s.metallb.io"),
            ("apps/v1", "Deployment", "Deployment"),
        ] {
            assert_eq!(Kind::of(api_version, kind), None);
            assert_eq!(Kind::reference(api_version, kind), reference);
            assert_eq!(Kind::referred(reference), None);
        }
        assert_eq!(Kind::reference("metallb.io/v1beta1", "BGPPeer"), "BGPPeer");
        assert_eq!(Kind::reference("crd.projectcalico.org/v1", "BGPPeer"), "BGPPeer.crd.projectcalico.org");
        assert_eq!(Kind::of("projectcalico.org/v3", "BGPPeer"), Some(Kind::CalicoBgpPeer));
        assert_eq!(Kind::of("metallb.io/v1beta1", "BGPPeer"), Some(Kind::BgpPeer));
        assert_eq!(Kind::of("metallb.io/v1beta2", "IPAddressPool"), None, "there is no such version");
        assert_eq!(Kind::of("", "IPAddressPool"), Some(Kind::IpAddressPool));
    }
}
