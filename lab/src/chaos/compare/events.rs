//! The events, the clusters on which each tells something, and random series of them.

use std::fmt;
use std::time::Duration;

use rand::SeedableRng as _;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;

use super::site::{Role, Site};
use super::verdict::Price;
use crate::chaos::{Addresses, Fault};
use crate::clock;
use crate::error::Error;

use Role::{Owner, Second, Third};

/// The default number of series. Consecutive seeds take the [`USUAL`] clusters in turn.
pub(super) const SERIES: u64 = 4;
/// The number of events in a series.
const SERIES_LENGTH: usize = 4;
/// The time for which a crashed node is off. Both products have noticed the crash by then, also with BGP.
const OFF: u64 = 12;

const THREE: Cluster = Cluster { nodes: 3, keeps_connections: true };
const TWO: Cluster = Cluster { nodes: 2, keeps_connections: true };
const THREE_UNKEPT: Cluster = Cluster { nodes: 3, keeps_connections: false };
const TWO_UNKEPT: Cluster = Cluster { nodes: 2, keeps_connections: false };
const USUAL: [Cluster; 4] = [THREE, TWO, THREE_UNKEPT, TWO_UNKEPT];
/// A majority stays when two of these nodes go.
const FIVE: Cluster = Cluster { nodes: 5, keeps_connections: true };

/// A kind of cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Cluster {
    pub(super) nodes: u8,
    /// The value `speaker.keepConnections`. Without it, moves end connections as with IPVS or Cilium.
    pub(super) keeps_connections: bool,
}

/// Something that happens to a site, including its repair.
#[derive(Debug, Clone, Copy)]
pub(super) struct Event {
    pub(super) name: &'static str,
    clusters: &'static [Cluster],
    pub(super) script: fn(&Site<'_>) -> Result<(), Error>,
    /// The nodes that have pods; empty: all.
    pub(super) pods: &'static [Role],
    /// The nodes that are silent for 10 s or more, while another one has a pod.
    pub(super) silent: &'static [Role],
    pub(super) prices: &'static [Price],
    pub(super) effect: Effect,
    /// Whether a race decides if the router hashes flows anew: that of a keepalive with the hold time, or that of sessions which all
    /// return at about the same time.
    pub(super) has_bgp_race: bool,
    /// Whether the client keeps its ARP entries, as a router does.
    pub(super) has_router_client: bool,
    /// Whether the event is too long for a series.
    is_long: bool,
}

/// What an event does to the clients whatever the product is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Effect {
    /// All nodes keep forwarding.
    None,
    /// New connections to the owner fail. If MetalLB loses none, the event has not happened.
    OwnerFails,
    /// Another node fails, which after earlier events may be a former owner.
    OtherFails,
}

/// One event, or a series, on one cluster.
#[derive(Debug, Clone)]
pub(super) struct Scenario {
    pub(super) name: String,
    pub(super) cluster: Cluster,
    pub(super) events: Vec<Event>,
}

