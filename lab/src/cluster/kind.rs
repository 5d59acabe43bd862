//! A cluster on [kind](https://kind.sigs.k8s.io): its programs, its configuration, and the containers that are its machines.
//!
//! A Docker engine runs in the lab's switch, and its network is the lab's bridge. Each container has the name, the addresses and
//! the port of a host of the [`Layout`], so client, routers and faults are those of any other lab.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use serde::{Deserialize, Serialize};
use serde_json::json;

use super::configuration::SHADOWED;
use super::tools::successful;
use super::{ProxyMode, disk, folder};
use crate::apiserver::{CA_FILE, CA_KEY_FILE};
use crate::binaries::search_path;
use crate::error::{Error, system};
use crate::lab::Lab;
use crate::layout::{Family, Host, HostKind, Layout, SWITCH};

/// Folder of the scripts that get and run kind.
pub(crate) const SCRIPTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/kind");
/// kind's default name of a cluster, and that of its Docker network. Each lab has an engine of its own.
pub(crate) const NAME: &str = "kind";
/// Name of the engine among the lab's processes.
pub(crate) const ENGINE: &str = "dockerd";

/// What runs in the containers of a cluster on kind when it is up.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum KindMode {
    /// Kubernetes with the network plugin of the node image; all nodes are ready.
    Cluster,
    /// Kubernetes without a network plugin; no node is ready.
    NoNetworkPlugin,
    /// Only systemd and containerd; kubeadm is installed and has not run.
    Bare,
}

/// Settings of a cluster on kind.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Kind {
    pub(crate) mode: KindMode,
    /// The folder with kind, Docker and the node image.
    pub(crate) programs: PathBuf,
}

// === impl KindMode ===

impl KindMode {
    /// Whether the node image's network plugin makes the routes between pods. Otherwise speakers have to.
    pub(crate) fn has_network_plugin(self) -> bool {
        self == Self::Cluster
    }
}

// === impl Kind ===

impl Kind {
    /// Gets the programs and the node image, with progress on standard error where this user has not done so before.
    pub(crate) fn get(mode: KindMode) -> Result<Self, Error> {
        let script = format!("{SCRIPTS}/get.sh");
        let output = Command::new(&script).stdin(Stdio::null()).stderr(Stdio::inherit()).output();
        let output = output.map_err(system(format!("run {script}")))?;
        if !output.status.success() {
            return Err(Error::Refused { reason: format!("{script} ended with {}", output.status) });
        }

        let programs = String::from_utf8_lossy(&output.stdout).trim().into();
        Ok(Self { mode, programs })
    }

    /// Writes kind's configuration and the files that the containers mount.
    pub(crate) fn write_files(&self, layout: &Layout, proxy: ProxyMode) -> Result<(), Error> {
        let folder = files();
        for (setting, value) in SHADOWED {
            write(&folder.join("settings").join(setting), value)?;
        }
        for host in containers(layout) {
            let file = folder.join(format!("{}.flags", container(host)));
            write(&file, &flags(host, layout).join("\n"))?;
        }

        let mut nodes = vec![json!({ "role": "control-plane" })];
        for _ in layout.nodes() {
            nodes.push(json!({ "role": "worker" }));
        }
        let configuration = json!({
            "apiVersion": "kind.x-k8s.io/v1alpha4",
            "kind": "Cluster",
            "nodes": nodes,
            "networking": {
                "ipFamily": layout.family(),
                "kubeProxyMode": proxy,
                "disableDefaultCNI": self.mode == KindMode::NoNetworkPlugin,
            },
            // A built node image has no CoreDNS, and no test resolves names.
            "kubeadmConfigPatches": ["{kind: InitConfiguration, skipPhases: [preflight, addon/coredns]}"],
        });
        write(&configuration_file(), &configuration.to_string())?;

        std::os::unix::fs::symlink(&self.programs, folder.join("programs")).map_err(system("link kind's programs"))
    }
}

/// The command line prefix of `docker`, `kind` and the scripts. They get none of the caller's variables: those could name the
/// machine's own engine, and kind would hand proxy settings to the nodes.
pub(crate) fn environment() -> Vec<String> {
    let folder = files().display().to_string();
    vec![
        "env".to_owned(),
        "--ignore-environment".to_owned(),
        format!("PATH={SCRIPTS}:{folder}/programs:{}", search_path()),
        format!("HOME={folder}"),
        format!("TMPDIR={folder}"),
        format!("DOCKER_CONFIG={folder}"),
        format!("DOCKER_HOST=unix://{folder}/docker.sock"),
    ]
}

