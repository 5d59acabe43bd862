//! The entries that a node gives up.

use std::time::Duration;

use ferrolb_gossip::Scope;
use ferrolb_netfilter::connection::Connection;
use ferrolb_source::Cluster;
use ferrolb_speaker::rings::StaleEntries;

use crate::{OWNED, World, name};

#[test]
fn a_failed_proof_ends_only_the_udp_flows_that_it_concerns_and_only_after_a_move() {
    let mut world = World::new(0, 2);
    world.owner = Some(2);
    let flow = Connection {
        is_tcp: false,
        source: ([203, 0, 113, 1], 2_000).into(),
        destination: (OWNED, 443).into(),
        endpoint: Some([10, 244, 0, 2].into()),
        masqueraded: None,
        has_reply: true,
        timeout: Duration::ZERO,
        mark: 0,
    };

    for (scope, is_concerned) in [
        (Scope::All, true),
        (Scope::Prefix("::/0".parse().unwrap()), false),
        (Scope::Udp(OWNED, 443), true),
        (Scope::Udp(OWNED, 444), false),
        (Scope::Tcp(OWNED, 443), false),
    ] {
        world.failed_proofs.0 = vec![(name(1), scope), (name(2), scope)];
        let [former, owner] = [1, 2].map(|node| StaleEntries::new(&world.spec(node), &Cluster::default()));
        assert_eq!(former.contains(&flow), is_concerned, "{scope:?}");
        assert!(!former.contains(&Connection { is_tcp: true, ..flow }) && !owner.contains(&flow), "{scope:?}");
    }
}
