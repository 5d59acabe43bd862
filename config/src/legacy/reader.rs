//! Reader of YAML values: typed values, and a problem for each that is wrong.

use serde_json::{Map, Value};

use super::CONFIG_KEYS;
use crate::kinds::{Kind, Scope};
use crate::problem::{ObjectRef, Problem};
use crate::resource::{Origin, Resource};
use crate::resources::{Resources, generated_name};
use crate::selectors::Labels;

/// Reader of a mapping, with the problems found so far.
pub(crate) struct Reader {
    pub(crate) object: ObjectRef,
    pub(crate) resources: Resources,
    /// Scope of problems in the part that is being read.
    pub(crate) scope: Scope,
    pub(crate) problems: Vec<Problem>,
}

/// A part of the configuration: a YAML mapping and its path.
#[derive(Clone, Copy)]
pub(crate) struct Part<'v> {
    pub(crate) path: &'v str,
    pub(crate) map: &'v Map<String, Value>,
}

impl<'v> Part<'v> {
    /// The value under a key; null is absent.
    pub(crate) fn get(self, key: &str) -> Option<&'v Value> {
        self.map.get(key).filter(|value| !value.is_null())
    }

    pub(crate) fn field(self, key: &str) -> String {
        if self.path.is_empty() { key.to_owned() } else { format!("{}.{key}", self.path) }
    }
}

// === impl Reader ===

impl Reader {
    pub(crate) fn new(object: ObjectRef) -> Self {
        Self { object, resources: Resources::default(), scope: Scope::Allocation, problems: Vec::new() }
    }

    pub(crate) fn finish(self) -> Result<Resources, Vec<Problem>> {
        let Self { problems, mut resources, .. } = self;
        // Problems that affect only speakers travel with the resources: addresses can still be assigned.
        let (announcement, forbidding): (Vec<_>, Vec<_>) =
            problems.into_iter().partition(|problem| problem.scope == Scope::Announcement);
        if forbidding.is_empty() {
            resources.problems.extend(announcement);
            Ok(resources)
        } else {
            Err(forbidding.into_iter().chain(announcement).collect())
        }
    }

    pub(crate) fn refuse(&mut self, field: &str, value: &Value, message: impl Into<String>) {
        let value = match value {
            Value::String(text) => text.clone(),
            Value::Bool(_) | Value::Number(_) => value.to_string(),
            Value::Null | Value::Array(_) | Value::Object(_) => String::new(),
        };
        let problem = Problem { scope: self.scope, ..Problem::new(self.object.clone(), field, value, message) };
        self.problems.push(problem);
    }

    /// The mapping at `path`. Reports its unknown keys.
    pub(crate) fn part<'v>(&mut self, path: &'v str, value: &'v Value, known: &[&str]) -> Option<Part<'v>> {
        let Value::Object(map) = value else {
            self.refuse(path, value, format!("must be a mapping with the keys: {}", known.join(", ")));
            return None;
        };
        for (key, value) in map.iter().filter(|(key, _)| !known.contains(&key.as_str())) {
            // YAML reads `{password:x}`, and the end of `{password: a,b}`, as a key without a value.
            if value.is_null() && known.contains(&"password") {
                self.refuse(
                    path,
                    value,
                    "has an unknown key without a value; write a space after each colon, and a password in quotes",
                );
                continue;
            }
            let message = format!("unknown key {key:?}; valid keys are: {}", known.join(", "));
            self.refuse(&Part { path, map }.field(key), &Value::Null, message);
        }
        Some(Part { path, map })
    }

