//! `ferrolb remove-routes`: makes the speakers remove the routes to pods from the kernels, which otherwise outlive them.

use std::io::{IsTerminal, Write};
use std::time::Duration;

use clap::Args;
use ferrolb_config::CONFIG_MAP;
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::{ConfigMap, Pod};
use kube::api::{Api, ListParams, ObjectMeta, Patch, PatchParams, PostParams};
use kube::{Client, ResourceExt};
use serde_json::json;

use crate::api_server::{block_on, failed_to, list_all};
use crate::output::{Failure, counted, remark, table};
use crate::speakers::{Answer, Speaker, SpeakerArgs, ask_each, is_speaker};

/// The command that lists the routes of a speaker.
const FIB: [&str; 2] = ["bgp", "fib"];
/// Time for the speakers to remove all routes.
const WITHIN: Duration = Duration::from_secs(60);
/// Time between two checks.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// The beginning of the error for a flag that selects only some nodes.
const ALL_NODES: &str = "nothing was changed: remove-routes turns routeDistribution off on all nodes";
/// The field manager of the change to the ConfigMap.
const MANAGER: &str = "ferrolb-remove-routes";

/// Options of `remove-routes`.
#[derive(Debug, Clone, Args)]
pub struct RemoveRoutesArgs {
    /// Exit with status 0 even if routes remain.
    #[arg(long)]
    keep_going: bool,
    /// Show how many routes each node would lose, and change nothing.
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation on a terminal.
    #[arg(long, short)]
    yes: bool,
    /// First scale this Deployment to 0. With routeDistribution.podNetwork, its pods cannot be stopped once the routes are removed.
    #[arg(long, value_name = "DEPLOYMENT")]
    scale_down: Option<String>,
    #[command(flatten)]
    speakers: SpeakerArgs,
}

/// Turns `routeDistribution` off in the chart's ConfigMap, and waits until no speaker has a route in its kernel.
///
/// # Errors
/// A flag selects only some nodes, the user declines, the API server refuses, or routes are left after a minute; with `--keep-going` that is only a warning.
pub fn remove_routes(args: &RemoveRoutesArgs, namespace: Option<&str>) -> Result<(), Failure> {
    if args.speakers.node.is_some() {
        return Err(Failure::BadInput(format!("{ALL_NODES}, so it takes no --node")));
    }
    if args.dry_run {
        return preview(&args.speakers, namespace);
    }
    if asks(args) {
        preview(&args.speakers, namespace)?;
        confirm()?;
    }

    match block_on(Box::pin(remove(args, namespace))) {
        Err(failure) if args.keep_going => {
            remark(format_args!("{failure}"));
            Ok(())
        }
        result => result,
    }
}

/// Whether to ask first. Scripts and the Job of `helm uninstall` have no terminal.
fn asks(args: &RemoveRoutesArgs) -> bool {
    !args.yes && std::io::stdin().is_terminal()
}

/// The speakers, unless `--selector` leaves out some that read the same configuration.
async fn all_speakers(args: &SpeakerArgs, namespace: Option<&str>) -> Result<(Client, Vec<Speaker>), Failure> {
    let (client, speakers) = args.find(namespace).await?;
    let (Some(first), Some(_)) = (speakers.first(), &args.selector) else { return Ok((client, speakers)) };

    let pods = list_all(&Api::<Pod>::namespaced(client.clone(), &first.namespace), ListParams::default()).await;
    let pods = pods.map_err(|error| Failure::Failed(failed_to("list pods", &error)))?;
    let (selected, others): (Vec<_>, Vec<_>) =
        pods.iter().partition(|pod| speakers.iter().any(|speaker| speaker.pod == pod.name_any()));
    let owners: Vec<_> = selected.iter().flat_map(|pod| pod.owner_references()).collect();
    for pod in others {
        if is_speaker(pod) || pod.owner_references().iter().any(|owner| owners.contains(&owner)) {
            let name = pod.name_any();
            return Err(Failure::BadInput(format!("{ALL_NODES}, but --selector leaves out the speaker {name}")));
        }
    }
    Ok((client, speakers))
}

fn preview(args: &SpeakerArgs, namespace: Option<&str>) -> Result<(), Failure> {
    let answers = block_on(async {
        let (client, speakers) = all_speakers(args, namespace).await?;
        Ok(ask_each(&client, speakers, &FIB.map(str::to_owned), args.timeout()).await)
    })?;

    let mut rows = Vec::new();
    for answer in &answers {
        let count = route_count(answer).map_or("unknown".to_owned(), |count| count.to_string());
        rows.push(vec![answer.speaker.name().to_owned(), count]);
    }
    let table = table(&["NODE", "ROUTES TO REMOVE"], &rows);
    let effect = "Pods then cannot reach pods on other nodes, unless another program installs routes.";
    writeln!(std::io::stdout().lock(), "{table}\nremove-routes turns routeDistribution off on all nodes. {effect}")?;
    Ok(())
}

