//! The tables, the tunnel and the probe sockets of rings.

use std::io;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::sync::Arc;

use ferrolb_fib::driver::TunnelWriter;
use ferrolb_fib::links::Links;
use ferrolb_fib::routes::Family;
use ferrolb_fib::tunnel::{Tunnel, TunnelRoutes};
use ferrolb_netfilter::driver::{Nftables, ProbeSocket, can_rewrite, duplication, has_ingress_by_name};
use ferrolb_netfilter::reconciler::{Desired, Lifetime};
use ferrolb_netfilter::ring::{DROPPED_CHAIN, Duplication, NextHop, PASSED_CHAIN, Rules, TABLE, TunnelDevice};
use ferrolb_netfilter::table::{self, Tables};
use tokio::sync::watch;

use crate::metrics::RingMetrics;
use crate::network::Obstacle;
use crate::plan::{DEFAULT_INSTANCE, KEEP_CONNECTIONS, table_name};
use crate::run::tables::{ChainCounter, TableThread};

/// The owners of the kernel's tables and routes, and the names that the rings of one installation have there.
#[derive(Debug, Clone)]
pub(in crate::run) struct Writers {
    tables: TableThread,
    routes: watch::Sender<TunnelRoutes>,
    table: String,
    device: String,
}

/// The kernel's side of running rings.
#[derive(Debug)]
pub(super) struct Kernel {
    writers: Writers,
    duplication: Duplication,
    has_ingress: bool,
    tunnel: TunnelWriter,
    /// The last desired state, and the index of its tunnel device.
    desired: Option<(Arc<Rules>, Option<Tunnel>)>,
    index: Option<u32>,
    /// The tunnel's end while another program has its port, with the error.
    pub(super) taken_port: Option<(SocketAddr, Obstacle)>,
    pub(super) probes: ProbeSocket,
    /// The packets that were passed on, and those that were dropped.
    counters: [ChainCounter; 2],
    /// The last write has failed in this way.
    pub(super) failure: Option<Obstacle>,
}

// === impl Writers ===

impl Writers {
    pub(in crate::run) fn new(instance: u16, tables: TableThread, routes: watch::Sender<TunnelRoutes>) -> Self {
        Self { tables, routes, table: table_name(TABLE, instance), device: tunnel_device(instance) }
    }

    /// Removes the tunnel's device, and returns what removes its policy rules.
    pub(super) fn remove_tunnel(&self) -> io::Result<TunnelRoutes> {
        TunnelWriter::new(&self.device).remove()?;
        Ok(TunnelRoutes { device: self.device.clone(), ..TunnelRoutes::default() })
    }

    /// Removes all that any process of the installation has written. The tunnel goes before the rules that guard it.
    pub(super) async fn clear(&self) -> io::Result<()> {
        self.routes.send_replace(self.remove_tunnel()?);
        self.write(Some(Tables::new())).await
    }

    /// Writes the tables; `None`: they stay as they are until an uninstallation.
    pub(super) async fn write(&self, tables: Option<Tables>) -> io::Result<()> {
        let lifetime = Lifetime::Installation(KEEP_CONNECTIONS);
        self.tables.write(Desired { name: self.table.clone(), lifetime, tables: tables.map(Arc::new) }).await
    }
}

// === impl Kernel ===

impl Kernel {
    pub(super) fn open(instance: u16, writers: Writers) -> Result<Self, Obstacle> {
        let mut counters = [PASSED_CHAIN, DROPPED_CHAIN].map(ChainCounter::new);
        for counter in &mut counters {
            counter.take(&table::Family::ALL, &writers.table).map_err(failed("use nftables"))?;
        }
        if !can_rewrite() {
            return Err(Obstacle::NoRewriting);
        }

        Ok(Self {
            counters,
            duplication: duplication().ok_or(Obstacle::NoDuplication)?,
            has_ingress: has_ingress_by_name(),
            tunnel: TunnelWriter::new(&writers.device),
            probes: ProbeSocket::open(instance, &writers.device).map_err(failed("open a socket for probes"))?,
            writers,
            desired: None,
            index: None,
            taken_port: None,
            failure: None,
        })
    }

