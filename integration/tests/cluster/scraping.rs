//! Metrics over HTTPS, for authorized clients only.

#![expect(clippy::unwrap_used, reason = "a helper of tests may fail the test")]

use serde_json::Value;

use crate::common::{NAMESPACE, Stage, stage};

/// A ServiceAccount that may get /metrics, and one that may not.
const ACCOUNTS: &str = "\
apiVersion: v1
kind: ServiceAccount
metadata: {name: scraper, namespace: default}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: stranger, namespace: default}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: scraper}
rules: [{nonResourceURLs: [/metrics], verbs: [get]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: scraper}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: scraper}
subjects: [{kind: ServiceAccount, name: scraper, namespace: default}]
";

/// The token of an account that may have metrics.
pub(crate) fn scraper(stage: &Stage) -> String {
    stage.cluster.apply(ACCOUNTS).unwrap();
    let can_i = ["auth", "can-i", "get", "/metrics", "--as=system:serviceaccount:default:scraper"];
    stage.cluster.wait_for("the binding is in force", |cluster| cluster.kubectl(&can_i).ok()).unwrap();
    stage.cluster.kubectl(&["create", "token", "scraper"]).unwrap().trim().to_owned()
}

/// Metrics of every speaker that announces Services, for an authorized client.
pub(crate) fn metrics_of_speakers(stage: &Stage) -> Vec<String> {
    let token = scraper(stage);
    let selector = "app.kubernetes.io/component=speaker";
    let on_nodes = "--field-selector=spec.nodeName!=control";
    let pods = stage.cluster.get(&["pods", "--namespace", NAMESPACE, "--selector", selector, on_nodes]).unwrap();
    let body = |pod: &Value| {
        let url = format!("https://{}:9120/metrics", pod.pointer("/status/podIP").unwrap().as_str().unwrap());
        let (status, body) = scrape(stage, &url, &token);
        assert_eq!(status, "200", "{body}");
        body
    };
    pods.pointer("/items").unwrap().as_array().unwrap().iter().map(body).collect()
}

/// The status and the body that a pod answers with.
fn scrape(stage: &Stage, url: &str, token: &str) -> (String, String) {
    let header = format!("Authorization: Bearer {token}");
    let mut command =
        vec!["curl", "--insecure", "--no-progress-meter", "--max-time", "10", "--write-out", "\n%{http_code}"];
    if !token.is_empty() {
        command.extend(["--header", &header]);
    }
    command.push(url);
    // The host of the control plane has routes to pods, as the nodes do.
    let output = stage.cluster.lab().exec("control", &command).unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    let (body, status) = text.rsplit_once('\n').unwrap();
    (status.to_owned(), body.to_owned())
}

#[test]
fn metrics_are_served_over_https_to_authorized_clients() {
    let Some(stage) = stage() else { return };
    let scraper = scraper(&stage);
    let unauthorized = stage.cluster.kubectl(&["create", "token", "stranger"]).unwrap();
    // A controller may still be starting after an earlier test's crash, and only a leader has the metrics of pools.
    let urls = stage.cluster.wait_for("every pod answers, and the leader has pools", |cluster| {
        let pods = cluster.get(&["pods", "--namespace", NAMESPACE]).ok()?;
        let url = |pod: &Value| Some(format!("https://{}:9120/metrics", pod.pointer("/status/podIP")?.as_str()?));
        let urls: Vec<String> = pods.pointer("/items")?.as_array()?.iter().map(url).collect::<Option<_>>()?;
        let answers: Vec<_> = urls.iter().map(|url| scrape(&stage, url, &scraper)).collect();
        let all_answer = answers.iter().all(|(status, body)| status == "200" && body.contains("ferrolb_"));
        let has = |metric| answers.iter().any(|(_, body)| body.contains(metric));
        (all_answer && has("metallb_speaker_announced{") && has("metallb_allocator_addresses_in_use_total{"))
            .then_some(urls)
    });
    for url in urls.unwrap() {
        assert_eq!(scrape(&stage, &url, "").0, "401", "{url}");
        assert_eq!(scrape(&stage, &url, unauthorized.trim()).0, "403", "{url}");
    }
}
