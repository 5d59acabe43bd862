//! The outputs of a node as records contain them: what is announced and why, as deltas.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use ferrolb_gossip::{self as gossip, NodeName};
use ferrolb_source::Protocol;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::delta::MapDelta;
use crate::node::{Output, Time};
use crate::plan::{Announcement, NodePlan, Preemption, RouteAttributes};

/// The outputs that follow an input.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct RecordedOutputs {
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) claims: Vec<IpAddr>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) releases: Vec<IpAddr>,
    /// `None`: the plan is unchanged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) plan: Option<Box<PlanDelta>>,
    /// The next deadline.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) next: Option<Time>,
}

/// The reason for one address of one Service. The sentence is left out, as it may improve.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct RecordedVerdict {
    announce: bool,
    #[serde(rename = "why")]
    code: String,
    #[serde(default, rename = "about", skip_serializing_if = "String::is_empty")]
    subject: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    owner: Option<NodeName>,
}

/// Defines the maps of a [`RecordedPlan`], and the same maps as deltas.
macro_rules! recorded_plan {
    ($($(#[$attribute:meta])* $map:ident: $key:ty => $value:ty,)+) => {
        /// A plan, as far as it determines what is announced and why.
        #[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
        pub(super) struct RecordedPlan {
            $($(#[$attribute])* $map: BTreeMap<$key, $value>,)+
        }

        /// The difference between two plans.
        #[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
        #[serde(default)]
        pub(super) struct PlanDelta {
            $($(#[$attribute])* #[serde(skip_serializing_if = "MapDelta::is_empty")] $map: MapDelta<$key, $value>,)+
        }

        impl PlanDelta {
            pub(super) fn between(before: &RecordedPlan, after: &RecordedPlan) -> Self {
                Self { $($map: MapDelta::between(&before.$map, &after.$map, PartialEq::eq),)+ }
            }

            pub(super) fn apply(self, plan: &mut RecordedPlan) {
                $(self.$map.apply(&mut plan.$map);)+
            }
        }
    };
}

recorded_plan! {
    /// By Service, address and protocol.
    verdicts: String => RecordedVerdict,
    l2: IpAddr => Announcement,
    vacant: IpAddr => Vec<NodeName>,
    owners: IpAddr => NodeName,
    #[serde(rename = "upgrades")]
    preemptions: IpAddr => Preemption,
    /// A set: each value is `true`.
    watched: IpAddr => bool,
    /// Each BGP peer, and the first peer with the same routes.
    sessions: String => String,
    /// Keyed by the first peer of each route set and the prefix.
    routes: String => Arc<RouteAttributes>,
}

// === impl RecordedOutputs ===

impl RecordedOutputs {
    /// Converts `outputs` to their recorded form, and updates `plan` from the last plan to the new one.
    pub(super) fn new<'a>(
        outputs: impl Iterator<Item = &'a Output>,
        next: Option<Time>,
        plan: &mut RecordedPlan,
    ) -> Self {
        let mut recorded = Self { next, ..Self::default() };
        for output in outputs {
            match output {
                Output::Gossip(gossip::Input::Claim { vips, .. }) => recorded.claims.extend(vips),
                Output::Gossip(gossip::Input::Release(vips)) => recorded.releases.extend(vips),
                Output::Plan(new) => {
                    let new = RecordedPlan::from(&**new);
                    recorded.plan = Some(Box::new(PlanDelta::between(plan, &new)));
                    *plan = new;
                }
                // These follow from the rest of the line.
                Output::Gossip(_)
                | Output::Confirmed(_)
                | Output::Moved(_)
                | Output::Bgp(_)
                | Output::KernelRoutes(_)
                | Output::Interfaces(_)
                | Output::LinkChecks(_)
                | Output::Report(_)
                | Output::Handle(_) => {}
            }
        }
        recorded
    }
}

// === impl RecordedPlan ===

impl From<&NodePlan> for RecordedPlan {
    fn from(plan: &NodePlan) -> Self {
        let verdicts = plan.verdicts.iter().map(|verdict| {
            let crate::plan::Verdict { service, address, protocol, announce, reason, owner } = verdict;
            let over = if *protocol == Protocol::Bgp { " bgp" } else { "" };
            let (code, subject) = (reason.code().to_owned(), reason.subject());
            let recorded = RecordedVerdict { announce: *announce, code, subject, owner: owner.clone() };
            (format!("{service} {address}{over}"), recorded)
        });
        let distinct: Vec<_> = plan.bgp.distinct().collect();
        let sessions = plan.bgp.sessions.iter().map(|(peer, session)| {
            let first = distinct.iter().find(|(_, routes)| Arc::ptr_eq(routes, &session.routes));
            (peer.to_string(), first.map_or(peer, |(first, _)| *first).to_string())
        });
        let routes = distinct.iter().flat_map(|(peer, routes)| {
            let described = plan.bgp.describe(routes);
            described.map(move |(prefix, attributes)| (format!("{peer} {prefix}"), Arc::clone(attributes)))
        });
        Self {
            sessions: sessions.collect(),
            routes: routes.collect(),
            verdicts: verdicts.collect(),
            l2: plan.l2.iter().map(|announcement| (announcement.vip, announcement.clone())).collect(),
            vacant: plan.vacant.clone(),
            owners: plan.owners.clone(),
            preemptions: plan.preemptions.clone(),
            watched: plan.watched.iter().map(|vip| (*vip, true)).collect(),
        }
    }
}

impl RecordedPlan {
    /// The same plan with the routes of each peer listed for itself. Which peers share their routes is no decision, and differs between
    /// releases.
    fn ungrouped(&self) -> Self {
        let mut plan = Self { routes: BTreeMap::new(), ..self.clone() };
        for (peer, first) in &mut plan.sessions {
            let start = format!("{first} ");
            for (key, attributes) in self.routes.range(start.clone()..) {
                let Some(prefix) = key.strip_prefix(&start) else { break };
                plan.routes.insert(format!("{peer} {prefix}"), Arc::clone(attributes));
            }
            first.clone_from(peer);
        }
        plan
    }

    /// The entries in which a plan of this build differs from the recorded one, a line for each.
    pub(super) fn differences(&self, ours: &Self) -> Vec<String> {
        if self == ours {
            return Vec::new();
        }
        let maps = |plan: &Self| match serde_json::to_value(plan) {
            Ok(Value::Object(maps)) => maps,
            Ok(_) | Err(_) => serde_json::Map::new(),
        };
        let (recorded, ours) = if self.sessions == ours.sessions {
            (maps(self), maps(ours))
        } else {
            (maps(&self.ungrouped()), maps(&ours.ungrouped()))
        };
        let text = |value: Option<&Value>| value.map_or_else(|| "nothing".to_owned(), ToString::to_string);
        let mut lines = Vec::new();
        for (name, recorded) in &recorded {
            let ours = ours.get(name).unwrap_or(&Value::Null);
            let keys = [recorded, ours].into_iter().filter_map(Value::as_object).flat_map(|map| map.keys());
            for key in keys.collect::<BTreeSet<_>>() {
                let (recorded, ours) = (recorded.get(key), ours.get(key));
                if recorded != ours {
                    lines.push(format!("{name} {key}: recorded {}, this build {}", text(recorded), text(ours)));
                }
            }
        }
        lines
    }
}
