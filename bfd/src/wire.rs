//! BFD Control packet (RFC 5880 section 4.1), without authentication.

#[cfg(test)]
mod tests;

use std::fmt;

/// Length in bytes of a control packet without authentication.
pub const LEN: usize = 24;

/// UDP port of single-hop sessions (RFC 5881 section 4).
pub const SINGLE_HOP_PORT: u16 = 3784;

/// UDP port of echo packets (RFC 5881 section 4).
pub const ECHO_PORT: u16 = 3785;

/// UDP port of multihop sessions (RFC 5883 section 5).
pub const MULTIHOP_PORT: u16 = 4784;

/// TTL or hop limit of every packet sent, and of every single-hop packet received (RFC 5881 section 5).
pub const TTL: u8 = 255;

/// Session state as one end sees it (RFC 5880 section 4.1). The names of the variants are shown to operators and must
/// not change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum State {
    /// Held down administratively; says nothing about the path.
    AdminDown = 0,
    /// No session, or the path has failed.
    Down = 1,
    /// Packets of the other end arrive, and it does not receive ours yet.
    Init = 2,
    /// Each end receives the packets of the other.
    Up = 3,
}

impl State {
    fn from_bits(bits: u8) -> Self {
        match bits & 3 {
            0 => Self::AdminDown,
            1 => Self::Down,
            2 => Self::Init,
            _ => Self::Up,
        }
    }
}

impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// Reason why a session last left the state Up (RFC 5880 section 4.1).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Diagnostic {
    /// 0: none.
    None,
    /// 1: no packet arrived for the detection time.
    DetectionTimeExpired,
    /// 2: the echo function failed.
    EchoFailed,
    /// 3: the neighbour signalled that the session is down.
    NeighborSignaledDown,
    /// 4: the forwarding plane was reset.
    ForwardingPlaneReset,
    /// 5: the path is down, found out by other means than BFD.
    PathDown,
    /// 6: a path behind this one is down.
    ConcatenatedPathDown,
    /// 7: held down administratively.
    AdministrativelyDown,
    /// 8: a path in the other direction is down.
    ReverseConcatenatedPathDown,
    /// 9 to 31: of a later specification (RFC 6428).
    Other(u8),
}

/// Diagnostics by code, with the names of RFC 5880 section 4.1.
const DIAGNOSTICS: [(Diagnostic, &str); 9] = [
    (Diagnostic::None, "no diagnostic"),
    (Diagnostic::DetectionTimeExpired, "control detection time expired"),
    (Diagnostic::EchoFailed, "echo function failed"),
    (Diagnostic::NeighborSignaledDown, "neighbor signaled session down"),
    (Diagnostic::ForwardingPlaneReset, "forwarding plane reset"),
    (Diagnostic::PathDown, "path down"),
    (Diagnostic::ConcatenatedPathDown, "concatenated path down"),
    (Diagnostic::AdministrativelyDown, "administratively down"),
    (Diagnostic::ReverseConcatenatedPathDown, "reverse concatenated path down"),
];

impl Diagnostic {
    /// Diagnostic of a code; only the low five bits count.
    pub fn from_code(code: u8) -> Self {
        let code = code & 0x1f;
        DIAGNOSTICS.get(usize::from(code)).map_or(Self::Other(code), |(diagnostic, _)| *diagnostic)
    }

    /// Code, 0 to 31.
    pub fn code(self) -> u8 {
        if let Self::Other(code) = self {
            return code & 0x1f;
        }
        (0..).zip(DIAGNOSTICS).find(|(_, (diagnostic, _))| *diagnostic == self).map_or(0, |(code, _)| code)
    }
}

impl fmt::Display for Diagnostic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match DIAGNOSTICS.get(usize::from(self.code())) {
            Some((_, name)) => f.write_str(name),
            None => write!(f, "diagnostic {}", self.code()),
        }
    }
}

/// A control packet. Intervals are in microseconds, as on the wire.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "they are the flags of the packet")]
pub struct Packet {
    /// Reason why the sender last left Up.
    pub diagnostic: Diagnostic,
    /// State of the sender.
    pub state: State,
    /// P: requests a packet with F.
    pub poll: bool,
    /// F: response to a packet with P.
    pub is_final: bool,
    /// C: the sender's BFD does not share the fate of its control plane (RFC 5882 section 4.3).
    pub control_plane_independent: bool,
    /// D: the sender is in Demand mode and requests no periodic packets while both ends are Up.
    pub demand: bool,
    /// Detect Mult: lost packets in a row after which the sender is down. Never zero.
    pub detect_multiplier: u8,
    /// Discriminator of the session at the sender. Never zero.
    pub my_discriminator: u32,
    /// Discriminator of the session at the receiver; zero if the sender does not know it.
    pub your_discriminator: u32,
    /// Desired Min TX Interval: shortest interval at which the sender would like to send.
    pub desired_min_tx: u32,
    /// Required Min RX Interval: shortest interval at which the sender accepts packets; zero: no periodic packets.
    pub required_min_rx: u32,
    /// Required Min Echo RX Interval: shortest interval at which the sender loops echo packets back; zero: never.
    pub required_min_echo_rx: u32,
}

