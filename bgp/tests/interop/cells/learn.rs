//! Learned routes for the kernel.

use ferrolb_bgp::rib::{Import, Policy, Route, WeightedNextHop};
use ferrolb_bgp::session::RemoteAs;
use ferrolb_bgp::wire::NextHop;

use super::NO_RIB;
use crate::daemon::{Kind, Router};
use crate::net::{Cable, OURS, OURS_TOO, THEIRS, eventually};
use crate::speaker::{OUR_ROUTE, Speaker, THEIR_ROUTE, peer, set, with};

/// Waits until a speaker has learned a route to a prefix with this next hop alone.
fn learns(speaker: &Speaker, prefix: &str, next_hop: &str) -> Result<(), String> {
    let next_hop = WeightedNextHop { address: next_hop.parse().expect("an address"), interface: None, weight: 1 };
    let learned = speaker.handle.rib();
    let mut last = None;
    let seen = eventually("the route is learned", || {
        last = learned.take(10).into_iter().rfind(|route| route.prefix.to_string() == prefix).or_else(|| last.take());
        last.as_ref().is_some_and(|route| route.next_hops == [next_hop])
    });
    seen.map_err(|error| format!("{error}: {last:?}, {:?}", speaker.received()))
}

pub(super) fn from_router(kind: Kind) -> Result<(), String> {
    let cable = Cable::new();
    let _router = Router { announces: vec![THEIR_ROUTE], ..Router::default() }.start(kind, &cable);
    let mut config = peer();
    let allowed = "198.51.0.0/16".parse().expect("a prefix");
    config.policy = Policy { import: Import::Within(vec![allowed].into()), ..Policy::default() };
    let speaker = Speaker::start(&cable, config, set(&[], &Route::default()));
    learns(&speaker, THEIR_ROUTE, THEIRS)
}

pub(super) fn cannot_reflect(kind: Kind) -> Option<&'static str> {
    (kind == Kind::Exabgp).then_some(NO_RIB)
}

pub(super) fn from_reflector(kind: Kind) -> Result<(), String> {
    let cable = Cable::new();
    cable.a().ip(&format!("addr add {OURS_TOO}/24 dev eth0"));
    let _router = Router { remote_asn: 65000, reflects: true, ..Router::default() }.start(kind, &cable);
    let client = |address: &str| {
        let address: std::net::Ipv4Addr = address.parse().expect("an address");
        let mut config = with(peer(), |session| {
            session.asn = 65000;
            session.remote_as = RemoteAs::Internal;
            session.router_id = address;
        });
        config.transport.source = Some(address.into());
        config
    };
    // No address of this end: a speaker does not use a route to itself.
    let next_hop = "192.0.2.9";
    let route = Route { next_hop: next_hop.parse().ok().map(NextHop::Address), ..Route::default() };
    let _first = Speaker::start(&cable, client(OURS), set(&[OUR_ROUTE], &route));
    let second = Speaker::start(&cable, client(OURS_TOO), set(&[], &Route::default()));
    learns(&second, OUR_ROUTE, next_hop)
}
