//! Routes as rtnetlink messages, and back.
#![expect(
    clippy::wildcard_enum_match_arm,
    reason = "enums of rtnetlink grow with the kernel; other attributes do not matter here"
)]

use std::net::IpAddr;

use ipnet::IpNet;
use rtnetlink::packet_route::AddressFamily;
use rtnetlink::packet_route::route::{
    RouteAddress, RouteAttribute, RouteFlags, RouteHeader, RouteMessage, RouteNextHop, RouteNextHopAttribute,
    RouteNextHopFlags, RouteProtocol, RouteScope, RouteType, RouteVia,
};

use crate::routes::{Hop, MAIN_TABLE, NextHop, Route, RouteEntry, RouteKind, Target};

/// The message about a route; `None`: one that is to be removed, wherever it leads.
pub(super) fn message(
    (table, protocol): (u32, RouteProtocol),
    prefix: IpNet,
    metric: u32,
    route: Option<&Route>,
) -> RouteMessage {
    let target = route.map(|route| &route.target);
    let mut message = RouteMessage::default();
    message.header.address_family = family(prefix.addr());
    message.header.destination_prefix_length = prefix.prefix_len();
    message.header.protocol = protocol;
    message.header.scope = match target {
        Some(Target::Link(_)) => RouteScope::Link,
        // This matches any scope (Linux `fib_table_delete`).
        None if table != MAIN_TABLE => RouteScope::Nowhere,
        _ => RouteScope::Universe,
    };
    message.header.kind = match target {
        None => RouteType::Unspec,
        Some(Target::Unicast(_) | Target::Link(_)) => RouteType::Unicast,
        Some(Target::Blackhole) => RouteType::BlackHole,
        Some(Target::Unreachable) => RouteType::Unreachable,
    };
    let attributes = &mut message.attributes;
    match u8::try_from(table) {
        Ok(table) => message.header.table = table,
        Err(_) => attributes.push(RouteAttribute::Table(table)),
    }
    if let Some(Target::Link(interface)) = target {
        attributes.push(RouteAttribute::Oif(*interface));
    }
    attributes.push(RouteAttribute::Destination(route_address(prefix.addr())));
    attributes.push(RouteAttribute::Priority(metric));
    if let Some(source) = route.and_then(|route| route.source) {
        attributes.push(RouteAttribute::PrefSource(route_address(source)));
    }
    if let Some(Target::Unicast(next_hops)) = target {
        if let [next_hop] = &**next_hops {
            if next_hop.on_link {
                message.header.flags |= RouteFlags::OnLink;
            }
            attributes.push(RouteAttribute::Oif(next_hop.interface));
            attributes.push(match via(prefix, next_hop) {
                Some(via) => RouteAttribute::Via(via),
                None => RouteAttribute::Gateway(route_address(next_hop.gateway)),
            });
        } else {
            let hop = |next_hop: &NextHop| {
                let mut hop = RouteNextHop::default();
                // `rtnh_hops` is the weight less one.
                hop.hops = u8::try_from(next_hop.weight.clamp(1, 256) - 1).unwrap_or(u8::MAX);
                hop.interface_index = next_hop.interface;
                if next_hop.on_link {
                    hop.flags |= RouteNextHopFlags::OnLink;
                }
                hop.attributes.push(match via(prefix, next_hop) {
                    Some(via) => RouteNextHopAttribute::Via(via),
                    None => RouteNextHopAttribute::Gateway(route_address(next_hop.gateway)),
                });
                hop
            };
            attributes.push(RouteAttribute::MultiPath(next_hops.iter().map(hop).collect()));
        }
    }
    message
}

pub(super) fn family(address: IpAddr) -> AddressFamily {
    if address.is_ipv4() { AddressFamily::Inet } else { AddressFamily::Inet6 }
}

pub(super) fn route_address(address: IpAddr) -> RouteAddress {
    match address {
        IpAddr::V4(address) => RouteAddress::Inet(address),
        IpAddr::V6(address) => RouteAddress::Inet6(address),
    }
}

/// The `RTA_VIA` of a router of the other version of IP. Any other router is an `RTA_GATEWAY`.
fn via(prefix: IpNet, next_hop: &NextHop) -> Option<RouteVia> {
    match (prefix, next_hop.gateway) {
        (IpNet::V4(_), IpAddr::V6(address)) => Some(RouteVia::Inet6(address)),
        _ => None,
    }
}

