//! Crashes, and what a probe sees of them.

use std::time::Duration;

use ferrolb_lab::{Error, Event, Family, Lab, ProbeOptions};

use crate::common::{VIP, ask, assign, lab, lab_of, point_client_at, run, sleepers};

#[test]
fn a_probe_measures_the_time_between_a_crash_and_the_clients_new_way() {
    const OUTAGE: Duration = Duration::from_millis(300);
    let Some(lab) = lab(2) else { return };
    assign(&lab, VIP);
    lab.endpoints_on(&["node-2"]).unwrap();
    point_client_at(&lab, VIP, "node-1");
    lab.wait_for("it answers", |lab| ask(lab).ok()).unwrap();

    let target: std::net::SocketAddr = format!("{VIP}:80").parse().unwrap();
    let options = ProbeOptions { duration: Duration::from_secs(60), answers: true, ..ProbeOptions::new(target) };
    let probe = lab.probe(&options).unwrap();
    probe.wait_until_running().unwrap();
    lab.kill("node-1").unwrap();
    while probe.progress().unwrap().silent < OUTAGE {}
    point_client_at(&lab, VIP, "node-2");
    probe.wait_until_steady(Duration::from_millis(500)).unwrap();
    let report = probe.finish().unwrap();

    let gap = report.gap.unwrap();
    assert!(gap.duration >= OUTAGE, "{report:?}");
    assert!(report.first_success.unwrap() <= gap.from && gap.to <= report.last_success.unwrap(), "{report:?}");
    assert!(report.attempts >= report.successes + report.failures, "{report:?}");
    assert_eq!(report.backends.keys().collect::<Vec<_>>(), ["node-2"], "{report:?}");

    lab.heal("node-1").unwrap();
    point_client_at(&lab, VIP, "node-1");
    lab.wait_for("the healed node forwards", |lab| ask(lab).ok()).unwrap();
    let report = lab.gap(target, |lab| lab.endpoints_on(&["node-1"])).unwrap();
    assert!(report.successes > 0, "{report:?}");
}

#[test]
fn a_crash_takes_the_link_and_every_process_and_healing_brings_both_back() {
    let Some(lab) = lab(2) else { return };
    let mut guest = lab.command("node-1", &["sleep", "1000"]).unwrap().spawn().unwrap();
    lab.wait_for("it runs", |lab| (sleepers(lab) == 1).then_some(())).unwrap();
    let link_is_up = |lab: &Lab| lab.state().unwrap().hosts.iter().find(|h| h.host.name == "node-1").unwrap().link_up;
    let pid_of = |lab: &Lab, name: &str| lab.state().unwrap().processes.iter().find(|p| p.name == name).unwrap().pid;
    let (before, other) = (pid_of(&lab, "backend-node-1"), pid_of(&lab, "backend-node-2"));

    lab.kill("node-1").unwrap();
    assert!(!link_is_up(&lab));
    assert_eq!(pid_of(&lab, "backend-node-1"), None);
    assert_eq!(pid_of(&lab, "backend-node-2"), other, "others are left alone");
    assert!(!guest.wait().unwrap().success(), "processes that the lab did not start are killed too");
    assert_eq!(lab.owner("10.10.0.11".parse().unwrap()).unwrap(), None);
    lab.kill("node-1").unwrap();

    lab.heal("node-1").unwrap();
    lab.wait_for("the link is up", |lab| link_is_up(lab).then_some(())).unwrap();
    assert!(pid_of(&lab, "backend-node-1").is_some_and(|pid| Some(pid) != before));
    lab.wait_for("it answers", |lab| lab.owner("10.10.0.11".parse().unwrap()).unwrap()).unwrap();
    let url = "http://10.244.1.2:8080";
    lab.wait_for("it serves", |lab| run(lab, "node-2", &["curl", "-s", url]).ok()).unwrap();
    assert!(matches!(lab.kill("node-3"), Err(Error::Refused { .. })));
    assert!(lab.history().iter().all(|event| !matches!(event, Event::Ended { asked: false, .. })));
}

/// State of a kernel: the command that makes it, and the command whose output has `77` while it is there.
const KERNEL_STATE: [(&str, &str); 9] = [
    ("ip route add blackhole 192.0.2.77", "ip route show type blackhole"),
    ("ip route add blackhole 2001:db8::77", "ip -6 route show type blackhole"),
    ("ip rule add priority 77 lookup 7", "ip rule show priority 77"),
    ("ip -6 rule add priority 77 lookup 7", "ip -6 rule show priority 77"),
    ("nft add table inet planted77", "nft list tables"),
    ("ip neigh add 10.10.0.77 lladdr 02:00:00:00:00:77 dev lan0", "ip neigh show nud permanent"),
    ("ip link add bridge77 type bridge", "ip -brief link show type bridge"),
    ("echo 77 > /proc/sys/net/ipv4/ip_default_ttl", "cat /proc/sys/net/ipv4/ip_default_ttl"),
    (
        "conntrack --create --proto udp --src 192.0.2.77 --dst 192.0.2.1 --sport 1 --dport 1 --timeout 3000",
        "conntrack --dump --src 192.0.2.77",
    ),
];

#[test]
fn a_node_keeps_its_link_if_the_new_name_is_taken() {
    let Some(lab) = lab_of(Family::Ipv4, 2) else { return };
    let error = lab.rename("node-1", "lo").unwrap_err().to_string();
    assert!(error.contains("cannot rename eth0 of node-1 to lo"), "{error}");
    run(&lab, "client", &["ping", "-c", "1", "-w", "30", "10.10.0.11"]).unwrap();
}

#[test]
fn a_crashed_node_boots_with_a_fresh_kernel_and_its_own_interface() {
    let Some(lab) = lab_of(Family::Dual, 2) else { return };
    let shell = |script: &str| run(&lab, "node-1", &["sh", "-c", script]).unwrap();
    let mac = "02:00:00:00:01:01";
    lab.rename("node-1", "lan0").unwrap();
    lab.change_mac("node-1", mac.parse().unwrap()).unwrap();
    for (plant, _) in KERNEL_STATE {
        shell(plant);
    }

    // Without a crash there is no boot.
    lab.heal("node-1").unwrap();
    for (_, show) in KERNEL_STATE {
        assert!(shell(show).contains("77"), "{show}");
    }

    lab.kill("node-1").unwrap();
    lab.heal("node-1").unwrap();
    for (_, show) in KERNEL_STATE {
        assert!(!shell(show).contains("77"), "{show}: {}", shell(show));
    }
    assert!(shell("ip link show lan0").contains(mac));
    for url in ["http://10.244.2.2:8080", "http://[fd00:10:244:2::2]:8080"] {
        lab.wait_for("it reaches the other node's pod", |lab| run(lab, "node-1", &["curl", "-s", url]).ok()).unwrap();
    }
}
