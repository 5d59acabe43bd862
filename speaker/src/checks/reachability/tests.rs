//! Verdicts and the cost of probes, in virtual time.

use std::collections::BTreeSet;

use ferrolb_gossip::{Facts, Identity, LostMember};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::ProbeResult::{Answered, Failed, OneWay, Silent};
use super::boots::BOOT_GRACE;
use super::*;

const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_secs(60);
/// Time from gossip's verdict to that on the machine.
const VERDICT: Duration = Duration::from_millis(300);

/// A prober on node 0, and its driver.
struct Scene {
    prober: Prober,
    view: View,
    now: Instant,
    round_trip: Duration,
    pending: Vec<(Instant, Probe, ProbeResult)>,
}

fn identity(node: u16) -> Identity {
    let [high, low] = node.to_be_bytes();
    Identity::new(node.to_string().as_str(), ([10, 0, high, low], 7946).into(), 1)
}

impl Scene {
    #[expect(clippy::disallowed_methods, reason = "virtual time needs an origin")]
    fn new(nodes: u16) -> Self {
        let now = Instant::now();
        let mut view = View::new(identity(0));
        view.members.extend((1..nodes).map(|node| (identity(node).name, identity(node))));
        let mut prober = Prober::default();
        prober.members(now, &view);
        Self { prober, view, now, round_trip: Duration::ZERO, pending: Vec::new() }
    }

    /// Two nodes, of which node 1 has answered and is gone.
    fn after_departure() -> Self {
        let mut scene = Self::new(2);
        scene.run(SECOND, Answered);
        scene.leave(1);
        scene
    }

    fn join(&mut self, identity: Identity) {
        self.view.members.insert(identity.name.clone(), identity);
        self.prober.members(self.now, &self.view);
    }

    fn leave(&mut self, node: u16) {
        self.view.members.remove(&identity(node).name);
        self.view.facts.remove(&identity(node).name);
        self.prober.members(self.now, &self.view);
    }

    fn publish(&mut self, node: u16, boot_id: u32) {
        self.view.facts.insert(identity(node).name, Facts { boot_id: Some(boot_id), ..Facts::default() }.into());
        self.prober.members(self.now, &self.view);
    }

    fn is_booting(&self) -> bool {
        self.prober.outages().map(|(.., outage)| outage).eq([Outage::Booting])
    }

    fn run(&mut self, time: Duration, result: ProbeResult) -> Vec<Probe> {
        self.run_with(time, |_| result)
    }

    /// Lets time pass, and returns the probes that were sent.
    fn run_with(&mut self, time: Duration, mut network: impl FnMut(&Probe) -> ProbeResult) -> Vec<Probe> {
        let end = self.now + time;
        let mut sent = Vec::new();
        loop {
            let next = self.pending.iter().map(|(at, ..)| *at).chain(self.prober.next_deadline()).min();
            let Some(next) = next.filter(|at| *at <= end) else { break };
            self.now = self.now.max(next);

            for (_, probe, result) in self.pending.extract_if(.., |(at, ..)| *at <= self.now) {
                self.prober.result(self.now, &probe, result);
            }
            while let Some(probe) = self.prober.poll(self.now) {
                let (delay, result) = match network(&probe) {
                    Answered if self.round_trip < probe.timeout() => (self.round_trip, Answered),
                    Answered | Silent => (probe.timeout(), Silent),
                    OneWay => (probe.timeout(), OneWay),
                    Failed => (Duration::ZERO, Failed),
                };
                self.pending.push((self.now + delay, probe.clone(), result));
                sent.push(probe);
            }
            assert!(self.prober.next_deadline().is_none_or(|at| at > self.now), "what was due is done");
        }
        self.now = end;
        sent
    }

    fn is_dead(&self, node: u16) -> bool {
        self.prober.unreachable().contains_key(&identity(node).name)
    }
}

#[test]
fn a_probe_between_a_crash_and_the_verdict_of_gossip_does_not_hide_the_crash() {
    for seconds in 1..130 {
        let mut scene = Scene::new(2);
        scene.run(SECOND * seconds, Answered);
        scene.run(SECOND * 20, Silent);
        scene.leave(1);
        scene.run(VERDICT, Silent);
        assert!(scene.is_dead(1), "a crash after {seconds} s");
    }
}

