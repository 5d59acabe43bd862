//! The status of `CalicoNodeStatus` objects: the state of BGP on this node, in the form in which Calico's agent reports that of BIRD.

use ferrolb_fib::plan::Owner;
use ferrolb_source::StatusRequest;
use ipnet::IpNet;
use jiff::Timestamp;
use serde_json::{Map, Value, json};

use super::clock::now;
use super::speaker::Speaker;
use crate::admin::{Bgp, BgpPeer, KernelRoute};

/// Routes in a status. With more, the object would exceed the 1.5 MiB that etcd takes by default.
const MAX_ROUTES: usize = 5000;

// === impl Speaker ===

impl Speaker {
    /// Updates the `CalicoNodeStatus` objects that are due.
    pub(super) fn answer_status_requests(&mut self) {
        // Calico's agent answers for BIRD.
        if self.node.plan().kernel.owner == Owner::Bird {
            return;
        }
        let requests = &self.node.snapshot().cluster.status_requests;
        let ours = requests.iter().filter(|request| request.node == self.args.node_name).cloned();
        let ours: Vec<StatusRequest> = ours.collect();
        self.last.answers.retain(|name, _| ours.iter().any(|request| request.name == *name));
        let is_due = |request: &&StatusRequest| self.last.answers.get(&request.name).is_none_or(|at| *at <= now());
        let due: Vec<StatusRequest> = ours.iter().filter(is_due).cloned().collect();
        for StatusRequest { name, classes, period, .. } in due {
            let Some(period) = period else { continue };
            let table = classes.iter().any(|class| class == "Routes").then(|| self.main_table());
            let bgp = self.bgp.describe(self.node.sessions());
            self.last.answers.insert(name.clone(), now() + period);
            let writer = self.source.writer.clone();
            self.io.spawn(async move {
                let routes = match table {
                    Some(table) => table.await.map(|table| table.rows().take(MAX_ROUTES).collect()),
                    None => Ok(Vec::new()),
                };
                let status = match routes {
                    Ok(routes) => status(&classes, &bgp, &routes),
                    Err(error) => {
                        return tracing::warn!(%error, "cannot read the kernel's routes for a CalicoNodeStatus");
                    }
                };
                if let Err(error) = writer.calico_node_status(&name, &status).await {
                    tracing::warn!(
                        error = ferrolb_daemon::error_chain(&error),
                        "the CalicoNodeStatus could not be updated"
                    );
                }
            });
        }
    }
}

/// The status of an object that requests these classes.
fn status(classes: &[String], bgp: &Bgp, routes: &[KernelRoute]) -> Value {
    let has = |class: &str| classes.iter().any(|known| known == class);
    let mut status = Map::new();
    let mut set = |key: &str, value: Value| drop(status.insert(key.to_owned(), value));
    set("lastUpdated", Timestamp::now().strftime("%Y-%m-%dT%H:%M:%SZ").to_string().into());
    if has("Agent") {
        let router_id = bgp.peers.iter().find_map(|peer| Some(peer.session.as_ref()?.router_id.clone()));
        let version = concat!("ferrolb ", env!("CARGO_PKG_VERSION"));
        let daemon = json!({ "state": "Ready", "version": version, "routerID": router_id.unwrap_or_default() });
        set("agent", json!({ "birdV4": daemon, "birdV6": daemon }));
    }
    if has("BGP") {
        let [ipv4, ipv6] =
            [true, false].map(|ipv4| bgp.peers.iter().filter(|peer| is_ipv4(&peer.remote) == ipv4).collect::<Vec<_>>());
        let established = |peers: &[&BgpPeer]| peers.iter().filter(|peer| peer.state == "Established").count();
        set(
            "bgp",
            json!({
                "numberEstablishedV4": established(&ipv4),
                "numberNotEstablishedV4": ipv4.len() - established(&ipv4),
                "peersV4": ipv4.into_iter().map(peer).collect::<Vec<_>>(),
                "numberEstablishedV6": established(&ipv6),
                "numberNotEstablishedV6": ipv6.len() - established(&ipv6),
                "peersV6": ipv6.into_iter().map(peer).collect::<Vec<_>>(),
            }),
        );
    }
    if has("Routes") {
        let of = |ipv4: bool| {
            let routes = routes
                .iter()
                .filter(|route| route.prefix.parse::<IpNet>().is_ok_and(|net| net.addr().is_ipv4() == ipv4));
            routes.flat_map(|known| route(known, bgp)).collect::<Vec<_>>()
        };
        set("routes", json!({ "routesV4": of(true), "routesV6": of(false) }));
    }
    status.into()
}

