//! The events of a routed data centre, and what clients lose in each. Chaos draws them, and tests and a bench have fixed lists.
//!
//! | event | with two leaves | in racks |
//! | --- | --- | --- |
//! | an update | nothing is lost | the same |
//! | maintenance, a password, a hold time, a reset | nothing is lost | new connections fail while passwords differ, and for 5 s more |
//! | a leaf crashes or falls silent | new connections fail for less than a second | not drawn |
//! | a node crashes and boots | all is whole again afterwards | the same |
//!
//! Only the crash of a node may break an open connection.

mod event;
mod site;
mod values;

use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

pub use self::event::Event;
pub use self::site::Site;
pub use self::values::Values;
use crate::error::Error;
use crate::flows::{Flow, Traffic};
use crate::lab::{Packets, Ping};
use crate::layout::Fabric;
use crate::probe::{ProbeOptions, ProbeReport};

/// The page that has the configuration of the fabrics.
pub(crate) const MANUAL: &str = include_str!("../../../docs/racks.md");
/// The password that the page gives all sessions.
pub(crate) const FIRST_PASSWORD: &str = "change-me";

/// Number of the open connections, of which half are idle.
const OPEN: usize = 80;
/// The pause between two exchanges of a busy connection, and between two new connections.
const PACE: Duration = Duration::from_millis(100);
const EVERY: Duration = Duration::from_millis(10);
/// Time without a failure before and after an event. It is longer than the timeout of a new connection.
const QUIET: Duration = Duration::from_secs(2);
/// Time without an answer after which an open connection counts as broken.
const TIMEOUT: Duration = Duration::from_secs(30);

/// What clients and pods have seen of an event.
#[derive(Debug)]
pub struct Outcome {
    /// The event.
    pub event: Event,
    fabric: Fabric,
    /// The open connections that have broken, and the number of all.
    pub broken: Vec<Flow>,
    pub(crate) open: usize,
    /// The new connections to the Service's last address.
    pub new: ProbeReport,
    /// The pings between pods.
    pub pings: Packets,
}

impl Site<'_> {
    /// Does an event while the client has open connections and makes new ones, and pods ping each other.
    ///
    /// # Errors
    /// A step fails, or the fabric is not whole again afterwards.
    pub fn observe(&mut self, event: Event) -> Result<Outcome, Error> {
        let targets = self.addresses.iter().cycle().take(OPEN / 2).map(|address| SocketAddr::new(*address, 80));
        let targets: Vec<SocketAddr> = targets.collect();
        let Some(target) = targets.last() else {
            return Err(Error::Refused { reason: "the Service has no address".to_owned() });
        };
        let options = ProbeOptions { duration: Duration::from_secs(500), every: EVERY, ..ProbeOptions::new(*target) };
        let before = self.lab.probe(&options)?;
        before.wait_until_none_fails(QUIET)?;
        drop(before);

        let mut flows = self.lab.flows()?;
        flows.pace(PACE)?;
        flows.open(&targets, &[Traffic::Idle, Traffic::Busy])?;
        if !flows.check()?.iter().all(Flow::works) {
            return Err(Error::Refused { reason: format!("{event}: a connection broke before the event") });
        }
        // A crash would end the pings of the node's pod.
        let pings = if matches!(event, Event::Boot(_)) { Vec::new() } else { self.ping_pods()? };
        let probe = self.lab.probe(&options)?;
        probe.wait_until_running()?;

        event.run(self)?;
        probe.wait_until_none_fails(QUIET)?;

        let new = probe.finish()?;
        let mut sum = Packets { sent: 0, lost: 0 };
        for packets in pings.into_iter().map(Ping::finish) {
            let Packets { sent, lost } = packets?;
            sum = Packets { sent: sum.sent + sent, lost: sum.lost + lost };
        }
        let mut broken = flows.check_within(if matches!(event, Event::Boot(_)) { QUIET } else { TIMEOUT })?;
        let open = broken.len();
        broken.retain(|flow| !flow.works());
        Ok(Outcome { event, fabric: self.fabric, broken, open, new, pings: sum })
    }
}

impl Outcome {
    /// Whether the losses are within the table of this module.
    pub fn is_within_bounds(&self) -> bool {
        let may_fail_for = match (self.event, self.fabric) {
            (Event::Boot(_), _) => return true,
            (Event::Crash(_) | Event::Silence(_), _) => Duration::from_secs(1),
            (Event::Update, _) | (_, Fabric::Numbered | Fabric::Unnumbered) => {
                return self.broken.is_empty() && self.new.failures == 0 && self.pings.lost == 0;
            }
            (_, Fabric::Racks) => event::INTERRUPTION + Duration::from_secs(5),
        };
        self.broken.is_empty() && self.new.failing_for() < may_fail_for
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { event, broken, open, new, pings: Packets { sent, lost }, .. } = self;
        write!(
            f,
            "{event}: {} of {open} open connections broken; {lost} of {sent} pings lost; new: {}",
            broken.len(),
            new.losses()
        )
    }
}
