//! L2 advertisements: which pools are announced by ARP and NDP, from which nodes, on which interfaces.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ferrolb_api::v1beta1::{IPAddressPoolSpec, L2AdvertisementSpec};
use serde::{Deserialize, Serialize};

use crate::pools::Pool;
use crate::problem::Problem;
use crate::resource::{Resource, unique};
use crate::selection::select_pools;
use crate::selector_parser;
use crate::selectors::{Labels, Selector, any_or_none};

/// A checked `L2Advertisement`.
#[derive(Debug, Clone, PartialEq)]
pub struct L2Advertisement {
    /// `metadata.name`.
    pub name: String,
    /// Names of the announced pools; all of them exist.
    pub pools: BTreeSet<String>,
    /// Selectors of the nodes that may announce, of which any has to match; empty: all nodes.
    pub node_selectors: Vec<Selector>,
    /// Interfaces to announce on.
    pub interfaces: Interfaces,
    /// Selectors of the announced Services, of which any has to match; empty: all Services.
    pub service_selectors: Vec<Selector>,
    /// Nodes that are preferred.
    pub preferences: Vec<Preference>,
}

impl L2Advertisement {
    /// Whether the advertisement is for a Service with these labels.
    pub fn matches_service(&self, labels: &Labels) -> bool {
        any_or_none(&self.service_selectors, labels)
    }

    /// Whether a node with these labels may announce.
    pub fn covers_node(&self, labels: &Labels) -> bool {
        any_or_none(&self.node_selectors, labels)
    }

    /// The sum of the weights of all preferences that match a node.
    pub fn weight(&self, labels: &Labels) -> i32 {
        self.preferences.iter().filter(|p| p.selector.matches(labels)).map(|p| p.weight).sum()
    }
}

/// Interfaces to announce on. Copies share the names.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Interfaces {
    /// All interfaces that can carry ARP and NDP, except the members of VRFs.
    All,
    /// The same, and the members of VRFs that have these names. Only a [union](Self::add) is of this kind.
    AllAnd(Arc<BTreeSet<String>>),
    /// Interfaces of exactly these names.
    Named(Arc<BTreeSet<String>>),
}

impl Interfaces {
    /// Adds the interfaces that `other` selects.
    pub fn add(&mut self, other: &Self) {
        let is_all = !matches!((&*self, other), (Self::Named(_), Self::Named(_)));
        let names = match (std::mem::replace(self, Self::All), other) {
            (Self::All, Self::All) => return,
            (Self::All, Self::AllAnd(names) | Self::Named(names)) => Arc::clone(names),
            (Self::AllAnd(names) | Self::Named(names), Self::All) => names,
            (Self::AllAnd(mut names) | Self::Named(mut names), Self::AllAnd(more) | Self::Named(more)) => {
                if names != *more {
                    Arc::make_mut(&mut names).extend(more.iter().cloned());
                }
                names
            }
        };
        *self = if is_all { Self::AllAnd(names) } else { Self::Named(names) };
    }
}

/// A preference for some nodes.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Preference {
    /// Weight, 1 to 100.
    pub weight: i32,
    /// Selector of the preferred nodes.
    pub selector: Selector,
}

/// Checks every advertisement and resolves the pools it names.
pub(crate) fn parse(
    resources: &[Resource<L2AdvertisementSpec>],
    pools: &BTreeMap<String, Pool>,
    all_pools: &[Resource<IPAddressPoolSpec>],
    problems: &mut Vec<Problem>,
) -> Vec<L2Advertisement> {
    let resources = unique(resources, problems);
    let read = |resource: &Resource<L2AdvertisementSpec>| {
        let (origin, spec) = (&resource.origin, &resource.spec);
        let (names, selectors) = (spec.ip_address_pools.as_deref(), spec.ip_address_pool_selectors.as_ref());
        let pools = select_pools(origin, names, selectors, (pools, all_pools), problems);
        let mut list = |field, list| selector_parser::parse_list(origin, field, list, problems);
        let node_selectors = list("nodeSelectors", spec.node_selectors.as_ref());
        let service_selectors = list("serviceSelectors", spec.service_selectors.as_ref());
        let interfaces = match spec.interfaces.as_deref().unwrap_or_default() {
            [] => Interfaces::All,
            names => Interfaces::Named(Arc::new(names.iter().cloned().collect())),
        };
        let preferences = parse_preferences(resource, problems);
        let name = resource.name.clone();
        L2Advertisement { name, pools, node_selectors, interfaces, service_selectors, preferences }
    };
    resources.into_iter().map(read).collect()
}

fn parse_preferences(resource: &Resource<L2AdvertisementSpec>, problems: &mut Vec<Problem>) -> Vec<Preference> {
    let mut preferences = Vec::new();
    for (index, preference) in resource.spec.preferred_node_selectors.iter().flatten().enumerate() {
        let field = format!("preferredNodeSelectors[{index}]");
        if !(1..=100).contains(&preference.weight) {
            let message = "the weight must be between 1 and 100";
            problems.push(resource.origin.problem(&format!("{field}.weight"), preference.weight.to_string(), message));
        }
        let field = format!("{field}.preference");
        if let Some(selector) = selector_parser::parse(&resource.origin, &field, &preference.preference, problems) {
            preferences.push(Preference { weight: preference.weight, selector });
        }
    }
    preferences
}
