//! Registers the event loops of a speaker with the watchdog.
//!
//! If gossip hangs, other nodes take over by themselves. ARP and NDP stop announcing then, as after any stall of the process, until the
//! other members have confirmed the claims of this node. The main loop handles a hang of ARP and NDP.
//!
//! A hang of the main loop moves no address of a Service. The kernel forwards without it, and it may only lack processor time: a move
//! would then give every speaker more work, and cause the next hang. The API server's address does move, because its routes expire unless
//! the main loop renews them.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use ferrolb_daemon::Watchdog;
use ferrolb_gossip::Handle as Gossip;
use ferrolb_l2::driver::Handle as L2;

/// Names of the event loops that the watchdog knows.
const MAIN: &str = "main loop";
const GOSSIP: &str = "gossip";
pub(super) const L2_ANNOUNCER: &str = "ARP and NDP";

/// Watches the event loops of a speaker, and returns the iteration counter of the main loop.
pub(super) fn watch(watchdog: &Watchdog, gossip: &Gossip, l2: &L2, is_control_plane: bool) -> Arc<AtomicU64> {
    let turns = Arc::default();
    let (silence, release) = (l2.silencer(), gossip.releaser());
    watchdog.watch(MAIN, Arc::downgrade(&turns), move || {
        if is_control_plane {
            silence();
            release();
        }
    });
    watchdog.watch(GOSSIP, gossip.turns.clone(), l2.silencer());
    watchdog.watch(L2_ANNOUNCER, l2.turns(), || {});
    turns
}
