//! Model of the target: faults so far, the nodes that should answer, and the faults that may follow.
//!
//! Pure: the same seed draws the same faults, whatever the target does with them.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;

use super::fault::{Addresses, Fault};
use crate::defect::Defect;
use crate::layout::Mac;

/// State of a node. It has one fault at a time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
enum Health {
    #[default]
    Healthy,
    /// Crashed, cut off or without carrier: no host reaches it.
    Unreachable,
    /// The node's speaker is stopped or paused; the node itself works.
    SpeakerDown,
    /// The speaker's log is not read; the speaker must keep working.
    LogBlocked,
    /// The speaker receives no gossip; it may keep the addresses that it owns.
    GossipBlocked,
}

/// Host from which ARP and NDP requests are sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Vantage {
    /// The host of the clients.
    Client,
    /// The gateway, which is on the other side of a partition.
    Gateway,
}

impl fmt::Display for Vantage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Client => "client",
            Self::Gateway => "gateway",
        })
    }
}

/// The nodes on one side of a partition; all nodes if there is no partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Side {
    pub(super) vantage: Vantage,
    /// The nodes of which exactly one must answer for each address; if empty, no host may answer.
    pub(super) candidates: BTreeSet<String>,
}

/// The expected state of the nodes after the faults so far.
#[derive(Debug, Clone)]
pub(super) struct Model {
    nodes: Vec<String>,
    health: BTreeMap<String, Health>,
    drained: BTreeSet<String>,
    /// The nodes on the gateway's side.
    gateway_side: Option<BTreeSet<String>>,
    loss: u8,
    pub(super) has_second_network: bool,
    pub(super) replaces_nodes: bool,
    /// The defects that may be drawn, and the node that has one.
    pub(super) defects: Vec<Defect>,
    impaired: Option<String>,
    /// Number of interface changes so far; makes each new name and address unique.
    changes: u8,
    /// Number of faults so far, and at the last change of the gossip key.
    faults: usize,
    key_replaced: Option<usize>,
}

/// Minimum number of faults between two key rotations: speakers keep a replaced gossip key for minutes, and only one at a time.
const FAULTS_PER_KEY: usize = 100;
// === impl Model ===

impl Model {
    pub(super) fn new(nodes: Vec<String>) -> Self {
        let health = nodes.iter().map(|node| (node.clone(), Health::Healthy)).collect();
        Self {
            nodes,
            health,
            drained: BTreeSet::new(),
            gateway_side: None,
            loss: 0,
            has_second_network: false,
            replaces_nodes: false,
            defects: Vec::new(),
            impaired: None,
            changes: 0,
            faults: 0,
            key_replaced: None,
        }
    }

    /// Whether frames get lost on purpose, so that a lost connection violates nothing.
    pub(super) fn is_lossy(&self) -> bool {
        self.loss > 0
    }

    /// Draws the next fault, of a kind that is not in `without`.
    pub(super) fn draw(&self, rng: &mut StdRng, without: &BTreeSet<String>) -> Fault {
        // Which of two sick nodes serves is the business of the simulation.
        if let Some(node) = &self.impaired {
            return Fault::Heal(node.clone());
        }

        loop {
            let repairs = self.repairs();
            // The more faults are present, the likelier is a repair.
            let repair = !repairs.is_empty() && rng.random_range(0..repairs.len() + 2) >= 2;
            let drawn = if repair { repairs.choose(rng).cloned() } else { self.break_something(rng) };
            if let Some(fault) = drawn.filter(|fault| !without.contains(fault.kind()) && self.leaves_a_server(fault)) {
                return self.replacement(&fault, rng).unwrap_or(fault);
            }
        }
    }

    /// A replacement to inject instead of a crash, or instead of the repair of a node that is dead or has no speaker. All other nodes
    /// have to be healthy, so that each must forget the former node.
    fn replacement(&self, fault: &Fault, rng: &mut StdRng) -> Option<Fault> {
        let (Fault::Kill(node) | Fault::Heal(node)) = fault else { return None };
        let healthy = self.healthy();
        let are_others_healthy = self.nodes.iter().all(|other| other == node || healthy.contains(other));
        // The reader of a blocked log is not on the node, and would stay stopped.
        if !self.replaces_nodes || !are_others_healthy || self.is(node, Health::LogBlocked) || rng.random() {
            return None;
        }
        let addresses = if rng.random() { Addresses::Old } else { Addresses::New };
        Some(Fault::Replace(node.clone(), addresses)).filter(|fault| self.leaves_a_server(fault))
    }

