//! Client of the API server, by a kubeconfig or the service account of the pod.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use http::Version;
use hyper_rustls::{FixedServerNameResolver, HttpsConnectorBuilder, MaybeHttpsStream};
use hyper_timeout::TimeoutConnector;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use kube::client::{Body, ConfigExt};
use kube::config::{KubeConfigOptions, Kubeconfig, KubeconfigError};
use kube::{Client, Config};
use thiserror::Error;
use tower::{BoxError, ServiceBuilder, ServiceExt as _};

use super::contact::{self, LastContact, Monitored};
use super::proxy::{self, Connector};

/// Timeout of connecting to the API server.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Interval of HTTP/2 PING frames, or of TCP keepalive probes behind a proxy that speaks HTTP/1.1 only. The same as in client-go.
const PING_INTERVAL: Duration = Duration::from_secs(30);
/// Timeout of the answer to a PING frame. The same as in client-go.
const PING_TIMEOUT: Duration = Duration::from_secs(15);
/// Read timeout of a component's connection: longer than a watch lasts.
const COMPONENT_READ_TIMEOUT: Duration = Duration::from_mins(15);
/// Read timeout of a command's connection.
const COMMAND_READ_TIMEOUT: Duration = Duration::from_secs(60);
/// File with the namespace of a pod.
const NAMESPACE_FILE: &str = "/var/run/secrets/kubernetes.io/serviceaccount/namespace";

