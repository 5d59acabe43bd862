//! Secure serving of metrics: over TLS, and only for bearer tokens with permission. The API server decides. Its decisions are cached and
//! requests for new ones are limited, so that invalid tokens cause it next to no load.

mod cache;

use std::error::Error;
use std::future::Future;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;

use clap::Args;
use parking_lot::Mutex;
use rustls::ServerConfig;
use thiserror::Error;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use self::cache::{AccessCache, Key, RateLimit};
use crate::tls::{self, Identity, IdentityError, TlsArgs, TlsError};

/// Flags for metrics on the network.
#[derive(Debug, Clone, Default, Args)]
pub struct SecureServingArgs {
    /// Directory of tls.crt and tls.key (PEM) for metrics, reloaded when they change [default: a self-signed certificate].
    #[arg(long, value_name = "DIR")]
    pub metrics_cert_dir: Option<PathBuf>,
}

/// Reason why metrics cannot be served over TLS.
#[derive(Debug, Error)]
pub enum SecureServingError {
    /// Invalid flags for TLS.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// A self-signed certificate cannot be created.
    #[error("metrics cannot be served over TLS")]
    Identity(#[from] IdentityError),
}

/// Access decision for a token and a path.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Access {
    /// The token has permission.
    Granted,
    /// The token is unknown.
    Unauthenticated,
    /// The token has no permission.
    Forbidden,
    /// There is no decision, for example because the API server does not answer.
    Unanswered,
}

/// Access control by bearer token.
pub trait Authorize: Send + Sync {
    /// Decides whether `token` may get `path`.
    fn authorize(&self, token: String, path: String) -> Pin<Box<dyn Future<Output = Access> + Send + '_>>;
}

impl<F, A> Authorize for F
where
    F: Fn(String, String) -> A + Send + Sync,
    A: Future<Output = Access> + Send + 'static,
{
    fn authorize(&self, token: String, path: String) -> Pin<Box<dyn Future<Output = Access> + Send + '_>> {
        Box::pin(self(token, path))
    }
}

/// TLS and access control of the metrics endpoint.
#[derive(Clone)]
pub struct SecureServing {
    /// Certificate, versions and cipher suites.
    pub tls: Arc<ServerConfig>,
    /// Access control.
    pub authorize: Arc<dyn Authorize>,
}

impl std::fmt::Debug for SecureServing {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SecureServing").finish_non_exhaustive()
    }
}

/// TLS and access control from flags. `decide(token, path)` makes the decisions, which are cached for a minute if granted and for ten
/// seconds if refused. A task reloads a certificate from files until `shutdown`.
///
/// # Errors
/// A flag is invalid, or no certificate can be created. No task runs then.
pub fn secure_serving<F, A, E>(
    args: &SecureServingArgs,
    tls: &TlsArgs,
    decide: F,
    tasks: &TaskTracker,
    shutdown: &CancellationToken,
) -> Result<SecureServing, SecureServingError>
where
    F: Fn(String, String) -> A + Send + Sync + 'static,
    A: Future<Output = Result<Access, E>> + Send + 'static,
    E: Error + Send + 'static,
{
    let config = match &args.metrics_cert_dir {
        Some(dir) => {
            let (reloader, identity) = tls::follow(dir);
            let config = tls.server_config(identity)?;
            tasks.spawn(reloader.run(shutdown.clone()));
            config
        }
        None => tls.server_config(watch::channel(Some(Identity::self_signed("localhost")?)).1)?,
    };
    Ok(SecureServing { tls: config, authorize: Arc::new(CachedAuthorizer::new(decide)) })
}

/// Access control with a cache. Decisions on unknown tokens are requested one after the other, at most ten per second after a burst of
/// twenty. Tokens that had access within the last hour do not wait for them.
struct CachedAuthorizer<F> {
    decide: F,
    cache: Mutex<AccessCache>,
    /// The lock is fair (first in, first out), so every request gets its turn.
    limit: tokio::sync::Mutex<RateLimit>,
}

// === impl CachedAuthorizer ===

impl<F> CachedAuthorizer<F> {
    fn new(decide: F) -> Self {
        Self { decide, cache: Mutex::default(), limit: tokio::sync::Mutex::default() }
    }
}

