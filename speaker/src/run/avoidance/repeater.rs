//! The way of a repeated packet: through the veth pair, and from there to the interface of its original.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use ferrolb_fib::driver::{Redirect, Redirects};
use ferrolb_fib::links::Kind;
use ferrolb_netfilter::dead_endpoints::Repeater;
use ferrolb_netfilter::driver::{can_repeat, duplication};
use ferrolb_netfilter::repeat::{header_words, tag};
use ferrolb_netfilter::table::Family;

use crate::network::{Network, Obstacle};
use crate::plan::AvoidanceScope;
use crate::run::rings::tunnel_device;
use crate::run::veth_pair::VethPair;

/// The veth pair, with the filters that redirect its packets.
pub(super) struct Redirector {
    pub(super) repeater: Repeater,
    redirects: Redirects,
}

impl Redirector {
    pub(super) fn open(VethPair { output, index, input, .. }: VethPair) -> Result<Self, Obstacle> {
        let duplication = duplication().ok_or(Obstacle::NoDuplication)?;
        let repeater = Repeater { duplication, output, index, input };
        if !can_repeat(&repeater) {
            return Err(Obstacle::Failed("repeat packets", "load nft_ct, nft_limit and nft_numgen".to_owned()));
        }

        let redirects = Redirects::open(&repeater.input).map_err(|error| cannot_redirect(&error))?;
        Ok(Self { repeater, redirects })
    }

    /// Makes the filters for the interfaces with these indices.
    pub(super) fn redirect_to(&mut self, interfaces: impl Iterator<Item = u32>) -> Result<(), Obstacle> {
        let mut desired = BTreeSet::new();
        for interface in interfaces {
            desired.extend(Family::ALL.map(|family| Redirect { interface, words: header_words(family, interface) }));
        }
        self.redirects.set(&desired).map_err(|error| cannot_redirect(&error))
    }
}

/// The interfaces whose connections avoid dead endpoints, by index.
pub(super) fn interfaces(scope: AvoidanceScope, network: &Network, instance: u16) -> BTreeMap<u32, String> {
    let links = &network.links;
    let tunnel = tunnel_device(instance);
    let mut tags = BTreeSet::new();
    let mut interfaces = BTreeMap::new();
    for link in links.iter() {
        let is_selected = match scope {
            AvoidanceScope::None => false,
            AvoidanceScope::External => network.uplinks.names.contains(&link.name) || link.name == tunnel,
            // The packets of a bridge's or bond's port arrive at its master. Dry runs arrive at a veth pair of ferrolb's own.
            AvoidanceScope::All => {
                let is_own = link.name.starts_with("ferrolb-") && link.parent.is_some();
                link.master.is_none() && link.kind != Kind::Vrf && !link.loopback && !is_own
            }
        };
        // Of two interfaces whose indices differ by a multiple of 65,536, the younger is left out.
        if is_selected && tags.insert(tag(link.index)) {
            interfaces.insert(link.index, link.name.clone());
        }
    }
    interfaces
}

fn cannot_redirect(error: &io::Error) -> Obstacle {
    let remedy = format!("load sch_ingress, cls_u32 and act_mirred: {error}");
    Obstacle::Failed("repeat packets at their own interface, where policies judge them", remedy)
}
