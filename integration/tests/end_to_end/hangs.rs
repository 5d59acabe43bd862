//! Tests of a speaker of which a part hangs: the reader of its log, its main loop, gossip, or ARP and NDP.

use std::collections::BTreeSet;
use std::io::{BufRead as _, BufReader, Write as _, pipe};
use std::net::IpAddr;
use std::process::{Child, Command, Stdio};

use ferrolb_lab::{Lab, Options};
use nix::sys::ptrace;
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::Pid;

use crate::common::{self, beside, client_is_served, lab_with, nodes, run, settled_owner, shell, up};
use crate::process::{end_of, says, speaker};

/// Port of /healthz on each node.
const HEALTH_PORT: u16 = 17472;
/// Environment variable with the ID of the thread to stop.
const THREAD: &str = "FERROLB_TEST_THREAD";

/// Waits until exactly one host answers the client for each address, and it is one of `candidates`.
fn one_answers(lab: &Lab, vips: &[IpAddr], candidates: &[String]) {
    lab.wait_for(&format!("one of {candidates:?} answers for each address"), |lab| {
        let answerers = lab.answerers("client", vips).unwrap();
        let one = |who: &BTreeSet<String>| who.len() == 1 && who.iter().all(|node| candidates.contains(node));
        (answerers.len() == vips.len() && answerers.values().all(one)).then_some(())
    })
    .unwrap();
}

/// Starts a command in `node`. Returns the process, and the id that it has in the lab.
fn start(lab: &Lab, node: &str, command: &[&str], adapt: impl FnOnce(&mut Command)) -> (Child, String) {
    let script = ["sh", "-c", "echo $$; exec \"$@\"", "sh"];
    let mut process = lab.command(node, &[&script, command].concat()).unwrap();
    adapt(process.stdout(Stdio::piped()));
    let mut child = process.spawn().unwrap();
    let mut pid = String::new();
    BufReader::new(child.stdout.as_mut().unwrap()).read_line(&mut pid).unwrap();
    (child, pid.trim().to_owned())
}

#[test]
fn a_speaker_whose_log_is_not_read_hands_its_addresses_over_and_ends() {
    let Some((lab, _)) = lab_with(Options { services: 5, ..Options::default() }) else { return };
    let vips = lab.wait_for("every service has an address", |lab| {
        let vips: Vec<IpAddr> =
            lab.state().unwrap().services.into_iter().flat_map(|service| service.addresses).collect();
        (vips.len() == 5).then_some(vips)
    });
    let (vips, node) = (vips.unwrap(), "node-1".to_owned());
    let others = beside(&lab, &node);
    let (_, pid) = speaker(&lab, &node);
    let (_, command) = run(&lab, &node, &["cat", &format!("/proc/{pid}/cmdline")]);
    // At debug level, the main loop writes lines in the middle of the hand-over.
    let command: Vec<&str> = command.split_terminator('\0').chain(["--log-level=debug"]).collect();
    lab.stop(&node).unwrap();
    let (unread, mut log) = pipe().unwrap();
    let stderr = log.try_clone().unwrap();
    let (mut speaker, pid) = start(&lab, &node, &command, |process| _ = process.stderr(stderr));

    for node in &others {
        lab.drain(node).unwrap();
    }
    one_answers(&lab, &vips, std::slice::from_ref(&node));
    // Fills the pipe and keeps it full until its reader is gone.
    let filling = std::thread::spawn(move || while log.write_all(&[b'\n'; 4096]).is_ok() {});
    lab.undrain(&others[0]).unwrap();
    lab.drain(&node).unwrap();
    one_answers(&lab, &vips, &others[..1]);
    client_is_served(&lab, vips[0]);

    assert_eq!(run(&lab, &node, &["kill", "-TERM", &pid]), (Some(0), String::new()));
    let status = lab.wait_for("the speaker ends", |_| speaker.try_wait().unwrap()).unwrap();
    assert!(status.success(), "{status}");
    drop(unread);
    filling.join().unwrap();
}

/// Stops a single thread of another process, until that process or this one ends.
#[test]
#[ignore = "the process that another test starts"]
fn thread_stopper() {
    let thread = Pid::from_raw(std::env::var(THREAD).unwrap().parse().unwrap());
    ptrace::seize(thread, ptrace::Options::empty()).unwrap();
    ptrace::interrupt(thread).unwrap();
    while !matches!(
        waitpid(thread, Some(WaitPidFlag::__WALL)),
        Ok(WaitStatus::Exited(..) | WaitStatus::Signaled(..)) | Err(_)
    ) {}
}

