//! Records are replayed and compared.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use ferrolb_speaker::node::{Input, Observation};
use ferrolb_speaker::plan::Options;
use ferrolb_speaker::record::{ReplayError, replay};

use crate::scenario::{PASSWORD, Scenario, files, replayed, resources, start};

fn recorded(folder: &Path) {
    let mut scenario = Scenario::new(folder, 1 << 20);
    scenario.run();
    scenario.end();
}

#[test]
fn a_replayed_scenario_leads_to_the_same_decisions_octet_for_octet() {
    let folder = tempfile::tempdir().unwrap();
    recorded(folder.path());
    let replayed = replayed(folder.path());
    assert!(replayed.steps > 12, "{replayed:#?}");
    assert_eq!((replayed.identical, replayed.differing, replayed.lost), (replayed.steps, 0, 0), "{replayed:#?}");
    let has_input = |what: &str| replayed.acts.iter().any(|step| step.told.iter().any(|line| line.contains(what)));
    for what in
        ["node-a: --strategy balanced", "-node-b", "10.0.0.1 claimed by node-b", "a timer expired", "shut down cleanly"]
    {
        assert!(has_input(what), "{what}: {replayed:#?}");
    }
    let decided = |what: &str| replayed.acts.iter().any(|step| step.decided.iter().any(|line| line.contains(what)));
    for what in
        ["claim 10.0.0.1", "default/web 10.0.0.1: announced: this node owns the address", "announced from here until"]
    {
        assert!(decided(what), "{what}: {replayed:#?}");
    }
}

#[test]
fn a_node_that_observed_something_before_its_first_step_is_replayed_at_the_same_times() {
    let folder = tempfile::tempdir().unwrap();
    let mut scenario = Scenario::new(folder.path(), 1 << 20);
    scenario.observe(Observation::KernelRoutes(Arc::default()));
    scenario.forward(Duration::from_micros(183));
    scenario.run();
    scenario.end();
    let replayed = replayed(folder.path());
    assert_eq!((replayed.identical, replayed.differing), (replayed.steps, 0), "{replayed:#?}");
}

/// A node with a link, among members of which one owns the address.
fn linked(folder: &Path) -> Scenario {
    let options = Options { move_after: Duration::from_secs(5), ..Options::default() };
    let mut scenario = Scenario::with_options(folder, 1 << 20, options);
    scenario.cluster_changed();
    scenario.set_carrier(true);
    scenario.claim("10.0.0.1", "node-b", 1);
    scenario.view_changed();
    scenario
}

#[test]
fn a_first_plan_without_configuration_is_replayed_octet_for_octet() {
    let folder = tempfile::tempdir().unwrap();
    let options = Options { keep_connections: true, move_after: Duration::from_secs(5), ..Options::default() };
    let mut scenario = Scenario::with_options(folder.path(), 1 << 20, options);
    scenario.links_changed(&["eth0"]);
    scenario.end();
    let replayed = replayed(folder.path());
    assert_eq!((replayed.steps, replayed.identical), (1, 1), "{replayed:#?}");
}

#[test]
fn a_node_without_carrier_waits_for_a_silent_owner_in_the_replay_too() {
    let folder = tempfile::tempdir().unwrap();
    let mut scenario = linked(folder.path());
    scenario.set_carrier(false);
    scenario.lose("node-b");
    scenario.view_changed();
    for carrier in [false, true] {
        scenario.forward(Duration::from_secs(10));
        scenario.set_carrier(carrier);
        scenario.view_changed();
    }
    scenario.end();
    let replayed = replayed(folder.path());
    assert_eq!((replayed.identical, replayed.differing), (replayed.steps, 0), "{replayed:#?}");
}

#[test]
fn outputs_that_are_still_queued_are_not_recorded_again_when_the_witnesses_change() {
    let folder = tempfile::tempdir().unwrap();
    let mut scenario = linked(folder.path());
    scenario.claim("10.0.0.1", "node-c", 2);
    scenario.step(Some(Input::View(Arc::new(scenario.view.clone()))));
    let facts = scenario.view.facts.get_mut("node-b").unwrap();
    Arc::make_mut(facts).addresses.insert("192.0.2.2".parse().unwrap());
    scenario.view_changed();
    scenario.end();
    let replayed = replayed(folder.path());
    assert_eq!((replayed.identical, replayed.differing), (replayed.steps, 0), "{replayed:#?}");
}

#[test]
fn a_decision_that_is_not_the_recorded_one_is_named_once_with_its_place() {
    let folder = tempfile::tempdir().unwrap();
    recorded(folder.path());
    let file = files(folder.path()).remove(0);
    let text = fs::read_to_string(&file).unwrap();
    // As if the build that recorded had chosen another owner.
    let changed =
        text.replacen("\"owners\":{\"set\":{\"10.0.0.1\":\"node-b\"}}", "\"owners\":{\"set\":{\"10.0.0.1\":\"x\"}}", 1);
    assert_ne!(text, changed);
    fs::write(&file, changed).unwrap();
    let replayed = replayed(folder.path());
    let differences: Vec<&String> = replayed.acts.iter().flat_map(|step| &step.differences).collect();
    assert_eq!(differences, ["owners 10.0.0.1: recorded \"x\", this build \"node-b\""], "{replayed:#?}");
    assert_eq!(replayed.differing, 1);
    let step = replayed.acts.iter().find(|step| !step.differences.is_empty()).unwrap();
    assert!(step.place.starts_with("record-00000001.jsonl:"), "{step:?}");
}

