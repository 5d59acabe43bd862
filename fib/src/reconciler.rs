//! The state machine that makes the kernel hold a [`KernelPlan`] and the routes that BGP has learned. It uses no clock and no socket.
//!
//! ```text
//! plan, links, learned routes, notifications ──> Reconciler ──> requests to the kernel and the RIB; a report
//!                                                    ^────────────── their answers
//! ```
//!
//! Each kind of kernel state is a `Part`. An input only marks what is to be done, and [`poll`](Reconciler::poll) picks the most urgent
//! of that, a slice at a time. Each output is answered before the next input or `poll`; [`step`](Reconciler::step) does so.

mod main_table;
mod next_hops;
mod pacer;
mod policy_routing;
mod report;
mod selection;
mod transfer;

use std::collections::BTreeSet;
use std::error::Error;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ipnet::IpNet;

use self::main_table::MainTable;
use self::policy_routing::PolicyRouting;
pub use self::report::{Failure, Report};
use self::transfer::Transfer;
use crate::Fib;
use crate::kernel::{Answer, Kernel, Notification, Request};
use crate::links::Links;
use crate::plan::{Desired, KernelPlan, Owner};
use crate::routes::{BIRD, BgpRoute, MAIN_TABLE, PROTOCOL};
use crate::tunnel::TunnelRoutes;

/// Routes that are handled between two checks for other work.
const SLICE: usize = 1000;
/// Shortest interval between two comparisons with the kernel that no notification has asked for.
const REPAIR_EVERY: Duration = Duration::from_secs(5);
/// Pause after the kernel could not be asked.
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// Interval of reports while there is work without a break.
const REPORT_EVERY: Duration = Duration::from_secs(1);
/// Time for which BIRD may still run after its routes were taken over. A BIRD that runs for longer is meant to.
const BIRD_ENDS_WITHIN: Duration = Duration::from_secs(120);

/// An event that the reconciler handles.
#[derive(Debug)]
pub enum Input {
    /// What the kernel should hold.
    Desired(Desired),
    /// The links of this node. Nothing is done before they are known.
    Links(Arc<Links>),
    /// The rules and routes of the tunnel. Until this input, they are left alone.
    Tunnel(TunnelRoutes),
    /// The RIB has changed routes.
    RibChanged,
    /// There is another RIB, which has not been told anything yet.
    RibReplaced,
    /// A notification of the kernel.
    Notified(Notification),
    /// The answer to [`Output::Learn`].
    Learned(Vec<(IpNet, BgpRoute)>),
    /// The answer to [`Output::Kernel`].
    Answer(Answer),
    /// The kernel could not be asked.
    Failed,
}

/// A call of the kernel or the RIB.
#[derive(Debug)]
pub enum Output {
    /// Send this request.
    Kernel(Request),
    /// [`Rib::take`] at most so many routes.
    Learn(usize),
    /// [`Rib::mark_all_changed`].
    MarkAllChanged,
    /// [`Rib::set_unresolvable`].
    Unresolvable(BTreeSet<IpAddr>),
}

/// The source of learned routes.
pub trait Rib {
    /// Takes changed routes. Fewer than `at_most` means that none is left.
    fn take(&mut self, at_most: usize) -> Vec<(IpNet, BgpRoute)>;

    /// Marks all routes as changed.
    fn mark_all_changed(&mut self);

    /// Sets the next hops that do not work, so that paths with others are preferred.
    fn set_unresolvable(&mut self, next_hops: BTreeSet<IpAddr>);
}

/// The reconciler of one kind of kernel state.
trait Part {
    /// Takes note of a new plan or new links.
    fn configure(&mut self, now: Instant, desired: &Desired, links: &Arc<Links>);

    fn notified(&mut self, now: Instant, notification: &Notification);

    /// Handles the answer to the last request; `None`: there is none, and what the request has changed is unknown.
    fn answered(&mut self, now: Instant, answer: Option<Answer>);

    fn handle_deadline(&mut self, now: Instant);

    fn next_deadline(&self) -> Option<Instant>;

    fn poll(&mut self) -> Option<Output>;
}

