//! Large tables of routers into the kernels of two nodes: by the speaker on one, by BIRD on the other.

use std::fmt::Write as _;
use std::io::Write as _;
use std::net::Ipv4Addr;
use std::ops::Range;
use std::process::Stdio;
use std::time::{Duration, Instant};

use super::memory::usage;
use crate::clock;
use crate::error::{Error, system};
use crate::lab::Lab;
use crate::layout::{Family, RouteMode, Router, router_asn};
use crate::options::{Options, default_values};
use crate::report::{Report, mebibytes, seconds};
use crate::table::{Table, grouped};
use crate::usage::{Usage, by_argument};

const ROUTES: u32 = 100_000;
const FULL_TABLE: u32 = 1_000_000;
const DEADLINE: Duration = Duration::from_secs(300);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Time after which the speaker has returned what it needed while it read the table.
const REST: Duration = Duration::from_secs(12);

/// The node of ferrolb, and the node of BIRD.
const NODES: [&str; 2] = ["node-1", "node-2"];

/// Measures and prints.
pub(super) fn measure(report: &mut Report) -> Result<(), Error> {
    report.step(&format!("{ROUTES} routes of a router in the kernel: ferrolb on one node, BIRD on another"))?;
    let mut table = Table::new(["Step", "Measurement", "ferrolb", "BIRD"]);
    let lab = start(1)?;
    add_memory(&mut table, "Start without routes", &lab)?;

    let step = format!("Install {} routes", grouped(ROUTES));
    change(&mut table, &step, &lab, 0..ROUTES)?;
    clock::pause(REST);
    add_memory(&mut table, &step, &lab)?;

    change(&mut table, "Replace a tenth of the routes", &lab, ROUTES / 10..ROUTES / 10 + ROUTES)?;
    restart(&mut table, &lab)?;
    change(&mut table, "Withdraw all routes", &lab, 0..0)?;
    lab.down()?;

    let step = format!("Install {} routes from two routers", grouped(FULL_TABLE));
    report.step(&step)?;
    let lab = start(2)?;
    change(&mut table, &step, &lab, 0..FULL_TABLE)?;
    both(clock::now(), |node| Some(number(&lab, node, "ip route | grep -c nexthop")? == 2 * FULL_TABLE))?;
    clock::pause(REST);
    add_memory(&mut table, &step, &lab)?;

    table.print("kernel")?;
    lab.down()
}

/// A lab in which both nodes have a session with so many routers.
fn start(routers: usize) -> Result<Lab, Error> {
    let routes = Some(RouteMode::HostGw);
    let mut values = default_values(Family::Ipv4, &[], routes);
    let options = Options { nodes: 2, routers: vec![Router::Bird; routers], routes, ..Options::default() };
    let speaker_flags = vec!["--port=9120".to_owned()];
    let lab = Lab::up(Options { values: Some(values.clone()), speaker_flags, ..options })?;
    lab.stop("node-2")?;
    advertise(&lab, 0..0)?;
    let mut bird = "router id 10.10.0.12;\nprotocol device {}\n\
                    protocol kernel { persist; graceful restart; merge paths on; ipv4 { export all; }; }\n"
        .to_owned();
    let mut names = Vec::new();
    values.push_str("bgpPeers:\n");
    for router in lab.layout().routers() {
        let (name, asn) = (&router.name, router_asn(&router.name));
        let Some(address) = router.addresses.first() else { continue };
        writeln!(
            values,
            "- {{name: {name}, myASN: 64512, peerASN: {asn}, peerAddress: {address}, enableGracefulRestart: true}}"
        )
        .ok();
        writeln!(
            bird,
            "protocol bgp {{ local as 64512; neighbor {address} as {asn}; connect delay time 1; graceful restart; \
             ipv4 {{ import all; export none; }}; }}"
        )
        .ok();
        names.push(name);
    }
    writeln!(
        values,
        "bgpPeerOptions: [{{name: all, peers: {names:?}, allowedPrefixes: [100.64.0.0/10], maximumPrefixes: 2000000}}]"
    )
    .ok();
    lab.apply("values.yaml", &values)?;
    write(&lab, "/run/lab/bench.conf", &bird)?;
    start_bird(&lab, "")?;
    both(clock::now(), |node| {
        let sessions =
            if node == "node-1" { lab.ferrolb(node, &["bgp", "summary"]) } else { birdc(&lab, "show protocols") };
        Some(sessions.ok()?.matches("Established").count() == routers)
    })?;
    Ok(lab)
}

