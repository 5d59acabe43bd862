//! Record of a Helm release: a Secret that holds, among other things, the manifest of all objects of the release.
//!
//! `helm uninstall` deletes every object of that manifest, even if another release owns the object by then. Helm honours
//! `helm.sh/resource-policy: keep` in the manifest only, not in the object itself. So a migration adds the annotation to the manifest.

use std::io::{Read, Write};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{FieldsV1, ManagedFieldsEntry};
use kube::ResourceExt;
use kube::api::DynamicObject;
use serde_json::{Map, Value, json};

use super::objects::{kind, text};

/// Annotation with which `helm uninstall` does not delete an object.
const POLICY: &str = "helm.sh/resource-policy";
/// Kinds of the charts' objects that have no namespace.
const CLUSTER_KINDS: [&str; 4] =
    ["ClusterRole", "ClusterRoleBinding", "CustomResourceDefinition", "ValidatingWebhookConfiguration"];
/// Line between two YAML documents.
const SEPARATOR: &str = "---";
/// Largest decompressed record, in bytes. etcd limits the compressed record to 1.5 MB.
const MAX_SIZE: u64 = 256 << 20;

/// The newest record of a release.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Release {
    /// The Secret with the record.
    pub(super) secret: DynamicObject,
    /// The Secrets of all revisions.
    pub(super) records: Vec<DynamicObject>,
    record: Value,
}

// === impl Release ===

impl Release {
    /// The release of the Secret with the highest revision; `None`: `secrets` is empty.
    pub(super) fn newest(secrets: Vec<DynamicObject>) -> Result<Option<Self>, String> {
        let revision =
            |secret: &DynamicObject| secret.labels().get("version").and_then(|text| text.parse::<u64>().ok());
        let Some(secret) = secrets.iter().max_by_key(|secret| revision(secret)).cloned() else { return Ok(None) };
        let record = decode(text(&secret, "/data/release"));
        let record = record.map_err(|why| format!("Secret {}: {why}", secret.name_any()))?;
        Ok(Some(Self { secret, records: secrets, record }))
    }

    /// Name and revision.
    pub(super) fn description(&self) -> String {
        let label = |name: &str| self.secret.labels().get(name).map_or_default(String::as_str);
        format!("{} (revision {})", label("name"), label("version"))
    }

    /// Whether the chart is MetalLB's own, and not a parent of it.
    pub(super) fn is_of_metallb(&self) -> bool {
        self.record.pointer("/chart/metadata/name").is_some_and(|name| name == "metallb")
    }

    /// The objects of the manifest. Those that may have a namespace get the release's, unless they name one.
    pub(super) fn objects(&self) -> Result<Vec<DynamicObject>, String> {
        let invalid = |error: &dyn std::error::Error| format!("Secret {}: {error}", self.secret.name_any());
        let mut objects = Vec::new();
        for document in self.documents() {
            let mut document: Value = serde_yaml::from_str(&document).map_err(|error| invalid(&error))?;
            if document.pointer("/metadata/name").is_none() {
                continue;
            }
            // A chart may render a label or an annotation without a value.
            for path in ["/metadata/labels", "/metadata/annotations"] {
                if let Some(Value::Object(entries)) = document.pointer_mut(path) {
                    entries.retain(|_, value| value.is_string());
                }
            }
            let mut object: DynamicObject = serde_json::from_value(document).map_err(|error| invalid(&error))?;
            if object.metadata.namespace.is_none() && !CLUSTER_KINDS.contains(&kind(&object)) {
                object.metadata.namespace = self.secret.namespace();
            }
            objects.push(object);
        }
        Ok(objects)
    }

    fn documents(&self) -> Vec<String> {
        let lines: Vec<&str> = self.manifest().lines().collect();
        lines.split(|line| line.trim_end() == SEPARATOR).map(|document| document.join("\n")).collect()
    }

    fn manifest(&self) -> &str {
        self.record.get("manifest").and_then(Value::as_str).unwrap_or_default()
    }

    /// The patch of the Secret that makes `helm uninstall` keep the objects for which `is_kept` returns true; `None`: all of them have the
    /// annotation already.
    pub(super) fn keep(&self, is_kept: impl Fn(&Value) -> bool) -> Result<Option<Value>, String> {
        let Some(manifest) = mark_kept(self.manifest(), is_kept)? else { return Ok(None) };
        self.patch(manifest).map(Some)
    }

