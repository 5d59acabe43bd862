//! The processor time of packets between two pods of a node with a speaker, compared with a node without one.
//!
//! A veth delivers during the sender's system call, so the time of one thread holds the whole way. The two nodes take turns in short
//! batches, so that the machine's load slows both alike.

use std::fs::File;
use std::io;
use std::net::{Ipv4Addr, TcpListener, TcpStream, UdpSocket};
use std::os::fd::AsRawFd as _;
use std::process::{self, Command};
use std::time::Duration;

use nix::sched::{CloneFlags, setns, unshare};
use nix::sys::signal::Signal;
use nix::time::{ClockId, clock_gettime};
use socket2::SockRef;

use super::kernel::{delete_tables, within};
use super::speakers::Speaker;
use crate::binaries::search_path;
use crate::error::{Error, system};
use crate::lab::Lab;

const ROUNDS: usize = 601;
const BATCH: usize = 100;
/// The addresses of the two pods, outside all networks of the lab, and their gateway.
const SENDER: Ipv4Addr = Ipv4Addr::new(198, 51, 100, 1);
const RECEIVER: Ipv4Addr = Ipv4Addr::new(198, 51, 100, 2);
const GATEWAY: Ipv4Addr = Ipv4Addr::new(169, 254, 1, 1);
const PORT: u16 = 9999;
const TIMEOUT: Duration = Duration::from_secs(5);

/// The further time, as a share of that without a speaker.
#[derive(Debug)]
pub(super) struct Surcharge {
    /// For a datagram of a known flow.
    pub(super) datagram: f64,
    /// For a TCP connection that is opened and reset.
    pub(super) connection: f64,
}

/// Two pods of one node.
struct Pods {
    sender_namespace: File,
    sender: UdpSocket,
    receiver: UdpSocket,
    listener: TcpListener,
}

/// Compares the last node but one with the last, whose speaker pauses and loses its tables meanwhile.
pub(super) fn surcharge(lab: &Lab) -> Result<Surcharge, Error> {
    let speakers = Speaker::all(lab)?;
    let [.., with, without] = speakers.as_slice() else {
        return Err(Error::Refused { reason: "the part cost needs two nodes with a speaker".to_owned() });
    };
    let nodes = [with.namespace()?, without.namespace()?];

    without.signal(Signal::SIGSTOP)?;
    delete_tables(lab, &without.node)?;
    let surcharge = within(&nodes[0], || {
        let pods = [Pods::new(&nodes[0])?, Pods::new(&nodes[1])?];
        Ok(Surcharge { datagram: compare(&pods, Pods::datagram)?, connection: compare(&pods, Pods::connection)? })
    });
    without.signal(Signal::SIGCONT)?;
    surcharge.map_err(system("send packets between pods"))
}

/// The median of the share by which `send` takes longer on the first node.
fn compare([with, without]: &[Pods; 2], send: fn(&Pods) -> io::Result<()>) -> io::Result<f64> {
    let batch = |pods: &Pods| -> io::Result<Duration> {
        setns(&pods.sender_namespace, CloneFlags::CLONE_NEWNET)?;
        let began = clock_gettime(ClockId::CLOCK_THREAD_CPUTIME_ID)?;
        for _ in 0..BATCH {
            send(pods)?;
        }
        Ok((clock_gettime(ClockId::CLOCK_THREAD_CPUTIME_ID)? - began).into())
    };

    let mut shares = Vec::new();
    for _ in 0..ROUNDS {
        shares.push(batch(with)?.div_duration_f64(batch(without)?) - 1.0);
    }
    Ok(*shares.select_nth_unstable_by(ROUNDS / 2, f64::total_cmp).1)
}

impl Pods {
    /// Adds the pods to a node. They end with this value.
    fn new(node: &File) -> io::Result<Self> {
        enter_new_pod(node, "cost-receiver", RECEIVER)?;
        let receiver = UdpSocket::bind((RECEIVER, PORT))?;
        receiver.set_read_timeout(Some(TIMEOUT))?;
        let listener = TcpListener::bind((RECEIVER, PORT))?;

        let sender_namespace = enter_new_pod(node, "cost-sender", SENDER)?;
        let sender = UdpSocket::bind((SENDER, 0))?;
        sender.connect((RECEIVER, PORT))?;
        Ok(Self { sender_namespace, sender, receiver, listener })
    }

    fn datagram(&self) -> io::Result<()> {
        let mut data = [0; 64];
        self.sender.send(&data)?;
        self.receiver.recv(&mut data).map(drop)
    }

    fn connection(&self) -> io::Result<()> {
        let client = TcpStream::connect((RECEIVER, PORT))?;
        SockRef::from(&client).set_linger(Some(Duration::ZERO))?;
        let _server = self.listener.accept()?;
        drop(client);
        Ok(())
    }
}

/// Moves this thread into a new network namespace that a node routes to, and returns that namespace.
fn enter_new_pod(node: &File, link: &str, address: Ipv4Addr) -> io::Result<File> {
    unshare(CloneFlags::CLONE_NEWNET)?;
    let pod = File::open("/proc/thread-self/ns/net")?;
    let path = format!("/proc/{}/fd/{}", process::id(), pod.as_raw_fd());

    let on_node = format!(
        "ip link add {link} up type veth peer name eth0 netns {path}
         ip address add {GATEWAY} dev {link}
         ip route add {address} dev {link}"
    );
    within(node, || shell(&on_node))?;
    shell(&format!(
        "ip link set eth0 up
         ip address add {address} dev eth0
         ip route add default via {GATEWAY} dev eth0 onlink
         until ip link show eth0 | grep -q 'state UP'; do sleep 0.1; done"
    ))?;
    Ok(pod)
}

fn shell(script: &str) -> io::Result<()> {
    let status = Command::new("sh").args(["-ec", script]).env("PATH", search_path()).status()?;
    if status.success() { Ok(()) } else { Err(io::Error::other(format!("`{script}` has failed"))) }
}