/// Control socket of the node's BIRD, by which its process is found.
fn control() -> String {
    format!("/run/lab/bench-{}.ctl", std::process::id())
}

fn start_bird(lab: &Lab, flags: &str) -> Result<(), Error> {
    // As a daemon, BIRD would have a session of its own, and so as much processor time as speaker and routers together (sched(7), autogroup).
    let bird = format!("bird -f {flags} -c /run/lab/bench.conf -s {} -P /run/lab/bench.pid", control());
    shell(lab, "node-2", &format!("{bird} </dev/null >/dev/null 2>&1 &")).map(drop)
}

fn birdc(lab: &Lab, command: &str) -> Result<String, Error> {
    shell(lab, "node-2", &format!("birdc -s {} {command}", control()))
}

/// The address of a route. An odd factor scatters the numbers over 100.64.0.0/10, each to an address of its own.
fn address(number: u32) -> Ipv4Addr {
    Ipv4Addr::from_bits(Ipv4Addr::new(100, 64, 0, 0).to_bits() + number.wrapping_mul(2_654_435_761) % (1 << 22))
}

/// Makes all routers advertise these routes, and no others. Returns when they began.
fn advertise(lab: &Lab, routes: Range<u32>) -> Result<Instant, Error> {
    let mut statics = String::new();
    for number in routes {
        writeln!(statics, "route {}/32 blackhole;", address(number)).ok();
    }
    for (id, router) in (1..).zip(lab.layout().routers()) {
        let mut text = format!("router id {id};\nprotocol device {{}}\nprotocol static {{ ipv4;\n{statics}}}\n");
        for node in [11, 12] {
            writeln!(
                text,
                "protocol bgp {{ local as {}; neighbor 10.10.0.{node} as 64512; passive; graceful restart; \
                 ipv4 {{ import none; export all; }}; }}",
                router_asn(&router.name)
            )
            .ok();
        }
        write(lab, &format!("/run/lab/{}/bird.conf", router.name), &text)?;
    }
    let began = clock::now();
    for router in lab.layout().routers() {
        let command = format!("birdc -s /run/lab/{}/bird.ctl configure", router.name);
        let reads = |lab: &Lab| shell(lab, &router.name, &command).ok()?.contains("Reconfigur").then_some(());
        lab.wait_for("the router reads its configuration", reads)?;
    }
    Ok(began)
}

/// Changes the routes of the routers, and records how long it takes until each kernel has them.
fn change(table: &mut Table<4>, step: &str, lab: &Lab, routes: Range<u32>) -> Result<(), Error> {
    const COUNT: &str = "awk '/^Main/ { main = 1 } main && /Prefixes/ { print $2; exit }' /proc/net/fib_triestat";
    let before = used(lab)?;
    let began = advertise(lab, routes.clone())?;
    let (count, last) = (routes.end - routes.start, address(routes.end.saturating_sub(1)));
    let took = both(began, |node| {
        let has_last = !shell(lab, node, &format!("ip route get fibmatch {last} | grep ^100")).ok()?.is_empty();
        // Beside them there are only those of the lab.
        Some(has_last == (count > 0) && (count..count + 50).contains(&number(lab, node, COUNT)?))
    })?;
    let after = used(lab)?;

    let cpu = [after[0].cpu.saturating_sub(before[0].cpu), after[1].cpu.saturating_sub(before[1].cpu)];
    add_row(table, step, "Time", took.map(seconds));
    add_row(table, step, "CPU time", cpu.map(seconds));
    Ok(())
}

