//! The configuration in force, determined in the same way for controller and speaker.

use std::sync::Arc;

use crate::copy_on_write::CopyOnWrite;
use crate::problem::{ObjectRef, Problem};
use crate::resources::Resources;
use crate::{Config, ParseResult, parse, return_path, route_distribution_spec, routing};

/// The configuration in force of one component, and the newest configuration if that is refused or not yet committed.
///
/// As in NETCONF (RFC 6241 section 8.3), a new configuration is a candidate until it is committed: [`offer`](Self::offer)
/// checks resources, [`candidate`](Self::candidate) is what may replace the configuration in force, and
/// [`commit`](Self::commit) puts it into force. A refused configuration changes nothing: the last good one stays. A
/// component that must not lose what it announces leaves a candidate waiting and checks it again with the next state.
///
/// ```
/// use ferrolb_config::{InForce, Problem};
///
/// let mut in_force = InForce::default();
/// in_force.offer(&Default::default(), &[], Problem::forbids_allocation);
/// assert!(in_force.commit() && in_force.config().is_some());
/// ```
#[derive(Debug, Clone, Default)]
pub struct InForce {
    config: Option<Arc<Config>>,
    /// Before the first commit: the part of the newest configuration that routes to pods depend on.
    routing_only: Option<Arc<Config>>,
    resources: Option<CopyOnWrite<Resources>>,
    newest: Option<Newest>,
}

/// Resources offered last, parsed once.
#[derive(Debug, Clone)]
struct Newest {
    resources: CopyOnWrite<Resources>,
    config: Arc<Config>,
    /// Problems of the resources.
    parse_problems: Vec<Problem>,
    /// Problems of the source, then of the resources.
    problems: Vec<Problem>,
    refused: Vec<Problem>,
}

// === impl InForce ===

impl InForce {
    /// Checks `resources`; `unread` are the problems of objects that the source could not read. Equal resources are parsed only
    /// once. `forbids` returns whether a problem prevents this component from using the configuration:
    /// [`Problem::forbids_allocation`] or [`Problem::forbids_announcement`].
    ///
    /// Returns whether the resources or their problems differ from those offered before.
    pub fn offer(
        &mut self,
        resources: &CopyOnWrite<Resources>,
        unread: &[Problem],
        forbids: impl Fn(&Problem) -> bool,
    ) -> bool {
        let before = self.newest.take().filter(|newest| newest.resources == *resources);
        let (config, parse_problems) = match &before {
            Some(newest) => (Arc::clone(&newest.config), newest.parse_problems.clone()),
            None => self.parse(resources),
        };
        let problems: Vec<Problem> = unread.iter().chain(&parse_problems).cloned().collect();
        let refused: Vec<Problem> = problems.iter().filter(|problem| forbids(problem)).cloned().collect();
        let changed = before.is_none_or(|before| before.problems != problems || before.refused != refused);
        if refused.is_empty() && self.config.as_ref().is_some_and(|in_force| Arc::ptr_eq(in_force, &config)) {
            self.resources = Some(resources.clone());
        }
        self.newest = Some(Newest { resources: resources.clone(), config, parse_problems, problems, refused });
        changed
    }

    /// Parses `resources`. A result that equals the configuration in force shares its `Arc`, so that users see no change.
    fn parse(&self, resources: &Resources) -> (Arc<Config>, Vec<Problem>) {
        let ParseResult { mut config, mut problems } = parse(resources);
        if let Some(before) = self.config.as_ref().or(self.routing_only.as_ref()) {
            config.keep_complete(before);
        }
        problems.extend(config.forgotten_values(resources));

        match &self.config {
            Some(in_force) if **in_force == config => (Arc::clone(in_force), problems),
            Some(_) | None => (Arc::new(config), problems),
        }
    }

    /// The newest configuration, if it is valid and not yet in force.
    pub fn candidate(&self) -> Option<&Arc<Config>> {
        let newest = self.newest.as_ref().filter(|newest| newest.refused.is_empty())?;
        let is_in_force = self.config.as_ref().is_some_and(|in_force| Arc::ptr_eq(in_force, &newest.config));
        (!is_in_force).then_some(&newest.config)
    }

    /// Puts the candidate into force; `false`: there is none.
    pub fn commit(&mut self) -> bool {
        let Some(config) = self.candidate().cloned() else { return false };
        self.config = Some(config);
        self.routing_only = None;
        self.resources = self.newest.as_ref().map(|newest| newest.resources.clone());
        true
    }

    /// Puts into force what routes to pods depend on, although the newest configuration as a whole is refused or waits.
    pub fn commit_routing(&mut self) {
        let Some(newest) = self.newest.as_ref().filter(|_| self.is_stale()) else { return };
        let mut routing = routing::parse(&newest.resources, &newest.refused);
        if let Some(before) = self.config.as_ref().or(self.routing_only.as_ref()) {
            routing.keep_complete(before);
            routing.calico = routing.calico.or_else(|| before.calico.clone());
        }

        let Some(in_force) = &mut self.config else {
            let has_routes = routing.route_distribution.is_some()
                || routing.calico.is_some()
                || routing.peers.values().any(|peer| peer.options.advertise_node_address);
            if !has_routes {
                routing.peers.clear();
            }
            self.routing_only = (has_routes || routing.routes_disabled).then(|| Arc::new(routing));
            return;
        };
        // The peers in force stay: the advertisements in force name them.
        let Config { route_distribution, routes_disabled, calico, .. } = routing;
        let updated = Config { route_distribution, routes_disabled, calico, ..Config::clone(in_force) };
        if **in_force != updated {
            *in_force = Arc::new(updated);
        }
    }