/// The route that a message is about.
pub(super) fn entry(message: &RouteMessage) -> Option<RouteEntry> {
    let RouteHeader { protocol, kind, .. } = message.header;
    let mut table = message.header.table.into();
    for attribute in &message.attributes {
        if let RouteAttribute::Table(number) = attribute {
            table = *number;
        }
    }

    let kind = match kind {
        RouteType::Unicast => RouteKind::Unicast,
        RouteType::BlackHole => RouteKind::Blackhole,
        RouteType::Unreachable => RouteKind::Unreachable,
        RouteType::Prohibit => RouteKind::Other("prohibit"),
        RouteType::Throw => RouteKind::Other("throw"),
        RouteType::Local => RouteKind::Other("local"),
        RouteType::Broadcast => RouteKind::Other("broadcast"),
        RouteType::Multicast => RouteKind::Other("multicast"),
        _ => RouteKind::Other("other"),
    };
    let hops = if kind == RouteKind::Unicast { next_hops(message).unwrap_or_default() } else { Vec::new() };
    let source = message.attributes.iter().find_map(|attribute| match attribute {
        RouteAttribute::PrefSource(RouteAddress::Inet(address)) => Some(IpAddr::V4(*address)),
        RouteAttribute::PrefSource(RouteAddress::Inet6(address)) => Some(IpAddr::V6(*address)),
        _ => None,
    });
    Some(RouteEntry {
        table,
        protocol: protocol.into(),
        prefix: prefix(message)?,
        metric: metric(message),
        kind,
        hops,
        source,
    })
}

/// The prefix that a message is about.
pub(super) fn prefix(message: &RouteMessage) -> Option<IpNet> {
    let RouteHeader { destination_prefix_length, address_family, .. } = message.header;
    let unspecified = if address_family == AddressFamily::Inet { IpAddr::from([0; 4]) } else { IpAddr::from([0; 16]) };
    let destination = message.attributes.iter().find_map(|attribute| match attribute {
        RouteAttribute::Destination(RouteAddress::Inet(address)) => Some(IpAddr::V4(*address)),
        RouteAttribute::Destination(RouteAddress::Inet6(address)) => Some(IpAddr::V6(*address)),
        _ => None,
    });
    IpNet::new(destination.unwrap_or(unspecified), destination_prefix_length).ok()
}

/// The metric of a message; 0: it has none.
pub(super) fn metric(message: &RouteMessage) -> u32 {
    let mut metrics = message.attributes.iter().filter_map(|attribute| match attribute {
        RouteAttribute::Priority(metric) => Some(*metric),
        _ => None,
    });
    metrics.next().unwrap_or_default()
}

/// The next hops of a message; `None`: it has none.
pub(super) fn next_hops(message: &RouteMessage) -> Option<Vec<Hop>> {
    let attributes = &message.attributes;
    attributes.iter().find_map(|attribute| match attribute {
        RouteAttribute::Oif(interface) => Some(vec![Hop {
            interface: *interface,
            gateway: attributes.iter().find_map(gateway_of_route),
            weight: 1,
            on_link: message.header.flags.contains(RouteFlags::OnLink),
        }]),
        RouteAttribute::MultiPath(hops) => {
            let hop = |hop: &RouteNextHop| Hop {
                interface: hop.interface_index,
                gateway: hop.attributes.iter().find_map(gateway_of_hop),
                weight: u16::from(hop.hops) + 1,
                on_link: hop.flags.contains(RouteNextHopFlags::OnLink),
            };
            Some(hops.iter().map(hop).collect())
        }
        _ => None,
    })
}

fn gateway_of_route(attribute: &RouteAttribute) -> Option<IpAddr> {
    use RouteAttribute::{Gateway, Via};
    match *attribute {
        Gateway(RouteAddress::Inet(address)) | Via(RouteVia::Inet(address)) => Some(address.into()),
        Gateway(RouteAddress::Inet6(address)) | Via(RouteVia::Inet6(address)) => Some(address.into()),
        _ => None,
    }
}

fn gateway_of_hop(attribute: &RouteNextHopAttribute) -> Option<IpAddr> {
    use RouteNextHopAttribute::{Gateway, Via};
    match *attribute {
        Gateway(RouteAddress::Inet(address)) | Via(RouteVia::Inet(address)) => Some(address.into()),
        Gateway(RouteAddress::Inet6(address)) | Via(RouteVia::Inet6(address)) => Some(address.into()),
        _ => None,
    }
}
