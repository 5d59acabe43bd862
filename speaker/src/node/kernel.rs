//! The routes of a node's kernel: the desired routes for the reconciler, and its report.

use std::sync::Arc;
use std::time::Duration;

use ferrolb_fib::plan::{Desired, Owner};
use ferrolb_fib::reconciler::Report;
use ferrolb_fib::return_path::Gateways;

use super::time::Time;
use super::{Input, Node, Observation, Output};
use crate::plan::{is_taking_over, lacks_needed_sessions};

/// Longest wait for the routes to the pods of other nodes before this node announces Services whose pods may run there.
const POD_ROUTES_TIMEOUT: Duration = Duration::from_secs(10);

/// What the node knows about the routes of its kernel.
#[derive(Debug, Default)]
pub(super) struct KernelRoutes {
    /// The last output.
    desired: Desired,
    /// `None`: the reconciler has not looked yet.
    report: Option<Arc<Report>>,
    pod_routes: PodRoutes,
}

/// The wait of a new process for the routes to the pods of other nodes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum PodRoutes {
    /// This node has not distributed routes so far.
    #[default]
    NotAwaited,
    AwaitedUntil(Time),
    /// The kernel has them, or the time is over.
    Present,
}

// === impl KernelRoutes ===

impl KernelRoutes {
    pub(super) const fn next_deadline(&self) -> Option<Time> {
        match self.pod_routes {
            PodRoutes::AwaitedUntil(at) => Some(at),
            PodRoutes::NotAwaited | PodRoutes::Present => None,
        }
    }
}

// === impl Node ===

impl Node {
    /// The same node with the gateways that its kernel has, so that they keep their marks.
    #[must_use]
    pub fn with_return_gateways(mut self, gateways: Gateways) -> Self {
        self.snapshot.return_gateways = gateways;
        self
    }

    /// The last report about the kernel's routes; `None`: there is none yet, or the kernel is left alone.
    pub const fn kernel_report(&self) -> Option<&Arc<Report>> {
        self.kernel.report.as_ref()
    }

    pub(super) fn observe_kernel(&mut self, now: Time, observation: &Observation) {
        if let Observation::KernelRoutes(report) = observation {
            self.kernel.report = Some(Arc::clone(report));
        }
        if matches!(observation, Observation::KernelRoutes(_) | Observation::Links(_) | Observation::Bgp(_)) {
            self.update_kernel(now);
        }
    }

    /// Sets the routes to install, once the links are known.
    pub(super) fn update_kernel(&mut self, now: Time) {
        if self.links.all().is_empty() {
            return;
        }

        let plan = Arc::clone(&self.plan.kernel);
        // A session that waits for its Secret is not planned, but the routes that it gave an earlier process are still right.
        let has_all_sessions = self.snapshot.routing().is_none_or(|config| !lacks_needed_sessions(config));
        let may_sweep = plan.owner == Owner::Ferrolb && !is_taking_over(&self.snapshot);
        let complete = may_sweep && has_all_sessions && self.sessions.is_complete(|_| true);
        let desired = Desired { plan, complete };
        if self.kernel.desired != desired {
            self.outputs.push_back(Output::KernelRoutes(desired.clone()));
        }
        // An equal plan too, so that the next comparison is one of pointers.
        self.kernel.desired = desired;

        let pod_routes = self.pod_routes(now);
        self.kernel.pod_routes = pod_routes;
        let unreachable = matches!(pod_routes, PodRoutes::AwaitedUntil(_));
        if pod_routes != PodRoutes::NotAwaited && unreachable != self.snapshot.host.pods_unreachable {
            self.outputs.push_back(Output::Handle(Input::PodsUnreachable(unreachable)));
        }
    }

    /// The next state of the wait for the routes to pods.
    fn pod_routes(&self, now: Time) -> PodRoutes {
        let installs = self.plan.kernel.owner == Owner::Ferrolb;
        let until = match self.kernel.pod_routes {
            PodRoutes::NotAwaited if installs => now + POD_ROUTES_TIMEOUT,
            PodRoutes::AwaitedUntil(until) => until,
            state @ (PodRoutes::NotAwaited | PodRoutes::Present) => return state,
        };

        if !installs || self.has_pod_routes() {
            PodRoutes::Present
        } else if now < until {
            PodRoutes::AwaitedUntil(until)
        } else {
            tracing::warn!("some nodes have not advertised their pods yet; announcing Services anyway");
            PodRoutes::Present
        }
    }

    /// Whether the routes to the pods of other members are there: left by an earlier process, made from Node objects, or learned.
    fn has_pod_routes(&self) -> bool {
        if let Some(report) = &self.kernel.report
            && (report.inherited || (report.plan.has_pod_routes() && report.failures.is_empty()))
        {
            return true;
        }
        let view = &self.snapshot.view;
        view.ready && self.sessions.is_complete(|node| view.members.keys().any(|member| member.as_str() == node))
    }
}
