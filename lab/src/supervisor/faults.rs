//! Faults of the nodes of a running lab: crash, pause, stop and start; cut its cable, take its carrier, its
//! interface's name or hardware address; drain or replace it. Each fault has its repair.
//!
//! Faults are injected one at a time, and each is remembered until it is repaired.

use std::collections::{BTreeMap, BTreeSet};

use nix::sys::signal::Signal;

use super::cables::Cables;
use super::processes::Phase;
use super::{Supervisor, cluster, daemons, defaults, neighbours, topology};
use crate::clock;
use crate::defect::Defect;
use crate::error::Error;
use crate::layout::{Host, INTERFACE, Layout, Mac, SWITCH};
use crate::options::Api;
use crate::protocol::{Carrier, Exit};

/// The faults that are not repaired yet, except for those of processes, which `Processes` tracks.
#[derive(Debug, Default)]
pub(super) struct ActiveFaults {
    cables: Cables,
    /// Machines that have crashed and not booted since.
    crashed: BTreeSet<String>,
    defects: BTreeMap<String, BTreeSet<Defect>>,
    drained: BTreeSet<String>,
    /// Interfaces that are not called `eth0` any more.
    interfaces: BTreeMap<String, String>,
    /// Hardware addresses that are not those of the layout any more.
    macs: BTreeMap<String, Mac>,
    /// The hosts that have replaced those of the layout, and the number of replacements so far.
    successors: BTreeMap<String, Host>,
    replacements: usize,
}

// === impl ActiveFaults ===

impl ActiveFaults {
    /// Present faults of a host, as text.
    pub(super) fn at(&self, host: &str) -> Vec<String> {
        let mut words = self.cables.at(host);
        words.extend(self.defects.get(host).into_iter().flatten().map(|defect| format!("impaired: {defect}")));
        words.extend(self.drained.contains(host).then(|| "drained".to_owned()));
        words.extend(self.interfaces.get(host).map(|name| format!("interface {name}")));
        words
    }

    /// The host with the name of its Node and the addresses that it has now.
    pub(super) fn host(&self, host: &Host) -> Host {
        let host = self.successors.get(&host.name).unwrap_or(host);
        let mac = self.macs.get(&host.name).copied().unwrap_or(host.mac);
        Host { mac, ..host.clone() }
    }

    fn interface(&self, host: &str) -> &str {
        self.interfaces.get(host).map_or(INTERFACE, String::as_str)
    }
}

// === impl Supervisor ===

impl Supervisor {
    /// The layout with the hosts as they are now.
    pub(super) fn current_layout(&self) -> Layout {
        let active = self.active.lock();
        let hosts = self.layout.hosts().iter().map(|host| active.host(host)).collect();
        Layout::of(self.layout.family(), hosts, self.layout.learned_routes()).with_fabric(self.layout.fabric())
    }

    /// Crashes a node, deletes its Node, and boots its successor.
    pub(super) async fn replace_node(&self, node: &str, has_new_address: bool) -> Result<(), Error> {
        let _one_at_a_time = self.one_fault.lock().await;
        self.needs_own_objects()?;
        let host = self.node(node)?;
        if has_new_address && self.layout.fabric().is_some() {
            return Err(Error::Refused { reason: "the leaves know only the nodes' first addresses".to_owned() });
        }
        self.crash(node).await?;

        let layout = self.current_layout();
        let others: Vec<Host> = layout.nodes().filter(|other| other.name != node).cloned().collect();
        let mut drained = self.active.lock().drained.clone();
        drained.remove(node);
        let without = Layout::of(layout.family(), others.clone(), layout.learned_routes());
        let (name, text) = defaults::nodes(&without, &drained);
        self.store.apply(name, &text).await?;

        let former = self.active.lock().host(host);
        let successor = {
            let mut active = self.active.lock();
            active.replacements += 1;
            let successor = layout.successor(&former, active.replacements, has_new_address);
            active.successors.insert(node.to_owned(), successor.clone());
            active.crashed.insert(node.to_owned());
            successor
        };
        self.apply_drained(drained).await?;
        if let Some(endpoints) = self.store.read(defaults::ENDPOINTS_FILE).await? {
            let [old, new] = [&former, &successor].map(|host| format!("nodeName: {}\n", host.node_name()));
            self.store.apply(defaults::ENDPOINTS_FILE, &endpoints.replace(&old, &new)).await?;
        }
        for other in &others {
            self.restore_network_plugin(other).await?;
        }

        for spec in self.prepare_daemons().await? {
            self.processes.redefine(spec);
        }
        self.repair(&[host]).await?;
        let (old, new) = (former.node_name(), successor.node_name());
        self.events.fault(format!("{new} at {} has replaced {old}", successor.address())).await;
        Ok(())
    }

