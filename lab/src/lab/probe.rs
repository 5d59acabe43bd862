//! Probes started through a [`Lab`]: `lab probe` as a child process in the client's namespace.

use std::net::SocketAddr;
use std::time::Duration;

use super::Lab;
use super::background::Background;
use crate::binaries;
use crate::error::Error;
use crate::layout::{Host, HostKind, SWITCH};
use crate::probe::{NodeAddress, ProbeLine, ProbeOptions, ProbeReport, Progress};
use crate::protocol::ServiceState;

/// Interval of a probe's progress reports.
const PROGRESS: Duration = Duration::from_millis(50);
/// For how long successes must have come without a break before an outage counts as over.
const STEADY: Duration = Duration::from_secs(1);
/// Time without a success that counts as a break.
const BREAK: Duration = Duration::from_millis(100);
/// Time for which [`Lab::gap`] waits for the first success, and for steady successes after the fault.
const STEADY_TIMEOUT: Duration = Duration::from_secs(40);

/// A running probe. Dropping it ends it.
#[derive(Debug)]
pub struct Probe(Background<RunState>);

/// Output of the probe so far.
#[derive(Debug, Default)]
struct RunState {
    running: bool,
    latest: Option<Progress>,
    /// The number of [`Progress`] lines.
    count: u64,
    report: Option<ProbeReport>,
}

// === impl Lab ===

impl Lab {
    /// Starts a probe on the client.
    ///
    /// # Errors
    /// [`Error::Refused`] when the run needs more source ports than there are.
    pub fn probe(&self, options: &ProbeOptions) -> Result<Probe, Error> {
        let line = self.probe_command(options)?;
        let mut command = self.command(SWITCH, &line.iter().map(String::as_str).collect::<Vec<_>>())?;
        command.args(["--managed", "--output=json"]).arg(format!("--progress={}us", PROGRESS.as_micros()));
        let update = |state: &mut RunState, line| match line {
            ProbeLine::Running { .. } => state.running = true,
            ProbeLine::Progress(progress) => {
                state.latest = Some(progress);
                state.count += 1;
            }
            ProbeLine::Report(report) => state.report = Some(*report),
        };
        Ok(Probe(Background::start(command, "", update)?))
    }

    /// The command line of a probe on the client, which knows the nodes and keeps a connection to each address of a Service.
    pub(crate) fn probe_command(&self, options: &ProbeOptions) -> Result<Vec<String>, Error> {
        let (mut options, state) = (options.clone(), self.state()?);
        if options.keep.is_empty() {
            let addresses = |service: ServiceState| {
                let port = service.ports.first().copied();
                service.addresses.into_iter().filter_map(move |address| Some(SocketAddr::new(address, port?)))
            };
            let services = state.services.into_iter().filter(|service| !crate::ordinary::contains(&service.name));
            let others = services.flat_map(addresses).filter(|other| *other != options.target);
            options.keep = [options.target].into_iter().chain(others).collect();
        }
        let nodes = state.hosts.into_iter().map(|state| state.host).filter(|host| host.kind == HostKind::Node);
        options.nodes = nodes
            .filter_map(|Host { name, mac, addresses, .. }| {
                Some(NodeAddress { name, mac, address: addresses.first().copied()? })
            })
            .collect();
        Ok(options.command(&binaries::lab()?))
    }

    /// Measures how long `target` is out of reach during `fault`: starts a probe, waits until it succeeds, does the fault,
    /// waits until successes have come steadily for a second, and returns what the probe saw.
    ///
    /// # Errors
    /// [`Error::TimedOut`] when nothing succeeds before the fault, or not steadily within 40 s after it; what `fault`
    /// returns.
    pub fn gap(
        &self,
        target: impl Into<SocketAddr>,
        fault: impl FnOnce(&Self) -> Result<(), Error>,
    ) -> Result<ProbeReport, Error> {
        let probe = self.probe(&ProbeOptions { duration: STEADY_TIMEOUT * 2, ..ProbeOptions::new(target) })?;
        probe.wait_until_steady(Duration::from_millis(200))?;
        fault(self)?;
        probe.wait_until_steady(STEADY)?;
        probe.finish()
    }
}

// === impl Probe ===

impl Probe {
    /// Waits until the probe says that its first connection succeeded.
    ///
    /// # Errors
    /// [`Error::Ended`] when the run was over before.
    pub fn wait_until_running(&self) -> Result<(), Error> {
        self.0.wait_for(|state| state.running.then_some(()))
    }

    /// Waits for the probe's next progress report, which comes within 50 ms.
    ///
    /// # Errors
    /// [`Error::Ended`] when the run is over.
    pub fn progress(&self) -> Result<Progress, Error> {
        let before = self.0.read(|state| state.count);
        self.0.wait_for(|state| state.latest.clone().filter(|_| state.count > before))
    }

    /// Waits until connections have succeeded for as long as `steady`, counted from now, without a break of more than
    /// 100 ms.
    ///
    /// # Errors
    /// [`Error::TimedOut`] after 40 s of the probe's time.
    pub fn wait_until_steady(&self, steady: Duration) -> Result<(), Error> {
        let mut first = None;
        let mut since = None;
        loop {
            let now = self.progress()?;
            let start = *first.get_or_insert(now.at);
            if now.silent > BREAK || now.successes == 0 {
                since = None;
            } else if now.at.saturating_sub(*since.get_or_insert(now.at)) >= steady {
                return Ok(());
            }
            if now.at.saturating_sub(start) > STEADY_TIMEOUT {
                return Err(Error::TimedOut { what: "connections succeed steadily".to_owned(), after: STEADY_TIMEOUT });
            }
        }
    }

    /// Waits until the probe has reported no failure for as long as `quiet`, counted from now. A connection that times out is
    /// reported only then, so `quiet` should be longer than the probe's timeout.
    ///
    /// # Errors
    /// [`Error::TimedOut`] after 40 s of the probe's time.
    pub fn wait_until_none_fails(&self, quiet: Duration) -> Result<(), Error> {
        let mut since = self.progress()?;
        let start = since.at;
        loop {
            let now = self.progress()?;
            if now.at.saturating_sub(start) > STEADY_TIMEOUT {
                return Err(Error::TimedOut { what: "no connection fails".to_owned(), after: STEADY_TIMEOUT });
            }

            if now.failures != since.failures {
                since = now;
            } else if now.at.saturating_sub(since.at) >= quiet {
                return Ok(());
            }
        }
    }

    /// Ends the run now and returns what it found.
    ///
    /// # Errors
    /// [`Error::Ended`] when the probe gave no report.
    pub fn finish(mut self) -> Result<ProbeReport, Error> {
        self.0.close();
        self.report()
    }

    /// Ends two runs at the same time, and returns what they found.
    pub(crate) fn finish_both(first: Self, mut second: Self) -> Result<[ProbeReport; 2], Error> {
        second.0.close();
        Ok([first.finish()?, second.report()?])
    }

    /// Waits until the run ends by itself and returns its report.
    ///
    /// # Errors
    /// [`Error::Ended`] when the probe gave no report.
    pub fn wait(mut self) -> Result<ProbeReport, Error> {
        self.report()
    }

    fn report(&mut self) -> Result<ProbeReport, Error> {
        self.0.wait_for(|state| state.report.take())
    }
}
