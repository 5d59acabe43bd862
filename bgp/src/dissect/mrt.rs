//! Recorded messages in MRT files (RFC 6396, RFC 8050).

use std::io::Read;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bgpkit_parser::models::EntryType;
use bgpkit_parser::parser::mrt::{RawMrtRecord, chunk_mrt_record};
use bgpkit_parser::parser::{ParserError, ParserErrorWithBytes};
use thiserror::Error;

use crate::wire::cursor::Cursor;
use crate::wire::{AddPath, MAX_EXTENDED_MESSAGE, Parameters, PerFamily};

/// A recorded message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record {
    /// Time of the message, to the second or the microsecond.
    pub at: SystemTime,
    /// AS number of the peer.
    pub peer_as: u32,
    /// AS number of the recording speaker.
    pub local_as: u32,
    /// Address of the peer.
    pub peer: IpAddr,
    /// Address of the recording speaker.
    pub local: IpAddr,
    /// The message was sent to the peer; otherwise it was received.
    pub sent: bool,
    /// AS numbers have four octets.
    pub four_octet_as: bool,
    /// NLRI carry path identifiers.
    pub add_path: bool,
    /// The message with its header.
    pub message: Vec<u8>,
}

/// Iterator over the messages of a file. Other records (RIB dumps, state changes) are skipped. Ends after an error.
#[derive(Debug)]
pub struct Records<R> {
    input: R,
    done: bool,
}

/// A file that does not conform to RFC 6396.
#[derive(Debug, Error)]
pub enum MrtError {
    /// A malformed or truncated record.
    #[error("MRT: {0}")]
    Record(#[from] ParserErrorWithBytes),
    /// A record that ends before its message begins.
    #[error("MRT: a record of {octets} octets is too short for a message")]
    Short {
        /// Length of the record in octets.
        octets: usize,
    },
}

// === impl Record ===

impl Record {
    /// Parameters to decode the message with; features that the record does not show count as negotiated.
    pub fn parameters(&self) -> Parameters {
        parameters(self.local_as != self.peer_as, self.four_octet_as, self.add_path)
    }
}

/// Parameters of a recorded session. All other features count as negotiated.
pub fn parameters(external: bool, four_octet_as: bool, add_path: bool) -> Parameters {
    let both = |on: bool| PerFamily { ipv4: on, ipv6: on };
    Parameters {
        four_octet_as,
        external,
        max_receive: MAX_EXTENDED_MESSAGE,
        families: both(true),
        add_path: PerFamily::from_fn(|_| AddPath { receive: add_path, send: add_path }),
        extended_next_hop: both(true),
        ..Parameters::default()
    }
}

// === impl Records ===

impl<R: Read> Records<R> {
    /// Iterates over the messages of `input`.
    pub fn new(input: R) -> Self {
        Self { input, done: false }
    }

    fn read(&mut self) -> Result<Option<Record>, MrtError> {
        loop {
            let raw = match chunk_mrt_record(&mut self.input) {
                Ok(raw) => raw,
                Err(ParserErrorWithBytes { error: ParserError::EofExpected, .. }) => return Ok(None),
                Err(error) => return Err(error.into()),
            };
            if let Some(subtype) = subtype(&raw) {
                let octets = raw.message_bytes.len();
                return record(&raw, subtype).map(Some).ok_or(MrtError::Short { octets });
            }
        }
    }
}

impl<R: Read> Iterator for Records<R> {
    type Item = Result<Record, MrtError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.done {
            return None;
        }
        let record = self.read().transpose();
        self.done = !matches!(record, Some(Ok(_)));
        record
    }
}

/// The flags `(sent, four_octet_as, add_path)` that the subtype of a record implies (RFC 6396 section 4.4, RFC 8050 section 4); `None` for
/// records without a message.
fn subtype(raw: &RawMrtRecord) -> Option<(bool, bool, bool)> {
    if !matches!(raw.common_header.entry_type, EntryType::BGP4MP | EntryType::BGP4MP_ET) {
        return None;
    }
    match raw.common_header.entry_subtype {
        1 => Some((false, false, false)),
        4 => Some((false, true, false)),
        6 => Some((true, false, false)),
        7 => Some((true, true, false)),
        8 => Some((false, false, true)),
        9 => Some((false, true, true)),
        10 => Some((true, false, true)),
        11 => Some((true, true, true)),
        _ => None,
    }
}

fn record(raw: &RawMrtRecord, (sent, four_octet_as, add_path): (bool, bool, bool)) -> Option<Record> {
    let header = &raw.common_header;
    let micros = Duration::from_micros(header.microsecond_timestamp.unwrap_or(0).into());
    let mut cursor = Cursor::new(&raw.message_bytes);
    let mut asn = || if four_octet_as { cursor.u32() } else { cursor.u16().map(u32::from) };
    let (peer_as, local_as) = (asn()?, asn()?);
    let (_interface, afi) = (cursor.u16()?, cursor.u16()?);
    let mut address = || match afi {
        1 => cursor.array::<4>().map(|octets| IpAddr::V4(Ipv4Addr::from(octets))),
        2 => cursor.array::<16>().map(|octets| IpAddr::V6(Ipv6Addr::from(octets))),
        _ => None,
    };
    let (peer, local) = (address()?, address()?);
    let at = UNIX_EPOCH + Duration::from_secs(header.timestamp.into()) + micros;
    let message = cursor.rest().to_vec();
    Some(Record { at, peer_as, local_as, peer, local, sent, four_octet_as, add_path, message })
}
