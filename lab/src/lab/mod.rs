//! The handle to a lab, for tests, demonstrations and the verbs of the command line.
//!
//! The handle is synchronous, since its callers do one thing after the other. Concurrent parts (the lab, a [`Probe`]) are
//! separate processes.

mod background;
mod defects;
mod faults;
mod flows;
mod observe;
mod ping;
mod probe;
mod process;
mod routes;

use std::net::IpAddr;
use std::process::{Command, Output};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

pub use self::flows::Flows;
pub use self::observe::Capture;
pub use self::ping::{Packets, Ping};
pub use self::probe::Probe;
use self::process::LabProcess;
use crate::binaries;
use crate::client;
use crate::clock;
use crate::error::{Error, system};
use crate::layout::{Family, Layout, Mac};
use crate::options::Options;
use crate::protocol::{Announcements, Event, Reply, Request, State};

/// Timeout of [`Lab::wait_for`]; only a hang reaches it.
const WAIT_DEADLINE: Duration = Duration::from_secs(30);

/// A running lab. Dropping a lab that this process started takes it down.
#[derive(Debug)]
pub struct Lab {
    name: String,
    layout: Layout,
    process: Option<LabProcess>,
}

// === impl Lab ===

impl Lab {
    /// Starts a lab and returns when all its processes have been started.
    ///
    /// # Errors
    /// [`Error::Ended`] with the reason; [`missing_requirements`](crate::missing_requirements) says beforehand what the
    /// machine lacks.
    pub fn up(mut options: Options) -> Result<Self, Error> {
        let name = options.name.take().unwrap_or_else(unique_name);
        Self::launch(name, &["up"], &options, options.echo)
    }

    /// Starts a lab with a cluster.
    pub(crate) fn up_cluster(options: &crate::cluster::Options) -> Result<Self, Error> {
        Self::launch(unique_name(), &["cluster", "up"], options, options.echo)
    }

    fn launch(name: String, verb: &[&str], options: &impl serde::Serialize, echo: bool) -> Result<Self, Error> {
        let (process, layout) = LabProcess::start(&name, verb, options, echo)?;
        Ok(Self { name, layout, process: Some(process) })
    }

    /// The lab of that name, started by `cargo lab up`; dropping the handle leaves it alone.
    ///
    /// # Errors
    /// [`Error::NotUp`] when there is none.
    pub fn attach(name: &str) -> Result<Self, Error> {
        let layout = Layout::new(0, Family::default());
        let mut lab = Self { name: name.to_owned(), layout, process: None };
        lab.layout = lab.current_layout()?;
        Ok(lab)
    }

    /// Takes the lab down and returns when nothing of it is left.
    ///
    /// # Errors
    /// When it cannot be reached; it is gone then too.
    pub fn down(mut self) -> Result<(), Error> {
        if let Some(process) = self.process.take() {
            return process.end();
        }
        let holder = self.state()?.holder_pid;
        self.done(&Request::Down)?;
        self.wait_for("the lab is gone", |_| has_ended(holder).then_some(()))
    }

    /// The lab's name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The hosts of the lab's network, as they were at the start.
    pub fn layout(&self) -> &Layout {
        &self.layout
    }

    /// The hosts as they are now, after replacements of nodes.
    ///
    /// # Errors
    /// When the lab cannot be reached.
    pub fn current_layout(&self) -> Result<Layout, Error> {
        let state = self.state()?;
        let hosts = state.hosts.into_iter().map(|state| state.host).collect();
        Ok(Layout::of(state.family, hosts, state.learned_routes).with_fabric(state.fabric))
    }

    /// The current state of the lab.
    ///
    /// # Errors
    /// When the lab cannot be reached.
    pub fn state(&self) -> Result<State, Error> {
        let Reply::State { state } = self.ask(&Request::State)? else { return Err(unexpected()) };
        Ok(*state)
    }

    // --- manifests ---

    /// Writes or replaces the manifest `name` (`pools.yaml`; sub-folders are allowed): readers see the old text or the
    /// new one. On an API server its objects are applied one after the other, and those that only the old text had are
    /// deleted; values become resources first.
    ///
    /// # Errors
    /// [`Error::Refused`] for a name that leads out of the directory, and for an object that the API server rejects; the objects
    /// before that one stay applied.
    pub fn apply(&self, name: &str, yaml: &str) -> Result<(), Error> {
        self.done(&Request::Apply { name: name.to_owned(), text: yaml.to_owned() })
    }

    /// Removes the manifest `name`.
    ///
    /// # Errors
    /// [`Error::Refused`] when there is none.
    pub fn remove(&self, name: &str) -> Result<(), Error> {
        self.done(&Request::Remove { name: name.to_owned() })
    }

