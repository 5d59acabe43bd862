//! Writes the policy rules and routing tables of the [return path](crate::return_path).

use std::io;
use std::ops::RangeInclusive;

use rtnetlink::packet_route::RouteNetlinkMessage::{self, DelRoute, DelRule, GetRoute, GetRule, NewRoute, NewRule};
use rtnetlink::packet_route::route::{RouteAttribute, RouteMessage, RouteScope, RouteType};
use rtnetlink::packet_route::rule::{RuleAction, RuleAttribute, RuleMessage};

use super::netlink::{FAMILIES, Netlink, family_of};
use crate::numbers::{RETURN_PATH_RULE, RETURN_PATH_TABLES};
use crate::return_path::ReturnRoute;
use crate::routes::PROTOCOL;

const TABLES: RangeInclusive<u32> = RETURN_PATH_TABLES + 1..=RETURN_PATH_TABLES + 15;

/// Gives the kernel the rules and tables of these routes, and removes all others of the return path. What is right stays untouched.
///
/// # Errors
/// The first refusal of the kernel. The other gateways are written all the same.
pub fn write_return_routes(routes: &[ReturnRoute], mask: u32) -> io::Result<()> {
    let mut netlink = Netlink::open()?;
    let desired: Vec<RouteNetlinkMessage> = routes.iter().flat_map(|route| messages(route, mask)).collect();

    let mut result = Ok(());
    for found in read(&mut netlink)? {
        if desired.iter().any(|desired| is_same(desired, &found)) {
            continue;
        }
        if let NewRule(rule) = found {
            result = result.and(netlink.request(DelRule(rule), 0));
        } else if let NewRoute(route) = found {
            result = result.and(netlink.request(DelRoute(route), 0));
        }
    }

    for route in routes {
        let created = messages(route, mask).into_iter().try_for_each(|message| netlink.create(message));
        result = result.and(created.map_err(|error| io::Error::other(format!("via {}: {error}", route.gateway))));
    }
    result
}

/// Whether the kernel has a policy rule of the return path.
///
/// # Errors
/// The kernel does not list its rules and routes.
pub fn has_return_routes() -> io::Result<bool> {
    Ok(read(&mut Netlink::open()?)?.iter().any(|message| matches!(message, NewRule(_))))
}

/// The routes of one table, and then its rule.
fn messages(route: &ReturnRoute, mask: u32) -> Vec<RouteNetlinkMessage> {
    let mut default = RouteMessage::default();
    default.header.address_family = family_of(route.gateway);
    default.header.protocol = PROTOCOL.into();
    default.header.kind = RouteType::Unicast;
    default.attributes = vec![RouteAttribute::Table(route.table), RouteAttribute::Oif(route.index)];

    let mut messages = Vec::new();
    for subnet in &route.subnets {
        let mut direct = default.clone();
        direct.header.scope = RouteScope::Link;
        direct.header.destination_prefix_length = subnet.prefix_len();
        direct.attributes.push(RouteAttribute::Destination(subnet.addr().into()));
        messages.push(NewRoute(direct));
    }
    default.attributes.push(RouteAttribute::Gateway(route.gateway.into()));

    let mut rule = RuleMessage::default();
    rule.header.family = family_of(route.gateway);
    rule.header.action = RuleAction::ToTable;
    rule.attributes = vec![
        RuleAttribute::Priority(RETURN_PATH_RULE),
        RuleAttribute::Protocol(PROTOCOL.into()),
        RuleAttribute::FwMark(route.mark),
        RuleAttribute::FwMask(mask),
        RuleAttribute::Table(route.table),
    ];
    messages.extend([NewRoute(default), NewRule(rule)]);
    messages
}

/// The kernel's rules and routes of the return path.
fn read(netlink: &mut Netlink) -> io::Result<Vec<RouteNetlinkMessage>> {
    let mut found = Vec::new();
    let mut take = |message| found.extend(Some(message).filter(is_own));
    for family in FAMILIES {
        let mut rules = RuleMessage::default();
        rules.header.family = family;
        netlink.dump(GetRule(rules), &mut take)?;

        // One by one, since the main table may have a million routes.
        for table in TABLES {
            let mut routes = RouteMessage::default();
            routes.header.address_family = family;
            routes.attributes.push(RouteAttribute::Table(table));
            netlink.dump(GetRoute(routes), &mut take)?;
        }
    }
    Ok(found)
}

fn is_own(message: &RouteNetlinkMessage) -> bool {
    if let NewRule(RuleMessage { attributes, .. }) = message {
        return attributes.contains(&RuleAttribute::Priority(RETURN_PATH_RULE))
            && attributes.contains(&RuleAttribute::Protocol(PROTOCOL.into()));
    }
    let is_table =
        |attribute: &RouteAttribute| matches!(attribute, RouteAttribute::Table(table) if TABLES.contains(table));
    matches!(message, NewRoute(route) if route.attributes.iter().any(is_table))
}

/// Whether an object of the kernel is the desired one. The kernel adds attributes of its own.
fn is_same(desired: &RouteNetlinkMessage, found: &RouteNetlinkMessage) -> bool {
    match (desired, found) {
        (NewRule(desired), NewRule(found)) => {
            desired.header.family == found.header.family
                && desired.attributes.iter().all(|attribute| found.attributes.contains(attribute))
        }
        (NewRoute(desired), NewRoute(found)) => {
            desired.header.destination_prefix_length == found.header.destination_prefix_length
                && desired.attributes.iter().all(|attribute| found.attributes.contains(attribute))
        }
        _ => false,
    }
}
