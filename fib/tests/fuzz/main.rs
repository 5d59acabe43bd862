//! The reconciler on the kernel in memory: under faults that are chosen, and under random ones.

#[cfg(test)]
mod faults;
#[cfg(test)]
mod host;
#[cfg(test)]
mod random;
#[cfg(test)]
#[path = "../common/rib.rs"]
mod rib;