/// Restarts both daemons, and records how long it takes until no route is stale, and how many were removed meanwhile.
fn restart(table: &mut Table<4>, lab: &Lab) -> Result<(), Error> {
    for node in NODES {
        shell(
            lab,
            node,
            &format!("ip monitor route >/run/lab/{node}.monitor 2>&1 </dev/null & echo $! >/run/lab/{node}.pid"),
        )?;
    }
    shell(lab, "node-2", "kill -9 $(cat /run/lab/bench.pid)")?;
    lab.stop("node-1")?;
    lab.wait_for("BIRD has ended", |_| by_argument(&control()).err())?;
    let began = clock::now();
    start_bird(lab, "-R")?;
    lab.start("node-1")?;
    let took = both(began, |node| {
        if node == "node-2" {
            let status = birdc(lab, "show status").ok()?;
            return Some(status.contains("up and running") && !status.contains("recovery"));
        }
        let metric = r#"curl -s 127.0.0.1:9120/metrics | awk '/^ferrolb_kernel_routes.*"installed"/ { print $2 }'"#;
        Some(number(lab, node, metric)? >= ROUTES)
    })?;
    add_row(table, "Restart", "Time", took.map(seconds));
    add_row(table, "Restart", "CPU time", used(lab)?.map(|usage| seconds(usage.cpu)));

    let mut removed = [String::new(), String::new()];
    for (node, count) in NODES.iter().zip(&mut removed) {
        let script = format!("kill $(cat /run/lab/{node}.pid); grep -c '^Deleted 100[.]' /run/lab/{node}.monitor");
        count.push_str(shell(lab, node, &script)?.trim());
    }
    add_row(table, "Restart", "Routes removed", removed);
    Ok(())
}

/// How long after `began` a condition holds on each node.
fn both(began: Instant, holds: impl Fn(&str) -> Option<bool>) -> Result<[Duration; 2], Error> {
    let mut took = [None; 2];
    clock::until("both nodes are done", DEADLINE, POLL_INTERVAL, || {
        for (node, took) in NODES.iter().zip(&mut took).filter(|(_, took)| took.is_none()) {
            *took = (holds(node) == Some(true)).then(|| began.elapsed());
        }
        let [one, other] = took;
        Some([one?, other?])
    })
}

fn used(lab: &Lab) -> Result<[Usage; 2], Error> {
    Ok([usage(lab, "node-1")?, by_argument(&control())?])
}

fn add_memory(table: &mut Table<4>, step: &str, lab: &Lab) -> Result<(), Error> {
    let used = used(lab)?;
    add_row(table, step, "Resident memory", used.map(|usage| mebibytes(usage.resident)));
    add_row(table, step, "Peak memory", used.map(|usage| mebibytes(usage.peak)));
    Ok(())
}

fn add_row(table: &mut Table<4>, step: &str, measurement: &str, [ferrolb, bird]: [String; 2]) {
    table.row([step, measurement, &ferrolb, &bird]);
}

fn shell(lab: &Lab, place: &str, script: &str) -> Result<String, Error> {
    lab.exec(place, &["sh", "-c", script]).map(|output| String::from_utf8_lossy(&output.stdout).into_owned())
}

/// The number that a script prints.
fn number(lab: &Lab, place: &str, script: &str) -> Option<u32> {
    shell(lab, place, script).ok()?.trim().parse().ok()
}

fn write(lab: &Lab, file: &str, text: &str) -> Result<(), Error> {
    let mut command = lab.command("node-2", &["sh", "-c", &format!("cat > {file}")])?;
    let mut child = command.stdin(Stdio::piped()).spawn().map_err(system("write a file"))?;
    if let Some(mut stdin) = child.stdin.take() {
        stdin.write_all(text.as_bytes()).map_err(system("write a file"))?;
    }
    child.wait().map(drop).map_err(system("write a file"))
}
