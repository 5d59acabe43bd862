//! The admin socket (mode 0600): one request and one response, each a line of JSON. A BGP dump continues with one line for each message.

mod bgp;
mod connections;
mod down_nodes;
mod drain;
mod fault;
mod fault_code;
mod kernel_state;
mod move_effect;
mod moves;
mod overview;
#[cfg(feature = "driver")]
mod reply;
mod response;
#[cfg(feature = "driver")]
mod server;
mod status;
mod takeover;

use serde::{Deserialize, Serialize};

pub use self::bgp::{
    BfdSession, Bgp, BgpFamily, BgpListener, BgpMessage, BgpPeer, BgpRoute, BgpSession, BgpTables, Direction,
    KernelNextHop, KernelRoute, RouteExplanation, RoutePath,
};
pub use self::down_nodes::DownNodes;
pub use self::drain::Drain;
pub use self::fault::Fault;
pub use self::fault_code::{Definition, FaultCode, Sender, Severity};
pub use self::kernel_state::KernelState;
pub use self::move_effect::{MoveEffect, SessionLoss, StayingNode};
pub use self::moves::Move;
pub use self::overview::{Details, Overview};
#[cfg(feature = "driver")]
pub use self::reply::{Deferred, Reply};
pub use self::response::Response;
#[cfg(feature = "driver")]
pub use self::server::{AdminError, PendingRequest, listen};
pub use self::status::{
    Address, AddressStatus, Condition, ConfigurationProblem, InUse, Interface, Layer2, Member, ServiceStatus, Status,
};
pub use self::takeover::{Daemon, Takeover, TakeoverPeer, TakeoverRoute};
pub use connections::Connections;
pub(crate) use connections::listed;

/// Path of the socket where `--admin-socket` is not set.
pub const DEFAULT_PATH: &str = "/run/ferrolb/speaker.sock";

/// A request of `ferrolb`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "ask", rename_all = "camelCase")]
pub enum Request {
    /// Requests a [`Status`].
    Status,
    /// Requests a list of [`Member`].
    Members,
    /// Requests the [`DownNodes`].
    DownNodes,
    /// Requests a [`KernelState`].
    KernelState,
    /// Requests a [`Layer2`].
    Layer2,
    /// Requests a list of [`Move`], oldest first.
    Moves,
    /// Requests an [`Overview`].
    Overview {
        /// The [`revision`](Overview::revision) whose details the client has.
        known: String,
        /// Whether to list all addresses. Otherwise only those are listed that the node owns or announces.
        all: bool,
    },
    /// Requests a list of [`WithheldRoute`](crate::plan::WithheldRoute).
    WithheldRoutes {
        /// Name of the BGPPeer.
        peer: String,
    },
    /// Requests a [`Bgp`].
    Bgp,
    /// Requests a list of [`BgpRoute`]: the Adj-RIB-Out or Adj-RIB-In of a BGP peer.
    BgpRoutes {
        /// Name of the BGPPeer.
        peer: String,
        /// Adj-RIB-Out or Adj-RIB-In.
        direction: Direction,
    },
    /// Requests the names of the recorded peers, followed by one line with a [`BgpMessage`] for each message until the client disconnects.
    BgpDump {
        /// Name of the BGPPeer; `None`: all.
        peer: Option<String>,
    },
    /// Requests a [`BgpTables`].
    BgpTables {
        /// Name of the BGPPeer; `None`: all with an Established session.
        peer: Option<String>,
        /// Adj-RIB-Out or Adj-RIB-In.
        direction: Direction,
    },
    /// Resets the session with a peer. The response is the peer's [`BgpPeer`] from before the reset.
    BgpReset {
        /// Name of the BGPPeer.
        peer: String,
        /// Whether the session stays up, and only the routes are exchanged again.
        soft: bool,
    },
    /// Requests a list of [`KernelRoute`]: the routes that the speaker installs.
    KernelRoutes,
    /// Requests a [`Drain`].
    Drain {
        /// Whether to end the counted connections. A node that announces an address ends none.
        reset: bool,
    },
    /// Requests a [`Takeover`].
    Takeover,
    /// Requests a [`RouteExplanation`].
    ExplainRoute {
        /// An address or a prefix.
        destination: String,
    },
    /// Requests the [`ServiceStatus`] of a Service.
    Explain {
        /// `namespace/name`, a name that only one namespace has, or an address.
        service: String,
    },
}
