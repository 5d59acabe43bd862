//! `ServiceL2Status` and `ServiceBGPStatus`. Their node and Service are immutable, so a new L2 owner replaces the object.

use ferrolb_config::Kind;
use kube::Api;
use kube::api::{DynamicObject, Patch, PatchParams, PostParams};
use serde_json::{Value, json};

use super::{CallError, KubernetesWriter, delete_by_uid, with_timeout};
use crate::event::{WriteError, WriteErrorClass};
use crate::object::ObjectKey;
use crate::status_objects::ServiceAnnouncement;

impl KubernetesWriter {
    pub(crate) async fn write_announcement(
        &self,
        announcement: &ServiceAnnouncement<'_>,
        places: &[String],
    ) -> Result<(), WriteError> {
        self.replace_announcement(announcement, places).await.map_err(|error| error.of(describe(announcement)))
    }

    async fn replace_announcement(
        &self,
        announcement: &ServiceAnnouncement<'_>,
        places: &[String],
    ) -> Result<(), CallError> {
        let (kind, namespace) = (announcement.kind(), announcement.namespace);
        if kind == Kind::ServiceBgpStatus && self.identity.no_service_bgp_status {
            self.advertised.send_modify(|services| services.insert(announcement.service, places));
            return Ok(());
        }
        let (api, name) = (self.api(kind, namespace), announcement.name());
        let status = announcement.status(places);
        let owner = self.owner().await?;
        let key = ObjectKey::new(namespace, name.as_str());
        if self.statuses.is_current(kind, &key, &owner, |_| status.clone()) {
            return Ok(());
        }
        // An L2 status may exist under another node's label, which the cache does not see.
        let is_missing = kind == Kind::ServiceBgpStatus && self.statuses.is_missing(kind, &key);
        let present = if is_missing { None } else { with_timeout(api.get_opt(&name)).await? };
        let metadata = json!({ "labels": announcement.labels(), "ownerReferences": owner });
        if let Some(present) = present {
            let before = present.data.get("status");
            if before.is_none_or(|before| can_patch(before, &status)) {
                // Take ownership, or the object would be garbage collected with the pod of an earlier speaker.
                if json!(present.metadata.owner_references.unwrap_or_default()) != owner {
                    let patch = json!({ "metadata": metadata });
                    with_timeout(api.patch(&name, &PatchParams::default(), &Patch::Merge(&patch))).await?;
                }
                return if before == Some(&status) {
                    Ok(())
                } else {
                    self.patch_announcement(&api, &name, &status).await
                };
            }
            ignore_gone(with_timeout(api.delete(&name, &delete_by_uid(present.metadata.uid))).await.map(drop))?;
        }
        let object = json!({
            "apiVersion": kind.api_version(), "kind": kind.info().kind, "metadata": metadata, "spec": {},
        });
        let mut object: DynamicObject =
            serde_json::from_value(object).map_err(|error| CallError::local(Box::new(error)))?;
        (object.metadata.name, object.metadata.namespace) = (Some(name.clone()), Some(namespace.to_owned()));
        match with_timeout(api.create(&PostParams::default(), &object)).await {
            Err(CallError { class: WriteErrorClass::Conflict, .. }) | Ok(_) => {}
            Err(error) => return Err(error),
        }
        self.patch_announcement(&api, &name, &status).await
    }

    async fn patch_announcement(&self, api: &Api<DynamicObject>, name: &str, status: &Value) -> Result<(), CallError> {
        let patch = json!({ "status": status });
        with_timeout(api.patch_status(name, &PatchParams::default(), &Patch::Merge(&patch))).await.map(drop)
    }

    pub(crate) async fn remove_announcement(&self, announcement: &ServiceAnnouncement<'_>) -> Result<(), WriteError> {
        let (kind, name) = (announcement.kind(), announcement.name());
        if kind == Kind::ServiceBgpStatus && self.identity.no_service_bgp_status {
            self.advertised.send_modify(|services| services.remove(announcement.service));
            return Ok(());
        }
        let api = self.api(kind, announcement.namespace);
        let remove = async {
            let Some(present) = with_timeout(api.get_opt(&name)).await? else { return Ok(()) };
            if present.data.pointer("/status/node").and_then(Value::as_str) == Some(announcement.node) {
                ignore_gone(with_timeout(api.delete(&name, &delete_by_uid(present.metadata.uid))).await.map(drop))?;
            }
            Ok(())
        };
        remove.await.map_err(|error: CallError| error.of(describe(announcement)))
    }
}

/// Whether a merge patch leads from one status to the other: node and Service are immutable, and a patch would keep old
/// interfaces. Peers can change.
fn can_patch(before: &Value, desired: &Value) -> bool {
    let fixed = ["node", "serviceName", "serviceNamespace", "interfaces"];
    fixed.iter().all(|field| before.get(field) == desired.get(field)) && desired.get("peers").is_some()
}

fn describe(announcement: &ServiceAnnouncement<'_>) -> String {
    format!("the {} of {}", announcement.kind().info().kind, announcement.service)
}

/// Treats a deletion as successful if the object is gone, or was replaced by another of the same name.
fn ignore_gone(result: Result<(), CallError>) -> Result<(), CallError> {
    match result {
        Err(CallError { class: WriteErrorClass::Gone | WriteErrorClass::Conflict, .. }) => Ok(()),
        other => other,
    }
}
