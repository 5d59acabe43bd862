//! Requirements of the lab on the machine, each with one sentence and its remedy.
//!
//! Commands are looked up; namespaces and packet sockets are tried in a child process, because the settings that
//! forbid them have many names.

use std::env;
use std::path::Path;
use std::process::Command;

use nix::sched::{CloneFlags, unshare};
use nix::sys::socket::{AddressFamily, SockFlag, SockType, socket};
use nix::unistd::geteuid;

use crate::binaries;
use crate::layout::Router;
use crate::missing::Missing;

/// Exit codes of the hidden verb `try-namespaces`.
const NAMESPACES_REFUSED: u8 = 3;
const PACKET_SOCKET_REFUSED: u8 = 4;
/// Folders of administrators' commands, which an ordinary user's PATH often lacks.
const ADMINISTRATORS_PATH: [&str; 3] = ["/usr/local/sbin", "/usr/sbin", "/sbin"];

/// Requirements of a lab that this machine does not meet; empty if a lab can run. Binaries of ferrolb are not asked for.
pub fn missing_requirements() -> Vec<Missing> {
    let mut missing = Vec::new();
    let path = search_path();
    for (command, package) in [("ip", "iproute2"), ("nft", "nftables"), ("conntrack", "conntrack")] {
        if !env::split_paths(&path).any(|folder| folder.join(command).is_file()) {
            missing.push(Missing::Command { command, package });
        }
    }
    match binaries::lab() {
        Ok(lab) => missing.extend(refused_namespaces(&lab)),
        Err(error) => missing.push(error),
    }
    missing
}

/// Requirements of these routers that this machine does not meet; empty if they can run.
pub fn missing_routers(routers: &[Router]) -> Vec<Missing> {
    let path = search_path();
    let needs = |router: &Router| match router {
        Router::Frr => ("/usr/lib/frr/bgpd", "frr"),
        Router::Bird => ("bird", "bird2"),
    };
    // Joining an absolute path ignores the folder.
    let is_there = |command: &str| env::split_paths(&path).any(|folder| folder.join(command).is_file());
    let lacking = routers.iter().map(needs).filter(|(command, _)| !is_there(command));
    lacking.map(|(command, package)| Missing::RouterCommand { command, package }).collect()
}

/// The PATH of everything in the lab: the caller's, where `ip` and `nft` are, and where `lab` and `ferrolb` are.
pub(crate) fn search_path() -> String {
    let own = env::var("PATH").unwrap_or_default();
    let mut folders: Vec<&str> = own.split(':').filter(|folder| !folder.is_empty()).collect();
    let lab = binaries::lab().ok();
    let built = lab.as_deref().and_then(Path::parent).and_then(Path::to_str);
    for folder in ADMINISTRATORS_PATH.into_iter().chain(built) {
        if !folders.contains(&folder) {
            folders.push(folder);
        }
    }
    folders.join(":")
}

/// Whether a lab of this user needs a user namespace of its own.
pub(crate) fn needs_user_namespace() -> bool {
    !geteuid().is_root()
}

fn refused_namespaces(lab: &Path) -> Option<Missing> {
    let status = Command::new(lab).arg("try-namespaces").status();
    match status.ok().and_then(|status| status.code()) {
        Some(0) => None,
        Some(code) if code == i32::from(PACKET_SOCKET_REFUSED) => Some(Missing::PacketSockets),
        Some(_) | None => Some(Missing::Namespaces),
    }
}

/// The hidden verb `try-namespaces`: makes the namespaces of a lab, tries a packet socket in them, and says by its
/// exit code what was refused. They vanish with the process.
pub(crate) fn try_namespaces() -> u8 {
    let mut flags = CloneFlags::CLONE_NEWNS | CloneFlags::CLONE_NEWPID | CloneFlags::CLONE_NEWNET;
    if needs_user_namespace() {
        flags |= CloneFlags::CLONE_NEWUSER;
    }
    if unshare(flags).is_err() {
        return NAMESPACES_REFUSED;
    }
    match socket(AddressFamily::Packet, SockType::Raw, SockFlag::SOCK_CLOEXEC, None) {
        Ok(_socket) => 0,
        Err(_refused) => PACKET_SOCKET_REFUSED,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_requirement_is_one_sentence_with_its_remedy() {
        for missing in [
            Missing::Command { command: "nft", package: "nftables" },
            Missing::Namespaces,
            Missing::PacketSockets,
            Missing::ClusterCommand { command: "runc", package: "runc" },
            Missing::Root,
            Missing::RouterCommand { command: "bird", package: "bird2" },
            Missing::Cluster,
            Missing::Kubernetes,
            Missing::Lab { beside: "/target/debug".into() },
            Missing::Daemon { path: "/target/debug/ferrolb".into(), package: "ferrolb-cli" },
        ] {
            let text = missing.to_string();
            assert!(text.contains(": run "), "{text}");
            assert!(!text.contains('\n'), "{text}");
        }
    }

    #[test]
    fn administrators_commands_are_found_without_an_administrators_path() {
        let path = search_path();
        for folder in ADMINISTRATORS_PATH {
            assert_eq!(path.split(':').filter(|entry| *entry == folder).count(), 1, "{path}");
        }
    }
}
