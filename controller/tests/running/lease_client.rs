//! The lease over the real client, against an API server in memory, in virtual time.

#![expect(clippy::unwrap_used, clippy::indexing_slicing, reason = "a helper of tests may fail the test")]

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use ferrolb_controller::lease::{Elector, Tenure};
use http::{Method, Request, Response};
use http_body_util::BodyExt;
use kube::Client;
use kube::client::Body;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

#[derive(Default)]
struct Server {
    lease: Option<Value>,
    version: u64,
    /// Calls are swallowed.
    dead: bool,
    calls: Vec<Method>,
    pods: Vec<&'static str>,
}

impl Server {
    fn answer(&mut self, method: &Method, path: &str, mut body: Value) -> (u16, Value) {
        self.calls.push(method.clone());
        let failure = |code: u16, reason: &str| {
            (code, json!({"kind": "Status", "status": "Failure", "reason": reason, "code": code, "message": reason}))
        };
        if let Some((_, pod)) = path.split_once("/pods/") {
            let found =
                json!({"apiVersion": "meta.k8s.io/v1", "kind": "PartialObjectMetadata", "metadata": {"name": pod}});
            return if self.pods.contains(&pod) { (200, found) } else { failure(404, "NotFound") };
        }
        match (method, &self.lease) {
            (&Method::GET, Some(lease)) => (200, lease.clone()),
            (&Method::GET | &Method::PUT, None) => failure(404, "NotFound"),
            (&Method::POST, Some(_)) => failure(409, "AlreadyExists"),
            (&Method::PUT, Some(lease))
                if lease["metadata"]["resourceVersion"] != body["metadata"]["resourceVersion"] =>
            {
                failure(409, "Conflict")
            }
            (&Method::POST | &Method::PUT, _) => {
                self.version += 1;
                body["metadata"]["resourceVersion"] = json!(self.version.to_string());
                self.lease = Some(body.clone());
                (200, body)
            }
            _ => failure(405, "MethodNotAllowed"),
        }
    }

    fn holder(&self) -> &str {
        self.lease.as_ref().unwrap()["spec"]["holderIdentity"].as_str().unwrap()
    }
}

fn client(server: &Arc<Mutex<Server>>) -> Client {
    let server = Arc::clone(server);
    let service = tower::service_fn(move |request: Request<Body>| {
        let server = Arc::clone(&server);
        async move {
            let (parts, body) = request.into_parts();
            let bytes = body.collect().await.unwrap().to_bytes();
            let body = serde_json::from_slice(&bytes).unwrap_or(Value::Null);
            if server.lock().dead {
                std::future::pending::<()>().await;
            }
            let (code, body) = server.lock().answer(&parts.method, parts.uri.path(), body);
            let response = Response::builder().status(code).header("content-type", "application/json");
            Ok::<_, Infallible>(response.body(Body::from(serde_json::to_vec(&body).unwrap())).unwrap())
        }
    });
    Client::new(service, "default")
}

struct Process {
    tenure: watch::Receiver<Tenure>,
    release: CancellationToken,
    tasks: TaskTracker,
}

impl Process {
    fn start(server: &Arc<Mutex<Server>>, identity: &str) -> Self {
        let (tasks, release) = (TaskTracker::new(), CancellationToken::new());
        let elector = Elector::new(client(server), "ferrolb-system", "ferrolb-controller", identity);
        let tenure = elector.spawn(&tasks, release.clone());
        Self { tenure, release, tasks }
    }

    fn leads(&self) -> bool {
        self.tenure.borrow().is_valid(Instant::now().into_std())
    }

    async fn starts_leading(&mut self) {
        self.tenure.wait_for(|tenure| tenure.deadline().is_some()).await.unwrap();
    }

    async fn stops_leading(&mut self) {
        self.tenure.wait_for(|tenure| tenure.deadline().is_none()).await.unwrap();
    }

