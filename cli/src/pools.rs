//! `ferrolb pools`: how many addresses of each pool are in use, and the Services that hold them.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use ferrolb_api::DEFAULT_NAMESPACE;
use ferrolb_config::{Pool, parse};
use ferrolb_source::kubernetes::{self, Identity};
use ferrolb_source::{Cluster, Component, Location, Source, directory};
use serde::Serialize;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::api_server::{ApiServerArgs, block_on};
use crate::output::{Failure, Printer, remark, table};
use crate::speakers;

/// Time for the API server to list Services and pools.
const READ_SECONDS: u32 = 30;

/// A pool, with the number of its addresses in use and the Services that hold them.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct PoolUsage {
    pool: String,
    addresses: Vec<String>,
    auto_assign: bool,
    ipv4: Count,
    ipv6: Count,
    /// Addresses in use, in ascending order.
    held: Vec<AssignedAddress>,
}

/// Number of addresses of one family in a pool: in use, and in total.
#[derive(Debug, Default, Serialize)]
struct Count {
    used: u128,
    total: u128,
}

/// An address and the Services that hold it: several where they share it.
#[derive(Debug, Serialize)]
struct AssignedAddress {
    address: IpAddr,
    services: Vec<String>,
}

/// Prints how many addresses of each pool are in use, or the assigned addresses of the pool `name`.
///
/// # Errors
/// The source cannot be read, or there is no pool of this name.
pub fn pools(
    source: &str,
    api_server: &ApiServerArgs,
    namespace: Option<String>,
    name: Option<&str>,
    printer: Printer,
) -> Result<(), Failure> {
    let bad = |error: ferrolb_source::SourceError| Failure::BadInput(error.to_string());
    let cluster = match source.parse().map_err(bad)? {
        Location::Directory(path) => directory::load(&path, namespace.as_deref()).map_err(bad)?,
        Location::Kubernetes => read_cluster(api_server, namespace)?,
    };
    let parsed = parse(&cluster.resources);
    for problem in cluster.problems.iter().chain(&parsed.problems) {
        remark(format_args!("{problem}"));
    }
    let mut uses: Vec<PoolUsage> = parsed.config.pools.values().map(|pool| usage(pool, &cluster)).collect();
    let Some(name) = name else {
        return printer.print(&uses, |_| overview(&uses));
    };
    let known = uses.iter().map(|usage| usage.pool.as_str()).collect::<Vec<_>>().join(", ");
    let unknown = format!("there is no pool {name:?}; pools are: {known}");
    uses.retain(|usage| usage.pool == name);
    let usage = uses.pop().ok_or(Failure::BadInput(unknown))?;
    printer.print(&usage, |_| {
        let row = |held: &AssignedAddress| vec![held.address.to_string(), held.services.join(", ")];
        table(&["ADDRESS", "SERVICES"], &usage.held.iter().map(row).collect::<Vec<_>>())
    })
}

fn overview(uses: &[PoolUsage]) -> String {
    let count = |Count { used, total }: &Count| match (used, total) {
        (_, 0) => "-".to_owned(),
        (used, total) => format!("{used}/{total}"),
    };
    let row = |usage: &PoolUsage| {
        vec![
            usage.pool.clone(),
            count(&usage.ipv4),
            count(&usage.ipv6),
            if usage.auto_assign { "yes" } else { "no" }.to_owned(),
            usage.addresses.join(", "),
        ]
    };
    table(&["POOL", "IPV4 USED", "IPV6 USED", "AUTO ASSIGN", "ADDRESSES"], &uses.iter().map(row).collect::<Vec<_>>())
}

fn usage(pool: &Pool, cluster: &Cluster) -> PoolUsage {
    let mut held: BTreeMap<IpAddr, Vec<String>> = BTreeMap::new();
    for (key, service) in cluster.services.iter() {
        for ip in service.ingress.iter().filter(|ip| pool.contains(**ip)) {
            held.entry(*ip).or_default().push(key.to_string());
        }
    }
    for (ip, key) in cluster.vanished.iter().filter(|(ip, _)| pool.contains(**ip)) {
        held.entry(*ip).or_insert_with(|| vec![format!("{key} (missing)")]);
    }
    let count = |ipv4: bool| {
        let used = held.keys().filter(|ip| ip.is_ipv4() == ipv4).count();
        Count { used: used.try_into().unwrap_or(u128::MAX), total: pool.size(ipv4) }
    };
    PoolUsage {
        pool: pool.name.clone(),
        addresses: pool.ranges.iter().map(ToString::to_string).collect(),
        auto_assign: pool.auto_assign,
        ipv4: count(true),
        ipv6: count(false),
        held: held.into_iter().map(|(address, services)| AssignedAddress { address, services }).collect(),
    }
}

/// Reads Services and pools from the API server.
fn read_cluster(api_server: &ApiServerArgs, namespace: Option<String>) -> Result<Cluster, Failure> {
    block_on(async {
        let client = api_server.client().await?;
        let (tasks, shutdown) = (TaskTracker::new(), CancellationToken::new());
        let namespace = match namespace.or_else(kubernetes::own_namespace) {
            Some(namespace) => namespace,
            None => release_namespace(&client).await,
        };
        let (component, identity) = (Component::Cli, Identity::default());
        let source = ferrolb_source::open_kubernetes(&client, component, identity, namespace, &tasks, shutdown.clone());
        let read = wait_for_first_state(&source).await;
        shutdown.cancel();
        read.map(|()| source.cluster.borrow().as_ref().clone())
    })
}

/// Waits until the source is read, or a list has failed: a daemon would retry for ever.
async fn wait_for_first_state(source: &Source) -> Result<(), Failure> {
    let failed = |why: &str| Failure::Failed(format!("cannot read services, configmaps and ipaddresspools: {why}"));
    let mut reading = source.clone();
    for _ in 0..READ_SECONDS {
        if tokio::time::timeout(Duration::from_secs(1), reading.read()).await.is_ok() {
            return Ok(());
        }
        if let Some(error) = source.current_failure() {
            return Err(failed(&error));
        }
    }
    Err(failed(&format!("the API server has not answered within {READ_SECONDS} s")))
}

/// Namespace of the speakers; [`DEFAULT_NAMESPACE`] if no speaker is found.
async fn release_namespace(client: &kube::Client) -> String {
    let speakers = speakers::find(client, None, None).await.unwrap_or_default();
    speakers.into_iter().next().map_or_else(|| DEFAULT_NAMESPACE.to_owned(), |speaker| speaker.namespace)
}