    /// Updates the model with an injected fault.
    pub(super) fn apply(&mut self, fault: &Fault) {
        self.faults += 1;
        self.impaired = None;
        let mut set = |node: &String, health| {
            self.health.insert(node.clone(), health);
        };
        match fault {
            Fault::Kill(node) | Fault::Cut(node) | Fault::Unplug(node) => set(node, Health::Unreachable),
            Fault::Pause(node) | Fault::Stop(node) => set(node, Health::SpeakerDown),
            Fault::Impair(node, _) => {
                set(node, Health::Unreachable);
                self.impaired = Some(node.clone());
            }
            Fault::FillLog(node) => set(node, Health::LogBlocked),
            Fault::BlockGossip(node) => set(node, Health::GossipBlocked),
            Fault::Heal(node) | Fault::Replace(node, _) => {
                set(node, Health::Healthy);
                self.drained.remove(node);
            }
            Fault::Drain(node) => drop(self.drained.insert(node.clone())),
            Fault::Undrain(node) => drop(self.drained.remove(node)),
            Fault::Partition(_, theirs) => self.gateway_side = Some(theirs.clone()),
            Fault::Reunite => self.gateway_side = None,
            Fault::Lose(percent) => self.loss = *percent,
            Fault::LoseNothing => self.loss = 0,
            Fault::Rename(..) | Fault::ChangeMac(..) => self.changes = self.changes.wrapping_add(1),
            Fault::ReplaceKey(..) => {
                self.changes = self.changes.wrapping_add(1);
                self.key_replaced = Some(self.faults);
            }
            Fault::Flap(_)
            | Fault::Silence(..)
            | Fault::Stall(..)
            | Fault::Crash(_)
            | Fault::Restart(_)
            | Fault::Rolling(_)
            | Fault::LoseAddress(..)
            | Fault::UnplugSecond(..)
            | Fault::ReorderFamilies(_)
            | Fault::RestartController => {}
        }
    }

    /// The nodes that should answer, for each side of a partition.
    pub(super) fn sides(&self) -> Vec<Side> {
        let of = |vantage, here: &dyn Fn(&String) -> bool| {
            let able: BTreeSet<String> =
                self.nodes.iter().filter(|node| self.can_announce(node) && here(node)).cloned().collect();
            // Drained nodes serve where no other node can, and a node without gossip knows of no other.
            let stays = |node: &&String| !self.drained.contains(*node) || self.is(node, Health::GossipBlocked);
            let staying: BTreeSet<String> = able.iter().filter(stays).cloned().collect();
            Side { vantage, candidates: if staying.is_empty() { able } else { staying } }
        };
        match &self.gateway_side {
            None => vec![of(Vantage::Client, &|_| true)],
            Some(gateway_side) => vec![
                of(Vantage::Client, &|node| !gateway_side.contains(node)),
                of(Vantage::Gateway, &|node| gateway_side.contains(node)),
            ],
        }
    }

    /// The nodes that a router on the client's side must use. It may use the other candidates of that side, too.
    pub(super) fn required_next_hops(&self) -> BTreeSet<String> {
        let mut required = self.sides().into_iter().next().map_or_default(|client| client.candidates);
        required.retain(|node| !self.drained.contains(node));
        required
    }

    /// The nodes that the client's side reaches before and after `fault`.
    pub(super) fn backends(&self, fault: &Fault) -> Vec<String> {
        let mut after = self.clone();
        after.apply(fault);
        let touched = fault.node().filter(|_| {
            matches!(
                fault,
                Fault::Flap(_)
                    | Fault::Impair(..)
                    | Fault::Rename(..)
                    | Fault::ChangeMac(..)
                    | Fault::LoseAddress(..)
                    | Fault::UnplugSecond(..)
                    | Fault::Replace(..)
            )
        });
        let usable = |model: &Self, node: &String| {
            let here = model.gateway_side.as_ref().is_none_or(|gateway_side| !gateway_side.contains(node));
            here && !model.is(node, Health::Unreachable)
        };
        let fit = |node: &&String| usable(self, node) && usable(&after, node) && touched != Some(node.as_str());
        self.nodes.iter().filter(fit).cloned().collect()
    }

    /// The node that dies by this fault, if the others can avoid its endpoints. A node without gossip would not learn of the death.
    pub(super) fn dying_backend(&self, fault: &Fault) -> Option<String> {
        let (Fault::Kill(node) | Fault::Cut(node) | Fault::Unplug(node)) = fault else { return None };
        let is_reached = self.gateway_side.as_ref().is_none_or(|side| !side.contains(node));
        let all_have_gossip = self.health.values().all(|health| *health != Health::GossipBlocked);
        (is_reached && all_have_gossip).then(|| node.clone())
    }

    /// The nodes that nothing is wrong with. A partition and lost frames concern all.
    pub(super) fn healthy(&self) -> BTreeSet<String> {
        if self.gateway_side.is_some() || self.is_lossy() {
            return BTreeSet::new();
        }
        self.nodes.iter().filter(|node| self.is(node, Health::Healthy)).cloned().collect()
    }

