//! Probes nodes that have left gossip. Routes to the pods of unreachable nodes are removed at once; with `--fail-endpoints` the nodes are
//! also reported to the controller.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use ferrolb_api::v1alpha1::UnreachableNode;
use ferrolb_gossip::{NodeName, View};
use ferrolb_source::Writer;
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::MicroTime;
use socket2::{Domain, Protocol, Socket, Type};
use tokio::io::Interest;
use tokio::net::{TcpStream, UdpSocket};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::{now, sleep_until};
use crate::reachability::{ProbeResult, Prober, Unreachable};

/// Connections per probe, since a packet may be lost.
const ATTEMPTS: u32 = 3;
/// Time between two connections, and after the last: longer than a round trip in a cluster.
const TIMEOUT: Duration = Duration::from_millis(100);
/// Time until a report that could not be written is tried again.
const RETRY: Duration = Duration::from_secs(1);

/// The unreachable nodes.
pub(super) type UnreachableNodes = BTreeMap<NodeName, Unreachable>;

/// Probes the members of gossip until gossip stops.
pub(super) fn watch(view: watch::Receiver<Arc<View>>, tasks: &TaskTracker) -> watch::Receiver<UnreachableNodes> {
    let (publish, unreachable) = watch::channel(BTreeMap::new());
    tasks.spawn(probe_all(view, publish));
    unreachable
}

/// Probes the members of gossip and reports unreachable ones until `cancel`.
pub(super) fn follow(
    node: &str,
    view: watch::Receiver<Arc<View>>,
    writer: Writer,
    tasks: &TaskTracker,
    cancel: &CancellationToken,
) -> watch::Receiver<UnreachableNodes> {
    let (publish, unreachable) = watch::channel(BTreeMap::new());
    tasks.spawn(cancel.clone().run_until_cancelled_owned(probe_all(view, publish)));
    tasks.spawn(cancel.clone().run_until_cancelled_owned(report(node.to_owned(), writer, unreachable.clone())));
    unreachable
}

async fn probe_all(mut view: watch::Receiver<Arc<View>>, publish: watch::Sender<UnreachableNodes>) {
    let mut prober = Prober::default();
    let mut probes = JoinSet::new();
    view.mark_changed();
    loop {
        while let Some(next) = prober.poll(now()) {
            probes.spawn(async move { (probe(next.address.ip(), next.tcp_ports(), next.udp_port()).await, next) });
        }
        let deadline = prober.next_deadline();
        tokio::select! {
            changed = view.changed() => {
                // The process ends with gossip.
                if changed.is_err() { return }
                let view = Arc::clone(&view.borrow_and_update());
                prober.members(now(), &view);
            }
            Some(Ok((result, probe))) = probes.join_next() => {
                tracing::debug!(node = %probe.node, ip = %probe.address.ip(), ?result, "probed");
                prober.result(now(), &probe, result);
            }
            () = sleep_until(deadline), if deadline.is_some() => {}
        }
        let unreachable = prober.unreachable();
        publish.send_if_modified(|published| {
            let changed = *published != unreachable;
            *published = unreachable;
            changed
        });
    }
}

/// Whether a machine answers on any of the ports, or, with `udp_port`, to a ping. All but the first are tried only if that is silent: a router or another BGP daemon may
/// log a connection to its port.
async fn probe(ip: IpAddr, tcp_ports: &[u16], udp_port: Option<u16>) -> ProbeResult {
    let mut pending = JoinSet::new();
    let mut result = ProbeResult::Silent;
    for attempt in 0..ATTEMPTS {
        let ports = if attempt == 0 { 1 } else { tcp_ports.len() };
        for port in tcp_ports.iter().take(ports) {
            pending.spawn(connect(SocketAddr::new(ip, *port)));
        }
        if let Some(port) = udp_port.filter(|_| attempt > 0) {
            pending.spawn(send_datagram(SocketAddr::new(ip, port)));
            // Linux limits the rate of its errors, and the datagrams of gossip use that up. It does not limit echo replies.
            pending.spawn(async move { echo(ip).await.map_err(|_unknown| ErrorKind::TimedOut.into()) });
        }

        // A firewall may reject one port as if the host were unreachable, so only an answer ends the wait.
        let deadline = now() + TIMEOUT;
        while let Ok(Some(Ok(outcome))) = tokio::time::timeout_at(deadline.into(), pending.join_next()).await {
            match outcome.map_or_else(|error| classify_error(error.kind()), |()| ProbeResult::Answered) {
                ProbeResult::Answered => return ProbeResult::Answered,
                ProbeResult::Failed => result = ProbeResult::Failed,
                ProbeResult::Silent => {}
            }
        }
    }
    result
}

async fn connect(address: SocketAddr) -> io::Result<()> {
    TcpStream::connect(address).await.map(drop)
}

