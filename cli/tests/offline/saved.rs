//! Files as people save them, given to the commands that read them.

#![expect(clippy::unwrap_used, reason = "a helper of tests may fail the test")]

use std::fs;
use std::path::Path;
use std::process::{Command, Output};

const CONFIG: &str = "address-pools:\n- name: default\n  protocol: layer2\n  addresses:\n  - 10.0.0.10-10.0.0.20\n";
const ROUTES: &str = "- prefix: 10.9.0.0/24\n  from: kernel\n  interface: eth0\n  metric: 512\n";
const NODE: &str =
    "apiVersion: v1\nkind: Node\nmetadata: {name: n}\nstatus: {addresses: [{type: InternalIP, address: 192.0.2.1}]}\n";

fn ferrolb(arguments: &[&str], last: &Path) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_ferrolb"));
    command.env_remove("FERROLB_NAMESPACE").env_remove("METALLB_NAMESPACE");
    command.args(arguments).arg(last).output().unwrap()
}

fn indented(text: &str, by: usize) -> String {
    text.lines().map(|line| " ".repeat(by) + line + "\n").collect()
}

/// A text as Notepad, PowerShell, old Macs and other editors save it.
fn saved(text: &str) -> Vec<Vec<u8>> {
    let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    let little = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let big = windows.encode_utf16().flat_map(u16::to_be_bytes).collect();
    vec![text.into(), windows.into(), little, big, text.replace('\n', "\r").into(), text.trim_end().into()]
}

#[test]
fn configuration_is_converted_wherever_it_is_embedded() {
    let inline = format!("configInline:\n{}", indented(CONFIG, 2));
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("config.yaml");
    fs::write(&file, &inline).unwrap();
    let right = ferrolb(&["convert"], &file).stdout;
    assert!(String::from_utf8_lossy(&right).contains("10.0.0.10-10.0.0.20"));
    let object = |head: &str, by: usize| format!("{head}\n{}", indented(&inline, by));
    for text in [
        inline.clone(),
        CONFIG.to_owned(),
        inline.replace("configInline:", "configInline: |"),
        format!("global: {{imageRegistry: ''}}\nresources: {{}}\n{inline}speaker: {{secretName: ''}}\n"),
        format!("USER-SUPPLIED VALUES:\n{inline}"),
        object("ingress: {enabled: true}\nmetallb:", 2),
        object("apiVersion: helm.toolkit.fluxcd.io/v2\nkind: HelmRelease\nmetadata: {name: lb}\nspec:\n  values:", 4),
        object("apiVersion: helm.cattle.io/v1\nkind: HelmChart\nmetadata: {name: lb}\nspec:\n  valuesContent: |", 4),
        object("apiVersion: v1\nkind: ConfigMap\nmetadata: {name: lb}\ndata:\n  values.yaml: |", 4),
    ] {
        for content in saved(&text) {
            fs::write(&file, &content).unwrap();
            let output = ferrolb(&["convert"], &file);
            assert_eq!(output.stdout, right, "{text}\n{}", String::from_utf8_lossy(&output.stderr));
        }
    }
    fs::write(&file, format!("resources: {{}}\n{inline}")).unwrap();
    let output = ferrolb(&["convert"], &file);
    assert!(String::from_utf8_lossy(&output.stderr).contains("left out"), "keys of other charts are named");
}

#[test]
fn routes_mean_the_same_however_they_were_saved() {
    let folder = tempfile::tempdir().unwrap();
    let (cluster, file) = (folder.path().join("cluster"), folder.path().join("routes.yaml"));
    fs::create_dir(&cluster).unwrap();
    fs::write(cluster.join("node.yaml"), NODE).unwrap();
    let cluster = cluster.to_str().unwrap();
    let plan = |content: &[u8]| {
        fs::write(&file, content).unwrap();
        ferrolb(&["plan", cluster, "--node", "n", "--output", "json", "--routes"], &file)
    };
    let right = plan(ROUTES.as_bytes());
    assert_eq!(right.status.code(), Some(0), "{}", String::from_utf8_lossy(&right.stderr));
    for content in saved(ROUTES) {
        assert_eq!(plan(&content).stdout, right.stdout, "{}", String::from_utf8_lossy(&content));
    }
    for (wrong, cause) in [
        (ROUTES.replace("512", "'512'"), "metric: "),
        (ROUTES.replace("10.9.0.0", "10.09.0.0"), "leading zero"),
        (ROUTES.replace("kernel", "“kernel”"), "U+201C"),
        (ROUTES.replace("  from", "\tfrom"), "a tab"),
    ] {
        let output = plan(wrong.as_bytes());
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.code() == Some(2) && stderr.contains(cause), "{wrong}\n{stderr}");
    }
}