    fn is(&self, node: &str, health: Health) -> bool {
        self.health.get(node).is_some_and(|of| *of == health)
    }

    /// Whether the node is able to announce addresses.
    fn can_announce(&self, node: &str) -> bool {
        matches!(self.health.get(node), Some(Health::Healthy | Health::LogBlocked | Health::GossipBlocked))
    }

    fn repairs(&self) -> Vec<Fault> {
        let broken = self.nodes.iter().filter(|node| !self.is(node, Health::Healthy)).cloned().map(Fault::Heal);
        let drained = self.drained.iter().filter(|node| self.is(node, Health::Healthy)).cloned().map(Fault::Undrain);
        let reunite = self.gateway_side.as_ref().map(|_| Fault::Reunite);
        let no_loss = (self.loss > 0).then_some(Fault::LoseNothing);
        // A node comes back when there is no partition, in which it would be on no side.
        let broken = broken.filter(|_| self.gateway_side.is_none());
        broken.chain(drained).chain(reunite).chain(no_loss).collect()
    }

    fn break_something(&self, rng: &mut StdRng) -> Option<Fault> {
        let healthy: Vec<&String> = self.nodes.iter().filter(|node| self.is(node, Health::Healthy)).collect();
        let node = (*healthy.choose(rng)?).clone();
        let number = rng.random_range(0..25);
        let stall = Duration::from_millis(rng.random_range(20..2_500));
        let away = Duration::from_millis(rng.random_range(300..=8_000));
        let percent = rng.random_range(1..=10);
        let bits: u64 = rng.random();

        let is_calm = self.gateway_side.is_none()
            && self.loss == 0
            && self.health.values().all(|health| *health != Health::GossipBlocked);
        if is_calm
            && bits.is_multiple_of(4)
            && !self.drained.contains(&node)
            && let Some(defect) = self.defects.choose(rng)
        {
            return Some(Fault::Impair(node, *defect));
        }
        Some(match number {
            0 | 1 => Fault::Kill(node),
            2 => Fault::Cut(node),
            3 => Fault::Unplug(node),
            4 => Fault::Flap(node),
            5 => Fault::Pause(node),
            6 | 7 => Fault::Stall(node, stall),
            8 => Fault::Crash(node),
            9 => Fault::Stop(node),
            10 => Fault::Restart(node),
            11 => Fault::Rolling(healthy.into_iter().cloned().collect()),
            12 => {
                let able = |node: &&String| self.can_announce(node) && !self.drained.contains(*node);
                let able: Vec<&String> = self.nodes.iter().filter(able).collect();
                Fault::Drain((*able.choose(rng)?).clone())
            }
            13 => Fault::Rename(node, format!("lan{}", self.changes)),
            14 => Fault::ChangeMac(node, self.new_mac()),
            15 if self.gateway_side.is_none()
                && !self.health.values().any(|of| matches!(of, Health::LogBlocked | Health::GossipBlocked)) =>
            {
                self.partition(bits)?
            }
            16 if self.loss == 0 => Fault::Lose(percent),
            // On a cluster, new controllers may be scheduled to nodes whose failure Kubernetes has not noticed, and stay there
            // for minutes.
            17 if healthy.len() == self.nodes.len() => Fault::RestartController,
            18 if self.has_second_network && rng.random() => Fault::UnplugSecond(node, away),
            18 => Fault::LoseAddress(node, away),
            19 if self.gateway_side.is_none() => Fault::FillLog(node),
            20 if self.gateway_side.is_none() => Fault::BlockGossip(node),
            21 if self.key_replaced.is_none_or(|at| self.faults - at >= FAULTS_PER_KEY) => {
                Fault::ReplaceKey(self.changes, away)
            }
            22 => Fault::ReorderFamilies(node),
            23 | 24 => Fault::Silence(node, Duration::from_millis(rng.random_range(1_000..=4_000))),
            _ => return None,
        })
    }

    /// A partition by the bits of `bits`; `None` if a side would be empty.
    fn partition(&self, bits: u64) -> Option<Fault> {
        let is_theirs = |index: usize| bits >> (index % 64) & 1 == 1;
        let part = |theirs: bool| -> BTreeSet<String> {
            let of_part = self.nodes.iter().enumerate().filter(|(index, _)| is_theirs(*index) == theirs);
            of_part.map(|(_, node)| node.clone()).collect()
        };
        let (ours, theirs) = (part(false), part(true));
        (!ours.is_empty() && !theirs.is_empty()).then_some(Fault::Partition(ours, theirs))
    }

    fn new_mac(&self) -> Mac {
        Mac([2, 0, 0, 0, 0xcc, self.changes])
    }

