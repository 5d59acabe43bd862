//! A watch on the Services of a namespace, with the time of each change by this process's clock.

use std::pin::Pin;
use std::time::Instant;

use futures::{Stream, StreamExt};
use k8s_openapi::api::core::v1 as core;
use kube::api::{ListParams, Request, WatchEvent, WatchParams};
use kube::{Client, Resource};
use serde::Deserialize;

use crate::clock;
use crate::error::{Error, api};

/// The events of a watch of Services.
type Events = Pin<Box<dyn Stream<Item = kube::Result<WatchEvent<ServiceFields>>> + Send>>;

/// The fields of a Service that the bench reads; few, so that decoding is cheap.
#[derive(Debug, Clone, Deserialize)]
struct ServiceFields {
    metadata: Metadata,
    #[serde(default)]
    status: core::ServiceStatus,
}

/// The fields of `metadata` that the bench reads.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Metadata {
    name: String,
    resource_version: String,
}

/// A list of Services.
#[derive(Debug, Clone, Deserialize)]
struct List {
    metadata: Metadata,
    items: Vec<ServiceFields>,
}

/// The state of a Service at the time at which it was observed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Observation {
    pub(super) at: Instant,
    pub(super) name: String,
    pub(super) version: String,
    pub(super) has_address: bool,
}

/// A watch on the Services of a namespace.
pub(super) struct Observer {
    client: Client,
    path: String,
    /// The last `resourceVersion` received, from which the watch resumes.
    version: String,
    events: Option<Events>,
}

// === impl Observer ===

impl Observer {
    /// Opens a watch for changes from now on.
    pub(super) async fn open(client: Client, namespace: &str) -> Result<Self, Error> {
        let path = core::Service::url_path(&(), Some(namespace));
        let list = list(&client, &path, &ListParams::default().limit(1)).await?;
        let mut observer = Self { client, path, version: list.metadata.resource_version, events: None };
        observer.watch().await?;
        Ok(observer)
    }

    async fn watch(&mut self) -> Result<(), Error> {
        let request = Request::new(&self.path).watch(&WatchParams::default(), &self.version);
        let request = request.map_err(|error| api("watch Services")(kube::Error::BuildRequest(error)))?;
        let events = self.client.request_events(request).await.map_err(api("watch Services"))?;
        self.events = Some(events.boxed());
        Ok(())
    }

    /// Waits until a Service is added or modified.
    pub(super) async fn next(&mut self) -> Result<Observation, Error> {
        loop {
            let Some(events) = &mut self.events else {
                self.watch().await?;
                continue;
            };
            let Some(event) = events.next().await else {
                self.events = None;
                continue;
            };
            match event.map_err(api("watch Services"))? {
                WatchEvent::Added(service) | WatchEvent::Modified(service) => {
                    self.version.clone_from(&service.metadata.resource_version);
                    return Ok(service.seen(clock::now()));
                }
                WatchEvent::Deleted(service) => self.version = service.metadata.resource_version,
                WatchEvent::Bookmark(_) => {}
                WatchEvent::Error(status) => return Err(api("watch Services")(kube::Error::Api(status))),
            }
        }
    }

    /// Waits for the next change that satisfies `matches`.
    pub(super) async fn until(&mut self, matches: impl Fn(&Observation) -> bool) -> Result<Observation, Error> {
        loop {
            let seen = self.next().await?;
            if matches(&seen) {
                return Ok(seen);
            }
        }
    }

    /// Waits until the Service `name` has an address.
    pub(super) async fn address_of(&mut self, name: &str) -> Result<Observation, Error> {
        self.until(|seen| seen.has_address && seen.name == name).await
    }
}

/// Every Service of a namespace as it is now, by name.
pub(super) async fn all(client: &Client, namespace: &str) -> Result<Vec<Observation>, Error> {
    let path = core::Service::url_path(&(), Some(namespace));
    let list = list(client, &path, &ListParams::default()).await?;
    let at = clock::now();
    let mut all: Vec<Observation> = list.items.into_iter().map(|service| service.seen(at)).collect();
    all.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(all)
}

async fn list(client: &Client, path: &str, params: &ListParams) -> Result<List, Error> {
    let request = Request::new(path).list(params);
    let request = request.map_err(|error| api("list Services")(kube::Error::BuildRequest(error)))?;
    client.request(request).await.map_err(api("list Services"))
}

// === impl ServiceFields ===

impl ServiceFields {
    fn seen(self, at: Instant) -> Observation {
        let ingress = self.status.load_balancer.and_then(|balancer| balancer.ingress).unwrap_or_default();
        let has_address = ingress.iter().any(|ingress| ingress.ip.is_some());
        Observation { at, name: self.metadata.name, version: self.metadata.resource_version, has_address }
    }
}
