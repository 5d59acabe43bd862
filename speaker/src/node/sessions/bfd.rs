//! The BFD sessions of BGP peers.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use ferrolb_bfd::driver::{Parameters, Peer as BfdPeer};
use ferrolb_bgp::driver::{self as bgp, Removal, Status};
use ferrolb_bgp::rib::PeerName;
use ferrolb_bgp::session::BfdFailure;
use ferrolb_config::{Bfd, BfdProfile, Peer, PeerEndpoint};
use ferrolb_fib::links::Links;

use super::config::LocalNode;
use super::{BfdSession, BgpCommand, Sessions};
use crate::node::Output;
use crate::node::time::Time;

/// Longest time that BFD waits for BGP to come up: a router in BFD strict mode waits for BFD first.
const BFD_START_DELAY: Duration = Duration::from_secs(5);
/// Time for which BFD outlasts the BGP session of a removed peer. If BFD ended first, BIRD would begin a graceful restart, and keep the
/// routes.
const BFD_END_DELAY: Duration = Duration::from_secs(1);

impl Sessions {
    /// Sets the BFD sessions of peers with a BFD profile.
    pub(super) fn set_bfd(&mut self, now: Time) {
        let (mut parameters, mut sessions, mut due) = (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
        for session in self.planned.values().filter(|session| session.peer.bfd != Bfd::Off) {
            let name = PeerName::from(session.peer.name.as_str());
            // BFD starts when BGP first comes up: FRR recreates its BFD session at that moment, and may treat the end of a session that was
            // already up as a failure.
            let up = self.status.peers.get(&name).is_some_and(|peer| peer.session.session.is_some());
            let known = self.bfd.remove(&name);
            let begins = self.bfd_due.get(&name).copied().unwrap_or(now + BFD_START_DELAY);
            if !up && known.is_none() && begins > now {
                due.insert(name, begins);
                continue;
            }
            let Some((address, interface)) = address(&session.peer.endpoint, &self.status) else { continue };
            let bfd = self::session(&session.peer, address, interface.as_deref(), &self.node, &self.links);
            let Some((mut peer, desired)) = bfd else { continue };
            // A new InternalIP applies only to new BGP sessions, so the BFD session of a running one keeps its source too.
            if session.peer.source_address.is_none() && (up || peer.source.is_none()) {
                peer.source = self.accepted_source(&session.peer).or(peer.source);
            }
            // A session that another peer at this address uses already may have failed before.
            let failures = || Some(self.bfd_status.as_ref()?.sessions.get(&peer)?.status.counters.failures);
            let session = known.filter(|known| known.peer == peer).unwrap_or_else(|| BfdSession {
                failures: failures().unwrap_or_default(),
                up: false,
                peer: peer.clone(),
            });
            sessions.insert(name, session);
            parameters.insert(peer, desired);
        }
        for (name, removed) in &self.bfd {
            if !self.planned.contains_key(name.as_str()) && self.removal != Removal::TakenOver {
                self.bfd_ending.insert(removed.peer.clone(), now + BFD_END_DELAY);
            }
        }
        self.bfd_ending.retain(|peer, at| now < *at && !parameters.contains_key(peer));
        let ending = self.bfd_parameters.iter().filter(|(peer, _)| self.bfd_ending.contains_key(*peer));
        parameters.extend(ending.map(|(peer, parameters)| (peer.clone(), *parameters)));

        self.bfd_due = due;
        self.bfd = sessions;
        if self.bfd_parameters != parameters {
            self.bfd_parameters.clone_from(&parameters);
            self.outputs.push(Output::Bgp(BgpCommand::SetBfd(parameters)));
        }
        self.inform_bgp();
    }

    /// The address of this node with which a router last had a BGP session. It expects BFD from there, whatever the kernel prefers now.
    fn accepted_source(&self, peer: &Peer) -> Option<IpAddr> {
        // BGPPeers that differ only in their port share a BFD session.
        let is_same =
            |other: &Peer| other.endpoint == peer.endpoint && other.vrf == peer.vrf && other.source_address.is_none();
        let mut same = self.planned.iter().filter(|(_, other)| is_same(&other.peer));
        let source =
            same.find_map(|(name, _)| self.status.peers.get(&PeerName::from(name.as_ref()))?.sources.of_last_session)?;

        let mut own = self.links.iter().flat_map(|link| &link.addresses);
        own.any(|address| address.addr() == source).then_some(source)
    }

    /// Informs BGP of BFD sessions that have failed or come up.
    pub(super) fn inform_bgp(&mut self) {
        let Some(status) = &self.bfd_status else { return };
        for (name, session) in &mut self.bfd {
            let Some(observed) = status.sessions.get(&session.peer) else { continue };
            let failures = observed.status.counters.failures;
            let up = observed.status.state == ferrolb_bfd::State::Up;
            if failures > session.failures {
                let control_plane_independent = observed.status.remote_control_plane_independent;
                tracing::info!(peer = %name, address = %session.peer.address, "BFD session failed");
                let failure = bgp::Bfd::Down(BfdFailure::Session { control_plane_independent });
                self.outputs.push(Output::Bgp(BgpCommand::Bfd(name.clone(), failure)));
            }
            if up && (!session.up || failures > session.failures) {
                self.outputs.push(Output::Bgp(BgpCommand::Bfd(name.clone(), bgp::Bfd::Up)));
            }
            (session.up, session.failures) = (up, failures);
        }
    }
}

/// The address of a peer, and the interface of an unnumbered one.
fn address(endpoint: &PeerEndpoint, status: &Status) -> Option<(IpAddr, Option<String>)> {
    match endpoint {
        PeerEndpoint::Address(address) => Some((*address, None)),
        PeerEndpoint::Interface(interface) => {
            let neighbor = status.neighbors.get(interface)?.neighbor?;
            Some((neighbor.into(), Some(interface.clone())))
        }
    }
}

/// The BFD session with a peer at `address`, through `interface` if it is unnumbered; `None`: the peer has no BFD profile.
fn session(
    peer: &Peer,
    address: IpAddr,
    interface: Option<&str>,
    node: &LocalNode,
    links: &Links,
) -> Option<(BfdPeer, Parameters)> {
    let Bfd::On(profile) = &peer.bfd else { return None };
    let source = node.source(peer, links);
    let bfd = BfdPeer { address, source, interface: interface.map(str::to_owned), vrf: peer.vrf.clone() };
    Some((bfd, parameters(profile)))
}

fn parameters(profile: &BfdProfile) -> Parameters {
    Parameters {
        session: ferrolb_bfd::Config {
            transmit_interval: profile.transmit_interval,
            receive_interval: profile.receive_interval,
            detect_multiplier: profile.detect_multiplier,
            passive: profile.passive_mode,
            // Cisco IOS XE accepts any offer of the function, and then slows its control packets.
            echo_interval: if profile.echo_mode { profile.echo_interval } else { Duration::ZERO },
        },
        minimum_ttl: profile.minimum_ttl,
    }
}

#[cfg(test)]
mod tests {
    use ferrolb_config::RemoteAsn;

