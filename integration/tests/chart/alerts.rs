//! The alerts, evaluated by Prometheus' own `promtool` over the series of a cluster with one fault.

use std::fs;
use std::path::Path;
use std::process::Command;

use ferrolb_lab::skip;
use serde_json::{Value, json};

use crate::helm::helm;

const PROMTOOL: &str = "/usr/bin/promtool";
const SPEAKERS: [&str; 3] = ["speaker-1", "speaker-2", "speaker-3"];
const CONTROLLERS: [&str; 2] = ["controller-1", "controller-2"];

/// A constant series of each pod; `labels` are further ones, each followed by a comma.
fn series(metric: &str, labels: &str, pods: &[&str], value: u32) -> Vec<Value> {
    let mut all = Vec::new();
    for pod in pods {
        let series = format!("{metric}{{{labels}namespace=\"lb\",pod=\"{pod}\"}}");
        all.push(json!({ "series": series, "values": format!("{value}x30") }));
    }
    all
}

/// The faults, each with its series and the one alert that it fires; no name: it fires none.
fn faults() -> Vec<(&'static str, Vec<Value>)> {
    let unannounced = |pods, value| series("ferrolb_addresses_unannounced", "has_endpoints=\"true\",", pods, value);
    let scraped = series("ferrolb_watch_failures_total", "", &SPEAKERS, 0);
    let leader = |pods, value| series("ferrolb_controller_leader", "", pods, value);
    let stalls = |values| vec![json!({ "series": "ferrolb_l2_standstills_total", "values": values })];
    vec![
        ("MetalLBStaleConfig", series("metallb_k8s_client_config_stale_bool", "", &SPEAKERS, 1)),
        ("MetalLBConfigNotLoaded", series("metallb_k8s_client_config_loaded_bool", "", &SPEAKERS, 0)),
        ("MetalLBBGPSessionDown", series("metallb_bgp_session_up", "peer=\"192.0.2.1:179\",", &SPEAKERS, 0)),
        ("FerrolbBFDSessionDown", series("metallb_bfd_session_up", "peer=\"192.0.2.1\",", &SPEAKERS, 0)),
        ("FerrolbAddressInUse", series("ferrolb_l2_addresses_in_use", "", &SPEAKERS, 1)),
        ("FerrolbMemberFlapping", series("ferrolb_members_flapping", "", &SPEAKERS, 1)),
        ("", series("ferrolb_members_flapping", "", &SPEAKERS, 0)),
        ("FerrolbStandstill", stalls("0x10 1 2 3x20")),
        // Prometheus extrapolates these two stalls to more than two.
        ("", stalls("0x10 1 2x20")),
        ("FerrolbPodsUnreachable", series("ferrolb_nodes_without_route", "reason=\"nextHop\",", &SPEAKERS, 1)),
        ("FerrolbFault", series("ferrolb_faults", "code=\"kernelSetting\",", &SPEAKERS, 1)),
        ("", series("ferrolb_faults", "code=\"kernelSetting\",", &SPEAKERS, 0)),
        // Kubernetes has alerts for a node that is down.
        ("", series("ferrolb_nodes_without_route", "reason=\"nodeDown\",", &SPEAKERS, 1)),
        ("FerrolbServicesPending", series("ferrolb_services_pending", "", &CONTROLLERS[..1], 4)),
        ("FerrolbAddressesUnannounced", unannounced(&SPEAKERS, 2)),
        // One speaker is cut off from gossip.
        ("", [unannounced(&SPEAKERS[..1], 2), unannounced(&SPEAKERS[1..], 0)].concat()),
        ("", series("ferrolb_addresses_unannounced", "has_endpoints=\"false\",", &SPEAKERS, 1)),
        ("FerrolbNoLeader", [scraped.clone(), leader(&CONTROLLERS, 0)].concat()),
        // No controller runs.
        ("FerrolbNoLeader", scraped.clone()),
        ("", [scraped, leader(&CONTROLLERS[..1], 1), leader(&CONTROLLERS[1..], 0)].concat()),
    ]
}

#[test]
fn a_fault_that_every_pod_sees_fires_one_alert() {
    let Some(helm) = helm() else { return };
    if !Path::new(PROMTOOL).exists() {
        return skip("promtool (Debian package prometheus)");
    }
    let on = ["prometheus.prometheusRule.enabled=true", "routeDistribution.enabled=true"];
    let rendered = helm.template(&[], &on).unwrap();

    let mut tests = Vec::new();
    for (alert, input) in faults() {
        let one = json!({ "labels": format!("{{alertname=\"{alert}\"}}"), "value": 1 });
        let expected = if alert.is_empty() { Vec::new() } else { vec![one] };
        let firing = "count by (alertname) (ALERTS{alertstate=\"firing\"})";
        let check = json!({ "expr": firing, "eval_time": "20m", "exp_samples": expected });
        // Real scrapes do not coincide with evaluations either.
        tests.push(json!({ "interval": "59s", "input_series": input, "promql_expr_test": [check] }));
    }

    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("rules.yml"), rendered.all("PrometheusRule")[0]["spec"].to_string()).unwrap();
    fs::write(folder.path().join("tests.yml"), json!({ "rule_files": ["rules.yml"], "tests": tests }).to_string())
        .unwrap();
    let output = Command::new(PROMTOOL).args(["test", "rules", "tests.yml"]).current_dir(&folder).output().unwrap();
    let printed = [output.stdout, output.stderr].concat();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&printed));
}
