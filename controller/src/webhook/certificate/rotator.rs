//! The task that rotates the certificate: reads the Secret, acts on [`decide`], serves the certificate, and injects the CA.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ferrolb_daemon::tls::Identity;
use jiff::Timestamp;
use kube::Client;
use kube::runtime::watcher::DefaultBackoff;
use tokio::sync::{Notify, watch};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::ca::{CertificateError, create, renew};
use super::decision::{Decision, decide};
use super::inject::{Injection, Target, inject};
use super::objects::{Objects, describe};
use super::secret::{SecretData, ServiceName};
use crate::call::CallError;

/// Longest time between two rounds, even without watch events.
const LONGEST_WAIT: Duration = Duration::from_secs(600);
/// Shortest time between two rounds: another client may write the same objects again and again.
const SHORTEST_WAIT: Duration = Duration::from_millis(250);

/// Error of a round; the next round retries.
#[derive(Debug, thiserror::Error)]
enum RoundError {
    #[error(transparent)]
    Call(#[from] CallError),
    #[error("no certificate")]
    Certificate(#[from] CertificateError),
}

/// Keeps a certificate in a Secret, as cert-controller does, and publishes it.
#[derive(Debug)]
pub struct CertRotator {
    objects: Objects,
    service: ServiceName,
    identity: watch::Sender<Option<Identity>>,
    /// The last log message about each object that the CA cannot be injected into.
    logged: BTreeMap<Target, &'static str>,
}

// === impl CertRotator ===

impl CertRotator {
    /// Keeps the certificate of `service` in the Secret `secret` of its namespace. The channel holds the certificate to
    /// serve.
    pub fn new(client: Client, service: ServiceName, secret: &str) -> (Self, watch::Receiver<Option<Identity>>) {
        let (identity, receiver) = watch::channel(None);
        let objects = Objects::new(client, &service.namespace, secret);
        (Self { objects, service, identity, logged: BTreeMap::new() }, receiver)
    }

    /// Runs until `shutdown`. All state is in the cluster, so the future may be dropped at any time.
    pub async fn run(mut self, tasks: TaskTracker, shutdown: CancellationToken) {
        let changed = Arc::new(Notify::new());
        self.objects.watch(&changed, &tasks, &shutdown);
        let mut backoff = DefaultBackoff::default();
        loop {
            let round = tokio::select! {
                biased;
                () = shutdown.cancelled() => return,
                round = self.round() => round,
            };
            let wait = match round {
                Ok(wait) => {
                    backoff = DefaultBackoff::default();
                    wait
                }
                Err(RoundError::Call(error @ CallError::Conflict { .. })) => {
                    tracing::debug!(
                        error = ferrolb_daemon::error_chain(&error),
                        "write conflict; reading the webhook certificate again"
                    );
                    backoff.next().unwrap_or(LONGEST_WAIT)
                }
                Err(error) => {
                    let wait = backoff.next().unwrap_or(LONGEST_WAIT);
                    let error = ferrolb_daemon::error_chain(&error);
                    tracing::warn!(error, retry = ?wait, "certificate of the webhooks not checked");
                    wait
                }
            };
            tokio::select! {
                biased;
                () = shutdown.cancelled() => return,
                () = tokio::time::sleep(SHORTEST_WAIT) => {}
            }
            tokio::select! {
                biased;
                () = shutdown.cancelled() => return,
                () = changed.notified() => {}
                () = tokio::time::sleep(wait.saturating_sub(SHORTEST_WAIT)) => {}
            }
        }
    }

    /// Checks everything once. Returns the time until the next round.
    async fn round(&mut self) -> Result<Duration, RoundError> {
        let now = Timestamp::now();
        let secret = self.objects.secret().await?;
        let before = secret.as_ref().map_or_default(SecretData::from);
        let after = match decide(&before, &self.service, now) {
            Decision::Keep { identity, until } => {
                self.serve(&before, identity).await?;
                let left = until.duration_since(now);
                return Ok(Duration::try_from(left).unwrap_or_default().min(LONGEST_WAIT));
            }
            Decision::Renew(reason) => match renew(&before, &self.service, now) {
                Ok(after) => {
                    tracing::info!(?reason, "renewing the certificate of the webhooks");
                    after
                }
                Err(error) => {
                    let error = ferrolb_daemon::error_chain(&error);
                    tracing::warn!(error, ?reason, "certificate not renewed; creating a new CA");
                    create(&before, &self.service, now)?
                }
            },
            Decision::Create(reason) => {
                tracing::info!(?reason, "creating a CA and a certificate for the webhooks");
                create(&before, &self.service, now)?
            }
        };
        self.objects.write(secret, &after).await?;
        // Serve what the Secret holds, not what was written: read it again at once.
        Ok(Duration::ZERO)
    }

    /// Serves a certificate. One that replaces another is served only after its CA is trusted.
    async fn serve(&mut self, data: &SecretData, identity: Identity) -> Result<(), RoundError> {
        let is_first = self.identity.borrow().is_none();
        if is_first {
            self.publish(identity.clone());
        }
        let bundle = STANDARD.encode(data.ca.as_deref().unwrap_or_default());
        let admission = self.inject(Target::Admission, &bundle).await;
        let conversion = self.inject(Target::Conversion, &bundle).await;
        self.publish(identity);
        Ok(admission.and(conversion)?)
    }

    fn publish(&self, identity: Identity) {
        let changed = self.identity.send_if_modified(|current| {
            let changed = current.as_ref() != Some(&identity);
            *current = Some(identity);
            changed
        });
        if changed {
            tracing::info!("certificate of the webhooks in use");
        }
    }

    async fn inject(&mut self, target: Target, bundle: &str) -> Result<(), CallError> {
        let Some(mut object) = self.objects.get(target).await? else {
            self.log_once(target, "not found; waiting for it");
            return Ok(());
        };
        match inject(target, &mut object.data, &self.service, bundle) {
            Injection::Foreign => self.log_once(target, "calls webhooks of another Service; not modified"),
            Injection::Unchanged => {
                self.logged.remove(&target);
            }
            Injection::Changed => {
                self.logged.remove(&target);
                self.objects.replace(target, &object).await?;
                tracing::info!(object = describe(target), "CA injected");
            }
        }
        Ok(())
    }

    fn log_once(&mut self, target: Target, message: &'static str) {
        if self.logged.insert(target, message) != Some(message) {
            tracing::info!(object = describe(target), "{message}");
        }
    }
}
