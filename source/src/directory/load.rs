//! Combines the files of a directory into one [`Cluster`].

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

use ferrolb_api::DEFAULT_NAMESPACE;
use ferrolb_config::{CONFIG_MAP, Kind, ObjectRef, Problem, Resources, covers, is_older_form};

use super::files::{FileEvents, Files, Presence};
use super::manifest::{Content, Manifest, Reader, Selection};
use crate::cluster::{Cluster, SkippedObject};
use crate::component::Component;
use crate::endpoint::{Endpoint, merge_endpoints};
use crate::location::SourceError;
use crate::object::{ObjectKey, Position, Service};

/// Usual namespace of MetalLB.
const METALLB_NAMESPACE: &str = "metallb-system";

/// Reads a directory once. `namespace` is that of the configuration; `None`: the one that all its objects name.
///
/// # Errors
/// The directory cannot be read.
pub fn load(path: &Path, namespace: Option<&str>) -> Result<Cluster, SourceError> {
    let mut files = files(path, Component::Cli)?;
    read_directory(path, &mut files)?;
    Ok(combine(&[files], namespace))
}

/// Manifests that were read once, to be checked.
#[derive(Debug)]
pub struct Manifests {
    /// The state that they describe, with Calico's resources in force.
    pub cluster: Cluster,
    /// The objects and Helm values that ferrolb uses, invalid ones included. Namespaces and Secrets only serve others, and are not listed.
    pub used: Vec<ObjectRef>,
    /// The Helm values as they were written.
    pub values: Vec<(ObjectRef, serde_json::Value)>,
    /// The values that a release refers to, and that are not among those.
    pub unread: Vec<Problem>,
}

/// Reads directories and single files once, with Calico's resources. The Helm values in the single files are merged in their order.
///
/// # Errors
/// A directory cannot be read, or nothing is at a path.
pub fn load_manifests(paths: &[PathBuf], namespace: Option<&str>) -> Result<Manifests, SourceError> {
    let mut all = Vec::new();
    let mut layers = Vec::new();
    let mut values_files = Vec::new();
    // A pipe has no canonical path.
    let roots: Vec<PathBuf> =
        paths.iter().map(|path| path.canonicalize().unwrap_or_else(|_pipe| path.clone())).collect();
    for (index, (path, root)) in paths.iter().zip(&roots).enumerate() {
        // A path that is named twice counts at its last place, where its values override.
        if roots.iter().skip(index + 1).any(|later| later == root) {
            continue;
        }
        let mut files = read_path(path, root, &roots)?;

        let Reader { values, layers: own, prefix, .. } = &mut files.reader;
        let places =
            values.iter().flatten().map(|(object, _)| &*object.name).chain(own.iter().map(|(place, _)| &**place));
        let folder = if path.is_dir() { root } else { root.parent().unwrap_or(root) };
        values_files.extend(places.map(|place| folder.join(place.strip_prefix(&**prefix).unwrap_or(place))));
        layers.append(own);
        all.push(files);
    }
    if !layers.is_empty() {
        let mut merged = to_check(Path::new(""));
        merged.add_values(layers);
        all.push(merged);
    }
    let cluster = combine(&all, namespace);

    let skipped: BTreeSet<&ObjectRef> = cluster.skipped.iter().map(|skipped| &skipped.object).collect();
    let mut used = Vec::new();
    for (manifest, _) in all.iter().flat_map(Files::manifests) {
        let is_used = matches!(
            manifest.content,
            Content::Service(..) | Content::Endpoints(..) | Content::Node(_) | Content::Config(_) | Content::Block(_)
        );
        if (is_used || manifest.problem.is_some()) && !skipped.contains(&manifest.object) {
            used.push(manifest.object.clone());
        }
    }

    let (mut values, mut unread) = (Vec::new(), Vec::new());
    for files in all {
        values.extend(files.reader.values.unwrap_or_default());
        unread.extend(files.reader.unread);
    }
    unread.retain(|reference| {
        // A path starts at a folder that is not known here, such as Argo CD's `$values`.
        let path: PathBuf = reference.value.split('/').skip_while(|part| part.starts_with(['$', '.'])).collect();
        path.file_name().is_none() || !values_files.iter().any(|file| file.ends_with(&path))
    });
    Ok(Manifests { cluster, used, values, unread })
}

