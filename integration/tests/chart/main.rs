//! The chart, rendered by Helm itself: what it installs, what it refuses, and that its documentation is true.
//!
//! Needs `lab/kubernetes/get.sh` to have built Helm (`make kubernetes`) or a Go compiler; without either the tests
//! are skipped. Those in `cluster` install the chart on a real API server, too.
//!
//! `make docs` (`BLESS=1`) writes what is made of other things: the entries of `values.schema.json`, `docs/values.md`,
//! `docs/reference.md`, `docs/faults.md`, `files/added-values.yaml`, `files/default-values.yaml`, and the picture of the benchmarks.

mod agreement;
mod alerts;
#[cfg(test)]
mod cluster;
#[cfg(test)]
mod configuration;
#[cfg(test)]
mod faults;
#[cfg(test)]
mod helm;
#[cfg(test)]
mod manifests;
#[cfg(test)]
mod monitoring;
#[cfg(test)]
mod picture;
#[cfg(test)]
mod programs;
#[cfg(test)]
mod reference;
#[cfg(test)]
mod refusals;
#[cfg(test)]
mod releases;
#[cfg(test)]
mod schema;
#[cfg(test)]
#[path = "../manual/variants.rs"]
mod variants;
#[cfg(test)]
mod workloads;