const EVENTS: &[Event] = &[
    // Speakers stall, while their kernels serve.
    Event::new("stall", &[THREE, THREE_UNKEPT], |site| site.inject(&Fault::Stall(site.node(Owner), millis(600)))),
    Event::new("stall-1s", &[TWO, TWO_UNKEPT], |site| site.inject(&Fault::Stall(site.node(Owner), millis(1_000)))),
    Event::new("stall-of-all", &[THREE, THREE_UNKEPT], |site| site.stall_all(millis(1_000))),
    // Maintenance.
    Event::new("cordon", &[THREE, THREE_UNKEPT], cordon),
    Event::new("drain", &[TWO], drain),
    Event::new("update", &[THREE, TWO_UNKEPT], update),
    Event::new("withdrawal", &[THREE], withdrawal),
    Event::new("replaced", &[THREE], |site| replace(site, Addresses::Old)).with(Effect::OwnerFails),
    Event::new("replaced-elsewhere", &[TWO], |site| replace(site, Addresses::New)).with(Effect::OwnerFails),
    // The owner fails.
    Event::new("silent-2s", &[THREE, TWO_UNKEPT], |site| silence(site, Owner, 2_000)).with(Effect::OwnerFails),
    Event::new("silent-4s", &[THREE], |site| silence(site, Owner, 4_000)).with(Effect::OwnerFails).bgp_race(),
    Event::new("pause-8s", &[THREE], pause).with(Effect::OwnerFails),
    Event::new("bursts", &[TWO], |site| bursts(site, Owner)).with(Effect::OwnerFails),
    Event::new("crash", &[THREE, TWO, THREE_UNKEPT], |site| crash(site, Owner)).with(Effect::OwnerFails),
    Event::new("api-server-lost", &[THREE_UNKEPT], |site| site.without_api_server(Owner, seconds(15))),
    Event::new("proxy-stuck", &[THREE_UNKEPT], stuck_proxy).pods(&[Second]).paying(&[Price::Proof]),
    Event::new("conntrack-full", &[THREE], |site| site.fill_conntrack(Owner, 45)).with(Effect::OwnerFails).long(),
    // Another node fails.
    Event::new("former-owner-crash", &[THREE], |site| former_owner(site, crash))
        .pods(&[Second, Third])
        .paying(&[Price::FormerOwnerCrash]),
    Event::new("former-owner-reboot", &[THREE], |site| former_owner(site, reboot))
        .pods(&[Second, Third])
        .paying(&[Price::FormerOwnerReboot]),
    Event::new("other-crash", &[THREE], |site| crash(site, Third)).pods(&[Owner, Second]).with(Effect::OtherFails),
    Event::new("other-reboot", &[THREE], |site| reboot(site, Third)).pods(&[Owner, Second]).with(Effect::OtherFails),
    Event::new("other-bursts", &[THREE, TWO], |site| bursts(site, Second)).with(Effect::OtherFails),
    Event::new("other-silent-20s", &[THREE], |site| silence(site, Second, 20_000)).silent(&[Second]),
    Event::new("two-cut-off", &[THREE], |site| site.cut_off(&[Second, Third], seconds(20))).silent(&[Second, Third]),
    Event::new("rack-off", &[FIVE], |site| site.cut_off(&[Second, Third], seconds(15)))
        .pods(&[Second, Third])
        .with(Effect::OwnerFails),
    // The whole site fails.
    Event::new("switch-off-20s", &[THREE, TWO, TWO_UNKEPT], |site| site.switch_off(seconds(20)))
        .with(Effect::OwnerFails)
        .bgp_race(),
    Event::new("switch-off-80s", &[THREE], |site| site.switch_off_beside_api_server(Owner))
        .with(Effect::OwnerFails)
        .bgp_race()
        .long(),
    Event::new("switch-off-80s-other", &[THREE], |site| site.switch_off_beside_api_server(Second))
        .with(Effect::OwnerFails)
        .bgp_race()
        .long(),
    Event::new("late-port", &[THREE], |site| site.spanning_tree(&[]))
        .with(Effect::OwnerFails)
        .bgp_race()
        .router_client(),
    Event::new("spanning-tree", &[THREE], |site| site.spanning_tree(&["client"])).with(Effect::OwnerFails).bgp_race(),
    Event::new("power-cut", &[THREE], |site| site.cut_power(seconds(OFF))).with(Effect::OwnerFails),
    Event::new("network-restart", &[THREE], |site| site.restart_networking(seconds(2)))
        .with(Effect::OwnerFails)
        .bgp_race(),
];

