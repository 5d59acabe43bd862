//! A RIB with the routes that a test gives it.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ferrolb_fib::reconciler::Rib;
use ferrolb_fib::routes::BgpRoute;
use ipnet::IpNet;

#[derive(Debug, Default)]
pub(crate) struct TestRib {
    pub(crate) routes: BTreeMap<IpNet, BgpRoute>,
    pub(crate) unresolvable: BTreeSet<IpAddr>,
    changed: BTreeSet<IpNet>,
}

impl TestRib {
    /// Sets the route of a prefix; without next hops, withdraws it.
    pub(crate) fn set(&mut self, prefix: IpNet, route: BgpRoute) {
        self.changed.insert(prefix);
        if route.next_hops.is_empty() {
            self.routes.remove(&prefix);
        } else {
            self.routes.insert(prefix, route);
        }
    }
}

impl Rib for TestRib {
    fn take(&mut self, at_most: usize) -> Vec<(IpNet, BgpRoute)> {
        let mut routes = Vec::new();
        while routes.len() < at_most
            && let Some(prefix) = self.changed.pop_first()
        {
            let withdrawn = BgpRoute { next_hops: Vec::new(), local_pref: 0 };
            routes.push((prefix, self.routes.get(&prefix).cloned().unwrap_or(withdrawn)));
        }
        routes
    }

    fn mark_all_changed(&mut self) {
        self.changed.extend(self.routes.keys());
    }

    fn set_unresolvable(&mut self, next_hops: BTreeSet<IpAddr>) {
        self.unresolvable = next_hops;
    }
}
