//! The speaker as a process: signals, stalls, key rotation, kernel settings.

use std::collections::BTreeSet;
use std::time::Duration;

use ferrolb_lab::{Event, Lab, Mac, Options};

use crate::common::{
    WEB, beside, client_is_served, ferrolb, lab, lab_with, nodes, run, settled_owner, target, wait_for_members,
};
use crate::record::{RECORD, played};

/// Time in which all hosts answer a request, and a resumed process reads its queued input.
const LISTEN: Duration = Duration::from_secs(3);

/// The process of a node's speaker, and its id.
pub(crate) fn speaker(lab: &Lab, node: &str) -> (String, u32) {
    let name = format!("speaker-{node}");
    let processes = lab.state().unwrap().processes;
    let pid = processes.iter().find(|process| process.name == name).unwrap().pid.unwrap();
    (name, pid)
}

/// Waits for the end of a process, and says how it was.
pub(crate) fn end_of(lab: &Lab, process: &str) -> String {
    lab.wait_for("the lab saw it end", |lab| {
        lab.history().into_iter().find_map(|event| {
            let Event::Ended { process: ended, status, .. } = event else { return None };
            (ended == process).then_some(status)
        })
    })
    .unwrap()
}

pub(crate) fn says(lab: &Lab, node: &str, what: &str) -> usize {
    lab.logs(&format!("speaker-{node}")).unwrap().unwrap_or_default().matches(what).count()
}

/// Replaces the file of group keys that all nodes read, and waits until every speaker has taken it over.
fn set_keys(lab: &Lab, keys: &[&str]) {
    let taken = |lab: &Lab| {
        nodes(lab).iter().map(|node| says(lab, node, "gossip encryption keys replaced")).collect::<Vec<_>>()
    };
    let before = taken(lab);
    let script =
        format!("printf '{}\\n' > /run/lab/new.key && mv /run/lab/new.key /run/lab/gossip.key", keys.join("\\n"));
    assert_eq!(run(lab, "switch", &["sh", "-c", &script]), (Some(0), String::new()));
    lab.wait_for("every speaker has the new keys", |lab| {
        taken(lab).iter().zip(&before).all(|(now, before)| now > before).then_some(())
    })
    .unwrap();
}

#[test]
fn gossip_keys_are_rotated_under_traffic_and_no_node_is_declared_down() {
    let speaker_flags = vec![format!("--record={RECORD}/{{node}}")];
    let Some((lab, vip)) = lab_with(Options { speaker_flags, ..Options::default() }) else { return };
    let owner = settled_owner(&lab, vip);
    for node in nodes(&lab) {
        wait_for_members(&lab, &node, 3);
    }
    let (_, old) = run(&lab, "switch", &["cat", "/run/lab/gossip.key"]);
    let (old, new) = (old.trim(), "//79/Pv6+fj39vX08/Lx8O/u7ezr6uno5+bl5OPi4eA=");
    let report = lab
        .gap(target(vip), |lab| {
            for keys in [&[old, new][..], &[new, old], &[new]] {
                set_keys(lab, keys);
            }
            Ok(())
        })
        .unwrap();
    assert_eq!(report.failures, 0, "{report:?}");
    assert_eq!(settled_owner(&lab, vip), owner);
    for node in nodes(&lab) {
        let replay = played(&lab, &node);
        let told: Vec<&String> = replay.acts.iter().flat_map(|act| &act.told).collect();
        assert!(told.iter().any(|line| line.contains("+node-")), "{told:?}");
        assert!(!told.iter().any(|line| line.contains("-node-")), "{node} lost a member: {told:?}");
    }
    // A speaker that starts now knows only the new key: all encrypt with it.
    let other = beside(&lab, &owner).remove(0);
    lab.stop(&other).unwrap();
    lab.start(&other).unwrap();
    wait_for_members(&lab, &other, 3);
}

#[test]
fn a_second_sigterm_ends_a_speaker_that_is_still_handing_over() {
    let Some((lab, vip)) = lab() else { return };
    // No other node may announce, so the speaker would answer for as long as it may.
    let values = "apiVersion: metallb.io/v1beta1\nkind: IPAddressPool\nmetadata: {name: p, namespace: lb}\n\
                  spec: {addresses: [10.10.52.0/24]}\n---\n\
                  apiVersion: metallb.io/v1beta1\nkind: L2Advertisement\nmetadata: {name: l, namespace: lb}\n\
                  spec: {nodeSelectors: [{matchLabels: {kubernetes.io/hostname: node-1}}]}\n";
    lab.apply("values.yaml", values).unwrap();
    lab.wait_for("node-1 announces alone", |lab| (lab.announcers(vip).unwrap() == ["node-1"]).then_some(())).unwrap();
    wait_for_members(&lab, "node-1", 3);
    let (process, pid) = speaker(&lab, "node-1");
    run(&lab, "switch", &["sh", "-c", &format!("while kill -TERM {pid} 2>/dev/null; do sleep 0.01; done")]);
    let status = end_of(&lab, &process);
    let log = lab.logs(&process).unwrap().unwrap();
    assert!(log.contains("handing over") && log.contains("second signal to stop"), "{status}: {log}");
    assert!(!log.contains("no other node took over in time"), "{status}: {log}");
    assert!(status.contains('0'), "{status}");
}