impl Event {
    const fn new(name: &'static str, clusters: &'static [Cluster], script: fn(&Site<'_>) -> Result<(), Error>) -> Self {
        let effect = Effect::None;
        Self {
            name,
            clusters,
            script,
            pods: &[],
            silent: &[],
            prices: &[],
            effect,
            has_bgp_race: false,
            has_router_client: false,
            is_long: false,
        }
    }

    const fn with(self, effect: Effect) -> Self {
        Self { effect, ..self }
    }

    const fn pods(self, pods: &'static [Role]) -> Self {
        Self { pods, ..self }
    }

    const fn paying(self, prices: &'static [Price]) -> Self {
        Self { prices, ..self }
    }

    const fn silent(self, silent: &'static [Role]) -> Self {
        Self { silent, prices: &[Price::SilentPod], effect: Effect::OtherFails, ..self }
    }

    const fn bgp_race(self) -> Self {
        Self { has_bgp_race: true, ..self }
    }

    const fn router_client(self) -> Self {
        Self { has_router_client: true, ..self }
    }

    const fn long(self) -> Self {
        Self { is_long: true, ..self }
    }
}

impl Scenario {
    /// The prices that the event with this index may cost.
    pub(super) fn prices(&self, index: usize) -> Vec<Price> {
        let Some(event) = self.events.get(index) else { return Vec::new() };
        let mut prices = event.prices.to_vec();
        if index > 0 && event.effect == Effect::OtherFails {
            prices.push(Price::FormerOwnerCrash);
        }
        prices
    }

    /// A rough measure of the scenario's duration.
    pub(super) fn length(&self) -> usize {
        self.events.iter().map(|event| if event.is_long { 3 } else { 1 }).sum()
    }
}

impl fmt::Display for Cluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.nodes, if self.keeps_connections { "" } else { "-unkept" })
    }
}

/// The fixed scenarios with these names, or those of the events with these names; all, without a name.
pub(super) fn fixed(names: &[String]) -> Result<Vec<Scenario>, Error> {
    let mut all = Vec::new();
    for event in EVENTS {
        for &cluster in event.clusters {
            all.push(Scenario { name: format!("{}/{cluster}", event.name), cluster, events: vec![*event] });
        }
    }

    let selects =
        |name: &str, scenario: &Scenario| scenario.name == name || scenario.name.split('/').next() == Some(name);
    for name in names {
        if name != "none" && !all.iter().any(|scenario| selects(name, scenario)) {
            let known: Vec<&str> = all.iter().map(|scenario| scenario.name.as_str()).collect();
            return Err(Error::Refused {
                reason: format!("there is no event {name}: choose from {}", known.join(", ")),
            });
        }
    }
    all.retain(|scenario| names.is_empty() || names.iter().any(|name| selects(name, scenario)));
    Ok(all)
}

/// The series of a seed.
pub(super) fn series(seed: u64) -> Scenario {
    let cluster = USUAL.get(usize::try_from(seed % SERIES).unwrap_or_default()).copied().unwrap_or(THREE);
    let mut candidates = EVENTS.to_vec();
    candidates.retain(|event| {
        !event.is_long && !event.has_router_client && event.clusters.iter().any(|own| own.nodes <= cluster.nodes)
    });

    let mut rng = StdRng::seed_from_u64(seed);
    let events = (0..SERIES_LENGTH).filter_map(|_| candidates.choose(&mut rng).copied()).collect();
    Scenario { name: format!("seed-{seed}/{cluster}"), cluster, events }
}

const fn millis(count: u64) -> Duration {
    Duration::from_millis(count)
}

const fn seconds(count: u64) -> Duration {
    Duration::from_secs(count)
}

fn silence(site: &Site<'_>, role: Role, milliseconds: u64) -> Result<(), Error> {
    site.inject(&Fault::Silence(site.node(role), millis(milliseconds)))
}

fn bursts(site: &Site<'_>, role: Role) -> Result<(), Error> {
    for milliseconds in [300, 1_500, 600, 1_200, 900] {
        silence(site, role, milliseconds)?;
        clock::pause(seconds(2));
    }
    Ok(())
}

/// The owner pauses with its kernel, as a virtual machine does.
fn pause(site: &Site<'_>) -> Result<(), Error> {
    let owner = site.node(Owner);
    site.inject(&Fault::Cut(owner.clone()))?;
    site.inject(&Fault::Pause(owner))?;
    site.heal_after(Owner, seconds(8))
}

