//! The part of the demos in which pods reach pods of other nodes, by routes that the speakers distribute.

use std::time::Duration;

use crate::clock;
use crate::error::Error;
use crate::lab::Lab;
use crate::report::{Report, millis};

/// Time within which the routes to a crashed node's pods must be removed.
const LONGEST: Duration = Duration::from_secs(1);

/// A pod that is pinged from the network of another node's pods.
pub(super) struct Target<'a> {
    /// Host and source address of the ping.
    pub(super) from: (&'a str, &'a str),
    /// Name of the node that the pod is on; it crashes.
    pub(super) node: &'a str,
    pub(super) address: &'a str,
    /// Network of the node's pods.
    pub(super) network: &'a str,
    /// Another node, whose routes are shown.
    pub(super) other: &'a str,
}

/// The pods that are hosts of a lab.
pub(super) const OF_THE_LAB: Target<'static> = Target {
    from: ("pod-1", "10.244.1.2"),
    node: "node-2",
    address: "10.244.2.2",
    network: "10.244.2.0/24",
    other: "node-1",
};

/// The request without which the routers of the plain lab get no route to pods.
pub(super) const FOR_ROUTERS: &str = "\
apiVersion: ferrolb.io/v1alpha1
kind: BGPPeerOptions
metadata: {name: racks, namespace: ferrolb-system}
spec: {peers: [peer1, peer2], advertisePodNetworks: true}
";

/// The routes that the speaker of a node has installed.
fn routes(lab: &Lab, node: &str) -> Result<String, Error> {
    let output = lab.exec(node, &["ip", "route", "show", "proto", "179"])?;
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Waits until every node has a route to each pod network, including its own. Until then, Services reach only pods of the same node.
pub(super) fn wait_for_routes(lab: &Lab) -> Result<(), Error> {
    let nodes = lab.layout().node_names();
    lab.wait_for("every node has the routes to all pods", |lab| {
        let has_all = |node: &String| routes(lab, node).is_ok_and(|routes| routes.lines().count() == nodes.len());
        nodes.iter().all(has_all).then_some(())
    })
}

/// Shows the ping, the routes, and what is left of them after a crash. Leaves the node dead.
pub(super) fn demo(report: &mut Report, lab: &Lab, target: &Target<'_>) -> Result<(), Error> {
    let Target { from: (place, source), node, address, network, other } = *target;
    report.step("Pods reach pods of other nodes: the speakers advertise the routes to each other and install them")?;
    let ping = |place: &str, source: &[&str]| {
        lab.exec(place, &[&["ping", "-c", "3", "-i", "0.2", "-W", "5"], source, &[address]].concat())
    };
    let output = ping(place, &["-I", source])?;
    report.say(&format!("$ ping {address}        (from {source} on {place})"))?;
    report.quote(String::from_utf8_lossy(&output.stdout).trim())?;
    report.check("a pod answers a pod", format!("{source} -> {address}"), output.status.success())?;
    for router in lab.layout().routers() {
        // After the speakers' update, a router may take some seconds to accept their sessions again.
        let is_answered = |_: &Lab| ping(&router.name, &[]).ok().filter(|output| output.status.success());
        let answered = lab.wait_for("the router reaches the pod", is_answered).is_ok();
        report.check("and a router in the rack", format!("{} -> {address}", router.name), answered)?;
    }
    let routes = || routes(lab, other);
    report.say(&format!("$ ip route show proto 179        (on {other})"))?;
    report.quote(routes()?.trim())?;

    report.step(&format!("{node} crashes: the routes to its pods go"))?;
    lab.kill(node)?;
    let began = clock::now();
    let is_gone = || routes().is_ok_and(|routes| !routes.contains(network)).then_some(());
    clock::until("the route is gone", Duration::from_secs(30), Duration::from_millis(10), is_gone)?;
    let took = began.elapsed();
    report.say(&format!("$ ip route show proto 179        (on {other})"))?;
    report.quote(routes()?.trim())?;
    report.check("the route to the dead node is removed", format!("after {}", millis(took)), took < LONGEST).map(drop)
}