    /// The valid peers, `routeDistribution` and Calico's resources that [`commit_routing`](Self::commit_routing) has put into force;
    /// `None` if routes are not distributed, and once there is a [`config`](Self::config).
    pub fn routing_only(&self) -> Option<&Arc<Config>> {
        self.routing_only.as_ref()
    }

    /// The configuration in force; `None` until the first one is committed.
    pub fn config(&self) -> Option<&Arc<Config>> {
        self.config.as_ref()
    }

    /// The resources that the configuration in force was made from.
    pub fn resources(&self) -> Option<&CopyOnWrite<Resources>> {
        self.resources.as_ref()
    }

    /// Problems of the newest resources and of objects that could not be read; `None` before the first offer.
    pub fn problems(&self) -> Option<&[Problem]> {
        self.newest.as_ref().map(|newest| newest.problems.as_slice())
    }

    /// The problems for which the newest configuration is not in force.
    pub fn refused(&self) -> &[Problem] {
        self.newest.as_ref().map_or_default(|newest| newest.refused.as_slice())
    }

    /// Whether the newest configuration is not the one in force: refused, or a candidate that waits.
    pub fn is_stale(&self) -> bool {
        !self.refused().is_empty() || self.candidate().is_some()
    }
}

// === impl Config ===

impl Config {
    /// This configuration with the addresses and pools that a `candidate` adds, and with their advertisements. Its pools may overlap.
    #[must_use]
    pub fn with_new_addresses(&self, candidate: &Self) -> Self {
        let mut config = self.clone();
        for (name, new) in &candidate.pools {
            if let Some(pool) = config.pools.get_mut(name) {
                pool.ranges.retain(|range| !new.ranges.contains(range));
                pool.ranges.extend(&new.ranges);
            } else {
                config.pools.insert(name.clone(), new.clone());
            }
        }

        for mut advertisement in candidate.l2_advertisements.iter().cloned() {
            advertisement.pools.retain(|pool| !self.pools.contains_key(pool));
            if !advertisement.pools.is_empty() {
                config.l2_advertisements.push(advertisement);
            }
        }
        for mut advertisement in candidate.bgp_advertisements.iter().cloned() {
            advertisement.pools.retain(|pool| !self.pools.contains_key(pool));
            if !advertisement.pools.is_empty() {
                config.bgp_advertisements.push(advertisement);
            }
        }
        config
    }

    /// The problems of the values that are still in force although `resources` lack them.
    fn forgotten_values(&self, resources: &Resources) -> Vec<Problem> {
        let mut problems = Vec::new();
        // Values that change to Calico's resources have no mistake: the next speaker has the flag for these.
        if let Some(routes) = self.route_distribution.as_ref().filter(|_| !resources.calico_in_values) {
            let written = &resources.route_distribution;
            if written.is_empty() {
                problems.push(forgotten(
                    &routes.object,
                    route_distribution_spec::KEY,
                    "`enabled`",
                    "the routes to pods",
                ));
            } else if routes.pod_network.is_some() && written.iter().all(|values| values.spec.pod_network.is_none()) {
                problems.push(forgotten(
                    &routes.object,
                    "routeDistribution.podNetwork",
                    "`enabled`",
                    "the pod network",
                ));
            }
        }

        if let Some(path) = &self.return_path
            && !path.spec.gateways.is_empty()
            && resources.return_path.is_empty()
        {
            problems.push(forgotten(
                &path.origin.object,
                return_path::KEY,
                "`enabled` or `gateways`",
                "the return path",
            ));
        }
        problems
    }

    /// Keeps peers and BGP advertisements that refer to missing objects as they are in `before`, the configuration in force, if
    /// they were complete there. So recreating a Secret ends no session, and no route loses a community that may limit its
    /// propagation. Keeps a `routeDistribution`, `podNetwork` or `returnPath` that is gone, too.
    pub fn keep_complete(&mut self, before: &Self) {
        for (name, peer) in self.peers.iter_mut().filter(|(_, peer)| !peer.is_complete()) {
            if let Some(complete) = before.peers.get(name).filter(|peer| peer.is_complete()) {
                *peer = Arc::clone(complete);
            }
        }
        // Calico's resources take the place of `routeDistribution`, whose pod networks would pass no BGPFilter.
        let has_calico = self.calico.is_some() || before.calico.is_some();
        if self.route_distribution.is_none() && !self.routes_disabled && !has_calico {
            self.route_distribution.clone_from(&before.route_distribution);
            self.routes_disabled = before.routes_disabled;
        }
        if let Some((routes, before)) = self.route_distribution.as_mut().zip(before.route_distribution.as_ref()) {
            routes.keep_password(before);
            routes.keep_pod_network(before);
        }
        if self.return_path.is_none() {
            self.return_path.clone_from(&before.return_path);
        }
        if let Some((calico, before)) = self.calico.as_mut().zip(before.calico.as_deref()) {
            Arc::make_mut(calico).keep_complete(before);
        }
        for advertisement in self.bgp_advertisements.iter_mut().filter(|advertisement| !advertisement.is_complete()) {
            let mut known = before.bgp_advertisements.iter().filter(|known| known.is_complete());
            if let Some(complete) = known.find(|known| known.name == advertisement.name) {
                *advertisement = complete.clone();
                self.keeps_advertisement = true;
                advertisement.pools.retain(|pool| self.pools.contains_key(pool));
            }
        }
    }
}

fn forgotten(object: &ObjectRef, key: &str, fields: &str, feature: &str) -> Problem {
    let message = format!(
        "was removed or lacks {fields}, and the previous setting is maintained only until the speaker stops; restore it, or set \
         enabled: false to remove {feature}"
    );
    Problem::new(object.clone(), key, "", &message).missing_requirement(format!("{key} {message}")).announcement()
}