/// Hosts that answer the client for an address while `meanwhile` runs, which begins when the capture is ready.
fn answerers_while(lab: &Lab, vip: std::net::IpAddr, meanwhile: impl FnOnce()) -> BTreeSet<Mac> {
    let sockets = |lab: &Lab| run(lab, "client", &["cat", "/proc/net/packet"]).1.lines().count();
    let before = sockets(lab);
    std::thread::scope(|scope| {
        let listening = scope.spawn(|| lab.answers("client", &[vip], LISTEN).unwrap());
        lab.wait_for("the client listens", |lab| (sockets(lab) > before).then_some(())).unwrap();
        meanwhile();
        listening.join().unwrap().into_values().flatten().map(|answer| answer.mac).collect()
    })
}

#[test]
fn a_speaker_that_stood_still_answers_nothing_that_was_asked_meanwhile() {
    let Some((lab, vip)) = lab() else { return };
    let first = settled_owner(&lab, vip);
    lab.pause(&first).unwrap();
    let others = beside(&lab, &first);
    let second = lab
        .wait_for("another node answers", |lab| {
            let who = lab.answerers("client", &[vip]).unwrap().remove(&vip).unwrap();
            who.into_iter().find(|node| others.contains(node))
        })
        .unwrap();
    let capture = lab.capture("client", false).unwrap();
    // Requests for the address queue up at the stopped process meanwhile.
    let answered = answerers_while(&lab, vip, || lab.resume(&first).unwrap());
    assert_eq!(answered, BTreeSet::from([lab.mac_of(&second).unwrap()]), "{second} owns it, {first} does not");
    wait_for_members(&lab, &first, 3);
    assert_eq!(settled_owner(&lab, vip), second);
    let stale = lab.mac_of(&first).unwrap();
    let seen = capture.seen();
    assert!(seen.iter().all(|announcement| (announcement.address, announcement.mac) != (vip, stale)), "{seen:?}");
    client_is_served(&lab, vip);
}

#[test]
fn a_stalled_speaker_that_was_not_declared_down_announces_again() {
    let Some((lab, vip)) = lab() else { return };
    let first = settled_owner(&lab, vip);
    for node in beside(&lab, &first) {
        lab.stop(&node).unwrap();
    }
    wait_for_members(&lab, &first, 1);
    lab.pause(&first).unwrap();
    let answers = lab.answers("client", &[vip], Duration::from_secs(1)).unwrap().remove(&vip).unwrap();
    assert_eq!(answers, []);
    lab.resume(&first).unwrap();
    lab.wait_for("it makes sure that it is still the owner", |lab| {
        (says(lab, &first, "claims confirmed after a stall") > 0).then_some(())
    })
    .unwrap();
    lab.endpoints_on(&[&first]).unwrap();
    client_is_served(&lab, vip);
    let explanation = ferrolb(&lab, &first, &["explain", WEB]).unwrap();
    assert!(explanation.contains(&format!("announced from {first}")), "{explanation}");
}

#[test]
fn a_setting_of_the_kernel_that_hinders_is_an_event_of_the_node() {
    let Some((lab, vip)) = lab() else { return };
    let node = settled_owner(&lab, vip);
    let forwarding = |value: u8| {
        let set = format!("echo {value} > /proc/sys/net/ipv4/conf/eth0/forwarding");
        assert_eq!(run(&lab, &node, &["sh", "-c", &set]), (Some(0), String::new()));
    };
    forwarding(0);
    let event = lab
        .wait_for("an event reports it", |lab| {
            lab.events().unwrap().into_iter().find(|event| event["reason"] == "KernelSettings")
        })
        .unwrap();
    assert_eq!((event["object"]["kind"].as_str(), event["object"]["name"].as_str()), (Some("Node"), Some(&*node)));
    let message = event["message"].as_str().unwrap();
    assert!(message.contains("Forwarding") && message.contains("net.ipv4.ip_forward=1"), "{message}");
    let hinders = |lab: &Lab| ferrolb(lab, &node, &["l2"]).unwrap().contains("Forwarding");
    assert!(hinders(&lab));
    forwarding(1);
    lab.wait_for("it is seen that nothing hinders any more", |lab| (!hinders(lab)).then_some(())).unwrap();
}

#[test]
fn a_speaker_ends_when_its_node_was_given_another_address_so_that_the_next_one_gossips_from_there() {
    let Some((lab, vip)) = lab() else { return };
    let owner = settled_owner(&lab, vip);
    let others = beside(&lab, &owner);
    wait_for_members(&lab, &others[0], 3);
    let before = lab.layout().node(&owner).unwrap().address();
    let after = "10.10.0.77";
    let ip = |what: &str, address: &str| {
        assert_eq!(run(&lab, &owner, &["ip", "address", what, address, "dev", "eth0"]), (Some(0), String::new()));
    };
    ip("del", &format!("{before}/16"));
    lab.wait_for("another node answers", |lab| lab.owner(vip).unwrap().filter(|now| others.contains(now))).unwrap();
    ip("add", &format!("{after}/16"));
    let (process, _) = speaker(&lab, &owner);
    let nodes = lab.read("nodes.yaml").unwrap().unwrap();
    lab.apply("nodes.yaml", &nodes.replace(&format!("\"{before}\""), &format!("\"{after}\""))).unwrap();
    end_of(&lab, &process);
    assert_eq!(says(&lab, &owner, &format!("the node's address has changed from {before} to {after}")), 1);
    lab.start(&owner).unwrap();
    wait_for_members(&lab, &owner, 3);
}
