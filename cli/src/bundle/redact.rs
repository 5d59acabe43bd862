//! Removal of secrets from the files of a bundle.
//!
//! There are two passes. The first removes the values of fields with sensitive names and remembers them. The second removes the
//! remembered values from all files, in plain, escaped and encoded form, along with text that looks like a secret.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Map, Value};

use super::patterns::{Patterns, REMOVED};
use super::sensitive_names::{is_password, is_sensitive, is_sharing_key};

/// Fields of a Secret that are kept, besides its name and namespace.
const SECRET_FIELDS: [&str; 3] = ["apiVersion", "kind", "type"];
/// Shortest secret that the second pass searches for. Shorter ones occur in ordinary words.
const MIN_SEARCHED: usize = 4;
/// Words of the configuration itself, which the second pass keeps: with one of them as a password the bundle would be useless.
const TOO_COMMON: [&str; 10] =
    ["default", "ferrolb", "metallb", "secret", "password", "speaker", "controller", "config", "true", "false"];

/// Removes secrets and remembers them for the second pass.
#[derive(Debug)]
pub(super) struct Redactor {
    patterns: Patterns,
    known: BTreeSet<String>,
    /// The number that stands for each sharing key.
    sharing_keys: BTreeMap<String, usize>,
}

// === impl Redactor ===

impl Redactor {
    pub(super) fn new() -> Result<Self, regex::Error> {
        Ok(Self { patterns: Patterns::new()?, known: BTreeSet::new(), sharing_keys: BTreeMap::new() })
    }

    /// The first pass over a tree.
    pub(super) fn tree(&mut self, value: &mut Value) {
        self.walk(value, "");
    }

    /// The first pass over text that may be YAML or JSON.
    pub(super) fn document(&mut self, text: &str) -> String {
        let Some(mut documents) = documents(text) else {
            // Without a syntax tree the end of a value is unknown.
            return if mentions_a_secret(text) {
                format!("[removed: {} bytes that could not be read and may hold a secret]", text.len())
            } else {
                self.patterns.clean(text)
            };
        };
        for document in &mut documents {
            self.walk(document, "");
        }
        if let [document] = documents.as_slice()
            && text.trim_start().starts_with(['{', '['])
        {
            return document.to_string();
        }
        let texts: Result<Vec<_>, _> = documents.iter().map(serde_yaml::to_string).collect();
        texts.map_or_else(|_unprintable| REMOVED.to_owned(), |texts| texts.join("---\n"))
    }

    /// The second pass, over the text of a file.
    pub(super) fn finish(&self, text: &str) -> String {
        self.patterns.clean(&self.remove_known(text))
    }

    /// The second pass over a tree, so that YAML's quoting and line folding cannot hide a value.
    pub(super) fn finish_tree(&self, value: &mut Value) {
        match value {
            Value::String(text) => *text = self.finish(text),
            Value::Array(items) => items.iter_mut().for_each(|item| self.finish_tree(item)),
            Value::Object(fields) => fields.values_mut().for_each(|field| self.finish_tree(field)),
            Value::Null | Value::Bool(_) | Value::Number(_) => {}
        }
    }

    /// Removes the remembered secrets from a text.
    fn remove_known(&self, text: &str) -> String {
        // The longest first: one may be part of another.
        let mut known: Vec<&String> = self.known.iter().collect();
        known.sort_by_key(|secret| std::cmp::Reverse(secret.len()));
        known.into_iter().fold(text.to_owned(), |text, secret| {
            if text.contains(secret.as_str()) { text.replace(secret.as_str(), REMOVED) } else { text }
        })
    }

    fn walk(&mut self, value: &mut Value, parent: &str) {
        match value {
            Value::Object(fields) => self.object(fields, parent),
            Value::Array(items) => {
                self.arguments(items);
                for item in items {
                    self.walk(item, parent);
                }
            }
            Value::String(text) if is_document(text, parent) => *text = self.document(text),
            Value::String(text) => *text = self.patterns.clean(text),
            Value::Null | Value::Bool(_) | Value::Number(_) => {}
        }
    }

