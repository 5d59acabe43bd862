//! The order in which Services get addresses: requested addresses, then those of requested pools, then any. Within the last two,
//! previous addresses come first. Among equals, the oldest Service is first.
//!
//! An update takes a fixed number of steps for each Service, whatever its annotations say.

use std::collections::VecDeque;
use std::net::IpAddr;

use ferrolb_api::annotations::PREVIOUS_IPS;
use foldhash::HashMap;

use super::entry::ServiceRef;
use super::terminating::Terminating;
use super::{Assignments, Pass};

impl Assignments {
    /// Reconciles the changed Services, and the waiting ones if an address may become free.
    pub(super) fn assign_all(&mut self, mut pass: Pass) {
        let mut services = std::mem::take(&mut pass.dirty);
        if pass.freed || services.iter().any(|changed| changed.service.annotations.get(PREVIOUS_IPS).is_some()) {
            services.extend(self.statuses.waiting().iter().cloned());
        }
        if services.is_empty() {
            return;
        }
        services.sort_unstable();
        services.dedup();
        pass.terminating = Terminating::of(&self.services, &self.allocator);

        let (of_pools, others): (Vec<_>, Vec<_>) =
            services.iter().partition(|it| it.service.requested_pool().is_some());
        let mut waiting = Vec::new();
        for mut group in [of_pools, others].into_iter().filter(|group| !group.is_empty()) {
            self.serve_claims(&services, &group, &pass);
            // A Service that has one address depends on the pool of that one.
            group.sort_by_cached_key(|service| self.allocator.addresses(&service.key).is_empty());
            // The claims may have freed an address for a Service of the first group.
            waiting.append(&mut group);
            waiting.retain(|service| {
                self.reconcile(&service.key, &pass);
                self.statuses.waiting().contains(service)
            });
        }
    }

    /// Serves the requested addresses of `all` Services, and then the previous ones of a `group`. A claim is tried again when its address
    /// becomes free. That happens at most once, since a Service does not leave an address in the update in which it has got it.
    fn serve_claims(&mut self, all: &[ServiceRef], group: &[&ServiceRef], pass: &Pass) {
        let mut claims = VecDeque::new();
        for ServiceRef { key, .. } in all {
            self.step(key, pass, |assigner| claims.extend(assigner.request.ips.iter().map(|ip| (key, *ip))));
        }
        for ServiceRef { key, .. } in group {
            self.step(key, pass, |assigner| claims.extend(assigner.preferred().into_iter().map(|ip| (key, ip))));
        }

        let mut tried: HashMap<IpAddr, Vec<_>> = HashMap::default();
        while let Some((key, ip)) = claims.pop_front() {
            tried.entry(ip).or_default().push(key);
            if let Some(Some(left)) = self.step(key, pass, |mut assigner| assigner.claim(ip))
                && self.allocator.holders(left).is_empty()
            {
                for key in tried.remove(&left).into_iter().flatten().rev() {
                    claims.push_front((key, left));
                }
            }
        }
    }
}
