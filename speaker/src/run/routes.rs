//! Installs routes in the kernel: the node's static routes, and those that BGP has learned. The thread runs only where routes are
//! distributed. Its end removes no route: the kernel forwards while a speaker restarts.

use std::collections::{BTreeMap, HashMap};
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ferrolb_bgp::driver::RibHandle;
use ferrolb_bgp::rib::{LearnedRoute, WeightedNextHop};
use ferrolb_fib::driver::{BIRD, Fib, KernelRoutes, LoopPrevention, PROTOCOL};
use ferrolb_fib::links::Links;
use ferrolb_fib::routes::{NextHop, Route, RouteCounts};
use ipnet::IpNet;
use tokio::sync::{mpsc, oneshot, watch};

use super::{now, sleep_until};
use crate::node::OwnRoutes;
use crate::plan::calico::{IPIP_INTERFACE, InstallRules, Tunnel};
use crate::plan::{ROUTE_METRIC, StaticRoute};

/// Learned routes that are installed between two checks for other work.
const SLICE: usize = 1000;
/// Shortest interval between two comparisons of the kernel's routes with the desired ones.
const REPAIR_EVERY: Duration = Duration::from_secs(5);
/// Ratio of that interval to the time that a comparison takes, where there are many routes.
const REPAIR_SHARE: u32 = 500;
/// Pause after a failure of netlink.
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// Time after which stale routes are removed, even if a peer has not sent End-of-RIB.
const SWEEP_AFTER: Duration = Duration::from_secs(120);
/// Requests that may wait for the thread.
const REQUESTS: usize = 4;

/// The routes to install.
#[derive(Debug, Clone)]
pub(super) struct RouteSpec {
    /// The static routes of this node, and the rules for learned ones.
    pub(super) own: OwnRoutes,
    /// The source of learned routes; `None` without BGP peers.
    pub(super) rib: Option<Arc<RibHandle>>,
}

// === impl RouteSpec ===

impl RouteSpec {
    /// Marks every learned route as changed.
    fn mark_all_changed(&self) {
        if let Some(rib) = &self.rib {
            rib.mark_all_changed();
        }
    }
}

/// A request for a copy of the installed routes. The answer is `None` while this speaker installs none.
type Request = oneshot::Sender<Option<Fib>>;

/// A handle of the thread that installs routes.
#[derive(Debug)]
pub(super) struct Routes {
    desired: watch::Sender<RouteSpec>,
    counts: watch::Receiver<RouteCounts>,
    requests: mpsc::Sender<Request>,
}

// === impl Routes ===

impl Routes {
    /// Starts the thread with the desired routes: without them it would remove the routes of an earlier process.
    ///
    /// # Errors
    /// The thread cannot be created.
    pub(super) fn spawn(links: watch::Receiver<Arc<Links>>, desired: RouteSpec) -> io::Result<Self> {
        let (desired, mut desired_rx) = watch::channel(desired);
        desired_rx.mark_changed();
        let (requests, requests_rx) = mpsc::channel(REQUESTS);
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build()?;
        let installer = Installer::new(desired_rx, links, requests_rx);
        let counts = installer.counts.subscribe();
        std::thread::Builder::new().name("routes".to_owned()).spawn(move || runtime.block_on(installer.run()))?;
        Ok(Self { desired, counts, requests })
    }

    /// Sets the desired routes.
    pub(super) fn set(&self, desired: RouteSpec) {
        self.desired.send_if_modified(|before| {
            let same_rib = match (&before.rib, &desired.rib) {
                (None, None) => true,
                (Some(before), Some(now)) => Arc::ptr_eq(before, now),
                (None, Some(_)) | (Some(_), None) => false,
            };
            let same = same_rib && before.own == desired.own;
            *before = desired;
            !same
        });
    }

    /// Ends the thread. The kernel keeps all routes.
    pub(super) async fn end(self) {
        let Self { desired, mut counts, .. } = self;
        drop(desired);
        while counts.changed().await.is_ok() {}
    }

    /// Numbers of the routes.
    pub(super) fn counts(&self) -> RouteCounts {
        *self.counts.borrow()
    }

