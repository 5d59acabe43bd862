//! Readiness of the API server.

use std::path::Path;
use std::time::Duration;

use k8s_openapi::api::core::v1::Service;
use kube::{Api, Client};
use tokio::time::{sleep, timeout};

use super::access;
use super::process::Process;
use crate::clock;
use crate::error::Error;
use crate::error::chain;

/// Timeout of the start, which takes about 4 s on an idle machine with two cores, 50 s under emulation, and much longer on a busy machine.
const DEADLINE: Duration = Duration::from_secs(600);
/// Timeout of one check.
const CHECK_TIMEOUT: Duration = Duration::from_secs(5);
/// Interval of the checks.
const POLL: Duration = Duration::from_millis(50);

/// Waits until `/readyz` says ok and default/kubernetes can be read from etcd. That Service is made by the API server
/// itself, after the namespaces and the first ServiceCIDR: once it is there, tests can create Services of their own.
pub(super) async fn ready(admin: &Path, api_server: &mut Process, etcd: Option<&mut Process>) -> Result<(), Error> {
    let client = access::client(admin).await?;
    let began = clock::now();
    let mut etcd = etcd;
    loop {
        api_server.must_run()?;
        if let Some(etcd) = etcd.as_deref_mut() {
            etcd.must_run()?;
        }
        let last = match timeout(CHECK_TIMEOUT, check(&client)).await {
            Ok(Ok(())) => return Ok(()),
            Ok(Err(reason)) => reason,
            Err(_elapsed) => "no answer".to_owned(),
        };
        if began.elapsed() > DEADLINE {
            let log = api_server.log_tail();
            let what = format!("the API server is ready (last: {last}); the end of its log:\n{log}");
            return Err(Error::TimedOut { what, after: DEADLINE });
        }
        sleep(POLL).await;
    }
}

async fn check(client: &Client) -> Result<(), String> {
    let answer = get(client, "/readyz").await?;
    if answer != "ok" {
        return Err(answer);
    }
    let services: Api<Service> = Api::namespaced(client.clone(), "default");
    services.get("kubernetes").await.map_err(|error| chain(&error))?;
    Ok(())
}

/// The body of the response to a GET of `path`, or the reason of the failure.
pub(crate) async fn get(client: &Client, path: &str) -> Result<String, String> {
    let request = http::Request::get(path).body(Vec::new()).map_err(|error| error.to_string())?;
    client.request_text(request).await.map_err(|error| chain(&error))
}