    async fn end(self) {
        self.release.cancel();
        self.tasks.close();
        self.tasks.wait().await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_first_leads_and_releases_the_lease_when_it_ends() {
    let server = Arc::default();
    let mut first = Process::start(&server, "first");
    first.starts_leading().await;
    let mut second = Process::start(&server, "second");
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert!(first.leads() && !second.leads());
    assert_eq!(server.lock().holder(), "first");
    let ended = Instant::now();
    first.end().await;
    assert_eq!(server.lock().holder(), "", "released as other tools release");
    second.starts_leading().await;
    assert!(ended.elapsed() < Duration::from_secs(3), "{:?}", ended.elapsed());
    assert_eq!(server.lock().lease.as_ref().unwrap()["spec"]["leaseTransitions"], 1);
    second.end().await;
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_cannot_renew_stops_leading_before_another_may_take_over() {
    let server: Arc<Mutex<Server>> = Arc::default();
    let mut holder = Process::start(&server, "holder");
    holder.starts_leading().await;
    server.lock().dead = true;
    let cut_off = Instant::now();
    holder.stops_leading().await;
    assert!(!holder.leads());
    assert!(cut_off.elapsed() <= Duration::from_secs(10), "{:?}", cut_off.elapsed());
    server.lock().dead = false;
    holder.starts_leading().await;
    holder.end().await;
}

#[tokio::test(start_paused = true)]
async fn a_crashed_holder_is_replaced_after_the_lease_has_run_out() {
    let server: Arc<Mutex<Server>> = Arc::default();
    let mut holder = Process::start(&server, "holder");
    holder.starts_leading().await;
    let record = server.lock().lease.clone();
    holder.end().await;
    server.lock().lease = record;
    let crashed = Instant::now();
    let mut next = Process::start(&server, "next");
    next.starts_leading().await;
    assert!(crashed.elapsed() >= Duration::from_secs(15), "{:?}", crashed.elapsed());
    assert!(crashed.elapsed() <= Duration::from_secs(18), "{:?}", crashed.elapsed());
    next.end().await;
}

#[tokio::test(start_paused = true)]
async fn a_holder_whose_pod_is_deleted_is_replaced_once_it_misses_a_renewal() {
    for (pods, seconds) in [(vec!["next"], 3..6), (vec!["next", "holder"], 15..19)] {
        let server = Arc::new(Mutex::new(Server { pods, ..Server::default() }));
        let mut holder = Process::start(&server, "holder");
        holder.starts_leading().await;
        let follower = Process::start(&server, "next");
        tokio::time::sleep(Duration::from_secs(60)).await;
        assert!(holder.leads() && !follower.leads(), "a holder that renews keeps the Lease");
        follower.end().await;

        let record = server.lock().lease.clone();
        holder.end().await;
        server.lock().lease = record;
        let started = Instant::now();
        let mut next = Process::start(&server, "next");
        next.starts_leading().await;
        assert!(seconds.contains(&started.elapsed().as_secs()), "{:?}", started.elapsed());
        next.end().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_renews_without_reading_and_keeps_the_fields_of_other_clients() {
    let server: Arc<Mutex<Server>> = Arc::default();
    let mut holder = Process::start(&server, "holder");
    holder.starts_leading().await;
    server.lock().calls.clear();
    tokio::time::sleep(Duration::from_secs(20)).await;
    assert!(server.lock().calls.iter().all(|method| *method == Method::PUT), "{:?}", server.lock().calls);
    {
        let mut server = server.lock();
        server.version += 1;
        let version = server.version.to_string();
        let lease = server.lease.as_mut().unwrap();
        lease["metadata"]["annotations"] = json!({"note": "kept"});
        lease["metadata"]["resourceVersion"] = json!(version);
    }
    tokio::time::sleep(Duration::from_secs(20)).await;
    assert!(holder.leads());
    assert_eq!(server.lock().lease.as_ref().unwrap()["metadata"]["annotations"]["note"], "kept");
    holder.end().await;
}
