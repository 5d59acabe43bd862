//! What each failure of a node costs: the time for which new connections fail, and whether the product names the cause.
//!
//! One client probes a layer 2 address and a BGP address during the same failure. Every node has a pod.

mod diagnosis;
mod failure;
mod routed;

use std::collections::BTreeMap;
use std::fs;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use clap::builder::PossibleValuesParser;
use jiff::Timestamp;

use self::failure::{Failure, ROWS};
use super::installation::{Installation, Product, install_metallb};
use super::{PACE, SERVICE};
use crate::clock;
use crate::cluster::{MetalLbMode, successful};
use crate::defect::Defect;
use crate::error::{Error, system};
use crate::lab::Probe;
use crate::probe::{ProbeOptions, ProbeReport};
use crate::report::{Report, millis, seconds};
use crate::table::Table;

/// Time without a failed connection that shows an outage to be over.
const QUIET: Duration = Duration::from_secs(3);
/// The longest run of a probe. Two probes of this length need all source ports.
const LONGEST: Duration = Duration::from_secs(150);
/// Size of a request that needs an MTU above 1400. It fits one segment, because a veth passes GSO packets of any size.
const LARGE_REQUEST: u16 = 1420;
const SMALL_REQUEST: u16 = 64;
/// The Services in layer 2 and with BGP.
const SERVICES: [&str; 2] = [SERVICE, "routed"];
/// Pods serve for this long after their deletion, as with a `preStop` hook. Otherwise the pod would cause failures of its own.
const GRACE_PERIOD: &str = r#"{"spec": {"template": {"spec": {"terminationGracePeriodSeconds": 3}}}}"#;

/// The flags of the part `failures`.
#[derive(Debug, clap::Args)]
pub(super) struct FailureOptions {
    /// Rows of the part failures, separated by semicolons; default: all.
    #[arg(long, value_delimiter = ';', value_parser = PossibleValuesParser::new(ROWS.map(|(_, label)| label)))]
    rows: Vec<String>,
    /// Duration of each fault in the part failures.
    #[arg(long, value_name = "SECONDS", default_value_t = 60, value_parser = clap::value_parser!(u64).range(5..=120))]
    cut_off: u64,
    /// Use BFD in all rows of the part failures.
    #[arg(long, conflicts_with = "metallb")]
    bfd: bool,
    /// Folder that gets the speakers' logs of each row of the part failures.
    #[arg(long, value_name = "FOLDER")]
    logs: Option<PathBuf>,
}

impl FailureOptions {
    /// The selected rows for a cluster with or without Flannel.
    fn rows(&self, has_flannel: bool) -> impl Iterator<Item = (Failure, &'static str)> {
        let selected =
            ROWS.into_iter().filter(|(_, label)| self.rows.is_empty() || self.rows.iter().any(|row| row == label));
        selected.filter(move |(failure, _)| failure.needs_flannel() == has_flannel)
    }

    pub(super) fn needs_flannel(&self) -> bool {
        self.rows(true).next().is_some()
    }
}