/// The address of a peer, from `ADDRESS:PORT`.
fn address(remote: &str) -> &str {
    remote.rsplit_once(':').map_or(remote, |(address, _)| address).trim_matches(['[', ']'])
}

fn is_ipv4(remote: &str) -> bool {
    !address(remote).contains(':')
}

fn peer(peer: &BgpPeer) -> Value {
    let peer_type = match &*peer.peer_type {
        "node-to-node mesh" => "NodeMesh",
        "global" => "GlobalPeer",
        _ => "NodePeer",
    };
    json!({ "peerIP": address(&peer.remote), "type": peer_type, "state": peer.state, "since": peer.since.clone().unwrap_or_default() })
}

/// A route of the kernel, one entry for each next hop.
fn route(route: &KernelRoute, bgp: &Bgp) -> Vec<Value> {
    if route.next_hops.is_empty() {
        let from = json!({ "sourceType": "Static" });
        return vec![
            json!({ "type": "FIB", "destination": route.prefix, "gateway": "N/A", "interface": "blackhole", "learnedFrom": from }),
        ];
    }
    let entry = |gateway: &str, interface: &str| {
        let peer = bgp.peers.iter().find(|peer| address(&peer.remote) == gateway);
        let source =
            if peer.is_some_and(|peer| peer.peer_type == "node-to-node mesh") { "NodeMesh" } else { "BGPPeer" };
        let from = json!({ "sourceType": source, "peerIP": gateway });
        json!({ "type": "FIB", "destination": route.prefix, "gateway": gateway, "interface": interface, "learnedFrom": from })
    };
    route.next_hops.iter().map(|hop| entry(&hop.gateway, &hop.interface)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admin::KernelNextHop;

    #[test]
    fn the_status_has_the_requested_classes_in_calicos_format() {
        let peer = |remote: &str, state: &str, peer_type: &str| BgpPeer {
            remote: remote.to_owned(),
            state: state.to_owned(),
            peer_type: peer_type.to_owned(),
            since: Some("2026-01-01T00:00:00Z".to_owned()),
            ..BgpPeer::default()
        };
        let peers = vec![
            peer("10.0.0.2:179", "Established", "node-to-node mesh"),
            peer("10.0.0.254:179", "Active", "global"),
            peer("[fd00::2]:179", "Established", "node specific"),
        ];
        let bgp = Bgp { peers, ..Bgp::default() };
        let hop = KernelNextHop { gateway: "10.0.0.2".to_owned(), interface: "eth0".to_owned(), weight: 1 };
        let route = KernelRoute {
            prefix: "10.65.1.0/26".to_owned(),
            kind: "unicast".to_owned(),
            next_hops: vec![hop],
            metric: 1024,
            state: "installed".to_owned(),
        };
        let classes = ["BGP", "Routes"].map(str::to_owned);
        let status = status(&classes, &bgp, &[route]);
        assert!(status.get("agent").is_none() && status["lastUpdated"].as_str().unwrap().ends_with('Z'));
        let (numbers, peers) = (&status["bgp"], &status["bgp"]["peersV4"]);
        assert_eq!(
            (numbers["numberEstablishedV4"].as_u64(), numbers["numberNotEstablishedV4"].as_u64()),
            (Some(1), Some(1))
        );
        assert_eq!((&peers[0]["type"], &peers[1]["type"]), (&json!("NodeMesh"), &json!("GlobalPeer")));
        assert_eq!(numbers["peersV6"][0]["peerIP"], "fd00::2");
        assert_eq!(
            status["routes"]["routesV4"][0]["learnedFrom"],
            json!({ "sourceType": "NodeMesh", "peerIP": "10.0.0.2" })
        );
    }
}
