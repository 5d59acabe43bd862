//! The flags of `ferrolb-speaker`, and its fatal errors.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use ferrolb_api::labels::{BGP_DAEMON, names_speaker};
use ferrolb_daemon::tls::TlsArgs;
use ferrolb_daemon::{DaemonArgs, SecureServingArgs, SecureServingError};
use ferrolb_gossip::{Profile, UnknownProfile};
use ferrolb_source::{Cluster, Component, SourceError};
use jiff::Timestamp;
use thiserror::Error;

use super::control_plane::ControlPlaneError;
use super::ignored::IgnoredArgs;
use super::keys::KeysError;
use crate::admin::{AdminError, DEFAULT_PATH};
use crate::control_plane::{self, ControlPlane, ControlPlaneArgs};
use crate::excluded_interfaces::ExclusionError;
use crate::metrics::Metrics;
use crate::node::COMPONENT;
use crate::plan::{AvoidanceScope, CheckMode, Compat, Options, PartitionPolicy, Strategy};
use crate::record::{Recorder, Settings};

/// Flags of `ferrolb-speaker`.
#[derive(Debug, Clone, Args)]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag of its own")]
pub struct SpeakerArgs {
    /// Source of resources and destination of statuses: `kube`, or `dir=PATH`. With `control-plane=ADDRESS` the speaker announces the
    /// address of the API server instead, and has other default ports; see `ferrolb control-plane`.
    #[arg(long, env = "FERROLB_SOURCE", value_name = "kube|dir=PATH", default_value = "kube")]
    pub source: String,
    /// The API server's kubeconfig [default: KUBECONFIG, ~/.kube/config or the pod's service account].
    #[arg(long, env = "FERROLB_KUBECONFIG", value_name = "PATH")]
    pub kubeconfig: Option<PathBuf>,
    /// Name of the speaker's pod, which owns the status objects that the speaker writes.
    #[arg(long, env = "METALLB_POD_NAME", default_value = "", hide_default_value = true)]
    pub pod_name: String,
    /// Namespace of the configuration objects [default: METALLB_NAMESPACE, the pod's, or the one in the objects].
    #[arg(long, env = "FERROLB_NAMESPACE")]
    pub namespace: Option<String>,
    /// Name of the node.
    #[arg(long, env = "METALLB_NODE_NAME")]
    pub node_name: String,
    /// Gossip address of the node [default: its InternalIP].
    #[arg(long, env = "METALLB_ML_BIND_ADDR")]
    pub ml_bindaddr: Option<IpAddr>,
    /// UDP port of gossip, the same on all nodes.
    #[arg(long, env = "METALLB_ML_BIND_PORT", default_value_t = 7946)]
    pub ml_bindport: u16,
    /// File with the encryption keys of gossip, the same on all nodes: 32 bytes in base64 on each line. The first key encrypts. The
    /// file may change at any time.
    #[arg(long, env = "FERROLB_GOSSIP_KEY_FILE", value_name = "PATH")]
    pub gossip_key_file: Option<PathBuf>,
    /// Directory of MetalLB's memberlist Secret, from which a key is derived if there is no --gossip-key-file.
    #[arg(long, env = "METALLB_ML_SECRET_KEY_PATH", value_name = "DIR")]
    pub ml_secret_key_path: Option<PathBuf>,
    /// Secret that is mounted as the key file or as --ml-secret-key-path. The speaker then reads the keys from the API server, sooner
    /// than a kubelet delivers them, and waits for them if there are none [default: only the file is read].
    #[arg(long, env = "FERROLB_GOSSIP_SECRET", value_name = "NAME")]
    pub gossip_secret: Option<String>,
    /// Failure detection profile, from fastest to most tolerant of stalls: fast, default, relaxed or safe.
    #[arg(long, env = "FERROLB_GOSSIP_PROFILE", value_name = "PROFILE")]
    pub gossip_profile: Option<String>,
    /// Use the gossip profile `safe`, unless --gossip-profile is set.
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub ml_wan_config: bool,
    /// Gossip addresses of speakers whose --ml-bindaddr is not their node's InternalIP: ADDRESS or ADDRESS:PORT [port:
    /// --ml-bindport], separated by commas.
    #[arg(long, env = "FERROLB_GOSSIP_SEEDS", value_name = "ADDRESS", value_delimiter = ',', value_parser = seed)]
    pub gossip_seeds: Vec<SocketAddr>,
    /// Name that separates the gossip of clusters with the same network and, by mistake, the same key [default: the UID of namespace
    /// kube-system, or "default" without an API server].
    #[arg(long, env = "FERROLB_CLUSTER_ID")]
    pub cluster_id: Option<String>,
    /// Seconds between gratuitous ARP frames for an address; 0: none after the first burst.
    #[arg(long, default_value_t = 60)]
    pub gratuitous_arp_interval: u64,
    /// Announce a new address even if another host uses it.
    #[arg(long, env = "FERROLB_ANNOUNCE_IN_USE", num_args = 0..=1, require_equals = true, default_value_t = false,
          default_missing_value = "true")]
    pub announce_in_use: bool,
    /// Keep established connections when an address moves, by passing their packets to the node that has them. Needs NET_ADMIN.
    #[arg(long, env = "FERROLB_KEEP_CONNECTIONS", num_args = 0..=1, require_equals = true, default_value_t = true,
          default_missing_value = "true", action = clap::ArgAction::Set)]
    pub keep_connections: bool,
    /// UDP port of a VXLAN tunnel for those packets, the same on all nodes [default: no tunnel; only nodes on one link pass packets].
    #[arg(long, env = "FERROLB_TUNNEL_PORT", value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..))]
    pub tunnel_port: Option<u16>,
    /// Answer ping for the addresses of Services, if the speaker has NET_ADMIN.
    #[arg(long, env = "FERROLB_PING", num_args = 0..=1, require_equals = true, default_value_t = true,
          default_missing_value = "true", action = clap::ArgAction::Set)]
    pub ping: bool,
    /// Name of the speaker's DaemonSet. A stopping speaker removes its packet rules if the DaemonSet is deleted or no longer enables
    /// them (annotations ferrolb.io/keep-connections and ferrolb.io/return-path) [default: the rules stay for the next speaker].
    #[arg(long, env = "FERROLB_DAEMON_SET", value_name = "NAME")]
    pub daemon_set: Option<String>,
    /// Interfaces that do not announce, in addition to --interface-exclude-file: regular expressions, separated by commas.
    #[arg(long, env = "FERROLB_INTERFACE_EXCLUDE", value_name = "REGEX", value_delimiter = ',')]
    pub interface_exclude: Vec<String>,
    /// File with announcedInterfacesToExclude: [REGEX, ...] [default: /etc/metallb/excludel2.yaml where it exists, else
    /// interfaces of containers and tunnels].
    #[arg(long, env = "FERROLB_INTERFACE_EXCLUDE_FILE", value_name = "PATH")]
    pub interface_exclude_file: Option<PathBuf>,
    /// How the owner of an address is elected: balanced or metallb.
    #[arg(long, env = "FERROLB_STRATEGY", default_value_t = Strategy::Balanced)]
    pub strategy: Strategy,
    /// Which nodes announce during a network partition: available (each side) or quorum (only a side with most of the eligible nodes).
    #[arg(long, env = "FERROLB_PARTITION_POLICY", default_value_t = PartitionPolicy::Available)]
    pub partition_policy: PartitionPolicy,
    /// With --strategy balanced: in a stable cluster, move an address every 10 s from a node with more than its share to a node with
    /// less.
    #[arg(long, env = "FERROLB_REBALANCE", num_args = 0..=1, require_equals = true, default_value_t = false,
          default_missing_value = "true")]
    pub rebalance: bool,
    /// What follows when the node's link, its test packets or its access to the API server fail: move (addresses leave the node), report
    /// (only a fault) or off (no checks).
    #[arg(long, env = "FERROLB_CHECKS", value_name = "MODE", value_enum, default_value_t, hide_possible_values = true)]
    pub checks: CheckMode,
    /// The connections that avoid the endpoints of a dead node: external (from outside to the addresses of load balancers), all (also of
    /// pods, and to ClusterIPs) or none. Needs NET_ADMIN [default: external].
    #[arg(long, env = "FERROLB_AVOID_ENDPOINTS", value_name = "CONNECTIONS")]
    pub avoid_endpoints: Option<AvoidanceScope>,
    /// Seconds for which a node must be dead before those connections to its endpoints are reset, at most 50; 0: never [default: 10 for
    /// clients that send, and idle ones wait for Kubernetes].
    #[arg(long, env = "FERROLB_RESET_AFTER", value_name = "SECONDS")]
    #[arg(value_parser = clap::value_parser!(u64).range(..=50))]
    pub reset_after: Option<u64>,
    /// Seconds for which a silent node is awaited where replacing it would end sessions, at most 5. With 0, cordons, hints and
    /// rebalancing move such addresses too.
    #[arg(long, env = "FERROLB_MOVE_AFTER", value_name = "SECONDS", default_value_t = 5)]
    #[arg(value_parser = clap::value_parser!(u64).range(..=5))]
    pub move_after: u64,
    /// Probe nodes that are gone from gossip, and report unreachable ones, so that the controller fails their endpoints. The controller
    /// needs the flag, too.
    #[arg(long, env = "FERROLB_FAIL_ENDPOINTS", num_args = 0..=1, require_equals = true, default_value_t = false,
          default_missing_value = "true")]
    pub fail_endpoints: bool,
    /// Write a ServiceBGPStatus for each Service that this node announces over BGP. With false, one NodeBGPStatus lists them all.
    #[arg(long, env = "FERROLB_SERVICE_BGP_STATUSES", num_args = 0..=1, require_equals = true, default_value_t = true,
          default_missing_value = "true", action = clap::ArgAction::Set)]
    pub service_bgp_statuses: bool,
    /// Read other nodes from their NodeSummaries, without the heartbeats of their kubelets. The controller needs the flag, too.
    #[arg(long, env = "FERROLB_NODE_SUMMARIES", num_args = 0..=1, require_equals = true, default_value_t = false,
          default_missing_value = "true")]
    pub node_summaries: bool,
    /// Let the configuration enable routeDistribution. The chart sets false unless its values enable that.
    #[arg(long, env = "FERROLB_ALLOW_ROUTE_DISTRIBUTION", num_args = 0..=1, require_equals = true, default_value_t = true,
          default_missing_value = "true", action = clap::ArgAction::Set)]
    pub allow_route_distribution: bool,
    /// Let the configuration enable returnPath. The chart sets false unless its values enable that.
    #[arg(long, env = "FERROLB_ALLOW_RETURN_PATH", num_args = 0..=1, require_equals = true, default_value_t = true,
          default_missing_value = "true", action = clap::ArgAction::Set)]
    pub allow_return_path: bool,
    /// Configure BGP from the resources of another product, replacing its BGP daemon: calico.
    #[arg(long, env = "FERROLB_COMPAT", value_name = "PRODUCT")]
    pub compat: Option<Compat>,
    /// With --compat: only on nodes with the label ferrolb.io/bgp-daemon=ferrolb. Other nodes keep the product's daemon.
    #[arg(long, env = "FERROLB_COMPAT_LABELLED_NODES_ONLY", num_args = 0..=1, require_equals = true, default_value_t = false,
          default_missing_value = "true")]
    pub compat_labelled_nodes_only: bool,
    /// Directory of the container runtime's CNI configuration, for routeDistribution.podNetwork.
    #[arg(long, env = "FERROLB_CNI_CONF_DIR", value_name = "DIR")]
    pub cni_conf_dir: Option<PathBuf>,
    /// Directory of the CNI plugins.
    #[arg(long, env = "FERROLB_CNI_BIN_DIR", value_name = "DIR", default_value = "/opt/cni/bin")]
    pub cni_bin_dir: PathBuf,
    /// Flags for the address of the API server.
    #[command(flatten)]
    pub control_plane: ControlPlaneArgs,
    /// Announce Services of this loadBalancerClass only [default: those without one].
    #[arg(long, default_value = "", hide_default_value = true)]
    pub lb_class: String,
    /// Also announce from nodes labelled node.kubernetes.io/exclude-from-external-load-balancers.
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub ignore_exclude_lb: bool,
    /// Unix socket for `ferrolb status`, `members`, `explain` and others.
    #[arg(long, env = "FERROLB_ADMIN_SOCKET", default_value = DEFAULT_PATH)]
    pub admin_socket: PathBuf,
    /// Directory for a record of the speaker's inputs and decisions, for `ferrolb replay` [default: no record].
    #[arg(long, env = "FERROLB_RECORD", value_name = "DIR")]
    pub record: Option<PathBuf>,
    /// Limit for the record in MiB; the oldest files are removed.
    #[arg(long, env = "FERROLB_RECORD_LIMIT", value_name = "MIB", default_value_t = 64,
          value_parser = clap::value_parser!(u64).range(1..=1 << 20))]
    pub record_limit: u64,
    /// Flags of MetalLB's speaker without a meaning here.
    #[command(flatten)]
    pub ignored: IgnoredArgs,
    /// Access to metrics.
    #[command(flatten)]
    pub secure_serving: SecureServingArgs,
    /// TLS of metrics.
    #[command(flatten)]
    pub tls: TlsArgs,
    /// Log level, ports.
    #[command(flatten)]
    pub daemon: DaemonArgs,
}

