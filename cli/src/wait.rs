//! `ferrolb wait`: waits until a reboot of a node would break nothing.

use std::path::Path;
use std::time::Duration;

use clap::Args;
use ferrolb_speaker::admin::{Drain, Request};

use crate::admin_socket;
use crate::api_server::ApiServerArgs;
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
    /// Do not wait for the node's own endpoints to go, as for those of a DaemonSet. A reboot breaks their connections.
    #[arg(long)]
    ignore_endpoints: bool,
    /// Label selector of the speakers' pods [default: the chart's labels].
    #[arg(long, short = 'l', value_name = "LABELS")]
    selector: Option<String>,
    #[command(flatten)]
    api_server: ApiServerArgs,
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
        let can_reset = answer.as_ref().is_ok_and(|drain| new_traffic(drain, args).is_none());
        if args.reset && can_reset && left.is_zero() {
            answer = ask(speakers, node, true);
        }

        let awaited = match answer {
            Ok(drain) => match new_traffic(&drain, args).or_else(|| connections(&drain)) {
                Some(awaited) => awaited,
                None => return printer.print(&drain, |_| result(&drain)),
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

/// Prints the answer of the local speaker, for a `wait` on another machine.
///
/// # Errors
/// The speaker does not answer.
pub fn drain_status(socket: &Path, reset: bool, printer: Printer) -> Result<(), Failure> {
    let drain = admin_socket::request(socket, &Request::Drain { reset })?;
    printer.print(&drain, |_| format!("{drain}\n"))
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
        Err(error) if error.message().contains("unrecognized subcommand") => {
            Err(Failure::BadInput(format!("the speaker of {node} is too old for this command; upgrade it")))
        }
        Err(error) => Err(Failure::Failed(error.message().to_owned())),
    }
}

/// The reason why the node still gets new connections.
fn new_traffic(drain: &Drain, args: &WaitArgs) -> Option<String> {
    if drain.addresses > 0 {
        let addresses = if drain.addresses == 1 { "address" } else { "addresses" };
        let cause = if drain.draining { "that no other node has taken yet" } else { "and is not cordoned; drain it" };
        return Some(format!("still announces {} {addresses} {cause}", drain.addresses));
    }

    let services = match &drain.services[..] {
        _ if args.ignore_endpoints => return None,
        [] => return None,
        [service] => service.clone(),
        [service, others @ ..] => format!("{service} and {} more", others.len()),
    };
    Some(format!("still has endpoints of {services}; evict their pods, or pass --ignore-endpoints"))
}

fn connections(Drain { active, idle, reset, .. }: &Drain) -> Option<String> {
    (active + idle > 0 && !reset).then(|| format!("still carries connections: {active} active, {idle} idle"))
}

fn result(Drain { node, active, idle, draining, .. }: &Drain) -> String {
    let state = match active + idle {
        0 => "carries no connections".to_owned(),
        _ => format!("has reset its connections: {active} active, {idle} idle"),
    };
    let warning = if *draining { "" } else { "; it is not cordoned, so it can get an address at any time" };
    format!("{node} {state}{warning}\n")
}
