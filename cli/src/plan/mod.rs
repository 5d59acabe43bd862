//! `ferrolb plan`: what the speaker of a node would announce, advertise, accept and install, from manifests.

mod hypothetical;
mod output;
mod reasons;
mod remarks;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

use ferrolb_source::directory::Manifests;
use ferrolb_speaker::plan::{Compat, ForeignOrigin, Options, Trial, first_election, is_superseded, plan as make_plan};
use ferrolb_speaker::{NodePlan, Snapshot};

use self::hypothetical::Hypothetical;
use self::output::PlanOutput;
use crate::offline::{CALICO_IN_FORCE, check, is_calico, load};
use crate::output::{Failure, Format, Printer, remark};

/// Arguments of `ferrolb plan`.
#[derive(Debug)]
pub struct PlanArgs<'a> {
    /// Name of the node.
    pub node: &'a str,
    /// The nodes that are alive; `None`: those of all Node objects.
    pub members: Option<&'a [String]>,
    /// The speaker's flags.
    pub options: Options,
    /// `--compat`.
    pub compat: Option<Compat>,
    /// `--routes`: a file with hypothetical routes.
    pub routes: Option<PathBuf>,
}

/// Prints what the speaker of a node would do if the members had just started. Without members it announces nothing.
///
/// # Errors
/// The manifests or the file with routes cannot be read or are invalid, or the node is unknown.
pub fn plan(path: &Path, namespace: Option<&str>, args: PlanArgs<'_>, printer: Printer) -> Result<(), Failure> {
    let PlanArgs { node, members, options, compat, routes } = args;
    let Manifests { cluster, used, unread, .. } = load(&[path.to_owned()], namespace, compat)?;
    for problem in unread {
        remark(format_args!("left out: {problem}"));
    }
    let of_calico = used.iter().filter(|object| is_calico(object)).count();
    if of_calico > 0 && !cluster.resources.calico {
        remark(format_args!("left out: {of_calico} resources of Calico: they apply only with {CALICO_IN_FORCE}"));
    }
    drop(used);
    let config = check(&cluster)?;
    remarks::check_names(&cluster, node, members.unwrap_or_default())?;

    let members: Vec<_> = match members {
        Some(members) => members.iter().map(|name| name.as_str().into()).collect(),
        None => cluster.nodes.keys().map(|name| name.as_str().into()).collect(),
    };
    if members.is_empty() {
        remark(format_args!(
            "{node} announces nothing: there are no Node objects; list the nodes that are alive with --members"
        ));
    }
    let snapshot = Snapshot::offline(node.into(), options, Arc::new(config), Arc::new(cluster), &members);
    let (mut snapshot, mut plan) = first_election(snapshot);
    for conflict in &plan.bgp.conflicts {
        remark(format_args!("{conflict}"));
    }
    let hypothetical = match routes {
        Some(file) => hypothetical::read(&file, &plan.bgp)?,
        None => Hypothetical::default(),
    };
    let mut trial = trial(&mut snapshot, &mut plan, &hypothetical)?;
    let output = PlanOutput::new(&snapshot, &plan, &mut trial, &hypothetical);
    let omissions = remarks::omissions(&snapshot, &plan);
    if !output.is_empty() {
        for omission in omissions {
            remark(format_args!("warning: {omission}"));
        }
        return printer.print(&output, |printer| output.tables(printer));
    }

    let reasons = [remarks::why_empty(&snapshot), omissions].concat();
    let sentence = format!("the plan of {node} is empty:\n  {}", reasons.join("\n  "));
    if printer.format != Format::Table {
        remark(format_args!("{sentence}"));
    }
    printer.print(&output, |_| sentence + "\n")
}

/// Runs the trial: receives the hypothetical routes of peers, then advertises the routes that follow from them and from the kernel's.
fn trial(snapshot: &mut Snapshot, plan: &mut NodePlan, hypothetical: &Hypothetical) -> Result<Trial, Failure> {
    // No router may take a part of a connected network.
    let connected = hypothetical.foreign.iter().filter(|route| route.origin == ForeignOrigin::Connected);
    snapshot.host.networks.extend(connected.map(|route| route.prefix));
    if !snapshot.host.networks.is_empty() {
        *plan = make_plan(snapshot);
    }

    let interfaces = hypothetical.interfaces.clone();
    let mut trial = Trial::new(snapshot, &plan.bgp, interfaces, now());
    for route in &hypothetical.received {
        trial.receive(&route.peer, &route.prefix, &route.attributes).map_err(|error| {
            Failure::BadInput(format!(
                "the route to {} from {} does not fit into a message: {error}",
                route.prefix, route.peer
            ))
        })?;
    }
    let mut kept = Vec::new();
    for route in &hypothetical.foreign {
        let learned = trial.best_path(&route.prefix).and_then(|best| best.attributes.local_pref);
        if !is_superseded(snapshot, route, learned) {
            kept.push(route.clone());
        }
    }
    snapshot.host.foreign_routes = kept;
    if !snapshot.host.foreign_routes.is_empty() {
        *plan = make_plan(snapshot);
    }
    trial.advertise(&plan.bgp);
    Ok(trial)
}

#[expect(clippy::disallowed_methods, reason = "I/O code reads the clock")]
fn now() -> Instant {
    Instant::now()
}
