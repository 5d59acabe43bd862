//! A whole Kubernetes on the lab's hosts: its control plane on `control`, a machine on every node.

use std::net::SocketAddr;
use std::os::unix::fs::symlink;
use std::time::Duration;

use k8s_openapi::api::core::v1::Node;
use kube::api::ListParams;
use kube::{Api, Client};
use tokio::time::{sleep, timeout};

use super::apiserver::{ApiServer, requests};
use super::manifests::Manifests;
use super::processes::Spec;
use super::{Supervisor, topology};
use crate::apiserver::{self, get};
use crate::cluster;
use crate::error::{Error, chain, system};
use crate::layout::{Host, INTERFACE, Layout};
use crate::namespaces::{HELM, KUBECONFIG, KUBECTL, PLUGIN, netns};

/// The host of the control plane.
pub(super) const CONTROL: &str = "control";
/// Timeout until the API server and the nodes are ready; only a hang reaches it.
const READY_DEADLINE: Duration = Duration::from_secs(180);
/// Timeout of one check.
const CHECK_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout of a GET for a caller; only a hang reaches it.
const GET_TIMEOUT: Duration = Duration::from_secs(60);
/// Interval of the checks.
const POLL: Duration = Duration::from_millis(50);

/// Writes the cluster's files and links; returns a handle to its API server, which does not run yet.
pub(super) async fn prepare(
    kubernetes: &cluster::Setup,
    layout: &Layout,
    record: Manifests,
) -> Result<ApiServer, Error> {
    let server = cluster::write_files(layout)?;
    let mut nodes: Vec<&str> = layout.machines().map(|node| node.name.as_str()).collect();
    if kubernetes.kind.is_some() {
        // Docker makes the containers' groups; the number of nodes sets their common weight.
        nodes.extend(layout.nodes().map(|node| node.name.as_str()));
    }
    cluster::make_cgroups(&kubernetes.cgroup, &nodes)?;
    let admin = apiserver::kubeconfig(&cluster::folder(), apiserver::ADMINISTRATOR);
    let links = [
        (kubernetes.programs.join("kubectl"), KUBECTL),
        (kubernetes.binaries.cli.clone(), PLUGIN),
        (kubernetes.helm.clone(), HELM),
        (admin.clone(), KUBECONFIG),
    ];
    for (target, name) in links {
        symlink(target, name).map_err(system(format!("make {name}")))?;
    }
    Ok(ApiServer::of_cluster(server, apiserver::client_of(&admin).await?, record))
}

impl Supervisor {
    /// Starts everything and waits until all nodes are ready.
    pub(super) async fn start_cluster(&self, kubernetes: &cluster::Setup) -> Result<(), Error> {
        let (server, client) = self.api()?;
        let images = {
            let (setup, folder) = (kubernetes.clone(), cluster::image_folder());
            tokio::task::spawn_blocking(move || cluster::write_images(&setup, &folder))
        };
        let [first, second] = cluster::control_plane(kubernetes, &self.layout, server);
        self.events.progress("starting etcd and kube-apiserver").await;
        self.start_on_control(first).await?;
        self.until("the API server is ready", || api_server_is_ready(&client)).await?;
        self.events.progress(&format!("the API server at {server} is ready; starting the nodes")).await;
        for node in self.layout.machines() {
            requests::apply(&client, &cluster::node_object(node, &[])).await?;
        }
        self.start_on_control(second).await?;
        images.await.map_err(|error| system("make the images")(std::io::Error::other(error)))??;
        for node in self.layout.machines() {
            self.start_machine(kubernetes, node).await?;
        }
        self.until("all nodes are ready", || nodes_are_ready(&client)).await?;
        if kubernetes.flannel.is_some() {
            self.until("Flannel is ready", || std::future::ready(flannel_is_ready(&self.layout))).await?;
        }
        self.events.progress("all nodes are ready").await;
        Ok(())
    }

    /// Waits until a process of a host that boots can start. kube-controller-manager exits unless the API server is healthy
    /// within 10 s, and no kubelet starts it again here. etcd and kube-apiserver come before it in the order of names.
    pub(super) async fn wait_for_prerequisite(&self, process: &str) -> Result<(), Error> {
        if process != "kube-controller-manager" {
            return Ok(());
        }
        let (_, client) = self.api()?;
        self.until("the API server is ready", || api_server_is_ready(&client)).await
    }

