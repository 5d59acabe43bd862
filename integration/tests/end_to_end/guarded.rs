//! A speaker's open ports, and its metrics on an API server: over TLS, for authorized clients only.

use ferrolb_lab::{Api, Lab, Options, apiserver};

use crate::common::{lab_with, run, settled_owner};

const MONITORING: &str = "\
apiVersion: v1
kind: ServiceAccount
metadata: {name: monitoring, namespace: default}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: curious, namespace: default}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: monitoring}
rules: [{nonResourceURLs: [/metrics], verbs: [get]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: monitoring}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: monitoring}
subjects: [{kind: ServiceAccount, name: monitoring, namespace: default}]
";

fn kubectl(lab: &Lab, arguments: &[&str]) -> Result<String, String> {
    let line = ["/run/lab/kubectl", "--kubeconfig", "/run/lab/kubeconfig", "--cache-dir", "/run/lab/kubectl-cache"];
    let (code, output) = run(lab, "switch", &[&line, arguments].concat());
    if code == Some(0) { Ok(output.trim().to_owned()) } else { Err(output) }
}

/// Flags for the default ports. The last of a flag that is repeated counts: speakers of a lab have no ports otherwise.
fn ports() -> Vec<String> {
    vec!["--port=9120".to_owned(), "--health-probe-port=17472".to_owned()]
}

/// The sockets on which a node's speaker listens, sorted. `NODE` is the node's address.
fn listening(lab: &Lab, node: &str) -> Vec<String> {
    let own = lab.layout().nodes().find(|host| host.name == node).unwrap().addresses[0].to_string();
    let (_, table) =
        run(lab, node, &["ss", "--no-header", "--listening", "--tcp", "--udp", "--numeric", "--processes"]);
    let mut sockets = Vec::new();
    for line in table.lines().filter(|line| line.contains("ferrolb-speaker")) {
        let columns: Vec<&str> = line.split_whitespace().collect();
        sockets.push(format!("{} {}", columns[0], columns[4].replace(&own, "NODE").replace("0.0.0.0", "*")));
    }
    sockets.sort();
    sockets
}

#[test]
fn without_an_api_server_only_gossip_is_open_to_the_network() {
    let Some((lab, vip)) = lab_with(Options { speaker_flags: ports(), ..Options::default() }) else { return };
    let node = settled_owner(&lab, vip);
    assert_eq!(listening(&lab, &node), ["tcp 127.0.0.1:17472", "tcp 127.0.0.1:9120", "udp NODE:7946"]);
}

mod with_kubernetes {
    use super::*;

    #[test]
    fn metrics_of_a_speaker_are_for_tokens_that_may_get_them_and_over_tls_only() {
        if apiserver::available().unwrap().is_none() {
            return;
        }
        let speaker_flags = ports();
        let Some((lab, vip)) = lab_with(Options { api: Api::Kube, speaker_flags, ..Options::default() }) else {
            return;
        };
        let node = settled_owner(&lab, vip);
        lab.wait_for_members().unwrap();
        assert_eq!(listening(&lab, &node), ["tcp *:9120", "tcp 127.0.0.1:17472", "udp NODE:7946"]);
        lab.apply("monitoring.yaml", MONITORING).unwrap();
        let can_i = ["auth", "can-i", "get", "/metrics", "--as=system:serviceaccount:default:monitoring"];
        lab.wait_for("the binding is in force", |lab| kubectl(lab, &can_i).ok()).unwrap();
        let get = |url: &str, token: Option<&str>| {
            let header = format!("Authorization: Bearer {}", token.unwrap_or_default());
            let mut line =
                vec!["curl", "--no-progress-meter", "--insecure", "--max-time", "10", "-w", "\n%{http_code}"];
            line.extend(token.is_some().then_some(["-H", &header]).into_iter().flatten());
            run(&lab, &node, &[&line[..], &[url]].concat()).1
        };
        let secure = "https://127.0.0.1:9120/metrics";
        let token = kubectl(&lab, &["create", "token", "monitoring"]).unwrap();
        let shown = get(secure, Some(&token));
        assert!(shown.ends_with("\n200") && shown.contains("\nferrolb_members 3\n"), "{shown}");
        assert!(shown.contains("metallb_speaker_announced{"), "{shown}");
        let curious = kubectl(&lab, &["create", "token", "curious"]).unwrap();
        for (token, code) in [(None, "\n401"), (Some("made-up"), "\n401"), (Some(curious.as_str()), "\n403")] {
            let refused = get(secure, token);
            assert!(refused.ends_with(code) && !refused.contains("ferrolb_members"), "{code}: {refused}");
        }
        let plain = get("http://127.0.0.1:9120/metrics", Some(&token));
        assert!(!plain.contains("ferrolb_members"), "{plain}");
    }
}
