//! The pages as HTML. `maud` escapes every value; nothing here is inserted unescaped.

mod headline;
mod matrix;
mod moves;
mod node;
mod overview;
mod parts;
mod search;
mod service;
mod session;
mod tables;
mod topology;

use jiff::Timestamp;
use maud::{DOCTYPE, Html, html};

use super::collector::Collector;
use super::model::Model;
use super::now;
use super::page::Page;
use super::source::Source;

/// Asks the speakers for the details of a page, and renders it.
pub(super) async fn render(collector: &Collector, page: &Page) -> Html {
    let document = |content: &dyn Fn(&Model<'_>) -> Html| {
        let saved = if let Source::Bundle(bundle) = &collector.source { Some(bundle.time) } else { None };
        let state = collector.state.lock();
        let model = Model::new(&state, collector.source.is_whole(), now(), saved.unwrap_or_else(Timestamp::now));
        layout(page, &model, &collector.source.title(), saved, &content(&model))
    };

    match page {
        Page::Overview => document(&overview::view),
        Page::Faults => document(&overview::all_faults),
        Page::Moves => document(&moves::all_moves),
        Page::Search(text) => document(&|model| search::results(model, text)),
        Page::Router(name) => document(&|model| session::router(model, name)),
        Page::Move { node, id, address } => document(&|model| moves::one_move(model, node, *id, *address)),
        Page::Service(name) => {
            let explanations = service::ask(collector, name).await;
            document(&|model| service::view(model, name, &explanations))
        }
        Page::Node(name) => {
            let details = node::ask(collector, name).await;
            document(&|model| node::view(model, name, &details))
        }
        Page::Session { node, peer, filter } => {
            let routes = session::ask(collector, node, peer).await;
            document(&|model| session::view(model, node, peer, filter, &routes))
        }
    }
}

fn layout(page: &Page, model: &Model<'_>, source: &str, saved: Option<Timestamp>, content: &Html) -> Html {
    let faults = model.fault_rows;
    let query = if let Page::Search(text) = page { text.as_str() } else { "" };
    html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { @if faults > 0 { "(" (faults) ") " } (page.title()) " · ferrolb" }
                link rel="stylesheet" href="/page.css";
                script type="module" src="/page.js" {}
            }
            body .overview[*page == Page::Overview] {
                header {
                    strong { "ferrolb" }
                    nav aria-label="Pages" {
                        @for target in [Page::Overview, Page::Faults, Page::Moves] {
                            a href=(target) aria-current=[(target == *page).then_some("page")] {
                                (target.title())
                                @if target == Page::Faults && faults > 0 { " " span .count { (faults) } }
                            }
                        }
                    }
                    form action="/search" role="search" aria-label="Cluster" {
                        input #search type="search" name="q" value=(query) aria-label="Search"
                            placeholder="Address, prefix, Service, node or router";
                    }
                    span .source {
                        (source)
                        @if let Some(time) = saved { " of " (time.strftime("%F %T")) }
                        " · times in UTC"
                    }
                }
                p #offline role="alert" hidden {}
                main {
                    @if *page != Page::Overview { h1 { (page.title()) } }
                    (content)
                }
            }
        }
    }
}
