//! The speaker: announces the addresses of Services from one node, by ARP and NDP and over BGP.
//!
//! | Noun | What it is | From |
//! |---|---|---|
//! | [`Node`] | the state machine of this node: an [`Input`](node::Input) leads to [`Output`](node::Output)s | |
//! | [`Observation`](node::Observation) | state reported by the kernel and the drivers; inputs are derived from it | |
//! | [`Report`](node::Report) | a status object or an event that the node writes | Kubernetes |
//! | [`Snapshot`] | everything that the node knows at one moment, with [`HostState`](plan::HostState) and [`TimerState`](plan::TimerState) | |
//! | [`NodePlan`] | what the node announces and claims, with a [`Reason`] for each address; made by [`plan::plan`] and nothing else | |
//! | [`Announcement`](plan::Announcement) | an address that the node announces by ARP or NDP | RFC 826, RFC 4861 |
//! | owner, successor, [`Preemption`](plan::Preemption) | the node that announces an address; the one that claims it next; a planned change of owner | VRRP (RFC 9568) |
//! | router, source | the identity, neighbours and origins of the node as plain data; MetalLB's resources, the mesh or Calico's resources, which add to it | `show running-config` |
//! | origin | a prefix that the node originates, with its attributes and its cause | RFC 4271 |
//! | [`BgpPlan`](plan::BgpPlan) | the export of the router: the BGP sessions, the Adj-RIB-Out of each, and the reasons for what is not in it | RFC 4271 |
//! | update group | peers that receive the same routes | FRR, Cisco |
//! | draining | the node is cordoned or tainted, and hands over | `kubectl drain`, RFC 8326 |
//! | [`Recorder`](record::Recorder) | writes the inputs and outputs of a `Node`; [`record::replay`] compares them with this build | |
//! | [`Request`](admin::Request), [`Response`](admin::Response) | the protocol of the admin socket | |
//! | [`Fault`](admin::Fault) | a condition that harms clients, or a remark, as `ferrolb status` lists it; found by [`faults`] | |
//! | [`Network`](network::Network) | the uplinks of the node, and its way to the other nodes | |
//! | [`Rings`](rings::Rings) | for each address, the other nodes that may have a connection to it | |
//! | [`Avoidance`](plan::Avoidance), [`Outage`](plan::Outage) | the endpoints that connections avoid or give up; the reason, for one node | |
//! | [`ControlPlane`](control_plane::ControlPlane) | the address of the API server, which a speaker can announce in place of Services | kubeadm's `controlPlaneEndpoint` |
//! | check, [dry run](checks::dry_run) | a test by which a speaker judges a node, listed in [`checks`]; one that sends a packet through the own kernel | |
//! | impairment, hold-down | a failed check as gossip carries it; the time before its confirmation and after its repair | |
//! | proof, hint | a failed check that shows that a node cannot serve; one that only suggests it | |
//! | [`Prober`](checks::reachability::Prober) | the part of the `Node` that gives the verdict on each other machine | |
//!
//! `run` connects the `Node` to gossip, links, ARP, BGP and the API server. It needs Linux and the feature `driver`.
#![cfg_attr(
    not(feature = "driver"),
    expect(dead_code, unused_imports, unreachable_pub, reason = "only `run` uses some items of the other modules")
)]

pub mod admin;
pub mod checks;
#[cfg(feature = "driver")]
mod cni;
pub mod control_plane;
mod excluded_interfaces;
pub mod faults;
mod learned_routes;
#[cfg(feature = "driver")]
pub mod metrics;
pub mod network;
pub mod node;
pub mod plan;
pub mod record;
pub mod rings;
#[cfg(feature = "driver")]
pub mod run;
#[cfg(feature = "driver")]
mod takeover;

pub use learned_routes::{LearnedRoutes, bgp_route};
pub use node::Node;
pub use plan::{NodePlan, PartitionPolicy, Reason, Snapshot, Strategy};
