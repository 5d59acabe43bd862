//! A real Kubernetes cluster in namespaces: the lab's network with kubelet, containerd and kube-proxy on every node, and a
//! whole control plane beside them.
//!
//! ```text
//!   switch   10.10.0.3   kubectl, helm
//!   control  10.10.0.2   etcd, kube-apiserver, kube-controller-manager, kube-scheduler; also a
//!                        tainted Node like the others, as on kubeadm -> pods 10.244.0.0/24
//!   node-1   10.10.0.11  a machine: pid, mount and uts namespace of its own, with
//!                        containerd, kubelet, kube-proxy -> pods 10.244.1.0/24
//!   client   10.10.0.100
//! ```
//!
//! The faults of hosts and cables are those of the lab: a node that crashes loses its link, then its first process,
//! and the kernel ends all others. Data that a disk would keep (containerd's and kubelet's folders) is there when it
//! comes back; its kernel is fresh.
//!
//! With [`Options::kind`], `control` and the nodes are kind's containers instead.
//!
//! It leaves nothing behind: processes, mounts and files are in the lab's namespaces and end with them. Control groups
//! are the one thing that is outside; a child process removes them when `lab cluster up` has ended, in whatever way.

mod arguments;
mod cgroups;
mod configuration;
mod files;
pub(crate) mod flannel;
mod handle;
mod image_store;
mod images;
mod ingress;
pub(crate) mod kind;
mod kube_router;
mod leader;
mod machine;
mod metallb;
mod nodes;
mod proxies;
mod query;
mod requirements;
mod spare;
mod tools;

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

pub(crate) use self::arguments::{Line, control_plane, machine_command};
pub(crate) use self::cgroups::{
    add_node as add_node_cgroup, make as make_cgroups, remove_after_stdin, sweep, unique_name,
};
pub(crate) use self::files::{node_object, write as write_files, write_machine};
pub(crate) use self::handle::MAX_NODES;
pub use self::handle::{CHART, Cluster, NAMESPACE, Options, web};
pub(crate) use self::images::write as write_images;
pub use self::kind::{KindMode, export_logs};
pub(crate) use self::machine::{Machine, be_first_process, hold};
pub use self::metallb::METALLB_NAMESPACE;
pub(crate) use self::nodes::is_ready;
pub use self::requirements::missing_requirements;
pub use self::spare::SpareNode;
pub(crate) use self::tools::{helm, kubectl, successful};
use crate::binaries::Binaries;
use crate::namespaces::LAB_FOLDER;

/// Mode of kube-proxy.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum ProxyMode {
    /// Rules of iptables.
    #[default]
    Iptables,
    /// Rules of nftables.
    Nftables,
}

/// MetalLB's implementation of BGP.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum MetalLbMode {
    /// BGP in the speaker, without BFD.
    Native,
    /// The default of its chart: FRR, in the pods of FRR-K8s.
    FrrK8s,
}

/// Settings by which the supervisor turns a lab into a cluster.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Setup {
    /// The folder with the programs of Kubernetes.
    pub(crate) programs: PathBuf,
    /// The minor version of those programs, such as 34.
    pub(crate) minor_version: u32,
    /// The program `helm`.
    pub(crate) helm: PathBuf,
    /// Mode of kube-proxy.
    pub(crate) proxy: ProxyMode,
    /// The parent control group of all pods.
    pub(crate) cgroup: String,
    /// An archive with the image `ferrolb`; `None`: the image is built from `binaries`.
    pub(crate) image: Option<PathBuf>,
    /// The programs that go into the image.
    pub(crate) binaries: Binaries,
    /// The folder with MetalLB's programs, if the nodes also get its images.
    pub(crate) metallb: Option<PathBuf>,
    /// The archive with the image of FRR-K8s, if the nodes get it.
    pub(crate) frr_k8s: Option<PathBuf>,
    /// The folder with Flannel's programs, if it is the pod network.
    pub(crate) flannel: Option<PathBuf>,
    /// Settings of kind, if its containers are the machines.
    pub(crate) kind: Option<kind::Kind>,
}

/// Folder of everything that a cluster writes.
pub(crate) fn disk() -> PathBuf {
    PathBuf::from(LAB_FOLDER).join("cluster")
}

/// Folder of certificates, kubeconfigs and etcd's data.
pub(crate) fn folder() -> PathBuf {
    disk().join("kubernetes")
}

/// Folder of the image archives that every node imports.
pub(crate) fn image_folder() -> PathBuf {
    disk().join("images")
}

/// Folder that stands for the disk of a node.
pub(crate) fn machine_folder(node: &str) -> PathBuf {
    disk().join("machines").join(node)
}

impl std::fmt::Display for ProxyMode {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Iptables => "iptables",
            Self::Nftables => "nftables",
        })
    }
}
