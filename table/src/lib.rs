//! Routing tables: ordered maps and sets of IP prefixes, for the RIBs of BGP and the routes in the kernel.
//!
//! | noun | what it is | octets for an IPv4, an IPv6 prefix |
//! | --- | --- | --- |
//! | [`Table`] | a value for each prefix; equal values are kept once | 9, 21 |
//! | [`PrefixSet`] | prefixes without values | 5, 17 |
//!
//! Both have the order of [`ipnet::IpNet`], and ignore the host bits of a prefix. They are sorted arrays, since a control plane looks up
//! exact prefixes: a tree bitmap finds longest matches faster, but takes three times the memory for scattered prefixes.

mod map;
mod set;
mod table;

pub use set::PrefixSet;
pub use table::Table;