    /// The list under a key with the path of each entry; `example` is a valid value, for messages.
    pub(crate) fn list<'v>(&mut self, part: Part<'v>, key: &str, example: &str) -> Vec<(String, &'v Value)> {
        let field = part.field(key);
        match part.get(key) {
            None => Vec::new(),
            Some(Value::Array(list)) => {
                list.iter().enumerate().map(|(index, value)| (format!("{field}[{index}]"), value)).collect()
            }
            Some(other) => {
                self.refuse(&field, other, format!("must be a list, for example {example}"));
                Vec::new()
            }
        }
    }

    /// The strings in the list under a key.
    pub(crate) fn texts(&mut self, part: Part<'_>, key: &str, example: &str) -> Vec<String> {
        let mut texts = Vec::new();
        for (field, value) in self.list(part, key, &format!("[{example}]")) {
            if let Some(text) = value.as_str() {
                texts.push(text.to_owned());
            } else if value.is_null() && key == "values" {
                // The empty value of a label, in a selector.
                texts.push(String::new());
            } else {
                self.refuse(&field, value, format!("must be a string such as {example}"));
            }
        }
        texts
    }

    /// The string under a key. A number is read as written, since few users quote strings that look like numbers.
    pub(crate) fn text(&mut self, part: Part<'_>, key: &str, example: &str) -> Option<String> {
        match part.get(key)? {
            Value::String(text) => Some(text.clone()),
            Value::Number(number) => Some(number.to_string()),
            other @ (Value::Null | Value::Bool(_) | Value::Array(_) | Value::Object(_)) => {
                self.refuse(&part.field(key), other, format!("must be a string such as {example}"));
                None
            }
        }
    }

    pub(crate) fn flag(&mut self, part: Part<'_>, key: &str) -> Option<bool> {
        let value = part.get(key)?;
        let flag = value.as_bool();
        if flag.is_none() {
            self.refuse(&part.field(key), value, "must be true or false");
        }
        flag
    }

    /// The integer under a key, from 0 to `highest`.
    pub(crate) fn number<T: TryFrom<i64>>(&mut self, part: Part<'_>, key: &str, highest: i64) -> Option<T> {
        let value = part.get(key)?;
        let number = value.as_i64().filter(|number| (0..=highest).contains(number));
        let number = number.and_then(|number| T::try_from(number).ok());
        if number.is_none() {
            self.refuse(
                &part.field(key),
                value,
                format!("must be a whole number between 0 and {highest}, without quotes"),
            );
        }
        number
    }

    /// A resource made of a part that has a name of its own.
    pub(crate) fn named<S>(&self, path: &str, written: &str, name: String, spec: S) -> Resource<S> {
        let origin = Origin::legacy(self.object.clone(), path, written);
        Resource { origin, name, labels: Labels::new(), spec }
    }

    /// A resource made of a part without a name. The name is generated.
    pub(crate) fn generated<S>(&self, path: &str, kind: Kind, spec: S) -> Resource<S> {
        let origin = Origin::generated(self.object.clone(), path);
        Resource { origin, name: generated_name(kind, 1), labels: Labels::new(), spec }
    }

    /// A resource made of a part with the fields of Helm values.
    pub(crate) fn entry_resource<S>(&self, path: &str, name: &str, spec: S) -> Resource<S> {
        Resource {
            origin: Origin::entry(self.object.clone(), path),
            name: name.to_owned(),
            labels: Labels::new(),
            spec,
        }
    }

    /// The name of a part, as written and as a valid resource name.
    pub(crate) fn name<'v>(&mut self, part: Part<'v>, what: &str) -> Option<(&'v str, String)> {
        let legacy = part.map.get("name").unwrap_or(&Value::Null);
        let named = legacy.as_str().map(|written| (written, super::resource_name(written)));
        let named = named.filter(|(_, name)| !name.is_empty());
        if named.is_none() {
            let message = format!("a {what} needs a name with at least one letter from a to z, for example default");
            self.refuse(&part.field("name"), legacy, message);
        }
        named
    }

    /// Reads all keys of legacy configuration.
    pub(crate) fn config(&mut self, path: &str, value: &Value) {
        if value.is_null() || value.as_str() == Some("") {
            return;
        }
        let Some(config) = self.part(path, value, &CONFIG_KEYS) else { return };
        let example = "[{name: default, protocol: layer2, addresses: [192.0.2.0/24]}]";
        for (path, pool) in self.list(config, "address-pools", example) {
            self.pool(&path, pool);
        }
        self.scope = Scope::Announcement;
        self.bgp(config);
        self.scope = Scope::Allocation;
    }
}