#[test]
fn a_deadline_that_another_build_would_set_is_a_difference() {
    let folder = tempfile::tempdir().unwrap();
    recorded(folder.path());
    let file = files(folder.path()).remove(0);
    let text = fs::read_to_string(&file).unwrap();
    let at = text.find("\"next\":7").unwrap();
    let mut changed = text.clone();
    changed.replace_range(at..at + 8, "\"next\":8");
    fs::write(&file, changed).unwrap();
    let replayed = replayed(folder.path());
    assert_eq!(replayed.differing, 1);
    let differences: Vec<&String> = replayed.acts.iter().flat_map(|step| &step.differences).collect();
    assert!(differences[0].starts_with("next deadline: recorded 2026-11-21T18:00:08"), "{differences:?}");
}

#[test]
fn a_missing_step_shows_where_the_next_file_begins_and_a_field_of_another_release_does_not() {
    let folder = tempfile::tempdir().unwrap();
    let mut scenario = Scenario::new(folder.path(), 1 << 18);
    scenario.run();
    while files(folder.path()).len() < 2 {
        scenario.serve("busy", &format!("10.0.1.{}", scenario.written.get() % 250));
        scenario.cluster_changed();
        scenario.settle();
    }
    scenario.end();
    let files = files(folder.path());
    let text = fs::read_to_string(&files[1]).unwrap();
    let extended = text.replacen(r#""ground":{"#, r#""ground":{"unchecked":[2],"#, 1);
    assert_ne!(text, extended);
    fs::write(&files[1], extended).unwrap();
    assert_eq!(replayed(folder.path()).differing, 0);

    let text = fs::read_to_string(&files[0]).unwrap();
    let (before, _last) = text.trim_end().rsplit_once('\n').unwrap();
    fs::write(&files[0], before.to_owned() + "\n").unwrap();
    let replayed = replayed(folder.path());
    let differences: Vec<&String> = replayed.acts.iter().flat_map(|step| &step.differences).collect();
    assert_eq!(differences, ["the state here differs from the state at the end of the previous file"]);
}

#[test]
fn a_record_has_a_placeholder_instead_of_a_password_or_a_sharing_key() {
    let folder = tempfile::tempdir().unwrap();
    assert_eq!(resources("10.0.0.0/24").bgp_peers[0].spec.password.as_deref(), Some(PASSWORD));
    recorded(folder.path());
    let text: String = files(folder.path()).iter().map(|file| fs::read_to_string(file).unwrap()).collect();
    assert!(!text.contains(PASSWORD), "{text}");
    assert!(text.contains("\"password\":\"(kept back)\""), "{text}");
    assert!(text.contains("allow-shared-ip\":\"(kept back)\""), "{text}");
}

#[test]
fn a_file_of_another_format_is_refused_by_name() {
    let folder = tempfile::tempdir().unwrap();
    let header = "{\"format\":1,\"program\":\"ferrolb-speaker\",\"version\":\"9.9.9\",\"news\":[]}\n";
    fs::write(folder.path().join("record-00000001.jsonl"), header).unwrap();
    let refused = replay(folder.path(), start()).unwrap_err();
    assert!(matches!(refused, ReplayError::Format { format: 1, .. }));
    let text = refused.to_string();
    assert!(
        text.ends_with(
            "record-00000001.jsonl: written by ferrolb-speaker 9.9.9 in format 1; this build reads formats 2 to 3"
        ),
        "{text}"
    );
}

#[test]
fn a_record_that_ends_in_the_middle_of_a_line_is_replayed_up_to_there() {
    let folder = tempfile::tempdir().unwrap();
    recorded(folder.path());
    let whole = replayed(folder.path());
    let file = files(folder.path()).remove(0);
    let text = fs::read(&file).unwrap();
    fs::write(&file, &text[..text.len() - 20]).unwrap();
    let replayed = replayed(folder.path());
    assert_eq!((replayed.steps, replayed.differing), (whole.steps - 1, 0));
    assert_eq!(replayed.acts.last().unwrap().told, ["the file ends in the middle of a line"]);
}

#[test]
fn a_record_that_an_editor_has_saved_is_replayed_whole() {
    let folder = tempfile::tempdir().unwrap();
    recorded(folder.path());
    let whole = replayed(folder.path());
    let file = files(folder.path()).remove(0);
    let text = fs::read_to_string(&file).unwrap();
    let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    let utf16 = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for saved in [windows.into_bytes(), utf16, text.trim_end().into(), format!("\n{text}\n\n").into()] {
        fs::write(&file, saved).unwrap();
        let replayed = replayed(folder.path());
        assert_eq!((replayed.steps, replayed.identical), (whole.steps, whole.identical));
        assert_eq!(replayed.acts.last().unwrap().told, whole.acts.last().unwrap().told);
    }
}

#[test]
fn a_program_that_ended_without_a_clean_shutdown_is_reported() {
    let folder = tempfile::tempdir().unwrap();
    recorded(folder.path());
    let file = files(folder.path()).remove(0);
    let text = fs::read_to_string(&file).unwrap();
    fs::write(&file, text.replace("\"end\"\n", "")).unwrap();
    let mut scenario = Scenario::new(folder.path(), 1 << 20);
    scenario.forward(Duration::from_secs(1));
    scenario.cluster_changed();
    scenario.end();
    // Another run of the program began at another time.
    let second = files(folder.path()).remove(1);
    let text = fs::read_to_string(&second).unwrap();
    fs::write(&second, text.replacen("\"run\":", "\"run\":9", 1)).unwrap();
    let replayed = replayed(folder.path());
    let has_input = |what: &str| replayed.acts.iter().any(|step| step.told.iter().any(|line| line.contains(what)));
    assert!(has_input("the previous process ended without a clean shutdown"), "{replayed:#?}");
    assert_eq!(replayed.differing, 0);
}
