//! The blocks of commands of the README and the pages under "Use", run from their text.
//!
//! This module runs those that need at most an API server. The cluster's tests run those that need pods, and
//! `release/test.sh` those that need the artefacts of a release.

use std::collections::BTreeSet;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

use ferrolb_lab::apiserver::{self, ControlPlane, Options};
use tempfile::TempDir;

use crate::root;
use crate::text::{RUN, block, blocks, find_block, pages_for_users};

/// Blocks that no test runs: page, beginning and reason.
const NOT_RUN: [(&str, &str, &str); 2] = [
    ("README.md", "make demo", "installs packages and builds the workspace, as does `make test`, which runs this test"),
    ("docs/develop/releases.md", "rustup target add", "downloads a toolchain for another architecture"),
];

const NODES: &str = "
apiVersion: v1
kind: List
items:
- {apiVersion: v1, kind: Node, metadata: {name: node-1}, spec: {podCIDRs: [10.244.1.0/24]}, status: {addresses: [{type: InternalIP, address: 10.10.0.11}]}}
- {apiVersion: v1, kind: Node, metadata: {name: node-2}, spec: {podCIDRs: [10.244.2.0/24]}, status: {addresses: [{type: InternalIP, address: 10.10.0.12}]}}
- {apiVersion: v1, kind: Node, metadata: {name: node-3}, spec: {podCIDRs: [10.244.3.0/24]}, status: {addresses: [{type: InternalIP, address: 10.10.0.13}]}}
- {apiVersion: v1, kind: Node, metadata: {name: node-4}, spec: {podCIDRs: [10.244.4.0/24]}, status: {addresses: [{type: InternalIP, address: 10.10.0.14}]}}
";
const VALUES: &str = "
routeDistribution: {enabled: true}
bgpPeers: [{name: tor-1, myASN: 64512, peerASN: 64601, peerAddress: 10.10.0.4}]
";
/// kube-proxy under the names that kubeadm gives it.
const KUBE_PROXY: &str = "
apiVersion: v1
kind: ConfigMap
metadata: {name: kube-proxy, namespace: kube-system}
data:
  config.conf: |
    ipvs:
      strictARP: false
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: kube-proxy, namespace: kube-system}
spec:
  selector: {matchLabels: {k8s-app: kube-proxy}}
  template:
    metadata: {labels: {k8s-app: kube-proxy}}
    spec: {containers: [{name: kube-proxy, image: kube-proxy}]}
";

/// A user's shell in a temporary home with `charts/` and `manifests/`.
struct Shell {
    home: TempDir,
}

impl Shell {
    /// A shell with `ferrolb`, and without a cluster.
    fn new() -> Self {
        let shell = Self { home: TempDir::new().unwrap() };
        for folder in [".kube", "bin", "manifests"] {
            fs::create_dir(shell.path(folder)).unwrap();
        }
        shell.link("charts", &root().join("charts"));
        shell.link("bin/ferrolb", &ferrolb_lab::program().unwrap().with_file_name("ferrolb"));
        fs::write(shell.path("manifests/nodes.yaml"), NODES).unwrap();
        fs::write(shell.path("manifests/values.yaml"), VALUES).unwrap();
        shell
    }

    /// A shell with kubectl and Helm for a new API server; `None` where the machine lacks them.
    async fn with_api_server() -> Option<(Self, ControlPlane)> {
        let (helm, programs) = (apiserver::helm().unwrap()?, apiserver::available().unwrap()?);
        let shell = Self::new();
        shell.link("bin/helm", &helm);
        shell.link("bin/kubectl", &programs.join("kubectl"));
        let control_plane = ControlPlane::start(Options::new(programs)).await.unwrap();
        shell.link(".kube/config", control_plane.admin_kubeconfig());
        Some((shell, control_plane))
    }

    fn path(&self, name: &str) -> PathBuf {
        self.home.path().join(name)
    }

    fn link(&self, name: &str, target: &Path) {
        symlink(target, self.path(name)).unwrap();
    }

