//! Every form of an announcement, each by itself, against the neighbour table of a real kernel: a host that ignores one form
//! learns from the others.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ferrolb_l2::wire::{arp, ndp};

use crate::WRONG_MAC;
use crate::lab::{Lab, eventually, run};
use crate::socket::packet_socket;

const V4: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 100);
const V6: Ipv6Addr = Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 0x100);
const CLIENT_V4: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 3);
const CLIENT_V6: Ipv6Addr = Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 3);

#[test]
fn each_form_moves_the_entry_of_a_client_by_itself() {
    run(async {
        let mut lab = Lab::new();
        let host = lab.host("a", None);
        let client = lab.host("client", Some(&format!("{CLIENT_V4}/24")));
        client.add_address(&format!("{CLIENT_V6}/64"));
        eventually("a link-local address", || host.interface().link_local.is_some()).await;
        let source = host.interface().link_local.expect("it has one");
        let forms: [(&str, IpAddr, Vec<u8>); 5] = [
            ("ARP request to all", V4.into(), arp::announcement(host.mac, V4).encode()),
            ("ARP reply to all", V4.into(), arp::gratuitous_reply(host.mac, V4).encode()),
            (
                "ARP request to the client",
                V4.into(),
                arp::gateway_request(host.mac, V4, CLIENT_V4, Some(client.mac)).encode(),
            ),
            ("neighbor advertisement to all", V6.into(), ndp::unsolicited_advertisement(host.mac, source, V6).encode()),
            (
                "neighbor advertisement to the client",
                V6.into(),
                ndp::gateway_advertisement(host.mac, source, V6, CLIENT_V6, client.mac).encode(),
            ),
        ];
        let socket = host.inside(|| packet_socket(host.index(), 0));
        for (form, vip, frame) in forms {
            client.ip(&format!("neigh replace {vip} lladdr {WRONG_MAC} nud stale dev eth0"));
            // More than once: for a second after a change, Linux takes another one from nothing but gratuitous ARP.
            eventually(form, || {
                socket.send(&frame).expect("it is sent");
                client.has_neighbour(vip, host.mac)
            })
            .await;
        }
    });
}
