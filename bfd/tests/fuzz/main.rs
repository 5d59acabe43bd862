//! Arbitrary datagrams: nothing panics, every decoded packet encodes the same way again, and no packet leads to more
//! than two.
//!
//! `SEED` and `FUZZ_ITERATIONS` choose another run than the one of `cargo test`, `FUZZ_SECONDS=60` one for a time.

#[cfg(test)]
mod packets;