    /// Connects the spare node to the switch, and starts a new machine on it.
    pub(super) async fn add_spare_node(&self) -> Result<(), Error> {
        let _one_at_a_time = self.one_fault.lock().await;
        let Some(kubernetes) = self.setup.cluster.as_ref().filter(|cluster| cluster.kind.is_none()) else {
            return Err(Error::Refused { reason: "only a cluster in namespaces has a spare node".to_owned() });
        };
        let node = self.layout.spare_node();
        if netns(&node.name).exists() {
            return Err(Error::Refused { reason: format!("{} has joined already", node.name) });
        }

        topology::add_host(&self.runner, &self.layout, &node, INTERFACE).await?;
        cluster::add_node_cgroup(&kubernetes.cgroup, &node.name)?;
        self.start_machine(kubernetes, &node).await
    }

    /// Switches the spare node off, and removes it from the network.
    pub(super) async fn remove_spare_node(&self) -> Result<(), Error> {
        let _one_at_a_time = self.one_fault.lock().await;
        let node = self.layout.spare_node();
        self.crash(&node.name).await?;
        topology::remove_host(&self.runner, &self.layout, &node.name).await
    }

    /// Starts a node's machine for the first time.
    async fn start_machine(&self, kubernetes: &cluster::Setup, node: &Host) -> Result<(), Error> {
        cluster::write_machine(kubernetes, node)?;
        let command = cluster::machine_command(&self.setup.lab, kubernetes, self.layout.family(), node);
        let name = format!("machine-{}", node.name);
        self.processes.start(Spec { name, place: node.name.clone(), command }).await
    }

    /// The API server's response to a GET of `path`.
    pub(super) async fn get(&self, path: &str) -> Result<String, Error> {
        let (_, client) = self.api()?;
        let response = timeout(GET_TIMEOUT, get(&client, path)).await;
        let response =
            response.map_err(|_elapsed| Error::TimedOut { what: format!("GET {path}"), after: GET_TIMEOUT })?;
        response.map_err(|reason| Error::Refused { reason: format!("GET {path}: {reason}") })
    }

    pub(super) fn api(&self) -> Result<(SocketAddr, Client), Error> {
        let cluster = self.store.api_server();
        let cluster = cluster.ok_or_else(|| Error::Refused { reason: "this lab has no API server".to_owned() })?;
        Ok((cluster.address(), cluster.client()))
    }

    async fn start_on_control(&self, lines: Vec<cluster::Line>) -> Result<(), Error> {
        for (name, command) in lines {
            let spec = Spec { name: name.to_owned(), place: CONTROL.to_owned(), command };
            self.processes.start(spec).await?;
        }
        Ok(())
    }

    /// Polls until `check` succeeds.
    pub(super) async fn until<F: Future<Output = Result<(), String>>>(
        &self,
        what: &str,
        mut check: impl FnMut() -> F,
    ) -> Result<(), Error> {
        let mut last = String::new();
        let polling = async {
            loop {
                match timeout(CHECK_TIMEOUT, check()).await {
                    Ok(Ok(())) => return,
                    Ok(Err(reason)) => last = reason,
                    Err(_elapsed) => "no answer".clone_into(&mut last),
                }
                sleep(POLL).await;
            }
        };
        let waited = timeout(READY_DEADLINE, polling).await;
        waited.map_err(|_elapsed| Error::TimedOut { what: format!("{what} ({last})"), after: READY_DEADLINE })
    }
}

async fn api_server_is_ready(client: &Client) -> Result<(), String> {
    let answer = get(client, "/readyz").await?;
    if answer == "ok" { Ok(()) } else { Err(answer) }
}

fn flannel_is_ready(layout: &Layout) -> Result<(), String> {
    match layout.machines().find(|node| !cluster::flannel::has_subnet(&node.name)) {
        Some(node) => Err(format!("the flanneld of {} has no subnet", node.name)),
        None => Ok(()),
    }
}

pub(super) async fn nodes_are_ready(client: &Client) -> Result<(), String> {
    let nodes = Api::<Node>::all(client.clone()).list(&ListParams::default()).await.map_err(|error| chain(&error))?;
    let is_ready = |node: &Node| {
        let conditions = node.status.as_ref().and_then(|status| status.conditions.as_ref());
        conditions.into_iter().flatten().any(|condition| condition.type_ == "Ready" && condition.status == "True")
    };
    let missing = nodes.items.iter().filter(|node| !is_ready(node)).filter_map(|node| node.metadata.name.clone());
    let missing: Vec<String> = missing.collect();
    if missing.is_empty() { Ok(()) } else { Err(format!("not ready: {}", missing.join(", "))) }
}

/// Whether `process` is a program of a node's machine, which has a log of its own.
pub(super) fn has_log(process: &str, layout: &Layout) -> bool {
    ["containerd", "kubelet", "kube-proxy", "flanneld"].iter().any(|program| {
        let node = process.strip_prefix(program).and_then(|rest| rest.strip_prefix('-'));
        layout.machines().any(|machine| node == Some(&machine.name))
    })
}