    /// Crashes a node; it boots when it is healed.
    pub(super) async fn kill_node(&self, node: &str) -> Result<(), Error> {
        let _one_at_a_time = self.one_fault.lock().await;
        self.machine(node)?;
        self.crash(node).await?;
        self.active.lock().crashed.insert(node.to_owned());
        self.events.fault(format!("{node} crashed: link down, processes killed")).await;
        Ok(())
    }

    /// Repairs all faults of a node: cable, link, drain, and every process that ran on it. A crashed node boots. Its interface
    /// keeps name and hardware address.
    pub(super) async fn heal_node(&self, node: &str) -> Result<(), Error> {
        let _one_at_a_time = self.one_fault.lock().await;
        let host = self.machine(node)?;
        self.repair(&[host]).await?;
        self.events.fault(format!("{node} is back: link up, processes run")).await;
        Ok(())
    }

    /// Gives a node a defect.
    pub(super) async fn impair(&self, node: &str, defect: Defect) -> Result<(), Error> {
        let _one_at_a_time = self.one_fault.lock().await;
        let host = self.node(node)?;
        let has_api_server = self.setup.cluster.is_some() || self.setup.options.api == Api::Kube;
        if let Some(needed) = defect.requirement(&self.layout, has_api_server) {
            return Err(Error::Refused { reason: format!("the defect {defect} needs {needed}") });
        }

        if self.active.lock().defects.entry(node.to_owned()).or_default().insert(defect) {
            self.apply_defect(host, defect).await?;
            self.events.fault(format!("{node} is impaired: {defect}")).await;
        }
        Ok(())
    }

    /// Repairs all hosts.
    pub(super) async fn heal_all(&self) -> Result<(), Error> {
        let _one_at_a_time = self.one_fault.lock().await;
        self.change_cables(|cables| *cables = Cables::default()).await?;
        let hosts: Vec<&Host> = self.layout.hosts().iter().collect();
        self.repair(&hosts).await?;
        self.events.fault("all faults are repaired".to_owned()).await;
        Ok(())
    }

    /// Asks a node's speaker to end (SIGTERM) and waits until it has.
    pub(super) async fn stop_speaker(&self, node: &str) -> Result<Exit, Error> {
        let _one_at_a_time = self.one_fault.lock().await;
        self.node(node)?;
        let began = clock::now();
        let status = self.processes.end(&daemons::speaker_name(node), Signal::SIGTERM).await?;
        let exit = Exit { status: status.to_string(), code: status.code(), took: began.elapsed() };
        self.events.fault(format!("speaker of {node} stopped after {:?}", exit.took)).await;
        Ok(exit)
    }

    /// Starts a node's speaker again.
    pub(super) async fn start_speaker(&self, node: &str) -> Result<(), Error> {
        let _one_at_a_time = self.one_fault.lock().await;
        self.node(node)?;
        self.start_again(&daemons::speaker_name(node)).await
    }

    /// Kills the controller with SIGKILL, when it runs, and starts it again.
    pub(super) async fn restart_controller(&self) -> Result<(), Error> {
        let _one_at_a_time = self.one_fault.lock().await;
        if let Some(Phase::Running { .. }) = self.processes.phase(daemons::CONTROLLER) {
            self.processes.end(daemons::CONTROLLER, Signal::SIGKILL).await?;
        }
        self.start_again(daemons::CONTROLLER).await
    }

