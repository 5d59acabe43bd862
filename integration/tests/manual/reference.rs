//! The tables of events and conditions list exactly what the code writes. Metrics are checked with the chart's alerts.

use std::collections::BTreeSet;

use ferrolb_api::{ConditionReason, ConditionType, EventReason};
use ferrolb_l2::SysctlKind;
use regex::Regex;

use crate::text::read;
use crate::variants::each_variant;

/// The first group of every match.
fn captures(pattern: &str, text: &str) -> BTreeSet<String> {
    Regex::new(pattern).unwrap().captures_iter(text).map(|found| found[1].to_owned()).collect()
}

/// The rows of the first table below a heading.
fn table(page: &str, heading: &str) -> Vec<String> {
    let text = read(page);
    let (_, section) = text.split_once(&format!("# {heading}\n")).unwrap();
    let rows = section.lines().skip_while(|line| !line.starts_with('|'));
    rows.take_while(|line| line.starts_with('|')).map(str::to_owned).collect()
}

/// The names of these values.
fn names(values: &[impl ToString]) -> BTreeSet<String> {
    values.iter().map(ToString::to_string).collect()
}

#[test]
fn reasons_of_events_are_those_of_the_code() {
    let listed = captures("`([^`]+)`", &table("docs/monitoring.md", "Events").concat());
    assert_eq!(listed, names(EventReason::ALL));
}

#[test]
fn conditions_and_their_reasons_are_those_of_the_code() {
    let mut written = names(ConditionType::ALL);
    written.extend(names(ConditionReason::ALL));
    assert_eq!(captures("`([^`]+)`", &table("docs/monitoring.md", "Conditions").concat()), written);

    let kinds = each_variant![SysctlKind: StrictArp, ProxyArp, ReversePath, ReturnPath, Forwarding, Ipv6Disabled,];
    let mut kinds = names(&kinds);
    kinds.extend(captures(r#"add\(\s*"(\w+)""#, &read("speaker/src/faults/kernel.rs")));
    let rows = table("docs/troubleshooting.md", "Settings of the kernel").join("\n");
    assert_eq!(captures(r"(?m)^\| `(\w+)`", &rows), kinds);
}

/// The keys of `docs/values.md`, with the pattern `ALERT` written out for each alert whose row has its defaults.
fn chart_values() -> BTreeSet<String> {
    let page = read("docs/values.md");
    let mut keys = captures(r"(?m)^\| `([^`]+)`", &page);
    let shared = captures(r"\.ALERT\.(\w+)`", &page);
    for alert in captures(r#"`(prometheus\.prometheusRule\.\w+)` \| `\{"enabled""#, &page) {
        keys.extend(shared.iter().map(|key| format!("{alert}.{key}")));
    }
    keys
}

/// Other tests keep the two pages true to the code and to the chart's schema.
#[test]
fn event_reasons_codes_and_chart_values_of_the_release_still_exist() {
    let codes = table("docs/reference.md", "Reasons").join("\n");
    let today =
        [("event", names(EventReason::ALL)), ("code", captures(r"(?m)^\| `(\w+)`", &codes)), ("value", chart_values())];
    let released = read("integration/tests/manual/released.txt");
    for (list, today) in today {
        let released = captures(&format!("(?m)^{list} (.+)$"), &released);
        let missing: Vec<&String> = released.difference(&today).collect();
        assert!(released.len() > 20 && missing.is_empty(), "{list}: {missing:?}");
    }
}

#[test]
fn the_table_of_marks_and_priorities_has_every_number_of_the_code() {
    let page = read("docs/network.md");
    let rows = page.lines().filter(|row| row.starts_with("| [`ferrolb-") || row.starts_with("| ferrolb"));
    let words: Vec<&str> = rows.flat_map(|row| row.split([' ', ','])).collect();

    let code = read("netfilter/src/numbers.rs") + &read("fib/src/numbers.rs");
    let numbers = captures(r"(?: = |\.\.=)([-\w]+)", &code.replace('_', ""));
    assert!(numbers.len() > 10 && numbers.iter().all(|number| words.contains(&number.as_str())), "{numbers:?}");
}