    fn object(&mut self, fields: &mut Map<String, Value>, parent: &str) {
        if is_secret(fields) {
            return self.secret(fields);
        }
        // Large, and of no use for finding a fault.
        fields.remove("managedFields");
        self.keys_without_values(fields);
        if parent == "env" {
            self.variable(fields);
        }
        // `{name: password, value: ...}`, and a problem that quotes the value of a field.
        let named = ["name", "field", "key", "header"]
            .iter()
            .any(|label| fields.get(*label).and_then(Value::as_str).is_some_and(is_sensitive));
        for (name, value) in fields.iter_mut() {
            if is_sensitive(name) || (named && name == "value") {
                self.remove(value, name);
            } else if is_sharing_key(name) {
                self.number_sharing_key(value);
            } else if name.contains("last-applied") || name.ends_with("/applied") {
                // The last applied object: remember its secrets, then remove all of it.
                if let Value::String(text) = value {
                    self.document(text);
                    REMOVED.clone_into(text);
                }
            } else {
                self.walk(value, name);
            }
        }
    }

    /// Removes secrets from keys: YAML reads `{password:x}`, which lacks a space, and the end of `{password: a,b}` as keys without values.
    fn keys_without_values(&mut self, fields: &mut Map<String, Value>) {
        let has_password = fields.iter().any(|(name, value)| is_sensitive(name) && value.is_string());
        let keys: Vec<String> =
            fields.iter().filter(|(_, value)| value.is_null()).map(|(key, _)| key.clone()).collect();
        for key in keys {
            if let Some((name, secret)) = key.split_once([':', '=', ' '])
                && is_sensitive(name)
            {
                self.remember(secret);
                fields.remove(&key);
                fields.insert(format!("{name}:{REMOVED}"), Value::Null);
            } else if has_password {
                fields.remove(&key);
            }
        }
    }

    /// Removes the value of a field with a sensitive name. In an object, as in `secret: {secretName: a}`, the names of its own fields
    /// decide, unless the field is a password.
    fn remove(&mut self, value: &mut Value, name: &str) {
        match value {
            Value::Object(fields) if is_password(name) => {
                // YAML reads the password `{x}` as a key without a value.
                fields.retain(|_, field| !field.is_null());
                fields.values_mut().for_each(|field| self.remove(field, name));
            }
            Value::Object(fields) => self.object(fields, name),
            Value::Array(items) => items.iter_mut().for_each(|item| self.remove(item, name)),
            Value::String(text) => {
                if !text.is_empty() {
                    self.remember(text);
                    REMOVED.clone_into(text);
                }
            }
            Value::Number(number) => {
                self.remember(&number.to_string());
                *value = Value::String(REMOVED.to_owned());
            }
            Value::Null | Value::Bool(_) => {}
        }
    }

    /// Replaces a sharing key by a number, so that equal keys stay equal. The second pass does not search for it: many keys are the name of
    /// their application.
    fn number_sharing_key(&mut self, value: &mut Value) {
        let key = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        if !key.is_empty() {
            let next = self.sharing_keys.len() + 1;
            *value = Value::String(format!("[removed {}]", self.sharing_keys.entry(key).or_insert(next)));
        }
    }

    /// Removes the value of an environment variable, whatever its name is. `valueFrom` stays.
    fn variable(&mut self, fields: &mut Map<String, Value>) {
        let named = fields.get("name").and_then(Value::as_str).is_some_and(is_sensitive);
        if let Some(Value::String(value)) = fields.get_mut("value")
            && !value.is_empty()
        {
            if named {
                self.remember(value);
            }
            REMOVED.clone_into(value);
        }
    }

    /// Removes the value after a flag with a sensitive name, such as `--password`.
    fn arguments(&mut self, items: &mut [Value]) {
        let mut expects_secret = false;
        for item in items {
            let Value::String(text) = item else {
                expects_secret = false;
                continue;
            };
            if expects_secret && !text.starts_with('-') {
                self.remember(text);
                REMOVED.clone_into(text);
                expects_secret = false;
                continue;
            }
            let flag = text.strip_prefix('-');
            expects_secret = flag.is_some_and(|flag| !flag.contains('=') && is_sensitive(flag));
        }
    }

