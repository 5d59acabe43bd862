//! The thread that keeps the return path.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use ferrolb_fib::driver::write_return_routes;
use ferrolb_fib::links::Links;
use ferrolb_fib::plan::KernelPlan;
use ferrolb_fib::return_path::{ReturnPath, ReturnRoute};
use ferrolb_netfilter::return_path;
use tokio::sync::{oneshot, watch};

use crate::run::host::{LazyTables, has_net_admin};
use crate::run::leftovers::Feature;

/// Least time between two rounds, so that a program that keeps deleting the table takes no processor.
const PAUSE: Duration = Duration::from_millis(20);
/// Interval in which policy rules and routes are repaired. A network manager may remove them.
const INTERVAL: Duration = Duration::from_secs(1);

/// The state of the return path.
#[derive(Debug, Default, PartialEq, Eq)]
pub(in crate::run) struct State {
    pub(in crate::run) routes: Vec<ReturnRoute>,
    /// The routes whose link has an earlier gateway.
    pub(super) ignored: Vec<ReturnRoute>,
    pub(super) error: Option<String>,
}

/// The state of the thread.
pub(super) struct Worker {
    plan: watch::Receiver<Arc<KernelPlan>>,
    links: watch::Receiver<Arc<Links>>,
    state: watch::Sender<State>,
    marks: LazyTables,
    /// Whether the kernel has a return path; `None`: it may have that of an earlier process.
    has_return_path: Option<bool>,
}

impl Worker {
    pub(super) fn new(
        plan: watch::Receiver<Arc<KernelPlan>>,
        links: watch::Receiver<Arc<Links>>,
        state: watch::Sender<State>,
    ) -> Self {
        let marks = LazyTables::new(return_path::TABLE);
        Self { plan, links, state, marks, has_return_path: None }
    }

    /// Runs until the speaker asks for the removal of the return path, or drops its handle.
    pub(super) async fn run(mut self, mut removal: oneshot::Receiver<()>) {
        loop {
            let has_return_path = self.has_return_path == Some(true);
            tokio::select! {
                asked = &mut removal => {
                    if asked.is_ok() {
                        self.keep_return_path(None);
                    }
                    return;
                }
                Ok(()) = self.plan.changed() => {}
                Ok(()) = self.links.changed() => {}
                () = self.marks.changed(), if has_return_path => {}
                () = tokio::time::sleep(INTERVAL), if has_return_path => {}
            }

            let plan = Arc::clone(&self.plan.borrow_and_update());
            self.keep_return_path(plan.return_path.as_ref());
            tokio::time::sleep(PAUSE).await;
        }
    }

    fn keep_return_path(&mut self, desired: Option<&ReturnPath>) {
        // Only `enabled: false` removes the rules of another process, and not those of another installation.
        let is_left_alone = |path: &ReturnPath| path.gateways.is_empty() && Feature::ReturnPath.is_maintained();
        if self.has_return_path.is_none() && desired.is_none_or(is_left_alone) {
            return;
        }
        let path = desired.cloned().unwrap_or_default();
        let (routes, ignored) = path.routes(&self.links.borrow_and_update());

        let mut error = None;
        if !has_net_admin() {
            error = Some("the speaker lacks the capability NET_ADMIN".to_owned());
            self.has_return_path = Some(false);
        } else if !routes.is_empty() || self.has_return_path != Some(false) {
            error = self.write(&path, &routes).err();
            self.has_return_path = Some(!routes.is_empty() || error.is_some());
        }

        let state = State { routes, ignored, error };
        self.state.send_if_modified(|before| std::mem::replace(before, state) != *before);
    }

    fn write(&mut self, path: &ReturnPath, routes: &[ReturnRoute]) -> Result<(), String> {
        let gateways: Vec<_> =
            routes.iter().map(|route| (route.gateway, route.interface.as_str(), route.mark)).collect();
        let tables = return_path::tables(&gateways, path.mask, &path.pools);

        let refused = |what: &str, error: io::Error| format!("the kernel rejects {what}: {error}");
        let marked = self.marks.write(tables).map_err(|error| refused("its nftables table", error));
        marked.and(write_return_routes(routes, path.mask).map_err(|error| refused("a policy rule or route", error)))
    }
}