/// Reads one of the paths to check. `roots` are the canonical forms of all of them, and `root` is its own.
fn read_path(path: &Path, root: &Path, roots: &[PathBuf]) -> Result<Files, SourceError> {
    let mut files = to_check(root);
    let is_alone = roots.len() == 1;
    if !is_alone {
        let folder = if path.is_dir() { path } else { path.parent().unwrap_or(path) };
        files.reader.prefix = folder.join("").display().to_string();
    }

    if path.is_dir() {
        files.excluded = roots.iter().filter(|other| *other != root && other.starts_with(root)).cloned().collect();
        read_directory(path, &mut files)?;
    } else {
        files.reader.selection = if is_alone { Selection::File } else { Selection::Layer };
        files.read_single(path).map_err(|error| SourceError::Directory(path.to_owned(), error))?;
    }
    Ok(files)
}

fn to_check(root: &Path) -> Files {
    let mut files = Files::new(root, Component::CalicoSpeaker);
    files.reader.values = Some(Vec::new());
    files
}

fn read_directory(path: &Path, files: &mut Files) -> Result<(), SourceError> {
    let events = FileEvents { all: true, ..FileEvents::default() };
    files.refresh(now(), &events).map_err(|error| SourceError::Directory(path.to_owned(), error))?;
    Ok(())
}

#[expect(clippy::disallowed_methods, reason = "I/O code reads the clock")]
fn now() -> Instant {
    Instant::now()
}

/// The files of a directory, not yet read.
pub(super) fn files(path: &Path, component: Component) -> Result<Files, SourceError> {
    Ok(Files::new(&canonical(path)?, component))
}

pub(super) fn canonical(path: &Path) -> Result<PathBuf, SourceError> {
    path.canonicalize().map_err(|error| SourceError::Directory(path.to_owned(), error))
}

/// The state that all files together describe.
pub(super) fn combine(all: &[Files], namespace: Option<&str>) -> Cluster {
    let Some(component) = all.first().map(Files::component) else { return Cluster::default() };
    let statuses = || all.iter().flat_map(Files::statuses);
    let problems = all.iter().flat_map(Files::problems).cloned().collect();
    let skipped = all.iter().flat_map(Files::misnamed).collect();
    let mut cluster = Cluster { problems, skipped, ..Cluster::default() };
    cluster.problems.extend(statuses().filter_map(|manifest| manifest.problem.as_deref().cloned()));
    cluster.pool_statuses = statuses().filter_map(Manifest::pool_status).collect();
    cluster.node_networks = statuses().filter_map(Manifest::node_network).collect();

    let mut seen: HashMap<&ObjectRef, &Position> = HashMap::new();
    let mut services: Vec<(ObjectKey, Arc<Service>)> = Vec::new();
    let mut endpoints: BTreeMap<ObjectKey, Arc<Vec<Endpoint>>> = BTreeMap::new();
    let mut configuration: Vec<&Manifest> = Vec::new();
    let mut repeated_secrets = Vec::new();
    for (manifest, presence) in all.iter().flat_map(Files::manifests) {
        if presence == Presence::Gone && seen.contains_key(&manifest.object) {
            continue;
        }
        cluster.problems.extend(manifest.problem.as_deref().cloned());
        let counts = manifest.problem.is_some()
            || !matches!(manifest.content, Content::Skipped(_) | Content::Suspect(_) | Content::Nothing);
        let named = !manifest.object.name.is_empty() && counts;
        if named && let Some(first) = seen.insert(&manifest.object, &manifest.position) {
            let message = format!("is defined in {first} and again in {}; remove one of the two", manifest.position);
            let is_secret = matches!(manifest.content, Content::Secret(_));
            let problems = if is_secret { &mut repeated_secrets } else { &mut cluster.problems };
            problems.push(Problem::new(manifest.object.clone(), "metadata.name", &*manifest.object.name, message));
            continue;
        }
        match &manifest.content {
            // The rest of a load balancer's manifest counts as none, so that its addresses are kept.
            Content::Service(service, None)
                if manifest.lacks_type && !service.load_balancer && !service.ingress.is_empty() => {}
            Content::Service(service, _) => services.push((manifest.key(), Arc::clone(service))),
            Content::Endpoints(service, more) => match endpoints.get_mut(service) {
                Some(known) => merge_endpoints(Arc::make_mut(known), more),
                None => drop(endpoints.insert(service.clone(), Arc::clone(more))),
            },
            Content::Node(node) => {
                cluster.nodes.insert(manifest.object.name.to_string(), Arc::clone(node));
            }
            Content::Namespace(labels) => {
                cluster.namespaces.insert(manifest.object.name.to_string(), labels.clone());
            }
            Content::Config(_) | Content::Secret(_) | Content::Suspect(_) => configuration.push(manifest),
            Content::Block(block) => cluster.blocks.push((**block).clone()),
            Content::Skipped(skipped) => cluster.skipped.push((**skipped).clone()),
            Content::ServiceStatus(_) | Content::Nothing | Content::PoolStatus(_) | Content::Network(_) => {}
        }
    }
    // Built at once: a B-tree that grows in order is half empty.
    cluster.services = services.into_iter().collect();
    for (key, status) in statuses().filter_map(Manifest::service_status) {
        if !component.runs_on_every_node() && !cluster.services.contains_key(&key) {
            cluster.vanished.extend(status.ips.iter().map(|ip| (*ip, key.clone())));
        }
    }
    cluster.endpoints = endpoints.into_iter().collect();
    cluster.blocks.sort_unstable();
    configure(&mut cluster, &configuration, namespace);
    // Other Secrets belong to applications, which may get their namespaces only when they are applied.
    repeated_secrets.retain(|problem| cluster.resources.refers_to_secret(&problem.object.name));
    cluster.problems.append(&mut repeated_secrets);
    cluster.resources.calico = component.understands(Kind::CalicoBgpPeer);
    cluster
}

