//! Search for an address, a prefix or a part of a name.

use std::net::{IpAddr, SocketAddr};

use ferrolb_config::addresses::parse_ip;
use ipnet::IpNet;
use maud::{Html, html};

use super::parts::{badge, node_link, node_state, panel, table};
use super::tables::{address_table, fault_panel, move_table, session_table};
use crate::web::model::{Address, Model, Node, Session};

/// The search that finds the addresses that no node announces.
pub(super) const UNANNOUNCED: &str = "not announced";

/// The text of a search field.
pub(super) struct Query {
    text: String,
    /// The text as a prefix or an address.
    prefix: Option<IpNet>,
}

impl Query {
    pub(super) fn new(text: &str) -> Self {
        let text = text.trim().to_lowercase();
        let address = parse_ip(&text).or_else(|| text.parse::<SocketAddr>().ok().map(|socket| socket.ip()));
        Self { prefix: address.map(IpNet::from).or_else(|| text.parse().ok()), text }
    }

    pub(super) fn matches_name(&self, name: &str) -> bool {
        name.to_lowercase().contains(&self.text)
    }

    pub(super) fn matches_prefix(&self, prefix: IpNet) -> bool {
        match self.prefix {
            Some(wanted) => wanted.contains(&prefix) || prefix.contains(&wanted),
            None => prefix.addr().to_string().contains(&self.text),
        }
    }

    fn matches_address(&self, address: IpAddr) -> bool {
        self.matches_prefix(address.into())
    }

    fn matches_socket(&self, socket: &str) -> bool {
        socket.parse::<SocketAddr>().is_ok_and(|socket| self.matches_address(socket.ip()))
    }
}

pub(super) fn results(model: &Model<'_>, text: &str) -> Html {
    let query = Query::new(text);
    let is_address = |address: &Address<'_>| {
        query.matches_address(address.ip)
            || query.matches_name(address.service)
            || address.owners.iter().any(|owner| query.matches_name(owner))
            || query.text == "bgp" && !address.advertisers.is_empty()
            || query.text == UNANNOUNCED && model.unannounced.addresses.contains(&address.ip)
    };
    let is_node = |node: &&Node<'_>| {
        let mut members = node.overview.into_iter().flat_map(|overview| &overview.status.members);
        query.matches_name(node.name) || members.any(|member| query.matches_socket(&member.address))
    };
    let is_session = |session: &Session<'_>| {
        query.matches_name(session.node)
            || query.matches_name(&session.peer.name)
            || query.matches_socket(&session.peer.remote)
    };

    let nodes = table(&["Node", "State"], model.nodes.iter().filter(is_node), |node| {
        html! { tr { td { (node_link(node.name)) } td .text { (badge(node.health, &node_state(node))) } } }
    });
    let moves = move_table(model, &|moved| {
        let mut names = moved.services.iter().chain([&moved.from, &moved.to]);
        query.matches_address(moved.address) || names.any(|name| query.matches_name(name))
    });
    html! {
        (fault_panel(model, &|each| {
            query.matches_name(&each.fault.object) || each.fault.address.is_some_and(|address| query.matches_address(address))
        }))
        (panel("Addresses", &address_table(model, &is_address)))
        (panel("Nodes", &nodes))
        (panel("Sessions", &session_table(model, &is_session)))
        (panel("Moves", &moves))
    }
}
