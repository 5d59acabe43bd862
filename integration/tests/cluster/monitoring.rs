//! Dashboards and alerts: a real Prometheus asks the pods for their metrics, and is asked everything that the chart asks.

#![expect(clippy::unwrap_used, clippy::indexing_slicing, reason = "a helper of tests may fail the test")]

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};

use ferrolb_lab::Lab;
use regex::Regex;
use serde_json::{Value, json};

use crate::common::{NAMESPACE, Stage};
use crate::faults::printed;
use crate::scraping::scraper;

const PROGRAM: &str = "/usr/bin/prometheus";
/// Host on which Prometheus runs: the control plane's, which has routes to pods.
const PLACE: &str = "control";
const FOLDER: &str = "/run/lab/prometheus";
const ADDRESS: &str = "127.0.0.1:9090";
/// Value for Grafana's `$__rate_interval`.
const WINDOW: &str = "10s";
/// Metrics that count events which have not happened, and so have no series yet.
const NOT_HAPPENED: [&str; 3] =
    ["ferrolb_bgp_services_leaving", "ferrolb_node_failures_total", "ferrolb_node_failures_refused_total"];
/// A dry run that calls the webhook.
const QUESTION: &str = "kubectl create --dry-run=server --filename - <<'END'
apiVersion: metallb.io/v1beta1
kind: IPAddressPool
metadata: {name: asked, namespace: ferrolb-system}
spec: {addresses: [192.0.2.0/24]}
END
";

/// Every expression of the dashboards has an answer with the labels that its panel goes by, every alert can be evaluated, and none is
/// raised while all is well.
pub(crate) fn prometheus_has_answers(stage: &Stage) {
    if !Path::new(PROGRAM).exists() {
        return ferrolb_lab::skip("Prometheus (Debian package prometheus)");
    }
    // The webhook counts from its first question on.
    stage.cluster.paste(QUESTION).unwrap();
    let pods = stage.cluster.get(&["pods", "--namespace", NAMESPACE]).unwrap();
    let pods = pods["items"].as_array().unwrap();
    let (prometheus, all) = (Prometheus::start(stage, pods), pods.len().to_string());
    stage
        .cluster
        .wait_for("every pod was asked twice", |_| {
            let asked = prometheus.query(&format!("count(rate(process_cpu_seconds_total[{WINDOW}]))"));
            (asked.first()?["value"][1] == *all).then_some(())
        })
        .unwrap();
    let by = Regex::new(r"by \(([^)]*)\)").unwrap();
    for (title, expression) in expressions() {
        let happened = !NOT_HAPPENED.iter().any(|name| expression.contains(name));
        // A scrape that times out hides a pod's series until the next one.
        let answered = |_: &_| Some(prometheus.query(&expression)).filter(|answer| !answer.is_empty() || !happened);
        let answer = stage.cluster.wait_for(&format!("{title} has an answer: {expression}"), answered).unwrap();
        let Some(labels) = by.captures(&expression) else { continue };

        // `histogram_quantile` consumes `le`, and has no answer without it.
        for label in labels[1].split(", ").filter(|label| *label != "le") {
            for series in &answer {
                assert!(series["metric"][label].is_string(), "{title}: {expression} has no {label}: {series}");
            }
        }
    }

    no_alert_is_raised(stage, &prometheus);
}

fn no_alert_is_raised(stage: &Stage, prometheus: &Prometheus<'_>) {
    let mut raised = Vec::new();
    let quiet = stage.cluster.wait_for("every alert was evaluated, and none is raised", |_| {
        raised.clear();
        for rule in prometheus.ask("rules", &[])["groups"][0]["rules"].as_array()? {
            if rule["health"] != "ok" || rule["state"] != "inactive" {
                raised.push(format!("{}: {} {}", rule["name"], rule["health"], rule["alerts"][0]["labels"]));
            }
        }
        raised.is_empty().then_some(())
    });
    assert!(quiet.is_ok(), "{}\n{}", raised.join(", "), printed(stage, &["status"]));
}