/// Determines the namespace of the configuration, and adds the configuration objects in it.
fn configure(cluster: &mut Cluster, configuration: &[&Manifest], namespace: Option<&str>) {
    cluster.resources.nodes = cluster.nodes.iter().map(|(name, node)| (name.clone(), node.labels.clone())).collect();
    let named = |older: bool| -> BTreeSet<&str> {
        let certain = configuration.iter().filter(|manifest| matches!(manifest.content, Content::Config(_)));
        let certain = certain.filter(|manifest| is_older_form(&manifest.object) == older);
        certain.map(|manifest| &*manifest.object.namespace).filter(|name| !name.is_empty()).collect()
    };
    // Leftover objects of older MetalLB versions determine the namespace only if no newer objects do.
    let named = Some(named(false)).filter(|newer| !newer.is_empty()).unwrap_or_else(|| named(true));
    cluster.namespace = match namespace {
        Some(namespace) => namespace.to_owned(),
        None => named.first().map_or_else(|| DEFAULT_NAMESPACE.to_owned(), |first| (*first).to_owned()),
    };
    if namespace.is_none() && named.len() > 1 {
        for manifest in
            configuration.iter().filter(|manifest| named.iter().skip(1).any(|n| *n == &*manifest.object.namespace))
        {
            let all = named.iter().copied().collect::<Vec<_>>().join(", ");
            let message = format!("configuration objects name several namespaces ({all}); choose one with --namespace");
            let problem =
                Problem::new(manifest.object.clone(), "metadata.namespace", &*manifest.object.namespace, message);
            cluster.problems.push(problem);
        }
    }
    let mut older_elsewhere = Vec::new();
    for manifest in configuration {
        let ours = manifest.object.namespace.is_empty() || *manifest.object.namespace == cluster.namespace;
        let skipped =
            |reason| SkippedObject { object: manifest.object.clone(), place: manifest.position.to_string(), reason };
        if let Content::Suspect(problem) = &manifest.content {
            let is_likely_ours = ours || &*manifest.object.namespace == METALLB_NAMESPACE;
            if is_likely_ours && &*manifest.object.name == CONFIG_MAP {
                cluster.problems.push((**problem).clone());
                continue;
            }
            cluster.skipped.push(skipped("not read: not ferrolb configuration".to_owned()));
            // If nothing names the namespace, this object may have been the one to do so.
            if is_likely_ours || (namespace.is_none() && named.is_empty()) {
                cluster.suspects.push((**problem).clone());
            }
        }
        if let Content::Secret(facts) = &manifest.content {
            let calico_secrets = facts.calico_secrets.clone();
            let facts = if ours { (**facts).clone() } else { Resources::default() };
            cluster.resources.extend(Resources { calico_secrets, ..facts });
        }
        let Content::Config(resources) = &manifest.content else { continue };
        if !ours {
            cluster
                .skipped
                .push(skipped(format!("ignored: configuration is read from namespace {}", cluster.namespace)));
            if namespace.is_none() && is_older_form(&manifest.object) {
                older_elsewhere.push((&manifest.object, resources));
            }
            continue;
        }
        cluster.resources.extend((**resources).clone());
    }
    // An older object is a leftover only if newer pools have its addresses.
    for (object, _) in older_elsewhere.into_iter().filter(|(_, older)| !covers(&cluster.resources, older)) {
        let message = format!(
            "has addresses that no pool in namespace {} has; move the object there, remove it, or choose a namespace with \
             --namespace",
            cluster.namespace
        );
        cluster.problems.push(Problem::new(object.clone(), "metadata.namespace", &*object.namespace, message));
    }
}
