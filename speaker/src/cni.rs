//! The CNI configuration of a node's pods, for the standard plugins. Uses no files.
//!
//! A container runtime uses the first file of its folder by name (containerd `max_conf_num`, CRI-O `cni_default_network`). This one comes
//! last, so it can wait beside that of Flannel or kube-router, and is in force from the moment at which that is removed.

use std::collections::{BTreeMap, BTreeSet};

use ferrolb_fib::links::{Link, Links};
use ipnet::IpNet;
use ring::digest::{SHA256, digest};
use serde_json::{Value, json};

use crate::plan::PodNetwork;

/// Name of the file.
pub(crate) const FILE: &str = "99-ferrolb.conflist";
/// The programs that it needs.
pub(crate) const PLUGINS: [&str; 3] = ["bridge", "host-local", "portmap"];
/// The beginning of the name of every [`marker`].
pub(crate) const MARKER_PREFIX: &str = "ferrolb-pod";
/// The extensions of the files that runtimes read.
pub(crate) const EXTENSIONS: [&str; 3] = [".conf", ".conflist", ".json"];

/// The names in `kube-flannel.yml` of Flannel 0.27, which are also the default, and those in kube-router's manifests.
const FLANNEL: Names<'static> = Names { network: "cbr0", bridge: "cni0" };
const KUBE_ROUTER: Names<'static> = Names { network: "mynet", bridge: "kube-bridge" };
const ETHERNET_MTU: u64 = 1500;

/// The files of the folder by name; `null` for one that is no JSON.
pub(crate) type Files = BTreeMap<String, Value>;

/// The names that must not change while pods run. `host-local` keeps its leases under the name of the network, and under another name
/// would give the pods' addresses out again.
#[derive(Debug, Clone, Copy)]
struct Names<'a> {
    network: &'a str,
    bridge: &'a str,
}

/// The decision about the folder.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Configuration {
    /// The content of [`FILE`]; `None`: it must not be written.
    pub(crate) content: Option<Value>,
    pub(crate) bridge: String,
    /// The file of another program that is in force.
    pub(crate) other: Option<(String, Purpose)>,
}

/// The purpose of another program's file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// A pod network with the podCIDR on a bridge. Its pods can be kept.
    CompatibleNetwork,
    /// Any other pod network, or a file that is not understood.
    IncompatibleNetwork,
    /// No pod network: the loopback device, or a bridge with subnets of its own, as Podman, nerdctl and CRI-O bring along.
    Tool,
}

impl Configuration {
    pub(crate) fn new(pods: &PodNetwork, links: &Links, files: &Files) -> Self {
        let other = other_in_force(pods, links, files);
        let own = files.get(FILE).unwrap_or(&Value::Null);
        let names = match other {
            Some((name, _)) if name > FILE => None,
            Some((name, Purpose::CompatibleNetwork)) => Names::of(own).or(files.get(name).and_then(Names::of)),
            Some(_) => Names::of(own),
            None if links.by_name(KUBE_ROUTER.bridge).is_some_and(|bridge| has_pod_cidr(bridge, pods)) => {
                Names::of(own).or(Some(KUBE_ROUTER))
            }
            None => Names::of(own).or(Some(FLANNEL)),
        };

        Self {
            content: names.map(|names| content(pods, names, mtu(pods, names, links, own), own)),
            bridge: names.unwrap_or(FLANNEL).bridge.to_owned(),
            other: other.map(|(name, purpose)| (name.to_owned(), purpose)),
        }
    }
}

/// The file that the runtime uses in place of [`FILE`], unless that may displace it.
fn other_in_force<'a>(pods: &PodNetwork, links: &Links, files: &'a Files) -> Option<(&'a str, Purpose)> {
    for (name, file) in files.iter().take_while(|(name, _)| *name != FILE) {
        // Multus is no network: it passes pods on to the next file.
        let is_multus = first_plugin(file)["type"].as_str().is_some_and(|kind| kind.starts_with("multus"));
        let purpose = Purpose::of(file, pods, links);
        // The ports of a tool's bridge may be pods, which would be left behind unnoticed.
        let may_displace = purpose == Purpose::Tool && name.as_str() > FILE && !is_in_use(file, links);
        if !is_multus && !may_displace {
            return Some((name, purpose));
        }
    }
    None
}