    /// The text of a file of the manifest directory (`status/services/default/web.yaml`); none while it is not there.
    /// On an API server, `status/PLURAL/NAMESPACE/NAME.yaml` is the whole object as it is there.
    ///
    /// # Errors
    /// [`Error::Refused`] for a name that leads out of the directory.
    pub fn read(&self, name: &str) -> Result<Option<String>, Error> {
        self.text(&Request::Read { path: name.to_owned() })
    }

    /// Puts the endpoints of the lab's initial Services on `nodes`, and returns when every node's rules lead there. At the
    /// start every node has an endpoint.
    ///
    /// # Errors
    /// [`Error::Refused`] for a name that is no node.
    pub fn endpoints_on<S: AsRef<str>>(&self, nodes: &[S]) -> Result<(), Error> {
        self.done(&Request::EndpointsOn { nodes: nodes.iter().map(|node| node.as_ref().to_owned()).collect() })
    }

    /// Puts the endpoints on every node but `node`, so that a crash of that node moves addresses and ends no backend.
    ///
    /// # Errors
    /// [`Error::Refused`] for a name that is no node.
    pub fn endpoints_off(&self, node: &str) -> Result<(), Error> {
        let others: Vec<String> = self.layout.node_names().into_iter().filter(|other| other != node).collect();
        self.endpoints_on(&others)
    }

    /// The events that the daemons wrote (`status/events.jsonl`), the oldest first; on an API server in the same form.
    ///
    /// # Errors
    /// [`Error::Protocol`] for a line that is no JSON.
    pub fn events(&self) -> Result<Vec<serde_json::Value>, Error> {
        let text = self.read("status/events.jsonl")?.unwrap_or_default();
        // The last line may be half written.
        let lines = text.split_inclusive('\n').filter(|line| line.ends_with('\n'));
        lines.map(|line| serde_json::from_str(line).map_err(Error::from)).collect()
    }

    // --- observation ---

    /// The first address of a service, from its status; none while it has none.
    ///
    /// # Errors
    /// When the lab cannot be reached.
    pub fn service_address(&self, service: &str) -> Result<Option<IpAddr>, Error> {
        Ok(self.service_addresses(service)?.first().copied())
    }

    /// All addresses of a service, in the order of its status.
    ///
    /// # Errors
    /// When the lab cannot be reached.
    pub fn service_addresses(&self, service: &str) -> Result<Vec<IpAddr>, Error> {
        let service = self.state()?.services.into_iter().find(|state| state.name == service);
        Ok(service.map_or_default(|service| service.addresses))
    }

    /// The first address of a service, once it has one.
    ///
    /// # Errors
    /// [`Error::TimedOut`] when it gets none.
    pub fn wait_for_address(&self, service: &str) -> Result<IpAddr, Error> {
        self.wait_for("the service has an address", |lab| lab.service_address(service).ok()?)
    }

    /// The one node whose speaker announces `address`, once exactly one does.
    ///
    /// # Errors
    /// [`Error::TimedOut`] when none or several do.
    pub fn wait_for_owner(&self, address: IpAddr) -> Result<String, Error> {
        self.wait_for("exactly one node announces the address", |lab| match lab.announcers(address).ok()?.as_slice() {
            [owner] => Some(owner.clone()),
            _ => None,
        })
    }

    /// Waits until the speaker of every node counts all nodes as members.
    ///
    /// # Errors
    /// [`Error::TimedOut`] when one does not.
    pub fn wait_for_members(&self) -> Result<(), Error> {
        let nodes = self.layout.node_names();
        self.wait_for("all nodes are members", |lab| {
            nodes.iter().all(|node| lab.members(node).is_some_and(|seen| seen.len() == nodes.len())).then_some(())
        })
    }

    /// The client's current neighbour entry for `address`.
    ///
    /// # Errors
    /// When the lab cannot be reached.
    pub fn client_arp(&self, address: IpAddr) -> Result<Option<Mac>, Error> {
        self.mac(&Request::ClientArp { address })
    }

    /// The node that answers ARP or NDP for `address` now. The gateway asks afresh, so the client's entry is not touched.
    /// `None` when no node answers within 1.5 s.
    ///
    /// # Errors
    /// When the lab cannot be reached.
    pub fn owner(&self, address: IpAddr) -> Result<Option<String>, Error> {
        match self.mac(&Request::Owner { address })? {
            None => Ok(None),
            Some(mac) => self.host_with(mac),
        }
    }

    /// The host that has that hardware address, now or at the start of the lab.
    ///
    /// # Errors
    /// When the lab cannot be reached.
    pub fn host_with(&self, mac: Mac) -> Result<Option<String>, Error> {
        if let Some(host) = self.layout.by_mac(mac) {
            return Ok(Some(host.name.clone()));
        }
        let has = self.state()?.hosts.into_iter().find(|state| state.host.mac == mac);
        Ok(has.map(|state| state.host.name))
    }

