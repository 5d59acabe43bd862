//! Finds what keeps the return path from working on this node.

use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;

use ferrolb_config::{Config, Interfaces};
use ferrolb_fib::links::{Link, Links};
use ferrolb_fib::return_path::ReturnRoute;
use ferrolb_l2::SysctlKind::{self, ReturnPath, ReversePath};
use ferrolb_source::KernelSetting;
use ipnet::IpNet;

use super::driver_state::Sysctls;
use crate::node::Node;

/// The return path on the links of a node.
pub(crate) struct ReturnRoutes {
    routes: Vec<ReturnRoute>,
    /// The routes whose link has an earlier gateway.
    ignored: Vec<ReturnRoute>,
    /// The kernel's error numbers, by table.
    refused: BTreeMap<u32, i32>,
}

impl ReturnRoutes {
    pub(crate) fn of(node: &Node) -> Self {
        let path = node.plan().kernel.return_path.as_ref();
        let (routes, ignored) = path.map_or_default(|path| path.routes(node.links().all()));
        let refused = node.kernel_report().map_or_default(|report| report.refused_tables.clone());
        Self { routes, ignored, refused }
    }

    /// The problems of the node's links, each with its remedy.
    pub(super) fn problems(&self, config: &Config, links: &Links, sysctls: &Sysctls) -> Vec<KernelSetting> {
        let mut problems = Vec::new();
        for link in links.iter() {
            let name = &link.name;
            let setting =
                |kind: SysctlKind, message| KernelSetting { interface: name.clone(), kind: kind.to_string(), message };
            problems.extend(self.mistakes(link, config, links).into_iter().map(|text| setting(ReturnPath, text)));

            if let Some(gateway) = self.gateways_on(link).find(IpAddr::is_ipv4)
                && sysctls.is_strict(name)
            {
                let remedy = format!("set sysctl net.ipv4.conf.{name}.rp_filter=2");
                let message = format!("packets of clients behind {gateway} are dropped (rp_filter 1): {remedy}");
                problems.push(setting(ReversePath, message));
            }
        }
        problems
    }

    fn mistakes(&self, link: &Link, config: &Config, links: &Links) -> Vec<String> {
        let mut found = Vec::new();
        if !link.carrier {
            let mut gateways = config.return_path.iter().flat_map(|path| &path.spec.gateways);
            if let Some((gateway, _)) = gateways.find(|(gateway, _)| link.subnets().any(|net| net.contains(gateway))) {
                found.push(format!("the link to {gateway} has no carrier; check its cable and its switch"));
            }
            return found;
        }

        for route in self.routes.iter().filter(|route| route.index == link.index) {
            if let Some(error) = self.refused.get(&route.table).copied().map(io::Error::from_raw_os_error) {
                found.push(format!(
                    "the kernel rejects the policy rule or a route via {}, which needs NET_ADMIN: {error}",
                    route.gateway
                ));
            }
        }
        for gateway in self.gateways_on(link) {
            let is_no_router =
                |own: IpNet| own.addr() == gateway || (own.prefix_len() < 31 && own.broadcast() == gateway);
            if link.subnets().any(is_no_router) {
                found
                    .push(format!("{gateway} is the node's own or the broadcast address; correct returnPath.gateways"));
            }
        }
        for route in self.ignored.iter().filter(|route| route.index == link.index) {
            let remedy = "list one gateway for each link and family in returnPath.gateways";
            found.push(format!("{} is ignored; {remedy}", route.gateway));
        }

        if let Some(gateway) = self.lacks_address_for(link, config) {
            found.push(format!("replies cannot leave by {gateway}; give the link an address in its subnet"));
        }
        if let Some(subnet) = self.lacks_gateway_for(link, config, links) {
            let remedy = "add its router to returnPath.gateways, or correct the interface after the %";
            found.push(format!("{subnet} has a pool but no gateway; {remedy}"));
        }
        found
    }

    /// The gateways of the replies to requests that arrive at a link.
    pub(crate) fn gateways_on(&self, link: &Link) -> impl Iterator<Item = IpAddr> {
        self.routes.iter().filter(|route| route.index == link.index).map(|route| route.gateway)
    }

    /// A subnet with a pool whose gateway was probably forgotten: the link has one of the other family, or one names an unknown interface.
    fn lacks_gateway_for(&self, link: &Link, config: &Config, links: &Links) -> Option<IpNet> {
        let gateways = &config.return_path.as_ref()?.spec.gateways;
        let is_unknown = |name: &String| links.by_name(name).is_none();

        for subnet in link.subnets() {
            let has_family = |gateway: IpAddr| gateway.is_ipv4() == subnet.addr().is_ipv4();
            let is_misnamed =
                gateways.iter().any(|(gateway, name)| has_family(*gateway) && name.as_ref().is_some_and(is_unknown));
            let is_expected = is_misnamed || self.gateways_on(link).next().is_some();

            let mut ranges = config.pools.values().flat_map(|pool| &pool.ranges);
            if is_expected
                && !self.gateways_on(link).any(has_family)
                && ranges.any(|range| subnet.contains(&range.first()))
            {
                return Some(subnet.trunc());
            }
        }
        None
    }

    /// An unused gateway that is meant for a link: it names the link, or an advertisement does, and the link has no address of its family.
    fn lacks_address_for(&self, link: &Link, config: &Config) -> Option<IpAddr> {
        let gateways = &config.return_path.as_ref()?.spec.gateways;
        let mut interfaces = config.l2_advertisements.iter().map(|ad| &ad.interfaces);
        let is_advertised = interfaces.any(|all| matches!(all, Interfaces::Named(names) if names.contains(&link.name)));

        for (gateway, interface) in gateways {
            let is_meant = match interface {
                Some(name) => *name == link.name,
                None => is_advertised && link.subnets().all(|subnet| subnet.addr().is_ipv4() != gateway.is_ipv4()),
            };
            if is_meant && self.routes.iter().chain(&self.ignored).all(|route| route.gateway != *gateway) {
                return Some(*gateway);
            }
        }
        None
    }
}
