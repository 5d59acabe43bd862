//! `ferrolb validate`: checks of manifests, without an API server.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ferrolb_api::annotations;
use ferrolb_config::{Class, Config, Kind, ObjectRef, Problem, Resources, parse, unmatched_nodes};
use ferrolb_controller::Assignments;
use ferrolb_source::directory::{self, Manifests};
use ferrolb_source::{Cluster, SourceError};
use ferrolb_speaker::plan::Compat;

use crate::output::{Failure, Printer, counted, remark};

/// The two ways to put Calico's resources in force, for messages.
pub(crate) const CALICO_IN_FORCE: &str =
    "--compat calico, or routeDistribution: {enabled: true, compat: calico} in the values";

/// Loads directories and files, and prints on stderr what ferrolb does not use. Calico's resources are in force if `compat` or the values
/// say so. Errors name the argument `PATH`.
pub(crate) fn load(paths: &[PathBuf], namespace: Option<&str>, compat: Option<Compat>) -> Result<Manifests, Failure> {
    let mut manifests = directory::load_manifests(paths, namespace).map_err(|error| {
        let reason = if let SourceError::Directory(path, reason) = &error {
            format!("{}: {reason}", path.display())
        } else {
            error.to_string()
        };
        Failure::BadInput(format!("PATH must be a directory of manifests, or one file: {reason}"))
    })?;
    let Manifests { cluster, used, .. } = &mut manifests;
    cluster.resources.calico = compat == Some(Compat::Calico) || cluster.resources.calico_in_values;

    for skipped in &cluster.skipped {
        remark(format_args!("left out: {skipped}"));
    }
    if used.is_empty() && cluster.problems.is_empty() {
        cluster.problems.extend(paths.iter().map(|path| nothing_to_read(path)));
    }
    Ok(manifests)
}

fn nothing_to_read(path: &Path) -> Problem {
    let (kind, hint) = if path.is_dir() { ("Folder", " in files named *.yaml, *.yml or *.json") } else { ("File", "") };
    let message = format!(
        "has nothing to check; ferrolb reads pools, advertisements, peers, Helm values, Services, EndpointSlices and Nodes{hint}"
    );
    Problem::new(ObjectRef::new(kind, "", path.display().to_string()), "", "", message)
}

pub(crate) fn is_calico(object: &ObjectRef) -> bool {
    object.known_kind().is_some_and(Kind::is_calico)
}

/// Validates the configuration that is in force. Prints a warning on stderr for each field without effect.
pub(crate) fn check(cluster: &Cluster) -> Result<Config, Failure> {
    let (config, problems) = problems_in_force(cluster);
    refuse_or_warn(problems).map(|()| config)
}

fn problems_in_force(cluster: &Cluster) -> (Config, Vec<Problem>) {
    let parsed = parse(&cluster.resources);
    let mut problems = cluster.problems.clone();
    problems.extend(parsed.problems);
    problems.extend(unmatched_nodes(&cluster.resources));
    problems.retain(|problem| cluster.resources.calico || !is_calico(&problem.object));
    (parsed.config, problems)
}

/// The problems that Calico's resources would have if they were in force.
fn problems_of_calico(cluster: &Cluster) -> Vec<Problem> {
    let mut cluster = cluster.clone();
    cluster.resources.calico = true;
    let (_, mut problems) = problems_in_force(&cluster);
    problems.retain(|problem| is_calico(&problem.object));
    for problem in &mut problems {
        // Calico itself may run these resources, with Secrets that are kept elsewhere.
        if problem.class == Class::MissingReference {
            problem.class = Class::WithoutEffect;
        }
    }
    problems
}

/// Prints the problems that are only warnings, and fails with the others.
fn refuse_or_warn(mut problems: Vec<Problem>) -> Result<(), Failure> {
    for problem in problems.extract_if(.., |problem| problem.class == Class::WithoutEffect) {
        remark(format_args!("warning: {problem}"));
    }
    if problems.is_empty() { Ok(()) } else { Err(Failure::Refused(problems)) }
}

