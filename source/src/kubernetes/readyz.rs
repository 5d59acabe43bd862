//! `GET /readyz` of one API server, on a connection that is kept, so that the server's end is noticed at once.

use std::error::Error;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use http::{Request, StatusCode, Uri, header};
use hyper_rustls::{FixedServerNameResolver, HttpsConnectorBuilder};
use kube::client::{Body, ConfigExt as _};
use kube::{Client, Config};
use tokio::sync::Mutex;
use tokio_util::task::{AbortOnDropHandle, TaskTracker};
use tower::{BoxError, ServiceBuilder, ServiceExt as _};

use super::client::{config, skip_verification, tcp_connector};

/// Time for an answer. A server whose etcd hangs takes longer.
const TIMEOUT: Duration = Duration::from_secs(3);

/// The result of one request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ReadyzResult {
    /// 200.
    Passed,
    /// 401: the server runs, and tells only known users how it is.
    Unauthorized,
    /// 403, as before a new cluster has its roles.
    Forbidden,
    /// The server does not listen or is shutting down, as this text says.
    Stopped(String),
    /// A check of the server fails or there is no answer, as this text says.
    Failed(String),
}

/// The client.
pub struct Readyz {
    server: SocketAddr,
    kubeconfig: Option<PathBuf>,
    /// The last reason why the kubeconfig could not be used.
    kubeconfig_error: Option<String>,
    tasks: TaskTracker,
    /// The kept connection, and the task that ends with it.
    connection: Option<(Client, AbortOnDropHandle<hyper::Result<()>>)>,
}

impl std::fmt::Debug for Readyz {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Readyz").field(&self.server).finish()
    }
}

impl Readyz {
    /// A client with the credentials and the certificate authority of a kubeconfig. While that file is missing or unusable, it sends no
    /// credentials and does not check the certificate.
    pub const fn new(server: SocketAddr, kubeconfig: Option<PathBuf>, tasks: TaskTracker) -> Self {
        Self { server, kubeconfig, kubeconfig_error: None, tasks, connection: None }
    }

    /// Asks once.
    pub async fn check(&mut self) -> ReadyzResult {
        let answer = tokio::time::timeout(TIMEOUT, async {
            if self.connection.is_some()
                && let Ok(check) = self.request().await
            {
                return Ok(check);
            }
            self.connect().await?;
            self.request().await
        });
        let answer = answer.await;
        let is_answered = matches!(answer, Ok(Ok(_)));
        let check = match answer {
            Ok(Ok(check)) => check,
            Ok(Err(error)) => self.of_error(&*error),
            Err(_elapsed) => ReadyzResult::Failed(format!("{} has not answered for {TIMEOUT:?}", self.server)),
        };

        // The next connection reads the kubeconfig again, which may have been created or renewed.
        if !is_answered || (check != ReadyzResult::Passed && self.file().is_some()) {
            self.connection = None;
        }
        check
    }

    /// Waits until the kept connection closes; for ever if there is none. May be cancelled.
    pub async fn closed(&mut self) {
        let Some((_, task)) = &mut self.connection else { return std::future::pending().await };
        drop(task.await);
        self.connection = None;
    }

    /// The kubeconfig, unless it does not exist.
    fn file(&self) -> Option<&Path> {
        self.kubeconfig.as_deref().filter(|path| !matches!(path.try_exists(), Ok(false)))
    }

    /// The configuration of the next connection. A check that always failed would leave the address on a dead server.
    async fn config(&mut self, url: Uri) -> Config {
        if let Some(path) = self.file() {
            let error = match usable_config(path).await {
                Ok(config) => return config,
                Err(error) => error.to_string(),
            };
            if self.kubeconfig_error.as_ref() != Some(&error) {
                tracing::warn!(
                    error,
                    "/readyz is requested without credentials; embed the certificates and the key in --readyz-kubeconfig"
                );
            }
            self.kubeconfig_error = Some(error);
        }

        let mut config = Config::new(url);
        skip_verification(&mut config);
        config
    }

