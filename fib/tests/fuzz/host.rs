//! A host with a kernel in memory, a RIB, a reconciler and a clock.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ferrolb_fib::links::{Change, Link, Links};
use ferrolb_fib::memory::MemoryKernel;
use ferrolb_fib::plan::{Desired, KernelPlan};
use ferrolb_fib::reconciler::{Input, Reconciler, Report};
use ferrolb_fib::routes::{BgpNextHop, BgpRoute, MAIN_TABLE, RouteEntry};
use ipnet::IpNet;

use crate::rib::TestRib;

pub(crate) struct Host {
    pub(crate) kernel: MemoryKernel,
    pub(crate) rib: TestRib,
    pub(crate) reconciler: Reconciler,
    pub(crate) desired: Desired,
    pub(crate) now: Instant,
}

impl Host {
    /// A host with both uplinks, whose reconciler has no plan yet.
    #[expect(clippy::disallowed_methods, reason = "the origin of the test's clock")]
    pub(crate) fn new() -> Self {
        let mut host = Self {
            kernel: MemoryKernel::default(),
            rib: TestRib::default(),
            reconciler: Reconciler::default(),
            desired: Desired::default(),
            now: Instant::now(),
        };
        host.set_links(&[uplink(1), uplink(2)]);
        host
    }

    pub(crate) fn handle(&mut self, input: Input) {
        self.reconciler.handle(self.now, input);
    }

    pub(crate) fn set_links(&mut self, links: &[Link]) {
        let mut table = Links::default();
        for link in links {
            table.apply(Change::Link(link.clone()));
            for address in &link.addresses {
                table.apply(Change::Address { index: link.index, address: *address });
            }
        }
        self.kernel.set_links(Arc::new(table));
        self.handle(Input::Links(Arc::clone(self.kernel.links())));
    }

    pub(crate) fn set_plan(&mut self, plan: KernelPlan, complete: bool) {
        self.desired = Desired { plan: Arc::new(plan), complete };
        self.handle(Input::Desired(self.desired.clone()));
    }

    pub(crate) fn learn(&mut self, prefix: IpNet, route: BgpRoute) {
        self.rib.set(prefix, route);
        self.handle(Input::RibChanged);
    }

    /// Another process goes on with the same plan.
    pub(crate) fn restart(&mut self) {
        self.reconciler = Reconciler::default();
        self.handle(Input::Links(Arc::clone(self.kernel.links())));
        self.handle(Input::Desired(self.desired.clone()));
    }

    pub(crate) fn step(&mut self) -> bool {
        self.reconciler.step(self.now, &mut self.kernel, &mut self.rib)
    }

    /// Works until so much time has passed.
    pub(crate) fn run(&mut self, duration: Duration) {
        let end = self.now + duration;
        loop {
            assert!((0..10_000).any(|_| !self.step()), "the reconciler works without end");
            let next = self.reconciler.next_deadline();
            assert!(next.is_none_or(|at| at > self.now), "what was due is done");
            let Some(next) = next.filter(|at| *at <= end) else { break };
            self.now = next;
        }
        self.now = end;
    }

    pub(crate) fn report(&self) -> &Report {
        self.reconciler.report().expect("a report")
    }

    /// The routes of a protocol in the main table.
    pub(crate) fn routes_of(&self, protocol: u8) -> Vec<RouteEntry> {
        self.kernel.routes().filter(|route| route.table == MAIN_TABLE && route.protocol == protocol).cloned().collect()
    }
}

/// The link of an index N, in 10.0.N.0/24 and fd00:N::/64.
pub(crate) fn uplink(index: u32) -> Link {
    let addresses = vec![net(&format!("10.0.{index}.1/24")), net(&format!("fd00:{index}::1/64"))];
    Link { addresses, ..Link::ethernet(index, &format!("eth{index}")) }
}

pub(crate) fn net(text: &str) -> IpNet {
    text.parse().expect("a prefix")
}

pub(crate) fn address(text: &str) -> IpAddr {
    text.parse().expect("an address")
}

pub(crate) fn via(next_hops: &[&str]) -> BgpRoute {
    let next_hops = next_hops.iter().map(|hop| BgpNextHop { address: address(hop), interface: None, weight: 1 });
    BgpRoute { next_hops: next_hops.collect(), local_pref: 100 }
}
