//! The stand-in for kube-proxy: on every node, nftables rules that lead an address of a load balancer to its endpoints.
//!
//! Level-triggered: at every change of services and endpoints it reads all of them, works out every node's rules, and
//! loads those that differ.

mod objects;
mod rules;
mod watch;

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::sync::watch::{Receiver, Sender};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

pub(super) use self::objects::Objects;
pub(super) use self::watch::Source;
use self::watch::SourceWatch;
use super::command::Runner;
use super::events::Events;
use crate::error::{Error, chain};
use crate::layout::Layout;
use crate::protocol::{Event, ServiceState};

/// Capacity of the change channel: one pending signal covers any number of changes.
const CHANGES: usize = 1;
/// Time for which changes are batched before rules are loaded. kube-proxy takes up to a second (`minSyncPeriod`); here all
/// nodes share one machine, and loading one node's rules must not delay another node's announcements.
const GATHER: Duration = Duration::from_millis(20);
/// Time until the second check after a change. A folder that is made and filled at once is filled before its watch exists.
const RECHECK: Duration = Duration::from_millis(100);
/// Pause before the next attempt after rules could not be loaded: the node was just killed, and `nft` on it.
const RETRY: Duration = Duration::from_secs(1);

/// The rules of the nodes; locked while rules are being loaded.
pub(super) type LoadedRules = Arc<tokio::sync::Mutex<NodeRules>>;

/// The rules of the nodes.
#[derive(Debug, Default)]
pub(super) struct NodeRules {
    /// The newest rules, by node.
    pub(super) rules: BTreeMap<String, String>,
    /// The nodes that do not load them, because of a defect.
    pub(super) frozen: BTreeSet<String>,
}

/// Keeps the rules of all nodes.
pub(super) struct Proxy {
    runner: Runner,
    events: Arc<Events>,
    layout: Layout,
    source: Source,
    /// The objects read last, shared with requests for the lab's state.
    latest: Arc<Mutex<Objects>>,
    loaded: LoadedRules,
    /// Objects from which the loaded rules of all nodes were made.
    applied: Sender<Objects>,
}

impl Proxy {
    pub(super) fn new(
        runner: Runner,
        events: Arc<Events>,
        layout: Layout,
        source: Source,
        latest: Arc<Mutex<Objects>>,
    ) -> Self {
        Self { runner, events, layout, source, latest, loaded: Arc::default(), applied: Sender::default() }
    }

    /// Objects from which the rules of all nodes were made; changes when they are loaded.
    pub(super) fn applied(&self) -> Receiver<Objects> {
        self.applied.subscribe()
    }

    /// The loaded rules, which a node that boots needs again.
    pub(super) fn loaded(&self) -> LoadedRules {
        Arc::clone(&self.loaded)
    }

    /// Follows the source until it is dropped. Cancel-safe in the only way that matters here: a node's rules are
    /// loaded as a whole or not at all.
    pub(super) async fn run(mut self) -> Result<Infallible, Error> {
        let (change, mut changes) = mpsc::channel(CHANGES);
        let watched = SourceWatch::open(&self.source, change).await?;
        let mut recheck = Some(RECHECK);
        loop {
            let complete = self.converge(&watched).await;
            let changed = match recheck {
                Some(soon) => timeout(soon, changes.recv()).await.is_ok(),
                None => changes.recv().await.is_some(),
            };
            if changed {
                sleep(GATHER).await;
            }
            recheck = match (changed, complete) {
                (true, _) => Some(RECHECK),
                (false, true) => None,
                (false, false) => Some(RETRY),
            };
        }
    }

    /// Loads the rules that follow from the source on every node; returns whether that worked everywhere.
    async fn converge(&mut self, source: &SourceWatch) -> bool {
        let objects = match source.objects() {
            Ok(objects) => objects,
            Err(error) => {
                self.warn(format!("services and endpoints cannot be read: {error}")).await;
                return false;
            }
        };
        let before = std::mem::replace(&mut *self.latest.lock(), objects.clone());
        self.report_differences(&before, &objects).await;

        let mut loaded = self.loaded.lock().await;
        let mut loads = JoinSet::new();
        for node in self.layout.nodes() {
            let rules = rules::rules(&node.name, &objects);
            if loaded.frozen.contains(&node.name) {
                loaded.rules.insert(node.name.clone(), rules);
            } else if loaded.rules.get(&node.name) != Some(&rules) {
                let (runner, name) = (self.runner.clone(), node.name.clone());
                loads.spawn(async move {
                    let result = runner.nft(&name, &rules).await;
                    (name, rules, result)
                });
            }
        }
        let mut complete = true;
        while let Some(Ok((name, rules, result))) = loads.join_next().await {
            match result {
                Ok(()) => drop(loaded.rules.insert(name, rules)),
                Err(error) => {
                    complete = false;
                    self.warn_of(&name, &error).await;
                }
            }
        }
        if complete {
            self.applied.send_replace(objects);
        }
        complete
    }

    /// Emits events for changed addresses and for newly unreadable objects.
    async fn report_differences(&self, before: &Objects, now: &Objects) {
        for problem in now.problems.difference(&before.problems) {
            self.warn(problem.clone()).await;
        }
        let keys: BTreeSet<&String> = before.services.keys().chain(now.services.keys()).collect();
        for key in keys {
            let addresses = |objects: &Objects| objects.services.get(key).map_or_default(|s| s.addresses.clone());
            let (old, new) = (addresses(before), addresses(now));
            if old != new {
                self.events.emit(Event::Addresses { service: key.clone(), addresses: new }).await;
            }
        }
    }

    async fn warn(&self, text: String) {
        self.events.emit(Event::Warning { text }).await;
    }

    async fn warn_of(&self, node: &str, error: &Error) {
        self.warn(format!("the proxy rules of {node} were not loaded: {}", chain(error))).await;
    }
}

/// Whether the endpoints of the Service `name` are exactly on `nodes`; true if the Service does not exist.
pub(super) fn endpoints_are_on(objects: &Objects, name: &str, nodes: &BTreeSet<String>) -> bool {
    objects.services.get(name).is_none_or(|service| {
        service.ports.iter().all(|port| {
            let there: BTreeSet<String> = port.endpoints.iter().filter_map(|endpoint| endpoint.node.clone()).collect();
            there == *nodes
        })
    })
}

/// The services for display.
pub(super) fn service_states(objects: &Objects) -> Vec<ServiceState> {
    let states = objects.services.iter().map(|(name, service)| {
        let endpoints: BTreeSet<_> =
            service.ports.iter().flat_map(|port| port.endpoints.iter().map(|endpoint| endpoint.address)).collect();
        ServiceState {
            name: name.clone(),
            addresses: service.addresses.clone(),
            ports: service.ports.iter().map(|port| port.number).collect(),
            endpoints: endpoints.into_iter().collect(),
        }
    });
    states.collect()
}
