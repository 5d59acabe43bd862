//! One scenario with one product, in a lab of its own.

use std::fmt::{self, Write as _};
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};
use std::time::Duration;

use jiff::Timestamp;
use parking_lot::Mutex;

use super::clients::Clients;
use super::events::{Event, Scenario};
use super::site::{self, Site};
use super::verdict::Losses;
use crate::clock;
use crate::error::{Error, system};
use crate::lab::Lab;
use crate::layout::{RouteMode, Router, SWITCH};
use crate::options::{Api, Options};
use crate::variant::HostVariant;

/// The least age of the speakers when the first clients start. ferrolb's rings behave differently for the first 20 s, and the clients
/// take the rest of them.
const WARM_UP: Duration = Duration::from_secs(14);
/// The time for which clients are watched after convergence, in which a product may still move an address back.
const AFTERMATH: Duration = Duration::from_secs(10);
/// The least time for which a stalled client is awaited. The event's duration is added, since TCP's timeout has grown meanwhile.
const PATIENCE: Duration = Duration::from_secs(5);
/// Script that captures on all ports of the switch until its input ends. A frame shows where it enters, and again where it leaves.
const CAPTURE: &str = "tcpdump -i any -s 160 -Z root -w - not host 10.10.0.3 & read -r _; kill $!; wait";

/// A load balancer under test.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Product {
    /// The build of ferrolb with this number, from a folder or from beside `lab`.
    Ferrolb {
        number: usize,
        binaries: Option<PathBuf>,
    },
    MetalLb,
}

/// A running capture. Dropping it completes the file.
struct Capture(Child);

impl fmt::Display for Product {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ferrolb { number: 1, .. } => f.write_str("ferrolb"),
            Self::Ferrolb { number, .. } => write!(f, "ferrolb-{number}"),
            Self::MetalLb => f.write_str("MetalLB"),
        }
    }
}

impl Capture {
    fn start(lab: &Lab, path: &Path) -> Result<Self, Error> {
        let file = File::create(path).map_err(system(format!("make {}", path.display())))?;
        let mut command = lab.command(SWITCH, &["sh", "-c", CAPTURE])?;
        command.stdin(Stdio::piped()).stdout(file).stderr(Stdio::null());
        command.spawn().map(Self).map_err(system("start tcpdump"))
    }
}

impl Drop for Capture {
    fn drop(&mut self) {
        // Waiting closes its standard input first.
        self.0.wait().ok();
    }
}

/// Runs the events of a scenario, and returns the losses of each.
pub(super) fn run(scenario: &Scenario, product: &Product, captures: &Path) -> Result<Vec<Losses>, Error> {
    // An API server takes a whole processor while it starts. Many at once would starve the speakers of the other labs.
    static STARTING: Mutex<()> = Mutex::new(());
    let starting = STARTING.lock();
    let lab = Lab::up(options(scenario, product))?;
    drop(starting);
    site::prepare(&lab)?;
    clock::pause(WARM_UP);

    fs::create_dir_all(captures).map_err(system(format!("make {}", captures.display())))?;
    let mut all = Vec::new();
    for (number, event) in (1..).zip(&scenario.events) {
        let step = if scenario.events.len() > 1 { format!("-{number}-{}", event.name) } else { String::new() };
        let stem = captures.join(format!("{}{step}-{product}", scenario.name.replace('/', "-")));
        let (capture, log) = (stem.with_extension("pcap"), stem.with_extension("log"));

        let mut notes = String::new();
        let losses = measure(&lab, event, &capture, &mut notes);
        if losses.as_ref().is_ok_and(|losses| losses.values().all(|loss| loss.count == 0)) {
            fs::remove_file(capture).ok();
            // An earlier run may have left one.
            fs::remove_file(log).ok();
        } else {
            append_logs(&lab, &mut notes);
            fs::write(&log, notes).map_err(system(format!("write {}", log.display())))?;
        }
        all.push(losses?);
    }
    Ok(all)
}

fn options(scenario: &Scenario, product: &Product) -> Options {
    let mut options = Options {
        nodes: scenario.cluster.nodes,
        api: Api::Kube,
        routers: vec![Router::Bird],
        // This only makes pods hosts of their own, because the values leave the distribution of routes off.
        routes: Some(RouteMode::HostGw),
        values: Some(site::values()),
        ..Options::default()
    };
    match product {
        Product::Ferrolb { binaries, .. } => options.binaries.clone_from(binaries),
        Product::MetalLb => options.metallb = true,
    }
    if !scenario.cluster.keeps_connections {
        options.speaker_flags.push("--keep-connections=false".to_owned());
    }
    if scenario.events.iter().any(|event| event.has_router_client) {
        options.hosts.push(HostVariant::RouterClient);
    }
    options
}

/// Lets one event happen to clients that were served before, and watches them until the product has come to rest.
fn measure(lab: &Lab, event: &Event, capture: &Path, notes: &mut String) -> Result<Losses, Error> {
    let site = Site::new(lab)?;
    site.serve_from(event.pods)?;
    let _capture = Capture::start(lab, capture)?;
    let clients = Clients::start(lab, &site)?;

    writeln!(notes, "{} {} begins; the owner is the first of {:?}", Timestamp::now(), event.name, site.nodes()).ok();
    let began = clock::now();
    (event.script)(&site)?;
    let duration = began.elapsed();
    writeln!(notes, "{} {} ends", Timestamp::now(), event.name).ok();

    site::converge(lab)?;
    clock::pause(AFTERMATH);
    let owner = site::converge(lab)?;
    writeln!(notes, "{} the owner is {owner}", Timestamp::now()).ok();
    clients.finish(event.silent, PATIENCE + duration, notes)
}

fn append_logs(lab: &Lab, notes: &mut String) {
    for event in lab.history() {
        writeln!(notes, "lab: {event}").ok();
    }
    for node in lab.layout().node_names() {
        let log = lab.logs(&format!("speaker-{node}")).ok().flatten().unwrap_or_default();
        write!(notes, "\n--- speaker of {node}\n{log}").ok();
    }
}
