//! The kernel's forwarding side as this node sees it: links, their addresses, default gateways, and routes.
//!
//! | noun | what it is | Linux |
//! | --- | --- | --- |
//! | [`links::Link`] | a network interface with its addresses | `ip address` |
//! | [`links::Links`] | all interfaces of a network namespace; changes are applied to it | |
//! | [`links::LinkEligibility`] | an interface, and why it cannot announce addresses to its neighbours | |
//! | [`routes::Gateway`] | a router that a default route leads to | `ip route`, `ip neighbour` |
//! | [`routes::Route`], [`routes::NextHop`] | a route that this program installs in the main table, and the routers that it leads to | `ip route` |
//! | [`routes::OtherRoute`] | a route that another program made, such as the network plugin for a pod | |
//! | [`routes::RouteEntry`] | a route of any program, as the kernel reports it | `ip route show table all` |
//! | [`plan::KernelPlan`] | what the kernel should hold besides the routes that BGP learns | |
//! | [`reconciler::Reconciler`] | the state machine that makes the kernel hold it, and reports what does not work | |
//! | [`Fib`] | the routes of this program, each installed, stale or refused | `ip route show proto 179` |
//! | [`kernel::Kernel`] | what the reconciler asks of a kernel: `driver::NetlinkKernel`, or [`memory::MemoryKernel`] in tests | `rtnetlink(7)` |
//! | `driver::CompetingRoutes` | the routes of other programs as text, to name one that conflicts | `ip route` |
//! | [`tunnel::Tunnel`] | a VXLAN device to the other nodes; `driver::TunnelWriter` creates it | RFC 7348 |
//! | `driver::TcpSocket` | a listener or a connection of another process | `ss --tcp` |
//!
//! `driver` follows tables by rtnetlink: dump, apply notifications, dump again when some were lost. The rest does no
//! I/O and builds without the feature `driver`.

#[cfg(feature = "driver")]
pub mod driver;
mod fib;
pub mod kernel;
pub mod links;
pub mod memory;
pub mod numbers;
pub mod plan;
mod policy;
pub mod preferred_source;
pub mod reconciler;
pub mod return_path;
pub mod routes;
pub mod tunnel;

pub use fib::Fib;
