//! The lab as a target.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::net::IpAddr;
use std::time::Duration;

use clap::ValueEnum as _;

use super::blame::Status;
use super::fault::{Addresses, Fault};
use super::model::Vantage;
use super::starvation::Starvation;
use super::target::{Measurement, Target};
use crate::defect::Defect;
use crate::error::Error;
use crate::lab::{Flows, Lab, Probe};
use crate::layout::{Host, second_port};
use crate::ordinary;
use crate::probe::{ProbeOptions, ProbeReport};
use crate::protocol::Carrier;
use crate::requirements::missing_rewriting;

/// Maximum duration of a probe, longer than the recovery from any fault.
const LONGEST: Duration = Duration::from_secs(200);
/// Interval between two connections, limited by the client's source ports.
const EVERY: Duration = Duration::from_millis(4);
/// Time without a reported failure after which all next hops work; a connection times out after a second.
const QUIET: Duration = Duration::from_millis(1_500);
/// A speaker reloads its gossip encryption key within this time.
pub(super) const KEY_READ: Duration = Duration::from_secs(3);
/// The manifest of the nodes.
const NODES: &str = "nodes.yaml";
/// The manifest of the [ordinary] Services.
const ORDINARY: &str = "ordinary.yaml";
/// Time without carrier during a link flap.
const FLAP: Duration = Duration::from_millis(100);
/// Script that sets `speaker` to the PID of a node's speaker, and `readers` to the PIDs of the processes that read its log.
const FIND_READERS: &str = r#"
speaker=$(pgrep --exact --ns $$ --nslist net ferrolb-speaker) || exit 0
pipe=$(readlink /proc/$speaker/fd/2 | sed 's/[][]/\\&/g')
readers=$(find /proc/[0-9]*/fd -lname "$pipe" 2>/dev/null | cut -d/ -f3 | sort -u | grep -vx $speaker)
"#;
/// Script that stops the readers and writes until the pipe is full.
const FILL_LOG: &str = r"
kill -STOP $readers || exit 1
head -c 4M /dev/zero | tr '\0' ' ' |
    dd of=/proc/$speaker/fd/2 bs=4096 iflag=fullblock oflag=nonblock conv=notrunc 2>/dev/null
exit 0
";
/// Script that drops incoming gossip.
const BLOCK_GOSSIP: &str = "nft 'table inet lab_gossip { chain input { \
                            type filter hook input priority -200; udp dport 7946 drop; }; }'";
/// Script that resumes the readers.
const CONTINUE: &str = "[ -z \"$readers\" ] || kill -CONT $readers";
/// Script that admits incoming gossip again.
pub(super) const ADMIT_GOSSIP: &str = "nft 'table inet lab_gossip; delete table inet lab_gossip'";
/// Script that removes the addresses given as arguments.
const REMOVE_ADDRESSES: &str = r#"
for address; do
    set -- $(ip -oneline address show to "$address")
    ip address del "$4" dev "$2" || exit 1
done
"#;
/// Lines of each log that are shown when something went wrong.
pub(super) const LOG_LINES: usize = 40;

/// A lab as a chaos target. Clients use its default Services.
#[derive(Debug)]
pub struct LabTarget<'a> {
    lab: &'a Lab,
    services: usize,
    /// Whether the last fault has impaired a node.
    was_impaired: Cell<bool>,
}

// === impl LabTarget ===

impl<'a> LabTarget<'a> {
    /// A target for a lab with that number of Services ([`Options::services`](crate::Options::services)).
    pub fn new(lab: &'a Lab, services: u16) -> Self {
        Self { lab, services: usize::from(services), was_impaired: Cell::new(false) }
    }

    /// The same, with the [ordinary] Services beside those.
    ///
    /// # Errors
    /// When the Services cannot be applied.
    pub fn with_ordinary_services(lab: &'a Lab, services: u16) -> Result<Self, Error> {
        let target = Self::new(lab, services);
        target.addresses()?;
        lab.apply(ORDINARY, &ordinary::with_endpoints(lab.layout()))?;
        for name in ordinary::served() {
            lab.wait_for_address(&format!("{}/{name}", ordinary::NAMESPACE))?;
        }
        Ok(target)
    }

