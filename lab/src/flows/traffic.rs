//! The thread of one flow.

use std::io::{self, BufRead, BufReader, Read as _, Write as _};
use std::net::{IpAddr, Ipv6Addr, SocketAddr, TcpStream, UdpSocket};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use socket2::{SockRef, TcpKeepalive, Type};

use super::arrivals::Arrivals;
use super::socket::bound;
use super::{Flow, Traffic};
use crate::backend::{CHUNK, CLIENT_HEADER, DOWNLOAD, ECHO};
use crate::clock;

const DATAGRAM_TIMEOUT: Duration = Duration::from_millis(200);
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(5);
/// The most that Linux allows, so that a flow without answers counts as stalled, and not as ended.
const KEEPALIVE_PROBES: u32 = 127;
const SCANNED_PORTS: std::ops::Range<u16> = 10_000..60_000;

/// A handle of the thread. The flow is closed after its next exchange when the handle is dropped.
pub(super) struct Client(Arc<Mutex<State>>);

struct State {
    flow: Flow,
    /// The number of exchanges that ends the check.
    awaited: u64,
    /// The pause between two exchanges.
    pause: Duration,
}

impl Client {
    /// `port` is the source port of a long-lived TCP connection.
    pub(super) fn start(id: u32, target: SocketAddr, traffic: Traffic, port: u16, pause: Duration) -> Self {
        let flow =
            Flow { id, target, traffic, backend: None, exchanges: 0, failures: 0, is_stalled: false, error: None };
        let state = Arc::new(Mutex::new(State { flow, awaited: 0, pause }));
        let client = Self(Arc::clone(&state));
        std::thread::spawn(move || {
            let result = match traffic {
                Traffic::Idle | Traffic::Busy => client.echo(target, port, traffic, 1),
                Traffic::Bulk | Traffic::Flood => client.echo(target, port, traffic, Traffic::BLOCK.into()),
                Traffic::Download => client.download(target, port),
                Traffic::Datagrams => client.datagrams(target),
                Traffic::Session => client.session(target),
                Traffic::NewConnections => client.arrivals(Arrivals::new(target, Type::STREAM)),
                Traffic::NewFlows => client.arrivals(Arrivals::new(target, Type::DGRAM)),
                Traffic::Requests => client.requests(target),
                Traffic::Scan => client.scan(target),
            };
            client.0.lock().flow.error = result.err().map(|error| error.to_string());
        });
        Self(state)
    }

    pub(super) fn flow(&self) -> Flow {
        let State { flow, awaited, .. } = &*self.0.lock();
        Flow { is_stalled: flow.error.is_none() && flow.exchanges < *awaited, ..flow.clone() }
    }

    /// Awaits more exchanges than can be under way. A backend sends a whole congestion window without any acknowledgement.
    pub(super) fn begin_check(&self) {
        let mut state = self.0.lock();
        state.awaited = state.flow.exchanges + if state.flow.traffic == Traffic::Download { 40 } else { 2 };
    }

    fn is_open(&self) -> bool {
        Arc::strong_count(&self.0) > 1
    }

    fn count(&self) {
        self.0.lock().flow.exchanges += 1;
    }

    fn pause(&self) {
        let pause = self.0.lock().pause;
        clock::pause(pause);
    }

    /// Sends the request, and reads who has answered.
    fn ask(&self, mut stream: TcpStream, request: &[u8]) -> io::Result<BufReader<TcpStream>> {
        stream.set_nodelay(true)?;
        stream.write_all(request)?;

        let mut stream = BufReader::new(stream);
        let backend = backend(&mut stream)?;
        self.0.lock().flow.backend = Some(backend);
        Ok(stream)
    }

    fn echo(&self, target: SocketAddr, port: u16, traffic: Traffic, len: usize) -> io::Result<()> {
        let mut stream = self.ask(connect(target, port)?, ECHO)?;
        if traffic != Traffic::Idle {
            // After a crash between a request's acknowledgement and its answer, the client sends nothing else that a node could reset.
            let keepalive = TcpKeepalive::new().with_time(KEEPALIVE_INTERVAL).with_interval(KEEPALIVE_INTERVAL);
            SockRef::from(stream.get_ref()).set_tcp_keepalive(&keepalive.with_retries(KEEPALIVE_PROBES))?;
        }

        let mut block = vec![b'.'; len];
        while self.is_open() {
            if traffic != Traffic::Idle || self.flow().is_stalled {
                stream.get_mut().write_all(&block)?;
                stream.read_exact(&mut block)?;
                self.count();
            }
            if traffic != Traffic::Flood {
                self.pause();
            }
        }
        Ok(())
    }

