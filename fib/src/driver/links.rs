//! Links, their addresses and their on-link routes from rtnetlink messages.
#![expect(
    clippy::wildcard_enum_match_arm,
    reason = "enums of rtnetlink grow with the kernel; other messages and attributes do not matter here"
)]

use std::collections::BTreeSet;
use std::io;
use std::net::IpAddr;
use std::pin::pin;

use futures::StreamExt as _;
use ipnet::IpNet;
use rtnetlink::packet_core::{NLM_F_DUMP, NLM_F_REQUEST, NetlinkMessage, NetlinkPayload};
use rtnetlink::packet_route::address::{AddressAttribute, AddressMessage};
use rtnetlink::packet_route::link::{InfoKind, LinkAttribute, LinkFlags, LinkInfo, LinkMessage, State};
use rtnetlink::packet_route::route::{RouteHeader, RouteMessage, RouteType};
use rtnetlink::packet_route::{AddressFamily, RouteNetlinkMessage};
use rtnetlink::proto::NetlinkProtoError;
use rtnetlink::{Handle, MulticastGroup};

use super::follow::Table;
use super::route_filter::RouteFilter;
use super::route_message::{metric, next_hops, prefix};
use crate::links::{Change, Kind, Link, Links, is_subnet};

/// The protocols of the host's own routes: `kernel`, `boot`, `static`, `ra` and `dhcp`. A routing daemon may have a million.
const HOST_PROTOCOLS: &[u8] = &[2, 3, 4, 9, 16];

impl Table for Links {
    const NAME: &'static str = "links";
    const GROUPS: &'static [MulticastGroup] = &[
        MulticastGroup::Link,
        MulticastGroup::Ipv4Ifaddr,
        MulticastGroup::Ipv6Ifaddr,
        MulticastGroup::Ipv4Route,
        MulticastGroup::Ipv6Route,
    ];
    const ROUTES: RouteFilter<'static> = RouteFilter::Of(HOST_PROTOCOLS);

    /// Links first, then addresses: the kernel runs one dump at a time for a socket, and an address needs its link.
    async fn dump(handle: &Handle) -> io::Result<Self> {
        let mut table = Self::default();
        apply_dump(&mut table, handle, RouteNetlinkMessage::GetLink(LinkMessage::default())).await?;
        apply_dump(&mut table, handle, RouteNetlinkMessage::GetAddress(AddressMessage::default())).await?;
        Self::ROUTES.for_each(|route| apply_route(&mut table, &route, true)).await?;
        Ok(table)
    }

    fn apply(&mut self, notification: RouteNetlinkMessage) -> bool {
        let mut needs_dump = false;
        match &notification {
            RouteNetlinkMessage::NewRoute(route) => apply_route(self, route, true),
            RouteNetlinkMessage::DelRoute(route) => apply_route(self, route, false),
            // The kernel removes IPv4 routes with their address and does not notify of them.
            RouteNetlinkMessage::DelAddress(address) if address.header.family == AddressFamily::Inet => {
                needs_dump = self.get(address.header.index).is_some_and(|link| !link.routes.is_empty());
            }
            _ => {}
        }

        if let Some(change) = change(notification) {
            Self::apply(self, change);
        }
        needs_dump
    }
}

/// rtnetlink's own dumps fail if a link changes meanwhile, and on a node whose pods come and go, all may fail.
async fn apply_dump(links: &mut Links, handle: &Handle, request: RouteNetlinkMessage) -> io::Result<()> {
    let mut request = NetlinkMessage::from(request);
    request.header.flags = NLM_F_REQUEST | NLM_F_DUMP;
    let mut answers = pin!(handle.request(request).map_err(io::Error::other)?);
    while let Some(answer) = answers.next().await {
        match answer.map(|message| message.payload) {
            Ok(NetlinkPayload::InnerMessage(object)) => drop(Table::apply(links, object)),
            Ok(NetlinkPayload::Error(error)) => return Err(error.to_io()),
            // A link with an attribute that cannot be decoded does not hide the others.
            Ok(_) | Err(rtnetlink::Error::NetlinkProtoError(NetlinkProtoError::MalformedMessage { .. })) => {}
            Err(error) => return Err(io::Error::other(error)),
        }
    }
    Ok(())
}

fn apply_route(links: &mut Links, message: &RouteMessage, exists: bool) {
    let is_main = message.header.table == RouteHeader::RT_TABLE_MAIN && message.header.kind == RouteType::Unicast;
    let Some(prefix) = prefix(message).filter(|_| is_main) else { return };
    for hop in next_hops(message).unwrap_or_default() {
        if prefix.prefix_len() == 0 || hop.gateway.is_none() && is_subnet(&prefix) {
            links.apply(Change::Route { index: hop.interface, route: (prefix, metric(message)), exists });
        }
    }
}