/// The state machine.
#[derive(Debug, Default)]
pub struct Reconciler {
    desired: Desired,
    links: Arc<Links>,
    /// Routes that change hands or are removed. That comes before all else.
    transfer: Option<Transfer>,
    /// Time until which BIRD's new routes are taken over too.
    takes_over_until: Option<Instant>,
    policy_routing: PolicyRouting,
    /// `None` unless this program installs routes.
    main_table: Option<MainTable>,
    /// Position in [`parts`](Self::parts) of the one that has made the last output.
    asking: usize,
    /// End of the pause after a failure.
    retry_at: Option<Instant>,
    /// The last request has failed, and that is in the log.
    failing: bool,
    report: Option<Arc<Report>>,
    /// Time of the first change that the report does not reflect.
    unreported_since: Option<Instant>,
    /// A report is made even though there is more to do.
    report_is_due: bool,
}

// === impl Reconciler ===

impl Reconciler {
    /// Handles an input.
    pub fn handle(&mut self, now: Instant, input: Input) {
        // What a notification changes shows in the answers to the requests that it causes.
        if !matches!(input, Input::Notified(_)) {
            self.unreported_since.get_or_insert(now);
        }

        match (input, &mut self.main_table) {
            (Input::Desired(desired), _) => {
                if desired.plan.owner != self.desired.plan.owner {
                    self.change_owner(now, &desired.plan);
                }
                self.desired = desired;
                self.configure(now);
            }
            (Input::Links(links), _) => {
                self.links = links;
                self.configure(now);
            }
            (Input::Tunnel(tunnel), _) => {
                self.policy_routing.tunnel = Some(tunnel);
                self.policy_routing.configure(now, &self.desired, &self.links);
            }
            (Input::Notified(notification), _) => self.notified(now, notification),
            (Input::Answer(answer), _) => {
                self.failing = false;
                self.answered(now, Some(answer));
            }
            (Input::Failed, _) => {
                self.retry_at = Some(now + RETRY_AFTER);
                self.answered(now, None);
            }
            (Input::RibChanged, Some(table)) => table.rib_changed(),
            (Input::RibReplaced, Some(table)) => table.rib_replaced(),
            (Input::Learned(routes), Some(table)) => table.learned(routes),
            (Input::RibChanged | Input::RibReplaced | Input::Learned(_), None) => {}
        }
    }

    /// Handles the expiry of [`next_deadline`](Self::next_deadline). An early call does no harm.
    pub fn handle_deadline(&mut self, now: Instant) {
        self.retry_at.take_if(|at| *at <= now);
        self.report_is_due = self.unreported_since.is_some_and(|since| since + REPORT_EVERY <= now);
        for part in self.parts().into_iter().flatten() {
            part.handle_deadline(now);
        }
    }

    /// Time at which to call [`handle_deadline`](Self::handle_deadline).
    pub fn next_deadline(&self) -> Option<Instant> {
        if self.retry_at.is_some() {
            return self.retry_at;
        }
        let main_table = self.main_table.as_ref().and_then(Part::next_deadline);
        self.policy_routing.next_deadline().into_iter().chain(main_table).min()
    }

    /// The next output to carry out.
    pub fn poll(&mut self) -> Option<Output> {
        if self.links.is_empty() || self.retry_at.is_some() {
            return None;
        }
        if self.report_is_due && self.main_table.as_ref().is_some_and(MainTable::can_report) {
            self.update_report();
        }

        let first = self.parts().into_iter().enumerate().find_map(|(position, part)| Some((position, part?.poll()?)));
        if let Some((position, output)) = first {
            self.asking = position;
            return Some(output);
        }

        if self.unreported_since.is_some() {
            self.update_report();
        }
        None
    }

    /// Reads the kernel's notifications, handles a deadline that is due, and carries out one output. Returns whether there was one.
    ///
    /// Routes that one step takes from the RIB are written by a later one. So if the plan changes before the sessions end, and is handled
    /// between any two steps, no route is removed that another program is to inherit.
    pub fn step(&mut self, now: Instant, kernel: &mut impl Kernel, rib: &mut impl Rib) -> bool {
        self.handle_deadline(now);
        if self.awaits_notifications() {
            match kernel.notifications() {
                Ok(notifications) => {
                    for notification in notifications {
                        self.handle(now, Input::Notified(notification));
                    }
                }
                Err(error) => self.fail(now, &error),
            }
        }

        let Some(output) = self.poll() else { return false };
        match output {
            Output::Kernel(request) => match request.send(kernel) {
                Ok(answer) => self.handle(now, Input::Answer(answer)),
                Err(error) => self.fail(now, &error),
            },
            Output::Learn(at_most) => self.handle(now, Input::Learned(rib.take(at_most))),
            Output::MarkAllChanged => rib.mark_all_changed(),
            Output::Unresolvable(next_hops) => rib.set_unresolvable(next_hops),
        }
        true
    }

