use ferrolb_bgp::session::Change;
use ferrolb_config::{Bfd, PeerOptions, SecretString, Timers};
use ferrolb_fib::links::{self, Link};

use super::*;

fn router(endpoint: PeerEndpoint) -> Peer {
    Peer {
        name: "tor".to_owned(),
        my_asn: 64512,
        remote_asn: RemoteAsn::Fixed(64601),
        local_asn: None,
        endpoint,
        port: 179,
        source_address: None,
        timers: Timers::default(),
        connect_retry: None,
        router_id: None,
        node_selectors: Vec::new(),
        password: Password::None,
        bfd: Bfd::Off,
        graceful_restart: false,
        ebgp_multi_hop: false,
        vrf: None,
        dual_stack: false,
        options: PeerOptions::default(),
    }
}

pub(crate) fn at(address: &str) -> Peer {
    router(PeerEndpoint::Address(address.parse().unwrap()))
}

pub(crate) fn node(internal: &[&str]) -> LocalNode {
    let internal_ips = internal.iter().map(|ip| ip.parse().unwrap()).collect();
    LocalNode {
        name: "node-1".to_owned(),
        internal_ips,
        uptime: None,
        router_id: Some(RouterId::Derived([10, 0, 0, 7].into())),
    }
}

pub(crate) fn links(addresses: &[&str]) -> Links {
    let mut links = Links::default();
    links.apply(links::Change::Link(Link::ethernet(2, "eth0")));
    for address in addresses {
        links.apply(links::Change::Address { index: 2, address: address.parse().unwrap() });
    }
    links
}

#[test]
fn the_source_address_is_the_internal_ip_for_routers_beyond_the_links() {
    let (node, links) = (node(&["10.0.0.7", "fd00::7"]), links(&["10.0.0.7/24", "192.0.2.7/31", "fd00::7/64"]));
    assert_eq!(peer(&at("192.0.2.6"), &node, &links).transport.source, None);
    assert_eq!(peer(&at("198.51.100.1"), &node, &links).transport.source, Some("10.0.0.7".parse().unwrap()));
    assert_eq!(peer(&at("2001:db8::1"), &node, &links).transport.source, Some("fd00::7".parse().unwrap()));
    let configured = Peer { source_address: Some("192.0.2.7".parse().unwrap()), ..at("198.51.100.1") };
    assert_eq!(peer(&configured, &node, &links).transport.source, configured.source_address);
    let elsewhere = LocalNode { internal_ips: vec!["203.0.113.9".parse().unwrap()], ..node };
    assert_eq!(peer(&at("198.51.100.1"), &elsewhere, &links).transport.source, None, "not an address of this node");
}

#[test]
fn an_external_router_is_one_hop_away_without_ebgp_multi_hop() {
    let (node, links) = (node(&[]), Links::default());
    let ttl = |router: &Peer| peer(router, &node, &links).transport.ttl;
    assert_eq!(ttl(&at("192.0.2.1")), Ttl::Adjacent);
    assert_eq!(ttl(&Peer { ebgp_multi_hop: true, ..at("192.0.2.1") }), Ttl::Multihop(255));
    assert_eq!(ttl(&Peer { remote_asn: RemoteAsn::Fixed(64512), ..at("192.0.2.1") }), Ttl::Multihop(255));
    assert_eq!(ttl(&Peer { remote_asn: RemoteAsn::Internal, ..at("192.0.2.1") }), Ttl::Multihop(255));
    let local = Peer { local_asn: Some(64601), ..at("192.0.2.1") };
    assert_eq!(ttl(&local), Ttl::Multihop(255), "the router sees an internal peer");
    let external = Peer { remote_asn: RemoteAsn::Fixed(64512), ..local };
    assert_eq!(ttl(&external), Ttl::Multihop(255), "only localASN makes the session external");
}

#[test]
fn a_session_carries_its_own_address_family_and_both_with_dual_stack() {
    let node = node(&["10.0.0.7"]);
    let enabled = |router: &Peer| {
        let families = session(router, &node).families;
        (families.ipv4.enabled, families.ipv6.enabled, families.ipv4.extended_next_hop)
    };
    assert_eq!(enabled(&at("192.0.2.1")), (true, false, false));
    assert_eq!(enabled(&at("2001:db8::1")), (false, true, false));
    assert_eq!(enabled(&Peer { dual_stack: true, ..at("192.0.2.1") }), (true, true, false));
    assert_eq!(enabled(&Peer { dual_stack: true, ..at("2001:db8::1") }), (true, true, true));
    assert_eq!(enabled(&router(PeerEndpoint::Interface("eth1".to_owned()))), (true, true, true));
    assert!(session(&router(PeerEndpoint::Interface("eth1".to_owned())), &node).validate().is_ok());
}

#[test]
fn a_new_password_changes_the_transport_and_not_the_session() {
    let (node, links) = (node(&[]), Links::default());
    let with = |text: &str| {
        let text = SecretString::from(text.to_owned());
        peer(
            &Peer {
                password: Password::Secret { name: "auth".to_owned(), key: "password".into(), text },
                ..at("192.0.2.1")
            },
            &node,
            &links,
        )
    };
    assert!(with("x").transport.password.is_some());
    assert_ne!(with("x").transport, with("y").transport);
    assert_eq!(with("x").session, with("y").session);
    assert!(with("").transport.password.is_none());
}

