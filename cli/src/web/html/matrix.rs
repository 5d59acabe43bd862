//! The topology of a large cluster as a matrix: a column for each node, a row for each router.

use maud::{Html, html};

use super::parts::node_state;
use super::tables::session_state;
use crate::web::model::{Health, Model, Node};
use crate::web::page::Page;

/// Number of nodes in one block of the matrix.
const COLUMNS: usize = 40;

pub(super) fn grid(model: &Model<'_>) -> Html {
    html! {
        @for nodes in model.nodes.chunks(COLUMNS) { (block(model, nodes)) }
        p .note { "✓ up, ✕ down, ▲ has a fault, ? no answer. An empty cell means that no session is configured." }
    }
}

fn block(model: &Model<'_>, nodes: &[Node<'_>]) -> Html {
    html! {
        table .matrix {
            tr {
                td {}
                @for node in nodes {
                    th scope="col" .(node.health.class()) { a href=(Page::Node(node.name.to_owned())) { (node.name) } }
                }
            }
            tr {
                th scope="row" { "speaker" }
                @for node in nodes {
                    (cell(node.health, &Page::Node(node.name.to_owned()), &format!("{}: {}", node.name, node_state(node))))
                }
            }
            @for router in &model.routers {
                @let session = |node: &Node<'_>| router.sessions.iter().find(|session| session.node == node.name);
                @if nodes.iter().any(|node| session(node).is_some()) {
                    tr {
                        th scope="row" { a href=(Page::Router(router.name.to_owned())) { (router.name) } }
                        @for node in nodes {
                            @if let Some(session) = session(node) {
                                @let title = format!("{} – {}: {}", node.name, router.name, session_state(session));
                                (cell(session.health, &Page::session(node.name, router.name), &title))
                            } @else {
                                td {}
                            }
                        }
                    }
                }
            }
        }
    }
}

/// The keyboard reaches the same pages through the headings.
fn cell(health: Health, page: &Page, title: &str) -> Html {
    html! { td .(health.class()) { a href=(page) title=(title) tabindex="-1" { (health.symbol()) } } }
}
