//! Moves the UDP flows of a dead pod once their clients send. No rule can delete an entry of conntrack, but each datagram renews one.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use ferrolb_netfilter::connection::Connection;
use tokio::sync::watch;

use crate::faults::AvoidanceState;
use crate::run::clock::now;
use crate::run::resets::{self, Cause, Resets};

/// Least pause between two readings of conntrack, and its least ratio to their duration.
const PAUSE: Duration = Duration::from_secs(1);
const PAUSE_RATIO: u32 = 20;
/// The kernel rounds a timeout down to this.
const RESOLUTION: Duration = Duration::from_secs(1);

/// Runs until no flow is left whose client would be reset for sending.
pub(super) async fn move_when_sending(resets: Resets, state: watch::Receiver<AvoidanceState>) -> io::Result<()> {
    let is_concerned = |flow: &Connection| !flow.is_tcp && state.borrow().avoidance.ends_if_sending(flow);
    // The latest time at which each entry expires if its client stays idle.
    let mut expiries = BTreeMap::new();
    loop {
        let began = now();
        let flows = resets::find(is_concerned).await?;
        let ended = now();

        let before = std::mem::take(&mut expiries);
        let mut sending = Vec::new();
        for flow in flows {
            let key = (flow.source, flow.destination);
            let expiry = before.get(&key).copied().unwrap_or(ended + flow.timeout + RESOLUTION);
            if began + flow.timeout > expiry {
                sending.push(flow);
            } else {
                expiries.insert(key, expiry);
            }
        }

        resets.end(sending, 0, Cause::DeadEndpoint).await?;
        if expiries.is_empty() {
            return Ok(());
        }
        tokio::time::sleep(PAUSE.max((ended - began) * PAUSE_RATIO)).await;
    }
}
