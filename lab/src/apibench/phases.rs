//! The phases of the bench, in their order.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use super::controller::Controller;
use super::fixture::{BULK, Fixture, SAMPLES, name};
use super::measurements::{Bulk, Pass, Restart, Samples};
use super::observer::{self, Observation, Observer};
use super::report::Report;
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
const PROBE_AGAIN: &str = "at-work-again";

/// The bench: an API server with its processes, and the controller's program.
pub(super) struct Bench {
    fixture: Fixture,
    program: PathBuf,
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
    pub(super) async fn prepare(programs: PathBuf, program: PathBuf, services: usize) -> Result<Self, Error> {
        let fixture = Fixture::set_up(programs).await?;
        let (api_server, etcd) = (usage::child("kube-apiserver"), usage::child("etcd"));
        Ok(Self { fixture, program, api_server: api_server?, etcd: etcd?, services })
    }

    /// Measures everything; `samples`: Services that are created one after the other.
    pub(super) async fn run(self, samples: usize) -> Result<Report, Error> {
        progress("apibench", &format!("{samples} Services, one after the other ..."));
        let samples = self.samples(samples).await?;
        progress("apibench", &format!("{} Services are created ...", self.services));
        self.fixture.create_bulk(self.services).await?;
        progress("apibench", "the bar: their statuses are patched ...");
        let first = self.bar().await?;
        progress("apibench", "ferrolb-controller gives them addresses ...");
        let (controller, bulk) = self.bulk().await?;
        progress("apibench", "ferrolb-controller is started again ...");
        let restart = self.restart(controller).await?;
        self.fixture.clear_bulk(self.services).await?;
        progress("apibench", "the bar again ...");
        let second = self.bar().await?;
        Ok(Report::new(self.services, samples, [first, second], bulk, restart))
    }

    async fn samples(&self, count: usize) -> Result<Samples, Error> {
        let mut observer = Observer::open(self.fixture.client.clone(), SAMPLES).await?;
        let controller = Controller::start(&self.fixture, &self.program)?;
        controller.ready().await?;
        // The first Service is not measured: it waits for the Lease and for new connections.
        self.fixture.create_service(SAMPLES, PROBE).await?;
        let first = observer.address_of(PROBE);
        controller.await_with_log(PHASE_TIMEOUT, "the first Service has an address", first).await?;
        let (mut from_request, mut from_watch) = (Vec::new(), Vec::new());
        for number in 0..count {
            let name = name(number);
            let asked = clock::now();
            let seen = async {
                let appeared = observer.until(|seen| seen.name == name).await?;
                let addressed =
                    if appeared.has_address { appeared.clone() } else { observer.address_of(&name).await? };
                Ok::<_, Error>((appeared, addressed))
            };
            let both = async { tokio::try_join!(self.fixture.create_service(SAMPLES, &name), seen) };
            let ((), (appeared, addressed)) =
                controller.await_with_log(PHASE_TIMEOUT, format!("{name} has an address"), both).await?;
            from_request.push(addressed.at - asked);
            from_watch.push(addressed.at - appeared.at);
        }
        controller.end().await?;
        self.fixture.delete_samples(count).await?;
        Ok(Samples::new(from_watch, from_request))
    }

    async fn bar(&self) -> Result<Pass, Error> {
        let meter = self.meter()?;
        self.fixture.patch_bulk(self.services).await?;
        let pass = self.read(&meter, Duration::ZERO)?;
        self.fixture.clear_bulk(self.services).await?;
        Ok(pass)
    }

    async fn bulk(&self) -> Result<(Controller, Bulk), Error> {
        let mut observer = Observer::open(self.fixture.client.clone(), BULK).await?;
        let meter = self.meter()?;
        let controller = Controller::start(&self.fixture, &self.program)?;
        let began = controller.began();
        let mut blocks = Vec::new();
        let mut before = began;
        for number in 1..=self.services {
            let what = || format!("Service {number} of {} has an address", self.services);
            let seen =
                controller.await_with_log(PHASE_TIMEOUT, what(), observer.until(|seen| seen.has_address)).await?;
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
        self.fixture.create_service(SAMPLES, PROBE_AGAIN).await?;
        let served = controller
            .await_with_log(PHASE_TIMEOUT, "the controller is at work", observer.address_of(PROBE_AGAIN))
            .await?;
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
