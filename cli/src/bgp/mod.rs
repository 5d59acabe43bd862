//! `ferrolb bgp`: BGP sessions and routes of speakers.

mod dump;
mod dump_args;
mod message_writer;
mod reset;

use std::fmt::Write as _;

use clap::{Args, Subcommand};
pub use dump::dump;
pub use dump_args::DumpArgs;
use ferrolb_speaker::admin::{Bgp, BgpFamily, BgpListener, BgpPeer, BgpRoute, Direction, Request};
use ferrolb_speaker::plan::WithheldRoute;
pub use reset::{ResetArgs, reset};
use serde::Deserialize as _;
use serde_json::{Value, json};

use crate::output::{Failure, Printer};
use crate::speakers::{Answers, ExecError, Speakers};

/// Commands about BGP.
#[derive(Debug, Clone, Subcommand)]
pub enum BgpCommand {
    /// One line for each session.
    Summary,
    /// Details of all sessions, or of those with one peer.
    Peers {
        /// Name of the BGPPeer [default: all].
        name: Option<String>,
    },
    /// The routes that are advertised to a peer, or received from it.
    Routes(RoutesArgs),
    /// The routes that are installed in the kernel: to the pods of other nodes and of the node itself.
    Fib,
    /// BGP messages as they are sent and received: one line each, or an MRT file.
    Dump(DumpArgs),
    /// Reset the session with a peer, or with --soft exchange all routes again.
    Reset(ResetArgs),
    /// The state that `migrate calico` compares, as JSON.
    #[command(hide = true)]
    Takeover,
}

/// The peer and the direction of routes.
#[derive(Debug, Clone, Args)]
#[group(required = true, multiple = false)]
pub struct RoutesArgs {
    /// Routes advertised to this peer (Adj-RIB-Out).
    #[arg(long, value_name = "PEER")]
    pub advertised: Option<String>,
    /// Addresses and networks that are not advertised to this peer, each with the reason.
    #[arg(long, value_name = "PEER")]
    pub not_advertised: Option<String>,
    /// Routes received from this peer (Adj-RIB-In); empty if the import policy accepts no routes.
    #[arg(long, value_name = "PEER")]
    pub received: Option<String>,
}

/// Prints one line for each session of every speaker.
///
/// # Errors
/// The API server or a speaker does not answer.
pub fn summary(speakers: Speakers<'_>, printer: Printer) -> Result<(), Failure> {
    let answers = speakers.ask(&Request::Bgp)?;
    answers.print(printer, summary_view)
}

/// Prints the details of the sessions of every speaker, or of those with the BGPPeer `name`.
///
/// # Errors
/// The API server or a speaker does not answer, or none has the peer.
pub fn peers(speakers: Speakers<'_>, name: Option<&str>, printer: Printer) -> Result<(), Failure> {
    let mut answers = speakers.ask(&Request::Bgp)?;
    for answer in &mut answers.all {
        if let Ok(bgp) = &answer.result {
            answer.result = peers_named(bgp, name);
        }
    }
    answers.print(printer, |answers: &Answers<Vec<BgpPeer>>, printer| {
        let mut peers = Vec::new();
        for (node, peer) in answers.rows(Vec::as_slice) {
            let node = if answers.cluster { format!("{node}: ") } else { String::new() };
            peers.push(node + &details(peer, printer));
        }
        peers.join("\n")
    })
}

/// The peers of an answer, or the one called `name`.
fn peers_named(bgp: &Value, name: Option<&str>) -> Result<Value, ExecError> {
    let Bgp { peers, .. } = Bgp::deserialize(bgp)?;
    let Some(name) = name else { return Ok(json!(peers)) };
    if let Some(peer) = peers.iter().find(|peer| peer.name == name) {
        return Ok(json!([peer]));
    }
    let known: Vec<String> = peers.into_iter().map(|peer| peer.name).collect();
    let known = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
    Err(ExecError::Refused(format!("this node has no BGP peer {name:?}; it has: {known}")))
}

