//! `ferrolb bgp fib` and `ferrolb explain-route`: the routes that speakers install, and where they come from.

use ferrolb_speaker::admin::{KernelNextHop, KernelRoute, Request, RouteExplanation, RoutePath};

use crate::output::{Failure, Printer};
use crate::speakers::{Answers, Speakers};

/// Prints the routes that every speaker installs in the kernel.
///
/// # Errors
/// The API server or a speaker does not answer.
pub fn fib(speakers: Speakers<'_>, printer: Printer) -> Result<(), Failure> {
    let answers = speakers.ask(&Request::KernelRoutes)?;
    answers.print(printer, |answers: &Answers<Vec<KernelRoute>>, printer| {
        let headings = ["NETWORK", "TYPE", "NEXT HOPS", "METRIC", "STATE"];
        let table = answers.table(&headings, answers.rows(Vec::as_slice), |route| {
            let state = printer.mark(route.state == "installed", &route.state);
            vec![route.prefix.clone(), route.kind.clone(), next_hops(route), route.metric.to_string(), state]
        });
        let none = "no routes: routeDistribution is not enabled, or no node has a pod network\n";
        table.unwrap_or_else(|| none.to_owned())
    })
}

/// Prints where packets to an address or prefix go, and which routes there are to it.
///
/// # Errors
/// The API server or a speaker does not answer, or the text is neither an address nor a prefix.
pub fn explain_route(speakers: Speakers<'_>, destination: &str, printer: Printer) -> Result<(), Failure> {
    let answers = speakers.ask(&Request::ExplainRoute { destination: destination.to_owned() })?;
    answers.print(printer, |answers: &Answers<RouteExplanation>, printer| {
        let line = |(node, explanation): (&str, &RouteExplanation)| {
            let node = if answers.cluster { format!("{node}: ") } else { String::new() };
            let works = explanation.kernel.is_some() && explanation.cause.is_none();
            format!("{node}{}\n", printer.mark(works, &explanation.summary))
        };
        let text: String = answers.iter().map(line).collect();
        let paths = answers.rows(|explanation| &explanation.paths);
        let headings = ["NETWORK", "FROM", "NEXT HOP", "LOCPRF", "PATH", "REMARKS"];
        let table = answers.table(&headings, paths, |RoutePath { peer, node, route }| {
            let from = node.as_ref().map_or_else(|| peer.clone(), |node| format!("{node} ({peer})"));
            let preference = route.local_pref.map_or_default(|preference| preference.to_string());
            let (path, remarks) = (route.as_path.clone(), route.remarks.join(", "));
            vec![route.prefix.clone(), from, route.next_hop.clone(), preference, path, remarks]
        });
        text + &table.map_or_default(|table| "\n".to_owned() + &table)
    })
}

pub(crate) fn next_hops(route: &KernelRoute) -> String {
    let several = route.next_hops.len() > 1;
    let next_hop = |KernelNextHop { gateway, interface, weight }: &KernelNextHop| {
        let weight = if several { format!(" weight {weight}") } else { String::new() };
        format!("{gateway} dev {interface}{weight}")
    };
    route.next_hops.iter().map(next_hop).collect::<Vec<_>>().join(", ")
}