impl Purpose {
    fn of(file: &Value, pods: &PodNetwork, links: &Links) -> Self {
        let kind = &first_plugin(file)["type"];
        if kind == "loopback" {
            return Self::Tool;
        }
        let Some(names) = Names::of(file) else { return Self::IncompatibleNetwork };

        let subnets = subnets(file);
        let names_pod_cidr = subnets.iter().any(|subnet| pods.networks.contains(subnet));
        if !names_pod_cidr && !subnets.is_empty() && !pods.networks.is_empty() {
            return Self::Tool;
        }

        // A bridge gets its address with the first pod. Flannel has its subnet in another file.
        let is_compatible = match links.by_name(names.bridge).filter(|bridge| bridge.subnets().next().is_some()) {
            Some(bridge) => has_pod_cidr(bridge, pods),
            None => names_pod_cidr || kind == "flannel",
        };
        if is_compatible { Self::CompatibleNetwork } else { Self::IncompatibleNetwork }
    }
}

impl<'a> Names<'a> {
    /// The names in a file for the plugin `bridge`, or for Flannel's, which passes its `delegate` on to that.
    fn of(file: &'a Value) -> Option<Self> {
        let plugin = first_plugin(file);
        let bridge = match plugin["type"].as_str()? {
            "bridge" => plugin,
            "flannel" => &plugin["delegate"],
            _ => return None,
        };
        Some(Self { network: file["name"].as_str()?, bridge: bridge["bridge"].as_str().unwrap_or(FLANNEL.bridge) })
    }
}

/// The name of the device by which a speaker confirms these podCIDRs; `None`: there are none.
///
/// The file outlasts a boot, after which the podCIDRs may be another Node's. The device does not, and the file gives out no address
/// without it. Flannel's `/run/flannel/subnet.env` has the same effect.
pub(crate) fn marker(networks: &[IpNet]) -> Option<String> {
    let hash = digest(&SHA256, json!(networks).to_string().as_bytes());
    let hash = u16::from_be_bytes(*hash.as_ref().first_chunk()?);
    (!networks.is_empty()).then(|| format!("{MARKER_PREFIX}{hash:04x}"))
}

/// Whether the podCIDR of a subnet's family is known, and is another one.
pub(crate) fn is_outside(subnet: IpNet, networks: &[IpNet]) -> bool {
    let has_family = networks.iter().any(|network| network.addr().is_ipv4() == subnet.addr().is_ipv4());
    has_family && !networks.contains(&subnet.trunc())
}

/// The addresses that a bridge has as the gateway of pods, also of those from before a change of the podCIDR. `before` is the last file.
pub(crate) fn gateways(pods: &PodNetwork, bridge: &Link, before: &Value) -> Vec<IpNet> {
    // A bridge with an inherited name may serve the host or its containers too.
    let is_for_pods = [FLANNEL.bridge, KUBE_ROUTER.bridge].contains(&bridge.name.as_str());
    let known = [subnets(before), pods.networks.clone()].concat();
    let is_gateway = |address: &IpNet| {
        known.contains(&address.trunc()) || (is_for_pods && !pods.node_addresses.contains(&address.addr()))
    };
    bridge.subnets().filter(is_gateway).collect()
}

fn has_pod_cidr(bridge: &Link, pods: &PodNetwork) -> bool {
    bridge.subnets().any(|subnet| pods.networks.contains(&subnet.trunc()))
}

/// Whether the bridge of a file has ports.
fn is_in_use(file: &Value, links: &Links) -> bool {
    let bridge = Names::of(file).and_then(|names| links.by_name(names.bridge));
    bridge.is_some_and(|bridge| links.iter().any(|port| port.master == Some(bridge.index)))
}

/// The subnets in a file, in both forms that `host-local` reads.
fn subnets(file: &Value) -> Vec<IpNet> {
    let ipam = &first_plugin(file)["ipam"];
    let ranges = ipam["ranges"].as_array().into_iter().flatten().filter_map(Value::as_array).flatten();
    ranges.chain([ipam]).filter_map(|range| range["subnet"].as_str()?.parse().ok()).collect()
}

