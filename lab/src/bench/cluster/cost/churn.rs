//! Services of the type `ClusterIP`, whose pods are replaced all the time.

use std::io::Write as _;
use std::net::Ipv4Addr;
use std::process::Stdio;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::{Value, json};

use crate::bench::cluster::memory::OTHER_PROXY;
use crate::clock;
use crate::cluster::{Cluster, successful};
use crate::error::{Error, system};

const NAMESPACE: &str = "unrelated";
const ENDPOINTS: usize = 10;
/// Slices that change in a second.
const RATE: u32 = 19;
/// The first address of the pods, and the number of addresses from which their replacements get one.
const FIRST_POD: u32 = Ipv4Addr::new(10, 128, 0, 0).to_bits();
const ADDRESSES: usize = 1 << 20;

/// Creates the Services, each with one slice.
pub(super) fn create(cluster: &Cluster, count: usize) -> Result<(), Error> {
    cluster.kubectl(&["create", "namespace", NAMESPACE])?;
    let mut objects = Vec::new();
    for number in 0..count {
        let metadata = json!({ "name": format!("app-{number}"), "labels": { OTHER_PROXY: "none" } });
        let spec = json!({ "ports": [{ "port": 80 }] });
        let service = json!({ "apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec });
        objects.push(format!("{service}\n{}\n", slice(number, number * ENDPOINTS)));
    }

    // kubectl's output is read only after its input is written, so it has to fit into a pipe.
    for chunk in objects.chunks(500) {
        cluster.kubectl_with(&["create", "--validate=false", "--namespace", NAMESPACE, "-f", "-"], &chunk.concat())?;
    }
    Ok(())
}

/// Runs `action` while random ones of the `count` slices get a new pod.
pub(super) fn during<T>(
    cluster: &Cluster,
    count: usize,
    action: impl FnOnce() -> Result<T, Error>,
) -> Result<T, Error> {
    let arguments = ["replace", "--validate=false", "--namespace", NAMESPACE, "-f", "-"];
    let mut command = cluster.kubectl_command(&arguments)?;
    command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::piped());
    let mut kubectl = command.spawn().map_err(system("run kubectl"))?;
    let pipe = kubectl.stdin.take();

    let is_done = AtomicBool::new(false);
    let result = thread::scope(|scope| {
        scope.spawn(|| {
            let Some(mut pipe) = pipe else { return };
            // With the seed of the last run, most slices would have these pods already.
            let mut random = StdRng::seed_from_u64(clock::unix_nanoseconds());
            let mut due = clock::now();
            while !is_done.load(Ordering::Relaxed) {
                let changed = slice(random.random_range(0..count), ADDRESSES + random.random_range(0..ADDRESSES));
                if pipe.write_all(format!("{changed}\n").as_bytes()).is_err() {
                    return;
                }
                due += Duration::from_secs(1) / RATE;
                clock::pause(due.saturating_duration_since(clock::now()));
            }
        });
        let result = action();
        is_done.store(true, Ordering::Relaxed);
        result
    });

    successful("kubectl", &arguments, &kubectl.wait_with_output().map_err(system("wait for kubectl"))?)?;
    result
}

/// The slice of a Service, whose first endpoint is the pod with this number.
fn slice(service: usize, first: usize) -> Value {
    let name = format!("app-{service}");
    let endpoint = |pod: usize| {
        json!({
            "addresses": [Ipv4Addr::from_bits(FIRST_POD + u32::try_from(pod).unwrap_or_default())],
            "nodeName": format!("node-{}", pod % 3 + 1),
            "conditions": { "ready": true, "serving": true, "terminating": false },
            "targetRef": { "kind": "Pod", "namespace": NAMESPACE, "name": format!("{name}-6f8d575dfb-{pod}") },
        })
    };
    let pods = std::iter::once(first).chain((1..ENDPOINTS).map(|position| service * ENDPOINTS + position));
    json!({
        "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice",
        "metadata": { "name": name, "labels": { OTHER_PROXY: "none", "kubernetes.io/service-name": name } },
        "addressType": "IPv4", "ports": [{ "port": 8080 }], "endpoints": pods.map(endpoint).collect::<Vec<_>>(),
    })
}
