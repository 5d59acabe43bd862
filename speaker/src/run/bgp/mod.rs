//! Runs BGP and BFD as the node configures them. Neither has a thread before there is a peer.
//!
//! ```text
//! Node ── BgpConfig ──> bgp ──Status──> Node, metrics, status objects, admin socket
//!                        ^
//!      verdicts of the node
//!                        |
//! Node ── sessions ───> bfd ──Observed──> Node
//! ```

mod drivers;
mod dump;
mod session_status;
mod status;
mod verdicts;

pub(super) use self::drivers::{BgpSpeaker, label};
pub(super) use self::status::received_row;
pub(super) use self::verdicts::with_sessions;
