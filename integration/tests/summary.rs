//! The summary of `make test`, given logs as cargo writes them.

#![expect(clippy::unwrap_used, reason = "a helper of tests may fail the test")]

use std::fs;
use std::process::Command;

const SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/step.sh");

/// Two programs with a test of the same name. One test skips twice, and one skip lands in the middle of another line.
const MISSING_PROGRAM: &str = "     Running tests/netns/main.rs (target/debug/build/ferrolb-l2/1/out/netns-1)

running 3 tests
skipped: BIRD is not installed [routes::learned]
skipped: FRR is not installed [routes::learned]
test routes::learned ... ok
test routes::kept ... skipped: BIRD is not installed [routes::lost]
ok
test routes::lost ... ok

test result: ok. 3 passed; 0 failed; 0 ignored; 0 measured; 0 filtered out; finished in 0.01s

     Running tests/netns/main.rs (target/debug/build/ferrolb-fib/2/out/netns-2)

running 1 test
test routes::learned ... ok

test result: ok. 1 passed; 0 failed; 0 ignored; 0 measured; 0 filtered out; finished in 0.01s
";

/// Other output separates the name of an ignored test from its reason.
const IGNORED: &str = "running 3 tests
test devices::vrf ... ignored, needs Debian's kernel: make test-kernel
test kind::crash ... cluster: starting a cluster of three nodes ...
ignored, needs kind: make kind
test failover::crash ... ok

test result: ok. 1 passed; 0 failed; 2 ignored; 0 measured; 0 filtered out; finished in 0.01s
";

const FAILED_AFTER_A_SKIP: &str = "running 2 tests
skipped: SEED names no run to replay [replay]
test replay ... FAILED
test other ... ok

failures:
    replay

test result: FAILED. 1 passed; 1 failed; 0 ignored; 0 measured; 0 filtered out; finished in 0.01s
";

/// The log of one test that passes after it has printed `line`.
fn log_with(line: &str) -> String {
    format!("running 1 test\n{line}\ntest one ... ok\n\ntest result: ok. 1 passed; 0 failed; 0 ignored; 0 measured\n")
}

/// Whether the summary of a part with this log succeeds, and its output. `variables` are set to `true`.
fn summary(log: &str, verdict: &str, variables: &[&str]) -> (bool, String) {
    let logs = tempfile::tempdir().unwrap();
    fs::write(logs.path().join("began"), "0").unwrap();
    fs::write(logs.path().join("part.log"), log).unwrap();
    fs::write(logs.path().join("part.time"), format!("part 1 {verdict}\n")).unwrap();

    let mut command = Command::new(SCRIPT);
    command.arg("--summary").env("TEST_LOGS", logs.path()).env_remove("CI").env_remove("GITHUB_ACTIONS");
    for variable in variables {
        command.env(variable, "true");
    }
    let output = command.output().unwrap();
    (output.status.success(), String::from_utf8(output.stdout).unwrap())
}

#[test]
fn a_skipped_test_is_named_and_counted_once_and_not_as_passed() {
    let (succeeded, text) = summary(MISSING_PROGRAM, "ok", &[]);
    assert!(succeeded && text.ends_with("\n2 passed, 0 failed, 2 skipped\n"), "{text}");
    assert!(text.contains("BIRD is not installed\n  part: routes::learned\n  part: routes::lost\n"), "{text}");
    assert!(text.contains("FRR is not installed\n  part: routes::learned\n"), "{text}");
}

#[test]
fn in_ci_a_missing_program_fails() {
    let (succeeded, text) = summary(MISSING_PROGRAM, "ok", &["CI"]);
    assert!(!succeeded && text.ends_with("\n2 passed, 2 failed, 0 skipped\n"), "{text}");
    assert!(text.contains("integration/allowed-skips.txt"), "{text}");
}

#[test]
fn ignored_tests_are_named_and_need_an_allowed_reason_too() {
    let (succeeded, text) = summary(IGNORED, "ok", &["CI"]);
    assert!(succeeded && text.ends_with("\n1 passed, 0 failed, 2 skipped\n"), "{text}");
    assert!(text.contains("needs kind: make kind\n  part: kind::crash\n"), "{text}");

    for other in ["ignored, flaky", "ignored", "a line that is not understood"] {
        let (succeeded, text) = summary(&IGNORED.replace("ignored, needs kind: make kind", other), "ok", &["CI"]);
        assert!(!succeeded && text.ends_with("\n1 passed, 1 failed, 1 skipped\n"), "{text}");
    }
}

#[test]
fn a_test_that_fails_after_a_skip_counts_as_failed_only() {
    let (succeeded, text) = summary(FAILED_AFTER_A_SKIP, "failed", &[]);
    assert!(!succeeded && text.ends_with("\n1 passed, 1 failed, 0 skipped\n"), "{text}");
}

