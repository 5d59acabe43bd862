//! The reconciler on the real kernel, with one table.

use std::io::ErrorKind;
use std::time::{Duration, Instant};

use ferrolb_netfilter::driver::Nftables;
use ferrolb_netfilter::reconciler::{Desired, Lifetime, Reconciler};
use ferrolb_netfilter::table::{Family, Tables};

pub(crate) struct Writer {
    name: &'static str,
    reconciler: Reconciler,
    kernel: Nftables,
    now: Instant,
}

impl Writer {
    #[expect(clippy::disallowed_methods, reason = "the origin of virtual time")]
    pub(crate) fn new(name: &'static str) -> Self {
        Self { name, reconciler: Reconciler::default(), kernel: Nftables::default(), now: Instant::now() }
    }

    /// Every third write also renews the leases.
    pub(crate) fn write(&mut self, tables: Tables) -> Result<(), ErrorKind> {
        self.now += Duration::from_secs(20);
        let desired = Desired { name: self.name.to_owned(), lifetime: Lifetime::Node, tables: Some(tables.into()) };
        self.reconciler.set(self.now, desired);
        self.reconciler.step(self.now, &mut self.kernel);
        assert!(self.is_intact(), "the table differs from what was just written");
        self.reconciler.errors().next().map_or(Ok(()), |(_, error)| Err(error.kind()))
    }

    pub(crate) fn packets(&self, chain: &str) -> std::io::Result<u64> {
        self.kernel.packets(&Family::ALL, self.name, chain)
    }

    pub(crate) fn is_intact(&mut self) -> bool {
        self.reconciler.verify(self.now, &mut self.kernel).is_empty()
    }

    /// Whether the reconciler finds the table damaged after a transaction of another program.
    pub(crate) fn is_damaged(&mut self) -> bool {
        self.kernel.has_changed() && !self.is_intact()
    }
}