/// Prints the routes that every speaker advertises to a peer, or receives from it.
///
/// # Errors
/// The API server or a speaker does not answer, or none has the peer.
pub fn routes(speakers: Speakers<'_>, args: &RoutesArgs, printer: Printer) -> Result<(), Failure> {
    if let Some(peer) = &args.not_advertised {
        return withheld_routes(speakers, peer, printer);
    }
    let (peer, direction) = match (&args.advertised, &args.received) {
        (Some(peer), _) => (peer, Direction::Advertised),
        (None, Some(peer)) => (peer, Direction::Received),
        (None, None) => return Err(Failure::BadInput("specify --advertised PEER or --received PEER".to_owned())),
    };
    let answers = speakers.ask(&Request::BgpRoutes { peer: peer.clone(), direction })?;
    answers.print(printer, |answers: &Answers<Vec<BgpRoute>>, _| {
        let headings = ["NETWORK", "NEXT HOP", "METRIC", "LOCPRF", "PATH", "COMMUNITIES", "REMARKS"];
        answers.table(&headings, answers.rows(Vec::as_slice), route_cells).unwrap_or_else(|| "no routes\n".to_owned())
    })
}

fn withheld_routes(speakers: Speakers<'_>, name: &str, printer: Printer) -> Result<(), Failure> {
    let answers = speakers.ask(&Request::WithheldRoutes { peer: name.to_owned() })?;
    let sessions: Answers<Bgp> = speakers.ask(&Request::Bgp)?.parse();
    answers.print(printer, |answers: &Answers<Vec<WithheldRoute>>, _| {
        let mut text = String::new();
        for (node, peer) in sessions.rows(|bgp| &bgp.peers).filter(|(_, peer)| peer.name == name) {
            for sentence in unsent_routes(peer) {
                writeln!(text, "{node}: {sentence}").ok();
            }
        }

        text.extend(answers.table(&["NETWORK", "SERVICE", "WHY NOT"], answers.rows(Vec::as_slice), |route| {
            vec![route.prefix.to_string(), or_dash(route.service.clone()), route.reason.clone()]
        }));
        if text.is_empty() { "No route is withheld from this peer.\n".to_owned() } else { text }
    })
}

/// The routes that the plan has for a peer and that its session does not carry, as sentences.
pub(crate) fn unsent_routes(peer: &BgpPeer) -> Vec<String> {
    if !peer.is_established() {
        return vec!["no route is advertised, because the session is down".to_owned()];
    }
    let sentence =
        |family: &BgpFamily| Some(format!("{} routes are not advertised: {}", family.family, family.unsent.as_ref()?));
    peer.families.iter().filter_map(sentence).collect()
}

/// Prints the state that `migrate calico` compares.
///
/// # Errors
/// The API server or a speaker does not answer.
pub fn takeover(speakers: Speakers<'_>, printer: Printer) -> Result<(), Failure> {
    speakers
        .ask(&Request::Takeover)?
        .print(printer, |_: &Answers, _| "add --output json, or run `ferrolb migrate calico`\n".to_owned())
}

fn summary_view(answers: &Answers<Bgp>, printer: Printer) -> String {
    let peers = answers.rows(|bgp| &bgp.peers);
    let headings = [
        "PEER", "NEIGHBOR", "TYPE", "AS", "MSGRCVD", "MSGSENT", "STATE", "SINCE", "PFXRCD", "PFXSNT", "BFD", "WHY NOT",
    ];
    let table = answers.table(&headings, peers, |peer| summary_cells(peer, printer));
    let nowhere = if answers.cluster { "any of the nodes" } else { "this node" };
    let mut waits = Vec::new();
    for (_, bgp) in answers.iter() {
        waits.extend(bgp.waits.iter().map(|wait| format!("{}: {wait}\n", bgp.node)));
        waits.extend(
            bgp.disabled.iter().map(|peer| format!("{}: {peer} is disabled by its BGPPeerOptions\n", bgp.node)),
        );
    }
    if table.is_none() && waits.is_empty() {
        return format!(
            "No BGP peer is configured for {nowhere}. If you expect one, `status` names errors in the configuration.\n"
        );
    }
    table.unwrap_or_default()
        + &waits.concat()
        + &answers.iter().map(|(_, bgp)| listener_errors(bgp)).collect::<String>()
}

