//! Plans of a node that lacks Felix's rules or tunnels.

use ferrolb_bgp::policy::Subject;
use ferrolb_bgp::wire::{Attributes, NextHop};
use ferrolb_speaker::NodePlan;
use ferrolb_speaker::plan::{ForeignOrigin, ForeignRoute, Reason, Wait, plan};
use serde_json::json;

use crate::sources::{calico_tor, cluster, ip_pool, tor};

/// Whether the router gets a route that this node has learned.
fn passes_on(plan: &NodePlan, prefix: &str) -> bool {
    let session = plan.bgp.sessions.values().find(|session| session.node.is_none()).unwrap();
    let subject = Subject { prefix: prefix.parse().unwrap(), learned: true, external: true, interface: None };
    let attributes = Attributes::new(NextHop::Address(subject.prefix.addr()));
    session.policy.export.as_ref().unwrap().apply(&subject, &attributes).is_some()
}

#[test]
fn before_felix_only_routes_with_another_next_hop_are_advertised() {
    for (asn, mode, passes) in
        [(64600, "Auto", false), (64600, "Keep", true), (64512, "Auto", true), (64512, "Self", false)]
    {
        let peer = ("BGPPeer", "tor", json!({ "peerIP": "192.0.2.254", "asNumber": asn, "nextHopMode": mode }));
        let mut snapshot = cluster(&json!({}), &[ip_pool(), peer]).snapshot("node-a");
        snapshot.host.lacks_felix_rules = true;

        let plan = plan(&snapshot);
        assert_eq!(plan.bgp.waits, [Wait::Felix].into());
        assert!(plan.bgp.sessions.values().all(|session| session.routes.is_empty()));
        assert_eq!(passes_on(&plan, "10.244.2.0/24"), passes, "{asn} {mode}");
    }
}

#[test]
fn bgp_advertisements_wait_for_felix_too() {
    let values = json!({ "bgpPeers": [tor()], "bgpAdvertisements": [{ "name": "all" }] });
    let mut snapshot = cluster(&values, &[ip_pool()]).snapshot("node-a");
    assert!(!plan(&snapshot).bgp.services.is_empty());

    snapshot.host.lacks_felix_rules = true;
    let plan = plan(&snapshot);
    assert!(plan.bgp.services.is_empty());
    assert!(plan.verdicts.iter().any(|verdict| verdict.reason == Reason::WaitingForFelix));
}

#[test]
fn a_block_is_passed_on_unless_the_tunnel_that_it_needs_is_missing() {
    let [ipv4, ipv6] = ["10.244.0.0/16", "fd00:10:244::/48"];
    for (cidr, field, mode, missing, has_route, passes) in [
        (ipv4, "ipipMode", "Always", "tunl0", false, false),
        (ipv4, "ipipMode", "Always", "vxlan.calico", false, true),
        (ipv4, "ipipMode", "CrossSubnet", "tunl0", false, true),
        (ipv4, "vxlanMode", "Always", "vxlan.calico", false, false),
        (ipv6, "vxlanMode", "Always", "vxlan.calico", false, true),
        (ipv6, "vxlanMode", "Always", "vxlan-v6.calico", false, false),
        (ipv6, "vxlanMode", "Always", "vxlan-v6.calico", true, true),
    ] {
        let pool = ("IPPool", "pods", json!({ "cidr": cidr, field: mode }));
        let mut snapshot = cluster(&json!({}), &[pool, calico_tor(&[])]).snapshot("node-a");
        snapshot.host.missing_tunnels.insert(missing.to_owned());
        if has_route {
            let origin = ForeignOrigin::Kernel { metric: 0 };
            let route = ForeignRoute { prefix: cidr.parse().unwrap(), interface: "vxlan.calico".to_owned(), origin };
            snapshot.host.foreign_routes.push(route);
        }
        assert_eq!(passes_on(&plan(&snapshot), cidr), passes, "{cidr}, {field}: {mode}, without {missing}");
    }
}
