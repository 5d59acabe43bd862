//! The connections to dead pods that are reset. A reset is final, so it waits until the client has something to gain.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::{Duration, Instant};

use ferrolb_gossip::NodeName;
use ferrolb_source::{Choices, Endpoint, Family, ObjectKey};

use super::outage::Outage;

/// The address that a client sends to (`None`: any), and the endpoint that kube-proxy has chosen.
pub(super) type Choice = (Option<IpAddr>, IpAddr);

/// The clients that are reset, in ascending order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Clients {
    /// Those that send. The others do not notice an outage that ends in time.
    Sending,
    /// Idle clients too.
    All,
}

/// A Service with endpoints on nodes that have an outage.
pub(super) struct AffectedService<'a> {
    pub(super) key: &'a ObjectKey,
    pub(super) endpoints: &'a [Endpoint],
    /// Those that this node's kube-proxy chooses among.
    pub(super) choices: Choices<'a>,
    /// Those on such nodes, including the ones that have left the slices since.
    pub(super) dead: &'a BTreeMap<IpAddr, NodeName>,
    pub(super) has_session_affinity: bool,
}

/// For each dead endpoint of a Service, the time at which kube-proxy will have had a living one to choose for long enough.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct ResetTimers {
    due: BTreeMap<ObjectKey, BTreeMap<IpAddr, Instant>>,
}

impl ResetTimers {
    /// Continues the timers of a Service that ran `before`, and starts the others to end at `due`. A timer is lost with the living endpoint.
    pub(super) fn follow(&mut self, before: &Self, service: &AffectedService<'_>, due: Instant) {
        let running = before.due.get(service.key);
        let served = [Family::V4, Family::V6].map(|family| service.has_living_choice(family).then_some(family));
        let usable = service.usable();

        let mut timers = BTreeMap::new();
        for &endpoint in service.dead.keys() {
            // kube-proxy sends a client back to its pod for as long as that is in the slices.
            let is_bound = service.has_session_affinity && usable.contains(&endpoint);
            if served.contains(&Some(Family::of(endpoint))) && !is_bound {
                timers.insert(endpoint, running.and_then(|timers| timers.get(&endpoint)).copied().unwrap_or(due));
            }
        }
        self.due.insert(service.key.clone(), timers);
    }

    /// The clients of each endpoint of a Service that are reset now.
    pub(super) fn clients(
        &self,
        now: Instant,
        service: &AffectedService<'_>,
        outages: &BTreeMap<NodeName, Outage>,
    ) -> BTreeMap<IpAddr, Clients> {
        let usable = service.usable();
        let mut resets = BTreeMap::new();
        for (&endpoint, _) in self.due.get(service.key).into_iter().flatten().filter(|(_, due)| **due <= now) {
            let clients = match service.dead.get(&endpoint).and_then(|node| outages.get(node)) {
                Some(Outage::Abandoned) if usable.contains(&endpoint) => Clients::Sending,
                Some(Outage::Abandoned | Outage::GivenUp) => Clients::All,
                Some(
                    Outage::Suspected
                    | Outage::Silent
                    | Outage::Booting
                    | Outage::Lossy
                    | Outage::Sick(_)
                    | Outage::Unrouted(_),
                )
                | None => continue,
            };
            resets.insert(endpoint, clients);
        }
        resets
    }

    /// The end of the next timer that still runs.
    pub(super) fn next_deadline(&self, now: Instant) -> Option<Instant> {
        self.due.values().flat_map(BTreeMap::values).copied().filter(|due| now < *due).min()
    }
}

impl AffectedService<'_> {
    fn usable(&self) -> BTreeSet<IpAddr> {
        self.endpoints.iter().filter(|endpoint| endpoint.usable).filter_map(|endpoint| endpoint.address).collect()
    }

    /// Whether kube-proxy can choose a living endpoint for every port.
    fn has_living_choice(&self, family: Family) -> bool {
        let is_living =
            |endpoint: &&Endpoint| endpoint.address.is_some_and(|address| !self.dead.contains_key(&address));
        let mut ports = self.choices.iter().filter(|((of_port, _), _)| *of_port == family).peekable();
        ports.peek().is_some() && ports.all(|(_, choices)| choices.iter().any(is_living))
    }
}

/// The default of `--reset-after`.
const RESET_AFTER: Duration = Duration::from_secs(10);

/// The time for which a pod must be dead, and another one living, before a client is reset; `None`: never.
pub(crate) fn reset_after(seconds: Option<u64>) -> Option<Duration> {
    match seconds {
        None => Some(RESET_AFTER),
        Some(0) => None,
        Some(seconds) => Some(Duration::from_secs(seconds)),
    }
}
