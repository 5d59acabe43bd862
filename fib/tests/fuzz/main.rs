//! The reconciler on the kernel in memory: under faults that are chosen, and under random ones.
//!
//! `SEED` and `FUZZ_ITERATIONS` choose another run than the one of `cargo test`, `FUZZ_SECONDS=60` one for a time.

#[cfg(test)]
mod faults;
#[cfg(test)]
mod host;
#[cfg(test)]
mod random;
#[cfg(test)]
#[path = "../common/rib.rs"]
mod rib;