fn first_plugin(file: &Value) -> &Value {
    file.pointer("/plugins/0").unwrap_or(file)
}

/// The MTUs of the pods on a bridge.
pub(crate) fn port_mtus(bridge: &str, links: &Links) -> BTreeSet<u32> {
    let Some(bridge) = links.by_name(bridge) else { return BTreeSet::new() };
    links.iter().filter(|port| port.master == Some(bridge.index)).map(|port| port.mtu).collect()
}

/// The MTU of the values, of the node's link, or, while the node's address is gone, of the last file.
///
/// A bridge silently drops what is too large for a port. So the smaller MTU of running pods stays, such as that of Flannel's VXLAN.
fn mtu(pods: &PodNetwork, names: Names<'_>, links: &Links, before: &Value) -> u64 {
    let has_node = |link: &&Link| link.addresses.iter().any(|net| pods.node_addresses.contains(&net.addr()));
    let of_link = links.iter().filter(|link| !link.loopback).filter(has_node).map(|link| u64::from(link.mtu)).min();
    let of_pods = port_mtus(names.bridge, links).pop_first().map(u64::from);
    pods.mtu
        .map(u64::from)
        .or(of_link.into_iter().chain(of_pods).min())
        .or(first_plugin(before)["mtu"].as_u64())
        .unwrap_or(ETHERNET_MTU)
}

fn content(pods: &PodNetwork, names: Names<'_>, mtu: u64, before: &Value) -> Value {
    let ranges: Vec<Value> = pods.networks.iter().map(|network| json!([{ "subnet": network }])).collect();
    // `host-local` fails if it cannot open `resolvConf`, and finds no setting in a single number (`cmdAdd`, `parseResolvConf`).
    let marker = marker(&pods.networks).map(|name| format!("/proc/sys/net/ipv4/conf/{name}/forwarding"));
    let mut plugins = vec![
        json!({
            "type": "bridge", "bridge": names.bridge, "mtu": mtu, "isDefaultGateway": true, "hairpinMode": true,
            "ipam": { "type": "host-local", "ranges": ranges, "resolvConf": marker },
        }),
        json!({ "type": "portmap", "capabilities": { "portMappings": true } }),
    ];

    // Service meshes append their plugin to the file.
    let is_appended = |plugin: &&Value| plugin["type"].as_str().is_some_and(|kind| !PLUGINS.contains(&kind));
    plugins.extend(before["plugins"].as_array().into_iter().flatten().skip(1).filter(is_appended).cloned());
    json!({ "cniVersion": "0.3.1", "name": names.network, "plugins": plugins })
}

#[cfg(test)]
mod tests {
    use ferrolb_fib::links::Change;
    use proptest::prelude::*;

    use super::*;

    /// The decision for a node with an MTU of 9,000, and with this address on `kube-bridge`.
    fn decide(files: &[(&str, Value)], on_bridge: &str) -> Configuration {
        let changes = [
            Change::Link(Link { mtu: 9000, ..Link::ethernet(2, "eth0") }),
            Change::Address { index: 2, address: "192.0.2.11/24".parse().unwrap() },
            Change::Link(Link::ethernet(3, "kube-bridge")),
            Change::Address { index: 3, address: on_bridge.parse().unwrap() },
        ];
        let networks = vec!["10.244.1.0/24".parse().unwrap()];
        let pods = PodNetwork { networks, node_addresses: vec![[192, 0, 2, 11].into()], ..PodNetwork::default() };
        let files = files.iter().map(|(name, file)| ((*name).to_owned(), file.clone())).collect();
        Configuration::new(&pods, &changes.into_iter().collect(), &files)
    }

    fn file(kind: &str) -> Value {
        json!({ "name": "old", "plugins": [{ "type": kind, "bridge": "kube-bridge" }] })
    }