    fn crash_speaker(&self, node: &str) -> Result<(), Error> {
        let name = format!("speaker-{node}");
        let state = self.lab.state()?;
        let pid = state.processes.into_iter().find(|process| process.name == name).and_then(|process| process.pid);
        let Some(pid) = pid else { return Err(Error::Refused { reason: format!("{name} does not run") }) };
        self.lab.exec("switch", &["sh", "-c", &format!("kill -9 {pid}")])?;
        // The start is refused until the supervisor has noticed the exit.
        self.lab.wait_for("the lab saw it end", |lab| lab.start(node).ok())
    }

    /// Runs a shell script on a node.
    pub(super) fn shell(&self, node: &str, script: &str, arguments: &[&str]) -> Result<(), Error> {
        let output = self.lab.exec(node, &[&["sh", "-c", script, "sh"], arguments].concat())?;
        if output.status.success() {
            return Ok(());
        }
        let message = String::from_utf8_lossy(&output.stderr).trim().to_owned();
        Err(Error::Command { command: script.trim().to_owned(), message })
    }

    /// A node as it is now.
    fn host(&self, node: &str) -> Result<Host, Error> {
        let host = self.lab.current_layout()?.node(node).cloned();
        host.ok_or_else(|| Error::Refused { reason: format!("there is no node {node}") })
    }

    /// Replaces a node, and waits until all speakers know the new node and have forgotten the former one.
    fn replace(&self, node: &str, addresses: Addresses) -> Result<(), Error> {
        let former = self.host(node)?;
        self.lab.replace(node, addresses == Addresses::New)?;
        let layout = self.lab.current_layout()?;
        if self.lab.read(ORDINARY)?.is_some() {
            self.lab.apply(ORDINARY, &ordinary::with_endpoints(&layout))?;
        }

        let names: BTreeSet<String> = layout.nodes().map(|node| node.node_name().to_owned()).collect();
        let has_forgotten = |node: &String| {
            self.lab.members(node).is_some_and(|members| members == names)
                && self.status(node).is_some_and(|status| !status.blames(former.node_name()))
        };
        let what = format!("all speakers have forgotten {} and know its successor", former.node_name());
        self.lab.wait_for(&what, |_| self.nodes().iter().all(has_forgotten).then_some(()))
    }

    fn lose_address(&self, node: &str, time: Duration) -> Result<(), Error> {
        let addresses: Vec<String> = self.host(node)?.addresses.iter().map(ToString::to_string).collect();
        self.shell(node, REMOVE_ADDRESSES, &addresses.iter().map(String::as_str).collect::<Vec<_>>())?;
        crate::clock::pause(time);
        // Restores the addresses, and the routes that the kernel removed with them.
        self.lab.carrier(node, Carrier::Up)
    }

    fn replace_key(&self, number: u8, pause: Duration) -> Result<(), Error> {
        for node in self.nodes() {
            let script = "echo \"$1\" > /run/lab/new.key && mv /run/lab/new.key \"/run/lab/$2.key\"";
            self.shell("switch", script, &[&gossip_key(number), &node])?;
            crate::clock::pause(pause.max(KEY_READ));
        }
        Ok(())
    }

    fn reorder_families(&self, node: &str) -> Result<(), Error> {
        let nodes = self.lab.read(NODES)?.unwrap_or_default();
        self.lab.apply(NODES, &reordered(&nodes, self.host(node)?.node_name()))?;
        self.lab.restart(node)
    }

    /// Impairs a node, and waits until a speaker names the cause.
    fn impair(&self, node: &str, defect: Defect) -> Result<(), Error> {
        self.lab.impair(node, defect)?;
        // A stale kube-proxy shows only when pods move.
        if defect != Defect::StaleProxy {
            // Soon after an outage of the API server, missing rules are only a remark.
            let has_cause = |status: String| status.contains(defect.fault_code()) || status.contains("proxyCatchingUp");
            let names_cause = |node: &String| self.lab.ferrolb(node, &["status", "--output=json"]).is_ok_and(has_cause);
            let what = format!("the status has the fault {}", defect.fault_code());
            self.lab.wait_for(&what, |_| self.nodes().iter().any(names_cause).then_some(()))?;
        }

        self.was_impaired.set(defect != Defect::ForeignHost);
        Ok(())
    }

    fn flap(&self, node: &str) -> Result<(), Error> {
        self.lab.carrier(node, Carrier::Down)?;
        crate::clock::pause(FLAP);
        self.lab.carrier(node, Carrier::Up)
    }
}

/// A distinct gossip encryption key for each number: 32 bytes in base64.
pub(super) fn gossip_key(number: u8) -> String {
    format!("{number:0>42}A=")
}

