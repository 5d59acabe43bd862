//! Resources, legacy configuration and Helm values, through the public interface of the crate.

#![expect(clippy::unwrap_used, clippy::panic, clippy::indexing_slicing, reason = "a helper of tests may fail the test")]

mod bgp;
mod bgp_options;
mod change;
mod in_force;
mod keep_complete;
mod legacy_bgp;
mod older_forms;
mod peers;
mod reading;
mod support;
mod values;
mod verdicts;
