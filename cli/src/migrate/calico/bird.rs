//! What only BIRD knows, asked with `birdcl` in the agent's pod. The formats are those of BIRD 1.6.8, of which Calico's is a fork.

use std::collections::BTreeSet;
use std::net::IpAddr;

use ipnet::IpNet;
use k8s_openapi::api::core::v1::Pod;
use kube::Client;

use super::agent::AGENT;
use crate::migrate::wait::ANSWER_TIMEOUT;
use crate::speakers::{ExecError, Speaker, exec_program, speaker};

/// The control sockets of the daemons for IPv4 and IPv6.
const SOCKETS: [&str; 2] = ["/var/run/calico/bird.ctl", "/var/run/calico/bird6.ctl"];

/// An Established session of BIRD.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Session {
    protocol: String,
    pub(super) asn: Option<u32>,
    /// Whether the peer has announced the capability of RFC 4724.
    pub(super) has_graceful_restart: bool,
    /// The prefixes that the node originates for the peer.
    pub(super) prefixes: BTreeSet<IpNet>,
}

/// The session with a peer; `None`: none is Established.
pub(super) async fn session(client: &Client, pod: &Pod, peer: IpAddr) -> Result<Option<Session>, ExecError> {
    let [ipv4, ipv6] = SOCKETS;
    let socket = if peer.is_ipv4() { ipv4 } else { ipv6 };
    let protocols = show(client, pod, socket, &["protocols", "all"]).await?;
    let Some(mut session) = parse_session(&protocols, peer) else { return Ok(None) };
    session.prefixes = parse_own_routes(&show(client, pod, socket, &["route", "export", &session.protocol]).await?);
    Ok(Some(session))
}

/// Whether BIRD waits for its peers after a start, and so has not advertised its routes yet.
pub(super) async fn is_recovering(client: &Client, pod: &Pod) -> bool {
    for socket in SOCKETS {
        let status = show(client, pod, socket, &["status"]).await;
        if status.is_ok_and(|status| status.contains("Graceful restart recovery in progress")) {
            return true;
        }
    }
    false
}

async fn show(client: &Client, pod: &Pod, socket: &str, subject: &[&str]) -> Result<String, ExecError> {
    let target = Speaker { container: AGENT.to_owned(), unavailable: None, ..speaker(pod) };
    let command = [&["birdcl", "-s", socket, "show"], subject].concat();
    exec_program(client, &target, &command, ANSWER_TIMEOUT).await
}

/// Reads `show protocols all`.
fn parse_session(text: &str, peer: IpAddr) -> Option<Session> {
    let mut session = Session::default();
    let mut is_peer = false;
    for line in text.lines() {
        if !line.starts_with(char::is_whitespace) {
            line.split_whitespace().next().unwrap_or_default().clone_into(&mut session.protocol);
            is_peer = false;
        }
        match line.trim().split_once(':') {
            Some(("Neighbor address", address)) => is_peer = address.trim().parse() == Ok(peer),
            Some(("Neighbor AS", asn)) => session.asn = asn.trim().parse().ok(),
            // Only an Established session has this line.
            Some(("Neighbor caps", capabilities)) if is_peer => {
                session.has_graceful_restart = capabilities.contains("restart-");
                return Some(session);
            }
            _ => {}
        }
    }
    None
}

/// Reads the prefixes of `show route` that BIRD has not learned by BGP.
fn parse_own_routes(text: &str) -> BTreeSet<IpNet> {
    let is_own = |line: &&str| ["[static", "[kernel", "[direct"].iter().any(|protocol| line.contains(protocol));
    text.lines().filter(is_own).filter_map(|line| line.split_whitespace().next()?.parse().ok()).collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn each_peer_has_the_values_of_its_own_protocol(
            peers in prop::collection::btree_map(any::<IpAddr>(), any::<(u32, Option<bool>)>(), 0..6),
        ) {
            let mut lines = vec!["BIRD 1.6.8 ready.".to_owned(), "kernel1  Kernel   master   up     07:45:49".to_owned()];
            for (address, (asn, restart)) in &peers {
                lines.push(format!("\nNode_{asn} BGP      master   up     07:45:55"));
                lines.push(format!("    Neighbor address: {address}\n    Neighbor AS:      {asn}"));
                let capabilities = restart.map(|has| if has { "refresh restart-aware AS4" } else { "refresh AS4" });
                lines.extend(capabilities.map(|capabilities| format!("    Neighbor caps:    {capabilities}")));
            }
            for (address, (asn, restart)) in peers {
                let found = parse_session(&lines.join("\n"), address);
                let found = found.map(|session| (session.protocol, session.asn, session.has_graceful_restart));
                prop_assert_eq!(found, restart.map(|restart| (format!("Node_{asn}"), Some(asn), restart)));
            }
        }

        #[test]
        fn fuzz_lines_without_an_address_are_no_session_and_no_route(
            text in "( *(Neighbor (address|AS|caps):|\\[static1)?[^0-9:]*\n)*",
        ) {
            prop_assert_eq!(parse_session(&text, [192, 0, 2, 1].into()), None);
            prop_assert!(parse_own_routes(&text).is_empty());
        }
    }

    #[test]
    fn learned_routes_are_not_the_nodes_own() {
        let routes = "BIRD 1.6.8 ready.
10.244.1.0/26      blackhole [static1 07:45:59] * (200)
10.244.2.0/26      via 10.10.0.12 on eth0 [Mesh_10_10_0_12 07:27:41] * (100/0) [i]
10.244.3.9/32      dev cali1 [kernel1 07:27:41] * (10)";
        assert_eq!(
            parse_own_routes(routes),
            ["10.244.1.0/26", "10.244.3.9/32"].map(|text| text.parse().unwrap()).into()
        );
    }
}
