//! The thread that runs the [`Reconciler`] on the kernel. Its end removes no route: the kernel forwards while a speaker restarts.

use std::io;
use std::sync::Arc;

use ferrolb_bgp::driver::RibHandle;
use ferrolb_fib::Fib;
use ferrolb_fib::driver::NetlinkKernel;
use ferrolb_fib::links::Links;
use ferrolb_fib::plan::{Desired, KernelPlan};
use ferrolb_fib::reconciler::{Input, Reconciler, Report};
use ferrolb_fib::return_path::ReturnPath;
use ferrolb_fib::tunnel::TunnelRoutes;
use ferrolb_netfilter::driver::Nftables;
use ferrolb_netfilter::node_address;
use tokio::sync::{mpsc, oneshot, watch};

use super::clock::{now, sleep_until};
use super::host::spawn_thread;
use crate::LearnedRoutes;
use crate::plan::table_name;

/// Requests that may wait for the thread.
const REQUESTS: usize = 4;

/// The routes to install.
#[derive(Debug, Clone, Default)]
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
    /// `None`: the thread has ended.
    spec: Option<watch::Sender<RouteSpec>>,
    pub(super) tunnel: watch::Sender<TunnelRoutes>,
    pub(super) report: watch::Receiver<Option<Arc<Report>>>,
    requests: mpsc::Sender<Request>,
}

/// The state of the thread.
struct Installer {
    reconciler: Reconciler,
    kernel: NetlinkKernel,
    rib: Option<Arc<RibHandle>>,
    spec: watch::Receiver<RouteSpec>,
    tunnel: watch::Receiver<TunnelRoutes>,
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
    pub(super) fn spawn(mut links: watch::Receiver<Arc<Links>>) -> io::Result<Self> {
        let (spec, spec_rx) = watch::channel(RouteSpec::default());
        let tunnel = watch::Sender::default();
        let (requests, requests_rx) = mpsc::channel(REQUESTS);
        let (report_tx, report) = watch::channel(None);
        links.mark_changed();

        let installer = Installer {
            reconciler: Reconciler::default(),
            kernel: NetlinkKernel::default(),
            rib: None,
            spec: spec_rx,
            tunnel: tunnel.subscribe(),
            links,
            requests: requests_rx,
            report: report_tx,
        };
        spawn_thread("routes", installer.run())?;
        Ok(Self { spec: Some(spec), tunnel, report, requests })
    }

    /// Sets the desired routes.
    pub(super) fn set(&self, spec: RouteSpec) {
        let Some(sender) = &self.spec else { return };
        sender.send_if_modified(|before| {
            let same = is_same(before.rib.as_ref(), spec.rib.as_ref()) && before.desired == spec.desired;
            *before = spec;
            !same
        });
    }

    /// Ends the thread. The kernel keeps all routes.
    pub(super) async fn end(&mut self) {
        self.spec = None;
        self.requests.closed().await;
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

/// Lets the node's new connections have the address of a link, as at its boot. `instance` is the gossip port.
///
/// Routers drop the node's own address when its speaker stays away. With that address as their source, neither the kubelet nor the next
/// speaker would then reach the API server. So this runs when a speaker ends, and when one starts, since the last may have been killed.
pub(super) fn use_link_addresses(instance: u16) {
    if Nftables::default().exists(&table_name(node_address::TABLE, instance))
        && let Err(error) = ferrolb_fib::driver::remove_preferred_source()
    {
        tracing::warn!(%error, "the routes keep the node's address as their source");
    }
}

/// Removes the policy routing of uninstalled features, after the thread has ended.
pub(super) fn uninstall(links: Arc<Links>, return_path: bool, tunnel: Option<TunnelRoutes>) {
    let plan = KernelPlan { return_path: return_path.then(ReturnPath::default), ..KernelPlan::default() };
    let mut reconciler = Reconciler::default();
    let inputs = [Input::Links(links), Input::Desired(Desired { plan: Arc::new(plan), complete: false })];
    for input in inputs.into_iter().chain(tunnel.map(Input::Tunnel)) {
        reconciler.handle(now(), input);
    }

    let mut kernel = NetlinkKernel::default();
    while reconciler.step(now(), &mut kernel, &mut None::<LearnedRoutes<&RibHandle>>) {}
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
            Ok(()) = self.tunnel.changed() => self.reconciler.handle(now(), Input::Tunnel(self.tunnel.borrow().clone())),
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
