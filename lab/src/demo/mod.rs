//! `lab demo`: from values to a client that reaches the address, through the owner's crash and return.

mod checks;
pub(crate) mod cluster;
mod connections;
mod control_plane;
mod pods;
mod routers;

use std::fs;
use std::net::IpAddr;
use std::process::Command;
use std::time::Duration;

use crate::error::{Error, system};
use crate::lab::Lab;
use crate::layout::{Family, RouteMode, Router};
use crate::options::{Api, Options, default_values};
use crate::probe::{ProbeOptions, ProbeReport};
use crate::report::{Report, millis};
use crate::requirements::{missing_requirements, missing_routers};

/// The demo's Service.
const WEB: &str = "default/web";
/// The longest acceptable gap at a crash.
const LONGEST_GAP: Duration = Duration::from_secs(1);
/// Time for which connections must have succeeded before the next fault.
const STEADY: Duration = Duration::from_millis(500);
/// Connections still open when an outage is over need this long to be counted as lost.
const COUNTED: Duration = Duration::from_millis(1500);
/// Maximum duration of a probe, longer than any step of the demo.
const PROBE: Duration = Duration::from_secs(60);

/// A second Service, which is created later.
const SHOP: &str = "\
apiVersion: v1
kind: Service
metadata: {name: shop, namespace: default}
spec: {type: LoadBalancer, clusterIP: 10.96.0.11, ports: [{port: 80}]}
";

/// Runs the demo; returns whether all checks passed.
pub(crate) fn demo(api: Api) -> Result<bool, Error> {
    if let Some(missing) = missing_requirements().pop() {
        return Err(missing.into());
    }

    let mut report = Report::new();
    report.step("What the operator writes")?;
    let mut routers = vec![Router::Frr, Router::Bird];
    let missing = missing_routers(&routers);
    routers.retain(|router| missing_routers(&[*router]).is_empty());
    let values = default_values(Family::default(), &routers, Some(RouteMode::Mesh));
    show_configuration(&mut report, &values, api)?;

    report.step("Three nodes, a client and a gateway come up, with real ferrolb processes on them")?;
    let lab = Lab::up(Options { api, routers: routers.clone(), routes: Some(RouteMode::Mesh), ..Options::default() })?;
    let vip = lab.wait_for_address(WEB)?;
    let expected: IpAddr = [10, 10, 52, 0].into();
    report.check("the service has the pool's first address", vip.to_string(), vip == expected)?;

    report.step("One node owns the address, and can say why")?;
    let first = lab.wait_for_owner(vip)?;
    report.say(&format!("$ ferrolb explain {WEB}        (asked on node-1)"))?;
    report.quote(&lab.ferrolb("node-1", &["explain", WEB])?)?;

    report.step("The client on the LAN reaches it")?;
    pods::wait_for_routes(&lab)?;
    reach(&mut report, &lab, vip, &first)?;

    report.step(&format!("{first}, the owner, crashes: link down, every process killed"))?;
    if let Some(missing) = crate::missing_rewriting() {
        report.say(&format!("Its pod is removed first: {missing}"))?;
        report.say("For that reason too, the speakers run with --move-after=0, and do not await it for 5 s.")?;
        lab.endpoints_off(&first)?;
    } else {
        report.say("Every node has a pod of the Service, and the dead pod stays among the endpoints.")?;
    }
    crash(&mut report, &lab, vip, &first)?;

    let second = lab.wait_for_owner(vip)?;
    report.say(&format!("$ ferrolb explain {WEB}        (asked on {second})"))?;
    report.quote(&lab.ferrolb(&second, &["explain", WEB])?)?;
    let arp = client_sends_to(&lab, vip)?;
    report.check("another node owns the address", format!("{first} -> {second}"), second != first)?;
    report.check("the client's ARP entry points there", format!("{vip} is at {arp}"), arp == second)?;

    report.step(&format!("{first} comes back"))?;
    let probed = probe_during(&report, &lab, vip, |lab| {
        lab.heal(&first)?;
        lab.wait_for_members()
    })?;
    let stayed = lab.wait_for_owner(vip)?;
    let seen = format!("{stayed} keeps it, {}", probed.losses());
    report.check(
        "a return moves nothing and loses no new connection",
        seen,
        stayed == second && probed.failures == 0,
    )?;

    report.step(&format!("{second} leaves on purpose: SIGTERM to its speaker"))?;
    lab.endpoints_off(&second)?;
    let mut ended = String::new();
    let probed = probe_during(&report, &lab, vip, |lab| {
        let stopped = lab.stop(&second)?;
        ended = format!("{} after {}", stopped.status, millis(stopped.took));
        Ok(())
    })?;
    let third = lab.wait_for_owner(vip)?;
    let seen = format!("{second} -> {third}, {}", probed.losses());
    report.say(&format!("the speaker ended with {ended}"))?;
    report.check("a planned move loses no new connection", seen, probed.failures == 0 && third != second)?;

    report.step("The controller is killed and started again, and a second service asks")?;
    lab.start(&second)?;
    lab.restart_controller()?;
    lab.apply("shop.yaml", SHOP)?;
    let shop = lab.wait_for("the second service has an address", |lab| lab.service_address("default/shop").ok()?)?;
    let kept = lab.wait_for_address(WEB)?;
    let seen = format!("{WEB} has {kept}, default/shop got {shop}");
    report.check("what was promised is kept, the next one gets the next", seen, kept == vip && shop == next(vip))?;
    lab.wait_for_members()?;

    routers::demo(&mut report, &lab, &missing)?;
    pods::wait_for_routes(&lab)?;
    connections::demo(&mut report, &lab, vip)?;
    checks::demo(&mut report, &lab, vip)?;
    lab.apply("racks.yaml", pods::FOR_ROUTERS)?;
    pods::demo(&mut report, &lab, &pods::OF_THE_LAB)?;
    let all_held = report.summary()?;
    lab.down()?;
    Ok(all_held)
}

