//! The driver against real daemons and against packets that no daemon would send, in network namespaces. Skipped with a
//! message without the privileges to create namespaces or without the daemons.

#[cfg(test)]
mod crafted;
#[cfg(test)]
mod daemons;
#[cfg(test)]
mod echo;
#[cfg(test)]
mod lab;
#[path = "../../../lab/tests/namespaces/mod.rs"]
mod namespaces;
#[cfg(test)]
mod paths;
#[path = "../../../lab/src/skip.rs"]
pub mod skip;
