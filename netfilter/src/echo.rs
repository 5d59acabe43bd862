//! ICMP echo requests to pods and nodes, and their answers (RFC 792, RFC 4443).

use std::net::IpAddr;

use pnet_packet::util::checksum;

use crate::probe::{echo_reply, echo_request};
use crate::table::Family;

/// Length of an ICMP header.
const HEADER: usize = 8;

/// An echo request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Echo {
    /// The destination.
    pub destination: IpAddr,
    /// The TTL; `None`: the usual one. Linux answers a packet that expires before its FORWARD chain (`ip_forward`, `ip6_forward`).
    pub ttl: Option<u8>,
    /// Whether the packet has the size of the route's MTU, at most 1,500 bytes.
    pub is_large: bool,
}

/// The fate of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EchoResult {
    /// The destination has replied.
    Reply,
    /// This address has answered "time exceeded".
    TimeExceeded(IpAddr),
    /// This address has answered that it has no route. Filters use other codes, which count as no answer.
    Unreachable(IpAddr),
    /// No answer has come in time.
    Timeout,
    /// This node has no route, or its own firewall refuses the request.
    SendError,
}

impl Echo {
    /// The ICMP message. `token` is its identifier and sequence number.
    pub fn message(self, token: [u8; 4], mtu: usize) -> Vec<u8> {
        let family = Family::of(self.destination);
        let mut message = [[echo_request(family), 0, 0, 0], token].concat();
        // The kernel fills in the checksum of ICMPv6. Zeros do not change one.
        if family == Family::Ipv4 {
            let sum = checksum(&message, 1);
            message.splice(2..4, sum.to_be_bytes());
        }
        if self.is_large {
            message.resize(mtu.clamp(68, 1_500) - family.select(20, 40), 0);
        }
        message
    }
}

/// The answer in an ICMP message; `None`: the message is not for the request with this token.
pub fn answer(token: [u8; 4], source: IpAddr, message: &[u8]) -> Option<EchoResult> {
    let family = Family::of(source);
    let (result, echo) = match *message.first()? {
        kind if kind == echo_reply(family) => (EchoResult::Reply, message),
        kind if kind == family.select(11, 3) => {
            (EchoResult::TimeExceeded(source), message.get(HEADER + family.select(20, 40)..)?)
        }
        // Routers without a route answer "network unreachable" or "host unreachable". IPv6 has one code for that.
        kind if kind == family.select(3, 1) && *message.get(1)? <= family.select(1, 0) => {
            (EchoResult::Unreachable(source), message.get(HEADER + family.select(20, 40)..)?)
        }
        _ => return None,
    };
    (echo.get(4..HEADER)? == token).then_some(result)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn fuzz_only_a_message_with_the_token_is_an_answer(source: IpAddr, token: [u8; 4], mtu in 1_280..9_000_usize, junk: Vec<u8>) {
            let (kind, ip_header) = if source.is_ipv4() { (11, 20) } else { (3, 40) };
            let request = Echo { destination: source, ttl: Some(1), is_large: true }.message(token, mtu);
            prop_assert_eq!(ip_header + request.len(), mtu.min(1_500));
            prop_assert_eq!(answer(token, source, &request), None);

            let error = [vec![kind; HEADER + ip_header], request].concat();
            prop_assert_eq!(answer(token, source, &error), Some(EchoResult::TimeExceeded(source)));
            prop_assert_eq!(answer(token.map(|byte| !byte), source, &error), None);

            // Codes 0 and 1 of IPv4, and 0 of IPv6, say that there is no route. Filters send others.
            let (kind, highest) = if source.is_ipv4() { (3, 1) } else { (1, 0) };
            for code in 0..16 {
                let unreachable = [&[kind, code], &error[2..]].concat();
                prop_assert_eq!(answer(token, source, &unreachable), (code <= highest).then_some(EchoResult::Unreachable(source)));
            }
            prop_assert!(answer(token, source, &junk).is_none() || junk.windows(4).any(|bytes| bytes == token));
        }
    }
}
