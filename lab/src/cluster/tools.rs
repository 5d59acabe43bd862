//! kubectl and helm, as they run in the switch of a cluster. What they cache is in the lab, not in the caller's home.

use std::env;
use std::process::Output;

use crate::error::Error;
use crate::namespaces::{HELM, KUBECONFIG, KUBECTL, LAB_FOLDER};

/// The command line prefix of kubectl, with `kubectl ferrolb` on its path.
pub(crate) fn kubectl() -> Vec<String> {
    command(&[], KUBECTL)
}

/// The command line prefix of helm.
pub(crate) fn helm() -> Vec<String> {
    command(&["CACHE", "CONFIG", "DATA"].map(|kind| format!("HELM_{kind}_HOME={LAB_FOLDER}/helm-{kind}")), HELM)
}

fn command(environment: &[String], program: &str) -> Vec<String> {
    let path = env::var("PATH").unwrap_or_default();
    let begin = [
        "env".to_owned(),
        format!("PATH={LAB_FOLDER}:{path}"),
        format!("KUBECONFIG={KUBECONFIG}"),
        format!("KUBECACHEDIR={LAB_FOLDER}/kubectl-cache"),
    ];
    begin.into_iter().chain(environment.iter().cloned()).chain([program.to_owned()]).collect()
}

/// The standard output of a program that has to succeed.
pub(crate) fn successful(program: &str, arguments: &[&str], output: &Output) -> Result<String, Error> {
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    let message = String::from_utf8_lossy(&output.stderr).trim().to_owned();
    Err(Error::Command { command: format!("{program} {}", arguments.join(" ")), message })
}
