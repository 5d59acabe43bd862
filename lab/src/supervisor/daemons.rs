//! Which processes a lab runs where, and with which flags.

use std::fs;
use std::io;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use ferrolb_api::DEFAULT_NAMESPACE;

use super::processes::{SPEAKER, Spec};
use crate::binaries::Binaries;
use crate::layout::{BACKEND_PORT, Family, Host, HostKind, Layout};
use crate::namespaces::{LAB_FOLDER, SOURCE_FOLDER};

/// The controller's process.
pub(super) const CONTROLLER: &str = "controller";
/// Port of the speakers' gossip.
const GOSSIP_PORT: u16 = 7946;
/// Many daemons of one lab share a machine: no metrics, no health probes.
const NO_PORTS: &[&str] = &["--port", "0", "--health-probe-port", "0"];
/// The gossip key of every lab: base64 of the bytes 0 to 31. Only the lab's own nodes reach its network.
const GOSSIP_KEY: &str = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=";

/// Number of nodes above which the speakers have a lower priority. Otherwise they would starve the controller, and the one process that does
/// the work of all their kube-proxies.
const MANY_NODES: usize = 16;

/// Source of objects for the daemons.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Origin {
    /// A directory of manifests.
    Directory,
    /// An API server; each kind of daemon has a kubeconfig of its own.
    Kube {
        /// The controller's kubeconfig.
        controller: PathBuf,
        /// The speakers' kubeconfig.
        speaker: PathBuf,
    },
}

/// The admin socket of a node's speaker.
pub(super) fn admin_socket(node: &str) -> PathBuf {
    Path::new(LAB_FOLDER).join(format!("{node}.sock"))
}

/// The name of a node's speaker process.
pub(super) fn speaker_name(node: &str) -> String {
    format!("{SPEAKER}{node}")
}

/// Writes the gossip key. Each node has a symbolic link to it; replacing the link with a file gives that node another key.
pub(super) fn write_gossip_key(layout: &Layout) -> io::Result<()> {
    let file = Path::new(LAB_FOLDER).join("gossip.key");
    fs::write(&file, GOSSIP_KEY)?;
    layout.nodes().try_for_each(|node| symlink(&file, key_file(&node.name)))
}

/// The file from which a node's speaker reads the gossip key.
fn key_file(node: &str) -> PathBuf {
    Path::new(LAB_FOLDER).join(format!("{node}.key"))
}

/// A backend on every node, started by the binary `lab` itself.
pub(super) fn backends(lab: &Path, layout: &Layout) -> Vec<Spec> {
    // A socket on IPv6's unspecified address accepts IPv4 connections too.
    let listen = match layout.family() {
        Family::Ipv4 => format!("0.0.0.0:{BACKEND_PORT}"),
        Family::Ipv6 | Family::Dual => format!("[::]:{BACKEND_PORT}"),
    };
    let backend = |node: &Host| Spec {
        name: format!("backend-{}", node.name),
        place: layout.pod_of(&node.name).unwrap_or_else(|| node.name.clone()),
        command: words(lab, &["backend", "--listen", &listen, "--answer", &node.name]),
    };
    layout.nodes().map(backend).collect()
}

/// Specifications of the controller and of a speaker on every node, which read their objects from `origin`. The speakers also
/// get the gossip `profile`, if any, and the flags in `more`.
pub(super) fn daemons(
    lab: &Path,
    binaries: &Binaries,
    layout: &Layout,
    origin: &Origin,
    profile: Option<&str>,
    more: &[String],
) -> Vec<Spec> {
    let (for_controller, for_speaker) = origin.arguments();
    let control = layout.hosts().iter().find(|host| host.kind == HostKind::Control);
    let controller = control.map(|host| Spec {
        name: CONTROLLER.to_owned(),
        place: host.name.clone(),
        command: in_image(lab, &binaries.controller, &[&refs(&for_controller), NO_PORTS].concat()),
    });
    let nice = if layout.nodes().count() > MANY_NODES { words(Path::new("nice"), &["-n15"]) } else { Vec::new() };
    let speaker = |node: &Host| {
        let (key_file, socket, gossip_port) = (key_file(&node.name), admin_socket(&node.name), GOSSIP_PORT.to_string());
        let (key_file, socket) = (key_file.to_string_lossy(), socket.to_string_lossy());
        let own: &[&str] = &[
            "--node-name",
            node.node_name(),
            "--ml-bindport",
            &gossip_port,
            "--gossip-key-file",
            &key_file,
            "--cluster-id",
            "lab",
            "--admin-socket",
            &socket,
        ];
        let profile: Vec<&str> = profile.map(|name| ["--gossip-profile", name]).into_iter().flatten().collect();
        let more: Vec<String> = more.iter().map(|flag| flag.replace("{node}", &node.name)).collect();
        let arguments = [&refs(&for_speaker), own, NO_PORTS, &profile, &refs(&more)].concat();
        Spec {
            name: speaker_name(&node.name),
            place: node.name.clone(),
            command: [nice.clone(), in_image(lab, &binaries.speaker, &arguments)].concat(),
        }
    };
    controller.into_iter().chain(layout.nodes().map(speaker)).collect()
}

// === impl Origin ===

impl Origin {
    /// The flags that select this source, for the controller and for a speaker.
    fn arguments(&self) -> (Vec<String>, Vec<String>) {
        let owned = |words: &[&str]| words.iter().map(|&word| word.to_owned()).collect::<Vec<String>>();
        match self {
            Self::Directory => {
                let source = owned(&["--source", &format!("dir={SOURCE_FOLDER}")]);
                (source.clone(), source)
            }
            Self::Kube { controller, speaker } => {
                let from = |kubeconfig: &Path| {
                    let kubeconfig = kubeconfig.to_string_lossy();
                    owned(&["--source", "kube", "--kubeconfig", &kubeconfig, "--namespace", DEFAULT_NAMESPACE])
                };
                // No webhook is called here. With a pod name, a restarted controller resumes its Lease at once.
                let alone = owned(&["--webhook-mode", "disabled", "--pod-name", "controller-0"]);
                ([from(controller), alone].concat(), from(speaker))
            }
        }
    }
}

/// The command line of a daemon that sees only the files of the image.
fn in_image(lab: &Path, program: &Path, arguments: &[&str]) -> Vec<String> {
    [words(lab, &["in-image", "--"]), words(program, arguments)].concat()
}

fn refs(words: &[String]) -> Vec<&str> {
    words.iter().map(String::as_str).collect()
}

fn words(program: &Path, arguments: &[&str]) -> Vec<String> {
    let program = program.to_string_lossy().into_owned();
    std::iter::once(program).chain(arguments.iter().map(|&argument| argument.to_owned())).collect()
}
