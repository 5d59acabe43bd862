//! The tables, the tunnel and the probe sockets of rings.

use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;

use ferrolb_fib::driver::TunnelWriter;
use ferrolb_fib::links::Links;
use ferrolb_fib::tunnel::Tunnel;
use ferrolb_netfilter::driver::{Nftables, ProbeSocket, can_rewrite, duplication};
use ferrolb_netfilter::probe::Answer;
use ferrolb_netfilter::ring::{Duplication, NextHop, PASSED_CHAIN, Rules, TunnelDevice};
use ferrolb_netfilter::table::Family;

use crate::rings::Obstacle;
use crate::run::host::{DEFAULT_INSTANCE, table_name};

/// The kernel's side of the rings of one installation.
#[derive(Debug)]
pub(super) struct Kernel {
    nftables: Nftables,
    duplication: Duplication,
    device: String,
    tunnel: TunnelWriter,
    /// The last desired state, and the index of its tunnel device.
    desired: Option<(Arc<Rules>, Option<Tunnel>)>,
    index: Option<u32>,
    probes: ProbeSocket,
    /// The last value of the tables' counters.
    packets: u64,
}

/// An event of the kernel.
pub(super) enum Event {
    /// Another node has answered a probe.
    Answer(NextHop, Answer),
    /// Another program has changed a table.
    TableChanged,
}

impl Kernel {
    pub(super) fn open(instance: u16) -> Result<Self, Obstacle> {
        let (table, device) = names(instance);
        let nftables = Nftables::open(&table).map_err(failed("use nftables"))?;
        let packets = nftables.packets(PASSED_CHAIN).map_err(failed("use nftables"))?;
        if !can_rewrite() {
            return Err(Obstacle::NoRewriting);
        }

        Ok(Self {
            packets,
            duplication: duplication().ok_or(Obstacle::NoDuplication)?,
            nftables,
            tunnel: TunnelWriter::new(&device),
            probes: ProbeSocket::open(instance, &device).map_err(failed("open a socket for probes"))?,
            device,
            desired: None,
            index: None,
        })
    }

    /// Removes all that any process of an installation has written. The tunnel goes before the rules that guard it.
    pub(super) fn clear(instance: u16) -> io::Result<()> {
        let (table, device) = names(instance);
        TunnelWriter::new(&device).remove()?;
        Nftables::open(&table)?.write(BTreeMap::new())
    }

    /// Whether the kernel has rules already.
    pub(super) fn has_rules(&self) -> bool {
        Family::ALL.into_iter().any(|family| self.nftables.exists(family).unwrap_or_default())
    }

    pub(super) fn set(&mut self, rules: Arc<Rules>, tunnel: Option<Tunnel>) -> Result<(), Obstacle> {
        let has_same_tunnel = self.desired.as_ref().is_some_and(|(_, before)| *before == tunnel);
        self.desired = Some((rules, tunnel));
        if has_same_tunnel { self.write_tables() } else { self.write_all() }
    }

    /// Restores the tunnel's policy rules, routes and neighbours, which a network manager may have removed.
    pub(super) fn refresh_tunnel(&mut self) {
        if let Some(((_, Some(tunnel)), index)) = self.desired.as_ref().zip(self.index) {
            // A device that is gone is noticed by its link.
            self.tunnel.configure(index, tunnel).ok();
        }
    }

    /// Whether another program has deleted the tunnel device or taken it down.
    pub(super) fn lacks_device(&self, links: &Links) -> bool {
        self.index.is_some_and(|index| links.get(index).is_none_or(|link| !link.up))
    }

    /// Writes the desired state. The tunnel's port opens after the rules that guard it are there.
    pub(super) fn write_all(&mut self) -> Result<(), Obstacle> {
        let Some((_, tunnel)) = self.desired.clone() else { return Ok(()) };
        let Some(tunnel) = tunnel else {
            self.tunnel.remove().map_err(failed("remove the tunnel"))?;
            return self.write_tables();
        };

        let index = self.tunnel.create(&tunnel).map_err(failed("create the tunnel's VXLAN device"))?;
        self.index = Some(index);
        self.write_tables()?;
        self.tunnel.configure(index, &tunnel).map_err(failed("open the tunnel at speaker.tunnel.port"))
    }

    fn write_tables(&mut self) -> Result<(), Obstacle> {
        let Some((rules, tunnel)) = &self.desired else { return Ok(()) };
        let device = tunnel.as_ref().zip(self.index).map(|(tunnel, index)| TunnelDevice {
            name: self.device.clone(),
            index,
            port: tunnel.local.port(),
            remotes: tunnel.neighbors.iter().map(|neighbor| neighbor.remote).collect(),
        });
        self.nftables
            .write(rules.tables(self.duplication, device.as_ref()))
            .map_err(failed("write its nftables tables"))
    }

    pub(super) fn send_probe(&mut self, source: IpAddr, next_hop: NextHop, mtu: u16) {
        if let Err(error) = self.probes.send(source, next_hop, mtu) {
            tracing::debug!(address = %next_hop.address, %error, "a probe could not be sent");
        }
    }

    /// The number of packets that were passed on since the last call. The counters start again when a table is replaced.
    pub(super) fn take_packets(&mut self) -> u64 {
        let packets = self.nftables.packets(PASSED_CHAIN).unwrap_or(self.packets);
        let before = std::mem::replace(&mut self.packets, packets);
        packets.checked_sub(before).unwrap_or(packets)
    }

    /// The next event. May be cancelled.
    pub(super) async fn event(&mut self) -> Event {
        tokio::select! {
            (next_hop, answer) = self.probes.receive() => Event::Answer(next_hop, answer),
            () = self.nftables.changed() => Event::TableChanged,
        }
    }
}

/// The names of an installation's tables and of its tunnel device.
fn names(instance: u16) -> (String, String) {
    let number = if instance == DEFAULT_INSTANCE { 0 } else { instance };
    (table_name("ferrolb-rings", instance), format!("ferrolb{number}"))
}

pub(super) fn failed(action: &'static str) -> impl FnOnce(io::Error) -> Obstacle {
    move |error| Obstacle::Failed(action, error.to_string())
}
