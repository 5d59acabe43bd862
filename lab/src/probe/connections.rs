//! Long-lived connections: each sends a byte every 10 ms, which the backend echoes.

use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rtnetlink::Handle;
use socket2::Socket;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{Interval, MissedTickBehavior, interval, sleep_until, timeout_at};
use tokio_util::sync::CancellationToken;

use super::nodes::{self, NodeAddress, Nodes, PING_EVERY};
use super::sockets::{SourcePorts, connect, socket};
use super::{ProbeOptions, Reset};
use crate::backend::ECHO;
use crate::clock;
use crate::error::{Error, system};

/// Interval between two bytes.
const BYTE_EVERY: Duration = Duration::from_millis(10);
/// A connection that returns nothing for this long counts as reset.
const SILENCE: Duration = Duration::from_secs(5);
/// Minimum interval between two attempts to open a connection to one address.
const OPEN_EVERY: Duration = Duration::from_secs(1);
/// Maximum number of connections, so that their traffic does not disturb the measurement.
const MAX_CONNECTIONS: usize = 50;

/// The connections of a run.
pub(super) struct LongLived {
    began: Instant,
    timeout: Duration,
    addresses: Arc<[NodeAddress]>,
    /// The kernel's neighbour table says which node owns an address.
    kernel: Handle,
    /// The netlink connection behind `kernel`.
    _netlink: JoinSet<()>,
    nodes: Nodes,
    pings: Interval,
    tasks: JoinSet<Change>,
    stop: CancellationToken,
    /// Targets that have had a connection, and those that have one.
    kept: BTreeSet<SocketAddr>,
    open: BTreeSet<SocketAddr>,
    resets: Vec<Reset>,
}

/// An open connection.
pub(super) struct Connection {
    target: SocketAddr,
    stream: TcpStream,
    opened: Instant,
    owner: Option<String>,
    backend: String,
}

/// A change of the connection to a target.
pub(super) enum Change {
    /// The connection could not be opened.
    Failed(SocketAddr, Instant),
    Opened(Connection),
    /// The connection was reset or fell silent.
    Broken(Connection),
    /// The connection was intact at the end of the run.
    Closed,
}

// === impl LongLived ===

impl LongLived {
    /// Starts to open the connections.
    pub(super) fn new(options: &ProbeOptions, began: Instant, ports: &mut SourcePorts) -> Result<Self, Error> {
        let (connection, kernel, _messages) = rtnetlink::new_connection().map_err(system("open a netlink socket"))?;
        let mut netlink = JoinSet::new();
        netlink.spawn(async { drop(connection.await) });
        let mut pings = interval(PING_EVERY);
        pings.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut new = Self {
            began,
            timeout: options.timeout,
            addresses: options.nodes.as_slice().into(),
            kernel,
            _netlink: netlink,
            nodes: Nodes::new(&options.nodes)?,
            pings,
            tasks: JoinSet::new(),
            stop: CancellationToken::new(),
            kept: BTreeSet::new(),
            open: BTreeSet::new(),
            resets: Vec::new(),
        };
        options.keep.iter().take(MAX_CONNECTIONS).try_for_each(|target| new.open(*target, began, ports))?;
        Ok(new)
    }

    /// Number of connections that are open, and of resets so far.
    pub(super) fn counts(&self) -> [u64; 2] {
        [self.open.len(), self.resets.len()].map(|count| u64::try_from(count).unwrap_or(u64::MAX))
    }

    /// Waits for the next change, and watches the nodes meanwhile. Cancel-safe. Never returns where there are no connections.
    pub(super) async fn changed(&mut self) -> Change {
        loop {
            tokio::select! {
                Some(Ok(change)) = self.tasks.join_next() => return change,
                _ = self.pings.tick() => self.nodes.ping(clock::now()),
            }
        }
    }

    /// Records a change, and reopens a connection that has ended.
    pub(super) fn follow(&mut self, change: Change, ports: &mut SourcePorts) -> Result<(), Error> {
        match self.count(change) {
            Some((target, begun)) => self.open(target, begun + OPEN_EVERY, ports),
            None => Ok(()),
        }
    }

    /// Ends the run, after waiting out the timeout of any silent connection. Returns the number of connections and the resets.
    pub(super) async fn finish(mut self) -> (u64, Vec<Reset>) {
        self.stop.cancel();
        while !self.tasks.is_empty() {
            let change = self.changed().await;
            self.count(change);
        }
        (u64::try_from(self.kept.len()).unwrap_or(u64::MAX), self.resets)
    }