/// The cells of the table by row and product: layer 2, BGP, and whether the cause was named.
#[derive(Debug, Default)]
pub(super) struct Costs(BTreeMap<(&'static str, Product), [String; 3]>);

impl Costs {
    /// Measures the rows for one product.
    pub(super) fn measure(
        &mut self,
        report: &mut Report,
        installation: &Installation<'_>,
        options: &FailureOptions,
        has_flannel: bool,
    ) -> Result<(), Error> {
        let cluster = installation.cluster;
        let manifests = routed::manifests(installation) + &udp_service(installation.address);
        cluster.kubectl(&["annotate", "service", SERVICE, "metallb.io/allow-shared-ip=bench", "--overwrite"])?;
        cluster.apply(&manifests)?;
        cluster.kubectl(&["patch", "daemonset", SERVICE, "--patch", GRACE_PERIOD])?;
        cluster.kubectl(&["rollout", "status", "daemonset", SERVICE, "--timeout=2m"])?;
        installation.serve_from(&installation.nodes)?;
        routed::wait_for_paths(installation)?;

        for (failure, label) in options.rows(has_flannel) {
            if failure == Failure::CrashBehindIngress {
                cluster.add_ingress(&SERVICES, installation.product == Product::Ferrolb)?;
                // The node that crashes must have one.
                cluster.kubectl(&[
                    "scale",
                    "deployment",
                    "traefik",
                    &format!("--replicas={}", installation.nodes.len()),
                ])?;
                cluster.wait_for_ingress()?;
                installation.wait_for_rollout()?;
                routed::wait_for_paths(installation)?;
            }
            if options.bfd || failure == Failure::CrashWithBfd {
                // MetalLB has BFD only with FRR. This row is the last one.
                if installation.product == Product::MetalLb {
                    install_metallb(cluster, MetalLbMode::FrrK8s)?;
                }
                routed::enable_bfd(installation)?;
            }

            let title = format!("{}, {label}", installation.product.name());
            report.step(&title)?;
            let cells = measure_row(report, installation, failure, &title, options)?;
            report.say(&cells.join(" | "))?;
            self.0.insert((label, installation.product), cells);
            if failure == Failure::CrashBehindIngress {
                cluster.remove_ingress(&SERVICES)?;
            }
        }
        cluster.kubectl_with(&["delete", "--filename=-"], &manifests).map(drop)
    }

    pub(super) fn print(&self) -> Result<(), Error> {
        let mut table = Table::new([
            "Failure",
            "Layer 2: ferrolb",
            "Layer 2: MetalLB",
            "BGP: ferrolb",
            "BGP: MetalLB",
            "Cause named: ferrolb",
            "Cause named: MetalLB",
        ]);
        let missing = ["not measured"; 3].map(str::to_owned);
        for (_, label) in ROWS {
            let Some(ferrolb) = self.0.get(&(label, Product::Ferrolb)) else { continue };
            let metallb = self.0.get(&(label, Product::MetalLb)).unwrap_or(&missing);
            table.row([label, &ferrolb[0], &metallb[0], &ferrolb[1], &metallb[1], &ferrolb[2], &metallb[2]]);
        }
        table.print("failures")
    }
}

/// A Service that adds UDP ports to the layer 2 address. They must not slow down its TCP clients.
fn udp_service(address: IpAddr) -> String {
    format!(
        "---
apiVersion: v1
kind: Service
metadata: {{name: udp, annotations: {{metallb.io/allow-shared-ip: bench, metallb.io/loadBalancerIPs: {address}}}}}
spec:
  type: LoadBalancer
  selector: {{app: {SERVICE}}}
  ports: [{{name: quic, protocol: UDP, port: 443}}, {{name: dns, protocol: UDP, port: 53}}]
"
    )
}

/// Lets the owner of the layer 2 address fail, repairs it, and returns the cells.
fn measure_row(
    report: &Report,
    installation: &Installation<'_>,
    failure: Failure,
    title: &str,
    options: &FailureOptions,
) -> Result<[String; 3], Error> {
    let cluster = installation.cluster;
    let node = installation.owner()?;
    let [in_layer_2, in_bgp] = cluster.wait_for("no connection fails", |_| start_probes(installation, failure))?;

    let began = Timestamp::now();
    let observe = || -> Result<[ProbeReport; 2], Error> {
        failure.inject(installation, &node)?;
        if failure.ends_by_itself() {
            routed::wait_for_paths(installation)?;
            clock::pause(QUIET * 3);
        } else if failure == Failure::RouterReboot {
            // The probes have already run for a minute.
            clock::pause(Duration::from_secs(options.cut_off).min(LONGEST / 2));
        } else {
            clock::pause(Duration::from_secs(options.cut_off));
        }
        Probe::finish_both(in_layer_2, in_bgp)
    };
    let probed =
        if failure == Failure::CrashWithoutApiServer { cluster.without_api_server(observe)?? } else { observe()? };
    let ended = Timestamp::now();

    for seen in &probed {
        let pause = millis(seen.longest_pause);
        report.say(&format!(
            "{node}, {}: {:?} of {} (pause {pause})",
            seen.target, seen.failures_by_kind, seen.attempts
        ))?;
        if seen.ran_for >= LONGEST {
            return Err(Error::TimedOut { what: title.to_owned(), after: LONGEST });
        }
    }

    cluster.heal(&node)?;
    let logs = installation.speaker_logs()?;
    let lines = diagnosis::between(&logs, began, ended);
    if let Some(folder) = &options.logs {
        let path = folder.join(format!("{title}.log"));
        fs::create_dir_all(folder).map_err(system(format!("make {}", folder.display())))?;
        fs::write(&path, lines.join("\n")).map_err(system(format!("write {}", path.display())))?;
    }
    reset(installation, &node)?;

    let [in_layer_2, in_bgp] = probed.each_ref().map(cell);
    Ok([in_layer_2, in_bgp, diagnosis::cell(failure, &node, &lines).to_owned()])
}

/// Probes of both addresses that have run for [`QUIET`] without a failed connection.
fn start_probes(installation: &Installation<'_>, failure: Failure) -> Option<[Probe; 2]> {
    let request_bytes = if failure == Failure::CrashBehindIngress {
        Some(SMALL_REQUEST)
    } else {
        (failure == Failure::Defect(Defect::Mtu)).then_some(LARGE_REQUEST)
    };
    let start = |address: IpAddr| {
        let options =
            ProbeOptions { duration: LONGEST, every: PACE, request_bytes, ..ProbeOptions::new((address, 80)) };
        installation.cluster.lab().probe(&options).ok()
    };

    let probes = [start(installation.address)?, start(routed::ADDRESS)?];
    clock::pause(QUIET);
    for probe in &probes {
        let progress = probe.progress().ok()?;
        if progress.failures > 0 || progress.successes == 0 {
            return None;
        }
    }
    Some(probes)
}

/// Removes what a failure has left, so that the rows do not depend on their order.
fn reset(installation: &Installation<'_>, node: &str) -> Result<(), Error> {
    // A new speaker has no back-off.
    routed::clear_session(installation, node)?;
    installation.replace_speaker(node)?;
    installation.restore(node)?;

    // The next probes use the source ports of unanswered connections again. A neighbour entry for an earlier owner would lead
    // around the next fault.
    let script = format!("conntrack --delete --proto=tcp --dport=80; ip neighbour flush to {}", installation.address);
    for host in installation.nodes.iter().map(String::as_str).chain(["client"]) {
        successful("sh", &[&script], &installation.cluster.lab().exec(host, &["sh", "-c", &script])?)?;
    }
    routed::wait_for_paths(installation)
}

/// The time for which connections failed, and the share of connections that failed in that time.
fn cell(seen: &ProbeReport) -> String {
    let Some(failing) = seen.failing else { return "0 s".to_owned() };
    let lost = PACE * u32::try_from(seen.failures).unwrap_or(u32::MAX);
    let time = seen.outages.max(lost);
    let share = lost.div_duration_f64(time) * 100.0;

    if failing.to + QUIET > seen.ran_for {
        format!("{:.0} s, did not recover ({share:.0} %)", time.as_secs_f64())
    } else {
        format!("{} ({share:.0} %)", seconds(time))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::probe::tally::Tally;

    /// The cell of a minute in which the connections failed that began at these milliseconds.
    fn cell_of(failed: impl IntoIterator<Item = u64>) -> String {
        let began = clock::now();
        let mut tally = Tally::new(began);
        for at in failed {
            tally.failure("timeout".to_owned(), began + Duration::from_millis(at));
        }
        cell(&tally.report((routed::ADDRESS, 80).into(), began + Duration::from_secs(60)))
    }

    #[test]
    fn only_a_run_without_any_failure_costs_nothing() {
        assert_eq!(cell_of([]), "0 s");
        assert_eq!(cell_of([1_000, 30_000]), "0.01 s (100 %)");
    }

    #[test]
    fn the_time_between_two_outages_does_not_count() {
        assert_eq!(cell_of((0..=2_000).step_by(10).chain((40_000..=43_000).step_by(10))), "5.00 s (50 %)");
    }

    #[test]
    fn an_outage_without_an_end_is_cut_off() {
        assert_eq!(cell_of((0..60_000).step_by(15)), "60 s, did not recover (33 %)");
    }
}
