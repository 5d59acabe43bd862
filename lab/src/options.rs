//! Options of a lab: the flags of `lab up`, and those of tests.

use std::fmt::Write as _;
use std::io;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::layout::{
    Fabric, Family, Layout, MAX_NODES, MAX_SERVICES, NODES_ASN, RouteMode, Router, in_second_network, routed,
    router_asn,
};
use crate::variant::HostVariant;

/// Options of a lab.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, clap::Args)]
pub struct Options {
    /// Name of the lab; default: a new unique one. Labs with different names can run at the same time.
    #[arg(skip)]
    pub name: Option<String>,
    /// Number of nodes.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=i64::from(MAX_NODES)))]
    pub nodes: u8,
    /// Address families of hosts, pods and the service default/web.
    #[arg(long, value_enum, default_value_t)]
    pub family: Family,
    /// With 2, the nodes have a second link, eth1, whose network the client reaches through a stateful router.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=2))]
    pub networks: u8,
    /// Kinds of host that all nodes are, separated by commas.
    #[arg(long = "host", value_enum, value_delimiter = ',', value_name = "KIND")]
    pub hosts: Vec<HostVariant>,
    /// A router that the nodes speak BGP with, and its daemon; given twice, there are two: tor-1, tor-2.
    #[arg(long = "router", value_enum, value_name = "DAEMON")]
    pub routers: Vec<Router>,
    /// Put the nodes behind two leaves, tor-1 and tor-2, with the gateway as their spine and the values of docs/racks.md. The leaves are
    /// FRR and BIRD, unless --router is given twice.
    #[arg(long, value_enum)]
    pub fabric: Option<Fabric>,
    /// Make each node's pod a host of its own (pod-1, pod-2, ...), which speakers distribute the routes to: by BGP (mesh), or from the
    /// Node objects (host-gw).
    #[arg(long, value_enum)]
    pub routes: Option<RouteMode>,
    /// Number of services: default/web, default/web-2, ..., all with the same endpoints.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=i64::from(MAX_SERVICES)))]
    pub services: u16,
    /// Gossip profile of the speakers; default: the speakers' own default.
    #[arg(long)]
    pub profile: Option<String>,
    /// An additional flag for the speakers, for example --record=/run/lab/record/{node}; may be repeated.
    #[arg(long = "speaker-flag", value_name = "FLAG")]
    pub speaker_flags: Vec<String>,
    /// Source of the objects: a directory of manifests, or a real API server.
    #[arg(long, value_enum, default_value_t)]
    pub api: Api,
    /// File with the values (configInline, pools, ...), `-` for standard input; default: one layer2 pool, 10.10.52.0/24,
    /// fd00:10:10::52:0/112, and with routers the pool `routed`, 10.20.0.0/24, fd00:10:20::/112.
    #[arg(long, value_name = "FILE", value_parser = read)]
    pub values: Option<String>,
    /// Start neither controller nor speakers.
    #[arg(long)]
    pub no_daemons: bool,
    /// Run MetalLB's speakers in the place of ferrolb's. Needs `--api kube`.
    #[arg(long)]
    pub metallb: bool,
    /// Folder with ferrolb-controller, ferrolb-speaker and ferrolb; default: where `lab` is.
    #[arg(long)]
    pub binaries: Option<PathBuf>,
    /// Whether the lab's events are also printed to standard error.
    #[arg(skip)]
    pub echo: bool,
}

/// Source of objects for the daemons of a lab.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, clap::ValueEnum)]
pub enum Api {
    /// In a directory of manifests.
    #[default]
    #[value(name = "dir")]
    Directory,
    /// On an API server: etcd and kube-apiserver run in the lab. `make kubernetes` installs them.
    Kube,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            name: None,
            nodes: 3,
            networks: 1,
            hosts: Vec::new(),
            family: Family::default(),
            routers: Vec::new(),
            fabric: None,
            routes: None,
            services: 1,
            profile: None,
            speaker_flags: Vec::new(),
            api: Api::default(),
            values: None,
            no_daemons: false,
            metallb: false,
            binaries: None,
            echo: false,
        }
    }
}

