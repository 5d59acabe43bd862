//! A session with its sockets.

use std::collections::BTreeSet;
use std::error::Error;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Instant;

use super::demux::{Discard, Endpoint, PacketInfo};
use super::echo_sockets::EchoSockets;
use super::error::SocketError;
use super::log::Log;
use super::peer::{Parameters, Peer};
use super::receiver::ReceiverKey;
use super::sender::Sender;
use super::sys::{device_index, io_error};
use crate::frame::Frame;
use crate::session::{DownCause, EchoEvent, Input, Output, Session, Status};
use crate::wire::{ECHO_PORT, LEN, Packet, State, TTL};

/// A session with its sockets.
#[derive(Debug)]
pub(super) struct PeerSession {
    pub(super) endpoint: Endpoint,
    /// Whether the session is multihop, which the peer decides. While no packets arrive from the peer, packets go
    /// alternately to the single-hop and the multihop port.
    pub(super) multihop: bool,
    /// The sockets that receive the packets of the peer: single hop, multihop.
    pub(super) receivers: [ReceiverKey; 2],
    pub(super) session: Session,
    /// Reason why no packets can be sent or received.
    pub(super) error: Option<Arc<SocketError>>,
    /// Whether `error` is that of the receiver.
    receiver_failed: bool,
    /// Whether the session is no longer desired, and is removed once AdminDown has been signalled.
    pub(super) ending: bool,
    /// Kernel index of the peer's VRF device, if it names one that exists.
    vrf_index: Option<u32>,
    sender: Option<Sender>,
    /// Index of the link on which the last control packet arrived.
    link: u32,
    /// A recent control packet of the peer, which has the addresses for echo packets.
    control_frame: Option<Frame>,
}

impl PeerSession {
    pub(super) fn new(peer: Peer, parameters: Parameters, session: Session) -> Self {
        let receivers = [false, true].map(|multihop| ReceiverKey::of(&peer, multihop));
        let mut session = Self {
            endpoint: Endpoint { peer: Arc::new(peer), parameters, interface: None },
            multihop: false,
            receivers,
            session,
            error: None,
            receiver_failed: false,
            ending: false,
            vrf_index: None,
            sender: None,
            link: 0,
            control_frame: None,
        };
        session.update_devices();
        session
    }

    /// Handles a packet of the peer. A session that is not up adopts the type of the packet: multihop or single-hop.
    ///
    /// # Errors
    /// When the session is up and of the other type. Otherwise a packet from beyond the link could bring down a
    /// single-hop session.
    pub(super) fn receive(&mut self, now: Instant, info: &PacketInfo<'_>, packet: &Packet) -> Result<(), Discard> {
        if self.session.state() == State::Up && info.multihop != self.multihop {
            return Err(Discard::Mismatched);
        }
        self.multihop = info.multihop;
        self.link = info.interface;
        self.session.handle(now, Input::Received(packet));
        Ok(())
    }

    /// The link for echo packets; `None`: the session can have none.
    pub(super) fn echo_link(&self) -> Option<u32> {
        let Endpoint { peer, parameters, .. } = &self.endpoint;
        let is_supported = peer.address.is_ipv4() && !self.multihop && !parameters.session.echo_interval.is_zero();
        (is_supported && self.session.state() == State::Up).then_some(self.link)
    }

    /// Handles a frame on the [link](Self::echo_link) that has this session's discriminator.
    pub(super) fn receive_own_frame(&mut self, now: Instant, frame: &Frame) {
        if frame.port == ECHO_PORT {
            self.session.handle(now, Input::Echo(EchoEvent::Returned));
        } else if frame.ttl == TTL && frame.source == self.endpoint.peer.address {
            self.control_frame = Some(*frame);
            self.session.handle(now, Input::EchoPossible);
        }
    }

    /// Handles any other echo packet on that link, which may be the peer's.
    pub(super) fn receive_other_frame(&mut self, now: Instant, frame: &Frame) {
        let Some(control) = self.control_frame else { return };
        let macs = (frame.source_mac, frame.destination_mac);
        if macs == (control.source_mac, control.destination_mac) {
            self.session.handle(now, Input::Echo(EchoEvent::Arrived));
        } else if macs == (control.destination_mac, control.source_mac) {
            self.session.handle(now, Input::Echo(EchoEvent::LoopedBack));
        }
    }

    pub(super) fn configure(&mut self, now: Instant, parameters: Parameters) {
        self.endpoint.parameters = parameters;
        self.session.handle(now, Input::Configured(parameters.session));
        if self.ending {
            self.ending = false;
            self.session.handle(now, Input::Enable);
        }
    }

    /// Whether the remote system cannot tell this session from one with `other`: one names the source address that the kernel
    /// selects for the other.
    pub(super) fn has_path_of(&self, other: &Peer) -> bool {
        let Endpoint { peer, interface, .. } = &self.endpoint;
        if peer.address != other.address || peer.interface != other.interface || peer.vrf != other.vrf {
            return false;
        }

        let source = Sender::source(peer, *interface);
        source.is_some() && source == Sender::source(other, *interface)
    }

    /// Continues the session as that of a peer with the same path. Its counters start at zero, as for any new peer.
    pub(super) fn set_peer(&mut self, peer: Peer) {
        self.endpoint.peer = Arc::new(peer);
        self.sender = None;
        self.session.clear_counters();
    }

    pub(super) fn end(&mut self, now: Instant) {
        self.ending = true;
        self.session.handle(now, Input::Disable);
    }

