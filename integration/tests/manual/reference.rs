//! The tables of events and conditions list exactly what the code writes. Metrics are checked with the chart's alerts.

use std::collections::BTreeSet;

use regex::Regex;

use crate::text::read;
use crate::{root, sources, without_tests};

/// A string literal in camel case, as Kubernetes wants reasons.
const REASON: &str = r#""([a-z]+[A-Z][A-Za-z]*|[A-Z]+[a-z][A-Za-z]*)""#;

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

#[test]
fn reasons_of_events_are_those_of_the_code() {
    for program in ["controller", "speaker"] {
        let mut files = sources(&root().join(program).join("src"));
        files.retain(|file| file.contains("EventType::"));
        let code = files.concat();
        let mut written = captures(REASON, &code);
        written.extend(captures(r#"EventType::\w+,\s*(?:reason: )?"([^"]+)""#, &code));
        for kind in ["BGPAdvertisement", "CustomResourceDefinition", "Node", "Service"] {
            written.remove(kind);
        }
        let mut rows = table("docs/monitoring.md", "Events");
        rows.retain(|row| row.contains(&format!("| {program} |")));
        assert_eq!(captures("`([^`]+)`", &rows.concat()), written, "{program}");
    }
}

#[test]
fn conditions_and_their_reasons_are_those_of_the_code() {
    let code = ["source/src/configuration_state.rs", "controller/src/failure/pods.rs", "api/src/labels.rs"];
    let code = code.map(|path| without_tests(&read(path))).concat();
    let mut written = captures(r#"const (?:CONDITION_\w+|READY): &str = "(\w+)""#, &code);
    written.extend(captures(r#"(?:"True",|"False",|"reason":) "(\w+)""#, &code));
    assert_eq!(captures("`([^`]+)`", &table("docs/monitoring.md", "Conditions").concat()), written);

    let kinds = captures(r"SysctlKind::([A-Z]\w+)", &without_tests(&read("l2/src/sysctl.rs")));
    let rows = table("docs/troubleshooting.md", "Settings of the kernel").join("\n");
    assert_eq!(captures(r"(?m)^\| `(\w+)`", &rows), kinds);
}

/// Other tests keep the two pages true to the code and to the chart's schema.
#[test]
fn event_reasons_codes_and_chart_values_of_the_release_still_exist() {
    let codes = without_tests(&read("speaker/src/plan/reason.rs"));
    let today = [
        ("event", captures("`([^`]+)`", &table("docs/monitoring.md", "Events").concat())),
        ("code", captures(r#"(?:=> |return \()"(\w+)""#, &codes)),
        ("value", captures(r"(?m)^\| `([^`]+)`", &read("docs/values.md"))),
    ];
    let released = read("integration/tests/manual/released.txt");
    for (list, today) in today {
        let released = captures(&format!("(?m)^{list} (.+)$"), &released);
        let missing: Vec<&String> = released.difference(&today).collect();
        assert!(released.len() > 20 && missing.is_empty(), "{list}: {missing:?}");
    }
}
