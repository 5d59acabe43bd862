//! The times for which pods may not reach pods. There are no others: a fault of speakers, Secrets, pools, reflectors or the API server must
//! not take a route away for any time at all.
//!
//! | a route may be missing | until |
//! | --- | --- |
//! | in a fresh kernel, after a flush, after `enabled: false` | [`REACTION`] after a speaker that has the values runs on that node |
//! | after its node was out of reach, and counted as dead for that | [`RETURN`] after the node is back and the speaker runs |
//! | for these causes, if only BGP has the route: the Node lacks an InternalIP of its family | [`SESSION`] after BGP can work |
//! | with Calico's resources: also after a reboot of its node, and when BGP could not work for [`RESTART_TIME`] | the same |
//!
//! A machine whose firewall drops every probe is out of reach, too: nothing tells it from a dead one.

use std::time::Duration;

/// Time that a speaker takes to act: the reconciler collects the kernel's notifications for 10 ms, and before and after that a simulated task
/// may wait 5 ms for the processor.
pub(super) const REACTION: Duration = Duration::from_millis(21);

/// Time until a speaker notices that a dead node is back, if gossip does not say so before: a probe that was running fails, and the next one
/// follows after 1 s.
pub(super) const RETURN: Duration = Duration::from_millis(1_400);

/// Time in which two nodes establish a session and exchange their routes, once both can.
pub(super) const SESSION: Duration = Duration::from_secs(10);

/// Time after a reboot in which BGP may not work yet: a peer that has missed the reboot lets no new connection replace a session that is
/// younger than this.
pub(super) const OLD_SESSION: Duration = Duration::from_secs(30);

/// Time for which BIRD keeps the routes of a peer that is away (RFC 4724).
pub(super) const RESTART_TIME: Duration = Duration::from_secs(120);

/// Time in which a speaker has its sessions with routers, which refuse connections for up to 2 s after its start.
pub(super) const ROUTER_SESSION: Duration = Duration::from_secs(12);
