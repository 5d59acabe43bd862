//! Backoff and retries of requests to the API server.

use std::time::Duration;

use kube::Client;
use kube::client::retry::RetryPolicy;
use kube::core::Status;
use tower::retry::RetryLayer;
use tower::{BoxError, ServiceBuilder};

/// Initial backoff after a failure; doubles until a request succeeds.
pub(super) const INITIAL_BACKOFF: Duration = Duration::from_millis(200);
/// Maximum backoff if the API server answers with an error. The same as in client-go.
pub(super) const MAX_SERVER_BACKOFF: Duration = Duration::from_secs(30);
/// Number of retries of a refused request before it counts as failed. Retrying keeps the pages of a long list that were already read.
const MAX_RETRIES: u32 = 5;

/// A client that retries requests that a busy API server refuses, honouring `Retry-After`.
pub(super) fn retrying(client: &Client) -> Client {
    let inner = client.clone();
    let send = move |request| {
        let client = inner.clone();
        async move { client.send(request).await.map_err(BoxError::from) }
    };
    match RetryPolicy::new(INITIAL_BACKOFF, MAX_SERVER_BACKOFF, MAX_RETRIES, true) {
        Ok(policy) => {
            let service = ServiceBuilder::new().layer(RetryLayer::new(policy)).service_fn(send);
            Client::new(service, client.default_namespace())
        }
        Err(_invalid) => client.clone(),
    }
}

/// Half of `pause` to all of it, at random, so that many components do not come back at once.
pub(super) fn jittered(pause: Duration) -> Duration {
    pause.mul_f64(rand::random_range(0.5..=1.0))
}

/// The `Status` of an error that the API server answered with.
pub(super) fn status(error: &kube::Error) -> Option<&Status> {
    if let kube::Error::Api(status) = error { Some(status) } else { None }
}

#[cfg(test)]
mod tests {
    use kube::client::Body;
    use tokio::time::Instant;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_list_is_repeated_after_the_pause_that_a_busy_api_server_asks_for() {
        let mut codes = [429_u16, 200].into_iter();
        let server = tower::service_fn(move |_: http::Request<Body>| {
            let response = http::Response::builder().status(codes.next().unwrap()).header("Retry-After", "7");
            std::future::ready(response.body(Body::empty()))
        });
        let (client, began) = (retrying(&Client::new(server, "lb")), Instant::now());
        client.request_text(http::Request::get("/api/v1/nodes").body(Vec::new()).unwrap()).await.unwrap();
        assert!(began.elapsed() >= Duration::from_secs(7), "{:?}", began.elapsed());
    }
}
