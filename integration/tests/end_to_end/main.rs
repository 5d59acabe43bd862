//! The main job with the real daemons: values in, a client reaches the address, things break, the client reaches it again.
//!
//! Needs the workspace's binaries (`cargo build --workspace`), `ip`, `nft`, `curl` and root or user namespaces; without
//! the latter the tests are skipped.

#[cfg(test)]
mod bad_input;
#[cfg(test)]
mod bgp;
#[cfg(test)]
mod bgp_options;
#[cfg(test)]
mod bgp_sessions;
#[cfg(test)]
mod bgp_with_bfd;
#[cfg(test)]
mod blocks;
#[cfg(test)]
mod calico;
#[cfg(test)]
mod checks;
#[cfg(test)]
mod common;
#[cfg(test)]
mod compare;
#[cfg(test)]
mod connections;
#[cfg(test)]
mod control_plane;
#[cfg(test)]
mod controller;
#[cfg(test)]
mod cost;
#[cfg(test)]
mod devices;
#[cfg(test)]
mod fabric;
#[cfg(test)]
mod failover;
#[cfg(test)]
mod faults;
#[cfg(test)]
mod gossip_key;
#[cfg(test)]
mod guarded;
#[cfg(test)]
mod hangs;
#[cfg(test)]
mod hosts;
#[cfg(test)]
mod kernel_routes;
#[cfg(test)]
mod macvlans;
#[cfg(test)]
mod ping;
#[cfg(test)]
mod pod_network;
#[cfg(test)]
mod process;
#[cfg(test)]
mod record;
#[cfg(test)]
mod restraint;
#[cfg(test)]
mod routes;
#[cfg(test)]
mod sick_nodes;
#[cfg(test)]
mod small_router;
mod status;
#[cfg(test)]
mod uplinks;
