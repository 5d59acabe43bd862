//! A Kubernetes cluster as a target.
//!
//! Faults of nodes, links and speakers are injected as in a lab. Where a lab changes its own processes and files, this target
//! acts as an operator would: it deletes pods and cordons nodes.
//!
//! Connections are checked only after kube-proxy's rules are correct on every working node.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::net::IpAddr;
use std::time::Duration;

use serde_json::{Value, json};

use super::blame::Status;
use super::fault::Fault;
use super::in_lab::{self, LabMeasurement, LabTarget};
use super::model::Vantage;
use super::target::Target;
use crate::cluster::{Cluster, NAMESPACE, is_ready, web};
use crate::defect::Defect;
use crate::error::Error;
use crate::lab::Flows;
use crate::ordinary;

/// The Services whose addresses are announced in layer 2.
const IN_LAYER_2: [&str; 2] = ["web", "shop"];
/// The Service whose addresses are announced to the router.
const ROUTED: &str = "api";
/// The line of a Service's spec that asks for both families.
const DUAL_STACK: &str = "  ipFamilyPolicy: RequireDualStack\n";
/// The client's router.
const ROUTER: &str = "tor-1";
/// The chart's values. BFD finds a dead node within 0.9 s. The hold time does so where FRR has not begun with BFD yet, some
/// seconds into a session. A node that was cut off connects within `connectTime`.
const VALUES: &str = r#"
ipAddressPools:
- {name: default, addresses: [10.10.52.0/24, "fd00:10:10::52:0/112"]}
- {name: routed, autoAssign: false, addresses: [10.20.0.0/24, "fd00:10:20::/112"]}
l2Advertisements:
- {name: default, ipAddressPools: [default]}
bgpAdvertisements:
- {name: routed, ipAddressPools: [routed]}
bfdProfiles:
- {name: router, receiveInterval: 300, transmitInterval: 300, detectMultiplier: 3}
bgpPeers:
- {name: v4, myASN: 64512, peerASN: 64601, peerAddress: 10.10.0.4, bfdProfile: router, holdTime: 3s, connectTime: 2s}
- {name: v6, myASN: 64512, peerASN: 64601, peerAddress: "fd00:10:10::4", bfdProfile: router, holdTime: 3s, connectTime: 2s}
"#;

/// A cluster, in namespaces or on kind, with the chart and the Services of a chaos run.
#[derive(Debug)]
pub struct ClusterTarget<'a> {
    cluster: &'a Cluster,
    /// The part that is the same as in a lab.
    lab: LabTarget<'a>,
    services: Vec<&'static str>,
}

// === impl ClusterTarget ===

