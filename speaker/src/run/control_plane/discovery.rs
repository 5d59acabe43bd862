//! Both ends of [discovery](ferrolb_gossip::discovery), by TCP on the number of the gossip port.
//!
//! An owner cannot connect to a second owner, since the address is local. It sends an empty datagram there, the *solicitation*, and a second
//! owner then asks it at its own address.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use ferrolb_fib::links::Links;
use ferrolb_gossip::discovery::{Answer, MAX_ANSWER_LEN, Nonce};
use ferrolb_gossip::{KeyRing, View};
use ipnet::IpNet;
use ring::rand::SystemRandom;
use socket2::{Domain, Socket, Type};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::sync::{Mutex, watch};
use tokio::task::JoinSet;

use crate::run::clock::now;
use crate::run::keys::Keys;

/// Time for one exchange.
const TIMEOUT: Duration = Duration::from_secs(1);
/// Number of connections that are served at a time.
const CONNECTIONS: usize = 8;
/// Number of solicitations that are read at a time.
const SOLICITATIONS: usize = 256;
/// Time for which a list of clients is reused. Any host can ask, and the kernel walks through all its sockets for a list.
const LIST_REUSE: Duration = Duration::from_millis(200);

/// The state of both ends.
pub(super) struct Discovery {
    pub(super) keys: watch::Receiver<Keys>,
    pub(super) view: watch::Receiver<Arc<View>>,
    pub(super) links: watch::Receiver<Arc<Links>>,
    /// The socket at the shared address that receives solicitations.
    pub(super) solicitations: UdpSocket,
    pub(super) cluster_id: String,
    pub(super) api_server_port: u16,
    /// The last list of clients, with its time.
    pub(super) clients: Mutex<Option<(Instant, Vec<SocketAddr>)>>,
}

impl Discovery {
    /// Asks the owner of an address.
    pub(super) async fn ask(&self, owner: SocketAddr) -> io::Result<Answer> {
        let challenge = random()?;
        let mut sealed = Vec::new();
        let exchange = async {
            let mut stream = TcpStream::connect(owner).await?;
            stream.write_all(&challenge).await?;
            stream.take(MAX_ANSWER_LEN as u64).read_to_end(&mut sealed).await
        };
        tokio::time::timeout(TIMEOUT, exchange).await??;

        let answer = Answer::open(&self.keys()?, &self.cluster_id, &challenge, &sealed);
        answer.ok_or_else(|| {
            io::Error::new(io::ErrorKind::InvalidData, "the node that answers has a different gossip key")
        })
    }

    /// Sends a solicitation. Bound to the link, a socket ignores the local route.
    pub(super) fn solicit(&self, owner: SocketAddr) -> io::Result<()> {
        let (interface, own) = self.own_link().ok_or(io::ErrorKind::AddrNotAvailable)?;
        let socket = Socket::new(Domain::for_address(owner), Type::DGRAM.nonblocking(), None)?;
        socket.bind_device(Some(interface.as_bytes()))?;
        socket.bind(&SocketAddr::new(own.addr(), 0).into())?;
        socket.send_to(&[], &owner.into()).map(drop)
    }

    /// The last other host of the subnet that has sent a solicitation since the last call.
    pub(super) fn second_owner(&self) -> Option<IpAddr> {
        let (_, own) = self.own_link()?;
        let mut found = None;
        for _ in 0..SOLICITATIONS {
            let Ok((_, sender)) = self.solicitations.try_recv_from(&mut []) else { break };
            if own.contains(&sender.ip()) && sender.ip() != own.addr() {
                found = Some(sender.ip());
            }
        }
        found
    }

    /// The name of the link with the gossip address, and that address with its prefix length.
    fn own_link(&self) -> Option<(String, IpNet)> {
        let own = self.view.borrow().me.addr.ip();
        let links = self.links.borrow();
        links.iter().find_map(|link| Some((link.name.clone(), link.subnets().find(|net| net.addr() == own)?)))
    }

    /// Answers other nodes, until the future is dropped.
    pub(super) async fn serve(self: Arc<Self>, listener: TcpListener) {
        let mut running = JoinSet::new();
        loop {
            if running.len() == CONNECTIONS {
                running.join_next().await;
            }
            match listener.accept().await {
                Ok((stream, _)) => drop(running.spawn(tokio::time::timeout(TIMEOUT, Arc::clone(&self).answer(stream)))),
                Err(_out_of_files) => tokio::time::sleep(TIMEOUT).await,
            }
        }
    }

    async fn answer(self: Arc<Self>, mut stream: TcpStream) -> io::Result<()> {
        let mut challenge = Nonce::default();
        stream.read_exact(&mut challenge).await?;

        let members = self.view.borrow().members.values().map(|member| member.addr).collect();
        let answer = Answer { members, clients: self.clients().await };
        let sealed = answer.seal(&self.keys()?, &self.cluster_id, &challenge, &random()?);
        stream.write_all(&sealed.unwrap_or_default()).await
    }

    async fn clients(&self) -> Vec<SocketAddr> {
        let mut last = self.clients.lock().await;
        if let Some((_, clients)) = last.as_ref().filter(|(at, _)| now() < *at + LIST_REUSE) {
            return clients.clone();
        }

        // The members are worth an answer without the clients. The speaker has warned at its start if they cannot be listed.
        let port = self.api_server_port;
        let clients =
            tokio::task::spawn_blocking(move || clients_of(port).unwrap_or_default()).await.unwrap_or_default();
        *last = Some((now(), clients.clone()));
        clients
    }

    fn keys(&self) -> io::Result<KeyRing> {
        self.keys.borrow().ring.clone().ok_or_else(|| io::Error::other("there is no gossip encryption key"))
    }
}

/// Opens the socket for solicitations, although the address is not local yet.
pub(super) fn bind_shared(address: SocketAddr) -> io::Result<UdpSocket> {
    let socket = Socket::new(Domain::for_address(address), Type::DGRAM.nonblocking(), None)?;
    // The option of IPv4 applies to both families.
    socket.set_freebind_v4(true)?;
    socket.bind(&address.into())?;
    UdpSocket::from_std(socket.into())
}

/// The other ends of the connections to a port of this node, except those on the node itself.
pub(super) fn clients_of(port: u16) -> io::Result<Vec<SocketAddr>> {
    let mut clients = Vec::new();
    for socket in ferrolb_fib::driver::other_sockets(&[port].into())? {
        if socket.local.port() == port {
            clients.extend(socket.remote.filter(|remote| remote.ip() != socket.local.ip()));
        }
    }
    Ok(clients)
}

fn random() -> io::Result<Nonce> {
    let random = ring::rand::generate(&SystemRandom::new());
    Ok(random.map_err(|_unspecified| io::Error::other("the kernel has no random numbers"))?.expose())
}
