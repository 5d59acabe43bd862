//! The forms of a speaker's list of Services, against an API server that gives scripted answers.

use kube::client::Body;
use serde_json::json;

use super::*;

/// An answer: HTTP status and body.
type Answer = (u16, String);

fn failure(code: u16) -> serde_json::Value {
    json!({ "kind": "Status", "apiVersion": "v1", "status": "Failure", "code": code, "message": "no", "reason": "Some" })
}

fn refused(code: u16) -> Answer {
    (code, failure(code).to_string())
}

/// A watch that is accepted and ends with an event of type `ERROR`.
fn refused_in_stream(code: u16) -> Answer {
    (200, format!("{}\n", json!({ "type": "ERROR", "object": failure(code) })))
}

/// A complete streaming list without objects.
fn streamed() -> Answer {
    let metadata = json!({ "resourceVersion": "7", "annotations": { "k8s.io/initial-events-end": "true" } });
    let bookmark =
        json!({ "type": "BOOKMARK", "object": { "apiVersion": "v1", "kind": "Service", "metadata": metadata } });
    (200, format!("{bookmark}\n"))
}

fn form(query: &str) -> &'static str {
    if query.contains("sendInitialEvents=true") {
        "stream"
    } else if query.contains("watch=true") {
        "watch"
    } else if query.contains("fieldSelector=spec.type") {
        "list by type"
    } else {
        "list"
    }
}

/// The forms of the requests that get these answers, and of the next request.
async fn requests(answers: Vec<Answer>) -> Vec<&'static str> {
    let count = answers.len() + 1;
    let mut answers = answers.into_iter();
    let (seen, mut forms) = mpsc::channel(count);
    let server = tower::service_fn(move |request: http::Request<Body>| {
        seen.try_send(form(request.uri().query().unwrap_or_default())).unwrap();
        let answer = answers.next();
        async move {
            let Some((code, body)) = answer else { return std::future::pending().await };
            http::Response::builder().status(code).body(Body::from(body.into_bytes()))
        }
    });

    let (changes, _changes) = mpsc::channel(64);
    let (_refresh, refresh) = watch::channel(0);
    let reflector = Reflector {
        client: Client::new(server, "lb"),
        namespace: "lb".to_owned(),
        component: Component::Speaker,
        changes,
        refresh,
        failures: Arc::default(),
        history: Arc::default(),
        shutdown: CancellationToken::new(),
    };
    let collect = async {
        let mut all = Vec::new();
        while all.len() < count {
            all.push(forms.recv().await.unwrap());
        }
        all
    };
    tokio::select! {
        () = reflector.reflect(Kind::Service) => panic!("the reflector has ended"),
        all = collect => all,
    }
}

#[tokio::test(start_paused = true)]
async fn a_streaming_list_that_fails_is_followed_by_a_list_with_the_same_selector() {
    for code in [400, 405, 422, 500, 501] {
        assert_eq!(requests(vec![refused(code)]).await, ["stream", "list by type"], "{code}");
        assert_eq!(requests(vec![refused_in_stream(code)]).await, ["stream", "list by type"], "{code} in the stream");
    }
}

#[tokio::test(start_paused = true)]
async fn an_error_that_any_list_would_get_changes_no_form() {
    for code in [401, 403, 404, 410, 429] {
        assert_eq!(requests(vec![refused(code)]).await, ["stream", "stream"], "{code}");
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_rejected_selector_is_dropped() {
    let failing = requests(vec![refused_in_stream(500), refused(500)]).await;
    assert_eq!(failing, ["stream", "list by type", "list by type"]);
    assert_eq!(requests(vec![refused(422), refused(400)]).await, ["stream", "list by type", "list"]);
}

#[tokio::test(start_paused = true)]
async fn a_watch_that_fails_after_its_list_is_resumed_without_another_list() {
    assert_eq!(requests(vec![streamed(), refused(500)]).await, ["stream", "watch", "watch"]);
    let expired = requests(vec![streamed(), refused_in_stream(410), refused(500)]).await;
    assert_eq!(expired, ["stream", "watch", "stream", "list by type"]);
}

#[tokio::test]
async fn a_reset_connection_is_an_error_only_if_the_watch_fails_again() {
    let server = tower::service_fn(|_| std::future::pending::<Result<http::Response<Body>, http::Error>>());
    let reflector = Reflector::<()> {
        client: Client::new(server, "lb"),
        namespace: "lb".to_owned(),
        component: Component::Speaker,
        changes: mpsc::channel(1).0,
        refresh: watch::channel(0).1,
        failures: Arc::default(),
        history: Arc::default(),
        shutdown: CancellationToken::new(),
    };
    let reset = watcher::Error::WatchFailed(kube::Error::ReadEvents(std::io::ErrorKind::ConnectionReset.into()));
    let mut pause = INITIAL_BACKOFF;
    for expected in [None, Some("connection reset")] {
        reflector.failed(Kind::Service, &reset, &mut pause);
        assert_eq!(reflector.failures.current().as_deref(), expected);
    }
}
