//! Applies the desired state of a peer to its session, and finds the addresses of both ends.

use std::net::{IpAddr, SocketAddr, SocketAddrV6};
use std::sync::Arc;

use super::super::config::BfdState;
use super::super::interface;
use super::super::socket::with_scope;
use super::super::status::Problem;
use super::super::transport::{Remote, Ttl};
use super::{DirectLink, PeerSpec, Task};
use crate::rib::LocalAddresses;
use crate::session::{Change, Endpoints, Input, Stop};
use crate::wire::Family;
use crate::wire::PerFamily;

impl Task {
    pub(super) fn apply_spec(&mut self) {
        let spec = self.spec.borrow_and_update().clone();
        if let Some(stop) = spec.stop {
            if !self.stopping {
                self.stopping = true;
                self.input(Input::Stop(stop));
            }
            return;
        }
        self.close_connections_without_device();
        self.apply_config(&spec);
        self.set_router(spec.router);
        self.check_carrier();
        self.set_bfd(spec.bfd);
    }

    /// The link of a session with these local addresses; `None`: the peer is not directly connected. As in FRR (`bgp_ifp_down`), the TTL
    /// decides that; a link-local peer is on the link whatever the TTL.
    pub(super) fn direct_link(&self, addresses: &LocalAddresses) -> Option<DirectLink> {
        let transport = &self.config.transport;
        if !matches!(transport.ttl, Ttl::Adjacent | Ttl::Security(1)) && transport.remote.interface().is_none() {
            return None;
        }
        let interface = self.interfaces.iter().find(|interface| Some(interface.index) == addresses.interface)?;
        Some(DirectLink {
            index: interface.index,
            name: interface.name.clone(),
            carrier: interface.carrier,
            abandoned: None,
        })
    }

    /// Reports a change of the carrier of the peer's link. A link that was deleted has none.
    fn check_carrier(&mut self) {
        let Some(link) = &mut self.link else { return };
        // A renamed link keeps its index, and one that is made anew its name.
        let by_index = self.interfaces.iter().find(|interface| interface.index == link.index);
        let current = by_index.or_else(|| interface::named(&self.interfaces, &link.name));
        if let Some(current) = current {
            link.index = current.index;
            link.name.clone_from(&current.name);
        }

        let carrier = current.is_some_and(|interface| interface.carrier);
        if link.carrier == carrier {
            return;
        }

        link.carrier = carrier;
        tracing::info!(peer = %self.config.name, interface = link.name, carrier, "carrier of a BGP peer's link changed");
        if let Some(connection) = link.abandoned.take() {
            connection.abort();
        }
        self.input(if carrier { Input::CarrierRestored } else { Input::CarrierLost });
    }

    /// Closes the connections whose VRF or interface was deleted. Their session would look established until its hold timer expires.
    fn close_connections_without_device(&mut self) {
        let transport = &self.config.transport;
        let Some(device) = transport.remote.interface().or(transport.device.as_deref()) else { return };
        let error = format!("device {device} was deleted");

        let mut lost = Vec::new();
        for (id, connection) in &self.connections {
            if connection.has_lost_device() {
                lost.push(*id);
            }
        }
        for connection in lost {
            self.input(Input::Closed { connection, error: Some(error.clone()) });
        }
    }

    fn apply_config(&mut self, spec: &PeerSpec) {
        self.interfaces = Arc::clone(&spec.interfaces);
        let old = std::mem::replace(&mut self.config, Arc::clone(&spec.config));
        let new = Arc::clone(&spec.config);
        if old.policy != new.policy && self.shared.with_rib(|rib| rib.set_policy(self.id, new.policy.clone())) {
            for family in Family::ALL {
                self.input(Input::Refresh { family });
            }
        }
        // A change resets the session only once. The state machine's reason takes precedence over that of the transport.
        let resets = old.session.change(&new.session) == Change::Reset;
        if old.session != new.session {
            self.input(Input::Configure(Arc::clone(&new.session)));
        }
        let local = self.session.as_ref().map(|(session, _)| session.endpoints.local.ip());
        if !old.transport.is_compatible(&new.transport, local) {
            if !resets {
                self.input(Input::Stop(Stop::Reconfigured));
            }
        } else if let (Some(former), Some(password)) = (&old.transport.password, &new.transport.password)
            && former != password
        {
            self.change_key(former, password);
        }
        self.update_addresses();
    }

    fn set_router(&mut self, router: Option<SocketAddrV6>) {
        let old = std::mem::replace(&mut self.router, router);
        if old == router {
            return;
        }
        if old.is_some() && self.session.is_some() {
            // There is another router on the interface, or the interface is gone.
            self.input(Input::Stop(Stop::Reconfigured));
        } else if router.is_some() {
            self.problem = None;
            // As when BFD comes up: the peer can be reached now.
            self.input(Input::BfdUp);
        }
    }

    fn set_bfd(&mut self, bfd: BfdState) {
        let old = std::mem::replace(&mut self.bfd, bfd);
        let failed = bfd.failures != old.failures;
        if let Some(failure) = bfd.last_failure.filter(|_| failed) {
            // RFC 5882 section 4.3.1: the peer's forwarding has failed, so a graceful restart that is under way ends.
            if failure.is_of_path() && self.session.is_none() {
                self.down(PerFamily::default());
            }
            self.input(Input::BfdDown(failure));
        }
        if bfd.up && bfd.recoveries != old.recoveries {
            self.input(Input::BfdUp);
        }
    }

    /// The address to connect to.
    pub(super) fn remote(&self) -> Result<SocketAddr, Problem> {
        let transport = &self.config.transport;
        match &transport.remote {
            Remote::Address(address) => Ok(with_scope(*address, transport.port, 0)),
            Remote::LinkLocal { address, interface } => {
                let found = interface::named(&self.interfaces, interface);
                let found = found.ok_or_else(|| Problem::Interface { interface: interface.clone() })?;
                Ok(with_scope(IpAddr::V6(*address), transport.port, found.index))
            }
            Remote::Interface(interface) => {
                let router = self.router.ok_or_else(|| Problem::NoNeighbor { interface: interface.clone() })?;
                Ok(with_scope(IpAddr::V6(*router.ip()), transport.port, router.scope_id()))
            }
        }
    }

    /// The local next hop addresses of a session between these endpoints; `current` are the ones in use.
    pub(super) fn local_addresses(&self, endpoints: &Endpoints, current: Option<&LocalAddresses>) -> LocalAddresses {
        let on_link = matches!(self.config.transport.ttl, Ttl::Adjacent | Ttl::Security(1));
        interface::local_addresses(&self.interfaces, &self.config.preferred_addresses, current, endpoints, on_link)
    }

    /// Updates the next hops of the session after a change of the interfaces or the preferred addresses.
    fn update_addresses(&mut self) {
        let Some((session, current)) = &self.session else { return };
        let addresses = self.local_addresses(&session.endpoints, Some(current));
        if addresses == *current {
            return;
        }
        self.session = Some((Arc::clone(session), addresses));
        self.shared.with_rib(|rib| rib.set_addresses(self.id, addresses));
    }
}