    /// The patch of [`keep`](Self::keep) that also takes objects out of the manifest, so that no upgrade deletes them.
    pub(super) fn disown(
        &self,
        is_disowned: impl Fn(&Value) -> bool,
        is_kept: impl Fn(&Value) -> bool,
    ) -> Result<Value, String> {
        let mut manifest = String::new();
        for document in self.documents() {
            if !serde_yaml::from_str(&document).is_ok_and(|object| is_disowned(&object)) {
                manifest = manifest + SEPARATOR + "\n" + &document + "\n";
            }
        }
        self.patch(mark_kept(&manifest, is_kept)?.unwrap_or(manifest))
    }

    fn patch(&self, manifest: String) -> Result<Value, String> {
        let mut record = self.record.clone();
        if let Some(fields) = record.as_object_mut() {
            fields.insert("manifest".to_owned(), manifest.into());
        }
        Ok(json!({ "data": { "release": encode(&record)? } }))
    }
}

/// The `managedFields` with which Helm alone manages all fields of an object, except its status.
///
/// Helm 4 applies on the server side, as the manager `helm`, and fails where it would change a field of another manager such as kubectl
/// (Kubernetes' reference, "Server-Side Apply": conflicts, transferring ownership). Helm 3 ignores managers.
pub(super) fn managed_by_helm(object: &DynamicObject) -> Vec<ManagedFieldsEntry> {
    let mut entries = Vec::new();
    let mut fields = Map::new();
    for entry in object.managed_fields() {
        if entry.subresource.is_some() {
            entries.push(entry.clone());
        } else if let Some(FieldsV1(Value::Object(managed))) = &entry.fields_v1 {
            unite(&mut fields, managed);
        }
    }

    entries.push(ManagedFieldsEntry {
        manager: Some("helm".to_owned()),
        operation: Some("Apply".to_owned()),
        api_version: object.types.as_ref().map(|types| types.api_version.clone()),
        fields_type: Some("FieldsV1".to_owned()),
        fields_v1: Some(FieldsV1(fields.into())),
        ..ManagedFieldsEntry::default()
    });
    entries
}

/// Whether an object of a manifest has the annotation with which Helm keeps it.
pub(super) fn has_policy(object: &Value) -> bool {
    object.pointer("/metadata/annotations").is_some_and(|all| all.get(POLICY).is_some())
}

/// Adds a set of fields to another. A set is a tree of JSON objects.
fn unite(fields: &mut Map<String, Value>, more: &Map<String, Value>) {
    for (name, below) in more {
        let known = fields.entry(name).or_insert_with(|| json!({}));
        if let (Value::Object(known), Value::Object(below)) = (known, below) {
            unite(known, below);
        }
    }
}

/// The manifest with the annotation in the objects for which `is_kept` returns true; `None`: all of them have it already. Changed
/// documents become JSON, which is valid YAML; the others stay as they are.
fn mark_kept(manifest: &str, is_kept: impl Fn(&Value) -> bool) -> Result<Option<String>, String> {
    let mut changed = false;
    let mut whole = String::new();
    let lines: Vec<&str> = manifest.lines().collect();
    for document in lines.split(|line| line.trim_end() == SEPARATOR) {
        let source = document.join("\n");
        if source.trim().is_empty() {
            continue;
        }
        let mut object: Value =
            serde_yaml::from_str(&source).map_err(|error| format!("the manifest is invalid: {error}"))?;
        let mark = !has_policy(&object) && is_kept(&object);
        whole = whole + SEPARATOR + "\n";
        if mark {
            // Keep Helm's comments `# Source: FILE`, which name the template of the object.
            for comment in document.iter().filter(|line| line.starts_with('#')) {
                whole = whole + comment + "\n";
            }
            if let Some(metadata) = object.get_mut("metadata").and_then(Value::as_object_mut) {
                let annotations = metadata.entry("annotations").or_insert(Value::Null);
                let mut all = annotations.as_object().cloned().unwrap_or_default();
                all.insert(POLICY.to_owned(), "keep".into());
                *annotations = all.into();
            }
            whole = whole + &object.to_string() + "\n";
        } else {
            whole = whole + &source + "\n";
        }
        changed |= mark;
    }
    Ok(changed.then_some(whole))
}

