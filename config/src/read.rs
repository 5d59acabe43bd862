//! Reader of configuration objects, from a directory of manifests, an API server or a webhook.
//!
//! Whatever the schema of a kind refuses is refused here or by [`parse`](crate::parse), so that validation without an API server
//! has the same result.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ferrolb_api::conversion::convert_bgp_peer;
use ferrolb_api::{v1beta1, v1beta2};
use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};

use crate::address_pool;
use crate::kinds::{Kind, Scope};
use crate::problem::{ObjectRef, Problem};
use crate::resource::{Origin, Resource};
use crate::resources::{ReadResource, Resources, SecretInfo};
use crate::secret_string::SecretString;
use crate::selectors::Labels;

/// Treatment of fields that a kind does not have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum UnknownFields {
    /// Unknown fields are refused: in manifests they are typing errors.
    Refuse,
    /// Unknown fields are ignored: an API server prunes them itself, and one with newer CRDs knows more of them.
    Ignore,
}

/// Whether [`read`] reads objects of this version and kind.
pub fn is_configuration(api_version: &str, kind: &str) -> bool {
    !api_version.is_empty() && Kind::of(api_version, kind).is_some_and(Kind::is_configuration)
}

/// Reads an object of this kind as a part of the configuration. Without an `apiVersion` the newest version is assumed; name and
/// namespace are not validated. Of a Secret only the type and the presence of a password are kept, and the password itself if the
/// type is [`SecretInfo::BASIC_AUTH`].
///
/// # Errors
/// Every field that is unknown, missing, of a wrong type or beyond its bounds.
pub fn read(kind: &str, document: &Value, unknown: UnknownFields) -> Result<Resources, Vec<Problem>> {
    let text = |pointer: &str| document.pointer(pointer).and_then(Value::as_str).unwrap_or_default();
    let reference = Kind::reference(text("/apiVersion"), kind);
    let object = ObjectRef::new(reference, text("/metadata/namespace"), text("/metadata/name"));
    let only_for_speakers = object.known_kind().is_some_and(|kind| kind.info().read_for == Some(Scope::Announcement));
    let mut reader = Reader { document, object, unknown, problems: Vec::new() };
    let resources = reader.resources(kind, text("/apiVersion"));
    let problems = reader.problems;
    if problems.is_empty() {
        return Ok(resources);
    }
    Err(problems.into_iter().map(|problem| if only_for_speakers { problem.announcement() } else { problem }).collect())
}

/// The number of values in a document with configuration, without its metadata and status. Each may become a problem, which takes a
/// hundred times its memory, so readers of files limit the sum.
pub fn size_in_values(document: &Value) -> usize {
    match document {
        Value::Object(map) => {
            let fields = map.iter().filter(|(key, _)| *key != "metadata" && *key != "status");
            fields.map(|(_, value)| size_in_values(value)).sum::<usize>().max(1)
        }
        Value::Array(list) => list.iter().map(size_in_values).sum::<usize>().max(1),
        // The text may be YAML, as in a ConfigMap.
        Value::String(text) => 1 + text.matches([',', '\n']).count(),
        Value::Null | Value::Bool(_) | Value::Number(_) => 1,
    }
}

/// The values of a Secret, by key. Values that are not text are skipped.
pub fn secret_texts(document: &Value) -> BTreeMap<String, SecretString> {
    let part = |name: &str| document.get(name).and_then(Value::as_object).into_iter().flatten();
    let encoded = part("data").filter_map(|(key, value)| Some((key, decoded(value.as_str()?).ok()?)));
    let plain = part("stringData").filter_map(|(key, value)| Some((key, value.as_str()?.to_owned())));
    encoded.chain(plain).map(|(key, text)| (key.clone(), text.into())).collect()
}

/// The problem of an object that looks like configuration but has an unknown kind or version, with a suggested correction.
pub fn not_understood(object: &ObjectRef, api_version: &str, kind: &str) -> Problem {
    let Some(meant) = Kind::meant(api_version, kind) else {
        let known = Kind::ALL.iter().filter(|kind| kind.is_configuration() && **kind != Kind::Secret);
        let known: Vec<&str> = known.map(|kind| kind.info().kind).collect();
        let message = format!("ferrolb does not know this kind, only {}; remove the object", known.join(", "));
        return Problem::new(object.clone(), "kind", kind, message);
    };
    let (name, version) = (meant.info().kind, meant.api_version());
    let message = format!("is not understood; write apiVersion: {version} and kind: {name}");
    let (field, value) = if kind == name { ("apiVersion", api_version) } else { ("kind", kind) };
    let problem = Problem::new(object.clone(), field, value, message);
    if meant.info().read_for == Some(Scope::Announcement) { problem.announcement() } else { problem }
}

/// Reader of one document, which collects its problems.
struct Reader<'a> {
    document: &'a Value,
    object: ObjectRef,
    unknown: UnknownFields,
    problems: Vec<Problem>,
}

// === impl Reader ===

