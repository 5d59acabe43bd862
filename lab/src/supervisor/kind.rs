//! The machines of a cluster on kind: started by kind in an engine of the lab's own, then connected as hosts of the lab.

use std::fs;
use std::time::Duration;

use tokio::process::Command;

use super::cluster::{CONTROL, nodes_are_ready};
use super::processes::Spec;
use super::{Supervisor, command, topology};
use crate::cluster::kind::{self, ENGINE, Kind, NAME, SCRIPTS};
use crate::cluster::{self, KindMode};
use crate::error::{Error, chain, system};
use crate::layout::{BRIDGE, Host, HostKind, INTERFACE, SWITCH};
use crate::namespaces::UNPRIVILEGED_CLIENT;

/// Timeout of a command of kind or Docker; only a hang reaches it.
const DEADLINE: Duration = Duration::from_mins(15);
/// Name of the node image in the lab's engine.
const NODE_IMAGE: &str = "ferrolb-node:lab";
/// Flags with which kind 0.33 runs a node (`pkg/cluster/internal/providers/docker/provision.go`). Its command line cannot stop
/// before kubeadm.
const BARE_NODE: [&str; 11] = [
    "--detach",
    "--tty",
    "--privileged",
    "--security-opt=seccomp=unconfined",
    "--security-opt=apparmor=unconfined",
    "--tmpfs=/tmp",
    "--tmpfs=/run",
    "--volume=/var",
    "--cgroupns=private",
    "--sysctl=net.ipv6.conf.all.disable_ipv6=0",
    "--sysctl=net.ipv6.conf.all.forwarding=1",
];

// === impl Supervisor ===

impl Supervisor {
    /// Starts the engine and the cluster. A failure exports the logs.
    pub(super) async fn start_kind(&self, kubernetes: &cluster::Setup, kind: &Kind) -> Result<(), Error> {
        let Err(error) = self.create_kind_cluster(kubernetes, kind).await else { return Ok(()) };

        let logs = run(&["logs.sh", "start"]).await.unwrap_or_else(|error| format!("no folder: {}", chain(&error)));
        Err(Error::Refused { reason: format!("{}\nThe logs are in {}", chain(&error), logs.trim()) })
    }

    async fn create_kind_cluster(&self, kubernetes: &cluster::Setup, kind: &Kind) -> Result<(), Error> {
        kind.write_files(&self.layout, kubernetes.proxy)?;
        fs::write(UNPRIVILEGED_CLIENT, "").map_err(system(format!("write {UNPRIVILEGED_CLIENT}")))?;

        self.events.progress("starting Docker and loading the node image").await;
        self.start_engine(kubernetes, kind).await?;

        if kind.mode == KindMode::Bare {
            self.events.progress("starting bare nodes").await;
            self.run_bare_nodes().await?;
        } else {
            self.events.progress("kind creates the cluster").await;
            let configuration = kind::configuration_file().display().to_string();
            run(&["kind", "create", "cluster", "--retain", "--image", NODE_IMAGE, "--config", &configuration]).await?;
        }
        for host in kind::containers(&self.layout) {
            self.connect_container(host).await?;
        }

        self.events.progress("loading the images into the nodes").await;
        load_images(kubernetes).await?;

        if kind.mode == KindMode::Cluster {
            // Faults are for the nodes, and tests count one speaker for each of them.
            let taint = ["kubectl", "taint", "node", CONTROL, "ferrolb-lab=control-plane:NoSchedule"];
            run(&[&["docker", "exec", &format!("{NAME}-control-plane")], &taint[..]].concat()).await?;

            let (_, client) = self.api()?;
            self.until("all nodes are ready", || nodes_are_ready(&client)).await?;
            self.events.progress("all nodes are ready").await;
        }
        Ok(())
    }

    /// Starts Docker in the switch, with the node image and with the lab's bridge as its network.
    async fn start_engine(&self, kubernetes: &cluster::Setup, kind: &Kind) -> Result<(), Error> {
        let mut command = kind::environment();
        command.extend(["unshare", "--mount", &format!("{SCRIPTS}/engine.sh")].map(str::to_owned));
        command.extend([kind::files().display().to_string(), kubernetes.cgroup.clone()]);
        self.processes.start(Spec { name: ENGINE.to_owned(), place: SWITCH.to_owned(), command }).await?;
        self.until("Docker answers", engine_answers).await?;

        // The last word is the image's name, or its ID where it has no name.
        let archive = kind.programs.join("node.tar").display().to_string();
        let loaded = run(&["docker", "load", "--quiet", "--input", &archive]).await?;
        let image = loaded.split_whitespace().last().unwrap_or_default();
        run(&["docker", "tag", image, NODE_IMAGE]).await?;

        let bridge = format!("--opt=com.docker.network.bridge.name={BRIDGE}");
        let flags = kind::network_flags(&self.layout);
        let mut create = vec!["docker", "network", "create", NAME, &bridge];
        create.extend(flags.iter().map(String::as_str));
        run(&create).await.map(drop)
    }