/// The command line prefix of Docker's client.
pub(crate) fn docker() -> Vec<String> {
    let mut line = environment();
    line.push("docker".to_owned());
    line
}

/// Exports the logs of the cluster on kind in the lab called `lab` to `target/kind/logs/NAME`, and returns that folder.
///
/// # Errors
/// [`Error::NotUp`] when there is no such lab, and [`Error::Command`] when the folder cannot be written.
pub fn export_logs(lab: &str, name: &str) -> Result<String, Error> {
    let environment = environment();
    let mut line: Vec<&str> = environment.iter().map(String::as_str).collect();
    line.extend(["logs.sh", name]);

    let output = Lab::attach(lab)?.exec(SWITCH, &line)?;
    Ok(successful("logs.sh", &[name], &output)?.trim().to_owned())
}

/// Folder of the engine's data and of kind's files.
pub(crate) fn files() -> PathBuf {
    disk().join("kind")
}

/// Path of kind's configuration.
pub(crate) fn configuration_file() -> PathBuf {
    files().join("cluster.json")
}

/// Whether a host is a container on kind: the control plane or a node.
pub(crate) fn is_container(host: &Host) -> bool {
    matches!(host.kind, HostKind::Control | HostKind::Node)
}

/// The hosts that are containers on kind.
pub(crate) fn containers(layout: &Layout) -> impl Iterator<Item = &Host> {
    layout.hosts().iter().filter(|host| is_container(host))
}

/// The name that kind gives to the container of a host (`pkg/cluster/internal/providers/common/namer.go` of kind 0.33).
pub(crate) fn container(host: &Host) -> String {
    match host.name.strip_prefix("node-") {
        None => format!("{NAME}-control-plane"),
        Some("1") => format!("{NAME}-worker"),
        Some(number) => format!("{NAME}-worker{number}"),
    }
}

/// Flags of `docker run` that make a container the host. They come after kind's own, and win over them.
fn flags(host: &Host, layout: &Layout) -> Vec<String> {
    let mut flags = vec![
        format!("--hostname={}", host.name),
        format!("--mac-address={}", host.mac),
        // A machine that has crashed stays down.
        "--restart=no".to_owned(),
        // kind relies on inheriting this from the engine's network namespace.
        "--sysctl=net.ipv4.ip_forward=1".to_owned(),
        "--entrypoint=/lab/guard".to_owned(),
        format!("--volume={SCRIPTS}/guard:/lab/guard:ro"),
        format!("--volume={}/settings:/lab/settings:ro", files().display()),
    ];
    for address in &host.addresses {
        let flag = if address.is_ipv4() { "--ip" } else { "--ip6" };
        flags.push(format!("{flag}={address}"));
    }

    // Nodes reach the API server by this name, and the lab has no name server.
    if let Some(control) = layout.host("control") {
        flags.push(format!("--add-host={}:{}", container(control), control.address()));
    }

    // kubeadm uses a certificate authority that it finds, so the lab's kubeconfig is valid from the start.
    if host.kind == HostKind::Control {
        for file in [CA_FILE, CA_KEY_FILE] {
            flags.push(format!("--volume={}:/etc/kubernetes/pki/{file}:ro", folder().join(file).display()));
        }
    }
    flags
}

/// Flags of `docker network create` for the lab's LAN. Docker needs a gateway that is an address of the bridge.
pub(crate) fn network_flags(layout: &Layout) -> Vec<String> {
    let mut flags = Vec::new();
    for (lan, switch) in layout.lans().into_iter().zip(layout.api_addresses()) {
        flags.push(format!("--subnet={lan}"));
        flags.push(format!("--gateway={switch}"));
    }
    if layout.family() != Family::Ipv4 {
        flags.push("--ipv6".to_owned());
    }
    flags
}

fn write(path: &Path, text: &str) -> Result<(), Error> {
    let parent = path.parent().unwrap_or(path);
    fs::create_dir_all(parent).map_err(system(format!("make {}", parent.display())))?;
    fs::write(path, text).map_err(system(format!("write {}", path.display())))
}