impl Reader<'_> {
    fn invalid(&mut self, field: impl Into<String>, value: impl Into<String>, message: impl Into<String>) {
        self.problems.push(Problem::new(self.object.clone(), field, value, message));
    }

    fn resources(&mut self, kind: &str, api_version: &str) -> Resources {
        let mut resources = Resources::default();
        match Kind::of(api_version, kind).filter(|kind| kind.is_configuration() || kind.is_calico()) {
            Some(Kind::Secret) => drop(resources.secrets.insert(self.object.name.to_string(), self.secret())),
            Some(Kind::BgpPeer) if api_version == "metallb.io/v1beta1" => resources.bgp_peers.extend(self.old_peer()),
            Some(Kind::AddressPool) => self.address_pool(&mut resources),
            Some(kind) => resources.read(kind, self),
            None => self.problems.push(not_understood(&self.object, api_version, kind)),
        }
        resources
    }

    fn address_pool(&mut self, resources: &mut Resources) {
        let Some(pool) = self.read() else { return };
        let mut problems = Vec::new();
        address_pool::add(pool, resources, &mut problems);
        // Problems that affect only speakers travel with the resources: addresses can still be assigned.
        for problem in problems {
            let list = if problem.scope == Scope::Announcement { &mut resources.problems } else { &mut self.problems };
            list.push(problem);
        }
    }

    fn labels(&mut self) -> Labels {
        let labels = self.document.pointer("/metadata/labels").filter(|labels| !labels.is_null());
        match labels.map(|labels| from_value(labels, &self.object, "metadata.labels")) {
            None => Labels::new(),
            Some(Ok((labels, _))) => labels,
            Some(Err(problem)) => {
                self.problems.push(*problem);
                Labels::new()
            }
        }
    }

    /// Reads a `v1beta1` peer: validated against the bounds of that version, then converted to `v1beta2`.
    fn old_peer(&mut self) -> Option<Resource<v1beta2::BGPPeerSpec>> {
        let old = self.read::<v1beta1::BGPPeerSpec>()?;
        for (index, selector) in old.spec.node_selectors.iter().flatten().enumerate() {
            for (place, expression) in selector.match_expressions.iter().flatten().enumerate() {
                if expression.values.is_empty() {
                    let field = format!("spec.nodeSelectors[{index}].matchExpressions[{place}].values");
                    let message = "must have at least one value in metallb.io/v1beta1; use metallb.io/v1beta2 for \
                                   operators without values";
                    self.invalid(field, "", message);
                }
            }
        }
        let converted = match convert_bgp_peer(self.document.clone(), "metallb.io/v1beta2") {
            Ok(converted) => converted,
            Err(error) => {
                self.invalid("spec", "", error.to_string());
                return None;
            }
        };
        let spec = converted.get("spec").cloned().map(|mut spec| {
            without_nulls(&mut spec);
            spec
        });
        match from_value::<v1beta2::BGPPeerSpec>(&spec.unwrap_or_default(), &self.object, "spec") {
            Ok((mut spec, _)) => {
                // In that version 0 means the default port.
                if spec.peer_port == 0 {
                    spec.peer_port = v1beta2::BGPPeerSpec::default().peer_port;
                }
                let Resource { origin, name, labels, .. } = old;
                Some(Resource { origin, name, labels, spec })
            }
            Err(problem) => {
                self.problems.push(*problem);
                None
            }
        }
    }

    /// Reads a Secret. No problem shows its data.
    fn secret(&mut self) -> SecretInfo {
        let text = |part: &str| self.document.get(part)?.get("password")?.as_str();
        let (plain, encoded) = (text("stringData"), text("data"));
        let secret_type = self.document.get("type").and_then(Value::as_str).unwrap_or("Opaque").to_owned();
        let is_basic_auth = secret_type == SecretInfo::BASIC_AUTH;
        let password = match (plain, encoded) {
            (Some(plain), _) if is_basic_auth => Ok(plain.to_owned()),
            (None, Some(encoded)) if is_basic_auth => decoded(encoded),
            _ => Ok(String::new()),
        };
        let info = SecretInfo {
            has_password: plain.or(encoded).is_some(),
            password: password.as_ref().cloned().unwrap_or_default().into(),
            secret_type,
        };
        if let Err(message) = password {
            self.invalid("data.password", "", message);
        }
        for part in ["data", "stringData"] {
            let Some(value) = self.document.get(part).filter(|value| !value.is_null()) else { continue };
            let Value::Object(map) = value else {
                self.invalid(part, "", "must be a mapping of keys to strings");
                continue;
            };
            if map.values().any(|value| !value.is_string()) {
                self.invalid(part, "", "every value must be a string; write numbers in quotes");
            }
        }
        info
    }
}

