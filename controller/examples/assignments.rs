//! The assignments of 10,000 Services: how long an update takes, and how much memory it all needs.
//!
//! `cargo run --release -p ferrolb-controller --example assignments`. Times are
//! those on the processor. The memory is what the process grows by.

mod common;

use std::error::Error;
use std::io::Write;
use std::sync::Arc;
use std::time::Duration;

use ferrolb_controller::Assignments;
use ferrolb_source::{Age, Cluster, ClusterIps, ObjectKey, Service};

use crate::common::{config, now};

const SERVICES: usize = 10_000;
const RUNS: u32 = 21;

fn cluster() -> Result<Cluster, Box<dyn Error>> {
    let mut cluster = Cluster::default();
    for n in 0..SERVICES {
        let object = serde_json::from_value(serde_json::json!({
            "metadata": {"labels": {"app": format!("app-{n}")}},
            "spec": {"type": "LoadBalancer", "clusterIP": "10.96.0.1", "ports": [{"port": 80}], "selector": {"app": "a"}},
        }))?;
        let age = Age::read_at(String::new(), n, 0);
        let service = Service::project(&object, age, ClusterIps::AsWritten);
        let key = ObjectKey::new(format!("namespace-{}", n % 100), format!("service-{n}"));
        cluster.services.insert(key, Arc::new(service));
    }
    Ok(cluster)
}

/// Writes all pending statuses and applies them to `cluster`.
fn write_all(assignments: &mut Assignments, cluster: &mut Cluster) {
    while let Some(write) = assignments.statuses.next_write() {
        assignments.statuses.written(&write);
        let status = &write.status;
        if let Some(service) = cluster.services.get_mut(&write.key).map(Arc::make_mut) {
            service.ingress.clone_from(&status.ips);
            service.ingress_has_more = false;
            if let Some(pool) = &status.pool {
                service.annotations.insert(ferrolb_api::annotations::ALLOCATED_FROM_POOL, &**pool);
            }
        }
    }
}

fn median(mut times: Vec<Duration>) -> Duration {
    times.sort_unstable();
    times.get(times.len() / 2).copied().unwrap_or_default()
}

fn memory() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).unwrap_or_default();
    line.trim().trim_end_matches(" kB").parse().unwrap_or(0)
}

fn main() -> Result<(), Box<dyn Error>> {
    let mut out = std::io::stdout().lock();
    writeln!(out, "\nassignments: {SERVICES} Services, time of one update")?;
    for (name, range) in [("IPv4 /8", "10.0.0.0/8"), ("IPv4 /24 (full)", "10.0.0.0/24")] {
        let config = config(range)?;
        let mut cluster = cluster()?;
        let (mut assignments, before) = (Assignments::new(None), memory());
        let timed = |assignments: &mut Assignments, cluster: &Cluster| {
            let (instant, began) = (tokio::time::Instant::now().into_std(), now());
            assignments.update(cluster, &config, instant);
            now().saturating_sub(began)
        };
        let first = timed(&mut assignments, &cluster);
        let grown = memory().saturating_sub(before);
        write_all(&mut assignments, &mut cluster);
        let echo = timed(&mut assignments, &cluster);
        let keys: Vec<ObjectKey> = cluster.services.keys().step_by(SERVICES / 20).cloned().collect();
        let (mut idle, mut label, mut gone) = (Vec::new(), Vec::new(), Vec::new());
        for key in keys.iter().take(usize::try_from(RUNS)?) {
            idle.push(timed(&mut assignments, &cluster));
            if let Some(service) = cluster.services.get_mut(key) {
                let mut changed = service.as_ref().clone();
                changed.labels.insert("changed", "yes");
                *service = Arc::new(changed);
            }
            label.push(timed(&mut assignments, &cluster));
            let removed = cluster.services.remove(key);
            gone.push(timed(&mut assignments, &cluster));
            write_all(&mut assignments, &mut cluster);
            cluster.services.extend(removed.map(|service| (key.clone(), service)));
            timed(&mut assignments, &cluster);
            write_all(&mut assignments, &mut cluster);
        }
        let mut again = Assignments::new(None);
        let restart = timed(&mut again, &cluster);
        writeln!(out, "  pool {name}")?;
        for (what, time) in [
            ("first, all pending", first),
            ("first, all held (restart)", restart),
            ("all statuses come back", echo),
            ("nothing changed", median(idle)),
            ("one changed", median(label)),
            ("one deleted", median(gone)),
        ] {
            writeln!(out, "{what:>28}{:>12.3} ms", time.as_secs_f64() * 1000.0)?;
        }
        writeln!(out, "{:>28}{grown:>12} kB", "memory, first update")?;
    }
    Ok(())
}
