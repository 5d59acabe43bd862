//! The part of the demos in which the nodes speak BGP with FRR and BIRD: routes with all nodes as next hops, and the crash of one.

use std::collections::BTreeSet;
use std::net::IpAddr;

use super::probe_during;
use crate::error::Error;
use crate::lab::Lab;
use crate::missing::Missing;
use crate::report::{Report, millis};

/// A Service in the pool that is advertised to routers. It has no endpoint on the node that will crash.
const SERVICE: &str = "\
apiVersion: v1
kind: Service
metadata: {name: api, namespace: default, annotations: {metallb.io/address-pool: routed}}
spec: {type: LoadBalancer, clusterIP: 10.96.0.12, ports: [{name: http, port: 80, targetPort: 8080}]}
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: api-lab, namespace: default, labels: {kubernetes.io/service-name: api}}
addressType: IPv4
ports: [{name: http, protocol: TCP, port: 8080}]
endpoints:
- {addresses: [10.244.2.2], nodeName: node-2, conditions: {ready: true, serving: true, terminating: false}}
- {addresses: [10.244.3.2], nodeName: node-3, conditions: {ready: true, serving: true, terminating: false}}
";
const CRASHES: &str = "node-1";
/// Number of requests of the client.
const FETCHES: usize = 6;
/// Time in which BFD must detect the failure; the hold time of BGP would take 90 s.
const LONGEST_GAP: std::time::Duration = std::time::Duration::from_secs(1);

/// Runs the BGP part of the demo, and prints why a router is missing.
pub(super) fn demo(report: &mut Report, lab: &Lab, missing: &[Missing]) -> Result<(), Error> {
    report.step("The same speakers announce over BGP, to a router that runs FRR and one that runs BIRD")?;
    missing.iter().try_for_each(|missing| report.skip(missing))?;
    if lab.layout().routers().next().is_none() {
        return Ok(());
    }

    report.say("A third service asks for the pool `routed`, which the client reaches through the routers only.")?;
    lab.apply("api.yaml", SERVICE)?;
    let vip = lab.wait_for("the service has an address", |lab| lab.service_address("default/api").ok()?)?;
    let all: BTreeSet<String> = lab.layout().node_names().into_iter().collect();
    wait_for_routes(lab, vip, &all)?;
    // FRR begins with BFD some seconds after the session.
    lab.wait_for("BFD watches every session", |lab| {
        let summary = lab.ferrolb("node-1", &["bgp", "summary"]).ok()?;
        (summary.matches(" Up ").count() == lab.layout().routers().count()).then_some(())
    })?;
    report.say("$ ferrolb bgp summary        (asked on node-1)")?;
    report.quote(&lab.ferrolb("node-1", &["bgp", "summary"])?)?;
    at_routers(report, lab, vip, &all)?;

    report.step(&format!("{CRASHES} crashes, and with it a third of all paths"))?;
    let rest: BTreeSet<String> = all.iter().filter(|node| *node != CRASHES).cloned().collect();
    let probed = probe_during(report, lab, vip, |lab| lab.kill(CRASHES))?;
    let gap = probed.longest_gap();
    wait_for_routes(lab, vip, &rest)?;
    let seen = format!("longest gap {}, {}; BFD at 50 ms x 3", millis(gap), probed.losses());
    report.check("the routers leave it at once", seen, gap < LONGEST_GAP)?;
    lab.heal(CRASHES)?;
    wait_for_routes(lab, vip, &all)?;
    lab.wait_for_members()?;
    check_routes(report, lab, vip, "it is back", &all)
}

/// Shows the routes in the routers' kernels, and that the client is served through them.
pub(super) fn at_routers(report: &mut Report, lab: &Lab, vip: IpAddr, nodes: &BTreeSet<String>) -> Result<(), Error> {
    for router in lab.layout().routers() {
        let prefix = vip.to_string();
        let route = lab.exec(&router.name, &["ip", "route", "show", &prefix])?;
        report.say(&format!("$ ip route show {prefix}        (on {})", router.name))?;
        report.quote(&String::from_utf8_lossy(&route.stdout))?;
    }
    check_routes(report, lab, vip, "the routers have all nodes as next hops", nodes)?;
    let url = format!("http://{vip}");
    let mut served = 0;
    for _ in 0..FETCHES {
        let output = lab.exec("client", &["curl", "--no-progress-meter", "--max-time", "5", &url])?;
        served += usize::from(output.stdout.starts_with(b"node-"));
    }
    report.check("the client is served through them", format!("{served} of {FETCHES}"), served == FETCHES).map(drop)
}

/// Checks that the next hops of each router are exactly `nodes`.
pub(super) fn check_routes(
    report: &mut Report,
    lab: &Lab,
    vip: IpAddr,
    what: &str,
    nodes: &BTreeSet<String>,
) -> Result<(), Error> {
    let mut seen = Vec::new();
    let mut held = true;
    for router in lab.layout().routers() {
        let hops = lab.next_hops(&router.name, vip)?;
        held &= hops == *nodes;
        seen.push(format!("{}: {} next hops", router.name, hops.len()));
    }
    report.check(what, seen.join(", "), held).map(drop)
}

/// Waits until every router sends to exactly these nodes.
pub(super) fn wait_for_routes(lab: &Lab, vip: IpAddr, nodes: &BTreeSet<String>) -> Result<(), Error> {
    lab.wait_for("the routers have the routes", |lab| {
        let has = |router: &crate::layout::Host| lab.next_hops(&router.name, vip).is_ok_and(|hops| hops == *nodes);
        lab.layout().routers().all(has).then_some(())
    })
}
