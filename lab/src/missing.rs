//! Requirements that a machine does not meet, as sentences for the terminal.

use std::path::PathBuf;

/// Requirement that the machine does not meet.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Missing {
    /// A command is not installed.
    #[error("the lab needs `{command}` (Debian package {package}): run `sudo lab/setup.sh bgp hosts`")]
    Command {
        /// The command.
        command: &'static str,
        /// Debian's package.
        package: &'static str,
    },
    /// An operation was tried and has failed.
    #[error("{what}, which this machine refuses ({cause}): {remedy}")]
    Refused {
        /// The operation, and what needs it.
        what: &'static str,
        /// The error.
        cause: String,
        /// The remedy.
        remedy: &'static str,
    },
    /// A package cannot be downloaded, for this reason.
    #[error("{0}")]
    Download(String),
    /// A command or network plugin of a cluster's nodes is not installed.
    #[error("a cluster needs `{command}` (Debian package {package}): run `lab/setup.sh cluster`")]
    ClusterCommand {
        /// The command.
        command: &'static str,
        /// Debian's package.
        package: &'static str,
    },
    /// Bridged packets do not pass netfilter.
    #[error("a cluster needs the kernel module br_netfilter: run `modprobe br_netfilter` as root")]
    BridgeNetfilter,
    /// A cluster runs containers, which an ordinary user cannot here.
    #[error("a cluster needs root: run it with sudo")]
    Root,
    /// The programs of an API server are not available.
    #[error(
        "a lab on an API server needs etcd, kube-apiserver and kubectl: run `make kubernetes`, which needs Go 1.27, \
         or set KUBEBUILDER_ASSETS"
    )]
    Kubernetes,
    /// The programs of a cluster are not available.
    #[error("a cluster needs Kubernetes' programs and Helm: run `make kubernetes`, which needs Go 1.27")]
    Cluster,
    /// The `lab` binary is not where the library looks for it.
    #[error("the binary `lab` is not beside {}: run `cargo build -p ferrolb-lab`", .beside.display())]
    Lab {
        /// The executable beside which it should be.
        beside: PathBuf,
    },
    /// A binary of ferrolb is not beside `lab`.
    #[error("{} is not there: run `cargo build -p {package}`, or start the lab with `--no-daemons`", .path.display())]
    Daemon {
        /// The expected path of the binary.
        path: PathBuf,
        /// The package that builds it.
        package: &'static str,
    },
}
