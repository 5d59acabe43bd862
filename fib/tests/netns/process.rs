//! A reconciler on the real kernel, with a clock of its own.
//!
//! The kernel has notified of a change when `ip` returns, so no test waits. The clock never reaches a routine repair unless a test says so:
//! what is mended was mended on a notification.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ferrolb_fib::driver::NetlinkKernel;
use ferrolb_fib::links::Links;
use ferrolb_fib::plan::{Desired, KernelPlan, NodeAddress, Owner, StaticRoute};
use ferrolb_fib::reconciler::{Failure, Input, Reconciler, Report};
use ferrolb_fib::routes::{BgpNextHop, BgpRoute, Installation};

use super::net;
use crate::lab::{Lab, run};
use crate::rib::TestRib;

/// Longest wait of the reconciler that still counts as its answer to an event.
const SOON: Duration = Duration::from_secs(1);

pub(crate) struct Process {
    pub(crate) reconciler: Reconciler,
    pub(crate) kernel: NetlinkKernel,
    pub(crate) rib: TestRib,
    pub(crate) now: Instant,
    desired: Desired,
}

impl Process {
    #[expect(clippy::disallowed_methods, reason = "the origin of the test's clock")]
    pub(crate) fn start(links: &Arc<Links>, plan: KernelPlan) -> Self {
        let mut process = Self {
            reconciler: Reconciler::default(),
            kernel: NetlinkKernel::default(),
            rib: TestRib::default(),
            now: Instant::now(),
            desired: Desired::default(),
        };
        process.handle(Input::Links(Arc::clone(links)));
        process.plan(plan);
        process
    }

    pub(crate) fn handle(&mut self, input: Input) {
        self.reconciler.handle(self.now, input);
        self.settle();
    }

    pub(crate) fn plan(&mut self, plan: KernelPlan) {
        self.desired.plan = Arc::new(plan);
        self.handle(Input::Desired(self.desired.clone()));
    }

    /// All peers have sent End-of-RIB.
    pub(crate) fn complete(&mut self) {
        self.desired.complete = true;
        self.handle(Input::Desired(self.desired.clone()));
    }

    /// BGP learns a route with these next hops; with none, it is withdrawn.
    pub(crate) fn learn(&mut self, prefix: &str, next_hops: &[&str]) {
        self.learn_route(prefix, via(next_hops));
    }

    pub(crate) fn learn_route(&mut self, prefix: &str, route: BgpRoute) {
        self.rib.set(net(prefix), route);
        self.handle(Input::RibChanged);
    }

    /// Does all that is due now or soon.
    pub(crate) fn settle(&mut self) {
        for _ in 0..1000 {
            self.work();
            let Some(next) = self.reconciler.next_deadline().filter(|at| *at <= self.now + SOON) else { return };
            self.now = next;
        }
        panic!("the reconciler does not come to rest");
    }

    /// Does all that is due now.
    pub(crate) fn work(&mut self) {
        let rests = (0..10_000).any(|_| !self.reconciler.step(self.now, &mut self.kernel, &mut self.rib));
        assert!(rests, "the reconciler works without end");
    }

    /// Lets the time of a routine repair come.
    pub(crate) fn repair(&mut self) {
        self.now += Duration::from_secs(6);
        self.settle();
    }

    pub(crate) fn report(&self) -> &Report {
        self.reconciler.report().expect("a report")
    }

    pub(crate) fn failure(&self, prefix: &str) -> Option<Failure> {
        self.report().failures.get(&net(prefix)).cloned()
    }

    pub(crate) fn state(&self, prefix: &str) -> Option<Installation> {
        self.reconciler.fib()?.lookup(&net(prefix)).map(|(_, _, state)| state)
    }
}

pub(crate) fn address(text: &str) -> IpAddr {
    text.parse().expect("an address")
}

pub(crate) fn via(next_hops: &[&str]) -> BgpRoute {
    let next_hops = next_hops.iter().map(|hop| BgpNextHop { address: address(hop), interface: None, weight: 1 });
    BgpRoute { next_hops: next_hops.collect(), local_pref: 100 }
}

pub(crate) fn owned_by(owner: Owner) -> KernelPlan {
    KernelPlan { owner, ..KernelPlan::default() }
}

pub(crate) fn with_routes(routes: &[(&str, StaticRoute)]) -> KernelPlan {
    let static_routes = routes.iter().map(|(prefix, route)| (net(prefix), *route)).collect();
    KernelPlan { static_routes, ..owned_by(Owner::Ferrolb) }
}

/// The route to a node of a mesh.
pub(crate) fn node(text: &str) -> StaticRoute {
    StaticRoute::Node(NodeAddress::Routed(address(text)))
}

/// Two uplinks with networks of both families: `v0` of index 10 and `w0` of index 20. Their other ends are `v1` and `w1`.
pub(crate) const UPLINKS: &str = "link add v0 index 10 type veth peer name v1\nlink add w0 index 20 type veth peer name w1\n\
    link set lo up\nlink set v0 up\nlink set v1 up\nlink set w0 up\nlink set w1 up\n\
    addr add 192.0.2.1/24 dev v0\naddr add 2001:db8::1/64 dev v0 nodad\n\
    addr add 198.51.100.1/24 dev w0\naddr add 2001:db8:1::1/64 dev w0 nodad\n";

pub(crate) fn has_carriers(links: &Links) -> bool {
    [10, 20].iter().all(|index| links.get(*index).is_some_and(|link| link.carrier))
}

/// Runs a test in a namespace with the [`UPLINKS`].
pub(crate) fn with_uplinks(test: impl FnOnce(&Lab, &Arc<Links>)) {
    run(async |lab, mut links| {
        lab.batch(UPLINKS);
        test(lab, &links.see("the uplinks", has_carriers).await);
    });
}

/// The routes of a protocol in both families, one line for each.
pub(crate) fn routes_of(lab: &Lab, protocol: &str) -> Vec<String> {
    let text =
        ["-4", "-6"].map(|family| lab.output(&format!("{family} -oneline route show proto {protocol}"))).concat();
    let mut routes = Vec::new();
    for line in text.replace('\\', " ").lines() {
        // The kernel takes note of a carrier some time after the link does.
        let words = line.split_whitespace().filter(|word| !["pref", "medium", "linkdown"].contains(word));
        routes.push(words.collect::<Vec<_>>().join(" "));
    }
    routes
}

pub(crate) fn own_routes(lab: &Lab) -> Vec<String> {
    routes_of(lab, "179")
}
