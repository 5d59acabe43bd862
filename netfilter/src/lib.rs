//! The packet rules of a node: nftables tables as plain data, and the entries of conntrack.
//!
//! | Noun | What it is | From |
//! |---|---|---|
//! | [`Table`](table::Table), [`Set`](table::Set), [`Chain`](table::Chain) | what the kernel should hold; each feature has its own table | `nft(8)` |
//! | [`Statement`](statement::Statement) | one match or action of a rule | `nft(8)` |
//! | [`Change`](change::Change) | one step of the transaction that turns a table into another | `nf_tables.h` |
//! | [`Reconciler`](reconciler::Reconciler) | the state machine that writes, repairs, renews and removes all tables | |
//! | [`Rules`](ring::Rules), [`Ring`](ring::Ring) | the table that keeps connections when an address moves; the nodes that may have a connection | GitHub's GLB, "second chance" |
//! | [`Probe`](probe::Probe) | a TCP segment and an ICMP echo request that test the way to another node | RFC 792, RFC 4443 |
//! | [`control_plane`], [`masquerade`] | the tables that deliver the API server's address, and that hide pods behind their node | |
//! | [`node_address`] | the table that lets masqueraded connections change their uplink | |
//! | [`return_path`], [`ping`] | the tables that mark replies with the link of their request, and that answer ping for Services | |
//! | [`dead_endpoints`], [`repeat`], [`reset`] | the table that makes kube-proxy choose another endpoint; the header of its copies; the segment that ends a client's connection | |
//! | [`loops`] | the table that keeps packets for unused ports and addresses from returning to the router | |
//! | [`dry_run`] | a packet that shows what the node would do with a client's, and its table | |
//! | [`Echo`](echo::Echo) | a request that tests the way to the pods of another node | RFC 792, RFC 4443 |
//! | `driver::Nftables`, `driver::Conntrack` | the kernel's tables and connections, by netlink | `nfnetlink.h` |
//!
//! Every packet of the node passes the base chains. Each costs it about 30 ns, and half as much again for each rule that begins with a
//! lookup, `meta`, `ct` or a mask. So a table has few base chains, and their rules begin with a comparison of at most four octets of a
//! header where they can: `nft_do_chain` does that inline.
//!
//! Without the feature `driver` the crate does no I/O.

pub mod change;
pub mod connection;
pub mod control_plane;
pub mod dead_endpoints;
#[cfg(feature = "driver")]
pub mod driver;
pub mod dry_run;
pub mod echo;
pub mod loops;
pub mod masquerade;
pub mod node_address;
pub mod numbers;
pub mod ping;
pub mod probe;
pub mod reconciler;
pub mod repeat;
pub mod reset;
pub mod return_path;
pub mod ring;
mod segment;
pub mod statement;
pub mod table;