    /// Runs the containers as kind would, with its labels, and waits until their containerd answers.
    async fn run_bare_nodes(&self) -> Result<(), Error> {
        for host in kind::containers(&self.layout) {
            let container = kind::container(host);
            let role = if host.kind == HostKind::Control { "control-plane" } else { "worker" };
            let role = format!("--label=io.x-k8s.kind.role={role}");
            let cluster = format!("--label=io.x-k8s.kind.cluster={NAME}");

            let mut line = vec!["docker", "run", "--name", &container, "--net", NAME, &role, &cluster];
            line.extend(BARE_NODE);
            line.push(NODE_IMAGE);
            run(&line).await?;
        }

        for host in kind::containers(&self.layout) {
            self.until(&format!("{} has booted", host.name), || has_booted(host)).await?;
        }
        Ok(())
    }

    /// Starts the container of a machine that has crashed. Its network namespace is new, as the kernel is after a boot.
    pub(super) async fn boot_container(&self, host: &Host) -> Result<(), Error> {
        let container = kind::container(host);
        // Docker may not have noticed the crash yet, and would start nothing.
        run(&["docker", "wait", &container]).await?;
        run(&["ip", "netns", "delete", &host.name]).await?;

        run(&["docker", "start", &container]).await?;
        self.connect_container(host).await
    }

    /// Gives the host's name to the network namespace of its running container and to its port at the switch, and watches the
    /// container as the host's machine.
    async fn connect_container(&self, host: &Host) -> Result<(), Error> {
        let container = kind::container(host);
        let pid = run(&["docker", "inspect", "--format={{.State.Pid}}", &container]).await?;
        run(&["ip", "netns", "attach", &host.name, pid.trim()]).await?;

        let port = self.port_of(host).await?;
        let name = &host.name;
        self.runner.ip_batch(SWITCH, &format!("link set {port} down\nlink set {port} name {name} up\n")).await?;
        self.runner.ip_batch(name, &topology::host_script(host, &self.layout, INTERFACE)).await?;

        let mut command = kind::docker();
        command.extend(["wait".to_owned(), container]);
        self.processes.start(Spec { name: format!("machine-{name}"), place: name.clone(), command }).await
    }

    /// The name that Docker gave to the switch's end of a host's cable.
    async fn port_of(&self, host: &Host) -> Result<String, Error> {
        let interface = self.runner.ip_json(&host.name, &["link", "show", INTERFACE]).await?;
        let peer = interface.pointer("/0/link_index");

        let ports = self.runner.ip_json(SWITCH, &["link", "show", "master", BRIDGE]).await?;
        for port in ports.as_array().into_iter().flatten() {
            if port.get("ifindex") == peer
                && let Some(name) = port.get("ifname").and_then(|name| name.as_str())
            {
                return Ok(name.to_owned());
            }
        }
        Err(Error::Refused { reason: format!("{INTERFACE} of {} leads to no port of the switch", host.name) })
    }
}

/// Writes the images of ferrolb and of the tests' pods, and loads them into every node.
async fn load_images(kubernetes: &cluster::Setup) -> Result<(), Error> {
    let setup = kubernetes.clone();
    let written = tokio::task::spawn_blocking(move || cluster::write_images(&setup, &cluster::image_folder())).await;
    written.map_err(|error| system("make the images")(std::io::Error::other(error)))??;

    for archive in fs::read_dir(cluster::image_folder()).map_err(system("list the image archives"))?.flatten() {
        let loaded = run(&["kind", "load", "image-archive", &archive.path().display().to_string()]).await;
        if let (Err(error), Some(image)) = (&loaded, &kubernetes.image)
            && archive.file_name() == "ferrolb.tar"
        {
            let reason = format!("--image {}: not an archive as `make image` writes it: {error}", image.display());
            return Err(Error::Refused { reason });
        }
        loaded?;
    }
    Ok(())
}

async fn engine_answers() -> Result<(), String> {
    run(&["docker", "version"]).await.map(drop).map_err(|error| chain(&error))
}

async fn has_booted(host: &Host) -> Result<(), String> {
    let check = ["docker", "exec", &kind::container(host), "systemctl", "is-active", "multi-user.target"];
    run(&check).await.map(drop).map_err(|error| chain(&error))
}

/// Runs a command in the switch, where it finds kind and the lab's engine; returns its output.
async fn run(line: &[&str]) -> Result<String, Error> {
    let mut command = Command::new("env");
    command.args(kind::environment().iter().skip(1)).args(line);

    match command::run_within(DEADLINE, &mut command, None).await {
        // The environment would bury the message.
        Err(Error::Command { message, .. }) => Err(Error::Command { command: line.join(" "), message }),
        result => result,
    }
}
