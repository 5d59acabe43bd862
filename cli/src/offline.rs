//! `ferrolb validate`: checks of a directory of manifests, without an API server.

use std::fmt;
use std::fs;
use std::path::Path;

use ferrolb_config::{Class, Config, Problem, parse};
use ferrolb_source::{Cluster, Component, SourceError, directory};

use crate::output::{Failure, Printer, remark};

/// Loads the state of the cluster from a directory. Errors name the argument `PATH`.
pub(crate) fn load(component: Component, path: &Path, namespace: Option<&str>) -> Result<Cluster, Failure> {
    let invalid = |why: &dyn fmt::Display| {
        Failure::BadInput(format!("PATH must be a directory of manifests: {}: {why}", path.display()))
    };
    let metadata = fs::metadata(path).map_err(|error| invalid(&error))?;
    if !metadata.is_dir() {
        return Err(invalid(&"not a directory"));
    }
    directory::load_for(component, path, namespace)
        .map_err(|error| if let SourceError::Directory(_, reason) = &error { invalid(reason) } else { invalid(&error) })
}

/// Validates the configuration. Prints a warning on stderr for each field without effect.
pub(crate) fn check(cluster: &Cluster) -> Result<Config, Failure> {
    let parsed = parse(&cluster.resources);
    let problems = cluster.problems.iter().chain(&parsed.problems).cloned();
    let (without_effect, problems): (Vec<Problem>, Vec<Problem>) =
        problems.partition(|problem| problem.class == Class::WithoutEffect);
    for problem in without_effect {
        remark(format_args!("warning: {problem}"));
    }
    if problems.is_empty() { Ok(parsed.config) } else { Err(Failure::Refused(problems)) }
}

/// Checks a directory and prints the list of problems, and on stderr the objects that ferrolb does not use.
///
/// # Errors
/// [`Failure::Refused`] if there are problems, after they are printed.
pub fn validate(path: &Path, namespace: Option<&str>, printer: Printer) -> Result<(), Failure> {
    let cluster = load(Component::Cli, path, namespace)?;
    for skipped in &cluster.skipped {
        remark(format_args!("left out: {skipped}"));
    }
    let result = check(&cluster);
    let problems = match &result {
        Err(Failure::Refused(problems)) => problems.as_slice(),
        Ok(_) | Err(Failure::BadInput(_) | Failure::Failed(_)) => &[],
    };
    printer.print(&problems, |printer| match &result {
        Ok(config) => format!("{}: {}\n", printer.mark(true, "valid"), counts(config, &cluster)),
        Err(_) => String::new(),
    })?;
    result.map(drop)
}

/// Number of objects of each kind. Kinds for BGP are listed only where there are some.
fn counts(config: &Config, cluster: &Cluster) -> String {
    let always = [
        (config.pools.len(), "pools"),
        (config.l2_advertisements.len(), "L2 advertisements"),
        (cluster.services.len(), "services"),
        (cluster.nodes.len(), "nodes"),
    ];
    let bgp = [
        (config.peers.len(), "BGP peers"),
        (config.bgp_advertisements.len(), "BGP advertisements"),
        (config.communities.len(), "communities"),
        (config.bfd_profiles.len(), "BFD profiles"),
    ];
    let bgp = bgp.into_iter().filter(|(count, _)| *count > 0);
    always.into_iter().chain(bgp).map(|(count, what)| format!("{count} {what}")).collect::<Vec<_>>().join(", ")
}
