//! Commands as the manual prints them, for the tests of every tier.

#![expect(clippy::unwrap_used, reason = "a helper of tests may fail the test")]

use std::fs;
use std::path::Path;

/// The blocks that a test runs, by page and beginning.
pub(crate) const RUN: [(&str, &str); 22] = [
    // manual/commands.rs, and the first also cluster/quickstart.rs
    ("README.md", "make image"),
    ("docs/install.md", "kubectl label namespace"),
    ("docs/install.md", "kubectl -n kube-system"),
    ("docs/install.md", "helm uninstall"),
    ("docs/install.md", "kubectl get crd"),
    ("docs/routes.md", "cat > imagined.yaml"),
    ("docs/routes.md", "kubectl label node"),
    // cluster/
    ("docs/ingress.md", "kubectl patch deployment traefik"),
    ("docs/install.md", "kubectl -n ferrolb-system get"),
    ("docs/install.md", "helm upgrade"),
    ("docs/install.md", "kubectl create namespace"),
    ("docs/install.md", "kubectl ferrolb remove-routes"),
    ("docs/routes.md", "mkdir -p manifests"),
    ("docs/troubleshooting.md", "kubectl ferrolb status"),
    ("docs/services.md", "kubectl apply --filename - <<END    # a pool of"),
    ("docs/services.md", "kubectl apply --filename - <<END    # a pool for"),
    ("docs/services.md", "kubectl expose"),
    ("docs/services.md", "kubectl patch"),
    // release/test.sh
    ("docs/install.md", "openssl dgst"),
    ("docs/plain-hosts.md", "apt install"),
    ("docs/develop/releases.md", "make release REGISTRY"),
    ("docs/install.md", "skopeo copy"),
];

/// The text of a file of the repository.
pub(crate) fn read(path: &str) -> String {
    fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).with_file_name(path)).unwrap()
}

/// The pages whose commands are run: those in the README's group "Use", and some others.
pub(crate) fn pages_for_users() -> Vec<String> {
    let readme = read("README.md");
    let group = readme.lines().find(|line| line.starts_with("| Use |")).unwrap();
    let links = group.split("](").skip(1).filter_map(|link| link.split(['#', ')']).next());
    let others = ["docs/routes.md", "docs/calico.md", "docs/troubleshooting.md", "docs/values.md", "README.md"];
    let pages: Vec<String> = ["docs/install.md"].into_iter().chain(links).chain(others).map(str::to_owned).collect();
    assert!(pages.len() > 7, "{pages:?}");
    pages
}

/// The blocks of shell commands of a page.
pub(crate) fn blocks(page: &str) -> Vec<String> {
    let text = read(page);
    let all = text.split("```").skip(1).step_by(2).filter_map(|block| block.split_once('\n'));
    let shell = all.filter(|(language, _)| ["sh", "bash", "shell"].contains(language));
    shell.map(|(_, commands)| commands.trim_start().to_owned()).collect()
}

/// A block for a test to run; [`RUN`] must list it.
pub(crate) fn block(page: &str, beginning: &str) -> String {
    assert!(RUN.contains(&(page, beginning)), "add `{beginning}` of {page} to RUN");
    find_block(page, beginning)
}

/// The one block of a page that begins so.
pub(crate) fn find_block(page: &str, beginning: &str) -> String {
    let mut found = blocks(page);
    found.retain(|commands| commands.starts_with(beginning));
    assert_eq!(found.len(), 1, "blocks of {page} that begin with `{beginning}`");
    found.concat()
}
