//! The kernel's side, by netlink. Everything here needs `CAP_NET_ADMIN`, and probes need `CAP_NET_RAW`.

mod ack_socket;
mod chains;
mod comparison;
mod conntrack;
mod dry_run_socket;
mod echo_socket;
mod elements;
mod expressions;
mod features;
mod messages;
mod netlink;
mod nftables;
mod ping_socket;
mod probe_socket;

pub use self::ack_socket::send_ack;
pub use self::chains::{has_chain, has_legacy_chain};
pub use self::conntrack::Conntrack;
pub use self::dry_run_socket::DryRunSocket;
pub use self::echo_socket::send_echo;
pub use self::features::{can_repeat, can_rewrite, duplication, has_arp_family, has_ingress_by_name, translation};
pub use self::nftables::Nftables;
pub use self::ping_socket::PingSocket;
pub use self::probe_socket::ProbeSocket;
pub use crate::connection::Connection;
