//! The thread that runs the [`Reconciler`] on the kernel. Its end removes no route: the kernel forwards while a speaker restarts.

use std::io;
use std::sync::Arc;

use ferrolb_bgp::driver::RibHandle;
use ferrolb_fib::Fib;
use ferrolb_fib::driver::NetlinkKernel;
use ferrolb_fib::links::Links;
use ferrolb_fib::plan::Desired;
use ferrolb_fib::reconciler::{Input, Reconciler, Report};
use tokio::sync::{mpsc, oneshot, watch};

use super::{now, sleep_until};
use crate::LearnedRoutes;

/// Requests that may wait for the thread.
const REQUESTS: usize = 4;

/// The routes to install.
#[derive(Debug, Clone)]
pub(super) struct RouteSpec {
    pub(super) desired: Desired,
    /// The source of learned routes; `None` without BGP peers.
    pub(super) rib: Option<Arc<RibHandle>>,
}

/// A request for a copy of the installed routes. The answer is `None` while this speaker installs none.
type Request = oneshot::Sender<Option<Fib>>;

/// A handle of the thread that installs routes.
#[derive(Debug)]
pub(super) struct Routes {
    spec: watch::Sender<RouteSpec>,
    report: watch::Receiver<Option<Arc<Report>>>,
    requests: mpsc::Sender<Request>,
}

/// The state of the thread.
struct Installer {
    reconciler: Reconciler,
    kernel: NetlinkKernel,
    rib: Option<Arc<RibHandle>>,
    spec: watch::Receiver<RouteSpec>,
    links: watch::Receiver<Arc<Links>>,
    requests: mpsc::Receiver<Request>,
    report: watch::Sender<Option<Arc<Report>>>,
}

// === impl Routes ===

impl Routes {
    /// Starts the thread.
    ///
    /// # Errors
    /// The thread cannot be created.
    pub(super) fn spawn(mut links: watch::Receiver<Arc<Links>>, spec: RouteSpec) -> io::Result<Self> {
        let (spec, mut spec_rx) = watch::channel(spec);
        let (requests, requests_rx) = mpsc::channel(REQUESTS);
        let (report_tx, report) = watch::channel(None);
        spec_rx.mark_changed();
        links.mark_changed();

        let installer = Installer {
            reconciler: Reconciler::default(),
            kernel: NetlinkKernel::default(),
            rib: None,
            spec: spec_rx,
            links,
            requests: requests_rx,
            report: report_tx,
        };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        std::thread::Builder::new().name("routes".to_owned()).spawn(move || runtime.block_on(installer.run()))?;
        Ok(Self { spec, report, requests })
    }

    /// Sets the desired routes.
    pub(super) fn set(&self, spec: RouteSpec) {
        self.spec.send_if_modified(|before| {
            let same = is_same(before.rib.as_ref(), spec.rib.as_ref()) && before.desired == spec.desired;
            *before = spec;
            !same
        });
    }

    /// Ends the thread. The kernel keeps all routes.
    pub(super) async fn end(self) {
        let Self { spec, mut report, .. } = self;
        drop(spec);
        while report.changed().await.is_ok() {}
    }

    /// A copy of the installed routes; `None` while this speaker installs none.
    pub(super) fn fib(&self) -> impl Future<Output = Option<Fib>> + Send + use<> {
        let requests = self.requests.clone();
        async move {
            let (reply, fib) = oneshot::channel();
            requests.send(reply).await.ok()?;
            fib.await.ok()?
        }
    }
}

/// The next report; waits for ever where the kernel is left alone.
pub(super) async fn changed(routes: &mut Option<Routes>) -> Arc<Report> {
    if let Some(Routes { report, .. }) = routes
        && report.changed().await.is_ok()
        && let Some(report) = report.borrow_and_update().clone()
    {
        return report;
    }
    std::future::pending().await
}

// === impl Installer ===

impl Installer {
    /// Runs until the speaker drops its handle.
    async fn run(mut self) {
        // The plan is read before every step. It changes before sessions end, whose routes may belong to BIRD then.
        while let Ok(has_changed) = self.spec.has_changed() {
            if has_changed {
                self.read_spec();
            }
            if self.links.has_changed().unwrap_or_default() {
                let links = Arc::clone(&self.links.borrow_and_update());
                self.reconciler.handle(now(), Input::Links(links));
            }

            let is_busy = self.reconciler.step(now(), &mut self.kernel, &mut self.rib.as_deref().map(LearnedRoutes));
            if !is_same(self.report.borrow().as_ref(), self.reconciler.report()) {
                self.report.send_replace(self.reconciler.report().cloned());
            }
            self.wait(is_busy).await;
        }
    }

    fn read_spec(&mut self) {
        let RouteSpec { desired, rib } = self.spec.borrow_and_update().clone();
        self.reconciler.handle(now(), Input::Desired(desired));
        if !is_same(self.rib.as_ref(), rib.as_ref()) {
            self.rib = rib;
            self.reconciler.handle(now(), Input::RibReplaced);
        }
    }

    /// Waits for the next event. While the reconciler is busy, only takes one that has happened.
    async fn wait(&mut self, is_busy: bool) {
        let deadline = self.reconciler.next_deadline();
        tokio::select! {
            biased;
            _ = self.spec.changed() => self.spec.mark_changed(),
            Ok(()) = self.links.changed() => self.links.mark_changed(),
            Some(reply) = self.requests.recv() => drop(reply.send(self.reconciler.fib().cloned())),
            () = rib_changed(self.rib.as_deref()) => self.reconciler.handle(now(), Input::RibChanged),
            () = tokio::task::yield_now(), if is_busy => {}
            () = self.kernel.notified(), if !is_busy && self.reconciler.awaits_notifications() => {}
            () = sleep_until(deadline), if !is_busy && deadline.is_some() => {}
        }
    }
}

async fn rib_changed(rib: Option<&RibHandle>) {
    match rib {
        Some(rib) => rib.changed().await,
        None => std::future::pending().await,
    }
}

fn is_same<T>(one: Option<&Arc<T>>, other: Option<&Arc<T>>) -> bool {
    one.map(Arc::as_ptr) == other.map(Arc::as_ptr)
}