    async fn connect(&mut self) -> Result<(), BoxError> {
        let url: Uri = format!("https://{}", self.server).parse()?;
        let config = self.config(url.clone()).await;

        // The certificate need not have the node's address, but it has the name in the kubeconfig.
        let name = config.tls_server_name.as_deref().or(config.cluster_url.host()).unwrap_or_default();
        let name = FixedServerNameResolver::new(name.trim_matches(['[', ']']).to_owned().try_into()?);
        let tls = HttpsConnectorBuilder::new().with_tls_config(config.rustls_client_config()?).https_only();
        let connector = tls.with_server_name_resolver(name).enable_http1().wrap_connector(tcp_connector());
        let (sender, connection) = hyper::client::conn::http1::handshake(connector.oneshot(url).await?).await?;

        let sender = Arc::new(Mutex::new(sender));
        let send = move |request: Request<Body>| {
            let sender = Arc::clone(&sender);
            async move { sender.lock().await.send_request(request).await.map_err(BoxError::from) }
        };
        let client = Client::new(ServiceBuilder::new().option_layer(config.auth_layer()?).service_fn(send), "");
        self.connection = Some((client, AbortOnDropHandle::new(self.tasks.spawn(connection))));
        Ok(())
    }

    async fn request(&self) -> Result<ReadyzResult, BoxError> {
        let (client, _) = self.connection.as_ref().ok_or("not connected")?;
        let request = Request::get("/readyz").header(header::HOST, self.server.to_string()).body(Body::empty())?;
        let (head, body) = client.send(request).await?.into_parts();
        Ok(of_response(head.status, &String::from_utf8_lossy(&body.collect_bytes().await?)))
    }

    fn of_error(&self, error: &(dyn Error + 'static)) -> ReadyzResult {
        let mut causes = std::iter::successors(Some(error), |&error| error.source());
        let is_closed = |error: &io::Error| {
            // The connector wraps the errors of TLS in another one.
            let inner = error.get_ref().and_then(|inner| inner.downcast_ref()).unwrap_or(error);
            matches!(inner.kind(), ErrorKind::ConnectionRefused | ErrorKind::ConnectionReset)
        };
        if causes.any(|cause| cause.downcast_ref().is_some_and(is_closed)) {
            return ReadyzResult::Stopped(format!("nothing listens on {}", self.server));
        }
        ReadyzResult::Failed(format!("{} cannot be queried: {error}", self.server))
    }
}

/// Reads a kubeconfig, and fails if it needs a file, a program or a trust store that only the host has.
async fn usable_config(path: &Path) -> Result<Config, BoxError> {
    let config = config(Some(path), None).await?;
    config.rustls_client_config()?;
    config.auth_layer()?;
    Ok(config)
}

/// Reads an answer. Each failed check has a line such as `[-]etcd failed: reason withheld` (`k8s.io/apiserver` 0.34, `healthz.go`).
fn of_response(status: StatusCode, body: &str) -> ReadyzResult {
    let failed: Vec<&str> = body.lines().filter_map(|line| line.strip_prefix("[-]")?.split(' ').next()).collect();
    match status {
        StatusCode::OK => ReadyzResult::Passed,
        StatusCode::UNAUTHORIZED => ReadyzResult::Unauthorized,
        StatusCode::FORBIDDEN => ReadyzResult::Forbidden,
        _ if failed.contains(&"shutdown") => ReadyzResult::Stopped("it is shutting down".to_owned()),
        _ if failed.is_empty() => ReadyzResult::Failed(format!("/readyz answers {status}")),
        _ => ReadyzResult::Failed(format!("/readyz fails: {}", ferrolb_text::excerpt(&failed.join(", "), 200))),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn fuzz_only_a_failed_shutdown_check_means_stopped(others in "(\\[[-+]\\]etcd[^\n]*\n)*", is_stopping: bool) {
            let last = if is_stopping { "[-]shutdown failed: reason withheld" } else { "[+]shutdown ok" };
            let check = of_response(StatusCode::INTERNAL_SERVER_ERROR, &(others + last));
            prop_assert!(matches!((&check, is_stopping), (ReadyzResult::Stopped(_), true) | (ReadyzResult::Failed(_), false)), "{:?}", check);
        }
    }
}
