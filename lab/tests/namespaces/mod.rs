//! The requirement of tests that make network namespaces without a lab. The protocol crates include this file.

use std::process::Command;

/// Tries what these tests do, in namespaces that vanish at once. If that fails, the running test is skipped.
pub(crate) fn are_permitted() -> bool {
    let script = "mount -t tmpfs trial /run; ip netns add trial; ip -netns trial link add type veth";
    let cause = match Command::new("unshare").args(["--mount", "--net", "sh", "-ec", script]).output() {
        Ok(output) if output.status.success() => return true,
        Ok(output) => String::from_utf8_lossy(&output.stderr).trim().to_owned(),
        Err(error) => format!("unshare: {error}"),
    };
    crate::skip::skip(format!(
        "the test makes network namespaces, which this machine refuses ({cause}): run it with sudo"
    ));
    false
}
