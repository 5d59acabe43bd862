//! Access to the control plane: kubeconfigs, clients, tokens, kubectl.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Output, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use k8s_openapi::api::authentication::v1::{TokenRequest, TokenRequestSpec};
use k8s_openapi::api::core::v1::ServiceAccount;
use kube::api::PostParams;
use kube::config::{KubeConfigOptions, Kubeconfig};
use kube::{Api, Client, Config};
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt;
use tokio::process::Command;
use tokio::time::timeout;

use super::certificates::{Certificates, KeyedCertificate};
use super::folder::Folder;
use crate::error::{Error, api, refused, system};

/// Timeout of an ordinary request, generous for a busy machine.
const REQUEST_DEADLINE: Duration = Duration::from_secs(30);
/// Timeout of kubectl.
const KUBECTL_DEADLINE: Duration = Duration::from_secs(120);

/// User name of a ServiceAccount in the audit log and in RBAC.
pub fn service_account_user(namespace: &str, name: &str) -> String {
    format!("system:serviceaccount:{namespace}:{name}")
}

/// Address and credentials of the API server's administrator.
#[derive(Debug)]
pub(super) struct Access {
    cluster: Value,
    admin: PathBuf,
    kubectl: PathBuf,
    /// Number of the next kubeconfig.
    next: AtomicU32,
}

// === impl Access ===

impl Access {
    pub(super) fn new(
        server: SocketAddr,
        certificates: &Certificates,
        programs: &Path,
        folder: &Folder,
    ) -> Result<Self, Error> {
        let cluster = cluster(server, certificates);
        let admin = folder.write("admin.kubeconfig", &kubeconfig(&cluster, &user(&certificates.admin)))?;
        Ok(Self { cluster, admin, kubectl: programs.join("kubectl"), next: AtomicU32::new(1) })
    }

    pub(super) fn admin_kubeconfig(&self) -> &Path {
        &self.admin
    }

    pub(super) fn kubeconfig_with_token(&self, folder: &Folder, token: &str) -> Result<PathBuf, Error> {
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        folder.write(&format!("token-{number}.kubeconfig"), &kubeconfig(&self.cluster, &json!({ "token": token })))
    }

    pub(super) async fn token_for(&self, namespace: &str, service_account: &str) -> Result<String, Error> {
        let account = format!("{namespace}/{service_account}");
        let request = TokenRequest {
            spec: TokenRequestSpec { expiration_seconds: Some(24 * 60 * 60), ..TokenRequestSpec::default() },
            ..TokenRequest::default()
        };
        let answer = Api::<ServiceAccount>::namespaced(client(&self.admin).await?, namespace)
            .create_token_request(service_account, &PostParams::default(), &request)
            .await
            .map_err(api(format!("request a token for {account}")))?;
        answer
            .status
            .map(|status| status.token)
            .ok_or_else(|| Error::Refused { reason: format!("no token was issued for {account}") })
    }

    pub(super) async fn kubectl(&self, folder: &Folder, arguments: &[&str], stdin: &str) -> Result<Output, Error> {
        let mut child = Command::new(&self.kubectl)
            .arg("--kubeconfig")
            .arg(&self.admin)
            .arg("--cache-dir")
            .arg(folder.path().join("kubectl-cache"))
            .args(arguments)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .map_err(system("run kubectl"))?;
        let pipe = child.stdin.take();
        let feed = async {
            if let Some(mut pipe) = pipe {
                // kubectl may exit before it has read everything; its exit status shows whether it failed.
                pipe.write_all(stdin.as_bytes()).await.ok();
            }
        };
        let run = async { tokio::join!(feed, child.wait_with_output()).1 };
        match timeout(KUBECTL_DEADLINE, run).await {
            Ok(output) => output.map_err(system("run kubectl")),
            Err(_elapsed) => {
                let what = format!("kubectl {} ends", arguments.join(" "));
                Err(Error::TimedOut { what, after: KUBECTL_DEADLINE })
            }
        }
    }
}

/// A client for the identity in a kubeconfig. It never retries by itself: a test wants to see each answer.
pub(crate) async fn client(kubeconfig: &Path) -> Result<Client, Error> {
    let choice = KubeConfigOptions::default();
    let config = Kubeconfig::read_from(kubeconfig).map_err(|error| refused("read the kubeconfig", &error))?;
    let config = Config::from_custom_kubeconfig(config, &choice).await;
    let mut config = config.map_err(|error| refused("use the kubeconfig", &error))?;
    config.default_retry = false;
    config.connect_timeout = Some(REQUEST_DEADLINE);
    config.write_timeout = Some(REQUEST_DEADLINE);
    // No read timeout: it would end a quiet watch.
    Client::try_from(config).map_err(api("make a client"))
}

/// A kubeconfig for the API server at `server`, with a client certificate.
pub(super) fn kubeconfig_with_certificate(
    server: SocketAddr,
    certificates: &Certificates,
    signed: &KeyedCertificate,
) -> String {
    kubeconfig(&cluster(server, certificates), &user(signed))
}

fn cluster(server: SocketAddr, certificates: &Certificates) -> Value {
    json!({
        "server": format!("https://{server}"),
        "certificate-authority-data": STANDARD.encode(&certificates.authority),
    })
}

fn user(signed: &KeyedCertificate) -> Value {
    json!({
        "client-certificate-data": STANDARD.encode(&signed.certificate),
        "client-key-data": STANDARD.encode(&signed.key),
    })
}

fn kubeconfig(cluster: &Value, user: &Value) -> String {
    let text = json!({
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [{ "name": "test", "cluster": cluster }],
        "users": [{ "name": "test", "user": user }],
        "contexts": [{ "name": "test", "context": { "cluster": "test", "user": "test" } }],
        "current-context": "test",
    });
    text.to_string()
}