    /// Freezes or resumes a node's speaker.
    pub(super) async fn pause_speaker(&self, node: &str, paused: bool) -> Result<(), Error> {
        let _one_at_a_time = self.one_fault.lock().await;
        self.node(node)?;
        self.processes.set_paused(&daemons::speaker_name(node), paused).await?;
        let what = if paused { "is paused" } else { "goes on" };
        self.events.fault(format!("speaker of {node} {what}")).await;
        Ok(())
    }

    /// Drops every frame on a host's cable, or lets them through again.
    pub(super) async fn cut(&self, host: &str, cut: bool) -> Result<(), Error> {
        let _one_at_a_time = self.one_fault.lock().await;
        self.host(host)?;
        let change = |cables: &mut Cables| {
            if cut {
                cables.cut.insert(host.to_owned());
            } else {
                cables.cut.remove(host);
            }
        };
        self.change_cables(change).await?;
        let what = if cut { "is cut off: its frames are dropped" } else { "is connected again" };
        self.events.fault(format!("{host} {what}")).await;
        Ok(())
    }

    /// Keeps hosts of different groups apart.
    pub(super) async fn partition(&self, groups: Vec<Vec<String>>) -> Result<(), Error> {
        let _one_at_a_time = self.one_fault.lock().await;
        let mut seen = BTreeSet::new();
        for name in groups.iter().flatten() {
            if name != SWITCH {
                self.host(name)?;
            }
            if !seen.insert(name) {
                return Err(Error::Refused { reason: format!("{name} is named twice") });
            }
        }
        let text = groups.iter().map(|group| group.join(",")).collect::<Vec<_>>().join(" | ");
        let groups: Vec<BTreeSet<String>> = groups.into_iter().map(|group| group.into_iter().collect()).collect();
        self.change_cables(|cables| cables.groups = groups).await?;
        let text = if text.is_empty() { "the partition is over".to_owned() } else { format!("partition: {text}") };
        self.events.fault(text).await;
        Ok(())
    }

    /// Loses a share of all frames, or of those on one host's cable.
    pub(super) async fn lose(&self, percent: u8, host: Option<&str>) -> Result<(), Error> {
        let _one_at_a_time = self.one_fault.lock().await;
        if percent > 100 {
            return Err(Error::Refused { reason: format!("{percent} % is more than all") });
        }
        if let Some(host) = host {
            self.host(host)?;
        }
        let change = |cables: &mut Cables| match host {
            None => cables.loss = percent,
            Some(host) if percent == 0 => drop(cables.loss_at.remove(host)),
            Some(host) => drop(cables.loss_at.insert(host.to_owned(), percent)),
        };
        self.change_cables(change).await?;
        let place = host.map_or_default(|host| format!(" at {host}"));
        self.events.fault(format!("{percent} % of frames are lost{place}")).await;
        Ok(())
    }

    /// Unplugs a host's cable, or plugs it in again. Further interfaces on the LAN stay as they are.
    pub(super) async fn carrier(&self, host: &str, carrier: Carrier) -> Result<(), Error> {
        let _one_at_a_time = self.one_fault.lock().await;
        let host = self.host(host)?;
        self.plug(&topology::main_ports(&self.layout, &host.name), carrier).await?;
        if carrier == Carrier::Up {
            self.set_up(host).await?;
        }
        let what = if carrier == Carrier::Up { "has its carrier back" } else { "has lost its carrier" };
        self.events.fault(format!("{} {what}", host.name)).await;
        Ok(())
    }

