//! [Flows](crate::flows) of the client of a [`Lab`].

use std::io::{self, BufRead as _, BufReader, Write as _};
use std::net::SocketAddr;
use std::process::{Child, Stdio};
use std::time::Duration;

use super::Lab;
use crate::binaries;
use crate::error::{Error, system};
use crate::flows::{Flow, Request, Traffic};
use crate::layout::Host;
use crate::probe::ports;

/// Time for a flow to get answers. TCP doubles its timeout with each loss.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The process that holds the flows. Dropping it closes them.
#[derive(Debug)]
pub struct Flows {
    process: Child,
    /// The name of the lab, and its nodes when flows were last opened.
    lab: String,
    nodes: Vec<Host>,
}

// === impl Lab ===

impl Lab {
    /// Starts a process on the client, without any flow.
    ///
    /// # Errors
    /// As [`exec`](Self::exec).
    pub fn flows(&self) -> Result<Flows, Error> {
        self.flows_from("client", &[])
    }

    /// Starts such a process on any host. `wrapper` is a command that runs it, as `nsenter` does in a pod.
    ///
    /// # Errors
    /// As [`exec`](Self::exec).
    pub fn flows_from(&self, host: &str, wrapper: &[&str]) -> Result<Flows, Error> {
        let mut command =
            self.command(host, &[wrapper, &[&binaries::lab()?.to_string_lossy(), "flows-here"]].concat())?;
        let process = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().map_err(system("start flows"))?;
        Ok(Flows { process, lab: self.name().to_owned(), nodes: Vec::new() })
    }
}

// === impl Flows ===

impl Flows {
    /// Begins to open a flow of each kind to each target.
    ///
    /// # Errors
    /// When the process has ended.
    pub fn open(&mut self, targets: &[SocketAddr], kinds: &[Traffic]) -> Result<(), Error> {
        self.nodes = Lab::attach(&self.lab)?.layout().nodes().cloned().collect();
        let flows = targets.iter().flat_map(|target| kinds.iter().map(|kind| (*target, *kind, ports::next_of_flows())));
        self.ask(&Request::Open(flows.collect())).map(drop)
    }

    /// Sets the pause between two exchanges, for the flows that are opened from now on. Default: 20 ms.
    pub(crate) fn pace(&mut self, pause: Duration) -> Result<(), Error> {
        self.ask(&Request::Pace(pause)).map(drop)
    }

    /// Closes these flows.
    ///
    /// # Errors
    /// When the process has ended.
    pub fn close<'a>(&mut self, flows: impl IntoIterator<Item = &'a Flow>) -> Result<(), Error> {
        self.ask(&Request::Close(flows.into_iter().map(|flow| flow.id).collect())).map(drop)
    }

    /// All flows, once each has got new answers or has ended; at the latest after a minute.
    ///
    /// # Errors
    /// When the process has ended.
    pub fn check(&mut self) -> Result<Vec<Flow>, Error> {
        self.check_within(TIMEOUT)
    }

    /// Like [`check`](Self::check), with another timeout.
    ///
    /// # Errors
    /// When the process has ended.
    pub fn check_within(&mut self, timeout: Duration) -> Result<Vec<Flow>, Error> {
        self.ask(&Request::Check(timeout))
    }

    /// The nodes that carry a flow: the one that has translated it, and that of the backend. `None`: the flow has had no answer.
    pub fn carriers(&self, flow: &Flow) -> Option<[String; 2]> {
        let (backend, source) = flow.backend.as_ref()?;
        let masquerading = self.nodes.iter().find(|node| node.addresses.contains(source));
        Some([masquerading.map_or(backend, |node| &node.name).clone(), backend.clone()])
    }

    fn ask(&mut self, request: &Request) -> Result<Vec<Flow>, Error> {
        self.exchange(request).map_err(system("ask the process of the flows"))
    }

    fn exchange(&mut self, request: &Request) -> io::Result<Vec<Flow>> {
        let pipes = self.process.stdin.as_mut().zip(self.process.stdout.as_mut());
        let (stdin, stdout) = pipes.ok_or(io::ErrorKind::BrokenPipe)?;
        writeln!(stdin, "{}", serde_json::to_string(request)?)?;

        let mut answer = String::new();
        BufReader::new(stdout).read_line(&mut answer)?;
        Ok(serde_json::from_str(&answer)?)
    }
}

impl Drop for Flows {
    fn drop(&mut self) {
        // The end of its standard input ends the process.
        self.process.wait().ok();
    }
}
