//! The source address of a session that has none configured.
//!
//! A router knows a node by one address. That may be the kernel's choice, or the node's permanent address where the kernel prefers one
//! from SLAAC. So attempts take turns between the two. After a session, its address gets most attempts while the router is silent. The
//! other address still gets some, since a router that has changed its neighbour may drop or reset the old one before any handshake.

use std::net::IpAddr;

use super::interface::{Interface, is_link_local};

/// One in so many attempts tries the address that the last session did not have.
const OTHER_EVERY: u8 = 4;

/// The source addresses of the attempts to connect to a peer.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Sources {
    /// The addresses that are tried. The first is the configured one, or the kernel's choice.
    pub candidates: Vec<IpAddr>,
    /// The local address of the last session, which the peer is known to accept.
    pub of_last_session: Option<IpAddr>,
    of_last_attempt: Option<IpAddr>,
    /// Whether the last attempt reached the peer, and has not become a session.
    is_refused: bool,
    /// The number of attempts since the last session, modulo [`OTHER_EVERY`].
    attempts: u8,
}

impl Sources {
    /// Adds the first `preferred` address of the same family and interface as the first candidate.
    pub(super) fn add_preferred(&mut self, preferred: &[IpAddr], interfaces: &[Interface]) {
        let Some(&first) = self.candidates.first().filter(|first| !is_link_local(**first)) else { return };
        let Some(interface) = interfaces.iter().find(|interface| interface.addresses.contains(&first)) else { return };
        let fits = |address: &&IpAddr| address.is_ipv4() == first.is_ipv4() && interface.addresses.contains(address);
        self.candidates.extend(preferred.iter().find(fits).filter(|address| **address != first));
    }

    /// Chooses the address of an attempt; `None`: the first candidate.
    pub(super) fn choose(&mut self) -> Option<IpAddr> {
        let is_refused = std::mem::take(&mut self.is_refused);
        self.attempts = (self.attempts + 1) % OTHER_EVERY;
        let chosen = match self.of_last_session {
            Some(address) if !is_refused && self.attempts != 0 && self.candidates.contains(&address) => Some(address),
            Some(_) | None => self.candidates.iter().copied().find(|address| Some(*address) != self.of_last_attempt),
        };
        self.of_last_attempt = chosen.or(self.of_last_attempt);
        chosen.filter(|address| self.candidates.first() != Some(address))
    }

    /// Notes that the TCP handshake of an attempt is complete.
    pub(super) const fn connected(&mut self) {
        self.is_refused = true;
    }

    pub(super) const fn established(&mut self, local: IpAddr) {
        self.of_last_session = Some(local);
        self.is_refused = false;
        self.attempts = 0;
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        /// In each round the router is away for some attempts, and then knows one of the two addresses. It refuses the
        /// other after the handshake, or drops it.
        #[test]
        fn fuzz_a_router_gets_its_address_within_two_attempts_and_a_changed_one_within_four(rounds: Vec<(u8, bool, bool)>) {
            let [slaac, permanent]: [IpAddr; 2] = ["2001:db8::ff:fe00:1", "2001:db8::11"].map(|text| text.parse().unwrap());
            let interface = Interface { name: "eth0".into(), index: 2, up: true, carrier: true, addresses: vec![slaac, permanent] };
            let mut sources = Sources { candidates: vec![slaac], ..Sources::default() };
            sources.add_preferred(&[[192, 0, 2, 11].into(), permanent], &[interface]);
            prop_assert_eq!(sources.choose(), None, "the kernel's choice comes first");

            let mut known_before = None;
            for (unanswered, knows_permanent, drops) in rounds {
                for _ in 0..unanswered {
                    sources.choose();
                }
                let known = knows_permanent.then_some(permanent);
                let limit = if drops && known_before != Some(known) { OTHER_EVERY } else { 2 };
                let mut attempts = 1;
                while sources.choose() != known {
                    attempts += 1;
                    prop_assert!(attempts <= limit);
                    if !drops {
                        sources.connected();
                    }
                }
                sources.connected();
                sources.established(known.unwrap_or(slaac));
                known_before = Some(known);
            }
        }
    }
}
