//! The state machine that makes the kernel hold the desired tables. It uses no clock and no socket.
//!
//! - **Repair.** A table that another program has changed is replaced. If the kernel refuses a table, the last one that it has accepted
//!   stays, and is repaired and renewed in its place.
//! - **Renewal.** Each transaction restarts the listings of other programs. So all leases are renewed together, when the first one is due.
//! - **Removal.** A table is removed only if it is desired to be empty, or when its [`Lifetime`] ends.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::change::{Change, REMOVAL, difference, renewal};
use crate::table::{Family, SetKind, Table, Tables};

const FAMILIES: [Family; 4] = [Family::Ipv4, Family::Ipv6, Family::Arp, Family::Netdev];
/// Pause after a refusal.
pub const RETRY_AFTER: Duration = Duration::from_secs(1);
/// Longest interval in which a lease is renewed. A short one is renewed after two thirds of its duration.
const RENEW_EVERY: Duration = Duration::from_secs(60);

/// The nftables of a network namespace.
#[expect(clippy::missing_errors_doc, reason = "every error is the kernel's")]
pub trait Kernel {
    /// Changes tables, each given by family and name, in one transaction: wholly or not at all.
    fn commit(&mut self, changes: &[(Family, &str, Change<'_>)]) -> io::Result<()>;

    /// The number of rules in a table; 0 if it does not exist.
    fn rule_count(&mut self, family: Family, name: &str) -> io::Result<usize>;

    /// Whether a table is as it was written. Elements that rules add, or that expire by design, do not count.
    fn has_table(&mut self, family: Family, name: &str, table: &Table) -> io::Result<bool>;
}

/// The time for which a table stays.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Lifetime {
    /// Until the process ends. Its rules hang on a lease, for a process that is killed.
    Process,
    /// Until the feature with this name is uninstalled.
    Installation(&'static str),
    /// Until it is turned off: pods depend on it.
    Node,
}

/// The desired state of the tables with one name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Desired {
    /// The name.
    pub name: String,
    /// The lifetime.
    pub lifetime: Lifetime,
    /// The tables. Those of other families are removed. `None`: no values mention them, so they are left as they are.
    pub tables: Option<Arc<Tables>>,
}

/// The state machine.
#[derive(Debug, Default)]
pub struct Reconciler {
    entries: BTreeMap<String, Entry>,
}

#[derive(Debug)]
struct Entry {
    desired: Desired,
    /// The last tables that the kernel has accepted from this process.
    accepted: Arc<Tables>,
    /// Whether the kernel still has them.
    is_intact: bool,
    write_at: Option<Instant>,
    renew_at: Option<Instant>,
    error: Option<io::Error>,
}

// === impl Reconciler ===

impl Reconciler {
    /// Sets the desired state of a name. The next [`step`](Self::step) writes it.
    pub fn set(&mut self, now: Instant, desired: Desired) {
        if let Some(entry) = self.entries.get_mut(&desired.name) {
            if entry.desired != desired {
                entry.desired = desired;
                entry.write_at = Some(now);
            }
            return;
        }

        let entry = Entry {
            desired,
            accepted: Arc::default(),
            is_intact: false,
            write_at: Some(now),
            renew_at: None,
            error: None,
        };
        self.entries.insert(entry.desired.name.clone(), entry);
    }

    /// Compares the tables with the kernel's, after a transaction of another program. Returns the names that are now to be repaired.
    pub fn verify(&mut self, now: Instant, kernel: &mut impl Kernel) -> Vec<&str> {
        let mut damaged = Vec::new();
        // A removal is not repeated: another installation may want that table.
        for (name, entry) in self.entries.iter_mut().filter(|(_, entry)| entry.is_intact && !entry.accepted.is_empty())
        {
            entry.is_intact = entry.is_in(kernel);
            if !entry.is_intact {
                entry.write_at = Some(now);
                damaged.push(name.as_str());
            }
        }
        damaged
    }

    /// Writes, repairs and renews what is due.
    pub fn step(&mut self, now: Instant, kernel: &mut impl Kernel) {
        if self.entries.values().any(|entry| entry.is_leased() && entry.renew_at <= Some(now)) {
            self.renew_all(now, kernel);
        }
        for entry in self.entries.values_mut() {
            if entry.next_deadline().is_some_and(|at| at <= now) {
                entry.reconcile(now, kernel);
            }
        }
    }

    /// Renews all leases. If the kernel refuses that, each name is renewed or repaired by itself when it is due.
    fn renew_all(&mut self, now: Instant, kernel: &mut impl Kernel) {
        let mut transaction = Vec::new();
        for (name, entry) in self.entries.iter().filter(|(_, entry)| entry.is_leased()) {
            for (&family, table) in entry.accepted.iter() {
                transaction.extend(renewal(table).into_iter().map(|change| (family, name.as_str(), change)));
            }
        }

        if kernel.commit(&transaction).is_ok() {
            for entry in self.entries.values_mut().filter(|entry| entry.is_leased()) {
                entry.renew_at = renewal_interval(&entry.accepted).map(|interval| now + interval);
            }
        }
    }

    /// Time at which to call [`step`](Self::step).
    pub fn next_deadline(&self) -> Option<Instant> {
        self.entries.values().filter_map(Entry::next_deadline).min()
    }

    /// The names whose desired tables the kernel refuses, with its errors.
    pub fn errors(&self) -> impl Iterator<Item = (&str, &io::Error)> {
        self.entries.iter().filter_map(|(name, entry)| Some((name.as_str(), entry.error.as_ref()?)))
    }

    /// The accepted tables as lines of text, by name, with the number of rules that the kernel has now, and its last error.
    pub fn list(&self, kernel: &mut impl Kernel) -> BTreeMap<String, Vec<String>> {
        let mut listed = BTreeMap::new();
        for (name, entry) in &self.entries {
            let mut lines: Vec<String> = entry.error.iter().map(|error| format!("refused: {error}")).collect();
            for (&family, table) in entry.accepted.iter() {
                lines.push(match kernel.rule_count(family, name) {
                    Ok(count) => format!("table {family:?}, with {count} rules in the kernel"),
                    Err(error) => format!("table {family:?}, which cannot be read: {error}"),
                });
                lines.extend(table.lines());
            }
            listed.insert(name.clone(), lines);
        }
        listed
    }

    /// Removes the tables whose lifetime ends with this process, or with the `uninstalled` features.
    pub fn end(mut self, now: Instant, uninstalled: &[&str], kernel: &mut impl Kernel) {
        for entry in self.entries.values_mut() {
            let ends = match entry.desired.lifetime {
                Lifetime::Process => true,
                Lifetime::Installation(feature) => uninstalled.contains(&feature),
                Lifetime::Node => false,
            };
            if ends {
                entry.write(now, Arc::default(), kernel).ok();
            }
        }
    }
}

// === impl Entry ===

impl Entry {
    /// Whether the kernel has leases of this process in these tables.
    const fn is_leased(&self) -> bool {
        self.is_intact && self.renew_at.is_some()
    }

    fn next_deadline(&self) -> Option<Instant> {
        self.write_at.into_iter().chain(self.renew_at).min()
    }

    fn reconcile(&mut self, now: Instant, kernel: &mut impl Kernel) {
        self.write_at = None;
        self.error = None;
        let Some(tables) = self.desired.tables.clone() else {
            self.is_intact = false;
            self.renew_at = None;
            return;
        };

        // A node that needs no table needs neither nftables nor the right to use them.
        if tables.is_empty() && self.accepted.is_empty() && kernel.rule_count(Family::Ipv4, &self.desired.name).is_err()
        {
            return;
        }

        let Err(error) = self.write(now, tables, kernel) else { return };
        self.error = Some(error);
        self.write_at = Some(now + RETRY_AFTER);
        // Without tables of its own, the process leaves those of an earlier one.
        if !self.accepted.is_empty() && self.write(now, Arc::clone(&self.accepted), kernel).is_err() {
            self.renew_at = self.renew_at.map(|at| at.max(now + RETRY_AFTER));
        }
    }

    fn write(&mut self, now: Instant, tables: Arc<Tables>, kernel: &mut impl Kernel) -> io::Result<()> {
        let mut renews = self.renew_at.is_some_and(|at| at <= now);
        // A difference fails if another program has just changed a table.
        if !self.is_intact || self.commit(&self.accepted, &tables, renews, kernel).is_err() {
            self.commit(&Tables::new(), &tables, false, kernel)?;
            renews = true;
        }

        let next = renewal_interval(&tables).map(|interval| now + interval);
        self.renew_at = if renews { next } else { next.min(self.renew_at.or(next)) };
        self.accepted = tables;
        self.is_intact = true;
        Ok(())
    }

    fn commit(&self, before: &Tables, after: &Tables, renews: bool, kernel: &mut impl Kernel) -> io::Result<()> {
        let mut transaction = Vec::new();
        for family in FAMILIES {
            let changes = match after.get(&family) {
                Some(table) if renews => [difference(before.get(&family), table), renewal(table)].concat(),
                Some(table) => difference(before.get(&family), table),
                // A kernel without IPv6 refuses even the removal.
                None if kernel.rule_count(family, &self.desired.name)? > 0 => REMOVAL.into(),
                None => continue,
            };
            transaction.extend(changes.into_iter().map(|change| (family, self.desired.name.as_str(), change)));
        }

        if transaction.is_empty() { Ok(()) } else { kernel.commit(&transaction) }
    }

    fn is_in(&self, kernel: &mut impl Kernel) -> bool {
        let name = &self.desired.name;
        FAMILIES.into_iter().all(|family| match self.accepted.get(&family) {
            Some(table) => kernel.has_table(family, name, table).unwrap_or(false),
            None => kernel.rule_count(family, name).unwrap_or(0) == 0,
        })
    }
}

/// `None`: no lease has an element.
fn renewal_interval(tables: &Tables) -> Option<Duration> {
    let mut shortest = None;
    for set in tables.values().flat_map(|table| table.sets.values()) {
        if let SetKind::Lease(lease) = set.kind
            && !set.elements.is_empty()
        {
            shortest = Some(shortest.unwrap_or(RENEW_EVERY).min(lease * 2 / 3));
        }
    }
    shortest
}
