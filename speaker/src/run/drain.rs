//! Counts the connections that a reboot would break, and ends them on request.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use ferrolb_netfilter::connection::Connection;
use ferrolb_source::TrafficPolicy;
use ipnet::IpNet;
use tokio::sync::oneshot;

use super::resets::{self, Cause};
use super::responses::{json, send};
use super::speaker::Speaker;
use crate::admin::{Drain, Reply};
use crate::network::Obstacle;

/// Time without a packet after which a connection is idle.
const IDLE_AFTER: Duration = Duration::from_secs(10);
/// Time for which the reply waits for resets. Most clients have got theirs by then, and the command has not timed out.
const RESET_WAIT: Duration = Duration::from_secs(3);

/// The timeouts that a packet gives to the entry of an open connection, by protocol.
struct Timeouts {
    tcp: Vec<Duration>,
    udp: Vec<Duration>,
}

// === impl Speaker ===

impl Speaker {
    /// Reads conntrack in the background, and replies with a [`Drain`].
    pub(super) fn reply_with_drain(&self, client: oneshot::Sender<Reply>, reset: bool) {
        // A speaker that starts announces nothing, while routers may still have its routes.
        if let Some(awaited) = self.node.waits_for() {
            return send(client, Err(format!("the speaker waits for {awaited}")));
        }

        let mut drain = self.drain();
        // Without rings, the move has already broken the connections. After a failure, earlier rules may still keep them.
        if !matches!(*self.rings.state.borrow(), Ok(_) | Err(Obstacle::Starting | Obstacle::Failed(..))) {
            return send(client, json(drain));
        }
        drain.reset = reset && drain.addresses == 0;

        let destinations = Arc::clone(&self.node.plan().kept_connections);
        let mask = self.node.plan().tables.return_path.as_ref().map_or(0, |path| path.mask);
        let local = self.local_clients();
        let unawaited = self.unawaited_udp_ports();
        let resets = self.avoidance.resets.clone();
        let tasks = self.io.clone();
        let count = async move {
            let timeouts = Timeouts::read();
            let to_end = resets::find(|connection| {
                // New connections keep arriving at an address that stays.
                let stays = drain.staying.binary_search(&connection.destination.ip()).is_ok();
                if stays || !destinations.is_carried(connection, &local) {
                    return false;
                }
                if let Some(service) = unawaited.get(&connection.destination).filter(|_| !connection.is_tcp) {
                    *drain.udp_flows.entry(service.clone()).or_default() += 1;
                    return false;
                }
                let count = if timeouts.is_active(connection) { &mut drain.active } else { &mut drain.idle };
                *count += 1;
                drain.reset
            });
            let to_end = to_end.await?;

            let ending = tasks.spawn(async move { resets.end(to_end, mask, Cause::Drain).await });
            if let Ok(result) = tokio::time::timeout(RESET_WAIT, ending).await {
                result??;
            }
            io::Result::Ok(drain)
        };
        self.io.spawn(async move {
            let drain =
                count.await.map_err(|error| format!("cannot use conntrack (module nf_conntrack_netlink): {error}"));
            send(client, drain.and_then(json));
        });
    }

    /// The drain without its connections.
    fn drain(&self) -> Drain {
        let snapshot = self.node.snapshot();
        let me = snapshot.me.as_str();
        let announced = self.node.plan().verdicts.iter().filter(|verdict| verdict.announce);
        let addresses: BTreeSet<IpAddr> = announced.map(|verdict| verdict.address).collect();
        let stays = self.node.plan().stays.iter().filter(|stay| stay.node == snapshot.me && snapshot.is_drained());
        let staying: BTreeSet<IpAddr> = stays.map(|stay| stay.address).collect();

        let mut own_endpoints = BTreeMap::new();
        for (key, endpoints) in &snapshot.cluster.endpoints {
            let own = endpoints.iter().filter(|endpoint| endpoint.usable && endpoint.node.as_deref() == Some(me));
            let own: Vec<IpAddr> = own.filter_map(|endpoint| endpoint.address).collect();
            if !own.is_empty()
                && let Some(service) = snapshot.cluster.services.get(key)
                && service.is_ours(snapshot.options.class.as_deref())
                && service.traffic_policy == TrafficPolicy::Cluster
            {
                own_endpoints.insert(key.to_string(), own);
            }
        }
        Drain {
            node: me.to_owned(),
            draining: snapshot.is_drained(),
            addresses: addresses.difference(&staying).count(),
            staying: addresses.intersection(&staying).copied().collect(),
            services: own_endpoints.keys().cloned().collect(),
            endpoints: own_endpoints,
            ..Drain::default()
        }
    }

    /// The UDP ports of the Services that do not ask for their flows to be kept, each with its Service.
    fn unawaited_udp_ports(&self) -> BTreeMap<SocketAddr, String> {
        let mut ports = BTreeMap::new();
        for (key, service) in self.node.snapshot().cluster.services.iter() {
            for port in service.ports.iter().filter(|port| port.protocol == "UDP") {
                if service.keeps_udp_flows() != Ok(Some(true))
                    && let Ok(port) = u16::try_from(port.port)
                {
                    ports.extend(service.ingress.iter().map(|address| ((*address, port).into(), key.to_string())));
                }
            }
        }
        ports
    }

    /// The addresses of this node and of its pods.
    fn local_clients(&self) -> Vec<IpNet> {
        let snapshot = self.node.snapshot();
        let mut local = snapshot.node(&snapshot.me).map_or_default(|node| node.pod_cidrs.clone());
        let own = self.node.links().all().iter().flat_map(|link| &link.addresses);
        local.extend(own.map(|network| IpNet::from(network.addr())));
        local
    }
}

// === impl Timeouts ===

impl Timeouts {
    fn read() -> Self {
        let read = |name| {
            let text = std::fs::read_to_string(format!("/proc/sys/net/netfilter/nf_conntrack_{name}")).ok()?;
            text.trim().parse().ok().map(Duration::from_secs)
        };
        let tcp = ["tcp_timeout_established", "tcp_timeout_unacknowledged", "tcp_timeout_close_wait"];
        let udp = ["udp_timeout", "udp_timeout_stream"];
        Self { tcp: tcp.into_iter().filter_map(read).collect(), udp: udp.into_iter().filter_map(read).collect() }
    }

    /// Whether a packet has recently set the timeout. conntrack has no other record of that.
    fn is_active(&self, connection: &Connection) -> bool {
        let timeouts = if connection.is_tcp { &self.tcp } else { &self.udp };
        timeouts.iter().filter_map(|full| full.checked_sub(connection.timeout)).any(|age| age <= IDLE_AFTER)
    }
}
