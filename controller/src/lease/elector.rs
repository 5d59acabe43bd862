//! The task that reads and writes the Lease and publishes the tenure.

use std::pin::pin;
use std::time::Duration;

use jiff::Timestamp;
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::Pod;
use kube::api::PostParams;
use kube::{Api, Client};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::{Candidate, Step, Tenure};
use crate::call::{CallError, timed};
use crate::clock::now;

/// Timeout of one call.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout of the release. If the release fails, other candidates wait no longer than after a crash of the holder.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(2);

/// Runs a [`Candidate`] against the API server. A round can be cancelled safely: the next one reads the Lease again, and sees the
/// effect of a cancelled write.
#[derive(Debug)]
pub struct Elector {
    leases: Api<Lease>,
    pods: Api<Pod>,
    name: String,
    candidate: Candidate,
    /// The Lease as it was last written, with its `resourceVersion`: a holder renews without reading.
    lease: Option<Lease>,
    tenure: watch::Sender<Tenure>,
    holder: watch::Sender<Option<String>>,
}

// === impl Elector ===

impl Elector {
    /// A candidate for the Lease `namespace/name`. `identity` has to be different for every process that runs at the
    /// same time. The client should neither retry by itself nor wait longer than 5 s.
    pub fn new(client: Client, namespace: &str, name: &str, identity: &str) -> Self {
        Self {
            leases: Api::namespaced(client.clone(), namespace),
            pods: Api::namespaced(client, namespace),
            name: name.to_owned(),
            candidate: Candidate::new(identity, now()),
            lease: None,
            tenure: watch::Sender::new(Tenure::none()),
            holder: watch::Sender::new(None),
        }
    }

    /// `holderIdentity` of the Lease, up to a retry period old; `None`: no candidate holds it, or it was not read yet.
    pub fn holder(&self) -> watch::Receiver<Option<String>> {
        self.holder.subscribe()
    }

    /// Tries to get and to keep the Lease until `release` is cancelled, then releases it, so that no other candidate
    /// has to wait until it expires. Cancel it when no write is in flight any more.
    ///
    /// The channel is notified of every renewal, and as soon as the Lease is lost. Check [`Tenure::is_valid`] before each use of
    /// its value: the process may have been stopped meanwhile.
    /// [`Tenure::is_valid`]: a process that was stopped has to ask again.
    pub fn spawn(self, tasks: &TaskTracker, release: CancellationToken) -> watch::Receiver<Tenure> {
        let tenure = self.tenure.subscribe();
        tasks.spawn(self.run(release));
        tenure
    }

    async fn run(mut self, release: CancellationToken) {
        loop {
            tokio::select! {
                biased;
                () = release.cancelled() => break,
                result = self.round() => if let Err(error) = result {
                    tracing::warn!(lease = self.name, error = ferrolb_daemon::error_chain(&error), "Lease not updated");
                },
            }
            self.publish();
            let delay = self.candidate.retry_delay(now());
            tokio::select! {
                biased;
                () = release.cancelled() => break,
                () = self.watching(tokio::time::sleep(delay)) => {}
            }
        }
        self.release().await;
    }

    /// Reads the Lease, then creates, renews or takes it over if the candidate may.
    async fn round(&mut self) -> Result<(), CallError> {
        let renewing = self.candidate.step(now()) == Step::Renew;
        let mut lease = self.lease.take().filter(|_| renewing);
        if lease.is_none() {
            lease = self.call("get", self.leases.get_opt(&self.name)).await?;
            self.candidate.observe(lease.as_ref().map(|lease| lease.spec.clone().unwrap_or_default()), now());
        }
        if self.is_holder_deleted().await {
            self.candidate.holder_is_gone();
        }
        let step = self.candidate.step(now());
        if let Step::Wait(_) = step {
            return Ok(());
        }
        let mut next = lease.unwrap_or_default();
        next.metadata.name = Some(self.name.clone());
        next.spec = Some(self.candidate.proposal(Timestamp::now()));
        let began = now();
        let post = PostParams::default();
        let written = if step == Step::Create {
            self.call("create", self.leases.create(&post, &next)).await
        } else {
            self.call("update", self.leases.replace(&self.name, &post, &next)).await
        };
        match written {
            Ok(lease) => {
                self.candidate.written(lease.spec.clone().unwrap_or_default(), began, now());
                self.lease = Some(lease);
                Ok(())
            }
            // Another candidate was faster: the next round sees which.
            Err(CallError::Conflict { .. }) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Whether the holder has missed a renewal, and its pod is deleted. An uninstallation takes the permission to release the Lease
    /// before the controller stops. Identities are names of pods only if this candidate's own is one.
    async fn is_holder_deleted(&self) -> bool {
        let Some(holder) = self.candidate.overdue_holder(now()) else { return false };
        let get = |name| timed(format!("get Pod {name}"), TIMEOUT, self.pods.get_metadata_opt(name));
        matches!(get(holder).await, Ok(None)) && matches!(get(self.candidate.identity()).await, Ok(Some(_)))
    }

    async fn call<T>(&self, verb: &str, request: impl Future<Output = kube::Result<T>>) -> Result<T, CallError> {
        self.watching(timed(format!("{verb} Lease {}", self.name), TIMEOUT, request)).await
    }

    /// Awaits `future`, and publishes the end of the tenure if it expires meanwhile.
    async fn watching<T>(&self, future: impl Future<Output = T>) -> T {
        let mut future = pin!(future);
        loop {
            let deadline = self.tenure.borrow().deadline();
            let Some(deadline) = deadline else { return future.await };
            tokio::select! {
                biased;
                output = &mut future => return output,
                () = tokio::time::sleep_until(deadline.into()) => self.publish(),
            }
        }
    }

    fn publish(&self) {
        self.holder.send_if_modified(|holder| {
            let is_new = holder.as_deref() != self.candidate.holder();
            if is_new {
                *holder = self.candidate.holder().map(str::to_owned);
            }
            is_new
        });
        let tenure = self.candidate.tenure(now());
        let before = self.tenure.send_replace(tenure);
        match (before.deadline().is_some(), tenure.deadline().is_some()) {
            (false, true) => tracing::info!(lease = self.name, "Lease acquired"),
            (true, false) => tracing::warn!(lease = self.name, "Lease lost"),
            _ => {}
        }
    }

    async fn release(mut self) {
        let is_holder = self.candidate.release();
        self.tenure.send_replace(Tenure::none());
        if !is_holder {
            return;
        }
        let release = async {
            // A cancelled write may have changed the Lease.
            let Some(mut lease) = self.leases.get_opt(&self.name).await? else { return Ok(()) };
            let holder = lease.spec.as_mut().and_then(|spec| spec.holder_identity.as_mut());
            if let Some(holder) = holder.filter(|holder| *holder == self.candidate.identity()) {
                // An empty name rather than none, as other tools write on release.
                holder.clear();
                self.leases.replace(&self.name, &PostParams::default(), &lease).await?;
            }
            Ok(())
        };
        match timed(format!("release Lease {}", self.name), RELEASE_TIMEOUT, release).await {
            Ok(()) => tracing::info!(lease = self.name, "Lease released"),
            Err(error) => tracing::warn!(error = ferrolb_daemon::error_chain(&error), "Lease not released"),
        }
    }
}