impl ReadResource for Reader<'_> {
    /// Reads what all kinds have: labels and a specification.
    fn read<S: DeserializeOwned>(&mut self) -> Option<Resource<S>> {
        if self.unknown == UnknownFields::Refuse {
            let known = ["apiVersion", "kind", "metadata", "spec", "status"];
            let keys = self.document.as_object().into_iter().flat_map(Map::keys);
            for key in keys.filter(|key| !known.contains(&key.as_str())) {
                let message = format!("unknown field; an object has {}", known.join(", "));
                self.invalid(key, "", message);
            }
        }
        let labels = self.labels();
        let mut spec = match self.document.get("spec") {
            None | Some(Value::Null) => json!({}),
            Some(spec) => spec.clone(),
        };
        without_nulls(&mut spec);
        let spec = match from_value::<S>(&spec, &self.object, "spec") {
            Ok((spec, unknown)) => {
                if self.unknown == UnknownFields::Refuse {
                    for field in unknown {
                        let message = "unknown field; see the resource's documentation for the fields it has";
                        self.invalid(field, "", message);
                    }
                }
                spec
            }
            Err(problem) => {
                self.problems.push(*problem);
                return None;
            }
        };
        let origin = Origin::resource(&self.object.kind, &self.object.namespace, &self.object.name);
        Some(Resource { origin, name: self.object.name.to_string(), labels, spec })
    }
}

/// Removes null fields, which an API server treats as absent.
fn without_nulls(value: &mut Value) {
    match value {
        Value::Object(map) => {
            map.retain(|_, value| !value.is_null());
            map.values_mut().for_each(without_nulls);
        }
        Value::Array(list) => list.iter_mut().for_each(without_nulls),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

/// The value of `field` of the object (empty: the object itself) as a `T`, and the fields that a `T` does not have.
///
/// # Errors
/// The first field that is missing or of a wrong type.
pub fn from_value<T: DeserializeOwned>(
    value: &Value,
    object: &ObjectRef,
    field: &str,
) -> Result<(T, Vec<String>), Box<Problem>> {
    let place = |path: &str| match (field.is_empty(), path.is_empty() || path == ".") {
        (true, true) => String::new(),
        (true, false) => path.to_owned(),
        (false, true) => field.to_owned(),
        (false, false) => format!("{field}.{path}"),
    };
    let mut unknown = Vec::new();
    let mut track = serde_path_to_error::Track::new();
    let deserializer = serde_path_to_error::Deserializer::new(value, &mut track);
    let result = serde_ignored::deserialize(deserializer, |path| unknown.push(place(&readable(&path))));
    result.map(|parsed| (parsed, unknown)).map_err(|error: serde_json::Error| {
        let path = track.path().to_string();
        let message = error.to_string();
        if let Some(missing) = message.strip_prefix("missing field `").and_then(|rest| rest.split('`').next()) {
            let field = place(&path);
            let field = if field.is_empty() { missing.to_owned() } else { format!("{field}.{missing}") };
            return Box::new(Problem::new(
                object.clone(),
                field,
                "",
                format!("missing field `{missing}`, which is required"),
            ));
        }
        // No message shows a password.
        if path == "password" {
            return Box::new(Problem::new(object.clone(), place(&path), "", "must be a string; write it in quotes"));
        }
        let found = at(value, &path).filter(|found| !found.is_object() && !found.is_array());
        let found = found.map(|found| found.as_str().map_or_else(|| found.to_string(), str::to_owned));
        Box::new(Problem::new(object.clone(), place(&path), found.unwrap_or_default(), plain(&message)))
    })
}

/// Rewrites a serde type error in terms of manifests instead of Rust types.
fn plain(message: &str) -> String {
    let Some((found, expected)) = message.rsplit_once(", expected ") else { return message.to_owned() };
    let expected = match expected {
        "u8" => "a whole number between 0 and 255",
        "u16" => "a whole number between 0 and 65535",
        "u32" => "a whole number between 0 and 4294967295",
        "i32" | "i64" => "a whole number",
        "a string" => "a string; write it in quotes",
        "a boolean" => "true or false",
        "a sequence" => "a list",
        other if other == "a map" || other.starts_with("struct ") => "a mapping",
        other => other,
    };
    format!("{found}, expected {expected}")
}

/// Formats a path for a problem: list indexes in brackets, no segment for an `Option`.
fn readable(path: &serde_ignored::Path<'_>) -> String {
    use serde_ignored::Path;
    match path {
        Path::Root => String::new(),
        Path::Map { parent, key } => match readable(parent) {
            parent if parent.is_empty() => key.clone(),
            parent => format!("{parent}.{key}"),
        },
        Path::Seq { parent, index } => format!("{}[{index}]", readable(parent)),
        Path::Some { parent } | Path::NewtypeStruct { parent } | Path::NewtypeVariant { parent } => readable(parent),
    }
}

/// The value at a path such as `a.b[0].c`.
fn at<'v>(value: &'v Value, path: &str) -> Option<&'v Value> {
    let pointer = format!("/{}", path.replace(['.', '['], "/").replace(']', ""));
    value.pointer(&pointer)
}

/// The text of a value in `data` of a Secret, which is in base64.
fn decoded(encoded: &str) -> Result<String, &'static str> {
    let bytes = STANDARD.decode(encoded).map_err(|_not_base64| "must be base64; write plain text under stringData")?;
    ferrolb_text::decode(bytes).map_err(|_not_text| "must be text in base64: UTF-8, or UTF-16 with a byte order mark")
}
