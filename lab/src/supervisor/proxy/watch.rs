//! Services and endpoints from their source, with a signal for every change.

use std::fmt::Debug;
use std::io;
use std::path::{Path, PathBuf};

use futures::StreamExt;
use k8s_openapi::api::core::v1::Service;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::runtime::WatchStreamExt;
use kube::runtime::reflector::{self, Store, reflector};
use kube::runtime::watcher::{Config, watcher};
use kube::{Api, Client, Resource};
use notify::event::{AccessKind, AccessMode};
use notify::{EventKind, RecommendedWatcher, RecursiveMode, Watcher};
use serde::de::DeserializeOwned;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::objects::{Objects, is_read};
use crate::error::{Error, system};

/// Source of Services and endpoints.
#[derive(Clone)]
pub(crate) enum Source {
    /// In a directory of manifests.
    Directory(PathBuf),
    /// On an API server.
    ApiServer(Client),
}

/// A source that is followed; dropping it ends that.
pub(super) enum SourceWatch {
    Directory { folder: PathBuf, _watcher: RecommendedWatcher },
    ApiServer { services: Store<Service>, slices: Store<EndpointSlice>, _watches: JoinSet<()> },
}

// === impl SourceWatch ===

impl SourceWatch {
    /// Starts to watch a source. Every change signals `changed`; pending signals are merged. With an API server, this returns
    /// after the initial lists.
    pub(super) async fn open(source: &Source, changed: mpsc::Sender<()>) -> Result<Self, Error> {
        match source {
            Source::Directory(folder) => {
                let watcher = watch_folder(folder, changed);
                let watcher =
                    watcher.map_err(|error| system("follow the manifest directory")(io::Error::other(error)))?;
                Ok(Self::Directory { folder: folder.clone(), _watcher: watcher })
            }
            Source::ApiServer(client) => {
                let mut watches = JoinSet::new();
                let services = watch_kind(Api::all(client.clone()), changed.clone(), &mut watches);
                let slices = watch_kind(Api::all(client.clone()), changed, &mut watches);
                let (first, second) = tokio::join!(services.wait_until_ready(), slices.wait_until_ready());
                first.and(second).map_err(|error| system("follow the API server")(io::Error::other(error)))?;
                Ok(Self::ApiServer { services, slices, _watches: watches })
            }
        }
    }

    /// The present objects.
    pub(super) fn objects(&self) -> io::Result<Objects> {
        match self {
            Self::Directory { folder, .. } => Objects::read(folder),
            Self::ApiServer { services, slices, .. } => Ok(Objects::of(&services.state(), &slices.state())),
        }
    }
}

fn watch_folder(folder: &Path, changed: mpsc::Sender<()>) -> notify::Result<RecommendedWatcher> {
    let root = folder.to_owned();
    let is_other = move |event: &notify::Event| event.paths.last().is_some_and(|path| !is_read(&root, path));
    let mut watcher = RecommendedWatcher::new(
        move |event: notify::Result<notify::Event>| {
            if event.is_ok_and(|event| !changes_something(event.kind) || is_other(&event)) {
                return;
            }
            // Full: the signal is pending already.
            changed.try_send(()).ok();
        },
        notify::Config::default(),
    )?;
    watcher.watch(folder, RecursiveMode::Recursive)?;
    Ok(watcher)
}

/// Reading is no change, except that closing a file which was written to is the end of one.
fn changes_something(kind: EventKind) -> bool {
    !kind.is_access() || kind == EventKind::Access(AccessKind::Close(AccessMode::Write))
}

/// Keeps a cache of all objects of a kind, which stays unchanged while the API server is unreachable.
fn watch_kind<K>(api: Api<K>, changed: mpsc::Sender<()>, watches: &mut JoinSet<()>) -> Store<K>
where
    K: Resource<DynamicType = ()> + Clone + Debug + DeserializeOwned + Send + Sync + 'static,
{
    let (store, writer) = reflector::store();
    // As kube-proxy, this ignores the objects of other proxies.
    let config = Config::default().labels("!service.kubernetes.io/service-proxy-name");
    let changes = reflector(writer, watcher(api, config).default_backoff());
    watches.spawn(async move {
        let mut changes = std::pin::pin!(changes);
        while changes.next().await.is_some() {
            // Full: the signal is pending already.
            changed.try_send(()).ok();
        }
    });
    store
}
