//! Selection of pools by name and label, and lists without duplicates, for advertisements of both protocols.

use std::collections::{BTreeMap, BTreeSet};

use ferrolb_api::LabelSelector;
use ferrolb_api::v1beta1::IPAddressPoolSpec;

use crate::pools::Pool;
use crate::problem::Problem;
use crate::resource::{Origin, Resource};
use crate::selector_parser;
use crate::selectors::{Labels, any_matches};

/// The pools that `ipAddressPools` and `ipAddressPoolSelectors` select; all pools if neither is given. `known` is the pair of the
/// valid pools and all pools.
pub(crate) fn select_pools(
    origin: &Origin,
    names: Option<&[String]>,
    selectors: Option<&Vec<LabelSelector>>,
    known: (&BTreeMap<String, Pool>, &[Resource<IPAddressPoolSpec>]),
    problems: &mut Vec<Problem>,
) -> BTreeSet<String> {
    let (pools, all_pools) = known;
    let names = names.unwrap_or_default();
    let parsed = selector_parser::parse_list(origin, "ipAddressPoolSelectors", selectors, problems);
    if names.is_empty() && selectors.is_none_or(Vec::is_empty) {
        return pools.keys().cloned().collect();
    }
    let mut selected: BTreeSet<String> = BTreeSet::new();
    for (index, name) in without_duplicates(origin, "ipAddressPools", names, problems) {
        selected.insert(name.to_owned());
        if !all_pools.iter().any(|pool| pool.name == *name) {
            let known = if pools.is_empty() {
                "there is no pool".to_owned()
            } else {
                format!("pools are: {}", pools.keys().cloned().collect::<Vec<_>>().join(", "))
            };
            let message = format!("no IPAddressPool of this name; {known}");
            problems.push(origin.problem(&format!("ipAddressPools[{index}]"), name, message).missing_reference());
        }
    }
    selected.retain(|name| pools.contains_key(name));
    selected.extend(pools.values().filter(|pool| any_matches(&parsed, &pool.labels)).map(|pool| pool.name.clone()));
    selected
}

/// Whether `ipAddressPools` and `ipAddressPoolSelectors` select a pool, by its name and labels.
pub(crate) fn selects(
    origin: &Origin,
    names: Option<&[String]>,
    selectors: Option<&Vec<LabelSelector>>,
    (pool, labels): (&str, &Labels),
) -> bool {
    let names = names.unwrap_or_default();
    // Problems of the selectors are reported when the advertisement itself is parsed.
    let parsed = selector_parser::parse_list(origin, "ipAddressPoolSelectors", selectors, &mut Vec::new());
    let all = names.is_empty() && selectors.is_none_or(Vec::is_empty);
    all || names.iter().any(|name| name == pool) || any_matches(&parsed, labels)
}

/// The problem of a name in `field` that no object of `kind` has (yet).
pub(crate) fn not_found(
    origin: &Origin,
    field: &str,
    name: &str,
    kind: &str,
    plural: &str,
    known: &BTreeSet<&str>,
) -> Problem {
    let known = if known.is_empty() {
        format!("there are no {plural}")
    } else {
        format!("{plural} are: {}", known.iter().copied().collect::<Vec<_>>().join(", "))
    };
    origin.problem(field, name, format!("no {kind} of this name; {known}")).missing_reference()
}

/// The texts of a list with their indexes, without duplicates.
pub(crate) fn without_duplicates<'a>(
    origin: &Origin,
    field: &str,
    list: &'a [String],
    problems: &mut Vec<Problem>,
) -> Vec<(usize, &'a str)> {
    let mut seen = BTreeSet::new();
    let mut first = Vec::with_capacity(list.len());
    for (index, text) in list.iter().enumerate() {
        if seen.insert(text.as_str()) {
            first.push((index, text.as_str()));
        } else {
            let message = format!("duplicate: {text:?} is already in the list; remove one of the two");
            problems.push(origin.problem(&format!("{field}[{index}]"), text, message));
        }
    }
    first
}
