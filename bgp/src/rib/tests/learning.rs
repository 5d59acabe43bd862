//! Peers advertise, withdraw, restart and advertise again in any order: the best path is the best of the routes that are there, the
//! numbers are right, and stale routes go in the end. A plain model keeps the routes that each peer has advertised.

use proptest::prelude::*;

use super::*;
use crate::rib::best_path::{CandidatePath, select};
use crate::wire::{AsPath, AsSegment, NextHop, SegmentKind, encode_end_of_rib};

#[derive(Debug, Clone)]
enum Step {
    Announce { peer: usize, prefix: usize, kind: u8 },
    Withdraw { peer: usize, prefix: usize },
    Down { peer: usize, restart: u8, long_lived: u8 },
    Up { peer: usize, keeps: bool },
    End { peer: usize, second: bool },
    RefreshBegins { peer: usize, second: bool },
    RefreshEnds { peer: usize, second: bool },
    Import { peer: usize, open: bool },
    Failure { peer: usize, failure: Option<PeerFailure> },
    Pass(u16),
}

const PEERS: usize = 3;
const PREFIXES: [&str; 5] = ["192.0.2.0/24", "0.0.0.0/0", "255.255.255.255/32", "::/0", "2001:db8:5::/48"];

/// The kind of route that a peer has learned from another AS, and passes on with the next hop unchanged.
const PASSED_ON: u8 = 2;

fn step() -> impl Strategy<Value = Step> {
    let failures = vec![PeerFailure::Bfd, PeerFailure::Carrier, PeerFailure::Unreachable];
    let failure = proptest::option::of(proptest::sample::select(failures));
    let (peer, prefix) = (0..PEERS, 0..PREFIXES.len());
    prop_oneof![
        8 => (peer.clone(), prefix.clone(), 0..6_u8)
            .prop_map(|(peer, prefix, kind)| Step::Announce { peer, prefix, kind }),
        3 => (peer.clone(), prefix).prop_map(|(peer, prefix)| Step::Withdraw { peer, prefix }),
        2 => (peer.clone(), 0..3_u8, 0..3_u8)
            .prop_map(|(peer, restart, long_lived)| Step::Down { peer, restart, long_lived }),
        4 => (peer.clone(), any::<bool>()).prop_map(|(peer, keeps)| Step::Up { peer, keeps }),
        2 => (peer.clone(), any::<bool>()).prop_map(|(peer, second)| Step::End { peer, second }),
        1 => (peer.clone(), any::<bool>()).prop_map(|(peer, second)| Step::RefreshBegins { peer, second }),
        1 => (peer.clone(), any::<bool>()).prop_map(|(peer, second)| Step::RefreshEnds { peer, second }),
        3 => (peer.clone(), failure).prop_map(|(peer, failure)| Step::Failure { peer, failure }),
        1 => (peer, any::<bool>()).prop_map(|(peer, open)| Step::Import { peer, open }),
        3 => (0..400_u16).prop_map(Step::Pass),
    ]
}

/// Routes that differ in preference; one has an AS loop, one has NO_LLGR.
fn route(peer: usize, kind: u8, family: Family) -> Attributes {
    let mut asns = vec![64_513];
    asns.extend(std::iter::repeat_n(1, usize::from(kind % 3)));
    if kind == 4 {
        asns.push(64_512);
    }
    let host = if kind == PASSED_ON { 99 } else { peer + 2 };
    let next_hop = match family {
        Family::Ipv4 => parse(&format!("10.0.0.{host}")),
        Family::Ipv6 => parse(&format!("2001:db8::{host}")),
    };
    Attributes {
        as_path: AsPath(vec![AsSegment { kind: SegmentKind::Sequence, asns }]),
        med: Some(u32::from(kind) * 7 % 5),
        communities: if kind == 5 { vec![Community::NO_LLGR] } else { Vec::new() },
        ..Attributes::new(NextHop::Address(next_hop))
    }
}

struct Harness {
    rib: Rib,
    now: Instant,
    peers: Vec<(PeerId, Session, bool, Import)>,
    /// The prefixes that each peer has advertised in its present session and not withdrawn.
    fresh: Vec<BTreeSet<IpNet>>,
    failures: [Option<PeerFailure>; PEERS],
    /// The best paths by the outputs.
    followed: BTreeMap<IpNet, Option<BestPath>>,
}

// === impl Harness ===

impl Harness {
    fn new() -> Self {
        let mut rib = Rib::new();
        let peers = (0..PEERS).map(|number| {
            let policy = Policy { import: Import::Everything, ..Policy::default() };
            let last = u8::try_from(number + 2).unwrap();
            let (peer_router_id, peer_address) = ([10, 0, 0, last].into(), [10, 0, 0, last].into());
            let session = Session { peer_router_id, peer_address, ..session() };
            (rib.add(policy), session, false, Import::Everything)
        });
        let peers = peers.collect();
        Self {
            rib,
            now: start(),
            peers,
            fresh: vec![BTreeSet::new(); PEERS],
            failures: [None; PEERS],
            followed: BTreeMap::new(),
        }
    }

