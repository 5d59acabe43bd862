//! `lab churn`: a check that no address is ever assigned twice, lost or changed without cause.
//!
//! Clients create, edit and delete Services at a real API server while controllers, Lease holders and the API server are killed.
//! An observer with a watch of its own hands every version of every Service to a checker of invariants.
//!
//! ```text
//!   clients ──create, edit, delete──> API server <──status── two controllers
//!                                      │      ^                   ^
//!   observer <──watch── every version ─┘      └── killed ─────────┘
//! ```
//!
//! The seed determines the events but not their exact timing, so a run cannot be reproduced exactly.

mod checker;
#[cfg(test)]
mod checker_tests;
mod client;
mod controllers;
mod convergence;
mod faults;
mod observer;
mod pools;
mod service;
mod setup;
mod workload;

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use k8s_openapi::api::core::v1::Service;
use kube::Api;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::task::{JoinError, JoinSet};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

pub use self::checker::{Invariant, Statistics, Violation};
use self::client::Client;
pub use self::client::Operations;
use self::controllers::Controllers;
use self::faults::Fault;
pub use self::faults::Plan;
use self::observer::Observer;
use self::pools::SPLIT;
use crate::apiserver::ControlPlane;
use crate::error::{Error, refused};

/// Namespace of the configuration and of the Lease.
const NAMESPACE: &str = "ferrolb-system";
/// Namespace of the Services.
const SERVICES: &str = "churn";
/// Largest number of Services at a time.
const NAMES: usize = 200;
/// Clients, each with its share of the names.
const CLIENTS: usize = 2;
/// Time in which everything must converge after the last event, however busy the machine is.
const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(120);
/// Pause before the first and after each fault, in milliseconds.
const PACE: std::ops::Range<u64> = 100..2000;
/// Time until a killed process is started again, in milliseconds.
const DOWNTIME: std::ops::Range<u64> = 0..400;

/// The result of a run that violated no invariant.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Report {
    /// Seed of the run.
    pub seed: u64,
    /// The faults that happened.
    pub plan: Plan,
    /// Requests of the clients.
    pub operations: Operations,
    /// Counts of the observer.
    pub statistics: Statistics,
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { seed, plan, operations, statistics } = self;
        writeln!(
            f,
            "seed {seed}: {} restarts, {} take-overs, {} hand-overs, {} freezes, {} outages of the API server, {} splits of a pool",
            plan.restarts, plan.take_overs, plan.hand_overs, plan.freezes, plan.outages, plan.splits
        )?;
        writeln!(
            f,
            "clients: {} created, {} edited, {} deleted, {} requests tried again",
            operations.created, operations.edited, operations.deleted, operations.retried
        )?;
        write!(
            f,
            "observer: {} versions, {} addresses given, {} of them shared, {} taken with cause, {} gaps; no invariant violated",
            statistics.versions, statistics.given, statistics.shared, statistics.taken, statistics.gaps
        )
    }
}

/// Runs `plan` with the API server's programs in `programs` (see [`available`](crate::apiserver::available)).
///
/// # Errors
/// [`Error::Violated`] when an invariant is violated; other errors when the run itself fails.
pub async fn run(programs: PathBuf, plan: Plan, seed: u64) -> Result<Report, Error> {
    let mut cluster = setup::control_plane(programs).await?;
    let observer = Observer::new();
    // Dropping the set at the end of this function stops the watch.
    let mut watching = JoinSet::new();
    watching.spawn(observer.clone().follow(cluster.client().await?));
    let mut controllers = Controllers::start(&cluster).await?;
    let outcome = load(&mut cluster, &mut controllers, &observer, plan, seed).await;
    let outcome = observer.violation().map_or(outcome, |violation| Ok(Err(violation)));
    match outcome? {
        Ok(operations) => Ok(Report { seed, plan, operations, statistics: observer.statistics() }),
        Err(violation) => {
            let logs = controllers.log_lines(&violation.words());
            Err(Error::Violated { seed, violation: violation.to_string(), logs })
        }
    }
}

async fn load(
    cluster: &mut ControlPlane,
    controllers: &mut Controllers,
    observer: &Observer,
    plan: Plan,
    seed: u64,
) -> Result<Result<Operations, Violation>, Error> {
    let services: Api<Service> = Api::namespaced(cluster.client().await?, SERVICES);
    let stop = CancellationToken::new();
    let mut clients = JoinSet::new();
    for index in 0..CLIENTS {
        let names = (index..NAMES).step_by(CLIENTS).map(|number| format!("s-{number:03}")).collect();
        let offset = u64::try_from(index).unwrap_or_default() + 1;
        clients.spawn(Client::new(services.clone(), names, seed.wrapping_add(offset)).run(stop.clone()));
    }
    let mut rng = StdRng::seed_from_u64(seed);
    let mut operations = Operations::default();
    tokio::select! {
        result = inject_faults(cluster, controllers, &plan, &mut rng) => result?,
        () = observer.violated.cancelled() => {}
        // A client ends early only by an error.
        Some(ended) = clients.join_next() => operations += finished(ended)?,
    }
    stop.cancel();
    while let Some(ended) = clients.join_next().await {
        operations += finished(ended)?;
    }
    if let Some(violation) = observer.violation() {
        return Ok(Err(violation));
    }
    setup::mark(&services).await?;
    let converged = match observer.serves(setup::MARKER, CONVERGENCE_TIMEOUT).await {
        Ok(()) => observer.settles(CONVERGENCE_TIMEOUT).await,
        violated => violated,
    };
    Ok(converged.map(|()| operations))
}

/// Injects the plan's faults one after the other.
async fn inject_faults(
    cluster: &mut ControlPlane,
    controllers: &mut Controllers,
    plan: &Plan,
    rng: &mut StdRng,
) -> Result<(), Error> {
    let pause = async |range: std::ops::Range<u64>, rng: &mut StdRng| {
        sleep(Duration::from_millis(rng.random_range(range))).await;
    };
    for fault in plan.faults(rng) {
        pause(PACE, rng).await;
        match fault {
            Fault::Restart => controllers.kill_holder().await?,
            Fault::TakeOver => controllers.take_over().await?,
            Fault::HandOver => controllers.hand_over().await?,
            Fault::Freeze => controllers.freeze().await?,
            Fault::Outage => cluster.kill_api_server()?,
            Fault::Split => split_and_merge(cluster, controllers).await?,
        }
        pause(DOWNTIME, rng).await;
        match fault {
            Fault::Outage => cluster.start_api_server().await?,
            Fault::Restart | Fault::TakeOver | Fault::HandOver | Fault::Freeze | Fault::Split => {
                controllers.start_missing()?;
            }
        }
    }
    pause(PACE, rng).await;
    Ok(())
}

async fn split_and_merge(cluster: &ControlPlane, controllers: &mut Controllers) -> Result<(), Error> {
    let (whole, halves) = (&[SPLIT][..], &SPLIT.halves()[..]);
    for (old, new) in [(whole, halves), (halves, whole)] {
        setup::pools(cluster, "delete", old).await?;
        controllers.hand_over().await?;
        controllers.start_missing()?;
        sleep(Duration::from_millis(PACE.end)).await;
        setup::pools(cluster, "apply", new).await?;
        sleep(Duration::from_millis(PACE.end)).await;
    }
    Ok(())
}

/// The operations of a client that has ended.
fn finished(ended: Result<Result<Operations, Error>, JoinError>) -> Result<Operations, Error> {
    ended.map_err(|error| refused("a client ended early", &error))?
}