#[test]
fn a_restart_of_the_speaker_does_not_hide_a_crash_right_after_it() {
    let mut scene = Scene::after_departure();
    scene.join(identity(1));
    scene.leave(1);
    scene.run(VERDICT, Silent);
    assert!(scene.is_dead(1));
}

#[test]
fn any_single_lost_probe_changes_no_verdict() {
    for lost in 0..8 {
        let mut numbers = 0..;
        let mut network = |_: &Probe| if numbers.next() == Some(lost) { Silent } else { Answered };
        let mut scene = Scene::new(2);
        scene.run_with(SECOND, &mut network);
        scene.leave(1);
        for _ in 0..100 {
            scene.run_with(VERDICT, &mut network);
            assert!(!scene.is_dead(1), "probe {lost}");
        }

        scene.run(GONE_INTERVAL + VERDICT, Silent);
        assert!(scene.is_dead(1), "probe {lost}");
    }
}

#[test]
fn a_silent_node_is_dead_until_it_answers_or_returns_or_kubernetes_has_noticed() {
    let mut scene = Scene::after_departure();
    assert_eq!(scene.prober.state("1"), MachineState::Unverifiable);
    let since = scene.now + VERDICT;
    scene.run(GONE_INTERVAL, Silent);
    let silence = Unreachable { address: identity(1).addr.ip(), since, checked: since };
    assert_eq!(scene.prober.state("1"), MachineState::Dead(silence));
    scene.run(SECOND, Silent);
    assert!(scene.prober.unreachable()["1"].checked >= since + GONE_INTERVAL);

    scene.run(SECOND, Answered);
    assert_eq!(scene.prober.state("1"), MachineState::WithoutSpeaker);
    scene.run(SECOND * 10, Silent);
    scene.join(identity(1));
    assert_eq!(scene.prober.state("1"), MachineState::Member);

    scene.leave(1);
    scene.run(SECOND * 59, Silent);
    assert!(scene.is_dead(1));
    scene.run(SECOND, Silent);
    assert_eq!((scene.prober.state("1"), scene.prober.next_deadline()), (MachineState::Unverifiable, None));
}

#[test]
fn a_member_that_answers_nothing_is_listed_and_never_dead() {
    for at_first in [Answered, Silent, Failed] {
        let mut scene = Scene::new(2);
        scene.run(SECOND * 20, at_first);
        assert_eq!(scene.prober.silent_members().count(), 0);
        scene.run(MINUTE * 2, Silent);
        assert_eq!(scene.prober.silent_members().count(), 1);

        scene.leave(1);
        scene.run(SECOND, Answered);
        scene.run(SECOND * 10, Silent);
        assert_eq!(scene.prober.state("1"), MachineState::Unverifiable);
    }
}

#[test]
fn answers_at_a_former_address_do_not_count() {
    let mut scene = Scene::after_departure();
    scene.join(Identity { addr: identity(9).addr, ..identity(1) });
    scene.leave(1);
    scene.run(SECOND, Silent);
    assert_eq!(scene.prober.state("1"), MachineState::Unverifiable);
}

#[test]
fn a_slow_answer_counts() {
    let mut scene = Scene::after_departure();
    scene.round_trip = Duration::from_millis(290);
    scene.run(SECOND, Answered);
    assert_eq!(scene.prober.state("1"), MachineState::WithoutSpeaker);
}

#[test]
fn a_node_that_cannot_send_calls_no_other_dead() {
    let mut scene = Scene::after_departure();
    scene.run_with(SECOND * 10, |probe| if probe.tcp_ports().is_empty() { Silent } else { Failed });
    assert_eq!(scene.prober.state("1"), MachineState::Unverifiable);
}

#[test]
fn a_node_that_only_sends_is_avoided_but_not_dead() {
    let mut scene = Scene::after_departure();
    scene.run_with(SECOND * 30, |probe| if probe.tcp_ports().is_empty() { OneWay } else { Silent });
    assert_eq!(scene.prober.state("1"), MachineState::WithoutSpeaker);
    assert_eq!(scene.prober.outages().next().map(|(.., outage)| outage), Some(Outage::Silent));
    assert_eq!(scene.prober.downtime("1"), None);
}