impl<F, A, E> Authorize for CachedAuthorizer<F>
where
    F: Fn(String, String) -> A + Send + Sync,
    A: Future<Output = Result<Access, E>> + Send + 'static,
    E: Error + Send + 'static,
{
    fn authorize(&self, token: String, path: String) -> Pin<Box<dyn Future<Output = Access> + Send + '_>> {
        Box::pin(self.access(token, path))
    }
}

impl<F, A, E> CachedAuthorizer<F>
where
    F: Fn(String, String) -> A + Send + Sync,
    A: Future<Output = Result<Access, E>> + Send + 'static,
    E: Error + Send + 'static,
{
    async fn access(&self, token: String, path: String) -> Access {
        let key = Key::new(&token, &path);
        if let Some(access) = self.cache.lock().get(&key, Instant::now()) {
            return access;
        }
        if !self.cache.lock().is_known(&key) {
            self.wait().await;
            // A request before this one may have had the same token.
            if let Some(access) = self.cache.lock().get(&key, Instant::now()) {
                return access;
            }
        }
        match (self.decide)(token, path.clone()).await {
            Ok(access) => {
                self.cache.lock().insert(key, access, Instant::now());
                access
            }
            Err(error) => {
                tracing::warn!(
                    path,
                    error = crate::error_chain(&error),
                    "cannot check the token of a request for metrics"
                );
                Access::Unanswered
            }
        }
    }

    /// Waits for the rate limit. The number of connections bounds the wait.
    async fn wait(&self) {
        let mut limit = self.limit.lock().await;
        let time = limit.next(Instant::now());
        tokio::time::sleep_until(time).await;
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;
    use std::future::ready;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::time::Duration;

    use tokio::task::JoinSet;

    use super::*;

    /// Access control that grants access to the token `good`, and the number of decisions that it requested.
    fn authorizer() -> (Arc<dyn Authorize>, Arc<AtomicUsize>) {
        let requested = Arc::new(AtomicUsize::new(0));
        let counter = Arc::clone(&requested);
        let decide = move |token: String, _path: String| {
            counter.fetch_add(1, Ordering::Relaxed);
            let access = if token == "good" { Access::Granted } else { Access::Unauthenticated };
            ready(Ok::<_, Infallible>(access))
        };
        (Arc::new(CachedAuthorizer::new(decide)), requested)
    }

    async fn metrics(authorizer: &Arc<dyn Authorize>, token: impl Into<String>) -> Access {
        authorizer.authorize(token.into(), "/metrics".to_owned()).await
    }

    #[tokio::test(start_paused = true)]
    async fn unknown_tokens_wait_and_known_ones_do_not() {
        let (authorizer, requested) = authorizer();
        assert_eq!(metrics(&authorizer, "good").await, Access::Granted);
        // Longer than the lifetime of the decision, and until a new burst is allowed.
        tokio::time::sleep(Duration::from_secs(120)).await;
        let flood = Instant::now();
        let mut unknown = JoinSet::new();
        for number in 0..64 {
            let authorizer = Arc::clone(&authorizer);
            unknown.spawn(async move { metrics(&authorizer, number.to_string()).await });
        }
        tokio::time::sleep(Duration::from_millis(1)).await;
        assert_eq!(metrics(&authorizer, "good").await, Access::Granted);
        assert_eq!(flood.elapsed(), Duration::from_millis(1));
        assert!(unknown.join_all().await.into_iter().all(|access| access == Access::Unauthenticated));
        assert_eq!(flood.elapsed(), Duration::from_millis(4400), "64 decisions: 20 at once, 44 at ten per second");
        assert_eq!(requested.load(Ordering::Relaxed), 66);
    }

    #[tokio::test(start_paused = true)]
    async fn one_decision_serves_all_requests_with_the_same_token() {
        let (authorizer, requested) = authorizer();
        for _ in 0..1000 {
            assert_eq!(metrics(&authorizer, "made up").await, Access::Unauthenticated);
        }
        assert_eq!(requested.load(Ordering::Relaxed), 1);
    }
}