/// A fatal error of the speaker.
#[derive(Debug, Error)]
pub enum RunError {
    /// The source is invalid or unreachable.
    #[error(transparent)]
    Source(#[from] SourceError),
    /// The address of the API server cannot be served.
    #[error(transparent)]
    ControlPlane(#[from] ControlPlaneError),
    /// Gossip has no key.
    #[error(transparent)]
    Key(#[from] KeysError),
    /// The gossip profile does not exist.
    #[error("--gossip-profile")]
    Profile(#[from] UnknownProfile),
    /// The list of excluded interfaces is invalid.
    #[error(transparent)]
    Exclusion(#[from] ExclusionError),
    /// Access to metrics cannot be restricted.
    #[error(transparent)]
    Guard(#[from] SecureServingError),
    /// A thread that changes the kernel cannot be created.
    #[error("cannot start a thread")]
    Thread(#[source] std::io::Error),
    /// The node has no gossip address.
    #[error(
        "no gossip address: there is no Node object {0:?} with an InternalIP; set --ml-bindaddr to an address of this node that other \
         nodes can reach"
    )]
    NoAddress(String),
    /// The node was renumbered.
    #[error(
        "the node's address has changed from {before} to {now}: the speaker has to be restarted to gossip from the new one"
    )]
    Renumbered {
        /// The gossip address of the speaker.
        before: IpAddr,
        /// The current address of the node.
        now: IpAddr,
    },
    /// Gossip cannot start or has failed.
    #[error(transparent)]
    Gossip(#[from] ferrolb_gossip::Error),
    /// ARP and NDP cannot start.
    #[error(transparent)]
    L2(#[from] ferrolb_l2::driver::SpawnError),
    /// The admin socket cannot be opened.
    #[error(transparent)]
    Admin(#[from] AdminError),
    /// The port of metrics or health is in use.
    #[error(transparent)]
    Http(#[from] ferrolb_daemon::HttpError),
    /// Two metrics have the same name, which is a bug.
    #[error("metrics cannot be registered")]
    Metrics(#[from] prometheus::Error),
    /// The recorder thread cannot be spawned.
    #[error("--record")]
    Record(#[source] std::io::Error),
    /// The threads of the runtime cannot be spawned.
    #[error(transparent)]
    Runtime(#[from] ferrolb_daemon::RuntimeError),
    /// The BGP thread cannot be spawned.
    #[error(transparent)]
    Bgp(ferrolb_bgp::driver::SpawnError),
    /// A task has exited unexpectedly, which is a bug; a restart helps.
    #[error("{0} has ended unexpectedly")]
    Ended(&'static str),
}

// === impl SpeakerArgs ===

impl SpeakerArgs {
    pub(super) fn options(&self) -> Options {
        let control_plane = self.control_plane().unwrap_or_default();
        Options {
            class: Some(self.lb_class.clone()).filter(|class| !class.is_empty()),
            ignore_exclude_label: self.ignore_exclude_lb,
            strategy: self.strategy,
            partition_policy: self.partition_policy,
            rebalance: self.rebalance,
            keep_connections: self.keep_connections,
            // The address of the API server never waits.
            move_after: if control_plane.is_some() { Duration::ZERO } else { Duration::from_secs(self.move_after) },
            avoid_endpoints: self.avoid_endpoints.unwrap_or(AvoidanceScope::External),
            reset_after: self.reset_after,
            checks: self.checks,
            ping: self.ping,
            labelled_nodes_only: self.compat_labelled_nodes_only,
            control_plane,
        }
    }

    /// The addresses of `--source control-plane=`; `None`: the source is another.
    pub(super) fn control_plane(&self) -> Result<Option<ControlPlane>, ControlPlaneError> {
        let Some(addresses) = self.source.strip_prefix(control_plane::SOURCE) else { return Ok(None) };
        let parsed = ControlPlane::parse(addresses).map_err(ControlPlaneError::Address)?;
        Ok(Some(ControlPlane { interface: self.control_plane.interface.clone(), ..parsed }))
    }

    /// The cluster ID, if it does not depend on an API server.
    pub(super) fn cluster_id(&self) -> Option<String> {
        self.cluster_id.clone().or_else(|| Some(format!("control-plane/{}", self.options().control_plane?.first())))
    }

    /// The part of the cluster that this speaker reads.
    pub(super) fn component(&self) -> Component {
        match self.compat {
            Some(Compat::Calico) => Component::CalicoSpeaker,
            None => Component::Speaker,
        }
    }

    /// The cluster without the values that the flags do not allow. Fewer people may change a DaemonSet than a ConfigMap.
    pub(super) fn allowed_part(&self, cluster: &Arc<Cluster>) -> Arc<Cluster> {
        let message = |flag| {
            format!(
                "is ignored, because the speaker runs with {flag}=false; enable it in the chart's values, which replaces the speakers"
            )
        };

        let mut cluster = Arc::clone(cluster);
        if !self.allow_route_distribution && !cluster.resources.route_distribution.is_empty() {
            Arc::make_mut(&mut cluster).resources.ignore_route_distribution(&message("--allow-route-distribution"));
        }
        if !self.allow_return_path && cluster.resources.return_path.iter().any(|path| !path.spec.gateways.is_empty()) {
            Arc::make_mut(&mut cluster).resources.ignore_return_path(&message("--allow-return-path"));
        }
        if self.has_lost_compat(&cluster) {
            let message = "is ignored on a node that has moved from Calico's BIRD; set compat to calico, or to \"\" to replace Calico's routes";
            Arc::make_mut(&mut cluster).resources.ignore_route_distribution(message);
        }
        cluster
    }

    /// Whether the values lack `compat` on a node of Calico. A mesh of podCIDRs would remove the routes to Calico's blocks.
    fn has_lost_compat(&self, cluster: &Cluster) -> bool {
        let daemon = cluster.nodes.get(&self.node_name).and_then(|node| node.labels.get(BGP_DAEMON));
        self.compat.is_none()
            && daemon.is_some_and(names_speaker)
            && cluster.resources.route_distribution.iter().any(|routes| !routes.spec.compat_disabled)
    }

    /// Whether the speaker waits for missing or invalid gossip keys instead of exiting: it does if it has routes to install.
    pub(super) fn starts_without_keys(&self, cluster: &Cluster) -> bool {
        self.gossip_secret.is_some() || self.compat.is_some() || !cluster.resources.route_distribution.is_empty()
    }

    /// The flags that a record contains besides the [`Options`]; none is a secret.
    fn recorded(&self) -> BTreeMap<String, String> {
        let flag = |name: &str, value: String| (name.to_owned(), value);
        BTreeMap::from([
            flag("--announce-in-use", self.announce_in_use.to_string()),
            flag("--fail-endpoints", self.fail_endpoints.to_string()),
            flag("--gossip-profile", self.profile_name().to_owned()),
            flag("--gratuitous-arp-interval", self.gratuitous_arp_interval.to_string()),
            flag("--interface-exclude", self.interface_exclude.join(",")),
            flag("--source", self.source.clone()),
        ])
    }

    /// The recorder for `--record`.
    pub(super) fn recorder(&self, metrics: &Metrics) -> Result<Option<Recorder>, RunError> {
        let Some(folder) = &self.record else { return Ok(None) };
        let settings = Settings {
            folder: folder.clone(),
            limit: self.record_limit << 20,
            program: COMPONENT,
            version: env!("CARGO_PKG_VERSION"),
            flags: self.recorded(),
            written: metrics.recorded("written"),
            lost: metrics.recorded("lost"),
        };
        Recorder::new(settings, Timestamp::now()).map(Some).map_err(RunError::Record)
    }

    fn profile_name(&self) -> &str {
        let otherwise = if self.ml_wan_config { "safe" } else { "default" };
        self.gossip_profile.as_deref().unwrap_or(otherwise)
    }

    /// The gossip profile.
    pub(super) fn profile(&self) -> Result<Profile, UnknownProfile> {
        self.profile_name().parse()
    }

    /// The gossip address of this node: its first InternalIP in the primary address family of the cluster. That is the family of most
    /// Nodes' first podCIDR, which never changes; without podCIDRs, the family that most Nodes list first; IPv4 in a tie. So nodes that
    /// list their families in another order still reach the others, and a change of one Node changes no other node's address.
    pub(super) fn gossip_address(&self, cluster: &Cluster) -> Result<SocketAddr, RunError> {
        let pods =
            cluster.nodes.values().filter_map(|node| node.pod_cidrs.first()).map(|network| network.addr().is_ipv4());
        let nodes = cluster.nodes.values().filter_map(|node| node.internal_ips.first()).map(IpAddr::is_ipv4);
        let first = Some(pods.collect::<Vec<_>>()).filter(|pods| !pods.is_empty()).unwrap_or_else(|| nodes.collect());
        let ipv4 = first.iter().filter(|ipv4| **ipv4).count() * 2 >= first.len();
        let own = || {
            let ips = &cluster.nodes.get(&self.node_name)?.internal_ips;
            ips.iter().find(|ip| ip.is_ipv4() == ipv4).or(ips.first()).copied()
        };
        // An unspecified address counts as unset: it is the only value that fits every node.
        let flag = self.ml_bindaddr.filter(|ip| !ip.is_unspecified());
        let ip = flag.or_else(own).ok_or_else(|| RunError::NoAddress(self.node_name.clone()))?;
        Ok(SocketAddr::new(ip, self.ml_bindport))
    }

    /// The gossip addresses of other nodes: the first InternalIP of each in the family of `own`, and those of the flag.
    pub(super) fn seeds(&self, cluster: &Cluster, own: SocketAddr) -> Vec<SocketAddr> {
        let others = cluster.nodes.iter().filter(|(name, _)| **name != self.node_name);
        let reachable = others.filter_map(|(_, node)| {
            let ip = node.internal_ips.iter().find(|ip| ip.is_ipv4() == own.is_ipv4())?;
            Some(SocketAddr::new(*ip, self.ml_bindport))
        });
        let flag = self.gossip_seeds.iter().map(|seed| match seed.port() {
            0 => SocketAddr::new(seed.ip(), self.ml_bindport),
            _ => *seed,
        });
        let seeds: BTreeSet<SocketAddr> = reachable.chain(flag).filter(|address| *address != own).collect();
        seeds.into_iter().collect()
    }
}

/// Reads the gossip address of a speaker; port 0 stands for --ml-bindport.
fn seed(text: &str) -> Result<SocketAddr, String> {
    let address = text.parse::<IpAddr>().map(|ip| SocketAddr::new(ip, 0));
    address.or_else(|_| text.parse()).map_err(|_neither| {
        "must be an IP address, optionally with a port: 192.0.2.1, 192.0.2.1:7946, [2001:db8::1]:7946".to_owned()
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use clap::Parser;
    use ferrolb_source::Node;

    use super::*;

    #[derive(Debug, Parser)]
    struct Cli {
        #[command(flatten)]
        args: SpeakerArgs,
    }

    fn args(node: &str) -> SpeakerArgs {
        Cli::parse_from(["speaker", "--node-name", node]).args
    }

    /// A cluster of nodes with these InternalIPs.
    fn cluster(nodes: &[(&str, &[&str])]) -> Cluster {
        let node =
            |ips: &[&str]| Node { internal_ips: ips.iter().map(|ip| ip.parse().unwrap()).collect(), ..Node::default() };
        let nodes = nodes.iter().map(|(name, ips)| ((*name).to_owned(), Arc::new(node(ips)))).collect();
        Cluster { nodes, ..Cluster::default() }
    }

    /// The gossip address of each node; asserts that each node has all others as seeds.
    fn gossip_addresses(nodes: &[(&str, &[&str])]) -> Vec<String> {
        let cluster = cluster(nodes);
        let address = |node: &str| args(node).gossip_address(&cluster).unwrap();
        let all: BTreeSet<SocketAddr> = nodes.iter().map(|(node, _)| address(node)).collect();
        for (node, _) in nodes {
            let own = address(node);
            let others: Vec<SocketAddr> = all.iter().copied().filter(|other| *other != own).collect();
            assert_eq!(args(node).seeds(&cluster, own), others, "{node}");
        }
        nodes.iter().map(|(node, _)| address(node).ip().to_string()).collect()
    }

    #[test]
    fn nodes_that_list_their_families_in_another_order_meet() {
        let (four, six): (&[&str], &[&str]) = (&["192.0.2.1", "fd00::1"], &["fd00::2", "192.0.2.2"]);
        assert_eq!(gossip_addresses(&[("a", four), ("b", six)]), ["192.0.2.1", "192.0.2.2"]);
        assert_eq!(
            gossip_addresses(&[("a", four), ("b", six), ("c", &["192.0.2.3"])]),
            ["192.0.2.1", "192.0.2.2", "192.0.2.3"]
        );
        assert_eq!(
            gossip_addresses(&[("a", four), ("b", six), ("c", &["fd00::3"])]),
            ["fd00::1", "fd00::2", "fd00::3"]
        );
    }

    #[test]
    fn nodes_that_agree_gossip_where_released_speakers_do() {
        assert_eq!(
            gossip_addresses(&[("a", &["fd00::1", "192.0.2.1"]), ("b", &["fd00::2", "192.0.2.2"])]),
            ["fd00::1", "fd00::2"]
        );
        assert_eq!(
            gossip_addresses(&[("a", &["192.0.2.1", "192.0.2.9"]), ("b", &["192.0.2.2"])]),
            ["192.0.2.1", "192.0.2.2"]
        );
    }

    #[test]
    fn nodes_that_change_the_order_of_their_families_one_after_the_other_stay_together() {
        let (four, six): (&[&str], &[&str]) = (&["192.0.2.1", "fd00::1"], &["fd00::1", "192.0.2.1"]);
        for changed in 0..=4 {
            let orders = ["a", "b", "c", "d"].iter().enumerate();
            let nodes: Vec<_> = orders.map(|(at, node)| (*node, if at < changed { six } else { four })).collect();
            let mut cluster = cluster(&nodes);
            for node in cluster.nodes.values_mut() {
                Arc::make_mut(node).pod_cidrs = ["10.244.0.0/24", "fd00:1::/64"].map(|net| net.parse().unwrap()).into();
            }
            assert!(args("a").gossip_address(&cluster).unwrap().is_ipv4(), "{changed} nodes have changed");
        }
    }

    #[test]
    fn one_node_without_the_common_family_moves_no_other() {
        let four: &[&str] = &["192.0.2.1", "fd00::1"];
        let cluster = cluster(&[("a", four), ("b", &["192.0.2.2", "fd00::2"]), ("c", &["fd00::3"]), ("new", &[])]);
        let address = |node| args(node).gossip_address(&cluster).map(|address| address.ip().to_string());
        assert_eq!(["a", "b", "c"].map(|node| address(node).unwrap()), ["192.0.2.1", "192.0.2.2", "fd00::3"]);
        assert!(address("new").is_err());
    }
}