/// Stops the thread `name` of a process; `None`: its main thread. It goes on when the returned process is killed.
fn stop_thread(lab: &Lab, node: &str, pid: u32, name: Option<&str>) -> Child {
    let thread = name.map_or(pid.to_string(), |name| {
        let find = format!("grep -lx {name} /proc/{pid}/task/*/comm | cut -d/ -f5");
        run(lab, node, &["sh", "-c", &find]).1.trim().to_owned()
    });
    let this = std::env::current_exe().unwrap().display().to_string();
    let variable = format!("{THREAD}={thread}");
    let command = ["env", &variable, &this, "--exact", "hangs::thread_stopper", "--ignored"];
    let (stopper, _) = start(lab, node, &command, |_| {});
    lab.wait_for("the thread is stopped", |lab| {
        let (_, status) = run(lab, node, &["cat", &format!("/proc/{pid}/task/{thread}/status")]);
        status.contains("State:\tt").then_some(())
    })
    .unwrap();
    stopper
}

fn health(lab: &Lab, node: &str) -> String {
    run(lab, node, &["curl", "--silent", "--max-time", "2", &format!("http://127.0.0.1:{HEALTH_PORT}/healthz")]).1
}

fn lab_with_health_port() -> Option<(Lab, IpAddr)> {
    let speaker_flags = vec![format!("--health-probe-port={HEALTH_PORT}")];
    lab_with(Options { speaker_flags, ..Options::default() })
}

#[test]
fn a_speaker_of_which_a_part_hangs_is_replaced_and_goes_on() {
    let Some((lab, vip)) = lab_with_health_port() else { return };
    for (thread, name) in [("gossip", "gossip"), ("l2", "ARP and NDP")] {
        let owner = settled_owner(&lab, vip);
        assert_eq!(health(&lab, &owner), "ok\n");

        let mut stopper = stop_thread(&lab, &owner, speaker(&lab, &owner).1, Some(thread));
        one_answers(&lab, &[vip], &beside(&lab, &owner));
        lab.wait_for("health says so", |lab| (health(lab, &owner) == format!("hangs: {name}\n")).then_some(()))
            .unwrap();

        stopper.kill().unwrap();
        lab.wait_for("it goes on", |lab| (health(lab, &owner) == "ok\n").then_some(())).unwrap();
        stopper.wait().unwrap();
    }
    settled_owner(&lab, vip);
    client_is_served(&lab, vip);
}

#[test]
fn a_speaker_whose_main_loop_hangs_keeps_its_addresses_until_it_ends() {
    let Some((lab, vip)) = lab_with_health_port() else { return };
    lab.wait_for_members().unwrap();
    let owner = settled_owner(&lab, vip);
    let (process, pid) = speaker(&lab, &owner);
    let mut stopper = stop_thread(&lab, &owner, pid, None);

    // The health comes second: it shows that the process still lived when the client asked.
    let answerers = lab.wait_for("health says so", |lab| {
        let answerers = lab.answerers("client", &[vip]).unwrap();
        (health(lab, &owner) == "hangs: main loop\n").then_some(answerers)
    });
    assert_eq!(answerers.unwrap(), [(vip, BTreeSet::from([owner.clone()]))].into());

    assert_eq!(end_of(&lab, &process), "exit status: 1");
    assert_eq!(says(&lab, &owner, "an event loop hangs: ending the process"), 1);
    stopper.wait().unwrap();
    client_is_served(&lab, vip);
}

#[test]
fn the_api_servers_address_leaves_a_speaker_whose_main_loop_hangs() {
    let Some(lab) = up(Options { nodes: 2, no_daemons: true, ..Options::default() }) else { return };
    let vip = [10, 10, 52, 5].into();
    let speaker = format!("{} --source control-plane={vip} --gossip-key-file /run/lab/gossip.key", common::speaker());
    for node in nodes(&lab) {
        let flags = format!("--node-name {node} --admin-socket /run/lab/{node}.sock --health-probe-port {HEALTH_PORT}");
        shell(&lab, &node, &format!("setsid {speaker} {flags} >/dev/null 2>&1 & echo $! >/run/lab/{node}.pid"));
    }
    lab.wait_for_members().unwrap();
    let owner = lab.wait_for("the address is announced", |lab| lab.owner(vip).unwrap()).unwrap();
    let pid = shell(&lab, &owner, &format!("cat /run/lab/{owner}.pid")).trim().parse().unwrap();

    let mut stopper = stop_thread(&lab, &owner, pid, None);
    one_answers(&lab, &[vip], &beside(&lab, &owner));

    // The address has not moved because the process ended.
    stopper.kill().unwrap();
    lab.wait_for("it goes on", |lab| (health(lab, &owner) == "ok\n").then_some(())).unwrap();
    stopper.wait().unwrap();
}
