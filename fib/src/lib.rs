//! The kernel's forwarding side as this node sees it: links, their addresses, and default gateways.
//!
//! | noun | what it is | Linux |
//! | --- | --- | --- |
//! | [`links::Link`] | a network interface with its addresses | `ip address` |
//! | [`links::Links`] | all interfaces of a network namespace; changes are applied to it | |
//! | [`links::Candidate`] | an interface, and why it cannot announce addresses to its neighbours | |
//! | [`routes::Gateway`] | a router that a default route leads to | `ip route`, `ip neighbour` |
//! | [`routes::Route`], [`routes::NextHop`] | a route that this program installs in the main table, and the routers that it leads to | `ip route` |
//! | [`routes::OtherRoute`] | a route that another program made, such as the network plugin for a pod | |
//! | `driver::Fib` | the routes of this program, each installed, stale or refused | `ip route show proto 179` |
//! | `driver::KernelRoutes` | writes the `Fib` under a protocol number of its own | |
//! | `driver::CompetingRoutes` | the routes of other programs as text, to name one that conflicts | `ip route` |
//! | `driver::LoopPrevention` | refuses packets to networks of Services that a router sends back | `ip rule`, `ip route show table 179` |
//!
//! `driver` follows these tables by rtnetlink: dump, apply notifications, dump again when some were lost. The rest does no
//! I/O and builds without the feature `driver`.

#[cfg(feature = "driver")]
pub mod driver;
pub mod links;
pub mod routes;
