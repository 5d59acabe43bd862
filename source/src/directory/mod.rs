//! A directory of manifests in place of an API server.
//!
//! Every `*.yaml`, `*.yml` and `*.json` below the directory counts, except below `status/`, where status is written
//! (atomically) and read back. Hidden files and folders are left out, so that mounted ConfigMaps, which keep versions in them,
//! are read once.

mod files;
mod load;
mod manifest;
mod read;
mod release;
mod remote;
pub(crate) mod status;
mod watch;

use std::path::Path;
use std::sync::Arc;

pub use load::{Manifests, load, load_manifests};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::component::Component;
use crate::location::SourceError;
use crate::refresh::Refresh;
use crate::source::Source;
use crate::writer::Writer;

/// Opens a directory: reads it and watches it until `shutdown`. `namespace` is that of the configuration; `None`: the one that
/// all its objects name.
///
/// # Errors
/// The directory cannot be read. Invalid objects are no error here: they are [`problems`](crate::Cluster::problems).
pub fn open(
    path: &Path,
    namespace: Option<String>,
    component: Component,
    tasks: &TaskTracker,
    shutdown: CancellationToken,
) -> Result<Source, SourceError> {
    let cluster = watch::watch(path, namespace, component, tasks, shutdown)?;
    // Reads and writes go to one path, even if a link in it is changed later.
    let (writer, refresh) = (Writer::directory(&load::canonical(path)?), Refresh::default());
    Ok(Source { cluster, writer, refresh, failures: Arc::default(), cluster_id: None })
}