impl<'a> ClusterTarget<'a> {
    /// Kinds of faults that a cluster does not support: kubelets would restart what is paused or stopped and write a node's
    /// addresses in their own order, and the routes to pods depend on interface names. Only a lab can replace its nodes.
    pub const WITHOUT: [&'static str; 6] = ["pause", "stop", "rename", "mac", "families", "replace"];

    /// Creates the Services `web` and `shop`, and the [ordinary] ones, on a dual-stack cluster whose chart announces in layer 2.
    ///
    /// # Errors
    /// When kubectl fails.
    pub fn in_layer_2(cluster: &'a Cluster) -> Result<Self, Error> {
        for service in IN_LAYER_2 {
            cluster.apply(&web(service, "", DUAL_STACK))?;
        }
        cluster.apply(&ordinary::with_pods(cluster.lab().layout()))?;
        Ok(Self { cluster, lab: LabTarget::new(cluster.lab(), 0), services: IN_LAYER_2.to_vec() })
    }

    /// Installs the chart on a dual-stack cluster with one router, and creates those Services and `api`, which is announced by
    /// BGP.
    ///
    /// # Errors
    /// When Helm or kubectl fails.
    pub fn with_router(cluster: &'a Cluster) -> Result<Self, Error> {
        cluster.install(VALUES, &[])?;
        let mut target = Self::in_layer_2(cluster)?;

        cluster.apply(&web(ROUTED, "metallb.io/address-pool: routed", DUAL_STACK))?;
        target.services.push(ROUTED);
        Ok(target)
    }

    /// Repairs a node, and waits until it is in use again.
    fn heal(&self, node: &str) -> Result<(), Error> {
        self.cluster.heal_with(node, || self.lab.inject(&Fault::Heal(node.to_owned())))?;
        self.speaker_is_back(node, true)?;
        let is_open = |_: &_| {
            let status = self.cluster.speakers(&["status", "--node", node]).ok()?;
            (!status.get(node)?.to_string().contains("its firewall drops what")).then_some(())
        };
        self.cluster.lab().wait_a_minute_for("the speaker finds its firewall open", is_open)?;
        // Addresses move before kube-proxy has its rules; connections need both.
        self.cluster.proxies_follow(&self.services)
    }

    /// Drops the gossip between `control` and these nodes. The API server there stays reachable for both sides of a partition, but
    /// its speaker must not pass gossip from one side to the other.
    fn separate_control_from(&self, nodes: &BTreeSet<String>) -> Result<(), Error> {
        let mut rules = String::new();
        for host in self.cluster.lab().layout().nodes().filter(|host| nodes.contains(&host.name)) {
            for address in &host.addresses {
                let family = if address.is_ipv4() { "ip" } else { "ip6" };
                write!(rules, "{family} saddr {address} udp dport 7946 drop; ").ok();
                write!(rules, "{family} daddr {address} udp dport 7946 drop; ").ok();
            }
        }

        let table = format!(
            "table inet lab_gossip {{ \
             chain input {{ type filter hook input priority -200; {rules}}}; \
             chain output {{ type filter hook output priority -200; {rules}}}; }}"
        );
        self.lab.shell("control", "nft \"$1\"", &[&table])
    }

    /// Kills a node's speaker, and waits until the kubelet has started it again: after several crashes that takes a while.
    fn crash_speaker(&self, node: &str) -> Result<(), Error> {
        let before = self.cluster.wait_for(&format!("{node} has a speaker"), |cluster| restarts(cluster, node))?;
        self.cluster.signal_speaker(node, "KILL")?;

        let what = format!("the speaker of {node} is started again");
        self.cluster.wait_for(&what, |cluster| restarts(cluster, node).filter(|now| *now > before))?;
        self.speaker_is_back(node, false)
    }

    /// Deletes a node's speaker, which hands over first, and waits for the next one.
    fn replace_speaker(&self, node: &str) -> Result<(), Error> {
        let on_node = format!("--field-selector=spec.nodeName={node}");
        // A node that is alone in its partition is in no other node's member list.
        let known = is_member(self.cluster, node) == Some(true);
        self.cluster.kubectl(&["delete", "pod", "--namespace", NAMESPACE, "--selector", SPEAKERS, &on_node])?;
        self.speaker_is_back(node, known)
    }

    /// Waits until a node's speaker is ready and, if `known`, is in another node's member list.
    fn speaker_is_back(&self, node: &str, known: bool) -> Result<(), Error> {
        self.cluster.wait_for(&format!("the speaker of {node} is back"), |cluster| {
            let pods = cluster.get(&["pods", "--namespace", NAMESPACE, "--selector", SPEAKERS]).ok()?;
            let pods = pods.pointer("/items")?.as_array()?;
            let here = pods.iter().any(|pod| {
                pod.pointer("/spec/nodeName").and_then(Value::as_str) == Some(node)
                    && pod.pointer("/metadata/deletionTimestamp").is_none()
                    && is_ready(pod)
            });
            (here && (!known || is_member(cluster, node)?)).then_some(())
        })
    }

    /// Writes another gossip key into the Secret. A kubelet reads it again within a minute, and at once when the pod changes.
    fn replace_key(&self, number: u8, pause: Duration) -> Result<(), Error> {
        let patch = json!({ "stringData": { "keys": in_lab::gossip_key(number) } }).to_string();
        let secret = ["patch", "secret", "ferrolb-gossip", "--namespace", NAMESPACE, "--patch", &patch];
        self.cluster.kubectl(&secret)?;
        for node in self.nodes() {
            let (on_node, round) = (format!("--field-selector=spec.nodeName={node}"), format!("key={number}"));
            let pods = ["annotate", "--overwrite", "pods", "--namespace", NAMESPACE, "--selector", SPEAKERS];
            self.cluster.kubectl(&[&pods[..], &[&on_node, &round]].concat())?;
            crate::clock::pause(pause.max(in_lab::KEY_READ));
        }
        Ok(())
    }

    /// Kills all controllers, and waits for a new one. The others may have to wait for a node that died just now.
    fn replace_controllers(&self) -> Result<(), Error> {
        let selector = "app.kubernetes.io/component=controller";
        let at_once = ["--grace-period=0", "--force"];
        let delete = ["delete", "pod", "--namespace", NAMESPACE, "--selector", selector];
        self.cluster.kubectl(&[&delete[..], &at_once].concat())?;
        self.cluster.wait_for("a controller is ready", |cluster| {
            let pods = cluster.get(&["pods", "--namespace", NAMESPACE, "--selector", selector]).ok()?;
            pods.pointer("/items")?.as_array()?.iter().any(is_ready).then_some(())
        })
    }
}

impl Drop for ClusterTarget<'_> {
    /// A run may end during a partition, and the lab's repairs do not know the rules on `control`.
    fn drop(&mut self) {
        self.lab.shell("control", in_lab::ADMIT_GOSSIP, &[]).ok();
    }
}

/// Number of restarts of a node's speaker in its pod.
fn restarts(cluster: &Cluster, node: &str) -> Option<u64> {
    let on_node = format!("--field-selector=spec.nodeName={node}");
    let pods = cluster.get(&["pods", "--namespace", NAMESPACE, "--selector", SPEAKERS, &on_node]).ok()?;
    pods.pointer("/items/0/status/containerStatuses/0/restartCount")?.as_u64()
}