    #[test]
    fn the_names_of_the_pods_network_are_inherited_also_after_its_file_is_gone() {
        let beside = decide(&[("10-old.conflist", file("bridge"))], "10.244.1.1/24");
        let content = beside.content.unwrap();
        assert_eq!(beside.other, Some(("10-old.conflist".to_owned(), Purpose::CompatibleNetwork)));
        assert_eq!(beside.bridge, "kube-bridge");
        assert_eq!((&content["name"], &content["plugins"][0]["mtu"]), (&json!("old"), &json!(9000)));

        let after = decide(&[(FILE, content.clone())], "10.244.1.1/24");
        assert_eq!((after.content, after.other), (Some(content), None));
        assert_eq!(decide(&[], "10.244.1.1/24").content.unwrap()["name"], "mynet");
        assert_eq!(decide(&[], "10.85.0.1/16").content.unwrap()["name"], "cbr0");
    }

    #[test]
    fn nothing_is_written_beside_a_network_whose_pods_cannot_be_kept() {
        for other in [file("calico"), file("bridge"), Value::Null] {
            assert_eq!(decide(&[("10-old.conflist", other)], "10.85.0.1/16").content, None);
        }
        assert_eq!(decide(&[("00-multus.conf", json!({ "type": "multus-shim" }))], "10.85.0.1/16").other, None);
    }

    #[test]
    fn without_a_bridge_names_are_inherited_only_from_a_file_for_the_pod_cidr() {
        let bridge = |ipam| json!({ "name": "old", "type": "bridge", "bridge": "absent", "ipam": ipam });
        for (file, purpose) in [
            (json!({ "name": "old", "plugins": [{ "type": "flannel" }] }), Purpose::CompatibleNetwork),
            (bridge(json!({ "subnet": "10.244.1.0/24" })), Purpose::CompatibleNetwork),
            (bridge(json!({ "ranges": [[{ "subnet": "10.244.1.0/24" }]] })), Purpose::CompatibleNetwork),
            (bridge(json!({ "type": "dhcp" })), Purpose::IncompatibleNetwork),
            (
                bridge(json!({ "ranges": [[{ "subnet": "10.85.0.0/16" }], [{ "subnet": "1100:200::/24" }]] })),
                Purpose::Tool,
            ),
            (json!({ "type": "loopback" }), Purpose::Tool),
        ] {
            let first = decide(&[("10-old.conf", file.clone())], "10.85.0.1/16");
            assert_eq!(first.other.unwrap().1, purpose, "{file}");
            assert_eq!(first.content.is_some(), purpose == Purpose::CompatibleNetwork, "{file}");

            let last = decide(&[("old.conf", file)], "10.85.0.1/16");
            assert_eq!((last.content.is_some(), last.bridge.as_str()), (purpose == Purpose::Tool, "cni0"));
        }
    }

    #[test]
    fn addresses_of_the_host_are_no_gateways_of_pods() {
        let addresses = ["10.244.1.1/24", "10.88.0.1/16", "192.0.2.11/24"].map(|address| address.parse().unwrap());
        let pods = PodNetwork { node_addresses: vec![[192, 0, 2, 11].into()], ..PodNetwork::default() };
        let before = json!({ "ipam": { "subnet": "10.244.1.0/24" } });
        for (name, count) in [("cni0", 2), ("br0", 1)] {
            let bridge = Link { addresses: addresses.to_vec(), ..Link::ethernet(3, name) };
            assert_eq!(gateways(&pods, &bridge, &before), addresses[..count]);
        }
    }

    #[test]
    fn an_appended_plugin_stays() {
        let mut content = decide(&[], "10.85.0.1/16").content.unwrap();
        content["plugins"].as_array_mut().unwrap().push(json!({ "type": "istio-cni" }));
        assert_eq!(decide(&[(FILE, content.clone())], "10.85.0.1/16").content, Some(content));
    }

    proptest! {
        #[test]
        fn fuzz_writing_never_displaces_another_network_and_is_done_once(
            others in prop::collection::btree_map("[0-9a-z]{1,3}\\.conf", "bridge|flannel|calico|multus|loopback|", 0..4),
        ) {
            let mut files: Vec<_> = others.iter().map(|(name, kind)| (name.as_str(), file(kind))).collect();
            let first = decide(&files, "10.244.1.1/24");
            files.extend(first.content.clone().map(|content| (FILE, content)));
            prop_assert_eq!(decide(&files, "10.244.1.1/24"), first);
        }
    }
}