fn summary_cells(peer: &BgpPeer, printer: Printer) -> Vec<String> {
    let up = peer.is_established();
    let sum = |count: fn(&BgpFamily) -> usize| peer.families.iter().map(count).sum::<usize>().to_string();
    let (sent, received) = peer.messages;
    let problem = if up {
        let of_bfd = peer.bfd.as_ref().and_then(|bfd| bfd.problem.clone());
        Some(of_bfd.into_iter().chain(peer.problem.clone()).chain(peer.maintenance()).collect::<Vec<_>>().join("; "))
    } else {
        peer.problem.clone().or_else(|| peer.last_error.clone())
    };
    vec![
        peer.name.clone(),
        peer.remote.clone(),
        or_dash(Some(peer.peer_type.clone())),
        asn(peer),
        received.to_string(),
        sent.to_string(),
        printer.mark(up, &peer.state),
        or_dash(peer.since.clone()),
        sum(|family| family.received),
        sum(|family| family.sent),
        peer.bfd.as_ref().map_or_else(|| "-".to_owned(), |bfd| printer.mark(bfd.state == "Up", &bfd.state)),
        or_dash(problem),
    ]
}

/// One line for each port that a speaker cannot listen on.
fn listener_errors(bgp: &Bgp) -> String {
    let line = |listener: &BgpListener| {
        let error = listener.error.as_ref()?;
        let vrf = listener.device.as_ref().map_or_default(|device| format!(" in VRF {device}"));
        Some(format!("\n{}: cannot listen on port {}{vrf}: {error}\n", bgp.node, listener.port))
    };
    bgp.listeners.iter().filter_map(line).collect()
}

pub(crate) fn asn(peer: &BgpPeer) -> String {
    peer.asn.map_or_else(|| "external".to_owned(), |asn| asn.to_string())
}

fn or_dash(text: Option<String>) -> String {
    text.filter(|text| !text.is_empty()).unwrap_or_else(|| "-".to_owned())
}

fn details(peer: &BgpPeer, printer: Printer) -> String {
    let mut text = format!(
        "{} at {}, AS {} (own AS {})\n  state         {} since {}, established {} times\n",
        peer.name,
        peer.remote,
        asn(peer),
        peer.local_asn,
        printer.mark(peer.is_established(), &peer.state),
        or_dash(peer.since.clone()),
        peer.established,
    );
    for (name, value) in properties(peer) {
        writeln!(text, "  {name:<13} {value}").ok();
    }
    text
}

/// The properties of a session that are known, each with its name.
pub(crate) fn properties(peer: &BgpPeer) -> Vec<(String, String)> {
    let mut properties = Vec::new();
    let mut line = |name: &str, value: Option<String>| properties.extend(value.map(|value| (name.to_owned(), value)));
    let connects = match peer.connection_mode.as_str() {
        "Passive" => Some("the peer connects"),
        "Both" => Some("the speaker or the peer connects"),
        _ => None,
    };
    line("type", Some(peer.peer_type.clone()).filter(|peer_type| !peer_type.is_empty()));
    line("mode", connects.map(str::to_owned));
    line("problem", peer.problem.clone());
    for sentence in peer.maintenance() {
        line("maintenance", Some(sentence));
    }
    let at = peer.last_error_at.as_ref().map_or_default(|at| format!(" ({at})"));
    line("last error", peer.last_error.as_ref().map(|error| format!("{error}{at}")));
    if let Some(session) = &peer.session {
        line("connection", Some(format!("{} - {}", session.local, session.remote)));
        let host = session.host.as_ref().map_or_default(|host| format!(" ({host})"));
        line("router id", Some(format!("{}, peer {}{host}", session.router_id, session.peer_router_id)));
        line("hold time", Some(format!("{} s", session.hold_time)));
        line("negotiated", Some(session.capabilities.join(", ")));
    }
    for family in &peer.families {
        let unsent = family.unsent.as_ref().map_or_default(|why| format!(": {why}"));
        let counts =
            format!("{} of {} prefixes sent, {} received{unsent}", family.sent, family.desired, family.received);
        line(&family.family, Some(counts));
    }
    if let Some(bfd) = &peer.bfd {
        let detection = bfd.detection_ms.map_or_default(|ms| format!(", detection time {ms} ms"));
        let why = bfd.problem.as_ref().or(bfd.cause.as_ref()).map_or_default(|why| format!(": {why}"));
        line("BFD", Some(format!("{} since {}{detection}{why}", bfd.state, bfd.since)));
        let echo = |returns| if returns { "in use" } else { "not in use: the packets do not return" }.to_owned();
        line("BFD echo", bfd.echo_returns.map(echo));
        line("peer's BFD echo", bfd.peer_echo_returns.map(echo));
    }
    properties
}