    /// A copy of the installed routes; `None` while this speaker installs none.
    pub(super) fn fib(&self) -> impl Future<Output = Option<Fib>> + Send + use<> {
        let requests = self.requests.clone();
        async move {
            let (reply, fib) = oneshot::channel();
            requests.send(reply).await.ok()?;
            fib.await.ok()?
        }
    }
}

/// The numbers of the routes, once they have changed; waits for ever where none are installed.
pub(super) async fn changed(routes: &mut Option<Routes>) -> RouteCounts {
    if let Some(Routes { counts, .. }) = routes
        && counts.changed().await.is_ok()
    {
        return *counts.borrow_and_update();
    }
    std::future::pending().await
}

/// The state of the thread that installs routes.
struct Installer {
    /// The writer of the main table; `None` while no routes are installed, and after a failure.
    kernel: Option<KernelRoutes>,
    /// The writer of the table against loops; `None` until its routes are read.
    loop_prevention: Option<LoopPrevention>,
    desired: watch::Receiver<RouteSpec>,
    /// The static routes that were installed last.
    static_routes: Arc<BTreeMap<IpNet, StaticRoute>>,
    install_rules: Option<Arc<InstallRules>>,
    links: watch::Receiver<Arc<Links>>,
    requests: mpsc::Receiver<Request>,
    /// The directly connected next hop for each BGP next hop; `None`: unreachable.
    resolved: HashMap<IpAddr, Option<NextHop>>,
    /// Index of the IP-in-IP device that the installed routes lead through; `None` until Calico's agent has made the device.
    ipip_interface: Option<u32>,
    counts: watch::Sender<RouteCounts>,
    /// Time of the next comparison with the kernel's routes, or of the retry after a failure; `None` while no routes are installed.
    repair_at: Option<Instant>,
    /// Time at which stale routes are removed; `None` afterwards.
    sweep_at: Option<Instant>,
}

// === impl Installer ===

impl Installer {
    fn new(
        desired: watch::Receiver<RouteSpec>,
        links: watch::Receiver<Arc<Links>>,
        requests: mpsc::Receiver<Request>,
    ) -> Self {
        Self {
            kernel: None,
            loop_prevention: None,
            desired,
            static_routes: Arc::default(),
            install_rules: None,
            links,
            requests,
            resolved: HashMap::new(),
            ipip_interface: None,
            counts: watch::Sender::default(),
            repair_at: None,
            sweep_at: Some(now() + SWEEP_AFTER),
        }
    }

    /// Runs until the speaker drops its handle.
    async fn run(mut self) {
        while let Some(repair) = self.next_work().await {
            let began = now();
            if let Err(error) = self.install(repair) {
                tracing::error!(
                    error = &error as &dyn std::error::Error,
                    "routes cannot be installed; they are tried again"
                );
                // The kernel's state is unknown now.
                (self.kernel, self.loop_prevention) = (None, None);
                self.repair_at = Some(now() + RETRY_AFTER);
            } else if self.kernel.is_none() {
                self.repair_at = None;
            } else if repair || self.repair_at.is_none() {
                let took = if repair { now().saturating_duration_since(began) } else { Duration::ZERO };
                self.repair_at = Some(now() + REPAIR_EVERY.max(took * REPAIR_SHARE));
            }
        }
    }

