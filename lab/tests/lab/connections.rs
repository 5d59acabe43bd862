//! Long-lived connections, and why they are reset.

use std::time::Duration;

use ferrolb_lab::{Connections, Lab, Probe, ProbeOptions, Traffic};

use crate::common::{VIP, ask, assign, lab, point_client_at, run};

/// Begins to probe, and returns when the connection is open.
fn probe(lab: &Lab) -> Probe {
    let target: std::net::SocketAddr = format!("{VIP}:80").parse().unwrap();
    let options = ProbeOptions { duration: Duration::from_secs(60), ..ProbeOptions::new(target) };
    let probe = lab.probe(&options).unwrap();
    while probe.progress().unwrap().open < 1 {}
    probe
}

#[test]
fn a_connection_lasts_until_its_address_moves_and_a_reset_by_a_crash_is_unavoidable() {
    let Some(lab) = lab(3) else { return };
    assign(&lab, VIP);
    lab.endpoints_on(&["node-3"]).unwrap();
    point_client_at(&lab, VIP, "node-1");
    lab.wait_for("it answers", |lab| ask(lab).ok()).unwrap();
    let probed = probe(&lab);
    while probed.progress().unwrap().at < Duration::from_secs(7) {}
    assert_eq!(probed.finish().unwrap().connections(), Connections { kept: 1, reset: 0, unavoidable: 0 });

    for crashes in [false, true] {
        let probed = probe(&lab);
        if crashes {
            lab.kill("node-1").unwrap();
            while probed.progress().unwrap().silent < Duration::from_millis(300) {}
        }
        point_client_at(&lab, VIP, "node-2");
        while probed.progress().unwrap().resets == 0 {}
        probed.wait_until_steady(Duration::from_millis(200)).unwrap();
        let report = probed.finish().unwrap();
        let [reset] = report.resets.as_slice() else { panic!("{report:?}") };
        assert_eq!((reset.owner.as_deref(), reset.backend.as_str()), (Some("node-1"), "node-3"), "{report:?}");
        assert_eq!(reset.unavoidable, crashes, "{report:?}");
        point_client_at(&lab, VIP, "node-1");
    }
}

/// As after a move of the address from `node-1` and back: its conntrack still leads to an endpoint that is long gone.
#[test]
fn source_ports_that_are_used_again_meet_no_leftover_of_their_former_connections() {
    let Some(lab) = lab(1) else { return };
    assign(&lab, VIP);
    point_client_at(&lab, VIP, "node-1");
    lab.wait_for("it answers", |lab| ask(lab).ok()).unwrap();
    let client = lab.layout().hosts().iter().find(|host| host.name == "client").unwrap().addresses[0].to_string();
    let states = ["ESTABLISHED", "ESTABLISHED", "SYN_SENT", "SYN_RECV", "FIN_WAIT", "CLOSE_WAIT", "LAST_ACK"];
    for (port, state) in (1024..).zip(states) {
        let port = port.to_string();
        let flow = ["-s", &client, "-d", VIP, "--sport", &port, "--dport", "80", "--dst-nat", "10.10.9.9"];
        let state = ["--state", state, "--timeout", "1000"];
        run(&lab, "node-1", &[&["conntrack", "-I", "-p", "tcp"], &flow[..], &state].concat()).unwrap();
    }
    run(&lab, "client", &["sh", "-c", "printf 60976 > /run/lab/client-ports"]).unwrap();
    let target: std::net::SocketAddr = format!("{VIP}:80").parse().unwrap();
    let options = ProbeOptions { duration: Duration::from_millis(200), ..ProbeOptions::new(target) };
    let report = lab.probe(&options).unwrap().wait().unwrap();
    assert_eq!((report.failures, report.kept), (0, 1), "{report:?}");
}

/// Each attempt that got no answer stays in conntrack for two minutes, and still leads to the dead endpoint.
#[test]
fn flows_meet_no_leftover_of_the_failed_attempts_of_a_probe() {
    let Some(lab) = lab(2) else { return };
    assign(&lab, VIP);
    lab.endpoints_on(&["node-2"]).unwrap();
    point_client_at(&lab, VIP, "node-1");
    lab.wait_for("it answers", |lab| ask(lab).ok()).unwrap();

    lab.kill("node-2").unwrap();
    let target: std::net::SocketAddr = format!("{VIP}:80").parse().unwrap();
    let options = ProbeOptions { duration: Duration::from_secs(1), ..ProbeOptions::new(target) };
    let report = lab.probe(&options).unwrap().wait().unwrap();
    assert!(report.successes == 0 && report.failures > 0, "{report:?}");

    lab.endpoints_on(&["node-1"]).unwrap();
    lab.wait_for("it answers again", |lab| ask(lab).ok()).unwrap();
    // After 32,000 attempts, the ports of a lab's probes reach the range from which the kernel chooses.
    run(&lab, "client", &["sysctl", "net.ipv4.ip_local_port_range=1024 1033"]).unwrap();

    let mut flows = lab.flows().unwrap();
    flows.open(&[target], &[Traffic::Idle; 5]).unwrap();
    let opened = flows.check().unwrap();
    assert_eq!(opened.iter().filter(|flow| flow.works()).count(), 5, "{opened:?}");
}

/// No machine keeps up with this interval, just as a busy one does not with the usual one.
#[test]
fn a_probe_that_is_behind_its_schedule_piles_up_no_attempts() {
    let Some(lab) = lab(1) else { return };
    run(&lab, "client", &["ping", "-c", "1", "10.10.0.11"]).unwrap();

    // A closed port ends each attempt at once, so only attempts that wait for the probe itself hold a file.
    let script = "ulimit -n 100; lab probe-here 10.10.0.11:1 --every 20us --for 1s";
    let output = lab.exec("switch", &["sh", "-c", script]).unwrap();
    assert!(String::from_utf8_lossy(&output.stdout).contains("connection refused"), "{output:?}");
}