    /// Gives a node's interface another name. As on any machine it is down for that moment.
    pub(super) async fn rename(&self, node: &str, interface: &str) -> Result<(), Error> {
        let _one_at_a_time = self.one_fault.lock().await;
        let host = self.node(node)?;
        let before = self.active.lock().interface(node).to_owned();
        let script = format!("link set {before} down\nlink set {before} name {interface}\n");
        let renamed = self.runner.ip_batch(node, &script).await;
        if renamed.is_ok() {
            self.active.lock().interfaces.insert(node.to_owned(), interface.to_owned());
        }

        // The link is down after a refused name too.
        self.set_up(host).await?;
        if let Err(error) = renamed {
            let expected = "a name must be free on the node, and have at most 15 characters";
            return Err(Error::Refused {
                reason: format!("cannot rename {before} of {node} to {interface} ({expected}): {error}"),
            });
        }
        self.events.fault(format!("{before} of {node} is called {interface} now")).await;
        Ok(())
    }

    /// Gives a node's interface another hardware address.
    pub(super) async fn change_mac(&self, node: &str, mac: Mac) -> Result<(), Error> {
        let _one_at_a_time = self.one_fault.lock().await;
        let host = self.node(node)?;
        let host = self.active.lock().host(host);
        let interface = self.active.lock().interface(node).to_owned();
        self.runner.ip_batch(node, &format!("link set dev {interface} address {mac}\n")).await?;
        self.active.lock().macs.insert(node.to_owned(), mac);
        // The kernel announces the node's own addresses in a single frame, which may get lost; so the others' entries are deleted.
        for other in self.layout.hosts().iter().filter(|other| other.name != node) {
            let theirs = self.active.lock().interface(&other.name).to_owned();
            for address in &host.addresses {
                neighbours::forget(&self.runner, &other.name, &theirs, *address).await;
            }
        }
        self.events.fault(format!("{interface} of {node} has the address {mac} now")).await;
        Ok(())
    }

    /// Cordons a node and taints it with NoExecute, or takes both back.
    pub(super) async fn drain(&self, node: &str, drained: bool) -> Result<(), Error> {
        let _one_at_a_time = self.one_fault.lock().await;
        self.needs_own_objects()?;
        self.node(node)?;
        let mut desired = self.active.lock().drained.clone();
        let changed = if drained { desired.insert(node.to_owned()) } else { desired.remove(node) };
        if changed {
            self.apply_drained(desired).await?;
            let what = if drained { "is drained" } else { "is in use again" };
            self.events.fault(format!("{node} {what}")).await;
        }
        Ok(())
    }

    async fn apply_drained(&self, drained: BTreeSet<String>) -> Result<(), Error> {
        let (name, text) = defaults::nodes(&self.current_layout(), &drained);
        self.store.apply(name, &text).await?;
        self.active.lock().drained = drained;
        Ok(())
    }

    async fn change_cables(&self, change: impl FnOnce(&mut Cables)) -> Result<(), Error> {
        let mut desired = self.active.lock().cables.clone();
        change(&mut desired);
        self.runner.nft(SWITCH, &desired.of_ports(|host| topology::ports(&self.layout, host)).rules()).await?;
        self.active.lock().cables = desired;
        Ok(())
    }

    async fn repair(&self, hosts: &[&Host]) -> Result<(), Error> {
        self.change_cables(|cables| hosts.iter().for_each(|host| cables.repair(&host.name))).await?;
        let mut drained = self.active.lock().drained.clone();
        let before = drained.len();
        drained.retain(|name| hosts.iter().all(|host| host.name != *name));
        if drained.len() != before {
            self.apply_drained(drained).await?;
        }
        for host in hosts {
            let defects = self.active.lock().defects.remove(&host.name).unwrap_or_default();
            for defect in defects {
                self.repair_defect(&host.name, defect).await?;
            }
            if self.active.lock().crashed.contains(&host.name) {
                self.boot(host).await?;
                self.active.lock().crashed.remove(&host.name);
            }

            let running = |name: &str| matches!(self.processes.phase(name), Some(Phase::Running { .. }));
            self.plug(&topology::powered_ports(&self.layout, &host.name), Carrier::Up).await?;
            // A link needs power at both ends.
            let crashed = self.active.lock().crashed.clone();
            let dark: Vec<String> = crashed.iter().flat_map(|it| topology::powered_ports(&self.layout, it)).collect();
            if self.layout.fabric().is_some() && !dark.is_empty() {
                self.plug(&dark, Carrier::Down).await?;
            }
            self.set_up(host).await?;
            let in_pod = self.layout.pod_of(&host.name).map_or_default(|pod| self.processes.in_place(&pod));
            for spec in in_pod.into_iter().chain(self.processes.in_place(&host.name)) {
                if !running(&spec.name) {
                    self.wait_for_prerequisite(&spec.name).await?;
                    self.processes.start(spec).await?;
                } else if self.processes.is_paused(&spec.name) {
                    self.processes.set_paused(&spec.name, false).await?;
                }
            }
        }
        Ok(())
    }

