//! The addresses that a Service had before. They are stored in its annotation `ferrolb.io/previous-ips`, so they outlast the controller.
//!
//! Whoever may write a Service may write that annotation. So it is only a preference among the addresses that the Service may get.

use std::net::IpAddr;
use std::sync::Arc;

use ferrolb_source::{Addresses, Family};
use jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};

/// Time in which a Service gives up a new address for the one that it lost. Later, DNS records may have the new one.
const UNDO_PERIOD: SignedDuration = SignedDuration::from_hours(1);
/// Maximum number of previous addresses of one Service in one family.
const MAX_OF_FAMILY: usize = 4;

/// An address that a Service had before.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct PreviousAddress {
    pub(super) ip: IpAddr,
    /// The pool that the address was from.
    pub(super) pool: String,
    /// End of the undo period; `None`: the period is over, or the Service has moved on purpose.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) undo_until: Option<Timestamp>,
    /// Whether the Service lost the address because it could not share it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) shared: bool,
}

impl PreviousAddress {
    /// Whether the undo period lasts. The controller writes no end that is further away than that period.
    fn is_undoable(&self, now: Timestamp) -> bool {
        self.undo_until.is_some_and(|end| now < end && end.duration_since(now) <= UNDO_PERIOD)
    }
}

/// The previous addresses of a Service, oldest first.
#[derive(Debug, Default)]
pub(super) struct PreviousAddresses(Vec<PreviousAddress>);

// === impl PreviousAddresses ===

impl PreviousAddresses {
    /// Reads the annotation. A malformed one counts as absent.
    pub(super) fn parse(annotation: Option<&str>) -> Self {
        let Some(text) = annotation else { return Self::default() };
        let mut list: Vec<PreviousAddress> = serde_json::from_str(text).unwrap_or_default();
        list.truncate(2 * MAX_OF_FAMILY);
        Self(list)
    }

    pub(super) fn annotation(&self) -> Option<Arc<str>> {
        if self.0.is_empty() {
            return None;
        }
        serde_json::to_string(&self.0).ok().map(Arc::from)
    }

    /// The addresses, newest first.
    pub(super) fn ips(&self) -> Addresses {
        self.0.iter().rev().map(|previous| previous.ip).collect()
    }

    /// The addresses in their undo period, oldest first.
    pub(super) fn undoable(&self, now: Timestamp) -> impl Iterator<Item = &PreviousAddress> {
        self.0.iter().filter(move |previous| previous.is_undoable(now))
    }

    /// Adds an address that the Service loses now.
    pub(super) fn add(&mut self, ip: IpAddr, pool: &str, shared: bool, now: Timestamp) {
        self.0.retain(|previous| previous.ip != ip);
        let undo_until = now.checked_add(UNDO_PERIOD).ok();
        self.0.push(PreviousAddress { ip, pool: pool.to_owned(), undo_until, shared });
    }

    /// Removes an address that the Service has. If that undoes a mistake, the later addresses were part of the mistake. So each return
    /// leaves fewer addresses to return to.
    pub(super) fn remove(&mut self, ip: IpAddr, now: Timestamp) {
        let later = self.0.iter_mut().skip_while(|previous| previous.ip != ip || !previous.is_undoable(now));
        for previous in later.filter(|previous| Family::of(previous.ip) == Family::of(ip)) {
            previous.undo_until = None;
        }
        self.0.retain(|previous| previous.ip != ip);
    }

    /// Drops the addresses beyond the limit. The newest stays, and so does the first of a series of mistakes, which clients know.
    pub(super) fn trim(&mut self, family: Family, now: Timestamp) {
        loop {
            let mut entries = self.0.iter().enumerate().filter(|(_, previous)| Family::of(previous.ip) == family);
            if entries.next_back().is_none() || entries.clone().count() < MAX_OF_FAMILY {
                return;
            }
            let expired = entries.clone().find(|(_, previous)| !previous.is_undoable(now));
            let Some((index, _)) = expired.or(entries.next_back()) else { return };
            self.0.remove(index);
        }
    }

    /// Ends the undo period of the addresses that the Service has left on purpose.
    pub(super) fn end_undo(&mut self, is_left: impl Fn(&PreviousAddress) -> bool) {
        for previous in self.0.iter_mut().filter(|previous| is_left(previous)) {
            previous.undo_until = None;
        }
    }
}
