//! Label selectors as resources write them, checked field by field.

use std::collections::BTreeSet;

use ferrolb_api::LabelSelector;

use crate::problem::Problem;
use crate::resource::Origin;
use crate::selectors::{Requirement, Selector, Test};

/// The valid selectors of the list in `field`.
pub(crate) fn parse_list(
    origin: &Origin,
    field: &str,
    list: Option<&Vec<LabelSelector>>,
    problems: &mut Vec<Problem>,
) -> Vec<Selector> {
    let mut parsed: Vec<Selector> = Vec::new();
    for (index, selector) in list.into_iter().flatten().enumerate() {
        let field = format!("{field}[{index}]");
        let Some(selector) = parse(origin, &field, selector, problems) else { continue };
        if parsed.contains(&selector) {
            problems.push(origin.problem(&field, "", "this selector is already in the list; remove one of the two"));
        } else {
            parsed.push(selector);
        }
    }
    parsed
}

/// The selector in `field`; `None`: it is invalid.
pub(crate) fn parse(
    origin: &Origin,
    field: &str,
    selector: &LabelSelector,
    problems: &mut Vec<Problem>,
) -> Option<Selector> {
    let before = problems.len();
    let mut requirements = Vec::new();
    for (key, value) in selector.match_labels.iter().flatten() {
        let field = format!("{field}.matchLabels[{key}]");
        check_key(origin, &field, key, problems);
        check_value(origin, &field, value, problems);
        requirements.push(Requirement { key: key.clone(), test: Test::In([value.clone()].into()) });
    }
    for (index, expression) in selector.match_expressions.iter().flatten().enumerate() {
        let field = format!("{field}.matchExpressions[{index}]");
        check_key(origin, &format!("{field}.key"), &expression.key, problems);
        let values = expression.values.as_deref().unwrap_or_default();
        let set: BTreeSet<String> = values.iter().cloned().collect();
        for value in values {
            check_value(origin, &format!("{field}.values"), value, problems);
        }
        if set.len() < values.len() {
            problems.push(origin.problem(&format!("{field}.values"), values.join(","), "duplicate value"));
        }
        let test = match (expression.operator.as_str(), set.is_empty()) {
            ("In", false) => Test::In(set),
            ("NotIn", false) => Test::NotIn(set),
            ("Exists", true) => Test::Exists,
            ("DoesNotExist", true) => Test::DoesNotExist,
            ("In" | "NotIn", true) => {
                let message = format!("operator {} needs at least one value", expression.operator);
                problems.push(origin.problem(&format!("{field}.values"), "", message));
                continue;
            }
            ("Exists" | "DoesNotExist", false) => {
                let message = format!("operator {} takes no values", expression.operator);
                problems.push(origin.problem(&format!("{field}.values"), values.join(","), message));
                continue;
            }
            (other, _) => {
                let message = "unknown operator; use In, NotIn, Exists or DoesNotExist";
                problems.push(origin.problem(&format!("{field}.operator"), other, message));
                continue;
            }
        };
        let requirement = Requirement { key: expression.key.clone(), test };
        if requirements.contains(&requirement) {
            problems.push(origin.problem(&field, &expression.key, "duplicate requirement"));
        }
        requirements.push(requirement);
    }
    requirements.sort();
    (problems.len() == before).then_some(Selector(requirements))
}

pub(crate) fn check_key(origin: &Origin, field: &str, key: &str, problems: &mut Vec<Problem>) {
    let (prefix, name) = key.split_once('/').map_or((None, key), |(prefix, name)| (Some(prefix), name));
    let dns = |text: &str| {
        let allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-' || c == '.';
        !text.is_empty() && text.len() <= 253 && text.chars().all(allowed)
    };
    if !is_label_text(name) || name.is_empty() || !prefix.is_none_or(dns) {
        problems.push(origin.problem(
            field,
            key,
            "invalid label key; write name or prefix/name, at most 63 letters, digits, '-', '_' or '.' in the name",
        ));
    }
}

pub(crate) fn check_value(origin: &Origin, field: &str, value: &str, problems: &mut Vec<Problem>) {
    if !is_label_text(value) {
        problems.push(origin.problem(
            field,
            value,
            "invalid label value; at most 63 letters, digits, '-', '_' or '.', beginning and ending with a letter or digit",
        ));
    }
}

fn is_label_text(text: &str) -> bool {
    let edge = |c: Option<char>| c.is_none_or(|c| c.is_ascii_alphanumeric());
    let allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
    text.len() <= 63 && text.chars().all(allowed) && edge(text.chars().next()) && edge(text.chars().next_back())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::selectors::{Labels, any_or_none};

    fn parsed(yaml: &str) -> Result<Vec<Selector>, Vec<String>> {
        let list: Vec<LabelSelector> = serde_yaml::from_str(yaml).unwrap();
        let mut problems = Vec::new();
        let origin = Origin::resource("L2Advertisement", "ns", "adv");
        let selectors = parse_list(&origin, "nodeSelectors", Some(&list), &mut problems);
        if problems.is_empty() { Ok(selectors) } else { Err(problems.iter().map(ToString::to_string).collect()) }
    }

    fn labels(pairs: &[(&str, &str)]) -> Labels {
        pairs.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect()
    }

    #[test]
    fn requirements_are_anded_and_selectors_ored() {
        let selectors = parsed(
            "[{matchLabels: {a: x}, matchExpressions: [{key: b, operator: NotIn, values: [q]}]}, \
              {matchExpressions: [{key: c, operator: Exists}]}]",
        )
        .unwrap();
        assert!(any_or_none(&selectors, &labels(&[("a", "x")])));
        assert!(!any_or_none(&selectors, &labels(&[("a", "x"), ("b", "q")])));
        assert!(any_or_none(&selectors, &labels(&[("a", "x"), ("b", "q"), ("c", "")])));
        assert!(!any_or_none(&selectors, &labels(&[])));
        assert!(any_or_none(&parsed("[{}]").unwrap(), &labels(&[])));
        assert!(any_or_none(&[], &labels(&[])));
        let absent = parsed("[{matchExpressions: [{key: a, operator: DoesNotExist}]}]").unwrap();
        assert!(any_or_none(&absent, &labels(&[])) && !any_or_none(&absent, &labels(&[("a", "")])));
    }

    #[test]
    fn wrong_selectors_are_refused_by_field() {
        for (yaml, expected) in [
            (
                "[{matchExpressions: [{key: a, operator: Is, values: [b]}]}]",
                "spec.nodeSelectors[0].matchExpressions[0].operator = Is",
            ),
            ("[{matchExpressions: [{key: a, operator: In}]}]", "needs at least one value"),
            ("[{matchExpressions: [{key: a, operator: Exists, values: [b]}]}]", "takes no values"),
            ("[{matchExpressions: [{key: a, operator: In, values: [b, b]}]}]", "duplicate value"),
            (
                "[{matchLabels: {a: b}}, {matchExpressions: [{key: a, operator: In, values: [b]}]}]",
                "already in the list",
            ),
            ("[{matchLabels: {'a b': c}}]", "invalid label key"),
            ("[{matchLabels: {a: '-c'}}]", "invalid label value"),
        ] {
            let problems = parsed(yaml).unwrap_err();
            assert!(problems.iter().any(|problem| problem.contains(expected)), "{yaml}: {problems:?}");
        }
    }
}
