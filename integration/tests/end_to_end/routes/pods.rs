//! A lab whose pods depend on the speakers' routes, and the packets between these pods.

use ferrolb_lab::{Family, Lab, Options, Ping, RouteMode, Router, missing_routers, skip};

use crate::common::{lab_with, nodes, run, shell};

/// Pings between pods, each with its description.
pub(super) struct Pings(Vec<(String, Ping)>);

// === impl Pings ===

impl Pings {
    /// Starts pings in both families for each pair of node numbers.
    pub(super) fn start(lab: &Lab, pairs: &[(u8, u8)]) -> Self {
        let mut pings = Vec::new();
        for (from, to) in pairs {
            let pod = format!("pod-{from}");
            reaches(lab, &pod, *to);
            for address in pods(*to) {
                pings.push((format!("{pod} to {address}"), lab.ping(&pod, &address, &[]).unwrap()));
            }
        }

        // The pings have to be under way before the fault.
        for (from, to) in pairs {
            keeps_reaching(lab, *from, *to, 5);
        }
        Self(pings)
    }

    /// Ends the pings, and checks that each was answered.
    #[track_caller]
    pub(super) fn none_is_lost(self, when: &str) {
        for (name, ping) in self.0 {
            let packets = ping.finish().unwrap();
            assert!(packets.sent > 0 && packets.lost == 0, "{name}, {when}: {packets:?}");
        }
    }
}

/// Options of a lab with three nodes and both families. With the profile `relaxed`, a busy machine does not look like a dead node.
pub(super) fn options(routes: RouteMode) -> Options {
    Options {
        family: Family::Dual,
        routes: Some(routes),
        profile: Some("relaxed".to_owned()),
        speaker_flags: vec!["--port=9120".to_owned(), "--health-probe-port=17472".to_owned()],
        ..Options::default()
    }
}

/// A lab in which all speakers are members and have their routes; none where the machine cannot run one.
pub(super) fn settled(options: Options) -> Option<Lab> {
    let networks = usize::from(options.nodes) * if options.family == Family::Dual { 2 } else { 1 };
    let (lab, _) = lab_with(options)?;
    lab.wait_for_members().unwrap();
    for node in nodes(&lab) {
        let is_complete = |lab: &Lab| (kernel(lab, &node).len() == networks).then_some(());
        lab.wait_for(&format!("{node} has all routes"), is_complete).unwrap();
    }
    Some(lab)
}

/// Whether BIRD is installed; the test counts as skipped if not.
pub(super) fn has_bird() -> bool {
    let missing = missing_routers(&[Router::Bird]);
    for what in &missing {
        skip(what);
    }
    missing.is_empty()
}

/// Starts BIRD on a host.
pub(super) fn start_bird(lab: &Lab, host: &str, protocols: &str) {
    let script = format!(
        "cd /run/lab
        cat >{host}.conf <<'END'\nprotocol device {{}}\n{protocols}\nEND
        bird -p -c {host}.conf
        bird -f -c {host}.conf -s {host}.ctl >{host}.log 2>&1 </dev/null &"
    );
    shell(lab, host, &script);
}

/// Addresses of the pods of a node.
pub(super) fn pods(number: u8) -> [String; 2] {
    [format!("10.244.{number}.2"), format!("fd00:10:244:{number}::2")]
}

/// Waits until a pod is answered by the pods of another node, in both families.
#[track_caller]
pub(crate) fn reaches(lab: &Lab, from: &str, number: u8) {
    for address in pods(number) {
        reaches_address(lab, from, &address);
    }
}

/// Waits until a host is answered by an address.
#[track_caller]
pub(crate) fn reaches_address(lab: &Lab, from: &str, address: &str) {
    let is_answered = |lab: &Lab| (run(lab, from, &["ping", "-c", "1", "-W", "1", address]).0 == Some(0)).then_some(());
    lab.wait_for(&format!("{from} reaches {address}"), is_answered).unwrap();
}

/// Checks that `count` pings in a row, 20 a second, are answered in each family.
#[track_caller]
pub(super) fn keeps_reaching(lab: &Lab, from: u8, to: u8, count: u32) {
    let [ipv4, ipv6] = pods(to);
    let ping = format!("ping -q -i 0.05 -W 5 -c {count}");
    let summary = shell(lab, &format!("pod-{from}"), &format!("{ping} {ipv4} & {ping} {ipv6} & wait"));
    assert_eq!(summary.matches(&format!(" {count} received")).count(), 2, "from pod-{from}: {summary}");
}

/// The routes of ferrolb on a node, one line each.
pub(super) fn kernel(lab: &Lab, node: &str) -> Vec<String> {
    let all = shell(lab, node, "ip -oneline -4 route show proto 179; ip -oneline -6 route show proto 179");
    all.lines().map(str::to_owned).collect()
}

/// Removes the routes of ferrolb on a node.
pub(super) fn flush(lab: &Lab, node: &str) {
    // `ip route flush` repeats until no route is left, and may give up if a speaker restores them.
    run(lab, node, &["sh", "-c", "ip -4 route flush proto 179; ip -6 route flush proto 179"]);
}

/// Restarts a node's speaker on a kernel without its routes, as after a boot.
pub(super) fn reboot(lab: &Lab, node: &str) {
    lab.stop(node).unwrap();
    flush(lab, node);
    assert_eq!(kernel(lab, node), [""; 0]);
    lab.start(node).unwrap();
}

/// Lets a node's firewall drop the packets that `matches` of nftables describe, at a hook such as `input`.
pub(super) fn block(lab: &Lab, node: &str, hook: &str, matches: &str) {
    let chain = format!("chain {hook} {{ type filter hook {hook} priority -10; {matches} drop; }}");
    shell(lab, node, &format!("nft 'table inet firewall {{ {chain}; }}'"));
}

/// Ends [`block`].
pub(super) fn unblock(lab: &Lab, node: &str) {
    shell(lab, node, "nft delete table inet firewall");
}

/// Replaces a text in a manifest of the lab.
#[track_caller]
pub(super) fn edit(lab: &Lab, manifest: &str, old: &str, new: &str) {
    let text = lab.read(manifest).unwrap().unwrap();
    assert!(text.contains(old), "{manifest} has no `{old}`: {text}");
    lab.apply(manifest, &text.replace(old, new)).unwrap();
}

/// Gives a Node the label of route reflectors, or removes it.
pub(super) fn set_reflector(lab: &Lab, node: &str, is_reflector: bool) {
    let plain = format!("hostname: {node},");
    let labelled = format!("{plain} ferrolb.io/route-reflector: '',");
    if is_reflector {
        edit(lab, "nodes.yaml", &plain, &labelled);
    } else {
        edit(lab, "nodes.yaml", &labelled, &plain);
    }
}

/// Adds lines to the lab's values.
pub(super) fn add_values(lab: &Lab, lines: &str) {
    let values = lab.read("values.yaml").unwrap().unwrap();
    lab.apply("values.yaml", &format!("{values}{lines}\n")).unwrap();
}

/// Leaves each Node its IPv4 InternalIP only, as a kubelet without `--node-ip` does.
pub(super) fn remove_ipv6_internal_ips(lab: &Lab) {
    let nodes = lab.read("nodes.yaml").unwrap().unwrap();
    let is_ipv6_address = |line: &&str| line.contains("InternalIP, address: \"fd00");
    let ipv4_only: String = nodes.split_inclusive('\n').filter(|line| !is_ipv6_address(line)).collect();
    assert_ne!(ipv4_only, nodes);
    lab.apply("nodes.yaml", &ipv4_only).unwrap();
}
