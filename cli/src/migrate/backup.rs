//! Backup of the configuration, and of all objects that a migration changes: a Secret in MetalLB's namespace, written before the first
//! change. MetalLB's manifests include that namespace, so `kube-system` has a copy.

use std::collections::BTreeSet;

use k8s_openapi::api::core::v1::{Namespace, Secret};
use kube::api::{DynamicObject, ListParams};
use kube::{Client, ResourceExt};
use serde::{Deserialize, Serialize};

use super::baseline::Baseline;
use super::objects::{Change, Verb, display_name, get, list, resource, secret, text};
use super::release::{pack, unpack};
use crate::output::Failure;

/// Name of the Secret.
pub(super) const NAME: &str = "ferrolb-migration";
const KEY: &str = "before";
/// Namespace of the copy.
const COPY: &str = "kube-system";

/// The state before the first change, and the newest configuration.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Backup {
    /// The state that must not change.
    #[serde(rename = "holdings")]
    pub(super) baseline: Baseline,
    /// Every object that the migration changes, as it was.
    pub(super) objects: Vec<DynamicObject>,
    /// `None`: a release before 0.6.0 has written the backup.
    #[serde(default)]
    pub(super) snapshot: Option<Snapshot>,
}

/// The configuration as the last run with `--apply` has found it. Objects have their UIDs.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Snapshot {
    /// The Namespace of the configuration.
    pub(super) namespace: Option<DynamicObject>,
    /// CRDs of MetalLB's API group.
    pub(super) definitions: Vec<DynamicObject>,
    /// Custom resources, ConfigMaps with configuration, and Secrets with BGP passwords.
    pub(super) objects: Vec<DynamicObject>,
}

/// The command that deletes the backup and its copy.
pub(super) fn deletion_command() -> String {
    format!("kubectl delete secret --all-namespaces --field-selector metadata.name={NAME}")
}

// === impl Backup ===

impl Backup {
    /// The backup of the migration in `namespace`; `None`: no object was changed yet.
    pub(super) async fn read(client: &Client, namespace: &str) -> Result<Option<Self>, Failure> {
        if let Some(secret) = get(client, &resource::<Secret>(), Some(namespace), NAME).await? {
            return Self::of(&secret).map(Some);
        }

        let Some(copy) = get(client, &resource::<Secret>(), Some(COPY), NAME).await? else { return Ok(None) };
        let copy = Self::of(&copy)?;
        let Some(before) = copy.namespace().filter(|before| before.name_any() == namespace) else { return Ok(None) };
        // While the namespace lives, the user has deleted the backup.
        let now = get(client, &resource::<Namespace>(), None, namespace).await?;
        let lives = now.is_some_and(|now| now.uid() == before.uid() && now.metadata.deletion_timestamp.is_none());
        Ok((!lives).then_some(copy))
    }

    /// The namespaces of the migrations that have a backup.
    pub(super) async fn namespaces(client: &Client) -> Result<BTreeSet<String>, Failure> {
        let named = ListParams::default().fields(&format!("metadata.name={NAME}"));
        let mut namespaces = BTreeSet::new();
        for secret in list(client, &resource::<Secret>(), None, &named).await? {
            namespaces.extend(Self::of(&secret)?.namespace().map(ResourceExt::name_any).or(secret.namespace()));
        }
        Ok(namespaces)
    }

    fn of(secret: &DynamicObject) -> Result<Self, Failure> {
        let backup = unpack(text(secret, &format!("/data/{KEY}")));
        let backup = backup.and_then(|value| serde_json::from_value(value).map_err(|error| error.to_string()));
        backup.map_err(|why| Failure::Failed(format!("{} cannot be read: {why}", display_name(secret))))
    }

    fn namespace(&self) -> Option<&DynamicObject> {
        self.snapshot.as_ref()?.namespace.as_ref()
    }

    /// The changes that write or delete the copy and the Secret. A run that is interrupted between the two repeats both.
    pub(super) fn changes(&self, namespace: &str, what: &str, verb: &Verb) -> Result<Vec<Change>, Failure> {
        let packed = serde_json::to_value(self).map_err(|error| error.to_string()).and_then(|value| pack(&value));
        let data = serde_json::json!({ KEY: packed.map_err(Failure::Failed)? });
        let mut namespaces = vec![COPY, namespace];
        namespaces.dedup();
        Ok(namespaces
            .iter()
            .map(|namespace| Change::new(&secret(namespace, NAME, &data), what, verb.clone()))
            .collect())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_backup_without_configuration_opens() {
        let holdings = json!({ "addresses": {}, "announced": [], "resources": { "IPAddressPool p": ["u", 1] } });
        let packed = pack(&json!({ "holdings": holdings, "objects": [] })).unwrap();
        let backup = Backup::of(&secret("lb", NAME, &json!({ KEY: packed }))).unwrap();
        assert_eq!((backup.baseline.resources.len(), backup.snapshot), (1, None));
    }
}
