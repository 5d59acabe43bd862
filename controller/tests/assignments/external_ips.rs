//! Addresses of pools that are in `spec.externalIPs` of a Service.

use crate::world::{V4, World, asks};

const POOL: &[(&str, &str)] = &[("default", "addresses: [10.0.0.0/30, 'fd00::/126']")];
const WANTS_FIRST: &str = "metallb.io/loadBalancerIPs: 10.0.0.0";

fn lists(spec: &str, ips: &str) -> String {
    format!("spec: {{{spec}, clusterIP: 10.96.0.9, externalIPs: [{ips}]}}")
}

#[test]
fn an_external_ip_of_any_service_is_not_given_to_another_until_it_is_removed() {
    for spec in ["type: ClusterIP", "type: NodePort", "type: LoadBalancer, loadBalancerClass: other.example/lb"] {
        let mut world = World::new(POOL);
        world.put(
            "web",
            "spec: {type: LoadBalancer, clusterIPs: [10.96.0.1, 'fd96::1'], ipFamilyPolicy: RequireDualStack}",
        );
        world.put("wants", &asks(WANTS_FIRST, ""));
        world.put("lister", &lists(spec, "10.0.0.0, 10.0.0.0, 'fd00::', 192.0.2.1"));
        world.settle();
        assert_eq!((world.ips("web").as_str(), world.ips("wants").as_str()), ("10.0.0.1 fd00::1", ""), "{spec}");
        let (_, message) = world.events("wants").remove(0);
        assert!(message.ends_with("address \"10.0.0.0\" is in spec.externalIPs of default/lister"), "{message}");
        assert_eq!(world.assignments.pool_statuses()["default"].available_ipv4, 2);

        world.pools(&[POOL[0], ("more", "addresses: [10.0.1.0/30]")]);
        assert_eq!(world.settle().ips("wants"), "", "{spec}: after a change of the pools");
        world.put("lister", &lists(spec, "'fd00::'"));
        assert_eq!(world.settle().ips("wants"), "10.0.0.0", "{spec}");
        world.remove("lister");
        assert_eq!(world.settle().assignments.pool_statuses()["default"].available_ipv6, 3);
    }
}

#[test]
fn a_pool_that_is_full_of_external_ips_says_so() {
    let mut world = World::new(&[("default", "addresses: [10.0.0.0/32]")]);
    world.put("lister", &lists("type: ClusterIP", "10.0.0.0"));
    world.put("web", V4);
    let (_, message) = world.settle().events("web").remove(0);
    assert!(message.ends_with("not assignable: 10.0.0.0 is in spec.externalIPs of default/lister"), "{message}");
    world.remove("lister");
    assert_eq!(world.settle().ips("web"), "10.0.0.0");
}

#[test]
fn external_ips_never_take_an_address_away() {
    let mut world = World::new(POOL);
    world.put("lister", &lists("type: ClusterIP", ""));
    world.put("web", V4);
    world.settle().events.clear();
    world.put("lister", &lists("type: ClusterIP", "10.0.0.0"));
    let events = world.settle().events("web");
    assert_eq!((world.ips("web").as_str(), events.len(), events[0].0), ("10.0.0.0", 1, "AddressInUse"));
    assert!(events[0].1.contains("spec.externalIPs of default/lister"), "{events:?}");

    assert_eq!(world.restart().ips("web"), "10.0.0.0");
    assert_eq!(world.reasons("web"), ["AddressInUse"]);

    world.pools(&[]);
    world.wait(59).pools(POOL);
    assert_eq!(world.settle().ips("web"), "10.0.0.0", "a pool that comes back");

    let dual = "metadata: {annotations: {metallb.io/loadBalancerIPs: '10.0.0.0,fd00::1'}}, \
                spec: {type: LoadBalancer, clusterIPs: [10.96.0.1, 'fd96::1'], ipFamilyPolicy: RequireDualStack}";
    world.put("web", dual);
    assert_eq!(world.settle().ips("web"), "10.0.0.0 fd00::1", "a second family");

    world.remove("web");
    world.put("next", V4);
    assert_eq!(world.settle().ips("next"), "10.0.0.1");
}

#[test]
fn a_service_and_those_with_its_sharing_key_may_have_its_external_ip() {
    let shares = format!("{WANTS_FIRST}, metallb.io/allow-shared-ip: k");
    let mut world = World::new(POOL);
    world.put("own", &asks("metallb.io/loadBalancerIPs: 10.0.0.3", "externalIPs: [10.0.0.3]"));
    world.put("tcp", &asks(&shares, "externalIPs: [10.0.0.0], ports: [{port: 53}]"));
    world.put("udp", &asks(&shares, "externalIPs: [10.0.0.0], ports: [{port: 53, protocol: UDP}]"));
    world.settle();
    for (name, ip) in [("own", "10.0.0.3"), ("tcp", "10.0.0.0"), ("udp", "10.0.0.0")] {
        assert_eq!((world.ips(name).as_str(), world.reasons(name)), (ip, vec!["IPAllocated"]), "{name}");
    }

    world.put("lister", &lists("type: ClusterIP", "10.0.0.0"));
    world.put("asks", &asks(&shares, "ports: [{port: 80}]"));
    world.put("any", &asks("metallb.io/allow-shared-ip: k", "ports: [{port: 81}]"));
    world.settle();
    assert_eq!(["tcp", "asks", "any"].map(|name| world.ips(name)), ["10.0.0.0", "", "10.0.0.1"]);
}
