//! One BGP session with its routes, and all sessions of one router.

use std::collections::BTreeSet;
use std::net::IpAddr;

use ferrolb_speaker::admin::{Bgp, BgpRoute, Direction, Request};
use ferrolb_speaker::plan::WithheldRoute;
use ipnet::IpNet;
use maud::{Html, html};

use super::parts::{answered, badge, node_link, node_state, panel, properties, service_link, table};
use super::search::Query;
use super::tables::{fault_panel, session_state, session_table};
use crate::bgp;
use crate::speakers::ExecError;
use crate::web::collector::Collector;
use crate::web::model::{Health, Model, Session};

/// Maximum number of received routes that are fetched. A full table would keep the speaker busy for seconds, again and again.
const MAX_RECEIVED: usize = 20_000;

/// The answers that only the page of a session needs.
pub(super) struct SessionDetails {
    /// Includes the sessions with other nodes.
    bgp: Bgp,
    advertised: Result<Vec<BgpRoute>, ExecError>,
    withheld: Result<Vec<WithheldRoute>, ExecError>,
    received: Result<Vec<BgpRoute>, ExecError>,
}

pub(super) async fn ask(collector: &Collector, node: &str, peer: &str) -> SessionDetails {
    let routes = |direction| Request::BgpRoutes { peer: peer.to_owned(), direction };
    let bgp: Bgp = collector.ask(node, &Request::Bgp).await.unwrap_or_default();

    let families = bgp.peers.iter().filter(|it| it.name == peer).flat_map(|peer| &peer.families);
    let received = if families.map(|family| family.received).sum::<usize>() > MAX_RECEIVED {
        Err(ExecError::Refused(format!("more than {MAX_RECEIVED} routes; use `ferrolb explain-route`")))
    } else {
        collector.ask(node, &routes(Direction::Received)).await
    };
    SessionDetails {
        bgp,
        advertised: collector.ask(node, &routes(Direction::Advertised)).await,
        withheld: collector.ask(node, &Request::WithheldRoutes { peer: peer.to_owned() }).await,
        received,
    }
}

pub(super) fn router(model: &Model<'_>, name: &str) -> Html {
    html! {
        (fault_panel(model, &|each| each.fault.name_of("BGPPeer") == Some(name)))
        (panel("Sessions", &session_table(model, &|session| session.peer.name == name)))
        @for node in model.nodes_without_answer() {
            p { "The sessions of " (node_link(node.name)) " are unknown, because its speaker has not answered." }
        }
    }
}

pub(super) fn view(model: &Model<'_>, node: &str, peer: &str, filter: &str, details: &SessionDetails) -> Html {
    let with_router = model.sessions().find(|session| session.node == node && session.peer.name == peer);
    let with_node = details.bgp.peers.iter().find(|it| it.name == peer);
    let Some(session) = with_router.or(with_node.map(|peer| Session { node, peer, health: Health::of_session(peer) }))
    else {
        return html! { p { (node_link(node)) " reports no such session." } };
    };

    let query = Query::new(filter);
    let services: BTreeSet<(IpAddr, &str)> =
        model.addresses.iter().map(|address| (address.ip, address.service)).collect();
    html! {
        (panel("Session", &facts(model, &session)))
        form #filter action="/session" role="search" aria-label="Routes" {
            input type="hidden" name="node" value=(node);
            input type="hidden" name="peer" value=(peer);
            input type="search" name="q" value=(filter) aria-label="Filter routes" placeholder="Filter routes by address, prefix or Service";
        }
        (panel("Advertised", &answered(&details.advertised, |routes| route_table(routes, &services, &query))))
        (panel("Not advertised", &answered(&details.withheld, |routes| withheld_table(&session, routes, &query))))
        (panel("Received from the peer", &answered(&details.received, |routes| route_table(routes, &services, &query))))
    }
}

fn facts(model: &Model<'_>, session: &Session<'_>) -> Html {
    let Session { node, peer, health } = *session;
    // The state of a session that is down changes with each attempt to connect.
    let since = peer.since.as_ref().filter(|_| peer.is_established()).map_or_default(|since| format!(" since {since}"));
    let state = model.node(node).map_or_default(node_state);
    let more = if health == Health::Unknown { Vec::new() } else { bgp::properties(peer) };

    let mut facts = vec![
        ("state", html! { (badge(health, &session_state(session))) (since) }),
        ("node", html! { (node_link(node)) " (" (state) "), AS " (peer.local_asn) }),
        ("peer", html! { (peer.remote) ", AS " (bgp::asn(peer)) }),
        ("times established", html! { (peer.established) }),
    ];
    facts.extend(more.iter().map(|(name, value)| (name.as_str(), html! { (value) })));
    html! { div .stale[health == Health::Unknown] { (properties(&facts)) } }
}

/// `services` has each address with its Service.
fn route_table(routes: &[BgpRoute], services: &BTreeSet<(IpAddr, &str)>, query: &Query) -> Html {
    let within = |prefix: IpNet| {
        let from_first = services.range((prefix.network(), "")..);
        from_first.take_while(move |(address, _)| prefix.contains(address)).map(|(_, service)| *service)
    };
    let routes = routes.iter().filter_map(|route| Some((route, route.prefix.parse().ok()?)));
    let routes = routes
        .filter(|(_, prefix)| query.matches_prefix(*prefix) || within(*prefix).any(|name| query.matches_name(name)));

    let headings = ["Network", "Next hop", "MED", "LOCAL_PREF", "Path", "Communities", "Remarks", "Service"];
    table(&headings, routes, |(route, prefix)| {
        html! {
            tr {
                @for cell in bgp::route_cells(route) { td .mono { (cell) } }
                td .name {
                    @if let Some(first) = within(prefix).next() { (service_link(first)) }
                    @if let more @ 1.. = within(prefix).skip(1).count() { " and " (more) " more" }
                }
            }
        }
    })
}

fn withheld_table(session: &Session<'_>, routes: &[WithheldRoute], query: &Query) -> Html {
    let unsent = bgp::unsent_routes(session.peer);
    let matches = |route: &&WithheldRoute| {
        query.matches_prefix(route.prefix) || route.service.iter().any(|name| query.matches_name(name))
    };
    let table = table(&["Network", "Service", "Why not"], routes.iter().filter(matches), |route| {
        html! {
            tr {
                td .mono { (route.prefix) }
                td .name { @if let Some(service) = &route.service { (service_link(service)) } }
                td .text { (route.reason) }
            }
        }
    });
    html! {
        @for sentence in &unsent { p { (badge(Health::Down, sentence)) } }
        @if unsent.is_empty() || !routes.is_empty() { (table) }
    }
}
