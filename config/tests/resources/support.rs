//! Resources from manifests, for tests.

use ferrolb_config::{Class, ParseResult, Problem, Resources, UnknownFields, parse, read};
use serde::Deserialize;
use serde_json::Value;

/// The documents of a YAML text.
pub(crate) fn documents(yaml: &str) -> Vec<Value> {
    let documents = serde_yaml::Deserializer::from_str(yaml).map(|document| Value::deserialize(document).unwrap());
    documents.filter(|document| !document.is_null()).collect()
}

/// The resources of all objects, with the problems of unreadable ones; a Node contributes its labels.
pub(crate) fn try_resources(yaml: &str) -> Resources {
    let mut all = Resources::default();
    for mut document in documents(yaml) {
        if let Some(metadata) = document["metadata"].as_object_mut() {
            metadata.entry("namespace").or_insert("lb".into());
        }
        let kind = document["kind"].as_str().unwrap().to_owned();
        if kind == "Node" {
            let labels = serde_json::from_value(document["metadata"]["labels"].clone()).unwrap_or_default();
            all.nodes.insert(document["metadata"]["name"].as_str().unwrap().to_owned(), labels);
            continue;
        }
        match read(&kind, &document, UnknownFields::Refuse) {
            Ok(resources) => all.extend(resources),
            Err(problems) => all.problems.extend(problems),
        }
    }
    all
}

/// The resources of objects that are all readable.
pub(crate) fn resources(yaml: &str) -> Resources {
    let all = try_resources(yaml);
    assert_eq!(all.problems, [], "{yaml}");
    all
}

pub(crate) fn parsed(yaml: &str) -> ParseResult {
    parse(&try_resources(yaml))
}

/// A manifest of one object; `spec` is written as YAML in one line or with indentation of two.
pub(crate) fn object(kind: &str, name: &str, spec: &str) -> String {
    let version = match kind {
        "BGPPeer" => "metallb.io/v1beta2",
        "BGPAdvertisementOptions" | "BGPPeerOptions" => "ferrolb.io/v1alpha1",
        _ => "metallb.io/v1beta1",
    };
    let spec = spec.replace('\n', "\n  ");
    format!("---\napiVersion: {version}\nkind: {kind}\nmetadata: {{name: {name}}}\nspec:\n  {spec}\n")
}

pub(crate) fn pool(name: &str, addresses: &str) -> String {
    object("IPAddressPool", name, &format!("{{addresses: [{addresses}]}}"))
}

pub(crate) fn node(name: &str, labels: &str) -> String {
    format!("---\napiVersion: v1\nkind: Node\nmetadata: {{name: {name}, labels: {{{labels}}}}}\n")
}

pub(crate) fn secret(name: &str, secret_type: &str, data: &str) -> String {
    format!("---\napiVersion: v1\nkind: Secret\nmetadata: {{name: {name}}}\ntype: {secret_type}\ndata: {{{data}}}\n")
}

pub(crate) fn problem_texts(problems: &[Problem]) -> Vec<String> {
    problems.iter().map(ToString::to_string).collect()
}

/// The expected result of a case.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Verdict {
    /// Accepted without any problem.
    Accepted,
    /// Refused with a problem in this field whose message has this text in it.
    Invalid(&'static str, &'static str),
    /// A missing reference in this field, whose message contains this text.
    Missing(&'static str, &'static str),
    /// In force, with the remark that this field does nothing.
    Idle(&'static str, &'static str),
}

/// Checks one case, whose problems must affect only speakers.
pub(crate) fn check(yaml: &str, verdict: Verdict) {
    let parsed = parsed(yaml);
    let all = problem_texts(&parsed.problems);
    let expect = |class: Class, field: &str, text: &str| {
        let found = parsed.problems.iter().find(|problem| problem.field == field && problem.message.contains(text));
        let found = found.unwrap_or_else(|| panic!("expected {field}: {text}\n{yaml}\nfound {all:#?}"));
        assert_eq!(found.class, class, "{found}");
    };
    match verdict {
        Verdict::Accepted => assert!(all.is_empty(), "{yaml}\n{all:#?}"),
        Verdict::Invalid(field, text) => {
            expect(Class::Invalid, field, text);
            assert!(parsed.unless(|problem| problem.class == Class::Invalid).is_err());
        }
        Verdict::Missing(field, text) => {
            expect(Class::MissingReference, field, text);
            assert!(
                parsed.unless(|problem| problem.class == Class::Invalid).is_ok() && parsed.strict().is_err(),
                "{all:#?}"
            );
        }
        Verdict::Idle(field, text) => {
            expect(Class::WithoutEffect, field, text);
            assert!(
                parsed.unless(|problem| problem.class == Class::Invalid).is_ok() && parsed.strict().is_ok(),
                "{all:#?}"
            );
        }
    }
    assert!(parsed.unless(Problem::forbids_allocation).is_ok(), "{yaml}\n{all:#?}");
}
