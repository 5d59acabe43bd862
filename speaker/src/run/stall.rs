//! Registers the event loops of a speaker with the watchdog. While one hangs, ARP and NDP stop announcing, as after any stall of the
//! process, until the other members have confirmed the claims of this node.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use ferrolb_daemon::Watchdog;
use ferrolb_gossip::Handle as Gossip;
use ferrolb_l2::driver::Handle as L2;

/// Names of the event loops that the watchdog knows.
const MAIN: &str = "main loop";
const GOSSIP: &str = "gossip";
pub(super) const L2_ANNOUNCER: &str = "ARP and NDP";

/// Watches the event loops of a speaker, and returns the iteration counter of the main loop. If the main loop hangs, this node releases its
/// addresses; if gossip hangs, other nodes take over by themselves. The main loop handles a hang of ARP and NDP.
pub(super) fn watch(watchdog: &Watchdog, gossip: &Gossip, l2: &L2) -> Arc<AtomicU64> {
    let turns = Arc::default();
    let (silence, release) = (l2.silencer(), gossip.releaser());
    watchdog.watch(MAIN, Arc::downgrade(&turns), move || {
        silence();
        release();
    });
    watchdog.watch(GOSSIP, gossip.turns.clone(), l2.silencer());
    watchdog.watch(L2_ANNOUNCER, l2.turns(), || {});
    turns
}
