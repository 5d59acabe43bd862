//! The topology as a drawing: addresses, nodes and routers in three columns, each sorted by name.

use std::collections::{BTreeMap, BTreeSet};

use maud::{Html, html};

use super::parts::{badge, node_link, node_state};
use super::tables::session_state;
use crate::output::counted;
use crate::web::model::{Address, Health, Model};
use crate::web::page::Page;

/// Left edge and width of each column.
const ADDRESSES: (usize, usize) = (2, 190);
const NODES: (usize, usize) = (256, 214);
const ROUTERS: (usize, usize) = (562, 136);
const WIDTH: usize = 700;
/// Height of the headings, of a box, and of a box with its least margin.
const TOP: usize = 24;
const BOX: usize = 22;
const ROW: usize = 26;
/// Least number of rows over which the boxes are spread.
const MIN_ROWS: usize = 14;
/// Width of a character of the monospaced font, rounded up.
const CHARACTER: usize = 7;
/// Maximum number of layer 2 addresses with a box of their own. Above it, each owner has one box.
const MAX_SINGLE: usize = 18;

/// A box of the drawing.
struct Label {
    name: String,
    remark: String,
    health: Health,
    page: Page,
}

/// Addresses that share a box.
struct Group<'a> {
    label: Label,
    nodes: BTreeSet<&'a str>,
    is_bgp: bool,
}

pub(super) fn drawing(model: &Model<'_>) -> Html {
    let groups = groups(model);
    let height = ROW * MIN_ROWS.max(groups.len()).max(model.nodes.len()).max(model.routers.len());
    let middle = |index: usize, count: usize| TOP + height * (2 * index + 1) / (2 * count);
    let rows: BTreeMap<&str, usize> =
        model.nodes.iter().enumerate().map(|(index, node)| (node.name, middle(index, model.nodes.len()))).collect();

    html! {
        svg .drawing viewBox={ "0 0 " (WIDTH) " " (TOP + height) } role="group" aria-label="Addresses, nodes and routers" {
            @for ((x, _), heading) in [(ADDRESSES, "Services"), (NODES, "Nodes"), (ROUTERS, "Routers")] {
                text .note x=(x) y="14" { (heading) }
            }
            @for (index, group) in groups.iter().enumerate() {
                @let y = middle(index, groups.len());
                g .addresses {
                    @for to in group.nodes.iter().filter_map(|node| rows.get(node)) {
                        path .line .(group.label.health.class()) .faint[group.is_bgp] d=(curve(ADDRESSES, y, NODES, *to)) {}
                    }
                    (draw(&group.label, ADDRESSES, y))
                }
            }
            @for (index, node) in model.nodes.iter().enumerate() {
                @let page = Page::Node(node.name.to_owned());
                @let label = Label { name: node.name.to_owned(), remark: node_state(node), health: node.health, page };
                g .stale[node.age.is_some()] data-key=(node.name) { (draw(&label, NODES, middle(index, model.nodes.len()))) }
            }
            @for (index, router) in model.routers.iter().enumerate() {
                @let y = middle(index, model.routers.len());
                @for session in &router.sessions {
                    // Each router has a point of its own on the edge of the node's box.
                    @let offset = BOX * (2 * index + 1) / (2 * model.routers.len());
                    @let from = rows.get(session.node).map_or(0, |row| row + offset - BOX / 2);
                    // The pages of the node and of the router have the same links for the keyboard.
                    a .session .(session.health.class()) href=(Page::session(session.node, router.name)) tabindex="-1" {
                        title { (session.node) " – " (router.name) ": " (session_state(session)) }
                        path .line .(session.health.class()) d=(curve(NODES, from, ROUTERS, y)) {}
                        @if session.peer.bfd.is_some() && session.health != Health::Unknown {
                            circle cx=(NODES.0 + NODES.1 + 6) cy=(from) r="3" {}
                        }
                    }
                }
                @let remark = format!("{}/{}", router.established(), router.sessions.len());
                @let page = Page::Router(router.name.to_owned());
                (draw(&Label { name: router.name.to_owned(), remark, health: router.health(), page }, ROUTERS, y))
            }
            @if model.routers.is_empty() { text .note x=(ROUTERS.0) y=(middle(0, 1)) { "No BGP peers" } }
        }
        @if !model.routers.is_empty() {
            p .note { "Sessions: solid is Established, dashed is down, dotted is unknown. ● BFD is up, ○ BFD is down." }
        }
        ul .narrow {
            @for node in &model.nodes { li { (node_link(node.name)) " " (badge(node.health, &node_state(node))) } }
            @for router in &model.routers {
                @let sessions = format!("{} of {} sessions up", router.established(), router.sessions.len());
                li { a href=(Page::Router(router.name.to_owned())) { (router.name) } " " (badge(router.health(), &sessions)) }
            }
        }
    }
}

