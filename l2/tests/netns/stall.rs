//! A process that is stopped and resumed (`SIGSTOP`, `SIGCONT`) does not answer the requests that arrived meanwhile.

use std::io::{BufRead as _, BufReader, Lines, Write as _};
use std::net::{IpAddr, Ipv4Addr};
use std::process::{Child, ChildStdin, ChildStdout, Stdio};
use std::time::Duration;

use ferrolb_l2::driver::spawn;
use ferrolb_l2::{Announcement, Config, Interface, MacAddr};
use nix::sys::signal::{Signal, kill};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::Pid;

use crate::lab::{Host, Lab, eventually, run};

const VIP: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 100);

/// Less than the three seconds after which the client's kernel gives up asking, more than a busy machine delays a
/// thread for. If such a delay happens anyway, it is confirmed like the intended stall.
const TOLERANCE: Duration = Duration::from_secs(1);

/// Mark of the lines of the process under test, to tell them from those of the test harness.
const MARK: &str = "announcer:";

/// Environment variable that names the interface of the process under test.
const INTERFACE: &str = "FERROLB_TEST_INTERFACE";

/// The process under test: carries out a command per line, and answers each with its state.
#[test]
#[ignore = "the process that another test starts and stops"]
fn process_under_test() {
    let described = std::env::var(INTERFACE).expect("started by the other test");
    let (index, mac) = described.split_once(' ').expect("index and address");
    let (index, mac) = (index.parse().expect("an index"), mac.parse::<MacAddr>().expect("an address"));
    let config = Config { stall_tolerance: Some(TOLERANCE), ..Config::default() };
    let (handle, _claims) = spawn(config).expect("an announcer");
    handle.interfaces(vec![Interface { name: "eth0".into(), index, mac, up: true, ..Interface::default() }]);
    handle.announce(vec![Announcement::everywhere(VIP.into())]);
    let observed = handle.observed();
    for line in std::io::stdin().lines() {
        match line.expect("a line").as_str() {
            "confirm" => {
                let stalls = observed.borrow().stalls;
                handle.confirm(stalls);
            }
            // Like a caller that does not know of the stall.
            "announce" => handle.announce(vec![Announcement::everywhere(VIP.into())]),
            _ => {}
        }
        let observed = observed.borrow();
        let vip = observed.vips.get(&IpAddr::V4(VIP)).cloned().unwrap_or_default();
        println!("{MARK} {} {} {}", observed.stalls, observed.stalled, !vip.interfaces.is_empty());
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct State {
    stalls: u64,
    stalled: bool,
    announced: bool,
}

struct Process {
    child: Child,
    input: ChildStdin,
    output: Lines<BufReader<ChildStdout>>,
}

impl Process {
    fn start(host: &Host) -> Self {
        let this = std::env::current_exe().expect("this program");
        let mut child = host
            .command(this.to_str().expect("a path"))
            .args(["--exact", "stall::process_under_test", "--ignored", "--nocapture"])
            .env(INTERFACE, format!("{} {}", host.index(), host.mac))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("a process");
        let input = child.stdin.take().expect("piped");
        let output = BufReader::new(child.stdout.take().expect("piped")).lines();
        Self { child, input, output }
    }

    fn command(&mut self, command: &str) -> State {
        writeln!(self.input, "{command}").expect("it reads");
        let reply =
            self.output.find_map(|line| line.expect("text").split_once(MARK).map(|(_, reply)| reply.to_owned()));
        let reply = reply.expect("the process is running");
        let words: Vec<&str> = reply.split_whitespace().collect();
        let [stalls, stalled, announced] = words[..] else { panic!("{reply}") };
        State { stalls: stalls.parse().expect("a number"), stalled: stalled == "true", announced: announced == "true" }
    }

    fn signal(&self, signal: Signal) {
        let pid = Pid::from_raw(self.child.id().try_into().expect("a process id"));
        kill(pid, signal).expect("the process is running");
        // Threads run on until the signal is delivered.
        if signal == Signal::SIGSTOP {
            assert_eq!(waitpid(pid, Some(WaitPidFlag::WUNTRACED)), Ok(WaitStatus::Stopped(pid, signal)));
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if let Err(error) = self.child.kill().and_then(|()| self.child.wait().map(drop)) {
            eprintln!("the process under test could not be ended: {error}");
        }
    }
}

#[test]
fn process_that_was_stopped_answers_nothing_until_ownership_is_confirmed() {
    run(async {
        let mut lab = Lab::new();
        let host = lab.host("a", None);
        let client = lab.host("client", Some("192.0.2.3/24"));
        let mut process = Process::start(&host);
        eventually("announced", || process.command("confirm").announced).await;
        client.ask(&[VIP]);
        eventually("answered", || client.has_neighbour(VIP, host.mac)).await;

        let before = process.command("").stalls;
        process.signal(Signal::SIGSTOP);
        client.ip(&format!("neigh del {VIP} dev eth0"));
        client.ask(&[VIP]);
        eventually("no answer", || client.neighbour(VIP).contains("FAILED")).await;
        process.signal(Signal::SIGCONT);
        eventually("the stall is noticed", || process.command("").stalls > before).await;
        let state = process.command("announce");
        assert!(state.stalled && !state.announced, "{state:?}");
        // The requests that waited were discarded before the stall was published: an answer would be here.
        assert!(!client.has_neighbour(VIP, host.mac));

        // A request after the stall is not answered either.
        client.ip(&format!("neigh del {VIP} dev eth0"));
        client.ask(&[VIP]);
        eventually("no answer yet", || client.neighbour(VIP).contains("FAILED")).await;
        let state = process.command("");
        assert!(state.stalled && !state.announced, "{state:?}");

        eventually("announced again", || process.command("confirm").announced).await;
        client.ip(&format!("neigh del {VIP} dev eth0"));
        client.ask(&[VIP]);
        eventually("answered again", || client.has_neighbour(VIP, host.mac)).await;
    });
}

#[test]
fn announcer_that_is_silenced_answers_nothing_until_ownership_is_confirmed() {
    run(async {
        let mut lab = Lab::new();
        let host = lab.host("a", None);
        let client = lab.host("client", Some("192.0.2.3/24"));
        let announcer = host.announcer();
        announcer.announce(&[VIP]).await;
        client.ask(&[VIP]);
        eventually("answered", || client.has_neighbour(VIP, host.mac)).await;

        announcer.handle.silencer()();
        let stalls = announcer.observe("silent", |observed| observed.stalled).await.stalls;
        assert_eq!(stalls, 1);
        client.ip(&format!("neigh del {VIP} dev eth0"));
        client.ask(&[VIP]);
        eventually("no answer", || client.neighbour(VIP).contains("FAILED")).await;

        announcer.handle.confirm(stalls);
        announcer.observe("announced again", |observed| !observed.stalled).await;
        client.ask(&[VIP]);
        eventually("answered again", || client.has_neighbour(VIP, host.mac)).await;
    });
}
