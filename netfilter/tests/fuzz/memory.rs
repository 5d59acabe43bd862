//! A [`Kernel`] in memory that imitates Linux: transactions are atomic, changes of what is missing fail, and elements expire.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::time::Instant;

use ferrolb_netfilter::change::Change;
use ferrolb_netfilter::reconciler::Kernel;
use ferrolb_netfilter::table::{Chain, Family, Set, SetKind, Table, Tables};

#[derive(Debug, Clone, Default)]
pub(crate) struct MemoryTables {
    /// The tables by name.
    pub(crate) tables: BTreeMap<String, Tables>,
    /// Another program has committed a transaction.
    pub(crate) is_changed: bool,
    /// Every transaction is refused.
    pub(crate) refuses: bool,
    /// The number of transactions that were accepted.
    pub(crate) transactions: usize,
    /// The ends of the leases, by table and set.
    leases: BTreeMap<(String, Family, String), Instant>,
    now: Option<Instant>,
}

impl MemoryTables {
    pub(crate) fn advance(&mut self, now: Instant) {
        self.now = Some(now);
        for ((name, family, set), _) in self.leases.iter().filter(|(_, end)| **end <= now) {
            let table = self.tables.get_mut(name).and_then(|tables| tables.get_mut(family));
            if let Some(set) = table.and_then(|table| table.sets.get_mut(set.as_str())) {
                set.elements.clear();
            }
        }
    }

    /// `nft flush ruleset`.
    pub(crate) fn flush(&mut self) {
        self.tables.clear();
        self.is_changed = true;
    }

    pub(crate) fn get(&self, name: &str) -> Tables {
        self.tables.get(name).cloned().unwrap_or_default()
    }
}

impl Kernel for MemoryTables {
    fn commit(&mut self, changes: &[(Family, &str, Change<'_>)]) -> io::Result<()> {
        if self.refuses {
            return Err(ErrorKind::OutOfMemory.into());
        }

        let mut tables = self.tables.clone();
        for (family, name, change) in changes {
            apply(tables.entry((*name).to_owned()).or_default(), *family, change).ok_or(ErrorKind::NotFound)?;
        }
        for (family, name, change) in changes {
            if let Change::AddElements(set, _) = change
                && let Some(SetKind::Lease(lease)) =
                    tables.get(*name).and_then(|tables| Some(tables.get(family)?.sets.get(set)?.kind))
                && let Some(now) = self.now
            {
                self.leases.insert(((*name).to_owned(), *family, (*set).to_owned()), now + lease);
            }
        }
        self.tables = tables;
        self.transactions += 1;
        Ok(())
    }

    fn rule_count(&mut self, family: Family, name: &str) -> io::Result<usize> {
        let table = self.tables.get(name).and_then(|tables| tables.get(&family));
        Ok(table.map_or(0, |table| table.chains.values().map(|chain| chain.rules.len()).sum()))
    }

    fn has_table(&mut self, family: Family, name: &str, table: &Table) -> io::Result<bool> {
        Ok(self.tables.get(name).and_then(|tables| tables.get(&family)) == Some(table))
    }
}

fn apply(tables: &mut Tables, family: Family, change: &Change<'_>) -> Option<()> {
    if *change == Change::AddTable {
        tables.entry(family).or_default();
    }

    let Table { sets, chains } = tables.get_mut(&family)?;
    match change {
        Change::AddTable => {}
        Change::DeleteTable => drop(tables.remove(&family)),
        // This stands for a table that needs a module which the kernel lacks.
        Change::AddChain("", _) => return None,
        Change::AddChain(name, hook) => {
            drop(chains.insert((*name).to_owned(), Chain { hook: *hook, rules: Vec::new() }));
        }
        Change::FlushChain(name) => chains.get_mut(*name)?.rules.clear(),
        Change::DeleteChain(name) => drop(chains.remove(*name)?),
        Change::AddRule(name, rule) => chains.get_mut(*name)?.rules.push(rule.to_vec()),
        Change::AddSet(name, set) => drop(sets.insert(name, Set::new(set.key, set.kind, []))),
        Change::FlushSet(name) => sets.get_mut(*name)?.elements.clear(),
        Change::AddElements(name, elements) => {
            for &(key, verdict) in elements {
                sets.get_mut(*name)?.elements.insert(key.clone(), verdict.clone());
            }
        }
        Change::DeleteElements(name, keys) => {
            for key in keys {
                sets.get_mut(*name)?.elements.remove(*key)?;
            }
        }
    }
    Some(())
}