    fn download(&self, target: SocketAddr, port: u16) -> io::Result<()> {
        let mut stream = self.ask(connect(target, port)?, DOWNLOAD)?;
        while self.is_open() {
            stream.read_exact(&mut [0; CHUNK])?;
            self.count();
        }
        Ok(())
    }

    fn requests(&self, target: SocketAddr) -> io::Result<()> {
        while self.is_open() {
            let stream = self.ask(TcpStream::connect(target)?, ECHO)?;
            // A reset frees the source port at once.
            SockRef::from(stream.get_ref()).set_linger(Some(Duration::ZERO))?;
            self.count();
        }
        Ok(())
    }

    fn datagrams(&self, target: SocketAddr) -> io::Result<()> {
        let socket = UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0))?;
        socket.connect(target)?;
        socket.set_read_timeout(Some(DATAGRAM_TIMEOUT))?;
        while self.is_open() {
            let mut datagram = [0; CHUNK];
            socket.send(&datagram)?;
            if socket.recv(&mut datagram).is_ok() {
                let now = backend(&mut &datagram[..])?;
                if *self.0.lock().flow.backend.get_or_insert_with(|| now.clone()) != now {
                    return Err(io::Error::other(format!("the answer now is {now:?}")));
                }
                self.count();
            }
            self.pause();
        }
        Ok(())
    }

    fn session(&self, target: SocketAddr) -> io::Result<()> {
        let socket = UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0))?;
        socket.connect(target)?;
        socket.set_nonblocking(true)?;
        let mut first = None;
        while self.is_open() {
            // Neither a lost datagram nor an ICMP error ends a session.
            socket.send(b".").ok();
            self.pause();

            let mut buffer = [0; CHUNK];
            while let Ok(length) = socket.recv(&mut buffer) {
                let mut answer = buffer.get(..length).unwrap_or_default();
                let is_same = *first.get_or_insert_with(|| answer.to_vec()) == answer;
                let now = backend(&mut answer)?;
                if !is_same {
                    return Err(io::Error::other(format!("the answer now is {now:?}, or has another port or process")));
                }
                self.0.lock().flow.backend = Some(now);
                self.count();
            }
        }
        Ok(())
    }

    fn arrivals(&self, mut arrivals: Arrivals) -> io::Result<()> {
        while self.is_open() {
            match arrivals.advance()? {
                Some(true) => self.count(),
                Some(false) => self.0.lock().flow.failures += 1,
                None => {}
            }
        }
        Ok(())
    }

    fn scan(&self, target: SocketAddr) -> io::Result<()> {
        let socket = UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0))?;
        for port in SCANNED_PORTS {
            socket.send_to(&[], (target.ip(), port))?;
        }
        while self.is_open() {
            self.count();
            self.pause();
        }
        Ok(())
    }
}

/// Connects from a source port.
fn connect(target: SocketAddr, port: u16) -> io::Result<TcpStream> {
    let socket = bound(target, Type::STREAM, port)?;
    socket.connect(&target.into())?;
    Ok(socket.into())
}

/// Reads a response. Returns the backend's node, and the client's address as the backend sees it.
fn backend(response: &mut impl BufRead) -> io::Result<(String, IpAddr)> {
    let mut client = None;
    let mut lines = response.lines();
    while let Some(header) = lines.next().transpose()?.filter(|line| !line.is_empty()) {
        client = client.or_else(|| header.strip_prefix(CLIENT_HEADER)?.parse::<SocketAddr>().ok());
    }

    let (body, client) = lines.next().transpose()?.zip(client).ok_or(io::ErrorKind::UnexpectedEof)?;
    Ok((body.split('/').next().unwrap_or_default().to_owned(), client.ip().to_canonical()))
}
