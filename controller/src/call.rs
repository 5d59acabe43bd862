//! Calls to the API server that do not go through the source. Each has a timeout, and its error names the object.

use std::time::Duration;

use k8s_openapi::api::core::v1::Secret;
use kube::Api;
use kube::api::PostParams;
use thiserror::Error;

/// Default timeout of one call.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(10);

/// Error of a call. The object is not known to have changed.
#[derive(Debug, Error)]
pub(crate) enum CallError {
    #[error("{call}: no answer from the API server within {limit:?}")]
    Timeout { call: String, limit: Duration },
    /// The object has changed, or was created, since it was read.
    #[error("{call}: the object has changed since it was read")]
    Conflict { call: String },
    #[error("{call}")]
    Api {
        call: String,
        #[source]
        source: Box<kube::Error>,
    },
}

/// Makes a call with the timeout `limit`. `call` names it in errors, for example `get Secret a`.
pub(crate) async fn timed<T>(
    call: String,
    limit: Duration,
    request: impl Future<Output = kube::Result<T>>,
) -> Result<T, CallError> {
    match tokio::time::timeout(limit, request).await {
        Ok(Ok(answer)) => Ok(answer),
        // "AlreadyExists" has the same code.
        Ok(Err(kube::Error::Api(status))) if status.code == 409 => Err(CallError::Conflict { call }),
        Ok(Err(source)) => Err(CallError::Api { call, source: Box::new(source) }),
        Err(_elapsed) => Err(CallError::Timeout { call, limit }),
    }
}

/// Writes a Secret that was read, unless it has changed since, or creates a new one.
pub(crate) async fn write_secret(secrets: &Api<Secret>, name: &str, secret: &Secret) -> Result<(), CallError> {
    let params = PostParams::default();
    if secret.metadata.resource_version.is_some() {
        timed(format!("update Secret {name}"), TIMEOUT, secrets.replace(name, &params, secret)).await.map(drop)
    } else {
        timed(format!("create Secret {name}"), TIMEOUT, secrets.create(&params, secret)).await.map(drop)
    }
}
