//! Sockets, clock and thread around an [`Announcer`](crate::Announcer): an `AF_PACKET` socket per interface and family, with
//! a filter in the kernel so that only frames about addresses of this cluster wake the process.
//!
//! All of it runs on one operating system thread with an event loop of its own, so that a busy speaker cannot delay an
//! answer. Desired and observed state are passed as the latest value, never as a queue:
//!
//! ```text
//!   Handle ──desired──> worker ──ObservedState─> any number of readers
//!                         │ └────AddressClaim──> one receiver, bounded
//!                         v
//!                 Announcer <──> packet sockets
//! ```
//!
//! Needs `CAP_NET_RAW` in the network namespace of the thread that calls `spawn`.
//!
//! Without the feature `driver`, this module has only the plain data that goes in and out, and builds on every system.
#![cfg_attr(
    not(feature = "driver"),
    expect(dead_code, reason = "only the driver calls some helpers of the data types")
)]

mod error;
mod observed;

#[cfg(feature = "driver")]
mod groups;
#[cfg(feature = "driver")]
mod handle;
#[cfg(feature = "driver")]
mod packet_socket;
#[cfg(feature = "driver")]
mod spawn;
#[cfg(feature = "driver")]
mod stall;
#[cfg(feature = "driver")]
mod sys;
#[cfg(feature = "driver")]
mod timer;
#[cfg(feature = "driver")]
mod worker;

pub use self::error::{SocketError, SpawnError};
#[cfg(feature = "driver")]
pub use self::handle::Handle;
pub use self::observed::{InterfaceStatus, ObservedState};
#[cfg(feature = "driver")]
pub use self::spawn::{CLAIM_CAPACITY, spawn};
