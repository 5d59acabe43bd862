//! Routes that BIRD 1.6 deletes and adds again.
//!
//! That BIRD cannot replace a route in one step (`krt_replace_rte` in `sysdep/linux/netlink.c`). It rewrites a node's blocks when their path
//! identifier changes with the node's daemon, and a packet that arrives between the two system calls is lost.

use std::net::Ipv4Addr;
use std::process::{Child, Stdio};

use ferrolb_lab::Lab;
use ipnet::Ipv4Net;

/// `ip monitor route` on one node.
pub(super) struct RouteMonitor(Child);

impl RouteMonitor {
    pub(super) fn start(lab: &Lab, node: &str) -> Self {
        let mut command = lab.command(node, &["sh", "-c", "ip -tshort -4 monitor route & read end; kill $!"]).unwrap();
        Self(command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap())
    }

    /// Ends the monitor, and returns the changes, each on a line that begins with its time.
    pub(super) fn finish(self) -> String {
        String::from_utf8(self.0.wait_with_output().unwrap().stdout).unwrap()
    }
}

/// How often BIRD has rewritten a route to one of these pods.
pub(super) fn rewrites(changes: &str, pods: &[Ipv4Addr]) -> u32 {
    let mut count = 0;
    let without_times = changes.lines().map(|line| line.split_once("] ").map_or(line, |(_, change)| change));
    let mut lines = without_times.map(|line| line.trim_end().trim_end_matches(" onlink"));
    while let Some(line) = lines.next() {
        let Some(route) = line.strip_prefix("Deleted ").filter(|route| route.contains("proto bird")) else { continue };
        let Ok(prefix) = route.split(' ').next().unwrap().parse::<Ipv4Net>() else { continue };

        let next = lines.clone().find(|line| line.contains(&prefix.to_string()));
        if next == Some(route) && pods.iter().any(|pod| prefix.contains(pod)) {
            count += 1;
        }
    }
    count
}

#[test]
fn only_birds_own_route_that_returns_unchanged_is_a_rewrite() {
    let route = "10.244.1.0/26 via 10.10.0.11 dev tunl0 proto bird";
    let ours = route.replace("bird", "179");
    let pods = [Ipv4Addr::new(10, 244, 1, 2)];

    assert_eq!(rewrites(&format!("Deleted {route} onlink \n{route} \n{route} onlink \n"), &pods), 1);
    assert_eq!(rewrites(&format!("[10:00:00.1] Deleted {route}\n[10:00:00.2] {route}\n"), &pods), 1);
    assert_eq!(rewrites(&format!("Deleted {route}\n{route}\n"), &[Ipv4Addr::new(10, 244, 2, 2)]), 0);
    assert_eq!(rewrites(&format!("Deleted {route}\n{ours}\n"), &pods), 0);
    assert_eq!(rewrites(&format!("Deleted {ours}\n{ours}\n"), &pods), 0);
    assert_eq!(rewrites(&format!("Deleted {route}\n"), &pods), 0);
}
