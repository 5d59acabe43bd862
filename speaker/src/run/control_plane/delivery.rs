//! Makes the addresses of the API server local while this node announces them. Routes and rules expire unless they are renewed, so a
//! speaker that is killed or frozen leaves nothing in effect.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ferrolb_fib::driver::LocalRoutes;
use ferrolb_netfilter::control_plane::{Port, Rules, TABLE};
use ferrolb_netfilter::driver::{has_arp_family, translation};
use ferrolb_netfilter::reconciler::{Desired, Lifetime};
use ferrolb_netfilter::table::{Family, Tables, Translation};

use super::ControlPlaneError;
use crate::control_plane::GOSSIP_PORT;
use crate::control_plane::listeners::{Listeners, TranslatedPorts};
use crate::run::clock::now;
use crate::run::tables::TableThread;

/// Interval in which routes are renewed.
const ROUTE_RENEWAL: Duration = Duration::from_secs(2);

/// The tables, the routes and their device. Routes and device are removed when this is dropped.
pub(super) struct Delivery {
    tables: TableThread,
    /// The tables that were written last.
    written: Desired,
    routes: LocalRoutes,
    translation: Translation,
    has_arp_family: bool,
    addresses: Vec<Address>,
    gossip_port: u16,
    api_server_port: u16,
}

/// The state of one address.
struct Address {
    ip: IpAddr,
    ports: TranslatedPorts,
    /// Whether [`Translation::Dnat`] affects a listener other than the speaker's own.
    has_limited_listener: bool,
    /// Time at which the route is written again; `None`: there is none.
    next_renewal: Option<Instant>,
}

impl Delivery {
    /// Removes the routes of an earlier process.
    pub(super) fn new(
        addresses: &[IpAddr],
        gossip_port: u16,
        api_server_port: u16,
        tables: TableThread,
    ) -> Result<Self, ControlPlaneError> {
        let (table, device) = match gossip_port {
            GOSSIP_PORT => (TABLE.to_owned(), "ferrolb-vip".to_owned()),
            port => (format!("{TABLE}-{port}"), format!("ferrolb-v{port}")),
        };
        let mut delivery = Self {
            tables,
            written: Desired { name: table, lifetime: Lifetime::Process, tables: None },
            routes: LocalRoutes::new(device),
            translation: translation(),
            has_arp_family: has_arp_family(),
            addresses: Vec::new(),
            gossip_port,
            api_server_port,
        };

        // The earlier process may have had another address.
        delivery.routes.remove_device().map_err(ControlPlaneError::Route)?;
        for &ip in addresses {
            LocalRoutes::remove(ip).map_err(ControlPlaneError::Route)?;
            if ip.is_ipv4() {
                delivery.routes.create_device().map_err(ControlPlaneError::Route)?;
            }
            let ports = TranslatedPorts::default();
            delivery.addresses.push(Address { ip, ports, has_limited_listener: false, next_renewal: None });
        }
        Ok(delivery)
    }

    /// Delivers the `announced` addresses, and renews what is due. `own`: the node's own address for each address.
    ///
    /// The guard against the kernel's ARP comes before a route, and goes after it.
    pub(super) async fn set(
        &mut self,
        announced: &[IpAddr],
        own: &[IpAddr],
        listeners: &Listeners,
    ) -> Result<(), ControlPlaneError> {
        for address in &mut self.addresses {
            if !announced.contains(&address.ip) && address.next_renewal.take().is_some() {
                LocalRoutes::remove(address.ip).map_err(ControlPlaneError::Route)?;
            }
        }

        let desired = Desired { tables: Some(Arc::new(self.rules(announced, own, listeners))), ..self.written.clone() };
        if desired != self.written {
            // The last rules go on guarding what is delivered already. Without a guard, only the speaker's end lets another node serve.
            let is_new = |address: &Address| announced.contains(&address.ip) && address.next_renewal.is_none();
            let needs_guard = self.written.tables.is_none() || self.addresses.iter().take(own.len()).any(is_new);
            self.written = desired.clone();
            if let Err(error) = self.tables.write(desired).await
                && needs_guard
            {
                return Err(ControlPlaneError::Table(error));
            }
        }

        for (address, &node) in self.addresses.iter_mut().zip(own) {
            if announced.contains(&address.ip) && address.next_renewal.is_none_or(|at| at <= now()) {
                address.next_renewal = Some(now() + ROUTE_RENEWAL);
                self.routes.renew(address.ip, node).map_err(ControlPlaneError::Route)?;
            }
        }
        Ok(())
    }

    /// Makes the routes due. A change of the links may have removed them.
    pub(super) fn links_changed(&mut self) {
        for at in self.addresses.iter_mut().filter_map(|address| address.next_renewal.as_mut()) {
            *at = now();
        }
    }

    fn rules(&mut self, announced: &[IpAddr], own: &[IpAddr], listeners: &Listeners) -> Tables {
        let api_server = Port::Tcp(self.api_server_port);
        let discovery = Port::Tcp(self.gossip_port);
        let mut tables = Tables::new();
        for (address, &node) in self.addresses.iter_mut().zip(own) {
            let mut ports = address.ports.update(now(), listeners, address.ip, node);
            ports.remove(&discovery);

            // Translated, the node's own watches outlast the route. No new owner could reset them while the address is local here.
            let mut own_ports = ports.clone();
            if !listeners.contains(&(address.ip, api_server)) {
                own_ports.insert(api_server);
            }

            if self.translation == Translation::Dnat {
                address.has_limited_listener = ports.iter().any(|port| matches!(port, Port::Tcp(_)));
                ports.retain(|port| *port == api_server);
            }
            ports.insert(discovery);

            let mut rules = Rules {
                address: address.ip,
                is_announced: announced.contains(&address.ip),
                node,
                ports,
                own_ports,
                api_server_port: self.api_server_port,
                zone: self.gossip_port,
            };
            if !rules.is_announced {
                // Each transaction restarts the listings of other programs, so a standby makes none.
                rules = Rules { ports: BTreeSet::new(), own_ports: BTreeSet::new(), ..rules };
            }

            tables.insert(Family::of(node), rules.table(self.translation));
            if node.is_ipv4() && self.has_arp_family {
                tables.insert(Family::Arp, rules.arp_table(self.translation));
            }
        }
        tables
    }

    pub(super) fn lacks_arp_guard(&self) -> bool {
        !self.has_arp_family && self.addresses.iter().any(|address| address.ip.is_ipv4())
    }

    pub(super) fn has_limited_listener(&self) -> bool {
        self.addresses.iter().any(|address| address.has_limited_listener)
    }
}

impl Drop for Delivery {
    fn drop(&mut self) {
        // What cannot be removed expires.
        for address in &self.addresses {
            LocalRoutes::remove(address.ip).ok();
        }
        self.routes.remove_device().ok();
    }
}
