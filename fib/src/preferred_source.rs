//! The source address of a node whose routers have a route to its own address, as on `lo`.
//!
//! By itself Linux takes the address of the outgoing link, and a connection from there cannot change to another link.

use std::net::IpAddr;

use crate::links::{Link, Links};

/// The addresses that a node advertises as its own, and the routers that receive them. Empty: it advertises none.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PreferredSource {
    /// The addresses, at most one of each family.
    pub addresses: Vec<IpAddr>,
    /// The addresses of numbered routers.
    pub routers: Vec<IpAddr>,
    /// The links to unnumbered routers.
    pub interfaces: Vec<String>,
}

impl PreferredSource {
    /// The addresses that some link has. The kernel refuses any other as a source.
    pub fn present(&self, links: &Links) -> Vec<IpAddr> {
        let is_present = |own: &IpAddr| links.iter().flat_map(|link| &link.addresses).any(|it| it.addr() == *own);
        self.addresses.iter().copied().filter(is_present).collect()
    }

    /// The links that lead to the routers. Other routers could not answer these addresses.
    pub fn uplinks<'a>(&self, links: &'a Links) -> Vec<&'a Link> {
        let has_distant_router = self.routers.iter().any(|router| links.to_neighbour(*router).is_none());
        let is_uplink = |link: &&Link| {
            self.interfaces.contains(&link.name)
                || self.routers.iter().any(|router| link.is_on_link(*router))
                || has_distant_router && link.default_metric().is_some()
        };
        links.iter().filter(is_uplink).collect()
    }
}