/// The change that `message` describes, if it is about a link or an address.
fn change(message: RouteNetlinkMessage) -> Option<Change> {
    match message {
        RouteNetlinkMessage::NewLink(message) => link(message).map(Change::Link),
        RouteNetlinkMessage::DelLink(message) => {
            concerns_link(&message).then_some(Change::LinkRemoved(message.header.index))
        }
        RouteNetlinkMessage::NewAddress(message) => {
            address(&message).map(|address| Change::Address { index: message.header.index, address })
        }
        RouteNetlinkMessage::DelAddress(message) => {
            address(&message).map(|address| Change::AddressRemoved { index: message.header.index, address })
        }
        _ => None,
    }
}

/// Whether a message is about the link itself. A bridge notifies the same group of its ports, with its own family: a
/// port that leaves the bridge is "deleted" there and lives on.
fn concerns_link(message: &LinkMessage) -> bool {
    message.header.interface_family == AddressFamily::Unspec
}

/// The link of a message that describes one wholly. Wireless drivers send messages of the same type with nothing but
/// an event; those lack the operational state.
fn link(message: LinkMessage) -> Option<Link> {
    if !concerns_link(&message) {
        return None;
    }
    let flags = message.header.flags;
    let mut name = None;
    let mut mac = None;
    let mut state = None;
    let mut master = None;
    let mut kind = Kind::Device;
    let mut parent = None;
    let mut parent_elsewhere = false;
    let mut mtu = 0;
    for attribute in message.attributes {
        match attribute {
            LinkAttribute::IfName(value) => name = Some(value),
            LinkAttribute::Address(value) => mac = value.try_into().ok(),
            LinkAttribute::OperState(value) => state = Some(value),
            LinkAttribute::LinkInfo(infos) => kind = kind_of(infos),
            LinkAttribute::Link(value) => parent = Some(value).filter(|index| *index != 0),
            LinkAttribute::LinkNetNsId(_) => parent_elsewhere = true,
            LinkAttribute::Mtu(value) => mtu = value,
            LinkAttribute::Controller(value) => master = Some(value).filter(|index| *index != 0),
            _ => {}
        }
    }
    let running = matches!(state?, State::Up | State::Unknown);
    Some(Link {
        index: message.header.index,
        name: name?,
        mac,
        up: flags.contains(LinkFlags::Up),
        carrier: flags.contains(LinkFlags::LowerUp) && running,
        arp: !flags.contains(LinkFlags::NoArp),
        broadcast: flags.contains(LinkFlags::Broadcast),
        loopback: flags.contains(LinkFlags::Loopback),
        master,
        kind,
        // An index of another namespace means nothing here.
        parent: parent.filter(|_| !parent_elsewhere),
        mtu,
        addresses: Vec::new(),
        routes: BTreeSet::new(),
    })
}

fn kind_of(infos: Vec<LinkInfo>) -> Kind {
    let kind = infos.into_iter().find_map(|info| match info {
        LinkInfo::Kind(kind) => Some(kind),
        _ => None,
    });
    match kind {
        None => Kind::Device,
        Some(InfoKind::Bridge) => Kind::Bridge,
        Some(InfoKind::Bond) => Kind::Bond,
        Some(InfoKind::Vlan) => Kind::Vlan,
        Some(InfoKind::MacVlan | InfoKind::MacVtap) => Kind::MacVlan,
        Some(InfoKind::IpVlan | InfoKind::IpVtap) => Kind::IpVlan,
        Some(InfoKind::Vrf) => Kind::Vrf,
        Some(other) => Kind::Other(other.to_string()),
    }
}

