//! Interfaces that change their name, address or carrier, and settings of the kernel around them.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

use ferrolb_l2::sysctl_warnings;
use ferrolb_l2::{Announcement, Family, Interface, Interfaces, MacAddr, SysctlKind};

use crate::lab::{Host, Lab, eventually, run};

const VIPS: [IpAddr; 2] =
    [IpAddr::V4(Ipv4Addr::new(192, 0, 2, 100)), IpAddr::V6(Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 0x100))];
const WRONG_MAC: MacAddr = MacAddr(2, 0, 0, 0, 0, 0x99);

/// A client with an address of each family.
fn client(lab: &mut Lab) -> Host {
    let client = lab.host("client", Some("192.0.2.3/24"));
    client.add_address("2001:db8::3/64");
    client
}

/// Points the client's neighbour entries for `addresses` at a MAC address that no host has.
fn set_wrong_neighbours(client: &Host, addresses: &[IpAddr]) {
    let commands: Vec<String> = addresses
        .iter()
        .map(|address| format!("neigh replace {address} lladdr {WRONG_MAC} nud reachable dev eth0\n"))
        .collect();
    client.batch(&commands.concat());
}

#[test]
fn new_hardware_address_is_announced_at_once() {
    run(async {
        let mut lab = Lab::new();
        let mut host = lab.host("a", None);
        let client = client(&mut lab);
        let announcer = host.announcer();
        announcer.announce(&VIPS).await;
        host.mac = MacAddr(2, 0xfe, 0xff, 0, 0, 1);
        host.ip(&format!("link set eth0 address {}", host.mac));
        set_wrong_neighbours(&client, &VIPS);
        announcer.handle.interfaces(vec![host.interface()]);
        for vip in VIPS {
            eventually("announced", || client.has_neighbour(vip, host.mac)).await;
            client.ip(&format!("neigh del {vip} dev eth0"));
        }
        client.ask(&VIPS);
        for vip in VIPS {
            eventually("answered", || client.has_neighbour(vip, host.mac)).await;
        }
    });
}

#[test]
fn addresses_are_announced_again_when_the_carrier_returns() {
    run(async {
        let mut lab = Lab::new();
        let host = lab.host("a", None);
        let client = client(&mut lab);
        let announcer = host.announcer();
        announcer.announce(&VIPS).await;
        host.cable(&lab, "down");
        announcer.handle.interfaces(vec![Interface { up: false, ..host.interface() }]);
        announcer.observe("withdrawn", |observed| observed.vips.values().all(|vip| vip.interfaces.is_empty())).await;
        set_wrong_neighbours(&client, &VIPS);
        host.cable(&lab, "up");
        announcer.handle.interfaces(vec![host.interface()]);
        for vip in VIPS {
            eventually("announced", || client.has_neighbour(vip, host.mac)).await;
        }
    });
}

#[test]
fn renamed_interface_keeps_announcing_and_is_found_by_its_new_name() {
    run(async {
        let mut lab = Lab::new();
        let host = lab.host("a", None);
        let client = client(&mut lab);
        let announcer = host.announcer();
        let uplink = Interfaces::Named(Arc::new(BTreeSet::from(["uplink".to_owned()])));
        let named = Announcement { interfaces: uplink, ..Announcement::everywhere(VIPS[1]) };
        announcer.handle.announce(vec![Announcement::everywhere(VIPS[0]), named]);
        announcer
            .observe("one is announced", |observed| {
                observed.vips.get(&VIPS[0]).is_some_and(|vip| vip.interfaces.contains("eth0"))
            })
            .await;
        let old = host.interface();
        set_wrong_neighbours(&client, &VIPS);
        host.ip("link set eth0 down");
        host.ip("link set eth0 name uplink");
        host.ip("link set uplink up");
        announcer.handle.interfaces(vec![Interface { name: "uplink".into(), ..old }]);
        announcer
            .observe("both are announced", |observed| {
                observed.vips.values().all(|vip| vip.interfaces.names().eq(["uplink"]))
            })
            .await;
        for vip in VIPS {
            eventually("announced", || client.has_neighbour(vip, host.mac)).await;
        }
    });
}

#[test]
fn two_hundred_addresses_of_each_family_move_at_once() {
    run(async {
        let mut lab = Lab::new();
        let host = lab.host("a", None);
        let client = lab.host("client", Some("10.77.255.1/16"));
        client.add_address("2001:db8::ffff/64");
        let announcer = host.announcer();
        let vips: Vec<IpAddr> = (0..200_u16)
            .flat_map(|n| {
                let [high, low] = n.to_be_bytes();
                [
                    IpAddr::V4(Ipv4Addr::new(10, 77, high, low)),
                    IpAddr::V6(Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 1, n)),
                ]
            })
            .filter(|vip| *vip != IpAddr::V4(Ipv4Addr::new(10, 77, 0, 0)))
            .collect();
        set_wrong_neighbours(&client, &vips);
        announcer.announce(&vips).await;
        eventually("every entry moves", || {
            let entries = client.ip("-4 neigh show dev eth0") + &client.ip("-6 neigh show dev eth0");
            let moved = entries.lines().filter(|entry| entry.contains(&host.mac.to_string())).count();
            moved >= vips.len()
        })
        .await;
    });
}

#[test]
fn settings_of_the_kernel_are_read_where_they_count() {
    run(async {
        let mut lab = Lab::new();
        let host = lab.host("a", None);
        let found = || {
            let interfaces = [host.interface()];
            let read = |path: &str| std::fs::read_to_string(format!("/proc/sys/net/{path}")).ok()?.trim().parse().ok();
            let found = host.inside(|| sysctl_warnings(&interfaces, &Family::BOTH.into(), read));
            found.into_iter().map(|condition| condition.kind).collect::<Vec<_>>()
        };
        for key in ["net.ipv4.ip_forward", "net.ipv6.conf.all.forwarding"] {
            host.sysctl(key, "1");
        }
        for key in ["net.ipv4.conf.all.proxy_arp", "net.ipv4.conf.eth0.proxy_arp"] {
            host.sysctl(key, "0");
        }
        assert_eq!(found(), []);
        host.sysctl("net.ipv4.conf.eth0.forwarding", "0");
        host.sysctl("net.ipv4.conf.all.proxy_arp", "1");
        host.sysctl("net.ipv6.conf.eth0.disable_ipv6", "1");
        // kube-proxy creates this interface in IPVS mode. A bridge, which every kernel supports, is enough here: only
        // the name matters.
        host.ip("link add kube-ipvs0 type bridge");
        let expected = [SysctlKind::StrictArp, SysctlKind::ProxyArp, SysctlKind::Forwarding, SysctlKind::Ipv6Disabled];
        assert_eq!(found(), expected);
        host.sysctl("net.ipv4.conf.all.arp_ignore", "1");
        host.sysctl("net.ipv4.conf.all.arp_announce", "2");
        assert_eq!(found(), expected[1..]);
    });
}
