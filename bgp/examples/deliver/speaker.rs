//! The driver of this crate as a process of its own.

use std::collections::BTreeMap;
use std::io::Write as _;
use std::net::IpAddr;
use std::sync::Arc;

use ferrolb_bgp::driver::{self, PeerConfig, Remote, Transport};
use ferrolb_bgp::rib::{PeerName, Route, RouteSet};
use ferrolb_bgp::session::{self, Mode, RemoteAs};
use ipnet::IpNet;

use crate::net::OURS;
use crate::sender::prefixes;

/// Announces all routes, then follows standard input: `announce` or `withdraw`, one a line.
pub(crate) fn run(count: usize, peers: &[&str]) {
    let route = Arc::new(Route::default());
    let set = |count: usize| -> Arc<RouteSet> {
        let all = prefixes(count).map(|prefix| (IpNet::from(IpAddr::V4(prefix)), Arc::clone(&route)));
        Arc::new(all.collect())
    };
    let peer = |address: &&str| {
        let mut config = session::Config::new(65001, RemoteAs::Exactly(65000), OURS.parse().expect("an address"));
        config.mode = Mode::Passive;
        let transport = Transport::new(Remote::Address(address.parse().expect("an address")));
        PeerConfig::new(PeerName::from(*address), transport, config)
    };
    let configs: Vec<PeerConfig> = peers.iter().map(peer).collect();
    let routes = |set: &Arc<RouteSet>| -> BTreeMap<PeerName, Arc<RouteSet>> {
        peers.iter().map(|address| (PeerName::from(*address), Arc::clone(set))).collect()
    };
    let handle = driver::spawn(driver::Config::default()).expect("a driver");
    handle.set_interfaces(crate::interfaces::interfaces());
    handle.set(configs.clone(), routes(&set(count)));
    let listens = || handle.status().borrow().listeners.iter().any(|listener| listener.error.is_none());
    crate::until(|| listens().then_some(()));
    println!("ready");
    std::io::stdout().flush().expect("the parent listens");
    for line in std::io::stdin().lines().map_while(Result::ok) {
        // The set is rebuilt, as the speaker does at each change.
        handle.set(configs.clone(), routes(&set(if line == "announce" { count } else { 0 })));
    }
}