    /// The nodes whose speakers say that they announce `address`.
    ///
    /// # Errors
    /// When the lab cannot be reached. A speaker that does not answer is not among them.
    pub fn announcers(&self, address: IpAddr) -> Result<Vec<String>, Error> {
        let announces =
            |announced: &Announcements| announced.addresses.as_ref().is_ok_and(|all| all.contains(&address));
        Ok(self.announced()?.into_iter().filter(announces).map(|announced| announced.node).collect())
    }

    /// The hardware address that a host had at the start.
    pub fn mac_of(&self, host: &str) -> Option<Mac> {
        self.layout.host(host).map(|host| host.mac)
    }

    /// Output of a process (`controller`, `speaker-node-1`, `backend-node-1`); `None` when there is no such process.
    ///
    /// # Errors
    /// When the lab cannot be reached.
    pub fn logs(&self, process: &str) -> Result<Option<String>, Error> {
        self.text(&Request::Logs { name: process.to_owned() })
    }

    /// Events of the lab since its start: processes, faults, addresses. Empty for a lab that was attached to.
    pub fn history(&self) -> Vec<Event> {
        self.process.as_ref().map_or_default(LabProcess::history)
    }

    /// Runs a command in a place of the lab (a host, or `switch`) to its end.
    ///
    /// # Errors
    /// When it could not be started. A command that fails is no error here: look at its status.
    pub fn exec(&self, place: &str, command: &[&str]) -> Result<Output, Error> {
        let line = || format!("run `{}` in {place}", command.join(" "));
        self.command(place, command)?.output().map_err(system(line()))
    }

    /// Builds the [`Command`] that [`exec`](Self::exec) would run. Killing its process kills the command in the lab.
    ///
    /// # Errors
    /// [`Error::Missing`] when the binary `lab` is gone.
    pub fn command(&self, place: &str, command: &[&str]) -> Result<Command, Error> {
        let mut process = Command::new(binaries::lab()?);
        process.args(["--name", &self.name, "exec", place, "--"]).args(command);
        Ok(process)
    }

    /// Polls until `condition` returns a value, and returns that value.
    ///
    /// # Errors
    /// [`Error::TimedOut`] naming `what` after 30 s.
    pub fn wait_for<T>(&self, what: &str, mut condition: impl FnMut(&Self) -> Option<T>) -> Result<T, Error> {
        clock::eventually(what, WAIT_DEADLINE, || condition(self))
    }

    /// The same for something that takes speakers up to a minute, such as noticing the repair of a firewall.
    ///
    /// # Errors
    /// [`Error::TimedOut`] after that minute and the usual deadline.
    pub fn wait_a_minute_for<T>(&self, what: &str, mut condition: impl FnMut(&Self) -> Option<T>) -> Result<T, Error> {
        clock::eventually(what, Duration::from_secs(60) + WAIT_DEADLINE, || condition(self))
    }

    /// Addresses that the speakers announce, by their own status.
    pub(crate) fn announced(&self) -> Result<Vec<Announcements>, Error> {
        let Reply::Announcements { announcements } = self.ask(&Request::Announcements)? else {
            return Err(unexpected());
        };
        Ok(announcements)
    }

    /// The API server's response to a GET of `path`.
    pub(crate) fn get(&self, path: &str) -> Result<String, Error> {
        self.text(&Request::Get { path: path.to_owned() })?.ok_or_else(unexpected)
    }

    fn ask(&self, request: &Request) -> Result<Reply, Error> {
        client::ask(&self.name, request)
    }

    pub(crate) fn done(&self, request: &Request) -> Result<(), Error> {
        let Reply::Done = self.ask(request)? else { return Err(unexpected()) };
        Ok(())
    }

    fn text(&self, request: &Request) -> Result<Option<String>, Error> {
        let Reply::Text { text } = self.ask(request)? else { return Err(unexpected()) };
        Ok(text)
    }

    fn mac(&self, request: &Request) -> Result<Option<Mac>, Error> {
        let Reply::Mac { mac } = self.ask(request)? else { return Err(unexpected()) };
        Ok(mac)
    }
}

/// A name that no other lab of this user has.
fn unique_name() -> String {
    static COUNT: AtomicU32 = AtomicU32::new(0);
    format!("lab-{}-{}", std::process::id(), COUNT.fetch_add(1, Ordering::Relaxed))
}

/// The error for a reply that does not fit the request: the lab was started by another build.
pub(crate) fn unexpected() -> Error {
    Error::Refused { reason: "the lab answers another question: was it started by another build?".to_owned() }
}

/// Whether a process is gone or a zombie. An exiting process releases its memory and files earlier; that does not count.
fn has_ended(pid: u32) -> bool {
    std::fs::read_to_string(format!("/proc/{pid}/status"))
        .map_or(true, |status| status.lines().any(|line| line.starts_with("State:") && line.contains(['Z', 'X'])))
}