    use super::super::config::tests::{at, links, node};
    use super::*;

    #[test]
    fn a_session_has_the_parameters_of_the_profile_and_the_source_address_of_bgp() {
        let profile = BfdProfile {
            name: "fast".to_owned(),
            receive_interval: Duration::from_millis(50),
            transmit_interval: Duration::from_millis(60),
            detect_multiplier: 4,
            echo_interval: Duration::from_millis(50),
            echo_mode: false,
            passive_mode: true,
            minimum_ttl: 250,
        };
        let (node, links) = (node(&["10.0.0.7"]), links(&["10.0.0.7/24"]));
        let session_with = |router: Peer, interface: Option<&str>| {
            let PeerEndpoint::Address(address) = router.endpoint else { panic!("an address") };
            session(&router, address, interface, &node, &links)
        };
        assert_eq!(session_with(at("10.0.0.1"), None), None);
        let with = |router: Peer| Peer { bfd: Bfd::On(profile.clone()), remote_asn: RemoteAsn::Internal, ..router };
        let (near, parameters) = session_with(with(at("10.0.0.1")), None).unwrap();
        assert_eq!(near.source, None);
        assert_eq!(parameters.minimum_ttl, 250);
        assert_eq!(parameters.session.detect_multiplier, 4);
        assert_eq!(parameters.session.transmit_interval, Duration::from_millis(60));
        assert!(parameters.session.passive);
        assert_eq!(parameters.session.echo_interval, Duration::ZERO, "no offer without echoMode");
        let (far, _) = session_with(with(at("198.51.100.1")), None).unwrap();
        assert_eq!(far.source, Some("10.0.0.7".parse().unwrap()));
        let (unnumbered, _) = session_with(with(at("fe80::1")), Some("eth1")).unwrap();
        assert_eq!((unnumbered.interface.as_deref(), unnumbered.source), (Some("eth1"), None));
    }
}
