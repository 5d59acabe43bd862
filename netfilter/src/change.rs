//! The difference between two tables, in the order in which the kernel accepts it.

use crate::statement::{Statement, Value, Verdict};
use crate::table::{Hook, Set, SetKind, Table};

/// One step of a transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change<'a> {
    /// `add table`; no error if it exists.
    AddTable,
    /// `delete table`.
    DeleteTable,
    /// `add chain`.
    AddChain(&'a str, Option<(Hook, i32)>),
    /// `flush chain`.
    FlushChain(&'a str),
    /// `delete chain`.
    DeleteChain(&'a str),
    /// `add rule`, at the end of a chain.
    AddRule(&'a str, &'a [Statement]),
    /// `add set`, without the elements.
    AddSet(&'static str, &'a Set),
    /// `flush set`.
    FlushSet(&'a str),
    /// `add element`.
    AddElements(&'a str, Vec<(&'a Value, &'a Option<Verdict>)>),
    /// `delete element`.
    DeleteElements(&'a str, Vec<&'a Value>),
}

/// The changes that remove a table, whether it exists or not.
pub const REMOVAL: [Change<'static>; 2] = [Change::AddTable, Change::DeleteTable];

/// The changes that turn `before` into `after`. `None`: the kernel's table is unknown, and is replaced.
pub fn difference<'a>(before: Option<&'a Table>, after: &'a Table) -> Vec<Change<'a>> {
    let before = before.filter(|before| has_same_definitions(before, after));
    let mut changes = Vec::new();
    if before.is_none() {
        changes.extend(REMOVAL);
        changes.push(Change::AddTable);
        changes.extend(after.sets.iter().map(|(name, set)| Change::AddSet(name, set)));
    }

    // Rules and elements can refer only to chains that exist.
    let mut rules = Vec::new();
    for (name, chain) in &after.chains {
        match before.and_then(|before| before.chains.get(name)) {
            Some(known) if known == chain => continue,
            Some(_) => changes.push(Change::FlushChain(name)),
            None => changes.push(Change::AddChain(name, chain.hook)),
        }
        rules.extend(chain.rules.iter().map(|rule| Change::AddRule(name, rule)));
    }
    changes.extend(rules);

    for (name, set) in &after.sets {
        change_elements(&mut changes, name, before.and_then(|before| before.sets.get(name)), set);
    }

    // A chain can be deleted only when no rule refers to it.
    let unused = before.iter().flat_map(|before| before.chains.keys()).filter(|name| !after.chains.contains_key(*name));
    changes.extend(unused.clone().map(|name| Change::FlushChain(name)));
    changes.extend(unused.map(|name| Change::DeleteChain(name)));
    changes
}

/// The changes that give the elements of a table's leases new timeouts.
pub fn renewal(table: &Table) -> Vec<Change<'_>> {
    let mut changes = Vec::new();
    for (name, set) in table.sets.iter().filter(|(_, set)| matches!(set.kind, SetKind::Lease(_))) {
        changes.push(Change::FlushSet(name));
        change_elements(&mut changes, name, None, set);
    }
    changes
}

/// Whether two tables agree in what the kernel cannot change: the types of sets, and the hooks of chains.
fn has_same_definitions(before: &Table, after: &Table) -> bool {
    let definition = |(name, set): (&&'static str, &Set)| (*name, set.key, set.kind);
    before.sets.iter().map(definition).eq(after.sets.iter().map(definition))
        && before.chains.iter().all(|(name, chain)| after.chains.get(name).is_none_or(|other| other.hook == chain.hook))
}

fn change_elements<'a>(changes: &mut Vec<Change<'a>>, name: &'a str, mut before: Option<&'a Set>, after: &'a Set) {
    if let Some(known) = before {
        if known == after {
            return;
        }
        // Deleting an element that has expired would fail.
        if known.generation != after.generation || matches!(after.kind, SetKind::Timeout(_) | SetKind::Lease(_)) {
            changes.push(Change::FlushSet(name));
            before = None;
        }
    }

    let mut deleted = Vec::new();
    for (key, verdict) in before.iter().flat_map(|before| &before.elements) {
        if after.elements.get(key) != Some(verdict) {
            deleted.push(key);
        }
    }
    if !deleted.is_empty() {
        changes.push(Change::DeleteElements(name, deleted));
    }

    let mut added = Vec::new();
    for (key, verdict) in &after.elements {
        if before.and_then(|before| before.elements.get(key)) != Some(verdict) {
            added.push((key, verdict));
        }
    }
    if !added.is_empty() {
        changes.push(Change::AddElements(name, added));
    }
}