    /// Records a change; for a connection that has ended, returns its target and its start time.
    fn count(&mut self, change: Change) -> Option<(SocketAddr, Instant)> {
        match change {
            Change::Failed(target, begun) => Some((target, begun)),
            Change::Opened(connection) => {
                self.kept.insert(connection.target);
                self.open.insert(connection.target);
                self.tasks.spawn(hold(connection, self.stop.clone()));
                None
            }
            Change::Broken(Connection { target, opened, owner, backend, .. }) => {
                self.open.remove(&target);
                let now = clock::now();
                let unavoidable = self.nodes.were_unreachable(owner.as_deref(), &backend, (opened, now));
                let at = now.saturating_duration_since(self.began);
                self.resets.push(Reset { target, at, owner, backend, unavoidable });
                Some((target, opened))
            }
            Change::Closed => None,
        }
    }

    fn open(&mut self, target: SocketAddr, at: Instant, ports: &mut SourcePorts) -> Result<(), Error> {
        let socket = socket(target, ports)?;
        let (addresses, kernel) = (Arc::clone(&self.addresses), self.kernel.clone());
        let (timeout, stop) = (self.timeout, self.stop.clone());
        self.tasks.spawn(async move {
            tokio::select! {
                biased;
                () = stop.cancelled() => return Change::Closed,
                () = sleep_until(at.into()) => {}
            }
            let begun = clock::now();
            let Ok(mut connection) = open(socket, target, begun + timeout).await else {
                return Change::Failed(target, begun);
            };
            connection.owner = nodes::owner(&kernel, target.ip(), &addresses).await;
            Change::Opened(connection)
        });
        Ok(())
    }
}

/// Opens a connection and learns its backend.
async fn open(socket: Socket, target: SocketAddr, deadline: Instant) -> io::Result<Connection> {
    let mut stream = connect(socket, target, deadline).await?;
    stream.set_nodelay(true)?;
    let opened = clock::now();
    let asked = async {
        stream.write_all(ECHO).await?;
        let mut answer = Vec::new();
        loop {
            if stream.read_buf(&mut answer).await? == 0 {
                return Err(io::Error::from(ErrorKind::UnexpectedEof));
            }
            if let Some(name) = name(&answer) {
                return Ok(name);
            }
        }
    };
    let backend = timeout_at(deadline.into(), asked).await??;
    Ok(Connection { target, stream, opened, owner: None, backend })
}

/// The node in a backend's complete answer: `node-1`, in a cluster `node-1/POD`.
fn name(answer: &[u8]) -> Option<String> {
    let text = String::from_utf8_lossy(answer);
    let (_head, body) = text.split_once("\r\n\r\n")?;
    let name = body.strip_suffix('\n')?;
    Some(name.split('/').next().unwrap_or(name).to_owned())
}

/// Keeps a connection in use until it breaks, or has returned a byte after `stop`.
async fn hold(mut connection: Connection, stop: CancellationToken) -> Change {
    let mut bytes = interval(BYTE_EVERY);
    bytes.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut last_echo = clock::now();
    let mut returned = [0; 1024];
    loop {
        let stopped = stop.is_cancelled();
        tokio::select! {
            // Received bytes take precedence over the timeout.
            biased;
            read = connection.stream.read(&mut returned) => match read {
                Ok(1..) if stopped => return Change::Closed,
                Ok(1..) => last_echo = clock::now(),
                Ok(0) | Err(_) => return Change::Broken(connection),
            },
            _ = bytes.tick() => match connection.stream.try_write(b".") {
                Err(error) if error.kind() != ErrorKind::WouldBlock => return Change::Broken(connection),
                Ok(_) | Err(_) if last_echo.elapsed() > SILENCE => return Change::Broken(connection),
                Ok(_) | Err(_) => {}
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_node_is_read_from_a_complete_response() {
        let head = "HTTP/1.1 200 OK\r\nContent-Length: 7\r\n\r\n";
        assert_eq!(name(head.as_bytes()), None);
        assert_eq!(name(format!("{head}node").as_bytes()), None);
        assert_eq!(name(format!("{head}node-1\n").as_bytes()).as_deref(), Some("node-1"));
        assert_eq!(name(format!("{head}node-1/web-x7k2p\n").as_bytes()).as_deref(), Some("node-1"));
    }
}
