//! Unchecked resources, each with its origin, so that a problem can name the very line that a user wrote.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::kinds::Kind;
use crate::problem::{ObjectRef, Problem};
use crate::selectors::Labels;

/// The place that a resource was written in.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Origin {
    /// The object that the user knows: a custom resource, Helm values or a ConfigMap.
    pub object: ObjectRef,
    form: Form,
}

/// Form of a resource in its object.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
enum Form {
    /// A custom resource of its own.
    Resource,
    /// The entry at `path` of a list of Helm values, with the fields of the custom resource.
    Entry { path: String },
    /// An advertisement that an `AddressPool` implies by its part at `path`, with the fields of the custom resource.
    Implied { path: String },
    /// The part of legacy configuration at `path`.
    Legacy { path: String, naming: Naming },
}

/// Source of the name of a resource that is made from legacy configuration.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
enum Naming {
    /// The name in the legacy configuration.
    Written(String),
    /// A generated name, as the legacy configuration has none. Written names take precedence.
    Generated,
}

// === impl Origin ===

impl Origin {
    /// A custom resource of its own.
    pub fn resource(kind: &str, namespace: &str, name: &str) -> Self {
        Self { object: ObjectRef::new(kind, namespace, name), form: Form::Resource }
    }

    /// A part of legacy configuration (whose keys are written `avoid-buggy-ips` instead of `avoidBuggyIPs`) that is
    /// named `written` there, which need not be a name that a resource may have.
    pub fn legacy(object: ObjectRef, path: impl Into<String>, written: impl Into<String>) -> Self {
        Self { object, form: Form::Legacy { path: path.into(), naming: Naming::Written(written.into()) } }
    }

    /// The entry at `path` of a list of Helm values in `object`.
    pub(crate) fn entry(object: ObjectRef, path: &str) -> Self {
        Self { object, form: Form::Entry { path: path.to_owned() } }
    }

    /// A resource without a name at `path` of legacy configuration; its name is generated when all others are known.
    pub(crate) fn generated(object: ObjectRef, path: impl Into<String>) -> Self {
        Self { object, form: Form::Legacy { path: path.into(), naming: Naming::Generated } }
    }

    /// Whether the resource was written in a form of MetalLB before 0.13.
    pub(crate) fn is_legacy(&self) -> bool {
        matches!(self.form, Form::Legacy { .. }) || self.object.known_kind() == Some(Kind::AddressPool)
    }

    pub(crate) fn is_generated(&self) -> bool {
        matches!(self.form, Form::Implied { .. } | Form::Legacy { naming: Naming::Generated, .. })
    }

    /// The origin of an unnamed resource that is implied by `field` of this resource (empty: by the whole).
    pub(crate) fn implied(&self, field: &str) -> Self {
        let below =
            |path: &str, field: &str| if field.is_empty() { path.to_owned() } else { format!("{path}.{field}") };
        let form = match &self.form {
            Form::Resource => Form::Implied { path: below("spec", field) },
            Form::Entry { path } | Form::Implied { path } => Form::Implied { path: below(path, field) },
            Form::Legacy { path, .. } => Form::Legacy { path: below(path, &kebab(field)), naming: Naming::Generated },
        };
        Self { object: self.object.clone(), form }
    }

    /// Path in the object; `None`: the resource is the object.
    fn path(&self) -> Option<&str> {
        match &self.form {
            Form::Resource => None,
            Form::Entry { path } | Form::Implied { path } | Form::Legacy { path, .. } => Some(path),
        }
    }

    /// The name in legacy configuration, from which that of the resource is made.
    fn written(&self) -> Option<&str> {
        if let Form::Legacy { naming: Naming::Written(name), .. } = &self.form { Some(name) } else { None }
    }

    /// A problem in `field` of the resource, which is the name of the custom resource's field.
    pub fn problem(&self, field: &str, value: impl Into<String>, message: impl Into<String>) -> Problem {
        let field = match &self.form {
            Form::Legacy { path, .. } => format!("{path}.{}", kebab(field)),
            Form::Resource | Form::Entry { .. } | Form::Implied { .. } => {
                format!("{}.{field}", self.path().unwrap_or("spec"))
            }
        };
        Problem::new(self.object.clone(), field, value, message)
    }

