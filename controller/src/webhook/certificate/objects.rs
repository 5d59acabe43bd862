//! Reads, watches and writes the Secret, the `ValidatingWebhookConfiguration` and the CRD. A write fails where the
//! object has changed since it was read.

use std::fmt::Debug;
use std::sync::Arc;

use futures::StreamExt;
use k8s_openapi::api::admissionregistration::v1::ValidatingWebhookConfiguration;
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::api::{ApiResource, DynamicObject, PartialObjectMeta, PostParams};
use kube::runtime::watcher;
use kube::{Api, Client, Resource};
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::inject::Target;
use super::secret::SecretData;
use crate::call::{CallError, TIMEOUT, timed, write_secret};
use crate::watch::events;

const CONFIGURATION: &str = "metallb-webhook-configuration";
const CRD: &str = "bgppeers.metallb.io";

/// Kind and name of an object.
pub(super) fn describe(target: Target) -> String {
    match target {
        Target::Admission => format!("ValidatingWebhookConfiguration {CONFIGURATION}"),
        Target::Conversion => format!("CustomResourceDefinition {CRD}"),
    }
}

/// API handles of the Secret, the `ValidatingWebhookConfiguration` and the CRD.
#[derive(Debug)]
pub(super) struct Objects {
    secrets: Api<Secret>,
    secret: String,
    configurations: Api<DynamicObject>,
    crds: Api<DynamicObject>,
}

// === impl Objects ===

impl Objects {
    pub(super) fn new(client: Client, namespace: &str, secret: &str) -> Self {
        let configurations = ApiResource::erase::<ValidatingWebhookConfiguration>(&());
        Self {
            secrets: Api::namespaced(client.clone(), namespace),
            secret: secret.to_owned(),
            configurations: Api::all_with(client.clone(), &configurations),
            crds: Api::all_with(client, &ApiResource::erase::<CustomResourceDefinition>(&())),
        }
    }

    /// Reads the Secret; `None`: there is none.
    pub(super) async fn secret(&self) -> Result<Option<Secret>, CallError> {
        timed(format!("get Secret {}", self.secret), TIMEOUT, self.secrets.get_opt(&self.secret)).await
    }

    /// Writes `data` into the Secret as it was read, or into a new one.
    pub(super) async fn write(&self, read: Option<Secret>, data: &SecretData) -> Result<(), CallError> {
        let mut secret = read.unwrap_or_default();
        secret.metadata.name = Some(self.secret.clone());
        secret.metadata.managed_fields = None;
        data.write_to(&mut secret);
        write_secret(&self.secrets, &self.secret, &secret).await
    }

    /// Reads an object with all of its fields, unknown ones included; `None`: there is none.
    pub(super) async fn get(&self, target: Target) -> Result<Option<DynamicObject>, CallError> {
        let (api, name) = self.api(target);
        timed(format!("get {}", describe(target)), TIMEOUT, api.get_opt(name)).await
    }

    /// Writes an object, unless it has changed since it was read.
    pub(super) async fn replace(&self, target: Target, object: &DynamicObject) -> Result<(), CallError> {
        let (api, name) = self.api(target);
        let call = format!("update {}", describe(target));
        timed(call, TIMEOUT, api.replace(name, &PostParams::default(), object)).await.map(drop)
    }

    fn api(&self, target: Target) -> (&Api<DynamicObject>, &'static str) {
        match target {
            Target::Admission => (&self.configurations, CONFIGURATION),
            Target::Conversion => (&self.crds, CRD),
        }
    }

    /// Watches all three objects until `shutdown`; `changed` is notified of every event.
    pub(super) fn watch(&self, changed: &Arc<Notify>, tasks: &TaskTracker, shutdown: &CancellationToken) {
        let (client, namespace) = (self.secrets.clone().into_client(), self.secrets.namespace().unwrap_or_default());
        let secrets = Api::<PartialObjectMeta<Secret>>::namespaced(client.clone(), namespace);
        let configurations = Api::<PartialObjectMeta<ValidatingWebhookConfiguration>>::all(client.clone());
        let crds = Api::<PartialObjectMeta<CustomResourceDefinition>>::all(client);
        let secrets = notify(secrets, self.secret.clone(), Arc::clone(changed));
        let configurations = notify(configurations, CONFIGURATION.to_owned(), Arc::clone(changed));
        let crds = notify(crds, CRD.to_owned(), Arc::clone(changed));
        let all = async move { tokio::join!(secrets, configurations, crds) };
        tasks.spawn(shutdown.clone().run_until_cancelled_owned(all));
    }
}

/// Notifies of every event of one object.
async fn notify<K>(api: Api<PartialObjectMeta<K>>, name: String, changed: Arc<Notify>)
where
    K: Resource<DynamicType = ()> + Clone + Debug + Send + Sync + 'static,
{
    let config = watcher::Config::default().fields(&format!("metadata.name={name}"));
    events(api, config).for_each(|_event| async { changed.notify_one() }).await;
}
