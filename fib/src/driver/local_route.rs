//! Local routes that expire. They make an address the node's own, although no interface has it.
//!
//! IPv4 routes have no lifetime. They use a device whose only address has one: Linux removes the routes of a device with its last address
//! (`fib_inetaddr_event`).

use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr};

use rtnetlink::packet_core::{NLM_F_CREATE, NLM_F_REPLACE};
use rtnetlink::packet_route::RouteNetlinkMessage;
use rtnetlink::packet_route::address::{AddressAttribute, AddressCacheInfo, AddressScope};
use rtnetlink::packet_route::route::{RouteAttribute, RouteMessage, RouteProtocol, RouteScope, RouteType};
use rtnetlink::{AddressMessageBuilder, LinkUnspec};

use super::bridge::{create_bridge, remove_bridge};
use super::netlink::{Netlink, family_of};

/// Time after the last renewal at which a route expires.
const LIFETIME_SECONDS: u32 = 10;
const DEVICE_ADDRESS: Ipv4Addr = Ipv4Addr::new(169, 254, 77, 2);
/// The metric, which keeps a route apart from the kernel's own for the same address on an interface.
const METRIC: u32 = 179;
const RT_TABLE_LOCAL: u8 = 255;
const LOOPBACK_INDEX: u32 = 1;
const ESRCH: i32 = 3;
const REPLACE: u16 = NLM_F_CREATE | NLM_F_REPLACE;

/// The writer of at most one local route in each family.
#[derive(Debug)]
pub struct LocalRoutes {
    device: String,
}

#[expect(
    clippy::missing_errors_doc,
    reason = "every error is the kernel's: the process lacks `CAP_NET_ADMIN`, or the kernel bridges"
)]
impl LocalRoutes {
    /// The writer whose device has this name.
    pub const fn new(device: String) -> Self {
        Self { device }
    }

    /// Creates the device unless it exists, and returns its index. It is a bridge without ports, since not every kernel has `dummy`.
    pub fn create_device(&self) -> io::Result<u32> {
        let mut netlink = Netlink::open()?;
        create_bridge(&self.device)?;
        let index = netlink.link(&self.device)?.ok_or(ErrorKind::NotFound)?.header.index;
        netlink.request(RouteNetlinkMessage::SetLink(LinkUnspec::new_with_ifindex(index).up().build()), 0)?;
        Ok(index)
    }

    /// Removes the device, if it exists.
    pub fn remove_device(&self) -> io::Result<()> {
        let Some(link) = Netlink::open()?.link(&self.device)? else { return Ok(()) };
        remove_bridge(link.header.index)
    }

    /// Makes an address local for the next 10 s. The node's own connections to it come from `source`.
    pub fn renew(&self, address: IpAddr, source: IpAddr) -> io::Result<()> {
        let mut netlink = Netlink::open()?;
        let mut route = local_table_route(address, METRIC);
        if address.is_ipv6() {
            // A host may turn IPv6 off for new devices.
            route.attributes.extend([RouteAttribute::Oif(LOOPBACK_INDEX), RouteAttribute::Expires(LIFETIME_SECONDS)]);
        } else {
            let index = self.create_device()?;
            netlink.request(expiring_address(index), REPLACE)?;
            route.attributes.push(RouteAttribute::Oif(index));
        }

        let mut with_source = route.clone();
        with_source.attributes.push(RouteAttribute::PrefSource(source.into()));
        match netlink.request(RouteNetlinkMessage::NewRoute(with_source), REPLACE) {
            // The source is tentative, or gone for a moment.
            Err(error) if error.kind() == ErrorKind::InvalidInput => {
                netlink.request(RouteNetlinkMessage::NewRoute(route), REPLACE)
            }
            result => result,
        }
    }

    /// Removes the route of an address, if there is one.
    pub fn remove(address: IpAddr) -> io::Result<()> {
        match Netlink::open()?.request(RouteNetlinkMessage::DelRoute(local_table_route(address, METRIC)), 0) {
            Err(error) if error.raw_os_error() == Some(ESRCH) || error.kind() == ErrorKind::Unsupported => Ok(()),
            result => result,
        }
    }
}

pub(super) fn local_table_route(address: IpAddr, metric: u32) -> RouteMessage {
    let mut route = RouteMessage::default();
    route.header.address_family = family_of(address);
    route.header.destination_prefix_length = ipnet::IpNet::from(address).prefix_len();
    route.header.table = RT_TABLE_LOCAL;
    route.header.protocol = RouteProtocol::Static;
    route.header.scope = RouteScope::Host;
    route.header.kind = RouteType::Local;
    route.attributes = vec![RouteAttribute::Destination(address.into()), RouteAttribute::Priority(metric)];
    route
}

fn expiring_address(index: u32) -> RouteNetlinkMessage {
    let mut lifetime = AddressCacheInfo::default();
    lifetime.ifa_valid = LIFETIME_SECONDS;
    lifetime.ifa_preferred = LIFETIME_SECONDS;

    let mut address = AddressMessageBuilder::<Ipv4Addr>::new().ifindex(index).address(DEVICE_ADDRESS, 32).build();
    address.header.scope = AddressScope::Host;
    address.attributes.push(AddressAttribute::CacheInfo(lifetime));
    RouteNetlinkMessage::NewAddress(address)
}
