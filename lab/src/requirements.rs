//! Requirements of the lab on the machine, each with one sentence and its remedy.
//!
//! Commands are looked up. What the kernel permits is tried in the namespaces of a lab, because the settings that forbid it have
//! many names.

use std::env;
use std::io::ErrorKind;
use std::process::Stdio;
use std::sync::LazyLock;

use nix::sys::socket::{AddressFamily, SockFlag, SockType, socket};

use crate::binaries::{self, search_path};
use crate::error::{Error, chain, system};
use crate::layout::Router;
use crate::missing::Missing;
use crate::options::Options;
use crate::variant::HostVariant;
use crate::{host_tools, namespaces};

/// The commands of every lab, and Debian's packages.
const COMMANDS: [(&str, &str); 6] = [
    ("ip", "iproute2"),
    ("nft", "nftables"),
    ("conntrack", "conntrack"),
    ("curl", "curl"),
    ("ping", "iputils-ping"),
    ("sysctl", "procps"),
];

/// Ubuntu 24.04's AppArmor permits a user namespace, and denies the capabilities in it.
const NAMESPACES: Trial = Trial {
    what: "the lab needs namespaces and mounts of its own",
    script: "mount --make-rprivate /; mount -t proc proc /proc; mount -t tmpfs lab /run",
    remedy: "run it with sudo, or allow user namespaces (sysctl kernel.apparmor_restrict_unprivileged_userns=0, \
             kernel.unprivileged_userns_clone=1, user.max_user_namespaces); a container must be privileged, \
             and the root of a chroot a mount point",
};
const NETWORK: Trial = Trial {
    what: "the lab needs packet sockets, bridges, veth and nftables",
    script: "\"$0\" try-packet-socket; ip link add br0 type bridge; ip link add type veth
             nft 'table bridge t; table ip t { chain c { type nat hook postrouting priority 0; masquerade; }; }'",
    remedy: "run `sudo modprobe --all af_packet bridge veth nf_tables nft_chain_nat nft_masq`",
};
/// Linux forbids this in user namespaces since commit 968cc2c96390.
const REWRITING: Trial = Trial {
    what: "keeping connections needs nftables to rewrite packets",
    script: "nft 'table ip t { chain c { ip saddr set 192.0.2.1; }; }'",
    remedy: "run it with sudo",
};
const USER_OF_FRR: Trial = Trial {
    what: "FRR needs to become the user frr",
    script: "setpriv --reuid frr --regid frr --init-groups true",
    remedy: "run it with sudo, or install the package uidmap and have a range in /etc/subuid and /etc/subgid",
};

/// An operation that a machine may refuse.
struct Trial {
    what: &'static str,
    /// `$0` is the binary `lab`.
    script: &'static str,
    remedy: &'static str,
}

/// Requirements of every lab that this machine does not meet; empty if a lab can run. Binaries of ferrolb are not asked for.
pub fn missing_requirements() -> Vec<Missing> {
    static REFUSED: LazyLock<Option<Missing>> = LazyLock::new(|| NAMESPACES.run().or_else(|| NETWORK.run()));

    let mut missing = Vec::from_iter(binaries::lab().err());
    for (command, package) in COMMANDS {
        missing.extend(missing_command(command, package));
    }
    if missing.is_empty() {
        missing.extend(REFUSED.clone());
    }
    missing
}

/// Requirements of a lab with these options that this machine does not meet.
pub fn missing_for(options: &Options) -> Vec<Missing> {
    let mut missing = missing_requirements();
    if missing.is_empty() {
        missing.extend(missing_routers(options.routers()));
        missing.extend(options.fabric.and_then(|_| missing_command("bird", "bird2")));
        missing.extend(options.hosts.iter().copied().filter_map(missing_for_host));
    }
    missing
}

/// Requirements of these routers that this machine does not meet; empty if they can run.
pub fn missing_routers(routers: &[Router]) -> Vec<Missing> {
    let mut missing = Vec::new();
    if routers.contains(&Router::Frr) {
        missing.extend(missing_command("/usr/lib/frr/bgpd", "frr").or_else(|| USER_OF_FRR.run()));
    }
    if routers.contains(&Router::Bird) {
        missing.extend(missing_command("bird", "bird2"));
    }
    missing
}

/// The reason why a lab's speakers can neither keep connections nor translate addresses statelessly.
pub fn missing_rewriting() -> Option<Missing> {
    missing_requirements().pop().or_else(|| REWRITING.run())
}

/// The first requirement of a kind of host that this machine does not meet. A firewall is downloaded if necessary.
pub fn missing_for_host(variant: HostVariant) -> Option<Missing> {
    let row = variant.row();
    let missing = row.needs.iter().find_map(|(command, package)| missing_command(command, package));
    if missing.is_some() || row.firewall.is_none() {
        return missing;
    }
    host_tools::folder("firewalls").err().map(Missing::Download)
}

/// The requirement of a command, or of a file with an absolute path, unless it is installed.
pub fn missing_command(command: &'static str, package: &'static str) -> Option<Missing> {
    // Joining an absolute path ignores the folder.
    let is_there = env::split_paths(&search_path()).any(|folder| folder.join(command).exists());
    (!is_there).then_some(Missing::Command { command, package })
}

/// The hidden verb `try-packet-socket`.
pub(crate) fn try_packet_socket() -> Result<u8, Error> {
    socket(AddressFamily::Packet, SockType::Raw, SockFlag::SOCK_CLOEXEC, None)
        .map_err(system("open a packet socket"))?;
    Ok(0)
}

// === impl Trial ===

impl Trial {
    /// Runs the script in namespaces that vanish with it. `None`: it works.
    fn run(&self) -> Option<Missing> {
        let cause = self.refusal().unwrap_or_else(|error| Some(chain(&error)))?;
        let cause = cause.lines().next().unwrap_or_default().to_owned();
        Some(Missing::Refused { what: self.what, cause, remedy: self.remedy })
    }

    /// The error output of the script, if that fails.
    fn refusal(&self) -> Result<Option<String>, Error> {
        let lab = binaries::lab()?;
        let (mut command, mut stream) = namespaces::maker(&lab)?;
        command.args(["sh", "-ec", self.script]).arg(lab).stdin(Stdio::null()).stderr(Stdio::piped());
        let process = command.spawn().map_err(system("start a trial"))?;
        drop(command);

        let admitted = namespaces::give_ids(process.id(), &mut stream);
        drop(stream);
        let output = process.wait_with_output().map_err(system("wait for a trial"))?;
        // A process that has ended before the handshake has printed why.
        if !matches!(&admitted, Err(Error::System { source, .. }) if source.kind() == ErrorKind::UnexpectedEof) {
            admitted?;
        }
        Ok((!output.status.success()).then(|| String::from_utf8_lossy(&output.stderr).into_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_requirement_is_one_sentence_with_its_remedy() {
        for missing in [
            Missing::Command { command: "nft", package: "nftables" },
            Missing::Refused { what: NAMESPACES.what, cause: "EPERM".to_owned(), remedy: NAMESPACES.remedy },
            Missing::ClusterCommand { command: "runc", package: "runc" },
            Missing::Root,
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
}