fn confirm() -> Result<(), Failure> {
    write!(std::io::stderr().lock(), "Remove the routes? [y/N] ")?;
    let mut line = String::new();
    // A line that cannot be read is no consent.
    drop(std::io::stdin().read_line(&mut line));
    if ["y", "yes"].contains(&line.trim().to_lowercase().as_str()) {
        Ok(())
    } else {
        Err(Failure::Failed("nothing was changed".to_owned()))
    }
}

/// The number of routes in an answer to [`FIB`]; `None`: the speaker has not answered.
fn route_count(answer: &Answer) -> Option<usize> {
    answer.result.as_ref().ok()?.as_array().map(Vec::len)
}

async fn remove(args: &RemoveRoutesArgs, namespace: Option<&str>) -> Result<(), Failure> {
    let (client, speakers) = all_speakers(&args.speakers, namespace).await?;
    let home = speakers.first().map_or_default(|speaker| speaker.namespace.clone());
    if let Some(name) = &args.scale_down
        && let Err(error) = scale_down(&client, &home, name).await
    {
        let message = failed_to(&format!("scale Deployment {home}/{name}"), &error);
        if !args.keep_going {
            return Err(Failure::Failed(format!("no route was removed: {message}")));
        }
        remark(format_args!("{message}"));
    }

    let maps: Api<ConfigMap> = Api::namespaced(client.clone(), &home);
    if let Err(error) = turn_off(&maps).await {
        return Err(Failure::Failed(failed_to(&format!("write ConfigMap {home}/{CONFIG_MAP}"), &error)));
    }

    let command = FIB.map(str::to_owned);
    let begin = clock();
    loop {
        let answers = ask_each(&client, speakers.clone(), &command, args.speakers.timeout()).await;
        // A speaker that does not answer may have routes left.
        let left = answers.iter().filter(|answer| route_count(answer) != Some(0));
        let left: Vec<&str> = left.map(|answer| answer.speaker.name()).collect();
        if left.is_empty() {
            remark(format_args!("the routes to pods are removed on {}", counted(answers.len(), "node", "nodes")));
            remark(format_args!(
                "set routeDistribution.enabled=false in Helm's values too, or `helm upgrade` restores them"
            ));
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

/// Scales a Deployment to 0, and waits for the end of its pods. containerd cannot stop a pod without a CNI configuration.
async fn scale_down(client: &Client, namespace: &str, name: &str) -> Result<(), kube::Error> {
    let deployments: Api<Deployment> = Api::namespaced(client.clone(), namespace);
    let none = Patch::Merge(json!({ "spec": { "replicas": 0 } }));
    let scale = deployments.patch_scale(name, &PatchParams::default(), &none).await?;

    let pods: Api<Pod> = Api::namespaced(client.clone(), namespace);
    let own = ListParams { label_selector: scale.status.and_then(|status| status.selector), ..ListParams::default() };
    let begin = clock();
    while begin.elapsed() < WITHIN && !pods.list_metadata(&own).await?.items.is_empty() {
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
    Ok(())
}

/// Writes `enabled: false`. Speakers keep their routes when the key or the whole ConfigMap is absent.
async fn turn_off(maps: &Api<ConfigMap>) -> Result<(), kube::Error> {
    let as_manager = PatchParams { field_manager: Some(MANAGER.to_owned()), ..PatchParams::default() };
    let off = Patch::Merge(json!({ "data": { "routeDistribution": "enabled: false\n" } }));
    let map = match maps.patch(CONFIG_MAP, &as_manager, &off).await {
        Err(kube::Error::Api(status)) if status.code == 404 => {
            maps.create(&PostParams::default(), &empty_map()).await?;
            maps.patch(CONFIG_MAP, &as_manager, &off).await?
        }
        result => result?,
    };

    // The patch has made this command the owner of the key. A server-side apply that turns routes on again, as by Helm 4,
    // would fail with a conflict (Kubernetes 1.34, "Server-Side Apply": Conflicts, Clearing managedFields).
    let mut managers = map.metadata.managed_fields.unwrap_or_default();
    managers.retain(|entry| entry.manager.as_deref() != Some(MANAGER));
    let disown = Patch::Merge(json!({ "metadata": { "managedFields": managers } }));
    maps.patch(CONFIG_MAP, &as_manager, &disown).await.map(drop)
}

/// A ConfigMap in place of the chart's, which was deleted. Without the annotation it would have no field manager, and the next
/// server-side apply would conflict with all its data.
fn empty_map() -> ConfigMap {
    let description = ("kubernetes.io/description".to_owned(), "created by ferrolb remove-routes".to_owned());
    let metadata = ObjectMeta {
        name: Some(CONFIG_MAP.to_owned()),
        annotations: Some([description].into()),
        ..ObjectMeta::default()
    };
    ConfigMap { metadata, ..ConfigMap::default() }
}

#[expect(clippy::disallowed_methods, reason = "the edge reads the clock")]
pub(crate) fn clock() -> std::time::Instant {
    std::time::Instant::now()
}
