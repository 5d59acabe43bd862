//! The speakers of a cluster, asked through an API server: answers, refusals, silence and broken answers.

#![expect(clippy::unwrap_used, clippy::indexing_slicing, reason = "a helper of tests may fail the test")]

mod bundle;
mod server;

use std::process::{Command, Output};

use serde_json::{Value, json};

use crate::server::{Behaviour, Cluster, pod};

fn status(node: &str) -> Behaviour {
    let service = json!({
        "service": "default/web", "address": "192.0.2.1", "owner": "node-1", "announce": node == "node-1",
        "protocol": "layer2", "reason": "owner: node-1 announces it",
    });
    Behaviour::Prints(
        json!({
            "node": node, "version": "0.2.0", "ready": true, "configStale": false, "problems": [], "members": [{}, {}],
            "services": [service], "interfaces": [], "faults": [],
        })
        .to_string(),
    )
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// Lines with one space between words.
fn rows(output: &Output) -> Vec<String> {
    text(&output.stdout).lines().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ")).collect()
}

#[test]
fn every_node_is_a_row_also_one_that_never_answers() {
    let nodes = ["node-1", "node-2", "node-3", "node-4", "node-5", "node-6", "node-7"];
    let mut pods: Vec<Value> = nodes.iter().map(|node| pod("lb", node)).collect();
    let mut pending = pod("lb", "node-8");
    pending["status"]["phase"] = json!("Pending");
    pods.push(pending);
    let cluster = Cluster::serve(
        pods,
        vec![
            ("node-1", status("node-1")),
            ("node-2", status("node-2")),
            ("node-3", Behaviour::Silent),
            ("node-4", Behaviour::Breaks),
            ("node-5", Behaviour::Fails(1, "ferrolb: no speaker listens on /run/ferrolb/speaker.sock")),
            ("node-6", Behaviour::Refuses(403)),
            ("node-7", Behaviour::Refuses(502)),
        ],
    );
    let output = cluster.ferrolb(&["status", "--timeout", "3"]);
    assert_eq!(output.status.code(), Some(1), "{}", text(&output.stderr));
    assert_eq!(text(&output.stderr), "ferrolb: 6 of 8 nodes did not answer\n");
    let rows = rows(&output);
    assert!(rows.contains(&"noAnswer Node node-3 no answer within 3 s".to_owned()), "{rows:?}");
    assert!(rows[2].starts_with("noAnswer Node node-4 the connection ended before the answer"), "{rows:?}");
    assert_eq!(rows[3], "noAnswer Node node-5 no speaker listens on /run/ferrolb/speaker.sock");
    assert!(rows[4].contains("the permissions to get and create pods/exec are needed"), "{rows:?}");
    assert!(rows[5].contains("cannot reach its kubelet (502)"), "{rows:?}");
    assert_eq!(rows[6], "noAnswer Node node-8 its pod is Pending");
    assert!(
        rows.iter().any(|row| row.starts_with("Remedy for noAnswer: ") && row.contains("(docs/nodes.md#")),
        "{rows:?}"
    );

    let rows: Vec<String> = rows.into_iter().skip_while(|row| !row.starts_with("NODE")).collect();
    assert_eq!(rows[1..4], ["node-1 ready 0.2.0 2 1", "node-2 ready 0.2.0 2 0", "node-3 unknown - - -"]);
    assert_eq!(rows[8], "node-8 unknown - - -");
    assert_eq!(rows.last().unwrap(), "default/web 192.0.2.1 node-1");
}

#[test]
fn only_a_node_that_others_know_to_be_down_is_not_awaited() {
    let reports_down = Behaviour::Prints(json!({"node-1": "2026-03-01T01:53:01Z"}).to_string());
    let pods = ["node-1", "node-2", "node-3"].map(|node| pod("lb", node));
    let cluster = Cluster::serve(pods.into(), vec![("node-3", reports_down)]);

    let dead = cluster.ferrolb(&["status", "--node", "node-1", "--timeout", "10m"]);
    assert_eq!(dead.status.code(), Some(1));
    assert_eq!(rows(&dead)[1], "noAnswer Node node-1 node-1 is down since 01:53:01 UTC on 2026-03-01");
    assert!(!rows(&dead).concat().contains("pods/exec"), "{dead:?}");
    assert!(rows(&dead).contains(&"node-1 down - - -".to_owned()), "{dead:?}");

    let slow = cluster.ferrolb(&["status", "--node", "node-2", "--timeout", "2s"]);
    assert_eq!(rows(&slow)[1], "noAnswer Node node-2 no answer within 2 s");
}

#[test]
fn a_speaker_that_misses_most_nodes_ends_no_wait() {
    let verdicts = json!({"node-1": "2026-03-01T01:53:01Z", "node-2": "2026-03-01T01:53:01Z"});
    let pods = ["node-1", "node-2", "node-3"].map(|node| pod("lb", node));
    let cluster = Cluster::serve(pods.into(), vec![("node-3", Behaviour::Prints(verdicts.to_string()))]);

    let slow = cluster.ferrolb(&["status", "--node", "node-1", "--timeout", "2s"]);
    assert_eq!(rows(&slow)[1], "noAnswer Node node-1 no answer within 2 s");
}

#[test]
fn a_node_that_is_not_ready_does_not_get_the_whole_timeout() {
    let mut dead = pod("lb", "node-2");
    dead["status"]["conditions"] =
        json!([{"type": "Ready", "status": "False"}, {"type": "ContainersReady", "status": "True"}]);
    let cluster = Cluster::serve(vec![pod("lb", "node-1"), dead], vec![("node-1", status("node-1"))]);
    let output = cluster.ferrolb(&["status", "--timeout", "600"]);
    let row = "noAnswer Node node-2 the node is not ready, and its kubelet does not answer".to_owned();
    assert!(rows(&output).contains(&row), "{}", text(&output.stdout));
}

#[test]
fn json_has_the_answer_of_each_node_and_one_node_can_be_asked_alone() {
    let pods = vec![pod("lb", "node-1"), pod("lb", "node-2")];
    let cluster = Cluster::serve(pods, vec![("node-1", status("node-1")), ("node-2", Behaviour::Unresponsive)]);
    let output = cluster.ferrolb(&["status", "--timeout", "2", "-o", "json"]);
    assert_eq!(output.status.code(), Some(1));
    let all: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!((&all[0]["node"], &all[0]["answer"]["ready"]), (&json!("node-1"), &json!(true)));
    let silent = json!({"node": "node-2", "namespace": "lb", "pod": "speaker-node-2", "error": "no answer within 2 s"});
    assert_eq!(all[1], silent);
    let output = cluster.ferrolb(&["status", "--node", "node-1", "-o", "json"]);
    assert_eq!(output.status.code(), Some(0), "{}", text(&output.stderr));
    assert_eq!(serde_json::from_slice::<Value>(&output.stdout).unwrap().as_array().unwrap().len(), 1);
    let output = cluster.ferrolb(&["members", "--node", "node-9"]);
    assert_eq!(output.status.code(), Some(2));
    assert!(text(&output.stderr).contains("speakers run on: node-1, node-2"), "{}", text(&output.stderr));
}

#[test]
fn a_status_of_some_nodes_names_those_that_were_not_asked() {
    let nodes = ["node-1", "node-2", "node-3"];
    let members = nodes.map(|name| json!({ "name": name }));
    let answer = |node| (node, Behaviour::Prints(json!({"ready": true, "members": members, "faults": []}).to_string()));
    let cluster = Cluster::serve(nodes.map(|node| pod("lb", node)).into(), nodes.map(answer).into());
    let not_asked = |arguments: &[&str]| {
        let output = cluster.ferrolb(&[&["status", "-o", "json"], arguments].concat());
        serde_json::from_slice::<Value>(&output.stdout).unwrap()[0]["notAsked"].take()
    };
    assert_eq!(not_asked(&["--node", "node-1"]), json!(["node-2", "node-3"]));
    assert_eq!(not_asked(&[]), Value::Null);
    assert!(
        rows(&cluster.ferrolb(&["status", "--node", "node-1"])).contains(&"node-2 alive - - - not asked".to_owned())
    );
}

#[test]
fn a_command_that_changes_something_refuses_a_flag_that_it_would_ignore() {
    let cluster = Cluster::serve(vec![pod("lb", "node-1"), pod("lb", "node-2")], Vec::new());
    let socket = format!("--socket={}", cluster.folder().join("speaker.sock").display());
    for (arguments, flag) in [
        (&["remove-routes", "--yes", "--node", "node-1"][..], "--node"),
        (&["remove-routes", "--keep-going", "--node", "node-1"], "--node"),
        (&["remove-routes", &socket], "--socket"),
        (&["remove-routes", "--output=json"], "--output"),
        (&["migrate", "metallb", "--apply", &socket], "--socket"),
        (&["migrate", "metallb", "--apply", "--uninstall", "--node=node-1"], "--node"),
        (&["migrate", "metallb", "--apply", "--restore", "--allow-gaps"], "--allow-gaps"),
        (&["migrate", "calico", "--apply", "--rollback", "--without-graceful-restart"], "--without-graceful-restart"),
        (&["wait", "node-1", "--reset", "--timeout=0s", &socket], "--kubeconfig"),
    ] {
        let output = cluster.ferrolb(arguments);
        assert!(output.status.code() == Some(2) && text(&output.stderr).contains(flag), "{arguments:?}: {output:?}");
    }

    let output = cluster.ferrolb(&["remove-routes", "--scale-down=misspelt"]);
    assert!(output.status.code() == Some(1) && text(&output.stderr).contains("no route was removed"), "{output:?}");
}

/// The line that a speaker's pod prints for one KEEPALIVE.
fn keepalive(at: &str, peer: &str) -> String {
    json!({
        "at": at, "peer": peer, "sent": true, "local": "192.0.2.1:40000", "remote": "192.0.2.2:179", "localAsn": 64512,
        "remoteAsn": 64601, "fourOctetAs": true, "addPath": false, "message": format!("{}001304", "ff".repeat(16)),
        "missed": 0,
    })
    .to_string()
        + "\n"
}

#[test]
fn messages_of_all_nodes_are_one_stream_or_one_file() {
    let pods = vec![pod("lb", "node-1"), pod("lb", "node-2"), pod("lb", "node-3")];
    let messages = ["2026-01-01T00:00:01Z", "2026-01-01T00:00:02Z"].map(|at| keepalive(at, "tor-1")).concat();
    let none = "ferrolb: this node has no BGP peer \"tor-1\"; it has: none";
    let cluster = Cluster::serve(
        pods,
        vec![
            ("node-1", Behaviour::Prints(messages.clone())),
            ("node-2", Behaviour::Prints(messages)),
            ("node-3", Behaviour::Fails(2, none)),
        ],
    );
    let output = cluster.ferrolb(&["bgp", "dump", "--peer", "tor-1", "--duration", "5"]);
    assert_eq!(output.status.code(), Some(0), "{}", text(&output.stderr));
    let mut lines = rows(&output);
    lines.sort();
    let line = |at: &str, node: &str| format!("{at} {node} tor-1 192.0.2.1:40000 > 192.0.2.2:179 KEEPALIVE");
    let (first, second) = ("2026-01-01T00:00:01.000000Z", "2026-01-01T00:00:02.000000Z");
    assert_eq!(lines, [line(first, "node-1"), line(first, "node-2"), line(second, "node-1"), line(second, "node-2")]);
    assert!(text(&output.stderr).contains("node-3   this node has no BGP peer"), "{}", text(&output.stderr));
    let file = cluster.folder().join("all.mrt");
    let file = file.to_str().unwrap();
    let output = cluster.ferrolb(&["bgp", "dump", "--mrt", "--file", file]);
    assert!(text(&output.stderr).contains("4 records"), "{}", text(&output.stderr));
    let output = run_as("ferrolb", &["bgp", "dump", "--read", file]);
    assert_eq!(rows(&output).len(), 4, "{}", text(&output.stderr));
    assert_eq!(rows(&output)[0], format!("{first} 192.0.2.1 > 192.0.2.2 KEEPALIVE"));
    let output = run_as("ferrolb", &["bgp", "dump", "--read", "/nonexistent/file"]);
    assert_eq!(output.status.code(), Some(2));
}

#[test]
fn an_unknown_service_is_bad_input_and_an_answer_that_is_no_json_is_an_error() {
    let unknown = || Behaviour::Fails(2, "ferrolb: there is no service default/none");
    let pods = vec![pod("lb", "node-1"), pod("lb", "node-2")];
    let cluster = Cluster::serve(pods.clone(), vec![("node-1", unknown()), ("node-2", unknown())]);
    let output = cluster.ferrolb(&["explain", "default/none"]);
    assert_eq!(output.status.code(), Some(2));
    assert_eq!(text(&output.stderr), "ferrolb: there is no service default/none\n");
    assert_eq!(text(&output.stdout), "", "the refusal is not repeated for each node");
    let garbage = Behaviour::Prints("exec format error".to_owned());
    let cluster = Cluster::serve(pods, vec![("node-1", garbage), ("node-2", unknown())]);
    let output = cluster.ferrolb(&["l2"]);
    assert_eq!(output.status.code(), Some(1));
    assert!(text(&output.stdout).contains("cannot parse its answer"), "{}", text(&output.stdout));
}

#[test]
fn a_long_answer_arrives_whole() {
    let services: Vec<Value> = (0..20_000)
        .map(|n| json!({"service": format!("default/web-{n}"), "address": "192.0.2.1", "protocol": "layer2", "announce": true, "reason": ""}))
        .collect();
    let answer = json!({"ready": true, "services": services}).to_string();
    let cluster = Cluster::serve(vec![pod("lb", "node-1")], vec![("node-1", Behaviour::Prints(answer))]);
    let output = cluster.ferrolb(&["status", "--timeout", "120", "-o", "json"]);
    assert_eq!(output.status.code(), Some(0), "{}", text(&output.stderr));
    let all: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(all[0]["answer"]["services"].as_array().unwrap().len(), 20_000);
}

#[test]
fn without_speakers_or_with_two_installations_the_error_names_the_remedy() {
    let output = Cluster::serve(Vec::new(), Vec::new()).ferrolb(&["status"]);
    assert_eq!(output.status.code(), Some(1));
    assert!(text(&output.stderr).contains("install ferrolb with its Helm chart"), "{}", text(&output.stderr));
    let output = Cluster::serve(vec![pod("a", "node-1"), pod("b", "node-1")], Vec::new()).ferrolb(&["status"]);
    assert_eq!(output.status.code(), Some(2));
    assert!(
        text(&output.stderr).contains("namespaces a and b; choose one with --namespace"),
        "{}",
        text(&output.stderr)
    );
}

#[test]
fn on_a_node_the_default_is_the_admin_socket() {
    let mut command = Command::new(env!("CARGO_BIN_EXE_ferrolb"));
    command.env_remove("FERROLB_NAMESPACE").env_remove("FERROLB_ADMIN_SOCKET").env_remove("KUBECONFIG");
    let output = command.env("HOME", "/nonexistent").args(["status", "--socket", "/nonexistent/s"]).output().unwrap();
    assert_eq!(output.status.code(), Some(1));
    assert!(text(&output.stderr).contains("no speaker listens on /nonexistent/s"), "{}", text(&output.stderr));
}

/// Runs `ferrolb` under another name.
fn run_as(name: &str, arguments: &[&str]) -> Output {
    let folder = tempfile::tempdir().unwrap();
    let link = folder.path().join(name);
    std::os::unix::fs::symlink(env!("CARGO_BIN_EXE_ferrolb"), &link).unwrap();
    Command::new(link).args(arguments).output().unwrap()
}

#[test]
fn a_plugin_of_kubectl_has_its_name_in_the_usage_and_completes_words() {
    let help = text(&run_as("kubectl-ferrolb", &["explain", "--help"]).stdout);
    assert!(help.contains("Usage: kubectl ferrolb explain"), "{help}");
    let help = text(&run_as("ferrolb", &["explain", "--help"]).stdout);
    assert!(help.contains("Usage: ferrolb explain"), "{help}");
    let words = text(&run_as("kubectl_complete-ferrolb", &["expl"]).stdout);
    let lines: Vec<&str> = words.lines().collect();
    let [explain, explain_route, ":4"] = *lines else { panic!("{words}") };
    assert!(explain.starts_with("explain\t") && explain_route.starts_with("explain-route\t"), "{words}");
    let formats = text(&run_as("kubectl_complete-ferrolb", &["status", "--output", "y"]).stdout);
    assert_eq!(formats.lines().map(|line| line.split('\t').next().unwrap()).collect::<Vec<_>>(), ["yaml", ":4"]);
    assert_eq!(text(&run_as("kubectl_complete-ferrolb", &["validate", ""]).stdout), ":0\n");
}

#[test]
fn shells_get_scripts_that_they_can_read() {
    for (shell, check) in [("bash", Some("bash")), ("zsh", Some("zsh")), ("fish", Some("fish"))] {
        let output = run_as("ferrolb", &["completions", shell]);
        let script = text(&output.stdout);
        assert!(output.status.success() && script.contains("support-bundle"), "{shell}: {script}");
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("script");
        std::fs::write(&file, &script).unwrap();
        // If the shell is installed, it parses the script without an error.
        let Some(Ok(read)) = check.map(|shell| Command::new(shell).arg("-n").arg(&file).output()) else { continue };
        assert!(read.status.success() && read.stderr.is_empty(), "{shell}: {}", text(&read.stderr));
    }
}

#[test]
fn a_format_that_does_not_exist_is_refused_with_those_that_do() {
    let output = run_as("ferrolb", &["status", "--output", "jsn"]);
    assert_eq!(output.status.code(), Some(2));
    let stderr = text(&output.stderr);
    assert!(stderr.contains("invalid value 'jsn'") && stderr.contains("table, json, yaml"), "{stderr}");
}

#[test]
fn the_proxy_of_a_kubeconfig_is_used() {
    let cluster = Cluster::serve(vec![pod("lb", "node-1")], vec![("node-1", status("node-1"))]);
    let file = cluster.folder().join("config");
    let direct = std::fs::read_to_string(&file).unwrap();
    std::fs::write(file, direct.replace(r#""server":"#, r#""server":"http://api.invalid:6443","proxy-url":"#)).unwrap();

    let output = cluster.ferrolb(&["status"]);
    assert!(rows(&output).contains(&"default/web 192.0.2.1 node-1".to_owned()), "{output:?}");
}