/// Titles and expressions of the dashboards' panels.
fn expressions() -> Vec<(String, String)> {
    let folder: PathBuf = [env!("CARGO_MANIFEST_DIR"), "../charts/ferrolb/files/dashboards"].iter().collect();
    let mut all = Vec::new();
    for file in fs::read_dir(folder).unwrap() {
        let dashboard: Value = serde_json::from_str(&fs::read_to_string(file.unwrap().path()).unwrap()).unwrap();
        for panel in dashboard["panels"].as_array().unwrap() {
            for target in panel["targets"].as_array().unwrap() {
                let expression = target["expr"].as_str().unwrap();
                let expression = expression.replace("$namespace", NAMESPACE).replace("$__rate_interval", WINDOW);
                // A panel that hides zeros is empty on a healthy cluster, but its series must exist.
                let expression = expression.trim_end_matches(" > 0").to_owned();
                all.push((panel["title"].to_string(), expression));
            }
        }
    }
    assert!(all.len() > 50, "{all:?}");
    all
}

struct Prometheus<'a> {
    lab: &'a Lab,
    process: Child,
}

// === impl Prometheus ===

impl<'a> Prometheus<'a> {
    /// Starts Prometheus with the chart's alerts, scraping these pods.
    fn start(stage: &'a Stage, pods: &[Value]) -> Self {
        let lab = stage.cluster.lab();
        let targets = pods.iter().map(|pod| {
            let address = format!("{}:9120", pod["status"]["podIP"].as_str().unwrap());
            // As the operator labels what a ServiceMonitor finds.
            let labels = json!({ "namespace": NAMESPACE, "pod": pod["metadata"]["name"], "service": "monitor" });
            json!({ "targets": [address], "labels": labels })
        });
        let configuration = json!({
            "global": { "scrape_interval": "1s", "evaluation_interval": "1s" },
            "rule_files": ["rules.yml"],
            "scrape_configs": [{
                "job_name": "ferrolb",
                "scheme": "https",
                "tls_config": { "insecure_skip_verify": true },
                "authorization": { "credentials": scraper(stage) },
                "honor_labels": true,
                "static_configs": targets.collect::<Vec<_>>(),
            }],
        });
        let chart = concat!(env!("CARGO_MANIFEST_DIR"), "/../charts/ferrolb");
        let on = "prometheus.prometheusRule.enabled=true";
        let rules = ["template", "ferrolb", chart, "--show-only", "templates/prometheus-rule.yaml", "--set", on];
        let rules: Value = serde_yaml::from_str(&stage.cluster.helm(&rules, "").unwrap()).unwrap();
        for (file, content) in [("prometheus.yml", &configuration), ("rules.yml", &rules["spec"])] {
            let write = format!("mkdir -p {FOLDER} && printf %s \"$0\" > {FOLDER}/{file}");
            assert!(lab.exec(PLACE, &["sh", "-c", &write, &content.to_string()]).unwrap().status.success());
        }
        let flags = [
            format!("--config.file={FOLDER}/prometheus.yml"),
            format!("--storage.tsdb.path={FOLDER}/data"),
            format!("--web.listen-address={ADDRESS}"),
        ];
        let mut line = vec![PROGRAM];
        line.extend(flags.iter().map(String::as_str));
        let process = lab.command(PLACE, &line).unwrap().stderr(Stdio::null()).spawn().unwrap();
        Self { lab, process }
    }

    /// The response of Prometheus' API; null while there is none.
    fn ask(&self, what: &str, more: &[&str]) -> Value {
        let url = format!("http://{ADDRESS}/api/v1/{what}");
        let output = self.lab.exec(PLACE, &[&["curl", "--no-progress-meter", &url][..], more].concat()).unwrap();
        let answer: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
        assert!(answer.is_null() || answer["status"] == "success", "{more:?}: {answer}");
        answer["data"].clone()
    }

    /// The series that an expression has now.
    fn query(&self, expression: &str) -> Vec<Value> {
        let data = self.ask("query", &["--get", "--data-urlencode", &format!("query={expression}")]);
        data["result"].as_array().cloned().unwrap_or_default()
    }
}

impl Drop for Prometheus<'_> {
    fn drop(&mut self) {
        self.process.kill().unwrap();
        self.process.wait().unwrap();
    }
}