    /// The output of commands, all of which must succeed.
    fn run(&self, commands: &str) -> String {
        let output = Command::new("bash")
            .args(["-exo", "pipefail", "-c", commands])
            .current_dir(self.home.path())
            .env_clear()
            .env("HOME", self.home.path())
            .env("PATH", format!("{}:{}", self.path("bin").display(), env::var("PATH").unwrap()))
            .output()
            .unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    }
}

#[test]
fn every_block_is_run_by_a_test_or_listed_with_a_reason() {
    let mut known = BTreeSet::new();
    for (page, beginning) in RUN {
        known.insert(find_block(page, beginning));
    }
    for (page, beginning, reason) in NOT_RUN {
        assert!(known.insert(find_block(page, beginning)), "`{beginning}` is run, although it {reason}");
    }
    for page in pages_for_users() {
        for commands in blocks(&page) {
            assert!(known.contains(&commands), "no test runs this block of {page}:\n{commands}");
        }
    }
}

#[test]
fn a_plan_names_each_hypothetical_route() {
    let printed = Shell::new().run(&block("docs/routes.md", "cat > imagined.yaml"));
    for prefix in ["10.244.7.0/24", "10.244.1.9/32", "192.168.1.0/24"] {
        assert!(printed.contains(prefix), "{prefix}: {printed}");
    }
}

#[cfg(test)]
mod with_kubernetes {
    use super::*;

    /// Nothing here runs pods or empties namespaces, so the commands do not wait for that.
    #[tokio::test]
    async fn a_cluster_is_prepared_and_the_chart_installed_and_removed() {
        let Some((shell, _control_plane)) = Shell::with_api_server().await else { return };
        // No pod becomes ready without a kubelet.
        let installation = block("README.md", "make image").replace(" --wait", "");
        let installation = installation.replace("rollout status", "rollout status --watch=false");
        let (_make_image, installation) = installation.split_once('\n').unwrap();
        shell.run(installation);
        let configuration = shell.run("kubectl -n ferrolb-system get configmap config -o yaml | tee config.yaml");
        assert!(configuration.contains("192.0.2.10-192.0.2.99"), "{configuration}");
        shell.run("mkdir installed; mv config.yaml installed; ferrolb validate installed");

        shell.run(&block("docs/install.md", "kubectl label namespace"));
        shell.run(&format!("kubectl create -f - <<END{KUBE_PROXY}END"));
        shell.run(&block("docs/install.md", "kubectl -n kube-system"));
        assert!(shell.run("kubectl -n kube-system get configmap kube-proxy -o yaml").contains("strictARP: true"));

        shell.run("kubectl create -f manifests/nodes.yaml");
        shell.run(&block("docs/routes.md", "kubectl label node"));
        let plan = shell.run("kubectl get nodes -o yaml > manifests/nodes.yaml; ferrolb plan manifests --node node-3");
        let (bgp, kernel) = plan.split_once("KERNEL").unwrap();
        assert!(bgp.contains("10.10.0.12") && !bgp.contains("10.10.0.14"), "sessions with reflectors only: {plan}");
        assert!(kernel.contains("10.10.0.14"), "a route to every node: {plan}");

        shell.run(&block("docs/install.md", "helm uninstall"));
        assert_ne!(shell.run("kubectl get crd -o name"), "");
        // In a cluster the garbage collector watches every kind. The API server fails to finalize a CRD that has never been listed,
        // and its retry may be lost until the resync after five minutes (apiextensions-apiserver,
        // pkg/controller/finalizer/crd_finalizer.go).
        shell.run("kubectl get --all-namespaces \"$(kubectl get crd -o name | cut -d/ -f2 | paste -sd,)\"");
        shell.run(
            &block("docs/install.md", "kubectl get crd").replace("delete namespace", "delete --wait=false namespace"),
        );
        assert_eq!(shell.run("kubectl get crd,validatingwebhookconfigurations -o name"), "");
    }
}
