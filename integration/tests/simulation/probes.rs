//! The probes of a speaker on their way, and the rule for its verdicts: lost probes must neither fake nor hide a crash.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use ferrolb_gossip::NodeName;
use ferrolb_speaker::checks::reachability::{MachineState, Probe, ProbeResult};

use super::Node;
use crate::network::KUBELET_PORT;

/// Time that an answer takes.
const ROUND_TRIP: Duration = Duration::from_micros(600);
/// Number of probes in one check.
const CHECK: u32 = 3;

/// The running probes.
#[derive(Default)]
pub(crate) struct Probes {
    /// So many probes to a node are lost before one passes.
    pub(crate) losses: u32,
    running: Vec<RunningProbe>,
    targets: BTreeMap<NodeName, Target>,
}

struct RunningProbe {
    probe: Probe,
    is_lost: bool,
    /// Whether the node has been a member since the probe was sent. Its silence then decides nothing.
    was_member: bool,
    /// Time at which the answer arrives, or at which the wait for a lost one ends.
    due: Instant,
}

/// What has really happened to the probes to one node.
#[derive(Default)]
struct Target {
    /// The last answer that the node gave as a member.
    answered_at: Option<Instant>,
    /// The probes since the last answer: those that were lost, and those that the machine did not answer.
    lost: u32,
    unanswered: u32,
    /// The silent results since the node was last a member or dead.
    silent_results: u32,
}

// === impl Probes ===

impl Probes {
    /// Lets time pass; `answering` are the ports that answer now. Returns a wrong verdict.
    pub(crate) fn run(
        &mut self,
        now: Instant,
        node: &mut ferrolb_speaker::Node,
        answering: &BTreeSet<(Node, u16)>,
    ) -> Option<String> {
        let mut wrong = None;
        for mut running in std::mem::take(&mut self.running) {
            let name = &running.probe.node;
            let target = self.targets.entry(name.clone()).or_default();
            let before = node.machines().state(name.as_str());
            if before == MachineState::Member {
                running.was_member = true;
                target.silent_results = 0;
            }
            if running.due > now {
                self.running.push(running);
                continue;
            }

            if running.is_lost {
                node.probed(now, &running.probe, ProbeResult::Silent);
                target.silent_results += u32::from(!running.was_member);
                let mistake = target.judge(now, before, node.machines().state(name.as_str()));
                wrong = wrong.or(mistake.map(|mistake| format!("{name} {mistake}")));
                continue;
            }

            if !running.is_answered(answering) {
                target.unanswered += 1;
            } else if target.lost < self.losses {
                target.lost += 1;
            } else {
                node.probed(now, &running.probe, ProbeResult::Answered);
                let is_member = running.probe.is_member && before == MachineState::Member;
                *target = Target { answered_at: is_member.then_some(now).or(target.answered_at), ..Target::default() };
                continue;
            }
            running.is_lost = true;
            running.due = now + running.probe.timeout();
            self.running.push(running);
        }

        if node.next_probe().is_some_and(|at| at <= now) {
            for probe in node.poll_probes(now) {
                self.running.push(RunningProbe {
                    was_member: probe.is_member,
                    probe,
                    is_lost: false,
                    due: now + ROUND_TRIP,
                });
            }
        }
        wrong
    }

    /// Time at which a running probe ends.
    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        self.running.iter().map(|running| running.due).min()
    }
}

// === impl Target ===

impl Target {
    /// Judges the verdicts before and after a silent result.
    fn judge(&mut self, now: Instant, before: MachineState, after: MachineState) -> Option<&'static str> {
        if matches!(after, MachineState::Dead(_)) {
            self.silent_results = 0;
        }
        let was_verified = self.answered_at.is_some_and(|at| now < at + Duration::from_secs(30));
        match (before, after) {
            (MachineState::Dead(_), _) => None,
            (_, MachineState::Dead(_)) => (self.unanswered == 0).then_some("counts as dead because of lost probes"),
            // The first results may be those of a check that gossip's verdict has cancelled.
            _ => (was_verified && self.silent_results >= 2 * CHECK).then_some("is silent, and does not count as dead"),
        }
    }
}

// === impl RunningProbe ===

impl RunningProbe {
    /// Whether the probe is answered. A simulated firewall that closes the kubelet's port drops pings too.
    fn is_answered(&self, answering: &BTreeSet<(Node, u16)>) -> bool {
        let Some(node) = Node::at(self.probe.address.ip()) else { return false };
        let ports = self.probe.tcp_ports().iter().copied().chain(self.probe.udp_port());
        ports.chain([KUBELET_PORT]).any(|port| answering.contains(&(node, port)))
    }
}