impl Options {
    /// Refuses options that contradict each other.
    pub(crate) fn check(&self) -> Result<(), String> {
        if self.hosts.contains(&HostVariant::Dhcpv6) && self.family == Family::Ipv4 {
            return Err("--host dhcpv6 needs IPv6: add --family ipv6 or --family dual".to_owned());
        }
        if self.hosts.contains(&HostVariant::Firewalld) && self.hosts.contains(&HostVariant::Ufw) {
            return Err("--host names two firewalls: choose firewalld or ufw".to_owned());
        }
        if self.hosts.contains(&HostVariant::Calico) && (self.routes.is_some() || self.hosts.len() > 1) {
            return Err("--host calico brings its own routes and rules: leave out --routes and other kinds".to_owned());
        }
        if self.fabric.is_some() {
            if self.routers().len() != 2 {
                return Err("--fabric has two leaves: give --router twice, or not at all".to_owned());
            }
            if self.family == Family::Ipv6 || self.networks > 1 || !self.hosts.is_empty() || self.metallb {
                return Err(
                    "--fabric needs IPv4 or dual stack, and does not combine with --networks, --host or --metallb"
                        .to_owned(),
                );
            }
        }
        if self.metallb && self.api != Api::Kube {
            return Err("--metallb needs an API server: add --api kube".to_owned());
        }
        Ok(())
    }

    /// The daemons of `tor-1`, `tor-2` and so on.
    pub(crate) fn routers(&self) -> &[Router] {
        if self.fabric.is_some() && self.routers.is_empty() { &[Router::Frr, Router::Bird] } else { &self.routers }
    }

    /// The values of the lab. With two networks, the default pool and `tor-1` are in the second one, and replies return there.
    pub(crate) fn values_or_default(&self) -> String {
        if let (Some(fabric), None) = (self.fabric, &self.values) {
            return crate::fabric::Values::new(fabric, self.family).to_string();
        }
        let values = self.values.clone().unwrap_or_else(|| default_values(self.family, &self.routers, self.routes));
        if self.values.is_some() || self.networks == 1 {
            return values;
        }
        let values = values.replace("10.10.52.0/24", "10.30.0.128/26").replace("fd00:10:10::52:", "fd00:10:30::52:");
        let values = values.replace("10.10.0.4", "10.30.0.1").replace("fd00:10:10::4", "fd00:10:30::1");
        let gateways = serde_json::json!(in_second_network(self.family, 1));
        format!("returnPath: {{enabled: true, gateways: {gateways}}}\n{values}")
    }
}

/// The text of a file; of standard input for `-`.
pub(crate) fn read(file: &str) -> io::Result<String> {
    if file == "-" { ferrolb_text::read_from(io::stdin().lock()) } else { ferrolb_text::read(file) }
}

/// The default values of a lab: as in a legacy installation, one pool with a range of each family.
///
/// With routers, a second pool is announced to them; a Service asks for it by the annotation `metallb.io/address-pool: routed`.
pub(crate) fn default_values(family: Family, routers: &[Router], routes: Option<RouteMode>) -> String {
    let ranges = family.of("    - 10.10.52.0/24\n", "    - fd00:10:10::52:0/112\n").concat();
    let mut text = format!(
        "configInline:\n\
         \x20 address-pools:\n\
         \x20 - name: default\n\
         \x20   protocol: layer2\n\
         \x20   addresses:\n{ranges}"
    );
    if let Some(routes) = routes {
        let mode = if routes == RouteMode::HostGw { "host-gw" } else { "mesh" };
        text.insert_str(0, &format!("routeDistribution: {{enabled: true, mode: {mode}}}\n"));
    }
    if routers.is_empty() {
        return text;
    }
    text.push_str("  - name: routed\n    protocol: bgp\n    auto-assign: false\n    addresses:\n");
    for prefix in routed(family) {
        writeln!(text, "    - {prefix}").ok();
    }
    text.push_str("  bfd-profiles:\n  - {name: fast, receive-interval: 50, transmit-interval: 50, detect-multiplier: 3}\n  peers:\n");
    let layout = Layout::new(0, family).with_routers(routers);
    for router in layout.routers() {
        for address in &router.addresses {
            let asn = router_asn(&router.name);
            writeln!(
                text,
                "  - {{my-asn: {NODES_ASN}, peer-asn: {asn}, peer-address: \"{address}\", bfd-profile: fast}}"
            )
            .ok();
        }
    }
    text
}
