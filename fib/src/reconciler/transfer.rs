//! All routes of one protocol number get another one, atomically each, or are removed.

use std::sync::Arc;
use std::time::Instant;

use ferrolb_table::{PrefixSet, Table};

use super::{Output, Part, SLICE};
use crate::kernel::{Answer, Change, Notification, Request, Selection};
use crate::links::Links;
use crate::plan::Desired;
use crate::routes::{BIRD, MAIN_TABLE, NOT_THERE, Route};

/// Number of dumps after which routes that are still there stay: their program is running, and adds them again.
const DUMPS: u8 = 12;
/// Number of dumps in a row that have to find nothing, since one may skip routes.
const EMPTY_DUMPS: u8 = 2;
/// `EPERM`: the process lacks `CAP_NET_ADMIN`.
const NOT_PERMITTED: i32 = 1;

/// A transfer. It dumps and writes in turn until nothing is left.
#[derive(Debug)]
pub(super) struct Transfer {
    from: u8,
    /// `None`: the routes are removed.
    to: Option<u8>,
    /// The routes of the last dump, and those of them that are not written yet.
    found: Table<Route>,
    pending: PrefixSet,
    dumps: u8,
    empty_dumps: u8,
    /// Number of routes that the kernel has taken.
    written: usize,
    /// The error number of the last refusal.
    error: Option<i32>,
    finished: bool,
}

// === impl Transfer ===

impl Transfer {
    pub(super) fn new(from: u8, to: Option<u8>) -> Self {
        Self {
            from,
            to,
            found: Table::default(),
            pending: PrefixSet::default(),
            dumps: 0,
            empty_dumps: 0,
            written: 0,
            error: None,
            finished: false,
        }
    }

    fn write(&mut self) -> Request {
        let mut changes = Vec::new();
        for prefix in self.pending.take(SLICE) {
            let Some(route) = self.found.set(prefix, None) else { continue };
            changes.push(match self.to {
                Some(_) => Change::Replace(prefix, route),
                None => Change::Remove(prefix, route.metric),
            });
        }
        self.written += changes.len();
        Request::Write { table: MAIN_TABLE, protocol: self.to.unwrap_or(self.from), changes }
    }

    fn finish(&mut self) {
        self.finished = true;
        self.found = Table::default();

        let routes = self.written;
        if self.empty_dumps < EMPTY_DUMPS {
            let error = self.error.map(std::io::Error::from_raw_os_error).map(tracing::field::display);
            let action = if self.to.is_some() { "handed over" } else { "removed" };
            tracing::warn!(protocol = self.from, error, "routes that are left in the kernel cannot be {action}");
        } else if routes > 0 {
            match self.to {
                None => tracing::info!(removed = routes, "routes are not distributed any more"),
                Some(BIRD) => tracing::info!(routes, "routes handed over to BIRD"),
                Some(_) => tracing::info!(routes, "took over the routes that BIRD has left in the kernel"),
            }
        }
    }
}

impl Part for Transfer {
    fn configure(&mut self, _: Instant, _: &Desired, _: &Arc<Links>) {}

    fn notified(&mut self, _: Instant, _: &Notification) {}

    fn answered(&mut self, _: Instant, answer: Option<Answer>) {
        match answer {
            Some(Answer::Dump(dump)) => {
                let is_empty = dump.routes.is_empty() && !dump.broken;
                self.empty_dumps = if is_empty { self.empty_dumps + 1 } else { 0 };
                self.pending = dump.routes.prefixes().collect();
                self.found = dump.routes;
            }
            Some(Answer::Write(refused)) => {
                self.written = self.written.saturating_sub(refused.len());
                self.error = refused.iter().map(|(_, error)| *error).find(|error| *error != NOT_THERE).or(self.error);
            }
            Some(Answer::Lookup(_) | Answer::DumpRules(_) | Answer::WriteRule(_)) | None => {}
        }
    }

    fn handle_deadline(&mut self, _: Instant) {}

    fn next_deadline(&self) -> Option<Instant> {
        None
    }

    fn poll(&mut self) -> Option<Output> {
        if self.finished {
            return None;
        }
        let is_permitted = self.error != Some(NOT_PERMITTED);
        if is_permitted && !self.pending.is_empty() {
            return Some(Output::Kernel(self.write()));
        }
        if is_permitted && self.empty_dumps < EMPTY_DUMPS && self.dumps < DUMPS {
            self.dumps += 1;
            let selection = Selection { table: MAIN_TABLE, protocol: self.from, others: None };
            return Some(Output::Kernel(Request::Dump(selection)));
        }
        self.finish();
        None
    }
}
