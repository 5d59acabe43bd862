//! Tests of the plans of nodes and of their reasons.

#![expect(clippy::unwrap_used, clippy::indexing_slicing, clippy::panic, reason = "a helper of tests may fail the test")]

mod avoidance;
mod bgp;
mod bgp_options;
mod bgp_properties;
mod cost;
mod coverage;
mod disputes;
mod drain;
mod election;
mod eligibility;
mod ending_moves;
mod explain;
mod faults;
mod felix;
mod former_nodes;
mod impairments;
mod journal;
mod living_choices;
mod mesh;
mod moves;
mod neighbors;
mod new_services;
mod node;
mod node_objects;
mod other_daemon;
mod partition;
mod pod_routes;
mod properties;
mod references;
mod rolling_update;
mod router_ids;
mod sessions;
mod shares;
mod sources;
mod stale_routes;
mod subnets;
mod verdicts;
mod world;