    /// Answers requests until routes have to be installed. Returns whether the kernel's routes are to be compared with the desired ones,
    /// too; `None`: the speaker has dropped its handle.
    async fn next_work(&mut self) -> Option<bool> {
        let rib = self.desired.borrow().rib.clone();
        // Otherwise the routes are BIRD's or the last attempt failed. Changed routes stay marked then, and would wake the thread at once.
        let installs = self.kernel.is_some();
        loop {
            let learned = async {
                match &rib {
                    Some(rib) => rib.changed().await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                biased;
                changed = self.desired.changed() => return changed.is_ok().then_some(false),
                Ok(()) = self.links.changed(), if installs => return Some(true),
                () = sleep_until(self.repair_at), if self.repair_at.is_some() => return Some(true),
                () = sleep_until(self.sweep_at), if installs && self.sweep_at.is_some() => return Some(false),
                Some(reply) = self.requests.recv() => drop(reply.send(self.kernel.as_ref().map(|kernel| kernel.fib().clone()))),
                () = learned, if installs => return Some(false),
            }
        }
    }

    /// Reconciles the kernel's routes with the desired ones.
    fn install(&mut self, repair: bool) -> io::Result<()> {
        let desired = self.desired.borrow_and_update().clone();
        let mut kernel = match self.kernel.take() {
            Some(kernel) => kernel,
            None => self.open(&desired)?,
        };
        let Some(static_routes) = &desired.own.static_routes else {
            self.prevent_loops(None)?;
            return self.leave(kernel, desired.own.of_bird);
        };
        if repair {
            self.links.mark_unchanged();
            if self.resolve_again(&mut kernel)? {
                self.install_static(&mut kernel, static_routes, &desired)?;
                desired.mark_all_changed();
            }
            let differ = kernel.repair()?;
            if differ > 0 {
                tracing::info!(routes = differ, "routes of the kernel differed, and were written again");
            }
        }
        let ipip_interface = self.links.borrow().by_name(IPIP_INTERFACE).map(|link| link.index);
        if self.ipip_interface != ipip_interface {
            self.ipip_interface = ipip_interface;
            desired.mark_all_changed();
        }
        let other_rules = self.install_rules != desired.own.install_rules;
        if other_rules {
            self.install_rules.clone_from(&desired.own.install_rules);
            desired.mark_all_changed();
        }
        if repair || other_rules || self.loop_prevention.is_none() {
            self.prevent_loops(desired.own.install_rules.as_deref())?;
        }
        if self.static_routes != *static_routes {
            self.install_static(&mut kernel, static_routes, &desired)?;
        }
        let complete = match &desired.rib {
            Some(rib) => self.install_learned(&mut kernel, rib)?,
            None => true,
        };
        if complete && self.sweep_at.is_some_and(|at| desired.own.complete || at <= now()) {
            self.sweep_at = None;
            let removed = kernel.sweep()?;
            if removed > 0 {
                tracing::info!(removed, "removed stale routes that no peer advertises any more");
            }
        }
        self.publish(kernel);
        Ok(())
    }

    /// Installs the learned routes that have changed. Returns `false` if some are left, because other routes are desired by now.
    fn install_learned(&mut self, kernel: &mut KernelRoutes, rib: &RibHandle) -> io::Result<bool> {
        let (rules, own) = (self.install_rules.clone(), Arc::clone(&self.static_routes));
        loop {
            let routes = rib.take(SLICE);
            let put_back = || rib.mark_changed(routes.iter().map(|route| route.prefix));
            // The desired routes change before sessions end. The routes of these sessions may then belong to BIRD, and stay.
            if !matches!(self.desired.has_changed(), Ok(false)) {
                put_back();
                return Ok(false);
            }
            let mut changes = Vec::with_capacity(routes.len());
            for route in routes.iter().filter(|route| !own.contains_key(&route.prefix)) {
                changes.push((route.prefix, self.route(kernel, rules.as_deref(), route)?));
            }
            let unresolvable = self.resolved.iter().filter(|(_, next_hop)| next_hop.is_none());
            if rib.set_unresolvable(unresolvable.map(|(address, _)| *address).collect()) {
                // Other paths may be the best ones now.
                put_back();
                continue;
            }
            kernel.set(changes)?;
            // A full table takes half a minute.
            while let Ok(reply) = self.requests.try_recv() {
                drop(reply.send(Some(kernel.fib().clone())));
            }
            if routes.len() < SLICE {
                return Ok(true);
            }
        }
    }

    /// Refuses packets to networks of Services that come back from a router.
    fn prevent_loops(&mut self, rules: Option<&InstallRules>) -> io::Result<()> {
        let links = Arc::clone(&self.links.borrow());
        let guarded = rules.and_then(|rules| Some((rules.interface(&links)?, rules.service_networks())));
        let (interface, networks) = guarded.unwrap_or_default();
        let mut prevention = match self.loop_prevention.take() {
            Some(prevention) => prevention,
            None => LoopPrevention::open(PROTOCOL)?,
        };
        prevention.set(interface, networks)?;
        self.loop_prevention = Some(prevention);
        Ok(())
    }

    /// Reads the kernel's routes. With Calico's resources, takes over the routes that BIRD has left.
    fn open(&mut self, desired: &RouteSpec) -> io::Result<KernelRoutes> {
        self.static_routes = Arc::default();
        self.sweep_at = Some(now() + SWEEP_AFTER);
        desired.mark_all_changed();
        let mut kernel = KernelRoutes::open(PROTOCOL)?;
        if desired.own.static_routes.is_some() && desired.own.install_rules.is_some() {
            let routes = kernel.take_over(BIRD)?;
            if routes > 0 {
                tracing::info!(routes, "took over the routes that BIRD has left in the kernel");
            }
        }
        Ok(kernel)
    }

    /// Stops installing routes: hands them over to BIRD, or removes them.
    fn leave(&mut self, mut kernel: KernelRoutes, of_bird: bool) -> io::Result<()> {
        if of_bird {
            let routes = kernel.give(BIRD)?;
            if routes > 0 {
                tracing::info!(routes, "routes handed over to BIRD");
            }
        } else {
            let removed = kernel.clear()?;
            if removed > 0 {
                tracing::info!(removed, "routes are not distributed any more");
            }
        }
        self.publish(kernel);
        // Other programs may change them from now on.
        self.kernel = None;
        Ok(())
    }

    /// Installs the routes of the node itself in place of the last ones.
    fn install_static(
        &mut self,
        kernel: &mut KernelRoutes,
        routes: &Arc<BTreeMap<IpNet, StaticRoute>>,
        desired: &RouteSpec,
    ) -> io::Result<()> {
        let before = std::mem::replace(&mut self.static_routes, Arc::clone(routes));
        let gone = before.keys().filter(|prefix| !routes.contains_key(prefix)).map(|prefix| (*prefix, None));
        let mut changes: Vec<(IpNet, Option<Route>)> = gone.collect();
        // A network that has moved to another node may have been learned while it was still this one's.
        if let Some(rib) = &desired.rib {
            rib.mark_changed(changes.iter().map(|(prefix, _)| *prefix));
        }
        for (prefix, route) in &**routes {
            let route = match route {
                StaticRoute::Blackhole => Some(Route::blackhole(ROUTE_METRIC)),
                StaticRoute::Via(address) => {
                    let next_hop = WeightedNextHop { address: *address, interface: None, weight: 1 };
                    Route::to(self.resolve(kernel, &[next_hop])?, ROUTE_METRIC)
                }
            };
            changes.push((*prefix, route));
        }
        kernel.set(changes)
    }

    /// The kernel's route for a learned one; `None`: there is none to install.
    fn route(
        &mut self,
        kernel: &mut KernelRoutes,
        rules: Option<&InstallRules>,
        LearnedRoute { prefix, next_hops, local_pref }: &LearnedRoute,
    ) -> io::Result<Option<Route>> {
        let addresses = || next_hops.iter().map(|next_hop| next_hop.address).collect::<Vec<_>>();
        let installation = match rules {
            Some(rules) => rules.installation(prefix, &addresses(), *local_pref),
            None => Some((ROUTE_METRIC, Tunnel::None)),
        };
        let Some((metric, tunnel)) = installation else { return Ok(None) };
        let next_hops = match tunnel {
            Tunnel::None => self.resolve(kernel, next_hops)?,
            Tunnel::Ipip => {
                let interface = self.ipip_interface;
                let next_hop = |next_hop: &WeightedNextHop| {
                    let WeightedNextHop { address, weight, .. } = *next_hop;
                    Some(NextHop { gateway: address, interface: interface?, weight, on_link: true })
                };
                next_hops.iter().filter_map(next_hop).collect()
            }
        };
        Ok(Route::to(next_hops, metric))
    }

    /// Resolves BGP next hops to directly connected ones.
    fn resolve(&mut self, kernel: &mut KernelRoutes, next_hops: &[WeightedNextHop]) -> io::Result<Vec<NextHop>> {
        let mut found = Vec::with_capacity(next_hops.len());
        for WeightedNextHop { address, interface, weight } in next_hops {
            let next_hop = match (interface, self.resolved.get(address)) {
                (Some(interface), _) => {
                    Some(NextHop { gateway: *address, interface: *interface, weight: 1, on_link: false })
                }
                (None, Some(known)) => *known,
                (None, None) => {
                    let next_hop = kernel.resolve(*address)?;
                    self.resolved.insert(*address, next_hop);
                    next_hop
                }
            };
            found.extend(next_hop.map(|next_hop| NextHop { weight: *weight, ..next_hop }));
        }
        Ok(found)
    }

    /// Resolves every next hop again. Returns whether one leads elsewhere now.
    fn resolve_again(&mut self, kernel: &mut KernelRoutes) -> io::Result<bool> {
        let mut changed = false;
        for (address, known) in &mut self.resolved {
            let next_hop = kernel.resolve(*address)?;
            changed |= next_hop != *known;
            *known = next_hop;
        }
        Ok(changed)
    }

    fn publish(&mut self, kernel: KernelRoutes) {
        let counts = kernel.fib().counts();
        if counts.refused > self.counts.borrow().refused {
            tracing::warn!(routes = counts.refused, "the kernel refuses routes; `ferrolb bgp fib` says why");
        }
        self.kernel = Some(kernel);
        self.counts.send_if_modified(|before| std::mem::replace(before, counts) != counts);
    }
}

#[cfg(test)]
mod tests {
    use ferrolb_bgp::driver::{Config, spawn};

