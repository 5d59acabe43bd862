//! MetalLB's rules for addresses, a case for each: what a Service requests, what it gets, which events it has.

#![expect(clippy::unwrap_used, clippy::indexing_slicing, reason = "a helper of tests may fail the test")]

mod change;
mod classes;
mod external_ips;
mod model;
mod pick;
mod previous;
mod promise;
mod reconcile;
mod recreated_pool;
mod service;
mod sharing;
mod stack;
mod unusable;
mod world;
mod writes;
