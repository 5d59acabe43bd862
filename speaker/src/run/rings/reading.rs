//! A reading of conntrack, in slices: it counts the connections that depend on a ring, and deletes the stale ones.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Instant;

use ferrolb_netfilter::connection::Connection;
use ferrolb_netfilter::driver::Conntrack;

use super::kernel::failed;
use crate::network::Obstacle;
use crate::rings::{Entries, Input, Rings, Spec, StaleEntries};
use crate::run::clock::now;

/// Entries that are deleted before the thread turns to its probes.
const SLICE: usize = 64;

/// A running reading.
pub(super) struct Reading {
    /// `None`: all entries are read. A deletion before that could make the kernel skip some.
    conntrack: Option<Conntrack>,
    counts: BTreeMap<IpAddr, Entries>,
    stale: StaleEntries,
    to_delete: Vec<Connection>,
    began: Instant,
}

impl Reading {
    pub(super) fn start(stale: StaleEntries) -> Result<Self, Obstacle> {
        let began = now();
        let conntrack = Some(Conntrack::dump().map_err(failed("read conntrack"))?);
        Ok(Self { conntrack, counts: BTreeMap::new(), stale, to_delete: Vec::new(), began })
    }

    /// Does the next slice; `None`: the rings have got the result.
    pub(super) fn advance(mut self, rings: &mut Rings) -> Result<Option<Self>, Obstacle> {
        if self.conntrack.is_some() {
            self.read_slice(rings.spec())?;
        } else if self.to_delete.is_empty() {
            rings.handle(now(), Input::Connections(self.counts, now() - self.began));
            return Ok(None);
        } else {
            let slice = self.to_delete.split_off(self.to_delete.len().saturating_sub(SLICE));
            Conntrack::delete(&slice).map_err(failed("delete entries of conntrack"))?;
        }
        Ok(Some(self))
    }

    /// Counts the next entries.
    pub(super) fn read_slice(&mut self, spec: &Spec) -> Result<(), Obstacle> {
        let Some(conntrack) = &mut self.conntrack else { return Ok(()) };
        let has_more = conntrack.read_slice(|connection| {
            if !spec.counts(&connection) {
                return;
            }
            if self.stale.contains(&connection) {
                return self.to_delete.push(connection);
            }
            let entries = self.counts.entry(connection.destination.ip()).or_default();
            *(if connection.is_tcp { &mut entries.tcp } else { &mut entries.udp }) += 1;
        });

        if !has_more.map_err(failed("read conntrack (module nf_conntrack_netlink)"))? {
            self.conntrack = None;
            if !self.to_delete.is_empty() {
                tracing::info!(connections = self.to_delete.len(), "giving up connections that this node cannot serve");
            }
        }
        Ok(())
    }
}
