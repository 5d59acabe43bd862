//! Sockets, clock and thread around the [sessions](crate::Session).
//!
//! One operating system thread with a loop of its own and, where permitted, real-time priority: no peer should declare
//! a node down just because its speaker is busy. Desired and observed state are passed as the latest value, never as a
//! queue:
//!
//! ```text
//!   Handle ──desired sessions──> worker ──ObservedState──> any number of readers
//!                                  │ └──messages──> log: a thread that may block
//!                                  v
//!                   Session <──> one socket per port, family and VRF to receive, one per session to send
//! ```
//!
//! **Detection counts only packets that were read.** Each iteration of the loop reads the clock, then all queued
//! packets, and only then handles the deadlines that were due at that time. So a thread that stalled never declares a
//! peer down whose packets are waiting in the socket.
//!
//! **Accepted packets** (RFC 5881 section 5, RFC 5883): the TTL or hop limit of each packet is checked here, since Linux
//! enforces `IP_MINTTL` for TCP only. A packet belongs to the session that its Your Discriminator names, else to that of
//! its sender, interface and destination; in both cases these must agree.
//!
//! Needs no capability; `CAP_SYS_NICE` for the real-time priority, `CAP_NET_RAW` for echo packets, and before Linux 5.7 for
//! interfaces and VRFs.
//!
//! Without the feature `driver`, this module has only the plain data that goes in and out, and builds on every system.
#![cfg_attr(
    not(feature = "driver"),
    expect(dead_code, reason = "only the driver calls some helpers of the data types")
)]

mod error;
mod observed;
mod peer;

#[cfg(feature = "driver")]
mod demux;
#[cfg(feature = "driver")]
mod echo_sockets;
#[cfg(feature = "driver")]
mod handle;
#[cfg(feature = "driver")]
mod log;
#[cfg(feature = "driver")]
mod peer_session;
#[cfg(feature = "driver")]
mod receiver;
#[cfg(feature = "driver")]
mod sender;
#[cfg(feature = "driver")]
mod spawn;
#[cfg(feature = "driver")]
mod sys;
#[cfg(feature = "driver")]
mod worker;

pub use self::error::{SocketError, SpawnError};
#[cfg(feature = "driver")]
pub use self::handle::Handle;
pub use self::observed::{DiscardCounters, ObservedState, SessionStatus};
pub use self::peer::{Parameters, Peer};
#[cfg(feature = "driver")]
pub use self::spawn::{Options, spawn};
