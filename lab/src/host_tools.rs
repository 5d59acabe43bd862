//! Tools that real hosts have: three versions of nft, firewalld, ufw and udev. Crates that do not depend on the lab include this file.

use std::process::Command;

/// The folder of the scripts.
pub const SCRIPTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../lab/hosts");

/// The folder of the tools `nft`, `firewalls` or `udev`, which the first call downloads.
///
/// # Errors
/// The reason why this machine cannot get them.
pub fn folder(tools: &str) -> Result<String, String> {
    let script = format!("{SCRIPTS}/get.sh");
    let output = Command::new(&script).arg(tools).output().map_err(|error| format!("{script}: {error}"))?;
    if !output.status.success() {
        let error = String::from_utf8_lossy(&output.stderr);
        return Err(format!("`lab/hosts/get.sh {tools}` fails: {}", error.lines().last().unwrap_or_default()));
    }
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
