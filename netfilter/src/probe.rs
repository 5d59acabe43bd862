//! Probes, which show whether packets can be passed to another node. They need no speaker there.
//!
//! A probe begins with an echo request, whose reply shows whether the receiver has rules. It ends there if not: a node without rules would
//! forward the next packet to its router.
//!
//! The *segment* resembles a client's packet that is passed on: TCP without a handshake, untracked, of full size,
//! with addresses that no node has. The receiver's rules return it like one. So it meets the same firewalls, filters and MTUs, both ways.
//!
//! A second echo request follows, and fetches the result: the rules of both nodes write the [`Answer`] into its sequence number.
//!
//! ```text
//! TCP header 20 | sender's address 4 or 16 | receiver's address 4 or 16 | zeros
//! echo header 8 | "flbr" 4 | instance 2 | tunnel 1 | first 1 | token 8
//! ```

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use crate::segment;
use crate::statement::{Field, Value, octets};
use crate::table::Family;

/// The first octets of the payload.
pub(crate) const MAGIC: [u8; 4] = *b"flbr";
/// TTL of a segment. It returns with 1, and a node without rules forwards it no further than to its gateway.
pub(crate) const SEGMENT_TTL: u8 = 2;
/// Source port of a segment. The destination port is the instance.
const SOURCE_PORT: u16 = 65_535;
/// TTL of an echo request, which no router has passed on (RFC 5082).
pub(crate) const TTL: u8 = 255;
/// The sequence number, which holds the [`Answer`].
pub(crate) const SEQUENCE: Field = Field::Transport { offset: 6, len: 2 };
/// [`MAGIC`] and the instance.
pub(crate) const SIGNATURE: Field = Field::Transport { offset: 8, len: 6 };

/// The payload of a probe.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Probe {
    /// A number that separates installations on the same nodes.
    pub instance: u16,
    /// Whether the probe is sent through the tunnel.
    pub in_tunnel: bool,
    /// Whether the echo request is the one before the segment.
    pub is_first: bool,
    /// A number that other hosts cannot guess.
    pub token: u64,
}

/// The answer of another node's rules.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Answer {
    /// The node receives packets, but cannot return them: it does not know the sender's hardware address.
    OneWay = 1,
    /// The node returns the packets of connections that it does not have.
    TwoWay = 2,
    /// The node has the rules, but the segment was lost on the way there or back.
    Lost = 3,
}

// === impl Probe ===

impl Probe {
    /// The segment, as an IP packet of this length.
    pub fn segment(self, sender: IpAddr, receiver: IpAddr, len: u16) -> Vec<u8> {
        let family = Family::of(sender);
        let headers = u16::from(family.select(20, 40) + segment::HEADER);
        let mut payload = [octets(sender), octets(receiver)].concat();
        payload.resize(len.saturating_sub(headers).into(), 0);

        let [source, destination] = foreign_addresses(family);
        segment::ack((source, SOURCE_PORT).into(), (destination, self.instance).into(), SEGMENT_TTL, &payload)
    }

    /// The echo request, as an ICMP message.
    pub fn request(self, family: Family) -> Vec<u8> {
        let kind = [echo_request(family), 0];
        let mut rest = [self.instance.to_be_bytes(), [0, 0]].concat();
        rest.extend(signature(self.instance));
        rest.extend([u8::from(self.in_tunnel), u8::from(self.is_first)]);
        rest.extend(self.token.to_be_bytes());

        // The kernel replaces the checksum of ICMPv6.
        let checksum = pnet_packet::util::checksum(&[&kind, &[0, 0], &rest[..]].concat(), 1);
        [&kind, &checksum.to_be_bytes(), &rest[..]].concat()
    }

