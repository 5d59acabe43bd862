//! `ferrolb bgp fib` and `ferrolb explain-route`: the routes that speakers install, and where they come from.

use ferrolb_speaker::admin::{KernelNextHop, KernelRoute, Request, RouteExplanation, RoutePath};

use crate::output::{Failure, Printer};
use crate::speakers::Speakers;

/// Prints the routes that every speaker installs in the kernel.
///
/// # Errors
/// The API server or a speaker does not answer.
pub fn fib(speakers: Speakers<'_>, printer: Printer) -> Result<(), Failure> {
    let answers = speakers.ask(&Request::KernelRoutes)?;
    answers.print(printer, |printer| {
        let all: Vec<(&str, Vec<KernelRoute>)> = answers.parse();
        let routes = all.iter().flat_map(|(node, routes)| routes.iter().map(move |route| (*node, route)));
        let headings = ["NETWORK", "TYPE", "NEXT HOPS", "METRIC", "STATE"];
        let table = answers.table(&headings, routes, |route| {
            let state = printer.mark(route.state == "installed", &route.state);
            vec![route.prefix.clone(), route.kind.clone(), next_hops(route), route.metric.to_string(), state]
        });
        let none = "no routes: routeDistribution is not enabled, or no node has pods' networks\n";
        table.unwrap_or_else(|| none.to_owned()) + &answers.failures(printer)
    })
}

/// Prints where packets to an address or prefix go, and which routes there are to it.
///
/// # Errors
/// The API server or a speaker does not answer, or the text is neither an address nor a prefix.
pub fn explain_route(speakers: Speakers<'_>, destination: &str, printer: Printer) -> Result<(), Failure> {
    let answers = speakers.ask(&Request::ExplainRoute { destination: destination.to_owned() })?;
    answers.print(printer, |printer| {
        let all: Vec<(&str, RouteExplanation)> = answers.parse();
        let line = |(node, explanation): &(&str, RouteExplanation)| {
            let node = if answers.cluster { format!("{node}: ") } else { String::new() };
            let works = explanation.kernel.is_some() && explanation.cause.is_none();
            format!("{node}{}\n", printer.mark(works, &explanation.summary))
        };
        let text: String = all.iter().map(line).collect();
        let paths = all.iter().flat_map(|(node, explanation)| explanation.paths.iter().map(move |path| (*node, path)));
        let headings = ["NETWORK", "FROM", "NEXT HOP", "LOCPRF", "PATH", "REMARKS"];
        let table = answers.table(&headings, paths, |RoutePath { peer, node, route }| {
            let from = node.as_ref().map_or_else(|| peer.clone(), |node| format!("{node} ({peer})"));
            let preference = route.local_pref.map(|preference| preference.to_string()).unwrap_or_default();
            let (path, remarks) = (route.as_path.clone(), route.remarks.join(", "));
            vec![route.prefix.clone(), from, route.next_hop.clone(), preference, path, remarks]
        });
        text + &table.map(|table| "\n".to_owned() + &table).unwrap_or_default() + &answers.failures(printer)
    })
}

fn next_hops(route: &KernelRoute) -> String {
    let several = route.next_hops.len() > 1;
    let next_hop = |KernelNextHop { gateway, interface, weight }: &KernelNextHop| {
        let weight = if several { format!(" weight {weight}") } else { String::new() };
        format!("{gateway} dev {interface}{weight}")
    };
    route.next_hops.iter().map(next_hop).collect::<Vec<_>>().join(", ")
}