/// Whether `node` is in another node's member list; `None` when no speaker answers.
fn is_member(cluster: &Cluster, node: &str) -> Option<bool> {
    Some(cluster.members().ok()?.iter().any(|(by, members)| by != node && members.contains(node)))
}

const SPEAKERS: &str = "app.kubernetes.io/component=speaker";

impl Target for ClusterTarget<'_> {
    type Measurement = LabMeasurement;

    fn nodes(&self) -> Vec<String> {
        self.lab.nodes()
    }

    fn defects(&self) -> Vec<Defect> {
        // A run waits for every kube-proxy to follow the pods, so it draws no defect of kube-proxy here.
        vec![
            Defect::Deaf,
            Defect::PodLink,
            Defect::ApiServer,
            Defect::Vlan,
            Defect::ForwardDrop,
            Defect::Forwarding,
            Defect::Lossy,
        ]
    }

    fn addresses(&self) -> Result<Vec<IpAddr>, Error> {
        let of_each = IN_LAYER_2.iter().map(|service| self.cluster.addresses("default", service));
        Ok(of_each.collect::<Result<Vec<_>, _>>()?.concat())
    }

    fn serve_from(&self, nodes: &[String]) -> Result<(), Error> {
        self.cluster.serve_from(&self.services, nodes)
    }

    fn inject(&self, fault: &Fault) -> Result<(), Error> {
        match fault {
            Fault::Stall(node, time) => {
                self.cluster.signal_speaker(node, "STOP")?;
                crate::clock::pause(*time);
                self.cluster.signal_speaker(node, "CONT")
            }
            Fault::Impair(node, defect) => self.cluster.lab().impair(node, *defect),
            Fault::Crash(node) => self.crash_speaker(node),
            Fault::Restart(node) => self.replace_speaker(node),
            Fault::Rolling(nodes) => nodes.iter().try_for_each(|node| self.replace_speaker(node)),
            Fault::Drain(node) => self.cluster.kubectl(&["cordon", node]).map(drop),
            Fault::Undrain(node) => self.cluster.kubectl(&["uncordon", node]).map(drop),
            Fault::Heal(node) => self.heal(node),
            Fault::ReplaceKey(number, pause) => self.replace_key(*number, *pause),
            Fault::RestartController => self.replace_controllers(),
            Fault::Partition(ours, theirs) => {
                self.separate_control_from(if ours.len() < theirs.len() { ours } else { theirs })?;
                self.lab.inject(fault)
            }
            Fault::Reunite => {
                self.lab.shell("control", in_lab::ADMIT_GOSSIP, &[])?;
                self.lab.inject(fault)
            }
            Fault::Kill(_)
            | Fault::Cut(_)
            | Fault::Silence(..)
            | Fault::Unplug(_)
            | Fault::Flap(_)
            | Fault::LoseAddress(..)
            | Fault::UnplugSecond(..)
            | Fault::FillLog(_)
            | Fault::BlockGossip(_)
            | Fault::Lose(_)
            | Fault::LoseNothing => self.lab.inject(fault),
            Fault::Pause(_)
            | Fault::Stop(_)
            | Fault::Rename(..)
            | Fault::ChangeMac(..)
            | Fault::ReorderFamilies(_)
            | Fault::Replace(..) => {
                let kinds = Self::WITHOUT.join(",");
                Err(Error::Refused { reason: format!("{fault}: not on a cluster; leave out {kinds}") })
            }
        }
    }

    fn answerers(&self, from: Vantage, addresses: &[IpAddr]) -> Result<BTreeMap<IpAddr, BTreeSet<String>>, Error> {
        self.lab.answerers(from, addresses)
    }

    fn next_hops(&self) -> Result<BTreeMap<IpAddr, BTreeSet<String>>, Error> {
        let mut next_hops = BTreeMap::new();
        if self.services.contains(&ROUTED) {
            for address in self.cluster.addresses("default", ROUTED)? {
                next_hops.insert(address, self.cluster.lab().next_hops(ROUTER, address)?);
            }
        }
        Ok(next_hops)
    }

    fn measure(&self, address: IpAddr) -> Result<LabMeasurement, Error> {
        self.lab.measure(address)
    }

    fn flows(&self) -> Result<Option<Flows>, Error> {
        self.lab.flows()
    }

    fn status(&self, node: &str) -> Option<Status> {
        serde_json::from_value(self.cluster.speakers(&["status", "--node", node]).ok()?.remove(node)?).ok()
    }

    fn evidence(&self) -> String {
        let mut text = String::new();
        writeln!(text, "members: {:?}", self.cluster.members()).ok();
        let lines = format!("--tail={}", in_lab::LOG_LINES);
        let logs = ["logs", "--namespace", NAMESPACE, "--selector", SPEAKERS, "--prefix", &lines];
        text.push_str(&self.cluster.kubectl(&logs).unwrap_or_default());
        in_lab::history(self.cluster.lab(), &mut text);
        text
    }
}
