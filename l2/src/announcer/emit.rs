//! Unsolicited frames: announcements, probes and defences.
//!
//! Each IPv4 round has both a request (RFC 5227 §2.3) and a reply (RFC 5944 §4.6), since some hosts learn from only one of them. An
//! unsolicited advertisement has the Override flag and no Router flag, and comes from the link-local address if there is one.

use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;
use std::time::Instant;

use pnet_base::MacAddr;

use super::Announcer;
use super::conflict_detection::{RESOLUTION_TIME, Step};
use super::interface_state::InterfaceState;
use super::io::{Output, Purpose, Transmit, Yielding};
use super::schedule::Stage;
use crate::interface::{Gateway, Interface};
use crate::link_check::LinkCheck;
use crate::wire::arp::{self, ArpFrame};
use crate::wire::ndp::{self, NdpFrame};

impl Announcer {
    /// Sends what is due, as far as the rate limits allow.
    pub(super) fn emit(&mut self, now: Instant) {
        let Self { interfaces, vips, gateways, outputs, rng, revision, peers, rejoined, checks, .. } = self;
        let mut announced = Vec::new();
        for (&index, state) in interfaces.iter_mut() {
            let InterfaceState { interface, schedule, detection, defences, limits, check, .. } = state;
            let interface = &*interface;
            let mut send = |vip, purpose, frame| {
                outputs.push_back(Output::Send(Transmit { index, vip, purpose, frame }));
            };
            while let Some(vip) = defences.next(now) {
                if schedule.contains(vip) && vips.get(&vip).is_some_and(|desired| !desired.handing_over) {
                    send(vip, Purpose::Defence, announcement(interface, vip));
                }
            }
            while !peers.lost.is_empty()
                && let Some((vip, reasserted)) = schedule.postpone_refresh(now)
            {
                detection.before_refresh(now, vip, reasserted);
            }
            while let Some((vip, step)) = detection.next(now, limits) {
                match step {
                    Step::Probe if !detection.unconfirmed(vip).is_empty() => {
                        for &host in detection.unconfirmed(vip) {
                            send(vip, Purpose::Probe, unicast_probe(interface, vip, host));
                        }
                    }
                    Step::Probe => {
                        let lost = vips.get(&vip).is_some_and(|desired| !desired.fresh);
                        send(vip, Purpose::Probe, probe(interface, vip, lost));
                    }
                    Step::Clear => {
                        // The address may have been in use until now.
                        *revision += 1;
                        if let Some(desired) = vips.get(&vip).filter(|desired| !desired.expected) {
                            schedule.add(now, vip, desired.reasserted);
                            detection.announced(vip);
                        }
                    }
                }
            }
            let gateways = gateways.get(&index).map_or(&[][..], Vec::as_slice);
            let to_gateways = |vip| gateways.iter().filter_map(move |gateway| gateway_frame(interface, vip, gateway));
            let frames = |vip: IpAddr| {
                let to_all = if vip.is_ipv4() { 2 } else { 1 };
                u32::try_from(to_gateways(vip).count()).unwrap_or(u32::MAX).saturating_add(to_all)
            };
            // A node that receives nothing takes all others for dead, and would draw their clients.
            let alone = check.as_ref().filter(|_| checks.yielding != Yielding::Never && peers.members.is_empty());
            let is_deaf = alone.is_some_and(LinkCheck::is_deaf);
            // After a short outage of this node, a repeat would draw clients from the owner before gossip has settled the claims.
            let is_in_doubt =
                alone.is_some_and(LinkCheck::is_undecided) || rejoined.is_some_and(|at| now < at + RESOLUTION_TIME);
            while let Some((vip, stage)) = schedule.next(now, limits, frames, rng) {
                let is_repeat = matches!(stage, Stage::Round(_));
                if is_repeat && (is_in_doubt || vips.get(&vip).is_some_and(|desired| desired.handing_over)) {
                    continue;
                }
                if is_deaf {
                    if schedule.confirm(vip)
                        && let Some(desired) = vips.get_mut(&vip)
                    {
                        Arc::make_mut(&mut desired.status).first_frame.get_or_insert(now);
                        *revision += 1;
                    }
                    continue;
                }
                if stage != Stage::Rest {
                    send(vip, Purpose::Announce, announcement(interface, vip));
                    announced.push((index, vip));
                }
                if stage != Stage::First {
                    if let IpAddr::V4(address) = vip {
                        send(vip, Purpose::GratuitousReply, arp::gratuitous_reply(interface.mac, address).encode());
                    }
                    to_gateways(vip).for_each(|frame| send(vip, Purpose::Gateway, frame));
                }
            }
        }

        for (index, vip) in announced {
            self.announce_to_siblings(index, vip);
        }
    }
}

/// The frame of a round to `gateway`; `None` for a gateway of the other family, or one that cannot be reached by unicast
/// as NDP needs.
fn gateway_frame(interface: &Interface, vip: IpAddr, gateway: &Gateway) -> Option<Vec<u8>> {
    let mac = interface.mac;
    match (vip, gateway.address, gateway.mac) {
        (IpAddr::V4(vip), IpAddr::V4(router), known) => Some(arp::gateway_request(mac, vip, router, known).encode()),
        (IpAddr::V6(vip), IpAddr::V6(router), Some(known)) => {
            Some(ndp::gateway_advertisement(mac, source(interface, vip), vip, router, known).encode())
        }
        (IpAddr::V4(_) | IpAddr::V6(_), IpAddr::V4(_) | IpAddr::V6(_), _) => None,
    }
}

pub(super) fn announcement(interface: &Interface, vip: IpAddr) -> Vec<u8> {
    match vip {
        IpAddr::V4(vip) => arp::announcement(interface.mac, vip).encode(),
        IpAddr::V6(vip) => ndp::unsolicited_advertisement(interface.mac, source(interface, vip), vip).encode(),
    }
}

/// A probe for another host, or for the node that had `vip` and was declared down (`lost`).
fn probe(interface: &Interface, vip: IpAddr, lost: bool) -> Vec<u8> {
    match vip {
        IpAddr::V4(vip) => arp::probe(interface.mac, vip).encode(),
        IpAddr::V6(vip) => match interface.link_local.filter(|_| lost) {
            Some(source) => ndp::solicitation(interface.mac, source, vip).encode(),
            None => ndp::probe(interface.mac, vip).encode(),
        },
    }
}

/// A probe that only one host receives. In IPv6 it has the form of a check of reachability (RFC 4861 §7.3.3), which needs a source address.
pub(super) fn unicast_probe(interface: &Interface, vip: IpAddr, destination: MacAddr) -> Vec<u8> {
    let mac = interface.mac;
    match (vip, interface.link_local) {
        (IpAddr::V4(vip), _) => ArpFrame { destination, ..arp::probe(mac, vip) }.encode(),
        (IpAddr::V6(vip), Some(source)) => {
            NdpFrame { destination, destination_ip: vip, ..ndp::solicitation(mac, source, vip) }.encode()
        }
        (IpAddr::V6(vip), None) => NdpFrame { destination, ..ndp::probe(mac, vip) }.encode(),
    }
}

/// Source address of unsolicited advertisements.
fn source(interface: &Interface, vip: Ipv6Addr) -> Ipv6Addr {
    interface.link_local.unwrap_or(vip)
}
