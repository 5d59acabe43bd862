//! The hidden verb `fill-conntrack`, which fills a conntrack table without sending a packet.
//!
//! The limit is the whole machine's, so a lab cannot lower it. The entries are assured, because Linux evicts all others under pressure.

use std::time::Duration;
use std::{fs, io};

use socket2::{Domain, Protocol, Socket, Type};

use crate::clock;
use crate::error::{Error, system};

/// The largest table that is filled. An entry takes about 300 bytes of the kernel's memory.
const LARGEST: u32 = 1 << 21;
/// The most entries in one datagram, which has to fit the socket's buffer.
const BATCH: u32 = 1_000;
/// The first source address of the entries, in 100.64.0.0/10, and a marker for its places in a message.
const FIRST_SOURCE: u32 = 0x6440_0000;
const MARKER: [u8; 4] = *b"SRC.";
const SERVER: [u8; 4] = [192, 0, 2, 1];
/// `NLA_F_NESTED`.
const NESTED: u16 = 0x8000;

/// Keeps the table of this network namespace full for that time, at whose end the entries expire.
pub(crate) fn fill(seconds: u32) -> Result<u8, Error> {
    if keep_full(seconds).map_err(system("fill the conntrack table"))? {
        return Ok(0);
    }
    Err(Error::Refused { reason: format!("the conntrack table was not full within {seconds} s") })
}

/// Returns whether the table has been full.
fn keep_full(seconds: u32) -> io::Result<bool> {
    let limit = read("max")?;
    if limit > LARGEST {
        return Err(io::Error::other(format!("nf_conntrack_max is {limit}, and may be at most {LARGEST}")));
    }
    let socket = Socket::new(Domain::from(libc::AF_NETLINK), Type::RAW, Some(Protocol::from(libc::NETLINK_NETFILTER)))?;

    let (began, mut source, mut was_full) = (clock::now(), FIRST_SOURCE, false);
    loop {
        let left = seconds.saturating_sub(u32::try_from(began.elapsed().as_secs()).unwrap_or(u32::MAX));
        if left == 0 {
            return Ok(was_full);
        }
        let free = limit.saturating_sub(read("count")?);
        let message = entry(left);
        let places: Vec<usize> = (0..message.len()).filter(|&at| message.get(at..at + 4) == Some(&MARKER)).collect();

        let mut batch = Vec::new();
        // In a full table, a new entry still evicts one that is not assured.
        for _ in 0..free.clamp(2, BATCH) {
            let start = batch.len();
            batch.extend_from_slice(&message);
            for place in &places {
                if let Some(address) = batch.get_mut(start + place..start + place + 4) {
                    address.copy_from_slice(&source.to_be_bytes());
                }
            }
            source += 1;
        }
        socket.send(&batch)?;
        if free < 10 {
            was_full = true;
            clock::pause(Duration::from_millis(10));
        }
    }
}

fn read(name: &str) -> io::Result<u32> {
    fs::read_to_string(format!("/proc/sys/net/netfilter/nf_conntrack_{name}"))?.trim().parse().map_err(io::Error::other)
}

/// `IPCTNL_MSG_CT_NEW` for a UDP flow from [`MARKER`]. The numbers are those of `linux/netfilter/nfnetlink_conntrack.h`.
fn entry(timeout: u32) -> Vec<u8> {
    let tuple = |source: [u8; 4], destination: [u8; 4]| {
        let addresses = [attribute(1, &source), attribute(2, &destination)].concat();
        let ports = [attribute(1, &[17]), attribute(2, &[0, 9]), attribute(3, &[0, 9])].concat();
        [attribute(NESTED | 1, &addresses), attribute(NESTED | 2, &ports)].concat()
    };
    let body = [
        // `nfgenmsg`, with AF_INET.
        vec![2, 0, 0, 0],
        attribute(NESTED | 1, &tuple(MARKER, SERVER)),
        attribute(NESTED | 2, &tuple(SERVER, MARKER)),
        // The status SEEN_REPLY, ASSURED and CONFIRMED.
        attribute(3, &14_u32.to_be_bytes()),
        attribute(7, &timeout.to_be_bytes()),
    ]
    .concat();

    let length = u32::try_from(16 + body.len()).unwrap_or_default();
    // The flags are NLM_F_REQUEST, NLM_F_EXCL and NLM_F_CREATE.
    [&length.to_ne_bytes()[..], &0x100_u16.to_ne_bytes(), &0x601_u16.to_ne_bytes(), &[0; 8], &body].concat()
}

fn attribute(kind: u16, data: &[u8]) -> Vec<u8> {
    let length = u16::try_from(4 + data.len()).unwrap_or_default();
    let mut bytes = [&length.to_ne_bytes()[..], &kind.to_ne_bytes(), data].concat();
    bytes.resize(bytes.len().next_multiple_of(4), 0);
    bytes
}
