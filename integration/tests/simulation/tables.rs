//! The real reconciler of nftables on a kernel in memory, and the rules for its tables.
//!
//! A flushed table must be restored within a second, unless an error says that the kernel refuses it.

#[path = "../../../netfilter/tests/fuzz/memory.rs"]
mod memory;

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Instant;

use ferrolb_netfilter::control_plane::{Rules, TABLE};
use ferrolb_netfilter::reconciler::{Desired, Lifetime, RETRY_AFTER, Reconciler};
use ferrolb_netfilter::table::{Family, Tables, Translation};
use ferrolb_speaker::Node;
use ferrolb_speaker::plan::TablePlan;

pub(crate) use self::memory::MemoryTables;

/// The thread of the tables.
#[derive(Default)]
pub(crate) struct TableThread {
    reconciler: Reconciler,
    /// The last plan, and the addresses of the API server that the node announced with it.
    plan: (Arc<TablePlan>, Vec<IpAddr>),
    desired: Vec<Desired>,
    was_refusing: bool,
    /// Time at which the kernel has to have the desired tables, or the reconciler an error.
    check_at: Option<Instant>,
}

impl TableThread {
    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        self.reconciler.next_deadline().into_iter().chain(self.check_at).min()
    }

    /// Follows the node and the kernel. Returns a broken rule.
    pub(crate) fn run(&mut self, now: Instant, node: &Node, kernel: &mut MemoryTables) -> Option<String> {
        self.follow(now, node);
        if kernel.is_changed || self.was_refusing != kernel.refuses {
            self.was_refusing = kernel.refuses;
            self.check_at = Some(now + RETRY_AFTER);
        }
        if std::mem::take(&mut kernel.is_changed) {
            self.reconciler.verify(now, kernel);
        }

        kernel.advance(now);
        self.reconciler.step(now, kernel);
        self.check_at.take_if(|at| *at <= now)?;

        for Desired { name, tables, .. } in &self.desired {
            let is_right = tables.as_ref().is_none_or(|tables| **tables == kernel.get(name));
            let has_error = self.reconciler.errors().any(|(refused, _)| refused == name);
            let holds = if kernel.refuses { is_right || has_error } else { is_right && !has_error };
            if !holds {
                return Some(format!("the table {name} is as desired: {is_right}; it has an error: {has_error}"));
            }
        }
        None
    }

    fn follow(&mut self, now: Instant, node: &Node) {
        let control_plane = node.snapshot().options.control_plane.as_ref();
        let announced = node.plan().l2.iter().filter(|_| control_plane.is_some()).map(|announcement| announcement.vip);
        let plan = (Arc::clone(&node.plan().tables), announced.collect());
        if std::mem::replace(&mut self.plan, plan) == self.plan && !self.desired.is_empty() {
            return;
        }

        self.desired =
            self.plan.0.tables(7946, node.links().all(), &["eth0".to_owned()].into(), true, || Translation::Stateless);
        if let Some(control_plane) = control_plane {
            let address = control_plane.addresses[0];
            let rules = Rules {
                address,
                is_announced: self.plan.1.contains(&address),
                node: node.snapshot().view.me.addr.ip(),
                ports: BTreeSet::new(),
                own_ports: BTreeSet::new(),
                api_server_port: 6443,
                zone: 7947,
            };
            let tables = Tables::from([
                (Family::Ipv4, rules.table(Translation::Stateless)),
                (Family::Arp, rules.arp_table(Translation::Stateless)),
            ]);
            self.desired.push(Desired {
                name: TABLE.to_owned(),
                lifetime: Lifetime::Process,
                tables: Some(tables.into()),
            });
        }

        for desired in &self.desired {
            self.reconciler.set(now, desired.clone());
        }
        self.check_at.get_or_insert(now);
    }
}