/// The link's own address: on point-to-point links `IFA_ADDRESS` is the peer's and `IFA_LOCAL` the own, IPv6 addresses
/// without a peer come as `IFA_ADDRESS` alone (`rtnetlink(7)`).
fn address(message: &AddressMessage) -> Option<IpNet> {
    let find = |pick: fn(&AddressAttribute) -> Option<IpAddr>| message.attributes.iter().find_map(pick);
    let local = find(|attribute| match attribute {
        AddressAttribute::Local(address) => Some(*address),
        _ => None,
    });
    let address = local.or_else(|| {
        find(|attribute| match attribute {
            AddressAttribute::Address(address) => Some(*address),
            _ => None,
        })
    });
    IpNet::new(address?, message.header.prefix_len).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    const FLAGS: LinkFlags = LinkFlags::Up.union(LinkFlags::Broadcast).union(LinkFlags::LowerUp);

    fn message(family: AddressFamily, attributes: Vec<LinkAttribute>) -> LinkMessage {
        let mut message = LinkMessage::default();
        message.header.interface_family = family;
        message.header.index = 7;
        message.header.flags = FLAGS;
        message.attributes = attributes;
        message
    }

    fn whole() -> Vec<LinkAttribute> {
        vec![
            LinkAttribute::IfName("eth0".into()),
            LinkAttribute::OperState(State::Up),
            LinkAttribute::Address(vec![2, 0, 0, 0, 0, 1]),
        ]
    }

    fn new_link(attributes: Vec<LinkAttribute>) -> Option<Link> {
        match change(RouteNetlinkMessage::NewLink(message(AddressFamily::Unspec, attributes))) {
            Some(Change::Link(link)) => Some(link),
            None => None,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn whole_message_describes_a_link() {
        let link = new_link(whole()).expect("a link");
        assert_eq!((link.index, link.name.as_str(), link.mac), (7, "eth0", Some([2, 0, 0, 0, 0, 1])));
        assert!(link.up && link.carrier && link.arp && link.broadcast && !link.loopback);
        assert_eq!(link.master, None);
    }

    #[test]
    fn carrier_is_there_when_up_or_unknown() {
        for (state, carrier) in [
            (State::Up, true),
            (State::Unknown, true),
            (State::Down, false),
            (State::LowerLayerDown, false),
            (State::Dormant, false),
            (State::Testing, false),
            (State::NotPresent, false),
        ] {
            let mut attributes = whole();
            attributes.push(LinkAttribute::OperState(state));
            assert_eq!(new_link(attributes).expect("a link").carrier, carrier, "{state:?}");
        }
    }

    #[test]
    fn carrier_is_gone_with_the_lower_layer_even_where_the_driver_does_not_tell() {
        let mut message = message(AddressFamily::Unspec, whole());
        message.attributes.push(LinkAttribute::OperState(State::Unknown));
        message.header.flags = LinkFlags::Up;
        assert!(link(message).is_some_and(|link| link.up && !link.carrier));
    }

    #[test]
    fn master_and_odd_hardware_addresses_are_understood() {
        let mut attributes = whole();
        attributes.push(LinkAttribute::Controller(9));
        attributes.push(LinkAttribute::Address(vec![0; 20]));
        let link = new_link(attributes).expect("a link");
        assert_eq!((link.master, link.mac), (Some(9), None));
    }

    #[test]
    fn kind_parent_and_mtu_are_understood() {
        let mut attributes = whole();
        attributes.push(LinkAttribute::LinkInfo(vec![LinkInfo::Kind(InfoKind::MacVlan)]));
        attributes.push(LinkAttribute::Link(3));
        attributes.push(LinkAttribute::Mtu(9000));
        let link = new_link(attributes.clone()).expect("a link");
        assert_eq!((link.kind, link.parent, link.mtu), (Kind::MacVlan, Some(3), 9000));
        attributes.push(LinkAttribute::LinkNetNsId(0));
        assert_eq!(new_link(attributes).expect("a link").parent, None, "of another namespace");
        for (info, kind) in [
            (InfoKind::Vlan, Kind::Vlan),
            (InfoKind::Bond, Kind::Bond),
            (InfoKind::Bridge, Kind::Bridge),
            (InfoKind::IpVlan, Kind::IpVlan),
            (InfoKind::Vrf, Kind::Vrf),
            (InfoKind::Veth, Kind::Other("veth".into())),
            (InfoKind::Other("novel".into()), Kind::Other("novel".into())),
        ] {
            let mut attributes = whole();
            attributes.push(LinkAttribute::LinkInfo(vec![LinkInfo::Kind(info)]));
            assert_eq!(new_link(attributes).expect("a link").kind, kind);
        }
    }

    #[test]
    fn messages_of_bridges_and_wireless_events_are_not_about_the_link() {
        let bridge = || message(AddressFamily::Bridge, whole());
        assert_eq!(change(RouteNetlinkMessage::NewLink(bridge())), None);
        assert_eq!(change(RouteNetlinkMessage::DelLink(bridge())), None);
        assert_eq!(new_link(vec![LinkAttribute::IfName("wlan0".into())]), None);
        let gone = message(AddressFamily::Unspec, whole());
        assert_eq!(change(RouteNetlinkMessage::DelLink(gone)), Some(Change::LinkRemoved(7)));
    }

    #[test]
    fn own_address_is_taken_not_the_peers() {
        let (own, peer): (IpAddr, IpAddr) = ([192, 0, 2, 1].into(), [192, 0, 2, 2].into());
        let mut message = AddressMessage::default();
        message.header.index = 7;
        message.header.prefix_len = 32;
        message.attributes = vec![AddressAttribute::Address(peer), AddressAttribute::Local(own)];
        let expected = IpNet::new(own, 32).expect("a prefix");
        assert_eq!(
            change(RouteNetlinkMessage::NewAddress(message.clone())),
            Some(Change::Address { index: 7, address: expected })
        );
        message.attributes.pop();
        let expected = IpNet::new(peer, 32).expect("a prefix");
        assert_eq!(
            change(RouteNetlinkMessage::DelAddress(message.clone())),
            Some(Change::AddressRemoved { index: 7, address: expected })
        );
        message.header.prefix_len = 33;
        assert_eq!(change(RouteNetlinkMessage::NewAddress(message)), None);
    }
}
