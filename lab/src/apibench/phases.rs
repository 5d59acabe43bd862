//! The phases of the bench, in their order.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use super::controller::Controller;
use super::fixture::{BULK, Fixture, SAMPLES, create_service};
use super::measurements::{Bulk, Pass, Restart, Samples};
use super::observer::{self, Observation, Observer};
use super::report::{AllAtOnce, OneByOne};
use super::samples;
use crate::clock;
use crate::error::Error;
use crate::report::progress;
use crate::usage::{self, Usage};

/// Timeout of each phase; only a hang reaches it.
const PHASE_TIMEOUT: Duration = Duration::from_secs(600);
/// The bulk phase records its progress after every so many Services.
const BLOCK: usize = 1000;
/// Service whose assignment shows that the controller works.
const PROBE: &str = "at-work";

/// The bench: an API server with its processes, and the controller's program.
pub(super) struct Bench {
    fixture: Fixture,
    program: PathBuf,
    /// MetalLB's controller.
    metallb: Option<PathBuf>,
    api_server: u32,
    etcd: u32,
    services: usize,
}

/// Processor times at the start of a phase.
#[derive(Debug)]
struct Meter {
    began: Instant,
    api_server: Duration,
    etcd: Duration,
    own: Duration,
    machine: Duration,
}

// === impl Bench ===

impl Bench {
    /// Starts the API server.
    pub(super) async fn prepare(
        programs: PathBuf,
        program: PathBuf,
        metallb: Option<PathBuf>,
        services: usize,
    ) -> Result<Self, Error> {
        let fixture = Fixture::set_up(programs).await?;
        let (api_server, etcd) = (usage::child("kube-apiserver"), usage::child("etcd"));
        Ok(Self { fixture, program, metallb, api_server: api_server?, etcd: etcd?, services })
    }

    /// Measures `count` Services that are created one after the other, with each controller.
    pub(super) async fn one_by_one(&self, count: usize) -> Result<OneByOne, Error> {
        progress("apibench", &format!("{count} Services, one after the other ..."));
        let samples = self.samples(&self.program, count).await?;

        let mut metallb_samples = None;
        if let Some(program) = &self.metallb {
            progress("apibench", "the same with MetalLB ...");
            metallb_samples = Some(self.samples(program, count).await?);
        }
        Ok(OneByOne { samples, metallb_samples })
    }

    /// Measures Services that wait for an address all at once, with each controller.
    pub(super) async fn all_at_once(&self) -> Result<AllAtOnce, Error> {
        progress("apibench", &format!("{} Services are created ...", self.services));
        self.fixture.create_bulk(self.services).await?;
        progress("apibench", "the bar: their statuses are patched ...");
        let first = self.bar().await?;
        progress("apibench", "ferrolb-controller gives them addresses ...");
        let (controller, bulk) = self.bulk(&self.program).await?;
        progress("apibench", "ferrolb-controller is started again ...");
        let restart = self.restart(controller).await?;
        self.fixture.clear_bulk(self.services).await?;

        let mut metallb = None;
        if let Some(program) = &self.metallb {
            progress("apibench", "MetalLB's controller gives them addresses ...");
            metallb = Some(self.bulk_and_clear(program).await?);
        }

        progress("apibench", "the bar again ...");
        let second = self.bar().await?;
        Ok(AllAtOnce::new(self.services, [first, second], bulk, restart, metallb))
    }

    /// Runs the bulk phase with another controller, and removes the addresses again.
    async fn bulk_and_clear(&self, program: &Path) -> Result<Bulk, Error> {
        let (controller, bulk) = self.bulk(program).await?;
        controller.end().await?;
        self.fixture.clear_bulk(self.services).await?;
        Ok(bulk)
    }