/// Crashes a node while the client connects.
fn crash(report: &mut Report, lab: &Lab, vip: IpAddr, node: &str) -> Result<(), Error> {
    report.say("A probe opens a new connection every 2 ms.")?;
    let probed = probe_during(report, lab, vip, |lab| lab.kill(node))?;
    let outage = probed.failing_for().max(probed.longest_gap());
    let seen = format!("{} ({})", millis(outage), probed.losses());
    report.check("the client is served again within a second", seen, outage < LONGEST_GAP).map(drop)
}

/// Shows what the operator writes: values, and where they are.
fn show_configuration(report: &mut Report, values: &str, api: Api) -> Result<(), Error> {
    report.quote(values)?;
    match api {
        Api::Directory => {
            report
                .say("and a Service `default/web` of type LoadBalancer, in a directory of manifests: no API server.")?;
        }
        Api::Kube => {
            report.say("$ ferrolb convert values.yaml")?;
            report.quote(&converted(values)?)?;
            report.say("and a Service `default/web` of type LoadBalancer, all of it applied to a real API server.")?;
        }
    }
    Ok(())
}

/// Output of `ferrolb convert` for these values.
fn converted(values: &str) -> Result<String, Error> {
    let program = crate::binaries::ferrolb()?;
    let folder = tempfile::tempdir().map_err(system("make a temporary folder"))?;
    let file = folder.path().join("values.yaml");
    fs::write(&file, values).map_err(system("write the values"))?;
    let output = Command::new(program).arg("convert").arg(&file).output().map_err(system("run `ferrolb convert`"))?;
    if !output.status.success() {
        let message = String::from_utf8_lossy(&output.stderr).trim().to_owned();
        return Err(Error::Command { command: "ferrolb convert values.yaml".to_owned(), message });
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// The address after `ip`.
fn next(ip: IpAddr) -> IpAddr {
    match ip {
        IpAddr::V4(ip) => IpAddr::V4((u32::from(ip) + 1).into()),
        IpAddr::V6(ip) => IpAddr::V6((u128::from(ip) + 1).into()),
    }
}

/// Fetches the address a few times from the client, and checks that its ARP entry points to the owner.
fn reach(report: &mut Report, lab: &Lab, vip: IpAddr, owner: &str) -> Result<(), Error> {
    let url = format!("http://{vip}");
    let mut answers = Vec::new();
    for _ in 0..6 {
        let output = lab.exec("client", &["curl", "--no-progress-meter", "--max-time", "5", &url])?;
        // Where nothing answers, curl says why.
        let text = if output.status.success() { output.stdout } else { output.stderr };
        answers.push(String::from_utf8_lossy(&text).trim().to_owned());
    }
    report.say(&format!("$ curl {url}        (six times, on the client)"))?;
    report.quote(&answers.join("\n"))?;
    let answered = answers.iter().filter(|answer| answer.starts_with("node-")).count();
    report.check(
        "backends on the nodes answer",
        format!("{answered} of {}", answers.len()),
        answered == answers.len(),
    )?;
    let neighbours = lab.exec("client", &["ip", "neigh", "show", &vip.to_string()])?;
    report.say("$ ip neigh show        (on the client)")?;
    report.quote(&String::from_utf8_lossy(&neighbours.stdout))?;
    let arp = client_sends_to(lab, vip)?;
    report.check("the client's ARP entry is the owner's", format!("{vip} is at {arp}"), arp == owner).map(drop)
}

/// The node that the client sends frames for `vip` to.
pub(super) fn client_sends_to(lab: &Lab, vip: IpAddr) -> Result<String, Error> {
    let mac = lab.client_arp(vip)?;
    let host = mac.and_then(|mac| lab.layout().by_mac(mac));
    Ok(host.map_or_else(|| "nobody".to_owned(), |host| host.name.clone()))
}

/// Probes during `fault` and until connections succeed again, with a live count.
pub(super) fn probe_during(
    report: &Report,
    lab: &Lab,
    vip: IpAddr,
    fault: impl FnOnce(&Lab) -> Result<(), Error>,
) -> Result<ProbeReport, Error> {
    let probe = lab.probe(&ProbeOptions { duration: PROBE, ..ProbeOptions::new((vip, 80)) })?;
    probe.wait_until_steady(STEADY)?;
    fault(lab)?;
    let mut well = None;
    loop {
        let now = probe.progress()?;
        let open = now.attempts.saturating_sub(now.successes);
        report.live(&format!(
            "{:>5} connections, {open:>4} unanswered, longest gap so far {}",
            now.attempts,
            millis(now.longest_gap)
        ))?;
        if now.silent > Duration::from_millis(100) {
            well = None;
        } else if now.at.saturating_sub(*well.get_or_insert(now.at)) > COUNTED {
            break;
        }
        if now.at + Duration::from_secs(5) > PROBE {
            break;
        }
    }
    report.end_live()?;
    let probed = probe.finish()?;
    report.say(&probed.connections().to_string())?;
    Ok(probed)
}
