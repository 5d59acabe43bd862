//! `ferrolb wait`: waits until a reboot of a node would break nothing.

use std::collections::BTreeMap;
use std::time::Duration;

use clap::Args;
use ferrolb_api::annotations::KEEP_UDP_FLOWS;
use ferrolb_config::addresses::parse_ip;
use ferrolb_speaker::admin::{Drain, Request};
use k8s_openapi::api::core::v1::Pod;
use kube::api::ListParams;
use kube::{Api, ResourceExt};

use crate::api_server::{ApiServerArgs, block_on, failed_to, list_all};
use crate::output::{Failure, Printer, remark};
use crate::remove_routes::clock;
use crate::speakers::{Invocation, SpeakerArgs, Speakers, TIMEOUT_SECONDS};

/// Pause between two questions. Each makes the speaker read all of conntrack.
const INTERVAL: Duration = Duration::from_secs(2);

/// The arguments of `ferrolb wait`.
#[derive(Debug, Args)]
pub struct WaitArgs {
    /// Name of the node.
    node: String,
    /// Longest wait, such as 90s or 5m; 0: check once.
    #[arg(long, value_name = "DURATION", default_value = "5m", value_parser = ferrolb_config::duration::parse)]
    timeout: Duration,
    /// At the deadline, end the remaining connections, so that their clients reconnect at once, and exit with 0.
    #[arg(long)]
    reset: bool,
    /// Do not wait for the node's own endpoints to go. The plugin never awaits those of DaemonSets. A reboot breaks their connections.
    #[arg(long)]
    ignore_endpoints: bool,
    /// Label selector of the speakers' pods [default: the chart's labels].
    #[arg(long, short = 'l', value_name = "LABELS")]
    selector: Option<String>,
    #[command(flatten)]
    api_server: ApiServerArgs,
}

impl WaitArgs {
    /// Whether the command may end connections.
    pub const fn resets(&self) -> bool {
        self.reset
    }
}

/// Waits, and prints each change to standard error.
///
/// # Errors
/// The node is unknown, or a reboot would still break something at the deadline.
pub fn wait(args: &WaitArgs, invocation: &Invocation, printer: Printer) -> Result<(), Failure> {
    let node = args.node.strip_prefix("node/").unwrap_or(&args.node);
    let all = SpeakerArgs {
        api_server: args.api_server.clone(),
        node: None,
        selector: args.selector.clone(),
        timeout: TIMEOUT_SECONDS,
    };
    let one = SpeakerArgs { node: Some(node.to_owned()), ..all.clone() };
    let speakers = match Speakers::new(&all, invocation) {
        Speakers::Cluster(_, namespace) => Speakers::Cluster(&one, namespace),
        local @ Speakers::Local(_) => local,
    };

    let began = clock();
    let mut last = None;
    loop {
        let mut answer = ask(speakers, node, false);
        let left = args.timeout.saturating_sub(began.elapsed());
        let traffic_of = |answer: &Result<Drain, Failure>| new_traffic(speakers, answer.as_ref().ok()?, args);
        let mut traffic = traffic_of(&answer);
        let can_reset = answer.is_ok() && traffic.is_none();
        if args.reset && can_reset && left.is_zero() {
            answer = ask(speakers, node, true);
            traffic = traffic_of(&answer);
        }

        let awaited = match answer {
            Ok(drain) => match traffic.or_else(|| connections(&drain)) {
                Some(awaited) => awaited,
                None => return printer.print(&drain, |_| result(&drain) + &staying(&drain)),
            },
            // Later, the speaker's pod may only be restarting.
            Err(failure @ Failure::BadInput(_)) if last.is_none() => return Err(failure),
            Err(failure) => format!("cannot be checked: {failure}"),
        };
        if left.is_zero() {
            let remedy = if can_reset && !args.reset { "; --reset would end them" } else { "" };
            return Err(Failure::Failed(format!("timed out: {node} {awaited}{remedy}")));
        }
        if last.as_ref() != Some(&awaited) {
            remark(format_args!("{:>3} s: {node} {awaited}", began.elapsed().as_secs()));
            last = Some(awaited);
        }

        #[expect(clippy::disallowed_methods, reason = "conntrack is polled")]
        std::thread::sleep(INTERVAL.min(left));
    }
}