    async fn samples(&self, program: &Path, count: usize) -> Result<Samples, Error> {
        let controller = Controller::start(&self.fixture, program)?;
        controller.ready().await?;
        let measured = samples::measure(&self.fixture.client, count);
        let latencies = controller.await_with_log(PHASE_TIMEOUT, "every Service has an address", measured).await?;
        controller.end().await?;
        self.fixture.delete_samples(samples::WARM_UP + count).await?;
        Ok(Samples::new(latencies.from_watch, latencies.from_request))
    }

    async fn bar(&self) -> Result<Pass, Error> {
        let meter = self.meter()?;
        self.fixture.patch_bulk(self.services).await?;
        let pass = self.read(&meter, Duration::ZERO)?;
        self.fixture.clear_bulk(self.services).await?;
        Ok(pass)
    }

    async fn bulk(&self, program: &Path) -> Result<(Controller, Bulk), Error> {
        let mut observer = Observer::open(self.fixture.client.clone(), BULK).await?;
        let meter = self.meter()?;
        let controller = Controller::start(&self.fixture, program)?;
        let began = controller.began();
        let mut blocks = Vec::new();
        let mut before = began;
        // A controller may write a Service more than once.
        let mut assigned = BTreeSet::new();
        for number in 1..=self.services {
            let what = || format!("Service {number} of {} has an address", self.services);
            let next = observer.until(|seen| seen.has_address && !assigned.contains(&seen.name));
            let seen = controller.await_with_log(PHASE_TIMEOUT, what(), next).await?;
            assigned.insert(seen.name);
            if number == 1 || number % BLOCK == 0 || number == self.services {
                blocks.push((number, seen.at - before));
                before = seen.at;
            }
        }
        let wall = before - began;
        let Usage { cpu, peak, .. } = controller.usage()?;
        let pass = Pass { wall, ..self.read(&meter, cpu)? };
        Ok((controller, Bulk { pass, cpu, peak_memory: peak, blocks }))
    }

    async fn restart(&self, controller: Controller) -> Result<Restart, Error> {
        controller.end().await?;
        let held = observer::all(&self.fixture.client, BULK).await?;
        let mut observer = Observer::open(self.fixture.client.clone(), SAMPLES).await?;
        let controller = Controller::start(&self.fixture, &self.program)?;
        let ready = controller.ready().await?;
        // The controller assigns to a new Service only after it has reconciled all existing ones.
        create_service(&self.fixture.client, SAMPLES, PROBE).await?;
        let served =
            controller.await_with_log(PHASE_TIMEOUT, "the controller is at work", observer.address_of(PROBE)).await?;
        let at_work = served.at - controller.began();
        let Usage { cpu, peak, .. } = controller.usage()?;
        controller.end().await?;
        let now = observer::all(&self.fixture.client, BULK).await?;
        let same = |(one, other): (&Observation, &Observation)| one.name == other.name && one.version == other.version;
        let kept = held.iter().zip(&now).filter(|pair| same(*pair)).count();
        Ok(Restart { ready, at_work, changed: held.len().max(now.len()) - kept, cpu, peak_memory: peak })
    }

    fn meter(&self) -> Result<Meter, Error> {
        Ok(Meter {
            began: clock::now(),
            api_server: Usage::of(self.api_server)?.cpu,
            etcd: Usage::of(self.etcd)?.cpu,
            own: Usage::of(std::process::id())?.cpu,
            machine: usage::machine()?,
        })
    }

    /// Returns the time and processor time since `meter`; `controller` is the controller's part.
    fn read(&self, meter: &Meter, controller: Duration) -> Result<Pass, Error> {
        let now = self.meter()?;
        let api_server = now.api_server.saturating_sub(meter.api_server);
        let etcd = now.etcd.saturating_sub(meter.etcd);
        let ours = api_server + etcd + now.own.saturating_sub(meter.own) + controller;
        let others = now.machine.saturating_sub(meter.machine + ours);
        Ok(Pass { wall: now.began - meter.began, api_server, etcd, others })
    }
}