    /// Whether a node on the client's side can serve after the fault, and backends there work all the time.
    fn leaves_a_server(&self, fault: &Fault) -> bool {
        let mut after = self.clone();
        after.apply(fault);
        let healthy = |side: &Side| side.candidates.iter().any(|node| after.is(node, Health::Healthy));
        let serves = |model: &Self| model.sides().first().is_some_and(healthy);
        serves(&after) && !self.backends(fault).is_empty()
    }
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;

    use super::*;

    fn drawn(seed: u64, count: usize) -> (Model, Vec<Fault>) {
        let mut model = Model::new((1..=4).map(|number| format!("node-{number}")).collect());
        model.replaces_nodes = true;
        let mut rng = StdRng::seed_from_u64(seed);
        let faults = (0..count).map(|_| {
            let fault = model.draw(&mut rng, &BTreeSet::new());
            model.apply(&fault);
            assert!(!model.sides()[0].candidates.is_empty(), "{fault}");
            fault
        });
        let faults = faults.collect();
        (model, faults)
    }

    #[test]
    fn a_seed_draws_the_same_faults_and_another_one_others() {
        assert_eq!(drawn(7, 200).1, drawn(7, 200).1);
        assert_ne!(drawn(7, 200).1, drawn(8, 200).1);
    }

    #[test]
    fn every_kind_of_fault_is_drawn_and_repaired() {
        let (_, faults) = drawn(1, 2_000);
        let kinds: BTreeSet<&str> = faults.iter().map(Fault::kind).collect();
        assert_eq!(kinds.len(), 27, "{kinds:?}");
        for addresses in [Addresses::Old, Addresses::New] {
            assert!(faults.iter().any(|fault| matches!(fault, Fault::Replace(_, drawn) if *drawn == addresses)));
        }
    }

    #[test]
    fn backends_are_on_nodes_that_the_client_reaches_before_and_after() {
        let mut model = Model::new(["a", "b", "c"].map(str::to_owned).to_vec());
        let one = |name: &str| BTreeSet::from([name.to_owned()]);
        let partition = Fault::Partition(["a".to_owned(), "b".to_owned()].into(), one("c"));
        assert_eq!(model.backends(&partition), ["a", "b"]);
        model.apply(&partition);
        assert_eq!(model.backends(&Fault::Kill("a".to_owned())), ["b"]);
        assert!(model.leaves_a_server(&Fault::Kill("a".to_owned())));
        model.apply(&Fault::Stop("a".to_owned()));
        assert_eq!(model.backends(&Fault::Reunite), ["a", "b"], "a node without its speaker still serves pods");
        assert!(!model.leaves_a_server(&Fault::Cut("b".to_owned())));
        let sides = model.sides();
        assert_eq!((&sides[0].candidates, &sides[1].candidates), (&one("b"), &one("c")));
    }

    #[test]
    fn a_node_without_gossip_may_own_addresses_though_drained_and_is_never_the_last_one() {
        let mut model = Model::new(["a", "b"].map(str::to_owned).to_vec());
        model.apply(&Fault::BlockGossip("a".to_owned()));
        assert_eq!(model.sides()[0].candidates, BTreeSet::from(["a".to_owned(), "b".to_owned()]));
        assert!(!model.leaves_a_server(&Fault::Kill("b".to_owned())));
        assert!(!model.leaves_a_server(&Fault::FillLog("b".to_owned())));
        assert_eq!(model.repairs(), [Fault::Heal("a".to_owned())]);
        assert!(model.leaves_a_server(&Fault::Drain("a".to_owned())));
        model.apply(&Fault::Drain("a".to_owned()));
        assert_eq!(model.sides()[0].candidates, BTreeSet::from(["a".to_owned(), "b".to_owned()]));
    }

    #[test]
    fn the_gossip_key_is_not_replaced_again_while_the_one_before_may_be_in_use() {
        let (_, faults) = drawn(1, 2_000);
        let keys = faults.iter().enumerate().filter(|(_, fault)| matches!(fault, Fault::ReplaceKey(..)));
        let places: Vec<usize> = keys.map(|(place, _)| place).collect();
        assert!(places.len() > 1 && places.windows(2).all(|two| two[1] - two[0] >= FAULTS_PER_KEY), "{places:?}");
    }

    #[test]
    fn drained_nodes_serve_only_where_no_other_node_can() {
        let mut model = Model::new(["a", "b"].map(str::to_owned).to_vec());
        model.apply(&Fault::Drain("a".to_owned()));
        assert_eq!(model.sides()[0].candidates, BTreeSet::from(["b".to_owned()]));
        model.apply(&Fault::Pause("b".to_owned()));
        assert_eq!(model.sides()[0].candidates, BTreeSet::from(["a".to_owned()]));
    }
}
