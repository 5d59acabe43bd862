//! `ferrolb remove-routes`: makes the speakers remove the routes to pods from the kernels, which otherwise outlive them.

use std::time::Duration;

use ferrolb_config::CONFIG_MAP;
use ferrolb_speaker::admin::KernelRoute;
use k8s_openapi::api::core::v1::ConfigMap;
use kube::api::{Api, Patch, PatchParams};
use serde_json::json;

use crate::api_server::{block_on, failed_to};
use crate::output::{Failure, remark};
use crate::speakers::{SpeakerArgs, ask_each};

/// Time for the speakers to remove all routes.
const WITHIN: Duration = Duration::from_secs(60);
/// Time between two checks.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Turns `routeDistribution` off in the chart's ConfigMap, and waits until no speaker has a route in its kernel.
///
/// # Errors
/// The API server refuses, or routes are left after a minute; with `keep_going` that is only a warning.
pub fn remove_routes(args: &SpeakerArgs, namespace: Option<&str>, keep_going: bool) -> Result<(), Failure> {
    match block_on(Box::pin(remove(args, namespace))) {
        Err(failure) if keep_going => {
            remark(format_args!("{failure}"));
            Ok(())
        }
        result => result,
    }
}

async fn remove(args: &SpeakerArgs, namespace: Option<&str>) -> Result<(), Failure> {
    let (client, speakers) = args.find(namespace).await?;
    let home = speakers.first().map(|speaker| speaker.namespace.clone()).unwrap_or_default();
    let maps: Api<ConfigMap> = Api::namespaced(client.clone(), &home);
    let patch = Patch::Merge(json!({ "data": { "routeDistribution": null } }));
    match maps.patch(CONFIG_MAP, &PatchParams::default(), &patch).await {
        Err(kube::Error::Api(status)) if status.code == 404 => {}
        Err(error) => return Err(Failure::Failed(failed_to(&format!("patch ConfigMap {home}/{CONFIG_MAP}"), &error))),
        Ok(_) => {}
    }
    let command = ["bgp", "fib"].map(str::to_owned);
    let begin = clock();
    loop {
        let answers = ask_each(&client, speakers.clone(), &command, args.timeout()).await;
        let left = answers.iter().filter(|answer| {
            let routes = answer.result.as_ref().ok().and_then(|routes| serde_json::from_value(routes.clone()).ok());
            // A speaker that does not answer may have routes left.
            routes.is_none_or(|routes: Vec<KernelRoute>| !routes.is_empty())
        });
        let left: Vec<&str> = left.map(|answer| answer.speaker.name()).collect();
        if left.is_empty() {
            remark(format_args!("all routes to pods are removed"));
            return Ok(());
        }
        if begin.elapsed() > WITHIN {
            let message =
                "routes are left; `ip route flush proto 179` and `ip -6 route flush proto 179` remove them on";
            return Err(Failure::Failed(format!("{message} {}", left.join(", "))));
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

#[expect(clippy::disallowed_methods, reason = "the edge reads the clock")]
fn clock() -> std::time::Instant {
    std::time::Instant::now()
}