#[test]
fn a_node_lives_for_as_long_as_it_answers_the_rings() {
    let mut scene = Scene::after_departure();
    scene.run(VERDICT / 2, Silent);
    for _ in 0..20 {
        scene.prober.ring_answered(scene.now, identity(1).addr.ip());
        assert_eq!(scene.run(SECOND / 2, Silent), []);
        assert_eq!(scene.prober.state("1"), MachineState::WithoutSpeaker);
    }

    scene.run(SECOND, Silent);
    assert!(scene.is_dead(1));
}

#[test]
fn ports_are_tried_only_after_a_ping_and_those_of_the_speaker_only_when_it_is_gone() {
    let ports = |probes: Vec<Probe>| probes.iter().map(|it| (it.tcp_ports(), it.udp_port())).collect::<Vec<_>>();
    let ping = (&[][..], None);
    let kubelet = (&[10250][..], None);
    let all = (&[10250, 179][..], Some(7946));
    assert_eq!(ports(Scene::new(2).run(VERDICT, Answered)), [ping]);
    assert_eq!(ports(Scene::new(2).run(VERDICT, Silent)), [ping, kubelet, kubelet]);
    assert_eq!(ports(Scene::after_departure().run(VERDICT, Silent)), [ping, all, all]);
}

#[test]
fn many_former_members_are_probed_a_few_at_a_time() {
    let mut scene = Scene::new(161);
    scene.run(SECOND * 10, Answered);
    for node in 1..=160 {
        scene.leave(node);
    }
    for round in 1..=10 {
        scene.run(VERDICT, Silent);
        assert_eq!(scene.prober.unreachable().len(), 16 * round);
    }
}

#[test]
fn the_cost_at_rest_does_not_grow_with_the_cluster_and_any_crash_is_seen_in_time() {
    for seed in 0..5 {
        let mut rng = StdRng::seed_from_u64(seed);
        for nodes in [10, 80, 1_000] {
            for (loss, most_probes, most_targets) in [(0.0, 12, 12), (0.1, 24, 14), (1.0, 36, 13)] {
                let context = format!("seed {seed}, {nodes} nodes, loss {loss}");
                let victim = rng.random_range(1..nodes);
                let mut network = |_: &Probe| if rng.random_bool(loss) { Silent } else { Answered };
                let mut scene = Scene::new(nodes);
                scene.run_with(MINUTE * 3, &mut network);
                for _ in 0..10 {
                    let probes = scene.run_with(MINUTE, &mut network);
                    let targets: BTreeSet<_> = probes.iter().map(|probe| &probe.node).collect();
                    assert!(probes.len() <= most_probes && targets.len() <= most_targets, "{context}: {probes:?}");
                }

                scene.leave(victim);
                scene.run(VERDICT, Silent);
                assert_eq!(scene.is_dead(victim), loss < 1.0, "{context}");
            }
        }
    }
}

#[test]
fn a_change_of_all_firewalls_is_noticed_sooner_than_in_turn() {
    let mut scene = Scene::new(80);
    scene.run(MINUTE * 10, Answered);
    scene.run(MINUTE * 2, Silent);
    assert_eq!(scene.prober.silent_members().count(), 79);
    scene.run(MINUTE * 2, Answered);
    assert_eq!(scene.prober.silent_members().count(), 0);
}

/// `SEED` chooses another run, and `FUZZ_SECONDS=60` runs for that time.
#[test]
#[expect(clippy::disallowed_methods, reason = "how long to run")]
fn fuzzed_inputs_make_no_node_dead_without_evidence_and_leave_none_unprobed() {
    let first: u64 = std::env::var("SEED").map_or(0, |seed| seed.parse().unwrap());
    let seconds = std::env::var("FUZZ_SECONDS").map_or(0, |seconds| seconds.parse().unwrap());
    let began = Instant::now();

    let seeds = (first..).take_while(|seed| seed - first < 200 || began.elapsed().as_secs() < seconds);
    assert!(seeds.map(fuzz).sum::<usize>() > 0, "no node was ever dead");
}

#[test]
fn a_stall_of_its_new_speaker_does_not_end_the_boot_of_a_node() {
    let outages = |scene: &Scene| scene.prober.outages().map(|(.., outage)| outage).collect::<Vec<_>>();
    for (result, meanwhile) in [(Answered, Outage::Booting), (Silent, Outage::Silent)] {
        let mut scene = Scene::after_departure();
        scene.run(SECOND, Silent);
        scene.run(SECOND * 2, Answered);
        scene.join(identity(1));

        scene.view.lost.insert(identity(1).name, LostMember::default());
        scene.leave(1);
        scene.run(SECOND, result);
        assert_eq!(outages(&scene), [meanwhile]);

        scene.join(identity(1));
        assert_eq!(outages(&scene), [Outage::Booting]);
        scene.run(BOOT_GRACE, Answered);
        assert_eq!(outages(&scene), []);
    }
}