/// The Services whose endpoints on the node all belong to pods that a drain does not evict.
fn of_daemon_sets(speakers: Speakers<'_>, drain: &Drain) -> Result<Vec<String>, Failure> {
    let Speakers::Cluster(args, _) = speakers else { return Ok(Vec::new()) };
    let pods = block_on(async {
        let api = Api::<Pod>::all(args.api_server.client().await?);
        let params = ListParams::default().fields(&format!("spec.nodeName={},status.phase=Running", drain.node));
        list_all(&api, params).await.map_err(|error| Failure::Failed(failed_to("list pods", &error)))
    })?;

    // Pods on the host's network share their addresses.
    let mut stays = BTreeMap::new();
    for pod in &pods {
        // The owner of a static pod is its Node.
        let is_spared = pod.owner_references().iter().any(|owner| ["DaemonSet", "Node"].contains(&owner.kind.as_str()));
        for address in pod.status.iter().flat_map(|status| &status.pod_ips).flatten() {
            *stays.entry(parse_ip(&address.ip)).or_insert(true) &= is_spared;
        }
    }

    let mut services = drain.endpoints.clone();
    services.retain(|_, addresses| addresses.iter().all(|address| stays.get(&Some(*address)) == Some(&true)));
    Ok(services.into_keys().collect())
}

fn ask(speakers: Speakers<'_>, node: &str, reset: bool) -> Result<Drain, Failure> {
    let answers = match (speakers.ask(&Request::Drain { reset }), speakers) {
        // A speaker refuses until it is ready.
        (Err(Failure::BadInput(message)), Speakers::Local(_)) => return Err(Failure::Failed(message)),
        (answers, _) => answers?.parse::<Drain>(),
    };
    let [answer] = &answers.all[..] else {
        return Err(Failure::BadInput(format!(
            "{node} has several speakers; choose one with --namespace or --selector"
        )));
    };

    match &answer.result {
        Ok(drain) if drain.node == node => Ok(drain.clone()),
        Ok(drain) => {
            Err(Failure::BadInput(format!("this is {}; use `kubectl ferrolb` to wait for {node}", drain.node)))
        }
        Err(error) => Err(Failure::Failed(error.message().to_owned())),
    }
}

/// The reason why the node still gets new connections.
fn new_traffic(speakers: Speakers<'_>, drain: &Drain, args: &WaitArgs) -> Option<String> {
    if drain.addresses > 0 {
        let addresses = if drain.addresses == 1 { "address" } else { "addresses" };
        let cause = if drain.draining {
            "that it is handing over, or that no other node can take"
        } else {
            "and is not cordoned; drain it"
        };
        return Some(format!("still announces {} {addresses} {cause}", drain.addresses));
    }

    if args.ignore_endpoints || drain.services.is_empty() {
        return None;
    }

    let (spared, error) = match of_daemon_sets(speakers, drain) {
        Ok(services) => (services, String::new()),
        Err(failure) => (Vec::new(), format!(" (DaemonSets are not recognised: {failure})")),
    };
    let awaited: Vec<String> = drain.services.iter().filter(|service| !spared.contains(service)).cloned().collect();
    Some(format!("still has endpoints of {}; evict their pods, or pass --ignore-endpoints{error}", named(&awaited)?))
}

fn named(services: &[String]) -> Option<String> {
    match services {
        [] => None,
        [service] => Some(service.clone()),
        [service, others @ ..] => Some(format!("{service} and {} more", others.len())),
    }
}

fn connections(Drain { active, idle, reset, .. }: &Drain) -> Option<String> {
    (active + idle > 0 && !reset).then(|| format!("still carries connections: {active} active, {idle} idle"))
}

/// A line about the addresses that a drain does not move.
fn staying(drain: &Drain) -> String {
    if drain.staying.is_empty() {
        return String::new();
    }
    let addresses: Vec<String> = drain.staying.iter().map(ToString::to_string).collect();
    format!("A reboot ends the sessions at {}, which the node keeps until its speaker stops.\n", addresses.join(", "))
}

fn result(Drain { node, active, idle, draining, services, staying, udp_flows, .. }: &Drain) -> String {
    let state = match active + idle {
        0 if staying.is_empty() && udp_flows.is_empty() => "carries no connections".to_owned(),
        0 => "has nothing more to wait for".to_owned(),
        _ => format!("has reset its connections: {active} active, {idle} idle"),
    };
    let warning = if *draining { "" } else { "; it is not cordoned, so it can get an address at any time" };
    let mut lines = vec![format!("{node} {state}{warning}\n")];
    if let Some(services) = named(services) {
        lines.push(format!("A reboot breaks the connections to its own pods of {services}.\n"));
    }
    if !udp_flows.is_empty() {
        let flows: Vec<String> = udp_flows.iter().map(|(service, count)| format!("{count} of {service}")).collect();
        lines.push(format!(
            "A reboot ends the UDP sessions that it carries: {}. To wait for them, annotate their Service with {KEEP_UDP_FLOWS}=true.\n",
            flows.join(", ")
        ));
    }
    lines.concat()
}