/// Reason to discard a packet (RFC 5880 section 6.8.6).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, thiserror::Error)]
pub enum PacketError {
    /// Fewer bytes than a control packet has, or than the length field says.
    #[error("packet is truncated")]
    Short,
    /// Not version 1.
    #[error("packet is not of BFD version 1")]
    Version,
    /// The length field is below 24.
    #[error("length field is below 24")]
    Length,
    /// The A bit: authentication is not supported.
    #[error("packet has authentication, which is not supported")]
    Authentication,
    /// The M bit, which must be zero.
    #[error("packet has the multipoint bit")]
    Multipoint,
    /// Detection multiplier zero.
    #[error("detection multiplier is 0")]
    Multiplier,
    /// My Discriminator zero.
    #[error("My Discriminator is 0")]
    MyDiscriminator,
    /// Your Discriminator zero in the state Init or Up.
    #[error("Your Discriminator is 0 in the state Init or Up")]
    YourDiscriminator,
    /// P and F together, which is forbidden (RFC 5880 section 6.8.7).
    #[error("packet has both Poll and Final")]
    PollAndFinal,
}

impl Packet {
    /// Reads the payload of a datagram. Bytes beyond the length in the Length field are ignored.
    ///
    /// # Errors
    /// [`PacketError`] names the rule for which the packet is discarded.
    pub fn decode(bytes: &[u8]) -> Result<Self, PacketError> {
        let Some(&[first, flags, detect_multiplier, length, ref rest @ ..]) = bytes.first_chunk::<LEN>() else {
            return Err(PacketError::Short);
        };
        let word = |n: usize| {
            let word = rest.get(4 * n..).and_then(|rest| rest.first_chunk::<4>());
            word.map_or(0, |word| u32::from_be_bytes(*word))
        };
        if first >> 5 != 1 {
            return Err(PacketError::Version);
        }
        if usize::from(length) < LEN {
            return Err(PacketError::Length);
        }
        if usize::from(length) > bytes.len() {
            return Err(PacketError::Short);
        }
        let packet = Self {
            diagnostic: Diagnostic::from_code(first),
            state: State::from_bits(flags >> 6),
            poll: flags & 0x20 != 0,
            is_final: flags & 0x10 != 0,
            control_plane_independent: flags & 0x08 != 0,
            demand: flags & 0x02 != 0,
            detect_multiplier,
            my_discriminator: word(0),
            your_discriminator: word(1),
            desired_min_tx: word(2),
            required_min_rx: word(3),
            required_min_echo_rx: word(4),
        };
        if detect_multiplier == 0 {
            Err(PacketError::Multiplier)
        } else if flags & 0x01 != 0 {
            Err(PacketError::Multipoint)
        } else if packet.my_discriminator == 0 {
            Err(PacketError::MyDiscriminator)
        } else if packet.your_discriminator == 0 && matches!(packet.state, State::Init | State::Up) {
            Err(PacketError::YourDiscriminator)
        } else if flags & 0x04 != 0 {
            Err(PacketError::Authentication)
        } else if packet.poll && packet.is_final {
            Err(PacketError::PollAndFinal)
        } else {
            Ok(packet)
        }
    }

    /// Writes the packet.
    pub fn encode(&self) -> [u8; LEN] {
        let flag = |set: bool, bit: u8| if set { bit } else { 0 };
        let flags = (self.state as u8) << 6
            | flag(self.poll, 0x20)
            | flag(self.is_final, 0x10)
            | flag(self.control_plane_independent, 0x08)
            | flag(self.demand, 0x02);
        let mut bytes = [0; LEN];
        let words = [
            u32::from_be_bytes([1 << 5 | self.diagnostic.code(), flags, self.detect_multiplier, 24]),
            self.my_discriminator,
            self.your_discriminator,
            self.desired_min_tx,
            self.required_min_rx,
            self.required_min_echo_rx,
        ];
        for (chunk, word) in bytes.as_chunks_mut::<4>().0.iter_mut().zip(words) {
            chunk.copy_from_slice(&word.to_be_bytes());
        }
        bytes
    }
}