    /// A problem in a label.
    pub(crate) fn label_problem(&self, label: &str, value: &str, message: String) -> Problem {
        let path = self.path().unwrap_or("metadata");
        Problem::new(self.object.clone(), format!("{path}.labels[{label}]"), value, message)
    }

    /// A problem in a named community, the `index`th of its object; in legacy configuration its name is the key.
    pub(crate) fn alias_problem(
        &self,
        index: usize,
        alias: &str,
        part: &str,
        value: &str,
        message: impl Into<String>,
    ) -> Problem {
        if let Form::Legacy { path, .. } = &self.form {
            return Problem::new(self.object.clone(), format!("{path}.{alias}"), value, message);
        }
        self.problem(&format!("communities[{index}].{part}"), value, message)
    }
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.path() {
            None => write!(f, "{}", self.object),
            Some(path) => write!(f, "{path} of {}", self.object),
        }
    }
}

/// A path of fields as legacy configuration writes it: `myASN` is `my-asn` there. Text in brackets is no field.
fn kebab(path: &str) -> String {
    let mut written = String::with_capacity(path.len() + 4);
    let (mut bracket, mut after_lower) = (false, false);
    for c in path.chars() {
        bracket = (bracket || c == '[') && c != ']';
        if !bracket && c.is_ascii_uppercase() && after_lower {
            written.push('-');
        }
        after_lower = c.is_ascii_lowercase();
        written.push(if bracket { c } else { c.to_ascii_lowercase() });
    }
    match written.as_str() {
        "ebgp-multi-hop" => "ebgp-multihop".to_owned(),
        "local-pref" => "localpref".to_owned(),
        _ => written,
    }
}

/// A configuration resource and its origin.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct Resource<S> {
    /// The origin, which problems refer to.
    pub origin: Origin,
    /// `metadata.name`.
    pub name: String,
    /// `metadata.labels`.
    pub labels: Labels,
    /// `spec`.
    pub spec: S,
}

impl<S> fmt::Debug for Resource<S> {
    /// Omits `spec`, which may hold a password.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { origin, name, labels, .. } = self;
        let mut debug = f.debug_struct("Resource");
        debug.field("origin", origin).field("name", name).field("labels", labels).finish_non_exhaustive()
    }
}

/// The resources in order of name, one of each name. Others of the same name become problems, unless they are equal and in
/// another object, so that resources can move, for example from Helm values to custom resources.
pub(crate) fn unique<'a, S: PartialEq>(
    resources: &'a [Resource<S>],
    problems: &mut Vec<Problem>,
) -> Vec<&'a Resource<S>> {
    let mut sorted: Vec<&Resource<S>> = resources.iter().collect();
    sorted.sort_by(|a, b| a.name.cmp(&b.name));
    let mut unique: Vec<&Resource<S>> = Vec::with_capacity(sorted.len());
    for resource in sorted {
        match unique.last() {
            Some(first) if first.name == resource.name => {
                let alike = first.spec == resource.spec && first.labels == resource.labels;
                if !alike || first.origin.object == resource.origin.object {
                    problems.push(same_name(first, resource));
                }
            }
            _ => unique.push(resource),
        }
    }
    unique
}

fn same_name<S>(first: &Resource<S>, second: &Resource<S>) -> Problem {
    let name = &second.name;
    let place = |resource: &Resource<S>| match resource.origin.written() {
        Some(written) if written != *name => format!("{} (written {written:?})", resource.origin),
        _ => resource.origin.to_string(),
    };
    let message = format!(
        "the name {name:?} is given twice, to {} and to {}; names must be unique, change one of the two",
        place(first),
        place(second)
    );
    let origin = &second.origin;
    Problem::new(
        origin.object.clone(),
        format!("{}.name", origin.path().unwrap_or("metadata")),
        origin.written().unwrap_or(name),
        message,
    )
}