    /// Whether [`step`](Self::step) reads notifications.
    pub fn awaits_notifications(&self) -> bool {
        (self.main_table.is_some() || self.policy_routing.is_active()) && self.retry_at.is_none()
    }

    /// What works and what does not; `None`: the reconciler has not looked yet. It is another `Arc` only if it differs.
    pub const fn report(&self) -> Option<&Arc<Report>> {
        self.report.as_ref()
    }

    /// The routes and their states; `None` while this program installs none, or has not read them yet.
    pub fn fib(&self) -> Option<&Fib> {
        self.main_table.as_ref()?.fib()
    }

    /// The parts, the most urgent first.
    fn parts(&mut self) -> [Option<&mut dyn Part>; 3] {
        [as_part(&mut self.transfer), Some(&mut self.policy_routing), as_part(&mut self.main_table)]
    }

    fn change_owner(&mut self, now: Instant, plan: &KernelPlan) {
        let takes_over = plan.owner == Owner::Ferrolb && plan.take_over_from_bird;
        self.takes_over_until = takes_over.then(|| now + BIRD_ENDS_WITHIN);
        self.transfer = match plan.owner {
            Owner::Nobody => Some(Transfer::new(PROTOCOL, None)),
            Owner::Bird => Some(Transfer::new(PROTOCOL, Some(BIRD))),
            Owner::Ferrolb if takes_over => Some(Transfer::new(BIRD, Some(PROTOCOL))),
            Owner::Ferrolb | Owner::Unknown => None,
        };
        self.main_table = (plan.owner == Owner::Ferrolb).then(|| MainTable::new(now, plan));
    }

    fn configure(&mut self, now: Instant) {
        let desired = self.desired.clone();
        let links = Arc::clone(&self.links);
        for part in self.parts().into_iter().flatten() {
            part.configure(now, &desired, &links);
        }
    }

    fn notified(&mut self, now: Instant, mut notification: Notification) {
        // A route that BIRD adds while it ends would stay for ever, in the way of this program's.
        let may_be_birds = match &notification {
            Notification::RouteAdded(route) => route.table == MAIN_TABLE && route.protocol == BIRD,
            Notification::Overrun => true,
            Notification::RouteRemoved(_) | Notification::Rule | Notification::Link(_) => false,
        };
        if may_be_birds && self.takes_over_until.is_some_and(|until| now < until) {
            self.transfer = Some(Transfer::new(BIRD, Some(PROTOCOL)));
            // The main table must not yield to that route. It finds it in a dump, after the transfer.
            notification = Notification::Overrun;
        }

        for part in self.parts().into_iter().flatten() {
            part.notified(now, &notification);
        }
    }

    fn answered(&mut self, now: Instant, answer: Option<Answer>) {
        let asking = self.asking;
        if let Some(part) = self.parts().into_iter().nth(asking).flatten() {
            part.answered(now, answer);
        }
    }

    fn fail(&mut self, now: Instant, error: &std::io::Error) {
        if !std::mem::replace(&mut self.failing, true) {
            tracing::error!(error = error as &dyn Error, "routes cannot be installed; retrying");
        }
        self.handle(now, Input::Failed);
    }

    fn update_report(&mut self) {
        self.unreported_since = None;
        self.report_is_due = false;
        let mut report = match &self.main_table {
            Some(table) => table.report(),
            None => Report { plan: Arc::clone(&self.desired.plan), ..Report::default() },
        };
        report.refused_tables.clone_from(&self.policy_routing.refused);

        if self.report.as_deref() != Some(&report) {
            self.report = Some(Arc::new(report));
        }
    }
}

fn as_part<P: Part>(part: &mut Option<P>) -> Option<&mut dyn Part> {
    Some(part.as_mut()?)
}

/// `None` is a node without BGP.
impl<R: Rib> Rib for Option<R> {
    fn take(&mut self, at_most: usize) -> Vec<(IpNet, BgpRoute)> {
        self.as_mut().map_or_default(|rib| rib.take(at_most))
    }

    fn mark_all_changed(&mut self) {
        if let Some(rib) = self {
            rib.mark_all_changed();
        }
    }

    fn set_unresolvable(&mut self, next_hops: BTreeSet<IpAddr>) {
        if let Some(rib) = self {
            rib.set_unresolvable(next_hops);
        }
    }
}
