//! The DaemonSet of a speaker, which tells an update from an uninstallation.

use k8s_openapi::api::apps::v1::DaemonSet;
use kube::{Api, Client};

/// One DaemonSet on the API server.
#[derive(Debug, Clone)]
pub struct OwnDaemonSet {
    api: Api<DaemonSet>,
    name: String,
}

impl OwnDaemonSet {
    /// The DaemonSet with this name.
    pub fn new(client: &Client, namespace: &str, name: &str) -> Self {
        Self { api: Api::namespaced(client.clone(), namespace), name: name.to_owned() }
    }

    /// The number of nodes that should run a pod; `None`: the API server does not say, or no controller has counted them yet.
    pub async fn desired_pods(&self) -> Option<usize> {
        let object = self.api.get(&self.name).await.ok()?;
        let status = object.status.filter(|status| status.observed_generation == object.metadata.generation)?;
        status.desired_number_scheduled.try_into().ok()
    }

    /// Those of the `keys` that the DaemonSet does not have as annotations; `None`: the API server does not say. A refusal counts as a
    /// deletion, since an uninstallation deletes the service account and its rights too.
    pub async fn missing_annotations<'a>(&self, keys: &[&'a str]) -> Option<Vec<&'a str>> {
        let annotations = match self.api.get_metadata(&self.name).await {
            Ok(object) if object.metadata.deletion_timestamp.is_some() => return Some(keys.to_vec()),
            Ok(object) => object.metadata.annotations.unwrap_or_default(),
            Err(kube::Error::Api(status)) if [401, 403, 404].contains(&status.code) => return Some(keys.to_vec()),
            Err(_) => return None,
        };
        Some(keys.iter().copied().filter(|key| !annotations.contains_key(*key)).collect())
    }
}
