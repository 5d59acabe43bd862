//! The tasks beside the main loop: the check of the API server, discovery, the list of listeners, and the reset of a former owner's connections.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{fs, io};

use ferrolb_gossip::discovery::Answer;
use ferrolb_netfilter::control_plane::Port;
use ferrolb_netfilter::driver::send_ack;
use ferrolb_source::kubernetes::readyz::Readyz;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::discovery::Discovery;
use crate::control_plane::Health;
use crate::control_plane::listeners::{Listeners, udp_socket, virtual_server};
use crate::run::clock::now;

/// Interval of checks, of discovery and of the list of listeners.
const INTERVAL: Duration = Duration::from_secs(1);
/// Least time between two checks, for a server that closes every connection.
const LEAST_INTERVAL: Duration = Duration::from_millis(50);
/// Interval in which an owner with other members looks for a second owner.
const OWNER_INTERVAL: Duration = Duration::from_secs(10);
/// Age up to which an answer of the owner counts.
const ANSWER_VALID: Duration = Duration::from_secs(10);
/// Pauses before the rounds of ACKs, from the first gratuitous ARP. Linux answers one such ACK in 500 ms (`tcp_invalid_ratelimit`).
const RESET_PAUSES: [Duration; 3] = [Duration::from_millis(20), Duration::from_millis(200), Duration::from_millis(900)];

/// The results of the tasks.
#[derive(Debug, Default)]
pub(super) struct Findings {
    pub(super) health: Health,
    pub(super) listeners: Arc<Listeners>,
    /// The last answer of an owner, with its time.
    answer: Option<(Instant, Answer)>,
    /// The last error of discovery, and the number of errors in a row while another node should have answered.
    pub(super) discovery_error: Option<(io::Error, u32)>,
}

/// The channels between the tasks and the main loop.
#[derive(Clone)]
pub(super) struct Tasks {
    pub(super) findings: watch::Sender<Findings>,
    /// Whether this node answers ARP and NDP for the addresses.
    pub(super) announces: watch::Receiver<bool>,
}

impl Findings {
    pub(super) fn recent_answer(&self) -> Option<&Answer> {
        let (at, answer) = self.answer.as_ref()?;
        (now() < *at + ANSWER_VALID).then_some(answer)
    }
}

impl Tasks {
    pub(super) async fn check(self, mut readyz: Readyz) {
        let mut health = Health::default();
        loop {
            let check = readyz.check().await;
            let was_ready = health.is_ready;
            health.handle(now(), check);
            self.findings.send_modify(|findings| findings.health = health.clone());

            if health.is_ready && !was_ready {
                tracing::info!("the API server of this node is ready");
            }

            sleep(LEAST_INTERVAL).await;
            timeout(INTERVAL, readyz.closed()).await.ok();
        }
    }

    pub(super) async fn discover(self, discovery: Arc<Discovery>, shared: SocketAddr) {
        let mut solicited = now();
        loop {
            let mut owner = Some(shared);
            if *self.announces.borrow() {
                if discovery.view.borrow().members.len() == 1 || solicited + OWNER_INTERVAL <= now() {
                    discovery.solicit(shared).ok();
                    solicited = now();
                }
                owner = discovery.second_owner().map(|address| (address, shared.port()).into());
            }

            let result = match owner {
                Some(owner) => Some(discovery.ask(owner).await),
                None => None,
            };
            let announces = *self.announces.borrow();
            self.findings.send_modify(|findings| {
                let errors = findings.discovery_error.take().map_or(0, |(_, count)| count);
                match result {
                    Some(Ok(answer)) => findings.answer = Some((now(), answer)),
                    Some(Err(error)) if !announces => {
                        findings.discovery_error = Some((error, errors.saturating_add(1)));
                    }
                    Some(Err(_)) | None => {}
                }
            });
            sleep(INTERVAL).await;
        }
    }

    /// Lists the node's listeners. Each list also lets the main loop renew its routes. `assumed`: the API server's addresses, for a kernel
    /// that lists no TCP sockets.
    pub(super) async fn list_listeners(self, assumed: Vec<SocketAddr>) {
        loop {
            let assumed = assumed.clone();
            if let Ok(listeners) = tokio::task::spawn_blocking(|| listeners(assumed)).await {
                self.findings.send_modify(|findings| findings.listeners = Arc::new(listeners));
            }
            sleep(INTERVAL).await;
        }
    }

    /// Resets the connections of the former owner after each move to this node. An idle watch sends nothing, so it would notice no move.
    pub(super) async fn reset_clients(mut self, addresses: Vec<IpAddr>, port: u16) {
        while self.announces.changed().await.is_ok() {
            let clients = match self.findings.borrow().recent_answer() {
                Some(answer) if *self.announces.borrow() => answer.clients.clone(),
                Some(_) | None => continue,
            };

            tracing::info!(connections = clients.len(), "resetting the connections of the former owner");
            for pause in RESET_PAUSES {
                sleep(pause).await;
                for &address in &addresses {
                    if let Err(error) = send_acks((address, port).into(), &clients).await {
                        tracing::warn!(%error, "idle connections of the former owner cannot be reset");
                    }
                }
            }
        }
    }
}

fn listeners(assumed: Vec<SocketAddr>) -> Listeners {
    let tcp = ferrolb_fib::driver::tcp_listeners().unwrap_or(assumed);
    let mut listeners: Listeners = tcp.iter().map(|local| (local.ip(), Port::Tcp(local.port()))).collect();

    // A kernel without IPv6 or IPVS lacks the file.
    let read = |name| fs::read_to_string(format!("/proc/net/{name}")).unwrap_or_default();
    listeners.extend(read("udp").lines().filter_map(udp_socket));
    listeners.extend(read("udp6").lines().filter_map(udp_socket));
    listeners.extend(read("ip_vs").lines().filter_map(virtual_server));
    listeners
}

async fn send_acks(server: SocketAddr, clients: &[SocketAddr]) -> io::Result<()> {
    for (number, client) in clients.iter().filter(|client| client.is_ipv4() == server.is_ipv4()).enumerate() {
        send_ack(server, *client, 0)?;
        if number % 64 == 63 {
            tokio::task::yield_now().await;
        }
    }
    Ok(())
}
