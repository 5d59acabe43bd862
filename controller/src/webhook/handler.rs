//! The HTTP handler of the webhooks, and their paths.

use std::sync::Arc;

use ferrolb_config::{Kind, KindOrigin};
use ferrolb_daemon::server::{Handle, response};
use ferrolb_source::Cluster;
use ferrolb_text::{LONGEST_MESSAGE, excerpt};
use http_body_util::Full;
use hyper::body::Bytes;
use hyper::header::{CONNECTION, CONTENT_TYPE, HeaderValue};
use hyper::{Method, Request, Response, StatusCode};
use prometheus::IntCounterVec;
use tokio::sync::{Semaphore, watch};

use super::admission::admit;
use super::conversion::convert;
use super::review::{Answer, ReviewError};

/// Largest `AdmissionReview` in bytes: it holds an object twice at most, and etcd stores 1.5 MiB of one.
pub const LARGEST_REVIEW: u64 = 4 * 1024 * 1024;
/// Largest `ConversionReview` in bytes: it may hold a whole list.
pub const LARGEST_LIST: u64 = 8 * 1024 * 1024;
/// `spec.conversion.webhook.clientConfig.service.path` of the CRD.
pub const CONVERT: &str = "/convert";
/// The path for updates of Services, which get warnings and are never denied.
pub const SERVICE: &str = "/validate-v1-service";
/// The path for the chart's ConfigMap.
pub const CONFIG_MAP: &str = "/validate-v1-configmap";

/// The paths in `ValidatingWebhookConfiguration`, each with its kind: `/validate-GROUP-VERSION-KIND`, as in MetalLB and all
/// kubebuilder projects.
pub fn validation_paths() -> impl Iterator<Item = (String, Kind)> {
    let kinds = Kind::ALL.iter().copied().filter(|kind| kind.is_configuration());
    let kinds = kinds.filter(|kind| kind.info().origin == KindOrigin::Ferrolb);
    kinds.map(|kind| {
        let name = format!("{}/{}", kind.api_version(), kind.info().kind);
        (format!("/validate-{}", name.replace(['.', '/'], "-").to_lowercase()), kind)
    })
}

/// Answers reviews of the API server, one at a time. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Webhooks {
    /// The namespace of the configuration.
    pub(super) namespace: Arc<str>,
    class: Option<String>,
    pub(super) cluster: watch::Receiver<Arc<Cluster>>,
    requests: IntCounterVec,
    semaphore: Arc<Semaphore>,
}

// === impl Webhooks ===

impl Webhooks {
    /// Webhooks for the configuration in `namespace`. `class` is the served `loadBalancerClass`; `requests` counts reviews by
    /// kind and verdict.
    pub fn new(
        namespace: impl Into<Arc<str>>,
        class: Option<String>,
        cluster: watch::Receiver<Arc<Cluster>>,
        requests: IntCounterVec,
    ) -> Self {
        Self { namespace: namespace.into(), class, cluster, requests, semaphore: Arc::new(Semaphore::new(1)) }
    }

    /// Answers and counts a review. `kind` is the kind of the object to admit; `None`: a conversion.
    fn answer(&self, kind: Option<Kind>, body: &[u8]) -> Result<Answer, ReviewError> {
        let answer = if let Some(kind) = kind {
            let cluster = Arc::clone(&self.cluster.borrow());
            admit(body, kind, &self.namespace, self.class.as_deref(), &cluster)
        } else {
            convert(body)
        };
        let verdict = match &answer {
            Ok(answer) => answer.verdict,
            Err(ReviewError::NotYet) => "not_yet",
            Err(ReviewError::Answer(_)) => "failed",
            Err(
                ReviewError::Json { .. }
                | ReviewError::Type { .. }
                | ReviewError::NoRequest(_)
                | ReviewError::Kind { .. }
                | ReviewError::NoObject { .. },
            ) => "not_understood",
        };
        self.requests.with_label_values(&[kind.unwrap_or(Kind::BgpPeer).info().kind, verdict]).inc();
        answer
    }
}

impl Handle for Webhooks {
    fn max_body_size(&self, path: &str) -> u64 {
        if path == CONVERT { LARGEST_LIST } else { LARGEST_REVIEW }
    }

    async fn handle(&self, request: Request<Bytes>) -> Response<Full<Bytes>> {
        let path = request.uri().path().to_owned();
        let kind = validation_paths().find(|(validate, _)| *validate == path).map(|(_, kind)| kind);
        let kind =
            kind.or((path == SERVICE).then_some(Kind::Service)).or((path == CONFIG_MAP).then_some(Kind::ConfigMap));
        if kind.is_none() && path != CONVERT {
            return response(StatusCode::NOT_FOUND, "no webhook at this path\n");
        }
        if request.method() != Method::POST {
            return response(StatusCode::METHOD_NOT_ALLOWED, "only POST\n");
        }
        // Any client can send a review, and a large object takes a while, so the work runs on a blocking thread. The permit is
        // held until the answer is ready, even if the client has disconnected.
        let permit = Arc::clone(&self.semaphore).acquire_owned().await;
        let webhooks = self.clone();
        let answer = tokio::task::spawn_blocking(move || {
            let answer = webhooks.answer(kind, request.body());
            drop(permit);
            answer
        });
        let Ok(answer) = answer.await else {
            return response(StatusCode::INTERNAL_SERVER_ERROR, "the review could not be answered\n");
        };
        match answer {
            Ok(answer) => {
                let mut response = response(StatusCode::OK, answer.body);
                response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
                // The API server would keep the connection for 90 s. If this node died meanwhile, the next review would be
                // sent on it and time out, although another controller is ready.
                response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
                response
            }
            Err(error @ ReviewError::Answer(_)) => {
                response(StatusCode::INTERNAL_SERVER_ERROR, ferrolb_daemon::error_chain(&error))
            }
            Err(error @ ReviewError::NotYet) => response(StatusCode::SERVICE_UNAVAILABLE, error.to_string()),
            Err(error) => {
                let error = excerpt(&ferrolb_daemon::error_chain(&error), LONGEST_MESSAGE).into_owned();
                tracing::warn!(path, error, "review not understood");
                response(StatusCode::BAD_REQUEST, error)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_paths_are_those_of_webhook_configurations_that_are_installed() {
        let paths: Vec<String> = validation_paths().map(|(path, _)| path).collect();
        let expected = [
            "/validate-metallb-io-v1beta1-ipaddresspool",
            "/validate-metallb-io-v1beta1-l2advertisement",
            "/validate-metallb-io-v1beta1-bgpadvertisement",
            "/validate-ferrolb-io-v1alpha1-bgpadvertisementoptions",
            "/validate-metallb-io-v1beta2-bgppeer",
            "/validate-ferrolb-io-v1alpha1-bgppeeroptions",
            "/validate-metallb-io-v1beta1-community",
            "/validate-metallb-io-v1beta1-bfdprofile",
        ];
        assert_eq!(paths, expected);
    }
}