/// Error of creating a client of the API server.
#[derive(Debug, Error)]
pub enum AccessError {
    /// The kubeconfig cannot be used.
    #[error("kubeconfig {path}: {source}", path = .path.display())]
    Kubeconfig {
        /// The file.
        path: PathBuf,
        /// Cause.
        #[source]
        source: Box<KubeconfigError>,
    },
    /// The context of the kubeconfig cannot be used.
    #[error("context {context}: {source}")]
    Context {
        /// The context.
        context: String,
        /// Cause.
        #[source]
        source: Box<KubeconfigError>,
    },
    /// There is neither a kubeconfig nor a service account.
    #[error(
        "no API server: neither a kubeconfig nor a pod's service account; use --kubeconfig PATH or --source dir=PATH"
    )]
    Nowhere(#[source] Box<kube::config::InferConfigError>),
    /// The configuration is incomplete.
    #[error("no client for the API server: {0}")]
    Client(#[source] Box<kube::Error>),
}

/// A client for a component: all its requests and watches share one connection (HTTP/2), which is replaced 45 s after the API
/// server has gone silent. It does not retry.
///
/// `kubeconfig` is a file; `None`: `KUBECONFIG`, `~/.kube/config` or the pod's service account.
///
/// # Errors
/// [`AccessError`] names what is missing.
pub async fn client(kubeconfig: Option<&Path>) -> Result<Client, AccessError> {
    Ok(monitored_client(kubeconfig, false).await?.0)
}

/// The same. A client that `is_checked` sends PING frames more often, and comes with the contact that it keeps up to date.
///
/// # Errors
/// [`AccessError`] names what is missing.
pub async fn monitored_client(
    kubeconfig: Option<&Path>,
    is_checked: bool,
) -> Result<(Client, Option<LastContact>), AccessError> {
    let mut config = config(kubeconfig, None).await?;
    config.read_timeout = Some(COMPONENT_READ_TIMEOUT);
    let contact = is_checked.then(|| LastContact::new(config.clone(), |config| build(config, Version::HTTP_11, None)));
    let client =
        build(config, Version::HTTP_2, contact.clone()).map_err(|error| AccessError::Client(Box::new(error)))?;
    // Open the connection now: concurrent first requests would each open their own. An unreachable API server is retried later.
    let _answer = tokio::time::timeout(CONNECT_TIMEOUT, client.apiserver_version()).await;
    Ok((client, contact))
}

/// A client for a command, with a context of the kubeconfig other than its current one. It speaks HTTP/1.1, which commands in
/// pods need.
///
/// # Errors
/// [`AccessError`] names what is missing.
pub async fn client_in_context(kubeconfig: Option<&Path>, context: Option<&str>) -> Result<Client, AccessError> {
    build(config(kubeconfig, context).await?, Version::HTTP_11, None)
        .map_err(|error| AccessError::Client(Box::new(error)))
}

pub(super) async fn config(kubeconfig: Option<&Path>, context: Option<&str>) -> Result<Config, AccessError> {
    let options = KubeConfigOptions { context: context.map(str::to_owned), ..KubeConfigOptions::default() };
    let mut config = match (kubeconfig, context) {
        (Some(path), _) => from_kubeconfig(read(path), &options)
            .await
            .map_err(|source| AccessError::Kubeconfig { path: path.to_owned(), source: Box::new(source) })?,
        (None, Some(context)) => from_kubeconfig(Kubeconfig::read(), &options)
            .await
            .map_err(|source| AccessError::Context { context: context.to_owned(), source: Box::new(source) })?,
        (None, None) => match from_kubeconfig(Kubeconfig::read(), &options).await {
            Ok(config) => config,
            Err(_) => Config::infer().await.map_err(|error| AccessError::Nowhere(Box::new(error)))?,
        },
    };
    config.connect_timeout = Some(CONNECT_TIMEOUT);
    config.read_timeout = Some(COMMAND_READ_TIMEOUT);
    config.reset_reader_on_write = true;
    config.default_retry = false;
    if config.accept_invalid_certs {
        skip_verification(&mut config);
    }
    // A server without TLS, such as `kubectl proxy`, needs no trust store either.
    if config.cluster_url.scheme_str() == Some("http") {
        config.root_cert.get_or_insert_default();
    }
    Ok(config)
}

/// Accepts any certificate. Without a list of roots, kube-client 5.0 (`tls.rs`) would still demand a trust store, which the image lacks.
pub(super) fn skip_verification(config: &mut Config) {
    config.accept_invalid_certs = true;
    config.root_cert.get_or_insert_default();
}

/// A client like kube's default one, but without Nagle's algorithm, and with HTTP/2 if that is the `highest` version.
fn build(config: Config, highest: Version, contact: Option<LastContact>) -> Result<Client, kube::Error> {
    let tls_config = config.rustls_client_config()?;
    let transport = match &config.proxy_url {
        Some(url) => proxy::connector(url, tcp_connector(), tls_config.clone()).map_err(kube::Error::Service)?,
        None => Connector::new(tcp_connector().map_response(MaybeHttpsStream::Http).map_err(BoxError::from)),
    };

    let tls = HttpsConnectorBuilder::new().with_tls_config(tls_config).https_or_http();
    let name = config.tls_server_name.clone().and_then(|name| name.try_into().ok());
    let tls = match name {
        Some(name) => tls.with_server_name_resolver(FixedServerNameResolver::new(name)),
        None => tls,
    };
    let https = if highest == Version::HTTP_2 {
        tls.enable_all_versions().wrap_connector(transport)
    } else {
        tls.enable_http1().wrap_connector(transport)
    };
    let mut connector = TimeoutConnector::new(https);
    connector.set_connect_timeout(config.connect_timeout);
    connector.set_read_timeout(config.read_timeout);
    connector.set_reset_reader_on_write(config.reset_reader_on_write);
    let ping_interval = if contact.is_some() { contact::PING_INTERVAL } else { PING_INTERVAL };
    let connector = connector.map_response(move |connection| Monitored::new(connection, contact));
    let http = hyper_util::client::legacy::Client::builder(TokioExecutor::new())
        .timer(TokioTimer::new())
        .pool_timer(TokioTimer::new())
        .http2_keep_alive_interval(ping_interval)
        .http2_keep_alive_timeout(PING_TIMEOUT)
        .build::<_, Body>(connector);
    let service = ServiceBuilder::new()
        .layer(config.base_uri_layer())
        .option_layer(config.auth_layer()?)
        .layer(config.extra_headers_layer()?)
        .map_err(BoxError::from)
        .service(http);
    Ok(Client::new(service, config.default_namespace))
}

pub(super) fn tcp_connector() -> HttpConnector {
    let mut tcp = HttpConnector::new();
    tcp.enforce_http(false);
    // Headers and body of a request are two writes. With Nagle's algorithm the second waits for the ACK of the first, which
    // the server delays by 40 ms.
    tcp.set_nodelay(true);
    tcp.set_keepalive(Some(PING_INTERVAL));
    tcp.set_keepalive_interval(Some(PING_TIMEOUT / 3));
    tcp.set_keepalive_retries(Some(3));
    tcp
}

/// The configuration of a context. Its cluster's `proxy-url` comes before the environment.
async fn from_kubeconfig(
    kubeconfig: Result<Kubeconfig, KubeconfigError>,
    options: &KubeConfigOptions,
) -> Result<Config, KubeconfigError> {
    let kubeconfig = kubeconfig?;
    let name = options.context.as_ref().or(kubeconfig.current_context.as_ref());
    let context = kubeconfig.contexts.iter().find(|it| Some(&it.name) == name).and_then(|it| it.context.as_ref());
    let cluster = kubeconfig.clusters.iter().find(|it| context.is_some_and(|context| context.cluster == it.name));
    let has_proxy = cluster.and_then(|it| it.cluster.as_ref()?.proxy_url.as_ref()).is_some_and(|url| !url.is_empty());

    let mut config = Config::from_custom_kubeconfig(kubeconfig, options).await?;
    if !has_proxy {
        config.proxy_url = proxy::of_environment(&config.cluster_url, |name| std::env::var(name).ok());
    }
    Ok(config)
}

fn read(path: &Path) -> Result<Kubeconfig, KubeconfigError> {
    // The messages of the parser below show lines of the file, which may hold a token.
    let unreadable = |error| KubeconfigError::ReadConfig(error, path.to_owned());
    let text = ferrolb_text::read(path).map_err(unreadable)?;
    if let Some(error) = ferrolb_text::yaml::documents(&text).find_map(Result::err) {
        return Err(unreadable(io::Error::new(io::ErrorKind::InvalidData, error)));
    }
    Kubeconfig::read_from(path)
}

/// Namespace of this pod; `None`: outside a pod.
pub fn own_namespace() -> Option<String> {
    let text = std::fs::read_to_string(NAMESPACE_FILE).ok()?;
    Some(text.trim().to_owned()).filter(|namespace| !namespace.is_empty())
}

#[cfg(test)]
mod tests {
    use tower::ServiceExt;

    use super::*;

    #[tokio::test]
    async fn a_connection_sends_small_writes_at_once() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let uri: http::Uri = format!("https://{}", listener.local_addr().unwrap()).parse().unwrap();
        let connection = tcp_connector().oneshot(uri).await.unwrap();
        assert!(connection.inner().nodelay().unwrap());
    }
}