    /// The probe that an ICMP message replies to, and the answer; `None`: it is no such reply.
    pub fn of_reply(family: Family, message: &[u8]) -> Option<(Self, Answer)> {
        let (&[kind, _, _, _, _, _, 0, answer], payload) = message.split_first_chunk()? else { return None };
        let (&instance, rest) = payload.strip_prefix(&MAGIC)?.split_first_chunk()?;
        let (&[in_tunnel, is_first], rest) = rest.split_first_chunk()?;
        let token = u64::from_be_bytes(*rest.first_chunk()?);

        let answer = [Answer::OneWay, Answer::TwoWay, Answer::Lost].into_iter().find(|known| *known as u8 == answer)?;
        let probe =
            Self { instance: u16::from_be_bytes(instance), in_tunnel: in_tunnel != 0, is_first: is_first != 0, token };
        (kind == echo_reply(family)).then_some((probe, answer))
    }
}

/// The ICMP type of an echo request.
pub(crate) fn echo_request(family: Family) -> u8 {
    family.select(8, 128)
}

/// The ICMP type of an echo reply.
pub(crate) fn echo_reply(family: Family) -> u8 {
    family.select(0, 129)
}

/// The value of [`SIGNATURE`].
pub(crate) fn signature(instance: u16) -> Value {
    [&MAGIC[..], &instance.to_be_bytes()].concat()
}

/// The addresses of sender and receiver in the payload of a segment.
pub(crate) fn ends(family: Family) -> Field {
    Field::Transport { offset: segment::HEADER.into(), len: 2 * family.address_len() }
}

/// Source and destination of a segment: the dummy address of RFC 7600 and the first of RFC 5737, or two of the discard prefix of RFC 6666.
pub(crate) fn foreign_addresses(family: Family) -> [IpAddr; 2] {
    let ipv4 = [Ipv4Addr::new(192, 0, 0, 8), Ipv4Addr::new(192, 0, 2, 0)];
    let ipv6 = [1, 2].map(|host| Ipv6Addr::new(0x100, 0, 0, 0, 0, 0, 0, host));
    family.select(ipv4.map(IpAddr::from), ipv6.map(IpAddr::from))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::strategy::ValueTree as _;
    use proptest::test_runner::TestRunner;

    use super::*;

    proptest! {
        #[test]
        fn only_a_reply_that_rules_have_marked_is_an_answer(source: IpAddr, instance: u16, in_tunnel: bool, is_first: bool, token: u64) {
            let family = Family::of(source);
            let probe = Probe { instance, in_tunnel, is_first, token };
            let mut message = probe.request(family);
            prop_assert_eq!(Probe::of_reply(family, &message), None);

            message[0] = family.select(0, 129);
            prop_assert_eq!(Probe::of_reply(family, &message), None);

            message[7] = 2;
            prop_assert_eq!(Probe::of_reply(family, &message), Some((probe, Answer::TwoWay)));
        }
    }

    /// `FUZZ_SECONDS=60` runs for that time.
    #[test]
    #[expect(clippy::disallowed_methods, reason = "how long to run")]
    fn a_fuzzed_reply_is_read_only_if_it_is_whole() {
        let seconds = std::env::var("FUZZ_SECONDS").map_or(0, |seconds| seconds.parse().unwrap());
        let began = std::time::Instant::now();
        let mut runner = TestRunner::default();
        let mutations = (0..=24_usize, prop::collection::vec((0..24_usize, any::<u8>()), 0..3));

        for _ in (0_u64..).take_while(|done| *done < 1_000 || began.elapsed().as_secs() < seconds) {
            let (len, changes) = mutations.new_tree(&mut runner).unwrap().current();
            let mut message = Probe { instance: 1, in_tunnel: false, is_first: false, token: 2 }.request(Family::Ipv4);
            for (position, octet) in [(0, 0), (7, 1)].into_iter().chain(changes) {
                message[position] = octet;
            }
            let is_whole =
                len >= 24 && message[0] == 0 && matches!(message[6..8], [0, 1..=3]) && message[8..12] == MAGIC;
            assert_eq!(Probe::of_reply(Family::Ipv4, &message[..len]).is_some(), is_whole, "{message:?}");
        }
    }
}
