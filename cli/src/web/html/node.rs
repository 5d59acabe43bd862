//! One node: its speaker, addresses, sessions and routes to pods.

use ferrolb_speaker::admin::{Bgp, KernelRoute, Request};
use maud::{Html, html};

use super::parts::{answered, badge, node_state, panel, properties, table};
use super::tables::{address_table, fault_panel, move_table, session_table};
use crate::output::list_cell;
use crate::routes::next_hops;
use crate::speakers::ExecError;
use crate::web::collector::Collector;
use crate::web::model::{Address, Health, Model};
use crate::web::page::Page;

/// The answers that only the page of a node needs.
pub(super) struct NodeDetails {
    routes: Result<Vec<KernelRoute>, ExecError>,
    bgp: Result<Bgp, ExecError>,
}

pub(super) async fn ask(collector: &Collector, node: &str) -> NodeDetails {
    NodeDetails {
        routes: collector.ask(node, &Request::KernelRoutes).await,
        bgp: collector.ask(node, &Request::Bgp).await,
    }
}

pub(super) fn view(model: &Model<'_>, name: &str, details: &NodeDetails) -> Html {
    let Some(node) = model.node(name) else {
        return html! { p { "This page does not ask a speaker on a node of this name." } };
    };
    let announces = |address: &Address<'_>| address.owners.contains(&name) || address.advertisers.contains(&name);

    let mut facts = vec![("State", badge(node.health, &node_state(node)))];
    if let Some(status) = node.overview.map(|overview| &overview.status) {
        facts.push(("Version", html! { (status.version) }));
        for member in &status.members {
            facts.push(("Started", html! { (member.started) }));
            facts.push(("Gossip address", html! { (member.address) }));
            facts.push(("Interfaces", html! { (list_cell(member.interfaces.iter().flatten())) }));
        }
        let announced = model.addresses.iter().filter(|address| announces(address)).count();
        facts.extend(crate::connections::remark(status, announced).map(|remark| ("Connections", html! { (remark) })));
        for limit in &status.connections.limits {
            facts.push(("Connections", html! { "A move can reset connections: " (limit) }));
        }
    }

    html! {
        (fault_panel(model, &|each| each.fault.name_of("Node") == Some(name) || each.nodes.contains(name)))
        (panel("Speaker", &html! { div .stale[node.age.is_some()] { (properties(&facts)) } }))
        (panel("Addresses", &address_table(model, &announces)))
        (panel("Sessions with routers", &session_table(model, &|session| session.node == name)))
        @if node.overview.is_some_and(|overview| overview.mesh_sessions > 0) {
            (panel("Sessions with nodes", &answered(&details.bgp, |bgp| mesh(name, bgp))))
        }
        (panel("Routes to pods", &answered(&details.routes, |routes| kernel_routes(routes))))
        (panel("Moves", &move_table(model, &|moved| moved.from == name || moved.to == name)))
    }
}

fn mesh(name: &str, bgp: &Bgp) -> Html {
    let mut peers: Vec<_> = bgp.peers.iter().filter_map(|peer| Some((peer.node.as_ref()?, peer))).collect();
    peers.sort_by_key(|(_, peer)| peer.is_established());
    table(&["Session", "Address", "State"], peers, |(other, peer)| {
        html! {
            tr {
                td { a href=(Page::session(name, &peer.name)) { (name) " – " (other) } }
                td .mono { (peer.remote) }
                td .text { (badge(Health::of_session(peer), &peer.state)) }
            }
        }
    })
}

fn kernel_routes(routes: &[KernelRoute]) -> Html {
    let health = |route: &KernelRoute| if route.state == "installed" { Health::Up } else { Health::Degraded };
    let mut routes: Vec<&KernelRoute> = routes.iter().collect();
    routes.sort_by_key(|route| health(route));
    table(&["Network", "Type", "Next hops", "Metric", "State"], routes, |route| {
        html! {
            tr {
                td .mono { (route.prefix) }
                td { (route.kind) }
                td .mono { (next_hops(route)) }
                td { (route.metric) }
                td .text { (badge(health(route), &route.state)) }
            }
        }
    })
}