/// Checks directories and files, and prints the list of problems, and on stderr warnings and the objects that ferrolb does not use.
///
/// # Errors
/// [`Failure::Refused`] if there are problems, after they are printed.
pub fn validate(
    paths: &[PathBuf],
    namespace: Option<&str>,
    compat: Option<Compat>,
    printer: Printer,
) -> Result<(), Failure> {
    let Manifests { cluster, used, values, unread } = load(paths, namespace, compat)?;
    let (config, mut problems) = problems_in_force(&cluster);
    let of_calico = used.iter().filter(|object| is_calico(object)).count();
    if of_calico > 0 && !cluster.resources.calico {
        remark(format_args!("warning: Calico's resources are checked, but have no effect without {CALICO_IN_FORCE}"));
        problems.extend(problems_of_calico(&cluster));
    }
    for (object, values) in &values {
        // The messages about pools and peers say more than those of the schema.
        let section = |problem: &Problem| problem.field.split(['.', '[']).next().map(str::to_owned);
        let errors =
            problems.iter().filter(|problem| problem.object == *object && problem.class != Class::WithoutEffect);
        let reported: BTreeSet<_> = errors.map(section).collect();
        problems.extend(
            crate::values::problems(object, values).into_iter().filter(|problem| !reported.contains(&section(problem))),
        );
    }
    problems.extend(unread);
    for problem in problems.iter_mut().filter(|problem| is_absent_secret(problem, &cluster)) {
        problem.class = Class::WithoutEffect;
        problem.message += "; a Secret that is kept elsewhere was not checked";
    }

    warn_of_annotations(&cluster);
    // Without any pool, the files are evidently a part of the whole.
    if !config.pools.is_empty() && problems.iter().all(|problem| problem.class == Class::WithoutEffect) {
        let class = values.iter().find_map(|(_, values)| values.get("loadBalancerClass")?.as_str());
        warn_of_requests(&cluster, &config, class.filter(|class| !class.is_empty()));
        warn_of_unadvertised_pools(&config);
    }
    let only_values = used.iter().all(|object| &*object.kind == "Values");
    if only_values && problems.is_empty() && config == Config::default() {
        remark(format_args!("warning: the values have no pools, advertisements or peers"));
    }

    let result = refuse_or_warn(problems);
    let problems = match &result {
        Err(Failure::Refused(problems)) => problems.as_slice(),
        Ok(()) | Err(Failure::BadInput(_) | Failure::Failed(_)) => &[],
    };
    printer.print(&problems, |printer| match &result {
        Ok(()) => format!("{}: {}\n", printer.mark(true, "valid"), counts(&config, &cluster, of_calico)),
        Err(_) => String::new(),
    })?;
    result
}

/// Whether a problem is only that a password's Secret is kept elsewhere.
fn is_absent_secret(problem: &Problem, cluster: &Cluster) -> bool {
    let value = &problem.value;
    let Resources { secrets, calico_secrets, .. } = &*cluster.resources;
    let is_present = secrets.contains_key(value) || calico_secrets.0.keys().any(|(_, name)| name == value);
    problem.is_missing_password() && !is_present
}

/// Warns of Services that the controller could not serve.
fn warn_of_requests(cluster: &Cluster, config: &Config, class: Option<&str>) {
    let assignments = Assignments::preview(class, cluster, &Arc::new(config.clone()));
    for key in cluster.services.keys() {
        if let Some(failure) = assignments.failure(key) {
            remark(format_args!("warning: Service {key} cannot be served: {}", failure.detail));
        }
    }
}

fn warn_of_unadvertised_pools(config: &Config) {
    for name in config.unadvertised_pools() {
        remark(format_args!(
            "warning: pool {name} is not advertised; select it in an L2Advertisement or a BGPAdvertisement"
        ));
    }
    for family in config.pools.values().filter_map(|pool| config.uncarried_family(pool)) {
        remark(format_args!("warning: {family}"));
    }
}

/// Warns of annotations that request nothing: misspelt ones, those of other load balancers, labels, and unknown values.
fn warn_of_annotations(cluster: &Cluster) {
    for (name, service) in cluster.services.iter() {
        for key in annotations::unknown(&service.annotations) {
            let meant = annotations::meant(key).join(" or ");
            remark(format_args!("warning: Service {name}: annotation {key} has no effect; use {meant}"));
        }
        if let Err(value) = service.keeps_udp_flows() {
            let key = annotations::KEEP_UDP_FLOWS;
            remark(format_args!(
                "warning: Service {name}: annotation {key}: {value:?} is ignored; write \"true\" or \"false\""
            ));
        }
        for key in annotations::among_labels(&service.labels).filter(|key| service.annotations.get(key).is_none()) {
            remark(format_args!(
                "warning: Service {name}: label {key} has no effect; write it under metadata.annotations"
            ));
        }
    }
}

/// Number of objects of each kind. Kinds for BGP, and the objects that were not read, are listed only where there are some.
fn counts(config: &Config, cluster: &Cluster, of_calico: usize) -> String {
    let always = [
        (config.pools.len(), "pool", "pools"),
        (config.l2_advertisements.len(), "L2 advertisement", "L2 advertisements"),
        (cluster.services.len(), "service", "services"),
        (cluster.nodes.len(), "node", "nodes"),
    ];
    let bgp = [
        (config.peers.len(), "BGP peer", "BGP peers"),
        (config.bgp_advertisements.len(), "BGP advertisement", "BGP advertisements"),
        (config.communities.len(), "community", "communities"),
        (config.bfd_profiles.len(), "BFD profile", "BFD profiles"),
        (of_calico, "resource of Calico", "resources of Calico"),
        (cluster.skipped.len(), "left out", "left out"),
    ];
    let bgp = bgp.into_iter().filter(|(count, ..)| *count > 0);
    always.into_iter().chain(bgp).map(|(count, one, many)| counted(count, one, many)).collect::<Vec<_>>().join(", ")
}