#[test]
fn options_are_part_of_the_session_and_the_transport() {
    let (node, links) = (node(&[]), Links::default());
    let options = PeerOptions {
        connection_mode: ConnectionMode::Passive,
        ttl_security_hops: Some(2),
        role: Some(BGPRole::Customer),
        strict_role: true,
        maximum_prefixes: Some(10),
        graceful_restart_time: Some(Duration::from_secs(30)),
        long_lived_stale_time: Some(Duration::from_secs(600)),
        add_path: true,
        ..PeerOptions::default()
    };
    let router = Peer { options, graceful_restart: true, ..at("192.0.2.1") };
    let translated = peer(&router, &node, &links);
    assert_eq!(translated.transport.ttl, Ttl::Security(2));
    assert_eq!(policy(&router, &Policy::default()).limits.ipv4.map(|limit| (limit.max, limit.close)), Some((10, true)));
    let session = &translated.session;
    assert!(session.validate().is_ok());
    assert_eq!((session.mode, session.role, session.strict_role), (Mode::Passive, Some(Role::Customer), true));
    assert_eq!(session.families.ipv4.add_path, Some(AddPathMode::Send));
    let restart = session.graceful_restart.unwrap();
    assert_eq!(restart.restart_time, Duration::from_secs(30));
    assert_eq!(restart.long_lived.ipv4.map(|kept| kept.stale_time), Some(Duration::from_secs(600)));
    assert_eq!(restart.long_lived.ipv6, None, "it is not carried");
}

#[test]
fn an_option_resets_a_session_only_if_it_is_negotiated() {
    let node = node(&[]);
    let change = |options: PeerOptions| {
        let (before, after) = (at("192.0.2.1"), Peer { options, ..at("192.0.2.1") });
        session(&before, &node).change(&session(&after, &node))
    };
    let usual = PeerOptions::default();
    assert_eq!(change(PeerOptions { maximum_prefixes: Some(10), ..usual.clone() }), Change::Nothing);
    assert_eq!(change(PeerOptions { connection_mode: ConnectionMode::Both, ..usual.clone() }), Change::Live);
    assert_eq!(change(PeerOptions { role: Some(BGPRole::Customer), ..usual.clone() }), Change::Reset);
}

#[test]
fn graceful_restart_is_negotiated_for_peers_that_ask_for_it() {
    let node = node(&[]);
    let kept = |router: &Peer| session(router, &node).graceful_restart.unwrap().families;
    assert_eq!(kept(&at("192.0.2.1")), PerFamily { ipv4: false, ipv6: false });
    assert_eq!(kept(&Peer { graceful_restart: true, ..at("192.0.2.1") }), PerFamily { ipv4: true, ipv6: false });
}

#[test]
fn forwarding_state_is_not_preserved_after_a_restart_of_the_node() {
    let preserved = |text: &str, options: PeerOptions| {
        let node = LocalNode { uptime: uptime(text), ..node(&[]) };
        let router = Peer { graceful_restart: true, options, ..at("192.0.2.1") };
        session(&router, &node).graceful_restart.unwrap().forwarding
    };
    let usual = PeerOptions::default();
    assert!(!preserved("17.52 30.1\n", usual.clone()) && !preserved("120.00 1.0\n", usual.clone()));
    assert!(
        preserved("121.00 1.0\n", usual.clone())
            && preserved("8600.17 1.0\n", usual.clone())
            && preserved("unreadable", usual.clone())
    );
    let short = PeerOptions { graceful_restart_time: Some(Duration::from_secs(10)), ..usual };
    assert!(preserved("17.52 30.1\n", short));
}

#[test]
fn an_external_router_beyond_the_link_needs_ebgp_multi_hop() {
    let (node, links) = (node(&["10.0.0.1"]), links(&["10.0.0.1/24", "fd00::1/64"]));
    let needs = |router: &Peer| needs_multi_hop(&peer(router, &node, &links), &links);
    for (address, expected) in
        [("10.0.0.9", false), ("10.0.1.9", true), ("fd00::9", false), ("fd01::9", true), ("fe80::9", false)]
    {
        assert_eq!(needs(&at(address)), expected, "{address}");
    }
    assert!(!needs(&Peer { ebgp_multi_hop: true, ..at("10.0.1.9") }));
    assert!(!needs(&Peer { remote_asn: RemoteAsn::Internal, ..at("10.0.1.9") }));
}

#[test]
fn a_peer_whose_routes_are_used_has_a_prefix_limit_by_default() {
    use ferrolb_bgp::rib::Import;
    let limit =
        |import| policy(&at("192.0.2.1"), &Policy { import, ..Policy::default() }).limits.ipv6.map(|limit| limit.max);
    assert_eq!([Import::Nothing, Import::Everything].map(limit), [None, Some(250_000)]);
}