    /// Reduces a Secret of a directory to its name and type, and remembers its values.
    fn secret(&mut self, fields: &mut Map<String, Value>) {
        for text in ["data", "stringData"].iter().filter_map(|field| fields.get(*field)).flat_map(texts) {
            self.remember(&text);
            if let Some(decoded) = STANDARD.decode(text.trim()).ok().and_then(|bytes| String::from_utf8(bytes).ok()) {
                self.remember(decoded.trim());
                decoded.lines().for_each(|line| self.remember(line.trim()));
            }
        }
        let name = |field: &str| Some((field.to_owned(), fields.get("metadata")?.get(field)?.clone()));
        let metadata: Map<String, Value> = ["name", "namespace"].iter().filter_map(|field| name(field)).collect();
        fields.retain(|field, _| SECRET_FIELDS.contains(&field.as_str()));
        fields.insert("metadata".to_owned(), Value::Object(metadata));
    }

    /// Remembers a secret in plain, escaped and encoded form.
    fn remember(&mut self, secret: &str) {
        let secret = secret.trim();
        if secret.len() < MIN_SEARCHED || secret == REMOVED || TOO_COMMON.contains(&secret) {
            return;
        }
        self.known.insert(secret.to_owned());
        self.known.insert(STANDARD.encode(secret));
        self.known.insert(STANDARD.encode(format!("{secret}\n")));
        // Escaped by JSON, once, and twice for JSON within a string.
        let mut escaped = secret.to_owned();
        for _ in 0..2 {
            let json = Value::String(escaped.clone()).to_string();
            json.get(1..json.len().saturating_sub(1)).unwrap_or_default().clone_into(&mut escaped);
            self.known.insert(escaped.clone());
        }
    }
}

fn is_secret(fields: &Map<String, Value>) -> bool {
    let is = |name: &str, value: &str| fields.get(name).and_then(Value::as_str) == Some(value);
    is("kind", "Secret") && is("apiVersion", "v1")
}

/// All strings in a value.
fn texts(value: &Value) -> Vec<String> {
    match value {
        Value::String(text) => vec![text.clone()],
        Value::Array(items) => items.iter().flat_map(texts).collect(),
        Value::Object(fields) => fields.values().flat_map(texts).collect(),
        Value::Null | Value::Bool(_) | Value::Number(_) => Vec::new(),
    }
}

/// Whether a string may be an embedded document, as in ConfigMaps and annotations.
fn is_document(text: &str, parent: &str) -> bool {
    let start = text.trim_start();
    start.starts_with(['{', '['])
        || (text.contains('\n') && parent != "message")
        || (start.contains(": ") && mentions_a_secret(text))
}

fn mentions_a_secret(text: &str) -> bool {
    let separators = |c: char| !(c.is_ascii_alphanumeric() || "_.-".contains(c));
    text.split(separators).any(|word| !word.is_empty() && is_sensitive(word.trim_matches('-')))
}