/// Decodes a record: JSON that Helm has compressed with gzip and encoded as base64, and that the Secret encodes as base64 again.
fn decode(data: &str) -> Result<Value, String> {
    let inner = STANDARD.decode(data).map_err(|error| error.to_string())?;
    unpack(&String::from_utf8_lossy(&inner))
}

fn encode(record: &Value) -> Result<String, String> {
    Ok(STANDARD.encode(pack(record)?))
}

/// Serialises a value as JSON, compresses it with gzip, and encodes it as base64.
pub(super) fn pack(value: &Value) -> Result<String, String> {
    let mut packed = GzEncoder::new(Vec::new(), Compression::best());
    let written = packed.write_all(value.to_string().as_bytes()).and_then(|()| packed.finish());
    written.map(|bytes| STANDARD.encode(bytes)).map_err(|error| error.to_string())
}

/// Decodes a value that [`pack`] encoded.
pub(super) fn unpack(data: &str) -> Result<Value, String> {
    let packed = STANDARD.decode(data).map_err(|error| error.to_string())?;
    let mut bytes = Vec::new();
    let unpacked = GzDecoder::new(packed.as_slice()).take(MAX_SIZE).read_to_end(&mut bytes);
    unpacked.map_err(|error| error.to_string())?;
    serde_json::from_slice(&bytes).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    const MANIFEST: &str = "---
# Source: metallb/charts/crds/templates/crds.yaml
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    controller-gen.kubebuilder.io/version: v0.16.3
  name: ipaddresspools.metallb.io
spec:
  description: |-
    One line.

    ---- Another.
---
# Source: metallb/templates/webhooks.yaml
apiVersion: v1
kind: Service
metadata:
  name: metallb-webhook-service
---
# Source: metallb/templates/controller.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: metallb-controller # on
";

    fn is_kept(object: &Value) -> bool {
        object["kind"] == "CustomResourceDefinition" || object["metadata"]["name"] == "metallb-webhook-service"
    }

    #[test]
    fn kept_objects_are_annotated_and_the_others_are_unchanged() {
        let marked = mark_kept(MANIFEST, is_kept).unwrap().unwrap();
        let documents: Vec<Value> =
            marked.split("---\n").skip(1).map(|document| serde_yaml::from_str(document).unwrap()).collect();
        let [crd, service, deployment] = documents.as_slice() else { panic!("{marked}") };
        assert_eq!(crd["metadata"]["annotations"][POLICY], "keep");
        assert_eq!(crd["metadata"]["annotations"]["controller-gen.kubebuilder.io/version"], "v0.16.3");
        assert_eq!(crd["spec"]["description"], "One line.\n\n---- Another.");
        assert_eq!(service["metadata"]["annotations"][POLICY], "keep");
        assert!(deployment["metadata"].get("annotations").is_none());
        assert!(marked.contains("# Source: metallb/charts/crds/templates/crds.yaml\n"));
        assert!(marked.ends_with(MANIFEST.split_once("controller.yaml").unwrap().1));
    }

    #[test]
    fn annotating_twice_changes_nothing() {
        let once = mark_kept(MANIFEST, is_kept).unwrap().unwrap();
        assert_eq!(mark_kept(&once, is_kept).unwrap(), None);
        assert_eq!(mark_kept(MANIFEST, |_| false).unwrap(), None);
    }

    #[test]
    fn the_newest_revision_is_decoded_and_encoded_without_loss() {
        let record = |revision: u64| {
            let record = json!({ "version": revision, "manifest": MANIFEST });
            let mut secret = super::super::objects::secret("lb", "r", &json!({ "release": encode(&record).unwrap() }));
            secret.labels_mut().insert("version".to_owned(), revision.to_string());
            secret.labels_mut().insert("name".to_owned(), "metallb".to_owned());
            secret
        };
        let release = Release::newest([2, 10, 9].map(record).to_vec()).unwrap().unwrap();
        assert_eq!(release.description(), "metallb (revision 10)");
        let merged = release.keep(is_kept).unwrap().unwrap();
        let again = decode(merged["data"]["release"].as_str().unwrap()).unwrap();
        assert_eq!(again["version"], 10);
        assert!(again["manifest"].as_str().unwrap().contains(POLICY));
        assert_eq!(Release::newest(Vec::new()).unwrap(), None);
        let broken = super::super::objects::secret("lb", "r", &json!({ "release": "!" }));
        assert!(Release::newest(vec![broken]).unwrap_err().starts_with("Secret r: "));
    }
}
