//! Services yield the address of an API server.

use proptest::prelude::*;

use super::*;
use crate::announcer::control_plane::RESERVED_FOR;
use crate::wire::mark::{CONTROL_PLANE, is_marked, mark};
use crate::wire::ndp;

/// A probe and an announcement of the client.
fn frames(address: IpAddr) -> [Vec<u8>; 2] {
    match address {
        IpAddr::V4(ip) => [arp::probe(CLIENT_MAC, ip).encode(), arp::announcement(CLIENT_MAC, ip).encode()],
        IpAddr::V6(ip) => {
            [ndp::probe(CLIENT_MAC, ip).encode(), ndp::unsolicited_advertisement(CLIENT_MAC, ip, ip).encode()]
        }
    }
}

proptest! {
    #[test]
    fn fuzz_marked_frames_silence_owner_and_successor_while_they_go_on(host: u16, is_ipv4: bool, kind in 0..2_usize, is_owner: bool) {
        let address = if is_ipv4 { vip(host.into()) } else { vip6(host) };
        let plain = &frames(address)[kind];
        let mut bytes = plain.clone();
        mark(&mut bytes, &[CONTROL_PLANE]);
        prop_assert_eq!(Frame::parse(&bytes), Frame::parse(plain));
        prop_assert!(!is_marked(Family::of(address), plain, CONTROL_PLANE));

        let mut fixture = Fixture::announcing(is_owner.then_some(address));
        fixture.handle(Input::Watch(Arc::new([address].into())));
        fixture.handle(Input::Frame { index: ETH0, bytes: &bytes });
        fixture.run_until(RESERVED_FOR);
        prop_assert_eq!(fixture.announcer.announces(ETH0, address), is_owner, "one frame changes nothing");
        prop_assert!(fixture.announcer.control_plane_addresses().is_empty());

        fixture.handle(Input::Frame { index: ETH0, bytes: &bytes });
        fixture.take();
        for _ in 0..5 {
            fixture.handle(Input::Frame { index: ETH0, bytes: &bytes });
            fixture.announce([address]);
            fixture.run_until(fixture.elapsed() + RESERVED_FOR.saturating_sub(MS));
            let sent = fixture.take();
            prop_assert!(!sent.is_empty());
            prop_assert!(sent.iter().all(|it| it.purpose == Purpose::Probe && it.frame.is_unicast_to(CLIENT_MAC)));
        }
        prop_assert_eq!(fixture.announcer.in_use().len(), 1);
        prop_assert_eq!(fixture.announcer.control_plane_addresses(), [address]);

        fixture.run_until(fixture.elapsed() + MS);
        prop_assert!(fixture.announcer.announces(ETH0, address) && fixture.announcer.in_use().is_empty());
    }
}

#[test]
fn the_control_plane_shows_its_mark_to_all_hosts_after_each_probe_and_each_claim() {
    for address in [vip(1), vip6(1)] {
        let mut fixture = Fixture::new(Config { is_control_plane: true, ..Config::default() });
        fixture.handle(Input::Interfaces(vec![interface(ETH0)]));
        fixture.announce([address]);
        for bytes in [frames(address), frames(address)].concat() {
            fixture.handle(Input::Frame { index: ETH0, bytes: &bytes });
            fixture.run_until(fixture.elapsed() + 1000 * MS);
        }
        assert_eq!(fixture.times(address, Purpose::Defence), [350, 1350, 2350, 3350]);
    }
}
