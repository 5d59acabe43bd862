//! Sessions with real routers: each feature with each daemon of Debian, in network namespaces of their own.
//!
//! The result is the table of `docs/interop.md`. Skipped with a message without the rights to make namespaces or without the daemons.

#[cfg(test)]
mod cells;
#[cfg(test)]
mod daemon;
#[cfg(test)]
mod interfaces;
#[path = "../../../lab/tests/namespaces/mod.rs"]
mod namespaces;
#[cfg(test)]
mod net;
#[cfg(test)]
mod pairs;
#[path = "../../../lab/src/skip.rs"]
pub mod skip;
#[cfg(test)]
mod speaker;
#[cfg(test)]
mod table;

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use cells::{FEATURES, Feature};
use daemon::Kind;
use parking_lot::Mutex;
use skip::skip;
use table::Mark;

/// Cells that are tried at the same time. They mostly wait.
const CONCURRENCY: usize = 10;

/// Held by a test that needs much processor time, and by the one whose many routers would leave it too little.
static PROCESSOR: Mutex<()> = Mutex::new(());

#[test]
fn every_feature_works_with_every_router_that_has_it() {
    if !namespaces::are_permitted() {
        return;
    }
    let kinds: Vec<Kind> = Kind::ALL.into_iter().filter(|kind| can_run(*kind)).collect();
    let _processor = PROCESSOR.lock();
    let log = tracing_subscriber::fmt().with_env_filter(tracing_subscriber::EnvFilter::from_default_env());
    log.with_writer(std::io::stderr).try_init().ok();
    let chosen = std::env::var("CELLS").ok();
    let mut marks = BTreeMap::new();
    let mut todo = Vec::new();
    for feature in FEATURES {
        for &kind in &kinds {
            let cell = format!("{}/{}", kind.name().to_lowercase(), feature.key);
            if chosen.as_ref().is_some_and(|chosen| !chosen.split(',').any(|part| cell.contains(part))) {
                continue;
            }
            match (feature.cannot)(kind) {
                Some(why) => {
                    marks.insert((feature.key, kind), Mark::Cannot(why));
                }
                None => todo.push((feature, kind)),
            }
        }
    }
    // The slowest first, so that nothing is waited for at the end.
    todo.sort_by_key(|(feature, _)| std::cmp::Reverse(feature.slow));
    let (next, failures) = (AtomicUsize::new(0), Mutex::new(Vec::new()));
    thread::scope(|scope| {
        for _ in 0..CONCURRENCY {
            scope.spawn(|| {
                while let Some((feature, kind)) = todo.get(next.fetch_add(1, Ordering::Relaxed)) {
                    if let Err(error) = try_cell(feature, *kind) {
                        println!("{} with {}: {error}", feature.key, kind.name());
                        failures.lock().push(format!("{} with {}", feature.key, kind.name()));
                    }
                }
            });
        }
    });
    marks.extend(todo.iter().map(|(feature, kind)| ((feature.key, *kind), Mark::Works)));
    let failures = failures.into_inner();
    assert!(failures.is_empty(), "these do not work: {failures:#?}");
    let text = table::write(&marks);
    println!("{text}");
    if chosen.is_none() && kinds == Kind::ALL {
        table::compare(&text);
    }
}

#[test]
fn openbgpd_refuses_a_refresh_only_for_the_documented_reason() {
    if !namespaces::are_permitted() || !can_run(Kind::Openbgpd) {
        return;
    }
    cells::openbgpd_refuses_a_negotiated_refresh().unwrap_or_else(|error| panic!("{error}"));
}

fn try_cell(feature: &Feature, kind: Kind) -> Result<(), String> {
    let tried = catch_unwind(AssertUnwindSafe(|| (feature.run)(kind)));
    tried.unwrap_or_else(|panic| {
        let text = panic.downcast_ref::<String>().cloned();
        Err(text.or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned())).unwrap_or_default())
    })
}

/// Whether the daemon is installed and starts; otherwise its part of the test is skipped.
fn can_run(kind: Kind) -> bool {
    let flag = if kind == Kind::Openbgpd { "-V" } else { "--version" };
    match Command::new(kind.program()).arg(flag).output() {
        Ok(output) if output.status.success() => return true,
        // ExaBGP 4.2.21 does not start on Python 3.12 (Exa-Networks/exabgp#1177).
        Ok(output) => {
            let error = String::from_utf8_lossy(&output.stderr);
            let cause = error.lines().last().unwrap_or_default();
            skip(format!("{} does not start ({cause}): install another version", kind.name()));
        }
        Err(_) => skip(format!("{} is not installed: run `lab/setup.sh bgp`", kind.name())),
    }
    false
}
