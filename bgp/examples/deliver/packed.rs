//! The lower bound: a stateless sender that writes pre-encoded UPDATEs.

use std::io::{Read, Write};
use std::net::{IpAddr, Ipv4Addr, TcpListener, TcpStream};
use std::thread;

use bytes::BytesMut;
use ferrolb_bgp::wire::{
    AsPath, AsSegment, Attributes, Capability, Family, NextHop, Open, Packer, Parameters, SegmentKind, Template,
    encode_end_of_rib, encode_keepalive,
};
use ipnet::IpNet;

use crate::net::OURS;
use crate::sender::prefixes;

const KEEPALIVE: u8 = 4;

/// Accepts sessions and sends each all routes, then follows standard input: `announce` or `withdraw`, one a line.
pub(crate) fn run(count: usize, peers: usize) {
    let parameters = Parameters { four_octet_as: true, ..Parameters::default() };
    let local: Ipv4Addr = OURS.parse().expect("an address");
    let mut attributes = Attributes::new(NextHop::Address(IpAddr::V4(local)));
    attributes.as_path = AsPath(vec![AsSegment { kind: SegmentKind::Sequence, asns: vec![65001] }]);
    let template = Template::new(&attributes, Family::Ipv4, &parameters).expect("attributes");
    let all = || prefixes(count).map(|prefix| (IpNet::from(IpAddr::V4(prefix)), 0));
    let (mut announce, mut withdraw) = (BytesMut::new(), BytesMut::new());
    Packer::announce(&template, &parameters, &mut announce).extend(all());
    Packer::withdraw(Family::Ipv4, &parameters, &mut withdraw).extend(all());
    let mut first = announce.clone();
    encode_end_of_rib(Family::Ipv4, &mut first);
    let listener = TcpListener::bind((local, 179)).expect("the port");
    println!("ready");
    std::io::stdout().flush().expect("the parent listens");
    let mut streams: Vec<TcpStream> = thread::scope(|scope| {
        let session = |_| {
            let (stream, _) = listener.accept().expect("a connection");
            scope.spawn(|| open_session(stream, local, &first))
        };
        let sessions: Vec<_> = (0..peers).map(session).collect();
        sessions.into_iter().map(|session| session.join().expect("a session")).collect()
    });
    for line in std::io::stdin().lines().map_while(Result::ok) {
        let messages = if line == "announce" { &announce } else { &withdraw };
        thread::scope(|scope| {
            for stream in &mut streams {
                scope.spawn(|| stream.write_all(messages).expect("it is sent"));
            }
        });
    }
}

/// Opens a session, and writes the first routes.
fn open_session(mut stream: TcpStream, local: Ipv4Addr, first: &[u8]) -> TcpStream {
    stream.set_nodelay(true).expect("an option");
    let open = Open {
        asn: 65001,
        hold_time: 0,
        router_id: local,
        capabilities: vec![Capability::MultiProtocol(Family::Ipv4.afi_safi()), Capability::FourOctetAs(65001)],
    };
    let mut handshake = BytesMut::new();
    open.encode(&mut handshake).expect("a message");
    encode_keepalive(&mut handshake);
    stream.write_all(&handshake).expect("it is sent");
    while read(&mut stream) != KEEPALIVE {}
    stream.write_all(first).expect("it is sent");
    stream
}

/// The type of the next message.
fn read(stream: &mut TcpStream) -> u8 {
    let mut header = [0; 19];
    stream.read_exact(&mut header).expect("a message");
    let length = u16::from_be_bytes([header[16], header[17]]);
    let mut body = vec![0; usize::from(length).saturating_sub(19)];
    stream.read_exact(&mut body).expect("a message");
    header[18]
}