    use super::*;

    /// A protocol number that no route has.
    const UNUSED: u8 = 251;

    /// Returns the prefixes that are still marked as changed after `work`, which writes no route.
    fn left_after(work: impl FnOnce(&mut Installer, &mut KernelRoutes, &RibHandle)) -> Vec<IpNet> {
        let bgp = spawn(Config { listen_port: 0, listen_addresses: Vec::new(), restarted: false, seed: 0 }).unwrap();
        let desired = watch::Sender::new(RouteSpec { own: OwnRoutes::default(), rib: Some(Arc::new(bgp.rib())) });
        let mut installer =
            Installer::new(desired.subscribe(), watch::Sender::default().subscribe(), mpsc::channel(1).1);
        work(&mut installer, &mut KernelRoutes::open(UNUSED).unwrap(), &bgp.rib());
        bgp.rib().take(SLICE).iter().map(|route| route.prefix).collect()
    }

    #[test]
    fn a_withdrawal_is_not_lost_when_the_plan_changes_at_the_same_time() {
        let withdrawn = "192.0.2.0/24".parse().unwrap();
        let left = left_after(|installer, kernel, rib| {
            rib.mark_changed([withdrawn]);
            installer.desired.mark_changed();
            assert!(!installer.install_learned(kernel, rib).unwrap(), "stale routes must not be swept yet");
        });
        assert_eq!(left, [withdrawn]);
    }