/// The documents of a text, if all are objects or lists.
fn documents(text: &str) -> Option<Vec<Value>> {
    let mut found = Vec::new();
    for document in ferrolb_text::yaml::documents(text) {
        match document.ok()? {
            value @ (Value::Object(_) | Value::Array(_)) => found.push(value),
            Value::Null => {}
            Value::Bool(_) | Value::Number(_) | Value::String(_) => return None,
        }
    }
    if found.is_empty() { None } else { Some(found) }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// JSON of a tree after both passes.
    fn cleaned(value: &Value) -> String {
        let mut redactor = Redactor::new().unwrap();
        let mut value = value.clone();
        redactor.tree(&mut value);
        redactor.finish_tree(&mut value);
        redactor.finish(&value.to_string())
    }

    #[test]
    fn a_password_is_removed_from_its_field_and_from_all_other_text() {
        let text = cleaned(&json!({
            "peer": {"spec": {"password": "hun\"ter2", "passwordSecret": {"name": "pw"}, "peerAddress": "192.0.2.9"}},
            "log": "connecting with hun\"ter2 now",
            "nested": "{\"a\":\"hun\\\"ter2\"}",
            "encoded": STANDARD.encode("hun\"ter2"),
        }));
        assert!(!text.contains("ter2") && !text.contains(&STANDARD.encode("hun\"ter2")), "{text}");
        assert!(text.contains("\"name\":\"pw\"") && text.contains("192.0.2.9"), "{text}");
    }

    #[test]
    fn embedded_documents_are_parsed_and_invalid_ones_are_removed() {
        for document in [
            "peers:\n- my-asn: 1\n  password: hunter2\n",
            "{peers: [{password: hunter2}]}",
            "peers: [{password: hunter2}]",
            "a: &x hunter2\npassword: *x\n",
            "password: |\n  hunter2\n",
            "password: >-\n  correct\n  hunter2\n",
            "broken: [\npassword:\n  hunter2\n",
            "# password: hunter2\na: 1\n",
            "a: 1\n---\npassword: hunter2\n",
            "- --password\n- hunter2\n",
            "spec:\n  pasword: hunter2\n",
            "spec:\n  Passwrod: correct hunter2\n",
            "broken: [\npassord:\n  hunter2\n",
            "spec: {myASN: 1, password:hunter2}\n",
            "spec: {myASN: 1, password=hunter2}\n",
            "spec: {myASN: 1, password: k9,hunter2}\n",
            "password: {hunter2}\n",
            "spec: {myASN: 1, password hunter2}\n",
            "spec: {myASN: 1, pasword:correct hunter2 name}\n",
        ] {
            let text = cleaned(&json!({"kind": "ConfigMap", "data": {"config": document}}));
            assert!(!text.contains("hunter2"), "{document}: {text}");
        }
        let kept = cleaned(&json!({"data": {"config": "peers:\n- my-asn: 64512\n  peer-address: 192.0.2.9\n"}}));
        assert!(kept.contains("64512") && kept.contains("192.0.2.9"), "{kept}");
    }

    #[test]
    fn variables_arguments_and_last_applied_configuration_lose_their_secrets() {
        let applied = json!({"spec": {"password": "hunter2"}}).to_string();
        let text = cleaned(&json!({
            "metadata": {
                "annotations": {"kubectl.kubernetes.io/last-applied-configuration": applied, "note": "it is hunter2"},
                "managedFields": [{"manager": "kubectl"}],
            },
            "spec": {"containers": [{
                "args": ["--password", "hunter3", "--port=1", "--api-token=hunter4"],
                "command": ["sh", "-c", "curl -u x https://u:hunter5@example.org"],
                "env": [
                    {"name": "WHATEVER", "value": "hunter6"},
                    {"name": "FROM", "valueFrom": {"secretKeyRef": {"name": "kept-name", "key": "k"}}},
                ],
            }]},
            "problems": [{"field": "spec.password", "value": "hunter7", "message": "too long"}],
        }));
        assert!(!text.contains("hunter") && !text.contains("managedFields"), "{text}");
        for kept in ["kept-name", "--port=1", "WHATEVER", "too long"] {
            assert!(text.contains(kept), "{kept}: {text}");
        }
    }

    #[test]
    fn a_secret_keeps_its_name_and_its_values_are_removed_elsewhere() {
        let text = cleaned(&json!([
            {
                "apiVersion": "v1", "kind": "Secret", "type": "Opaque", "metadata": {"name": "pw", "annotations": {"a": "b"}},
                "data": {"x": STANDARD.encode("hunter2\n")}, "stringData": {"y": "hunter3"},
            },
            {"message": "hunter2 and hunter3"},
        ]));
        assert_eq!(
            text,
            r#"[{"apiVersion":"v1","kind":"Secret","metadata":{"name":"pw"},"type":"Opaque"},{"message":"[removed] and [removed]"}]"#
        );
    }

    #[test]
    fn a_short_or_common_password_does_not_empty_the_bundle() {
        let text = cleaned(&json!({"a": {"password": "ip"}, "b": {"password": "metallb"}, "c": "metallb.io/v1 ip"}));
        assert_eq!(text, r#"{"a":{"password":"[removed]"},"b":{"password":"[removed]"},"c":"metallb.io/v1 ip"}"#);
    }
}
