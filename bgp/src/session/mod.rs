//! The session with one peer: the finite state machine of RFC 4271 section 8 with its two possible connections, the negotiation,
//! and what happens to the routes when the session ends.
//!
//! ```text
//!            Start                 TCP up: send OPEN         OPEN good: send KEEPALIVE       KEEPALIVE
//!   Idle ------------> Connect ----------------------> OpenSent ------------------> OpenConfirm ----------> Established
//!    ^                  |   ^                             |                              |                       |
//!    |    TCP failed    v   | ConnectRetryTimer           |                              |                       |
//!    |                 Active                             |                              |                       |
//!    +-- NOTIFICATION sent or received, TCP closed, a timer expired: a pause, then the next attempt -------------+
//! ```
//!
//! Where both sides connect there can be two connections, each in a state of its own. The state of the peer is that of the more
//! advanced one, and RFC 4271 section 6.8 decides which one stays.
//!
//! [`Peer`] is pure: time is passed in, randomness comes from a seed, and [`Peer::poll`] returns the actions for the driver. The
//! contents of UPDATEs go from the driver to the RIB; here they only restart the hold timer.

mod admin;
mod change;
mod collision;
#[cfg(test)]
mod collision_tests;
mod config;
mod connection;
mod fsm;
mod graceful;
mod input;
mod liveness;
mod log_limit;
mod message;
mod negotiate;
mod open;
#[cfg(test)]
mod order_tests;
mod output;
mod peer;
mod state;
mod summary;
mod tcp;
#[cfg(test)]
mod testing;
mod timers;

pub use change::Change;
pub use config::{Config, ConfigError, FamilyConfig, GracefulRestart, LongLived, Mode, RemoteAs, Retry};
pub use input::{BfdFailure, Input, Stop};
pub use message::Message;
pub use negotiate::Session;
pub use output::{CloseMode, DownReason, Event, Output, Refresh};
pub use peer::Peer;
pub use state::State;
pub use summary::{Counters, LastError, Summary};
pub use tcp::{ConnectionId, Endpoints};
#[cfg(feature = "driver")]
pub(crate) use timers::{UNANSWERED, send_hold};