    #[test]
    fn learned_routes_do_not_wake_a_thread_that_installs_none() {
        left_after(|installer, _, rib| {
            let runtime =
                tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
            let next_work = |installer: &mut Installer| {
                runtime.block_on(async { tokio::time::timeout(REPAIR_EVERY, installer.next_work()).await.ok() })
            };
            rib.mark_changed(["192.0.2.0/24".parse().unwrap()]);
            assert_eq!(next_work(installer), None);
            installer.kernel = Some(KernelRoutes::open(UNUSED).unwrap());
            assert_eq!(next_work(installer), Some(Some(false)));
        });
    }

    #[test]
    fn a_request_is_answered_between_two_slices_of_a_table() {
        left_after(|installer, kernel, rib| {
            let (requests, (reply, mut fib)) = (mpsc::channel(1), oneshot::channel());
            installer.requests = requests.1;
            requests.0.try_send(reply).unwrap();
            assert!(installer.install_learned(kernel, rib).unwrap());
            assert!(fib.try_recv().unwrap().is_some());
        });
    }

    #[test]
    fn a_network_that_this_node_gives_up_gets_the_route_that_was_learned_before() {
        let moved = "192.0.2.0/24".parse().unwrap();
        let left = left_after(|installer, kernel, _| {
            installer.static_routes = Arc::new([(moved, StaticRoute::Blackhole)].into());
            let desired = installer.desired.borrow().clone();
            installer.install_static(kernel, &Arc::default(), &desired).unwrap();
        });
        assert_eq!(left, [moved]);
    }
}
