//! The thread that keeps the CNI configuration and the table for masquerading.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use ferrolb_fib::links::Links;
use ferrolb_netfilter::masquerade;
use ferrolb_netfilter::reconciler::{Desired, Lifetime};
use ferrolb_netfilter::table::Tables;
use ferrolb_source::NetworkCondition;
use serde_json::Value;
use tokio::sync::watch;

use super::firewall::Firewall;
use super::{bridge, checks, folder, marker, ports};
use crate::cni::{Configuration, FILE, PLUGINS, Purpose};
use crate::plan::{PodNetwork, PodNetworkPlan, node_address};

use crate::run::clock::now;
use crate::run::data_plane::has_network_policies;
use crate::run::tables::TableThread;

/// Least time between two rounds.
const PAUSE: Duration = Duration::from_millis(100);
/// Interval in which files, kernel and the Node's condition are compared.
const INTERVAL: Duration = Duration::from_secs(5);
/// The same while pods wait for a firewall.
const FIREWALL_INTERVAL: Duration = Duration::from_millis(500);

/// The result of a round.
#[derive(Debug, Default)]
pub(super) struct State {
    pub(super) problems: Vec<String>,
    /// `None`: the condition is not this program's.
    pub(super) condition: Option<NetworkCondition>,
}

/// The state of the thread.
pub(super) struct Worker {
    folder: PathBuf,
    plugins: PathBuf,
    links: watch::Receiver<Arc<Links>>,
    tables: TableThread,
    /// The last content of the file. Its names have to outlast a deletion.
    content: Option<Value>,
    firewall: Firewall,
}

impl Worker {
    pub(super) fn new(
        folder: PathBuf,
        plugins: PathBuf,
        links: watch::Receiver<Arc<Links>>,
        tables: TableThread,
    ) -> Self {
        Self { folder, plugins, links, tables, content: None, firewall: Firewall::default() }
    }

    /// Runs until the speaker drops its handle.
    pub(super) async fn run(mut self, mut desired: watch::Receiver<PodNetworkPlan>, published: watch::Sender<State>) {
        self.links.wait_for(|links| !links.is_empty()).await.ok();
        loop {
            let current = desired.borrow_and_update().clone();
            let state = match &current {
                PodNetworkPlan::Unknown => {
                    self.masquerade(None).await;
                    State::default()
                }
                PodNetworkPlan::Absent => self.remove().await,
                PodNetworkPlan::Present(pods) => self.provide(pods).await,
            };
            published.send_replace(state);

            tokio::time::sleep(PAUSE).await;
            tokio::select! {
                changed = desired.changed() => if changed.is_err() { return },
                () = tokio::time::sleep(if self.firewall.is_awaited() { FIREWALL_INTERVAL } else { INTERVAL }) => {}
            }
        }
    }

    async fn remove(&mut self) -> State {
        self.content = None;
        self.firewall = Firewall::default();
        let file = folder::remove(&self.folder).map_err(|error| self.failed("remove", &error));
        marker::retain(&[], &self.current_links());
        self.masquerade(Some(Tables::new())).await;
        State { problems: Vec::from_iter(file.err()), condition: Some(NetworkCondition::Absent) }
    }

