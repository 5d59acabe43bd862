//! Packets to networks of Services that a router sends back, in a real kernel.

use ferrolb_fib::links::Link;
use ferrolb_fib::plan::{KernelPlan, LoopPrevention, Owner};
use ipnet::IpNet;

use super::net;
use crate::lab::{Lab, run};
use crate::process::{Process, address, owned_by};

/// Whether packets to an address are forwarded: those of this host, of a Pod, and of a router.
fn ways(lab: &Lab, address: &str) -> [bool; 3] {
    let (pod, router) = if address.contains(':') { ("fd00:1::2", "2001:db8::2") } else { ("10.244.1.2", "192.0.2.2") };
    let senders = [String::new(), format!("from {pod} iif pod0"), format!("from {router} iif v0")];
    senders.map(|from| lab.try_ip(&format!("route get {address} {from}")).is_ok_and(|way| way.contains("dev v0")))
}

fn preventing(own_address: &str, networks: &[IpNet]) -> KernelPlan {
    let prevention = LoopPrevention { addresses: vec![address(own_address)], networks: networks.to_vec() };
    KernelPlan { loop_prevention: Some(prevention), ..owned_by(Owner::Ferrolb) }
}

#[test]
fn what_a_router_sends_to_networks_of_services_is_refused_and_what_pods_send_is_not() {
    run(async |lab, mut links| {
        lab.batch(
            "link add v0 type veth peer name v1\nlink add pod0 type veth peer name pod1\n\
         link set lo up\nlink set v0 up\nlink set v1 up\nlink set pod0 up\nlink set pod1 up\n\
         addr add 192.0.2.1/24 dev v0\naddr add 2001:db8::1/64 dev v0 nodad\n\
         addr add 10.244.1.1/24 dev pod0\naddr add fd00:1::1/64 dev pod0 nodad\n\
         route add default via 192.0.2.2\nroute add default via 2001:db8::2\n",
        );
        for forwarding in ["ipv4/ip_forward", "ipv6/conf/all/forwarding"] {
            std::fs::write(format!("/proc/sys/net/{forwarding}"), "1").expect("a setting of this namespace");
        }
        let seen = || ["10.96.0.1", "fd00:96::1"].map(|address| ways(lab, address));
        let rules = || lab.output("-4 rule") + &lab.output("-6 rule");
        let (before, both) = (rules(), [net("10.96.0.0/12"), net("fd00:96::/112")]);
        let (all, guarded) = ([true; 3], [true, true, false]);
        assert_eq!(seen(), [all; 2]);

        let has_addresses = |link: &Link| link.name == "pod0" && link.addresses.contains(&net("fd00:1::1/64"));
        let links = links.see("the addresses", |links| links.iter().any(has_addresses)).await;
        let mut process = Process::start(&links, preventing("192.0.2.1", &both));
        assert_eq!((seen(), ways(lab, "198.51.100.1")), ([guarded; 2], all));

        for damage in ["-6 rule del pref 32765", "-4 rule del pref 32765", "route flush table 179"] {
            lab.ip(damage);
            process.settle();
            assert_eq!(seen(), [guarded; 2], "{damage}");
        }

        // Another process goes on, after the address has moved to another interface.
        let mut process = Process::start(&links, preventing("10.244.1.1", &both));
        assert_eq!(seen(), [[true, false, true]; 2]);
        process.plan(preventing("192.0.2.1", &both[..1]));
        assert_eq!(seen(), [guarded, all]);
        assert_eq!(rules().matches("lookup 179").count(), 1, "{}", rules());
        process.plan(owned_by(Owner::Nobody));
        assert_eq!((seen(), rules()), ([all; 2], before));
    });
}