/// Sends an empty datagram, and waits for the error that an ICMP message causes (`udp(7)`, "Error handling").
async fn send_datagram(address: SocketAddr) -> io::Result<()> {
    let any = if address.is_ipv4() { IpAddr::from(Ipv4Addr::UNSPECIFIED) } else { IpAddr::from(Ipv6Addr::UNSPECIFIED) };
    let socket = UdpSocket::bind((any, 0)).await?;
    socket.connect(address).await?;
    socket.send(&[]).await?;

    socket.ready(Interest::ERROR).await?;
    Err(socket.take_error()?.unwrap_or_else(|| ErrorKind::TimedOut.into()))
}

/// Sends an ICMP echo request (RFC 792, RFC 4443 section 4.1), and waits for any ICMP message from the address. Needs `CAP_NET_RAW`.
async fn echo(ip: IpAddr) -> io::Result<()> {
    // Identifier and sequence number are 0. The kernel fills in the checksum of ICMPv6.
    let (domain, protocol, request) = match ip {
        IpAddr::V4(_) => (Domain::IPV4, Protocol::ICMPV4, [8, 0, 0xf7, 0xff, 0, 0, 0, 0]),
        IpAddr::V6(_) => (Domain::IPV6, Protocol::ICMPV6, [128, 0, 0, 0, 0, 0, 0, 0]),
    };
    let socket = Socket::new(domain, Type::RAW.nonblocking(), Some(protocol))?;
    socket.connect(&SocketAddr::new(ip, 0).into())?;
    let socket = std::net::UdpSocket::from(socket);
    // Until it was connected, the socket received the messages of all hosts.
    while socket.recv(&mut [0]).is_ok() {}

    let socket = UdpSocket::from_std(socket)?;
    socket.send(&request).await?;
    socket.recv(&mut [0]).await.map(drop)
}

fn classify_error(error: ErrorKind) -> ProbeResult {
    if matches!(error, ErrorKind::ConnectionRefused | ErrorKind::ConnectionReset) {
        ProbeResult::Answered
    } else if matches!(error, ErrorKind::HostUnreachable | ErrorKind::TimedOut) {
        ProbeResult::Silent
    } else {
        // No route, no permission or no descriptor: this says nothing about the other node.
        ProbeResult::Failed
    }
}

/// Writes a report at each change, and an empty one at first, so that the controller counts this node.
async fn report(node: String, writer: Writer, mut nodes: watch::Receiver<UnreachableNodes>) {
    let mut broken = false;
    loop {
        let unreachable = nodes.borrow_and_update().clone();
        match writer.node_health(&node, &entries(&unreachable, now(), Timestamp::now())).await {
            Ok(()) => {
                broken = false;
                if nodes.changed().await.is_err() {
                    return;
                }
            }
            Err(error) => {
                if !std::mem::replace(&mut broken, true) {
                    tracing::warn!(
                        error = ferrolb_daemon::error_chain(&error),
                        "the report of unreachable nodes could not be written; trying again"
                    );
                }
                tokio::time::sleep(RETRY).await;
            }
        }
    }
}

/// The entries of a report. `now` and `time` are the same instant.
fn entries(unreachable: &UnreachableNodes, now: Instant, time: Timestamp) -> Vec<UnreachableNode> {
    let at = |instant: Instant| {
        let ago = SignedDuration::try_from(now.duration_since(instant)).unwrap_or_default();
        MicroTime(time.checked_sub(ago).unwrap_or(time))
    };
    let entry = |(node, unreachable): (&NodeName, &Unreachable)| UnreachableNode {
        node: node.to_string(),
        since: at(unreachable.since),
        checked: at(unreachable.checked),
    };
    unreachable.iter().map(entry).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_living_kernel_answers_without_a_listener() {
        let ip = IpAddr::from([127, 0, 0, 1]);
        assert_eq!(probe(ip, &[1], None).await, ProbeResult::Answered);
        let refused = send_datagram(SocketAddr::new(ip, 1)).await.unwrap_err();
        assert_eq!(classify_error(refused.kind()), ProbeResult::Answered);
    }

    #[test]
    fn a_local_error_says_nothing_about_the_other_node() {
        assert_eq!(classify_error(ErrorKind::HostUnreachable), ProbeResult::Silent);
        for here in [ErrorKind::NetworkUnreachable, ErrorKind::PermissionDenied, ErrorKind::AddrNotAvailable] {
            assert_eq!(classify_error(here), ProbeResult::Failed, "{here}");
        }
    }

    #[test]
    fn times_are_those_of_the_wall_clock() {
        let (since, time) = (now(), Timestamp::from_second(1_700_000_000).unwrap());
        let (checked, now) = (since + Duration::from_secs(5), since + Duration::from_secs(7));
        let nodes = BTreeMap::from([("n1".into(), Unreachable { address: [192, 0, 2, 1].into(), since, checked })]);
        let reported = entries(&nodes, now, time);
        let seconds = |time: &MicroTime| time.0.as_second() - 1_700_000_000;
        assert_eq!((seconds(&reported[0].since), seconds(&reported[0].checked)), (-7, -2));
        assert_eq!(reported[0].node, "n1");
    }
}
