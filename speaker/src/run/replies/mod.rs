//! Connects the speaker to the thread that writes the return path. No announcement waits for it.
//!
//! The return path outlives the speaker, so that replies go on while it restarts.

mod checks;
mod worker;

use std::io;
use std::sync::Arc;

use ferrolb_fib::links::Links;
use ferrolb_fib::plan::KernelPlan;
use tokio::sync::{oneshot, watch};

use self::worker::{State, Worker};
use super::daemon_set::{DaemonSet, END_TIMEOUT, RETURN_PATH};

/// A handle of the thread.
pub(super) struct ReplyThread {
    plan: watch::Sender<Arc<KernelPlan>>,
    pub(super) state: watch::Receiver<State>,
    removal: oneshot::Sender<()>,
}

impl ReplyThread {
    /// Starts the thread.
    pub(super) fn spawn(links: watch::Receiver<Arc<Links>>) -> io::Result<Self> {
        let (plan, plan_rx) = watch::channel(Arc::default());
        let (state_tx, state) = watch::channel(State::default());
        let (removal, removal_rx) = oneshot::channel();

        let run = Worker::new(plan_rx, links, state_tx).run(removal_rx);
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        std::thread::Builder::new().name("replies".to_owned()).spawn(move || runtime.block_on(run))?;
        Ok(Self { plan, state, removal })
    }

    pub(super) fn set(&self, plan: &Arc<KernelPlan>) {
        self.plan.send_replace(Arc::clone(plan));
    }

    /// Ends the thread. The return path is removed only if no speaker with one will follow.
    pub(super) async fn end(mut self, daemon_set: &DaemonSet) {
        let has_routes = !self.state.borrow().routes.is_empty();
        if has_routes && daemon_set.lacks(RETURN_PATH).await && self.removal.send(()).is_ok() {
            tracing::info!("the DaemonSet was deleted or no longer has a return path; removing the return path");
            let ended = async { while self.state.changed().await.is_ok() {} };
            tokio::time::timeout(END_TIMEOUT, ended).await.ok();
        }
    }
}