    /// Crashes a machine: its port at the switch goes down, then everything on it is killed. In this order, so that nothing of
    /// the dying processes (a TCP reset, a leave message) gets out.
    pub(super) async fn crash(&self, host: &str) -> Result<(), Error> {
        self.plug(&topology::powered_ports(&self.layout, host), Carrier::Down).await?;
        self.processes.kill_all_in(host).await?;
        match self.layout.pod_of(host) {
            Some(pod) => self.processes.kill_all_in(&pod).await,
            None => Ok(()),
        }
    }

    /// Gives a crashed machine a fresh kernel: a new network namespace and a new cable. The caller starts its processes.
    async fn boot(&self, host: &Host) -> Result<(), Error> {
        if self.setup.is_on_kind() {
            return self.boot_container(host).await;
        }

        let host = self.active.lock().host(host);
        let interface = self.active.lock().interface(&host.name).to_owned();
        // Held to the end, so that the proxy loads no rules into the old namespace.
        let proxy_rules = self.proxy_rules.lock().await;

        // A process that was started after the crash would stay in the old namespace.
        self.processes.kill_all_in(&host.name).await?;
        topology::remove_host(&self.runner, &self.layout, &host.name).await?;
        topology::add_host(&self.runner, &self.layout, &host, &interface).await?;

        if let Some(rules) = proxy_rules.rules.get(&host.name) {
            self.runner.nft(&host.name, rules).await?;
        }
        Ok(())
    }

    async fn plug(&self, ports: &[String], carrier: Carrier) -> Result<(), Error> {
        let state = if carrier == Carrier::Up { "up" } else { "down" };
        let lines: Vec<String> = ports.iter().map(|port| format!("link set {port} {state}\n")).collect();
        self.runner.ip_batch(SWITCH, &lines.concat()).await
    }

    /// Restores addresses and routes after the interface or its carrier was down.
    async fn set_up(&self, host: &Host) -> Result<(), Error> {
        let host = &self.active.lock().host(host);
        let interface = self.active.lock().interface(&host.name).to_owned();
        self.runner.ip_batch(&host.name, &topology::host_script(host, &self.layout, &interface)).await?;
        self.restore_network_plugin(host).await
    }

    async fn start_again(&self, name: &str) -> Result<(), Error> {
        let spec = self.processes.spec(name);
        let spec = spec.ok_or_else(|| Error::Refused { reason: format!("this lab runs no {name}") })?;
        self.processes.start(spec).await
    }

    fn node(&self, name: &str) -> Result<&Host, Error> {
        self.layout.node(name).ok_or_else(|| Error::Refused { reason: format!("there is no node {name}") })
    }

    /// A node or a router; in a cluster also the host of the control plane.
    fn machine(&self, name: &str) -> Result<&Host, Error> {
        let is_router = self.layout.routers().any(|router| router.name == name);
        if is_router || self.setup.cluster.is_some() && name == cluster::CONTROL {
            self.host(name)
        } else {
            self.node(name)
        }
    }

    fn host(&self, name: &str) -> Result<&Host, Error> {
        self.layout.host(name).ok_or_else(|| Error::Refused { reason: format!("there is no host {name}") })
    }
}