fn crash(site: &Site<'_>, role: Role) -> Result<(), Error> {
    site.inject(&Fault::Kill(site.node(role)))?;
    site.heal_after(role, seconds(OFF))
}

/// The speaker is shut down, and the machine follows.
fn reboot(site: &Site<'_>, role: Role) -> Result<(), Error> {
    site.inject(&Fault::Stop(site.node(role)))?;
    clock::pause(seconds(2));
    crash(site, role)
}

fn cordon(site: &Site<'_>) -> Result<(), Error> {
    site.kubectl(&["cordon", &site.node_name(Owner)?])?;
    clock::pause(seconds(8));
    site.kubectl(&["uncordon", &site.node_name(Owner)?])
}

fn drain(site: &Site<'_>) -> Result<(), Error> {
    site.inject(&Fault::Drain(site.node(Owner)))?;
    clock::pause(seconds(8));
    site.inject(&Fault::Undrain(site.node(Owner)))
}

/// The speakers restart in turn. Both products get the same times, since they differ in when they call themselves ready.
fn update(site: &Site<'_>) -> Result<(), Error> {
    for node in site.nodes() {
        site.inject(&Fault::Stop(node.clone()))?;
        clock::pause(seconds(1));
        site.inject(&Fault::Heal(node.clone()))?;
        clock::pause(seconds(6));
    }
    Ok(())
}

/// The owner gives up all addresses and routes, and then joins again.
fn withdrawal(site: &Site<'_>) -> Result<(), Error> {
    site.while_excluded(Owner, || Ok(()))
}

fn former_owner(site: &Site<'_>, failure: fn(&Site<'_>, Role) -> Result<(), Error>) -> Result<(), Error> {
    site.while_excluded(Owner, || failure(site, Owner))
}

/// The owner is shut down, and a node with a new name takes its place.
fn replace(site: &Site<'_>, addresses: Addresses) -> Result<(), Error> {
    site.inject(&Fault::Stop(site.node(Owner)))?;
    site.inject(&Fault::Kill(site.node(Owner)))?;
    clock::pause(seconds(5));
    site.replace(Owner, addresses)
}

/// The owner's kube-proxy misses a new pod, while the old one still serves its sessions.
fn stuck_proxy(site: &Site<'_>) -> Result<(), Error> {
    site.freeze_proxy(Owner)?;
    site.serve_from(&[Third])?;
    site.heal_after(Owner, seconds(15))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(scenario: &Scenario) -> Vec<&'static str> {
        scenario.events.iter().map(|event| event.name).collect()
    }

    #[test]
    fn a_name_selects_an_event_on_all_of_its_clusters_or_on_one() {
        let selected = fixed(&["stall".to_owned(), "cordon/3-unkept".to_owned()]).unwrap();
        let selected: Vec<&str> = selected.iter().map(|scenario| scenario.name.as_str()).collect();
        assert_eq!(selected, ["stall/3", "stall/3-unkept", "cordon/3-unkept"]);
        assert!(fixed(&["none".to_owned()]).unwrap().is_empty());
        assert!(fixed(&["stal".to_owned()]).is_err());
    }

    #[test]
    fn a_seed_repeats_its_series_and_the_default_series_cover_all_usual_clusters() {
        assert_eq!(names(&series(7)), names(&series(7)));
        assert_ne!(names(&series(7)), names(&series(11)));
        for cluster in USUAL {
            assert!((7..7 + SERIES).any(|seed| series(seed).cluster == cluster), "{cluster}");
        }
    }

    #[test]
    fn only_a_later_event_of_a_series_may_hit_a_former_owner() {
        let event = *EVENTS.iter().find(|event| event.name == "other-crash").unwrap();
        let scenario = Scenario { name: String::new(), cluster: THREE, events: vec![event, event, EVENTS[0]] };
        assert_eq!([0, 1, 2].map(|index| scenario.prices(index)), [vec![], vec![Price::FormerOwnerCrash], vec![]]);
    }
}
