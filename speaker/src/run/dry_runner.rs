//! The table, the routes and the socket of dry runs.
//!
//! All packets of the node pay for the table, so it is [brief](Detail::Brief) while dry runs get through. A packet that does not is sent
//! again at once with the full table, which shows where it ends.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ferrolb_fib::driver::route_to_veth;
use ferrolb_netfilter::driver::DryRunSocket;
use ferrolb_netfilter::dry_run::{Detail, Packet, Stage, TABLE, Trace, client, table};
use ferrolb_netfilter::reconciler::{Desired, Lifetime};
use ferrolb_netfilter::table::{Family, Tables};

use super::clock::now;
use super::rings::failed;
use super::tables::TableThread;
use super::veth_pair::VethPair;
use crate::network::Obstacle;
use crate::plan::table_name;

/// Time for which the full table stays after a packet has needed it. A filter that drops dry runs is asked again after half of that.
const FULL_FOR: Duration = Duration::from_secs(120);

/// A packet and its trace; `None`: the table has not seen it.
type Traced = (Packet, Option<Trace>);

/// The sender of dry runs.
pub(super) struct DryRunner {
    name: String,
    tables: TableThread,
    /// What the tables were written for, and the socket.
    open: Option<(VethPair, BTreeSet<Family>, Detail, DryRunSocket)>,
    full_until: Option<Instant>,
}

impl DryRunner {
    /// The sender of the installation with this gossip port.
    pub(super) fn new(instance: u16, tables: TableThread) -> Self {
        Self { name: table_name(TABLE, instance), tables, open: None, full_until: None }
    }

    /// Writes the tables and routes, and opens the socket, unless they are as needed.
    pub(super) async fn prepare(&mut self, pair: &VethPair, families: &BTreeSet<Family>) -> Result<(), Obstacle> {
        let detail = if self.full_until > Some(now()) { Detail::Full } else { Detail::Brief };
        if self.open.as_ref().is_some_and(|open| (&open.0, &open.1, open.2) == (pair, families, detail)) {
            return Ok(());
        }

        let tables = families.iter().map(|&family| (family, table(family, &pair.input, detail))).collect();
        self.write(tables).await.map_err(failed("write the table for test packets"))?;
        add_routes(pair, families);

        let socket = match self.open.take() {
            // A new socket would use the same source ports again, whose notes have not expired.
            Some((known, _, _, socket)) if known == *pair => socket,
            Some(_) | None => {
                DryRunSocket::open(&pair.output, self.name.clone()).map_err(failed("open a packet socket"))?
            }
        };
        self.open = Some((pair.clone(), families.clone(), detail, socket));
        Ok(())
    }

    /// Removes the tables, for a node that makes no dry runs any more.
    pub(super) async fn close(&mut self) {
        if self.open.take().is_some() {
            self.write(Tables::new()).await.ok();
        }
    }

    /// Sends packets, and returns the trace of each.
    pub(super) async fn run(
        &mut self,
        pair: &VethPair,
        families: &BTreeSet<Family>,
        packets: Vec<Packet>,
    ) -> Vec<Traced> {
        let traces = self.send(packets).await;
        if traces.iter().any(is_short) {
            add_routes(pair, families);
        }
        traces
    }

    /// Replaces the traces that do not show where a packet ended by those of the full table.
    pub(super) async fn locate_drops(
        &mut self,
        pair: &VethPair,
        families: &BTreeSet<Family>,
        traces: &mut Vec<Traced>,
    ) -> Result<(), Obstacle> {
        if !traces.iter().any(has_not_passed) {
            return Ok(());
        }

        self.full_until = Some(now() + FULL_FOR);
        if matches!(self.open, Some((_, _, Detail::Brief, _))) {
            self.prepare(pair, families).await?;
            let again = traces.extract_if(.., |traced| has_not_passed(traced)).map(|(packet, _)| packet).collect();
            let repeated = self.send(again).await;
            traces.extend(repeated);
        }
        Ok(())
    }

    async fn send(&mut self, packets: Vec<Packet>) -> Vec<Traced> {
        let Some((.., socket)) = &mut self.open else { return Vec::new() };
        let traces = socket.run(&packets).await.unwrap_or_else(|_| vec![None; packets.len()]);
        packets.into_iter().zip(traces).collect()
    }

    pub(super) async fn write(&self, tables: Tables) -> io::Result<()> {
        let desired = Desired { name: self.name.clone(), lifetime: Lifetime::Process, tables: Some(Arc::new(tables)) };
        self.tables.write(desired).await
    }
}

/// Whether a packet was to pass the filters, and has ended earlier.
pub(super) fn has_not_passed(traced: &Traced) -> bool {
    is_short(traced) && traced.0.last_stage == Stage::Passed
}

fn is_short((packet, trace): &Traced) -> bool {
    trace.is_some_and(|trace| trace.stage < packet.last_stage)
}

fn add_routes(pair: &VethPair, families: &BTreeSet<Family>) {
    for family in families {
        // A device without IPv6 takes no such route, and no packet of that family either.
        route_to_veth(client(*family), &pair.input).ok();
    }
}
