//! BFD: detects within milliseconds whether the path to a neighbour has failed (RFC 5880, 5881, 5883).
//!
//! | noun | what it is | RFC 5880 |
//! | --- | --- | --- |
//! | [`wire::Packet`] | a control packet of 24 bytes | 4.1 |
//! | [`Session`] | the state machine of one session: states, Poll Sequences, transmission, detection | 6 |
//! | [`State`], [`Diagnostic`] | session state, and the reason for the last change from Up | 4.1 |
//! | [`Timers`] | intervals and detection time that both ends have negotiated | 6.8.2 to 6.8.4 |
//! | `driver::Peer` | address, source address, interface and VRF of a session | RFC 5881, 5883 |
//!
//! | layer | module |
//! | --- | --- |
//! | bytes | [`wire`], [`frame`] |
//! | decisions | [`session`] |
//! | edges | `driver`: sockets, clock, a real-time thread, demultiplexing |
//!
//! The first two never read a clock, open a socket or draw an unseeded random number; they build without the feature
//! `driver`.
//!
//! Asynchronous mode only. A peer may use Demand mode. Packets with authentication are discarded. The Echo function
//! works in single-hop sessions over IPv4.

pub mod driver;
pub mod frame;
pub mod session;
pub mod wire;

pub use self::session::{Config, Counters, DownCause, EchoEvent, EchoState, Input, Output, Session, Status, Timers};
pub use self::wire::{Diagnostic, State};
