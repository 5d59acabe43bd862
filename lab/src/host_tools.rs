//! Tools that real hosts have: three versions of nft, firewalld and ufw. Crates that do not depend on the lab include this file.

use std::process::Command;

/// The folder of the scripts.
pub const SCRIPTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../lab/hosts");
/// The exit code of `get.sh` on a machine that is no Debian.
const UNAVAILABLE: i32 = 3;

/// The folder of the tools; `None`: this machine cannot get them, and the test is skipped.
///
/// # Errors
/// A download fails.
pub fn folder() -> std::io::Result<Option<String>> {
    let output = Command::new(format!("{SCRIPTS}/get.sh")).output()?;
    let error = String::from_utf8_lossy(&output.stderr);
    match output.status.code() {
        Some(0) => Ok(Some(String::from_utf8_lossy(&output.stdout).trim().to_owned())),
        Some(UNAVAILABLE) => {
            crate::skip::skip(error.trim());
            Ok(None)
        }
        _ => Err(std::io::Error::other(error)),
    }
}