    fn step(&mut self, step: &Step) {
        let family = |second: bool| if second { Family::Ipv6 } else { Family::Ipv4 };
        match *step {
            Step::Announce { peer, prefix, kind } => {
                let prefix = PREFIXES[prefix];
                let attributes = route(peer, kind, Family::of(&parse(prefix)));
                let (id, session, up, _) = &self.peers[peer];
                let octets = Sender::new(session).announces(&[(prefix, 0)], &attributes);
                receive(&mut self.rib, *id, session, &octets).unwrap();
                if *up {
                    self.fresh[peer].insert(parse(prefix));
                }
            }
            Step::Withdraw { peer, prefix } => {
                let (id, session, up, _) = &self.peers[peer];
                let octets = Sender::new(session).withdraws(&[(PREFIXES[prefix], 0)]);
                receive(&mut self.rib, *id, session, &octets).unwrap();
                if *up {
                    self.fresh[peer].remove(&parse(PREFIXES[prefix]));
                }
            }
            Step::Down { peer, restart, long_lived } => {
                let seconds = |count: u8| Duration::from_secs(u64::from(count) * 100);
                let keep = Retention::Stale { restart_time: seconds(restart), long_lived: seconds(long_lived) };
                self.rib.down(self.now, self.peers[peer].0, PerFamily::from_fn(|_| keep));
                self.peers[peer].2 = false;
                self.fresh[peer].clear();
            }
            Step::Up { peer, keeps } => {
                let (id, session, up, _) = &mut self.peers[peer];
                if !*up {
                    session.keeps_stale = PerFamily::from_fn(|_| keeps);
                    self.rib.established(self.now, *id, session.clone());
                    *up = true;
                }
            }
            Step::End { peer, second } => {
                let (id, session, up, _) = &self.peers[peer];
                let mut octets = BytesMut::new();
                encode_end_of_rib(family(second), &mut octets);
                receive(&mut self.rib, *id, session, &octets).unwrap();
                if *up {
                    assert_eq!(*self.rib.summary(*id).stale.get(family(second)), 0);
                }
            }
            Step::RefreshBegins { peer, second } => {
                if self.peers[peer].2 {
                    self.rib.refresh_begins(self.now, self.peers[peer].0, family(second));
                    // The peer must repeat all routes; a route that it does not repeat may be removed at any time.
                    self.fresh[peer].retain(|prefix| Family::of(prefix) != family(second));
                }
            }
            Step::RefreshEnds { peer, second } => {
                if self.peers[peer].2 {
                    self.rib.refresh_ends(self.peers[peer].0, family(second));
                    assert_eq!(*self.rib.summary(self.peers[peer].0).stale.get(family(second)), 0);
                }
            }
            Step::Import { peer, open } => {
                let import = if open { Import::Everything } else { Import::Nothing };
                let (id, _, up, was) = &mut self.peers[peer];
                let asks = self.rib.set_policy(*id, Policy { import: import.clone(), ..Policy::default() });
                assert_eq!(asks, *up && *was == Import::Nothing && open);
                if *was != import {
                    self.fresh[peer].clear();
                }
                *was = import;
            }
            Step::Failure { peer, failure } => self.set_failure(peer, failure),
            Step::Pass(seconds) => {
                self.now += Duration::from_secs(seconds.into());
                while let Some(due) = self.rib.next_deadline().filter(|due| *due <= self.now) {
                    self.rib.handle_deadline(due);
                    assert!(self.rib.next_deadline().is_none_or(|next| next > due), "time does not pass");
                }
            }
        }
    }

    /// Sets a failure, and checks that only the routes through an unreachable peer go.
    fn set_failure(&mut self, peer: usize, failure: Option<PeerFailure>) {
        let id = self.peers[peer].0;
        let prefixes = |routes: &[ReceivedRoute]| routes.iter().map(|route| route.prefix).collect::<Vec<_>>();
        let mut expected = self.rib.received(id);
        if failure == Some(PeerFailure::Unreachable) {
            let via = |route: &ReceivedRoute| peer::next_hop(&route.attributes, None).0;
            let shows_ipv6_address =
                expected.iter().any(|route| via(route).is_ipv6() && route.attributes.as_path.hops() == 1);
            let elsewhere: [IpAddr; 2] = ["10.0.0.99", "2001:db8::99"].map(parse);
            expected.retain(|route| elsewhere.contains(&via(route)) || (via(route).is_ipv6() && !shows_ipv6_address));
            self.fresh[peer].retain(|prefix| prefixes(&expected).contains(prefix));
        }

        self.rib.set_failure(id, failure);
        self.failures[peer] = failure;
        assert_eq!(prefixes(&self.rib.received(id)), prefixes(&expected));
    }