pub(crate) fn route_cells(route: &BgpRoute) -> Vec<String> {
    let number = |value: Option<u32>| value.map_or_else(|| "-".to_owned(), |value| value.to_string());
    let path_id = if route.path_id == 0 { String::new() } else { format!(" path {}", route.path_id) };
    vec![
        format!("{}{path_id}", route.prefix),
        route.next_hop.clone(),
        number(route.med),
        number(route.local_pref),
        format!("{} {}", route.as_path, route.origin.get(..1).unwrap_or_default()).trim().to_owned(),
        or_dash(Some(route.communities.join(" "))),
        or_dash(Some(route.remarks.join(", "))),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::output::Format;
    use crate::speakers::tests::{cluster, rows};

    #[test]
    fn every_session_names_its_node_and_what_keeps_it_down() {
        let up = json!({"node": "a", "unknownSources": 0, "listeners": [], "peers": [{
            "name": "tor", "remote": "192.0.2.1:179", "asn": 64601, "localAsn": 64512, "state": "Established",
            "since": "2026-01-01T00:00:00Z", "established": 1, "families": [{"family": "ipv4", "desired": 2, "sent": 2, "received": 0}],
            "messages": [3, 4],
        }]});
        let down = json!({"node": "b", "unknownSources": 0, "peers": [{
            "name": "tor", "remote": "192.0.2.1:179", "asn": null, "localAsn": 64512, "state": "Active", "established": 0,
            "families": [], "messages": [0, 0], "lastError": "cannot connect: refused",
        }], "listeners": [{"port": 179, "error": "in use"}]});
        let text = summary_view(&cluster([("a", Ok(up)), ("b", Ok(down))]), Printer::new(Format::Table));
        let rows = rows(&text);
        assert_eq!(rows[1], "a tor 192.0.2.1:179 - 64601 4 3 Established 2026-01-01T00:00:00Z 0 2 - -");
        assert_eq!(rows[2], "b tor 192.0.2.1:179 - external 0 0 Active - 0 0 - cannot connect: refused");
        assert!(text.ends_with("b: cannot listen on port 179: in use\n"), "{text}");
    }

    #[test]
    fn a_peer_that_the_node_does_not_have_is_refused_with_those_that_it_has() {
        let peers = ["tor-1", "tor-2"].map(|name| BgpPeer { name: name.to_owned(), ..BgpPeer::default() });
        let bgp = json!(Bgp { peers: peers.to_vec(), ..Bgp::default() });
        assert_eq!(peers_named(&bgp, None).unwrap(), bgp["peers"]);
        assert_eq!(peers_named(&bgp, Some("tor-2")).unwrap(), json!([peers[1]]));
        let unknown = peers_named(&bgp, Some("tor-3")).unwrap_err();
        assert_eq!(unknown.message(), "this node has no BGP peer \"tor-3\"; it has: tor-1, tor-2");
    }
}