#[test]
fn releases_may_be_missing_only_on_githubs_runners() {
    let log = log_with("skipped: no archive of Debian is known [one]");
    assert!(summary(&log, "ok", &["CI", "GITHUB_ACTIONS"]).0);
    assert!(!summary(&log, "ok", &["CI"]).0);
}

#[test]
fn a_skip_that_names_no_test_fails_everywhere() {
    for line in ["skipped: no BIRD", "cluster: skipped: no BIRD", "skipped: no BIRD [tokio-runtime-worker]"] {
        let (succeeded, text) = summary(&log_with(line), "ok", &[]);
        assert!(!succeeded && text.contains("on the test's own thread"), "{text}");
    }
}

#[test]
fn a_skipped_lint_is_counted_and_takes_nothing_from_the_tests() {
    let (succeeded, text) = summary(&(log_with("") + "skipped: needs Go [actionlint]\n"), "ok", &[]);
    assert!(succeeded && text.ends_with("  part: actionlint\n1 passed, 0 failed, 1 skipped\n"), "{text}");
}

/// Runs a script as a part in a new session, as a service would, and returns all that it writes to descriptor 3 before its end.
fn as_part(script: &str) -> String {
    let logs = tempfile::tempdir().unwrap();
    let mut command = Command::new("sh");
    command.args(["-c", r#"setsid --wait "$0" part sh -c "$1" 3>&1 >/dev/null"#, SCRIPT, script]);
    String::from_utf8(command.env("TEST_LOGS", logs.path()).output().unwrap().stdout).unwrap()
}

#[test]
fn a_part_leads_its_own_process_group_and_ends_with_the_run() {
    assert_eq!(as_part("[ $(ps -o pgid= -p $$) -eq $$ ] && echo leader >&3"), "leader\n");
    assert_eq!(as_part("(kill $PPID; sleep 60; echo survivor >&3) & wait"), "");
}

/// Runs a script as a test program under cargo's runner, and returns its exit code and output.
fn with_time_limit(seconds: &str, script: &str) -> (Option<i32>, String) {
    let folder = tempfile::tempdir().unwrap();
    // The runner knows a test by its path, so the script lies where this cargo has put this test.
    let own = std::env::current_exe().unwrap();
    let program = folder.path().join(own.strip_prefix("/").unwrap());
    fs::create_dir_all(program.parent().unwrap()).unwrap();
    fs::write(&program, script).unwrap();

    let runner = concat!(env!("CARGO_MANIFEST_DIR"), "/time-limit.sh");
    let output = Command::new(runner).arg("sh").arg(program).env("TEST_TIME_LIMIT", seconds).output().unwrap();
    (output.status.code(), String::from_utf8(output.stdout).unwrap())
}

#[test]
fn a_test_that_hangs_is_ended_named_and_counted_as_failed() {
    for hang in [
        "printf 'test a::hangs ... '; exec sleep 600",
        "echo test a::hangs has been running for over 60 seconds; while echo still; do sleep 1; done",
    ] {
        let (code, log) = with_time_limit("5", &format!("echo test a::ends ... ok; {hang}"));
        assert_eq!(code, Some(1), "{log}");
        let (_, text) = summary(&log, "failed", &[]);
        assert!(text.contains("(TEST_TIME_LIMIT): a::hangs\n") && text.contains(" 1 failed, "), "{text}");
    }
}

#[test]
fn within_the_time_limit_output_and_exit_code_are_the_programs() {
    assert_eq!(with_time_limit("600", "echo ' one' >&2; printf two; exit 101"), (Some(101), " one\ntwo".to_owned()));
}

/// Cargo takes a filter that matches nothing for a success.
#[test]
fn each_test_that_a_list_names_exists_and_is_not_ignored() {
    let tests = concat!(env!("CARGO_MANIFEST_DIR"), "/tests");
    let list = concat!(include_str!("../../.ci/kubernetes-tests.txt"), include_str!("../variants.txt"));
    let definition = regex::Regex::new(r"test(?:\(.*\))?]\n(?:async )?fn (.*)").unwrap();
    for name in list.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let (module, function) = name.rsplit_once("::").unwrap_or(("main", name));
        let module = module.replace("::", "/");

        let mut sources = String::new();
        for program in fs::read_dir(tests).unwrap().flatten() {
            for file in [format!("{module}.rs"), format!("{module}/mod.rs")] {
                sources += &fs::read_to_string(program.path().join(file)).unwrap_or_default();
            }
        }
        assert!(definition.captures_iter(&sources).any(|found| found[1].starts_with(function)), "{name}");
    }
}