    async fn provide(&mut self, pods: &PodNetwork) -> State {
        let mut state = State::default();
        let mut files = match folder::read(&self.folder) {
            Ok(files) => files,
            Err(error) => return State { problems: vec![self.failed("read", &error)], condition: None },
        };
        let on_disk = files.get(FILE).filter(|file| file.get("plugins").is_some()).cloned();
        files.extend(on_disk.clone().or(self.content.clone()).map(|content| (FILE.to_owned(), content)));
        let links = self.current_links();
        if !files.contains_key(FILE) && Configuration::new(pods, &links, &files).other.is_none() {
            files.extend(bridge::noted(&pods.networks, &links).map(|content| (FILE.to_owned(), content)));
        }
        let Configuration { content, bridge, other } = Configuration::new(pods, &links, &files);
        if let Some((link, content)) = links.by_name(&bridge).zip(content.as_ref()) {
            bridge::note(link, content);
        }

        // No pod starts between the end of the old marker and the new one, so the bridge's ports are those of the old podCIDR.
        marker::retain(&pods.networks, &links);
        if other.is_none() {
            bridge::repair(&bridge, pods, on_disk.as_ref().unwrap_or(&Value::Null), &self.current_links());
        }

        // The table comes before the file, and so before the first pod.
        if content.is_some() && !pods.networks.is_empty() {
            let own = node_address(&pods.preferred_source, &links);
            let tables =
                pods.unmasqueraded.as_ref().map(|exceptions| masquerade::tables(&pods.networks, exceptions, &own));
            self.masquerade(Some(tables.unwrap_or_default())).await;
        }
        let written = content.as_ref().map(|content| self.write_file(pods, content, on_disk.as_ref()));

        match (other, &written) {
            (Some((name, purpose)), _) => state.problems.push(self.other_file(&name, purpose, written.as_ref())),
            (None, Some(Err(problem))) if on_disk.is_none() => {
                state.condition = Some(NetworkCondition::Unavailable(problem.clone()));
            }
            (None, _) => state.condition = Some(NetworkCondition::Available),
        }

        let links = self.current_links();
        state.problems.extend(written.and_then(Result::err));
        state.problems.extend(checks::loopback(pods, &self.plugins));
        state.problems.extend(ports::problems(&pods.networks, &links));
        state.problems.extend(checks::mtu(pods, &links));
        state.problems.extend(checks::mixed_mtus(&bridge, &links));
        state.problems.extend(pods.networks.iter().flat_map(|network| checks::kernel(*network, &bridge, &links)));
        state
    }

    fn current_links(&self) -> Arc<Links> {
        Arc::clone(&self.links.borrow())
    }

    /// The problem that another program's file is in force. `written` is the result for this program's file.
    fn other_file(&self, name: &str, purpose: Purpose, written: Option<&Result<(), String>>) -> String {
        let path = self.folder.join(name);
        let remedy = match (purpose, written) {
            (Purpose::Tool, _) => {
                return format!(
                    "the container runtime uses {} for pods, although it does not serve the podCIDR; move the file out of that \
                     directory, and then delete the pods that have started with it",
                    path.display()
                );
            }
            (_, Some(Err(_))) => "keep it until the other problems are solved",
            (Purpose::CompatibleNetwork, Some(Ok(()))) => {
                "remove its program and then this file; running pods keep their addresses"
            }
            (Purpose::IncompatibleNetwork, _) | (_, None) => {
                "drain the node, remove its program and this file, and reboot"
            }
        };
        format!("another pod network is active, configured by {}: {remedy}", path.display())
    }

    fn write_file(&mut self, pods: &PodNetwork, content: &Value, on_disk: Option<&Value>) -> Result<(), String> {
        if pods.networks.is_empty() {
            return Err(
                "the Node has no usable podCIDR; kube-controller-manager assigns one with --allocate-node-cidrs and \
                        --cluster-cidr (kubeadm: --pod-network-cidr)"
                    .to_owned(),
            );
        }
        let do_pods_start = marker::exists(&pods.networks, &self.current_links());
        self.firewall.check(&self.folder, has_network_policies, do_pods_start, now())?;
        marker::create(&pods.networks)?;
        checks::plugins(&self.plugins, &PLUGINS)?;

        if on_disk != Some(content) {
            folder::write(&self.folder, content).map_err(|error| self.failed("write", &error))?;
            tracing::info!(file = %self.folder.join(FILE).display(), "CNI configuration written");
        }
        self.content = Some(content.clone());
        Ok(())
    }

    /// The thread of the tables reports a refusal, and tries again.
    async fn masquerade(&self, tables: Option<Tables>) {
        let desired =
            Desired { name: masquerade::TABLE.to_owned(), lifetime: Lifetime::Node, tables: tables.map(Arc::new) };
        self.tables.write(desired).await.ok();
    }

    fn failed(&self, action: &str, error: &io::Error) -> String {
        format!("cannot {action} the CNI configuration in {}: {error}", self.folder.display())
    }
}