/// The manifest of the nodes, in which one node lists its addresses the other way round.
fn reordered(manifest: &str, node: &str) -> String {
    let is_its = |document: &&str| document.contains(&format!("  name: {node}\n"));
    let Some(document) = manifest.split("---\n").find(is_its) else { return manifest.to_owned() };
    let addresses: Vec<&str> = document.split_inclusive('\n').filter(|line| line.contains("InternalIP")).collect();
    let turned: String = addresses.iter().rev().copied().collect();
    manifest.replace(&addresses.concat(), &turned)
}

/// A running probe, and a measurement of CPU starvation.
#[derive(Debug)]
pub struct LabMeasurement {
    probe: Probe,
    starvation: Starvation,
}

impl Measurement for LabMeasurement {
    fn wait_until_steady(&self, steady: Duration) -> Result<(), Error> {
        self.probe.wait_until_steady(steady)
    }

    fn wait_until_none_fails(&self) -> Result<(), Error> {
        self.probe.wait_until_none_fails(QUIET)
    }

    fn finish(self) -> Result<(ProbeReport, Duration), Error> {
        Ok((self.probe.finish()?, self.starvation.finish()))
    }
}

impl Target for LabTarget<'_> {
    type Measurement = LabMeasurement;

    fn nodes(&self) -> Vec<String> {
        self.lab.layout().nodes().map(|node| node.name.clone()).collect()
    }

    fn has_second_network(&self) -> bool {
        self.lab.layout().firewall().is_some()
    }

    fn replaces_nodes(&self) -> bool {
        true
    }

    fn defects(&self) -> Vec<Defect> {
        let has_api_server = self.lab.state().is_ok_and(|state| state.api_server.is_some());
        let mut defects = Defect::value_variants().to_vec();
        defects.retain(|defect| {
            defect.requirement(self.lab.layout(), has_api_server).is_none()
                && (self.nodes().len() > 2 || !matches!(defect, Defect::Mtu | Defect::Overlay))
                && (!["dryRunFailed", "mtuMismatch", "podsUnreachable"].contains(&defect.fault_code())
                    || missing_rewriting().is_none())
        });
        defects
    }

    fn addresses(&self) -> Result<Vec<IpAddr>, Error> {
        let per_service = self.lab.layout().gateways().len();
        self.lab.wait_for("every service has its addresses", |lab| {
            let mut services = lab.state().ok()?.services;
            services.retain(|service| !ordinary::contains(&service.name));
            let complete = services.len() == self.services && services.iter().all(|s| s.addresses.len() == per_service);
            complete.then(|| services.into_iter().flat_map(|service| service.addresses).collect())
        })
    }

    fn serve_from(&self, nodes: &[String]) -> Result<(), Error> {
        self.lab.endpoints_on(nodes)
    }

    fn inject(&self, fault: &Fault) -> Result<(), Error> {
        let lab = self.lab;
        match fault {
            Fault::Kill(node) => lab.kill(node),
            Fault::Cut(node) => lab.cut(node),
            Fault::Silence(node, time) => {
                lab.cut(node)?;
                crate::clock::pause(*time);
                lab.uncut(node)
            }
            Fault::Impair(node, defect) => self.impair(node, *defect),
            Fault::Unplug(node) => lab.carrier(node, Carrier::Down),
            Fault::Flap(node) => self.flap(node),
            Fault::Pause(node) => lab.pause(node),
            Fault::Stall(node, time) => lab.pause_for(node, *time),
            Fault::Crash(node) => self.crash_speaker(node),
            Fault::Stop(node) => lab.stop(node).map(drop),
            Fault::Restart(node) => lab.restart(node),
            Fault::Rolling(nodes) => nodes.iter().try_for_each(|node| lab.restart(node)),
            Fault::Drain(node) => lab.drain(node),
            Fault::Undrain(node) => lab.undrain(node),
            Fault::Rename(node, name) => lab.rename(node, name),
            Fault::ChangeMac(node, mac) => lab.change_mac(node, *mac),
            Fault::Partition(ours, theirs) => {
                let part = |nodes: &BTreeSet<String>, host: &str| -> Vec<String> {
                    nodes.iter().cloned().chain([host.to_owned()]).collect()
                };
                let mut with_client = part(ours, "client");
                with_client.extend(lab.layout().routers().map(|router| router.name.clone()));
                with_client.extend(lab.layout().host("firewall").map(|router| router.name.clone()));
                lab.partition(&[with_client, part(theirs, "gateway")])
            }
            Fault::Reunite => lab.partition::<&str>(&[]),
            Fault::Lose(percent) => lab.lose(*percent, None),
            Fault::LoseNothing => lab.lose(0, None),
            Fault::LoseAddress(node, time) => self.lose_address(node, *time),
            Fault::UnplugSecond(node, time) => {
                self.shell("switch", "ip link set $1 down", &[&second_port(node)])?;
                crate::clock::pause(*time);
                lab.carrier(node, Carrier::Up)
            }
            Fault::FillLog(node) => self.shell(node, &[FIND_READERS, FILL_LOG].concat(), &[]),
            Fault::BlockGossip(node) => self.shell(node, BLOCK_GOSSIP, &[]),
            Fault::ReplaceKey(number, pause) => self.replace_key(*number, *pause),
            Fault::ReorderFamilies(node) => self.reorder_families(node),
            Fault::Replace(node, addresses) => self.replace(node, *addresses),
            Fault::Heal(node) => {
                let script = [ADMIT_GOSSIP, FIND_READERS, CONTINUE].concat();
                self.shell(node, &script, &[])?;
                let was_impaired = self.was_impaired.take();
                lab.heal(node)?;
                // This ends the hold-down, which would grow to ten minutes during a run.
                if was_impaired {
                    lab.wait_for("the node is a member", |lab| lab.members(node).filter(|members| members.len() > 1))?;
                    lab.restart(node)?;
                }
                Ok(())
            }
            Fault::RestartController => lab.restart_controller(),
        }
    }

    fn answerers(&self, from: Vantage, addresses: &[IpAddr]) -> Result<BTreeMap<IpAddr, BTreeSet<String>>, Error> {
        self.lab.answerers(&from.to_string(), addresses)
    }

    fn measure(&self, address: IpAddr) -> Result<LabMeasurement, Error> {
        let starvation = Starvation::watch(self.lab.state()?.init_pid)?;
        let options = ProbeOptions { duration: LONGEST, every: EVERY, ..ProbeOptions::new((address, 80)) };
        Ok(LabMeasurement { probe: self.lab.probe(&options)?, starvation })
    }

    fn flows(&self) -> Result<Option<Flows>, Error> {
        if missing_rewriting().is_some() { Ok(None) } else { self.lab.flows().map(Some) }
    }

    fn status(&self, node: &str) -> Option<Status> {
        serde_json::from_str(&self.lab.ferrolb(node, &["status", "--output=json"]).ok()?).ok()
    }

    fn evidence(&self) -> String {
        let mut text = String::new();
        for node in self.nodes() {
            let members = self.lab.members(&node).map(|members| members.into_iter().collect::<Vec<_>>().join(", "));
            let members = members.unwrap_or_else(|| "does not answer".to_owned());
            writeln!(text, "{node}: members {members}").ok();
            let log = self.lab.logs(&format!("speaker-{node}")).ok().flatten().unwrap_or_default();
            let lines: Vec<&str> = log.lines().collect();
            for line in lines.iter().skip(lines.len().saturating_sub(LOG_LINES)) {
                writeln!(text, "    {line}").ok();
            }
        }
        history(self.lab, &mut text);
        text
    }
}

/// Appends the lab's latest events to `text`.
pub(super) fn history(lab: &Lab, text: &mut String) {
    for event in lab.history().iter().rev().take(LOG_LINES).rev() {
        writeln!(text, "lab: {event}").ok();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_node_lists_its_addresses_the_other_way_round() {
        let node = |name: &str, addresses: [&str; 2]| {
            let [first, second] = addresses.map(|ip| format!("  - {{type: InternalIP, address: \"{ip}\"}}\n"));
            format!("---\nkind: Node\nmetadata:\n  name: {name}\nstatus:\n  addresses:\n{first}{second}")
        };
        let one = node("node-1", ["10.10.0.11", "fd00:10:10::11"]);
        let before = node("node-10", ["10.10.0.20", "fd00:10:10::20"]) + &one;
        let after =
            node("node-10", ["10.10.0.20", "fd00:10:10::20"]) + &node("node-1", ["fd00:10:10::11", "10.10.0.11"]);
        assert_eq!(reordered(&before, "node-1"), after);
        assert_eq!(reordered(&after, "node-1"), before);
        assert_eq!(reordered(&before, "node-2"), before);
    }
}