#[test]
fn the_boot_id_alone_decides_on_the_grace_whatever_answers_first() {
    type Return = fn(&mut Scene);
    let returns: [Return; 3] = [
        |_| {},
        |scene| scene.prober.ring_answered(scene.now, identity(1).addr.ip()),
        |scene| drop(scene.run(SECOND * 6, Answered)),
    ];
    for (before, after) in [(Some(1), 1), (Some(1), 2), (None, 2)] {
        for first_sign in returns {
            let mut scene = Scene::new(2);
            if let Some(id) = before {
                scene.publish(1, id);
            }
            scene.run(SECOND, Answered);
            scene.leave(1);
            scene.run(SECOND * 3, Silent);
            first_sign(&mut scene);
            assert_eq!(scene.prober.outages().count(), 1);
            scene.join(identity(1));
            assert!(scene.is_booting(), "its facts have not arrived");

            for pause in [Duration::ZERO, BOOT_GRACE.saturating_sub(VERDICT)] {
                scene.run(pause, Answered);
                scene.publish(1, after);
                assert_eq!(scene.is_booting(), before != Some(after));
            }
            scene.run(VERDICT, Answered);
            assert!(!scene.is_booting());
        }
    }
}

#[test]
fn a_boot_counts_although_no_probe_has_missed_the_node() {
    for after in [1, 2] {
        let mut scene = Scene::new(2);
        scene.publish(1, 1);
        scene.leave(1);
        scene.run(SECOND, Answered);
        scene.join(identity(1));
        scene.publish(1, after);
        assert_eq!(scene.is_booting(), after == 2);
    }
}

/// Runs random inputs, among them stalls and repeated results. Returns how often a node was seen dead.
fn fuzz(seed: u64) -> usize {
    let mut rng = StdRng::seed_from_u64(seed);
    let mut scene = Scene::new(5);
    let mut results: Vec<(Probe, ProbeResult)> = Vec::new();
    // For each node, the number of results at its last sign of life.
    let mut alive_at = BTreeMap::new();
    let mut deaths = 0;
    for _ in 0..300 {
        let node = rng.random_range(1..5);
        match rng.random_range(0..12) {
            0 => scene.join(Identity { addr: identity(rng.random_range(node..node + 2)).addr, ..identity(node) }),
            1 => scene.leave(node),
            2 => scene.prober.ring_answered(scene.now, identity(node).addr.ip()),
            3 => scene.now += SECOND * rng.random_range(0..20),
            4 => scene.round_trip = Duration::from_millis(rng.random_range(0..350)),
            5 | 6 if !results.is_empty() => {
                let (probe, result) = &results[rng.random_range(results.len().saturating_sub(9)..results.len())];
                scene.prober.result(scene.now, probe, *result);
            }
            _ => {
                scene.run_with(Duration::from_millis(1 << rng.random_range(4..13)), |probe| {
                    let result =
                        [Answered, Failed, OneWay, Silent, Silent, Silent, Silent, Silent][rng.random_range(0..8)];
                    results.push((probe.clone(), result));
                    result
                });
            }
        }

        for name in scene.view.members.keys().filter(|name| **name != scene.view.me.name) {
            assert_eq!(scene.prober.state(name.as_str()), MachineState::Member, "seed {seed}");
            alive_at.insert(name.clone(), results.len());
        }
        for (name, silence) in scene.prober.unreachable() {
            let is_its = |probe: &Probe| probe.node == name && probe.address.ip() == silence.address;
            let (before, after) = results.split_at(alive_at[&name]);
            assert!(before.iter().any(|(it, result)| is_its(it) && it.is_member && *result == Answered), "seed {seed}");
            assert!(after.iter().filter(|(it, result)| is_its(it) && *result != Failed).count() >= 3, "seed {seed}");
            deaths += 1;
        }
    }

    scene.run(MINUTE * 3, Silent);
    assert_eq!(scene.prober.silent_members().count(), scene.view.members.len() - 1, "seed {seed}");
    assert!(scene.prober.former.is_empty(), "seed {seed}");
    deaths
}