fn groups<'a>(model: &Model<'a>) -> Vec<Group<'a>> {
    let mut layer2: Vec<&Address<'a>> = model.addresses.iter().filter(|address| !address.owners.is_empty()).collect();
    layer2.sort_by_key(|address| address.ip);

    let mut groups = Vec::new();
    let silent: Vec<_> =
        model.addresses.iter().filter(|it| it.owners.is_empty() && it.advertisers.is_empty()).collect();
    groups.extend(group(&silent, "none", Page::Search(String::new()), false));
    if layer2.len() <= MAX_SINGLE {
        for shared in layer2.chunk_by(|a, b| a.ip == b.ip) {
            groups
                .extend(shared.first().and_then(|first| group(shared, "", Page::Search(first.ip.to_string()), false)));
        }
    } else {
        for node in &model.nodes {
            let owned: Vec<_> = layer2.iter().copied().filter(|address| address.owners.contains(&node.name)).collect();
            groups.extend(group(&owned, "", Page::Node(node.name.to_owned()), false));
        }
    }
    let routed: Vec<_> = model.addresses.iter().filter(|address| !address.advertisers.is_empty()).collect();
    groups.extend(group(&routed, "BGP", Page::Search("bgp".to_owned()), true));
    groups
}

/// The box of some addresses. It leads to the Service if there is only one, and to `page` otherwise.
fn group<'a>(addresses: &[&Address<'a>], remark: &str, page: Page, is_bgp: bool) -> Option<Group<'a>> {
    let worst = addresses.iter().min_by_key(|address| address.health)?;
    let count = addresses.iter().map(|address| address.ip).collect::<BTreeSet<_>>().len();
    let name = match (addresses.len(), count) {
        (1, _) => worst.service.to_owned(),
        (_, 1) => worst.ip.to_string(),
        _ => counted(count, "address", "addresses"),
    };
    let remark = if remark.is_empty() && worst.ip.is_ipv6() && addresses.len() == 1 { "IPv6" } else { remark };
    let page = if addresses.len() == 1 { Page::Service(worst.service.to_owned()) } else { page };

    let nodes = addresses.iter().flat_map(|address| if is_bgp { &address.advertisers } else { &address.owners });
    let label = Label { name, remark: remark.to_owned(), health: worst.health, page };
    Some(Group { label, nodes: nodes.copied().collect(), is_bgp })
}

fn draw(Label { name, remark, health, page }: &Label, (x, width): (usize, usize), y: usize) -> Html {
    let room = (width / CHARACTER).saturating_sub(remark.len() * 3 / 4 + 4);
    html! {
        a .box .(health.class()) href=(page) {
            title { (name) " " (remark) }
            rect x=(x) y=(y - BOX / 2) width=(width) height=(BOX) rx="4" {}
            text .mono x=(x + 6) y=(y + 4) { tspan .symbol { (health.symbol()) } " " (shortened(name, room)) }
            text .remark x=(x + width - 6) y=(y + 4) text-anchor="end" { (remark) }
        }
    }
}

/// A text without its middle if it is too long: names differ at their beginning or at their end.
fn shortened(text: &str, room: usize) -> String {
    let length = text.chars().count();
    if length <= room {
        return text.to_owned();
    }
    let half = room.saturating_sub(1) / 2;
    text.chars().take(half).chain(['…']).chain(text.chars().skip(length - half)).collect()
}

/// A curve from the right edge of one column to the left edge of the next.
fn curve((x, width): (usize, usize), from: usize, (end, _): (usize, usize), to: usize) -> String {
    let start = x + width;
    // Nearly straight: lines that cross at clear angles are easy to follow.
    let bend = (end - start) / 5;
    format!("M{start} {from}C{} {from} {} {to} {end} {to}", start + bend, end - bend)
}