    fn check(&mut self) {
        for prefix in changed(&mut self.rib) {
            self.followed.insert(prefix, self.rib.best_path(&prefix).cloned());
        }
        let known = self.peers.iter().map(|(id, ..)| self.rib.received(*id)).collect::<Vec<_>>();
        let mut any_stale = false;
        for (number, (id, _, up, import)) in self.peers.iter().enumerate() {
            let learned = &known[number];
            assert!(learned.iter().all(|one| one.failure == self.failures[number]));
            let summary = self.rib.summary(*id);
            let count = |family, which: &dyn Fn(&ReceivedRoute) -> bool| {
                learned.iter().filter(|one| Family::of(&one.prefix) == family && which(one)).count()
            };
            if *import == Import::Everything {
                assert_eq!(
                    summary.received,
                    PerFamily::from_fn(|family| PrefixCount { number: count(family, &|_| true), more: false })
                );
            } else {
                assert_eq!(learned.len(), 0);
            }
            assert_eq!(summary.accepted, PerFamily::from_fn(|family| count(family, &|one| one.rejected.is_none())));
            assert_eq!(summary.stale, PerFamily::from_fn(|family| count(family, &|one| one.stale)));
            any_stale |= learned.iter().any(|one| one.stale);
            // Routes of this session that were not withdrawn are there, and fresh.
            if *import == Import::Everything {
                let fresh = learned.iter().filter(|one| !one.stale).map(|one| one.prefix).collect::<BTreeSet<_>>();
                assert_eq!(&fresh, &self.fresh[number], "peer {number}");
                assert!(*up || fresh.is_empty());
            }
        }
        assert!(!any_stale || self.rib.next_deadline().is_some(), "stale routes have a deadline");
        for prefix in PREFIXES.map(parse::<IpNet>) {
            let mut candidates = Vec::new();
            for (learned, (peer, session, ..)) in known.iter().zip(&self.peers) {
                let paths = learned.iter().filter(|one| one.prefix == prefix && one.rejected.is_none());
                candidates.extend(paths.map(|one| CandidatePath {
                    resolvable: true,
                    failed: one.failure.is_some(),
                    drained: false,
                    peer: *peer,
                    path_id: one.path_id,
                    attributes: &one.attributes,
                    session,
                }));
            }
            // The path of a failed peer carries traffic only where no other peer has one.
            if let Some(best) = self.rib.best_path(&prefix)
                && candidates.iter().any(|candidate| !candidate.failed)
            {
                for used in std::iter::once(best).chain(&best.multipath) {
                    assert!(candidates.iter().any(|candidate| candidate.peer == used.peer && !candidate.failed));
                }
            }
            let expected = select(candidates).map(|(best, _)| (best.peer, Arc::clone(best.attributes)));
            let found = self.rib.best_path(&prefix).map(|best| (best.peer, Arc::clone(&best.attributes)));
            assert_eq!(found, expected, "{prefix}");
            let followed = self.followed.get(&prefix).cloned().flatten();
            assert_eq!(followed.as_ref(), self.rib.best_path(&prefix), "{prefix}: a change has no output");
            let marked = known.iter().flatten().filter(|one| one.prefix == prefix && one.best).count();
            assert_eq!(marked, usize::from(found.is_some()));
        }
    }
}

proptest! {
    #![proptest_config(cases())]

    #[test]
    fn the_best_path_and_the_numbers_follow_the_routes_of_the_peers(steps in proptest::collection::vec(step(), 1..80)) {
        let mut harness = Harness::new();
        for step in &steps {
            harness.step(step);
            harness.check();
        }
        harness.step(&Step::Pass(10_000));
        harness.check();
        prop_assert_eq!(harness.rib.next_deadline(), None);
    }
}

#[test]
fn the_global_next_hop_counts_unless_the_link_is_unnumbered() {
    for (local, own_global, global, expected) in [
        ("2001:db8::1", Some("2001:db8::1"), "2001:db8::3", ("2001:db8::3", None)),
        ("10.0.0.1", Some("2001:db8::1"), "2001:db8::3", ("2001:db8::3", None)),
        ("10.0.0.1", Some("2001:db8::1"), "::", ("fe80::2", Some(7))),
        ("10.0.0.1", Some("2001:db8::1"), "fe80::2", ("fe80::2", Some(7))),
        ("10.0.0.1", None, "2001:db8::3", ("fe80::2", Some(7))),
        ("fe80::1", Some("2001:db8::1"), "2001:db8::3", ("fe80::2", Some(7))),
    ] {
        let mut session = session();
        session.addresses = LocalAddresses {
            local: parse(local),
            ipv6: own_global.map(parse),
            interface: Some(7),
            ..session.addresses
        };
        let attributes = Attributes::new(NextHop::LinkLocal { global: parse(global), link_local: parse("fe80::2") });
        assert_eq!(peer::next_hop(&attributes, Some(&session)), (parse(expected.0), expected.1), "{local} {global}");
    }
}