    /// Whether the indexes of interface and VRF have to be looked up from time to time: a device may appear, or be replaced by
    /// another one of the same name.
    pub(super) fn follows_devices(&self) -> bool {
        let peer = &self.endpoint.peer;
        (peer.interface.is_some() || peer.vrf.is_some()) && self.session.state() != State::Up
    }

    /// Looks up the indexes of interface and VRF, and closes a send socket that is bound to an earlier device.
    pub(super) fn update_devices(&mut self) {
        let interface = device_index(self.endpoint.peer.interface.as_deref());
        let vrf_index = device_index(self.endpoint.peer.vrf.as_deref());
        if interface != self.endpoint.interface || vrf_index != self.vrf_index {
            self.endpoint.interface = interface;
            self.vrf_index = vrf_index;
            self.sender = None;
        }
    }

    pub(super) fn source_port(&self) -> Option<u16> {
        self.sender.as_ref().map(|sender| sender.port)
    }

    /// Carries out the outputs of the session. Returns whether its state or error changed.
    ///
    /// `port`: destination port; `None` if this host cannot receive on that port. Nothing is sent then, since another
    /// daemon may have its own session with the peer. `used_ports`: source ports of other sessions; `receiver_error`:
    /// reason why not all packets can be received.
    pub(super) fn handle_outputs(
        &mut self,
        port: Option<u16>,
        used_ports: &BTreeSet<u16>,
        receiver_error: Option<&Arc<SocketError>>,
        echo_sockets: &EchoSockets,
        log: &mut Log,
    ) -> bool {
        // Reported at once, since a passive session has no packet to send.
        let receiver_had_failed = std::mem::replace(&mut self.receiver_failed, receiver_error.is_some());
        let mut changed =
            (receiver_error.is_some() || receiver_had_failed) && self.set_error(receiver_error.map(Arc::clone), log);
        let mut sent = false;
        while let Some(output) = self.session.poll() {
            match output {
                Output::Send(packet) => {
                    sent = true;
                    let Some(port) = port else { continue };
                    let error = self.send(&packet, port, used_ports).err().map(Arc::new);
                    changed |= self.set_error(error.or_else(|| receiver_error.map(Arc::clone)), log);
                }
                Output::SendEcho => {
                    if let Some(control) = &self.control_frame {
                        echo_sockets.send(self.link, &control.echo());
                    }
                }
                Output::StateChanged(from) => {
                    changed = true;
                    let (peer, status) = (Arc::clone(&self.endpoint.peer), self.session.status());
                    log.log(move || log_state(&peer, from, &status));
                }
            }
        }
        if sent && !self.session.knows_peer() {
            self.multihop = !self.multihop;
        }
        changed
    }

    /// Stores and logs the current error. Returns whether it differs from the previous one.
    fn set_error(&mut self, error: Option<Arc<SocketError>>, log: &mut Log) -> bool {
        let peer = Arc::clone(&self.endpoint.peer);
        match (&self.error, &error) {
            (None, None) => return false,
            (Some(old), Some(new)) if Arc::ptr_eq(old, new) || old.same_as(new) => return false,
            (_, Some(error)) => {
                let error = Arc::clone(error);
                log.log(move || {
                    let source = error.source();
                    tracing::warn!(%peer, error = &*error as &dyn Error, source, "BFD cannot send or receive");
                });
            }
            (Some(_), None) => log.log(move || tracing::info!(%peer, "BFD can send and receive again")),
        }
        self.error = error;
        true
    }

    fn send(&mut self, packet: &[u8; LEN], port: u16, used_ports: &BTreeSet<u16>) -> Result<(), SocketError> {
        let sender = if let Some(sender) = &self.sender {
            sender
        } else {
            self.validate_peer()?;
            let start = self.session.discriminator();
            let Endpoint { peer, interface, .. } = &self.endpoint;
            self.sender.insert(Sender::open(peer, *interface, used_ports, start)?)
        };
        sender.send(packet, port).map(drop).map_err(|source| {
            self.sender = None;
            SocketError::Socket { operation: "send BFD", source }
        })
    }

    /// Checks the peer's configuration for errors with which no socket can be opened.
    fn validate_peer(&self) -> Result<(), SocketError> {
        let Peer { address, source, interface, .. } = &*self.endpoint.peer;
        let link_local = matches!(address, IpAddr::V6(address) if address.is_unicast_link_local());
        if source.is_some_and(|source| source.is_ipv4() != address.is_ipv4()) {
            return Err(SocketError::Misconfigured(
                "the source address and the peer address are of different families",
            ));
        }
        match interface {
            None if link_local => Err(SocketError::Misconfigured("a link-local peer needs an interface")),
            Some(name) if self.endpoint.interface.is_none() => {
                let source = io_error(nix::Error::ENODEV);
                Err(SocketError::NoInterface { interface: name.clone(), source })
            }
            _ => Ok(()),
        }
    }
}

fn log_state(peer: &Peer, from: State, status: &Status) {
    let (state, remote) = (status.state, status.remote_diagnostic);
    match (from, state) {
        (_, State::Up) => tracing::info!(%peer, "BFD session up"),
        (State::Up, _) if status.cause.is_some_and(DownCause::is_failure) => {
            tracing::warn!(%peer, %state, reason = %status.diagnostic, %remote, "BFD session failed");
        }
        (State::Up, _) => tracing::info!(%peer, %state, reason = %status.diagnostic, %remote, "BFD session ended"),
        _ => tracing::debug!(%peer, %from, %state, "BFD state changed"),
    }
}
