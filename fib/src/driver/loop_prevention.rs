//! Prevention of loops between this node and a router: packets to networks of Services that come back are refused.
//!
//! A router sends packets to such a network here. kube-proxy gives those to existing Services another destination before the kernel routes
//! them, and the default route would lead all others back to the router. So what the interface to the router receives meets a table of
//! unreachable networks first (`ip rule`: `from all iif eth0 lookup 179`). Packets of Pods and of the node itself do not: kube-proxy refuses
//! those to Services without endpoints.

use std::collections::HashSet;
use std::io;

use ipnet::IpNet;

use super::kernel_routes::KernelRoutes;
use crate::routes::{Route, Target};

/// Metric of the routes: without one, the kernel gives those of IPv6 another.
const METRIC: u32 = 1;
/// Number of the table.
const TABLE: u8 = 179;

/// The table of unreachable networks, and the rules that lead to it.
#[derive(Debug)]
pub struct LoopPrevention {
    table: KernelRoutes,
    /// The interface of the rules; `None`: the rules of an earlier process are unknown.
    interface: Option<String>,
}

// === impl LoopPrevention ===

impl LoopPrevention {
    /// Reads the routes that an earlier process has left under this protocol number.
    ///
    /// # Errors
    /// The netlink socket fails.
    pub fn open(protocol: u8) -> io::Result<Self> {
        KernelRoutes::open_table(protocol, TABLE).map(|table| Self { table, interface: None })
    }

    /// Refuses packets to these networks, and to no others, that come in by the interface. Changes by other programs are undone.
    ///
    /// # Errors
    /// The netlink socket fails, or the kernel refuses a rule.
    pub fn set(&mut self, interface: &str, networks: &[IpNet]) -> io::Result<()> {
        let desired: HashSet<IpNet> = networks.iter().map(IpNet::trunc).collect();
        let gone = self.table.fib().iter().map(|(network, ..)| network).filter(|network| !desired.contains(network));
        let mut changes: Vec<(IpNet, Option<Route>)> = gone.map(|network| (network, None)).collect();
        let unreachable = || Route { metric: METRIC, target: Target::Unreachable };
        changes.extend(desired.iter().map(|network| (*network, Some(unreachable()))));
        self.table.set(changes)?;
        self.table.repair()?;
        for ipv4 in [true, false] {
            let needed = desired.iter().any(|network| network.addr().is_ipv4() == ipv4);
            if !needed || self.interface.as_deref() != Some(interface) {
                self.table.remove_rules(ipv4)?;
            }
            if needed {
                self.table.add_rule(ipv4, interface)?;
            }
        }
        self.interface = Some(interface.to_owned());
        Ok(())
    }
}