    /// Whether the kernel has rules already.
    pub(super) fn has_rules(&self) -> bool {
        Nftables::default().exists(&self.writers.table)
    }

    pub(super) async fn set(&mut self, rules: Arc<Rules>, tunnel: Option<Tunnel>) {
        let has_tunnel = self.failure.is_none() && self.desired.as_ref().is_some_and(|(_, before)| *before == tunnel);
        self.desired = Some((rules, tunnel));
        self.failure = if has_tunnel { self.write_tables().await } else { self.write_all().await }.err();
    }

    /// Repeats a write that has failed, and restores the tunnel's device and neighbours, which a network manager may have removed.
    pub(super) async fn repair(&mut self) {
        self.taken_port.take_if(|(local, _)| UdpSocket::bind(*local).is_ok());
        if self.failure.is_some() || self.index.is_some() {
            self.failure = self.write_all().await.err();
        }
    }

    /// Whether another program has deleted the tunnel device or taken it down.
    pub(super) fn lacks_device(&self, links: &Links) -> bool {
        self.failure.is_none() && self.index.is_some_and(|index| links.get(index).is_none_or(|link| !link.up))
    }

    /// Writes the desired state. The tunnel's port opens after the rules that guard it are there.
    async fn write_all(&mut self) -> Result<(), Obstacle> {
        let Some((rules, tunnel)) = self.desired.clone() else { return Ok(()) };
        let Some(tunnel) = tunnel else {
            self.index = None;
            self.writers.routes.send_replace(self.writers.remove_tunnel().map_err(failed("remove the tunnel"))?);
            return self.write_tables().await;
        };

        let families = rules.local_addresses.iter().map(|own| Family::of(&(*own).into())).collect();
        self.writers.routes.send_replace(TunnelRoutes {
            device: self.writers.device.clone(),
            port: tunnel.local.port(),
            families,
        });

        let index = self.tunnel.create(&tunnel).map_err(failed("create the tunnel's VXLAN device"))?;
        self.index = Some(index);
        self.write_tables().await?;

        let obstacle = failed("open the tunnel at speaker.tunnel.port");
        match self.tunnel.configure(index, &tunnel) {
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => {
                self.taken_port = Some((tunnel.local, obstacle(error)));
                Ok(())
            }
            result => result.map_err(obstacle),
        }
    }

    async fn write_tables(&self) -> Result<(), Obstacle> {
        let Some((rules, tunnel)) = &self.desired else { return Ok(()) };
        let device = tunnel.as_ref().zip(self.index).map(|(tunnel, index)| TunnelDevice {
            name: self.writers.device.clone(),
            index,
            port: tunnel.local.port(),
            remotes: tunnel.neighbors.iter().map(|neighbor| neighbor.remote).collect(),
        });
        let mut tables = rules.tables(self.duplication, device.as_ref());
        if self.has_ingress {
            tables.extend(rules.ingress_table(device.as_ref()).map(|ingress| (table::Family::Netdev, ingress)));
        }
        self.writers.write(Some(tables)).await.map_err(failed("write its nftables tables"))
    }

    pub(super) fn send_probe(&mut self, source: IpAddr, next_hop: NextHop, mtu: u16) {
        if let Err(error) = self.probes.send(source, next_hop, mtu) {
            tracing::debug!(address = %next_hop.address, %error, "a probe could not be sent");
        }
    }

    /// Adds the packets that were passed on and dropped since the last call.
    pub(super) fn count_packets(&mut self, metrics: &RingMetrics) {
        for (counter, metric) in self.counters.iter_mut().zip([&metrics.passed, &metrics.dropped]) {
            metric.inc_by(counter.take(&table::Family::ALL, &self.writers.table).unwrap_or_default());
        }
    }
}

/// The name of the tunnel's device in the installation with this gossip port.
pub(in crate::run) fn tunnel_device(instance: u16) -> String {
    let number = if instance == DEFAULT_INSTANCE { 0 } else { instance };
    format!("ferrolb{number}")
}

pub(in crate::run) fn failed(action: &'static str) -> impl FnOnce(io::Error) -> Obstacle {
    move |error| Obstacle::Failed(action, error.to_string())
}
