//! The state of the cluster that a migration from Calico's BIRD depends on.

use ferrolb_api::labels::{BGP_DAEMON, DAEMON_BIRD};
use k8s_openapi::api::apps::v1::DaemonSet;
use k8s_openapi::api::core::v1::{ConfigMap, Node, Pod};
use kube::api::{Api, ListParams};
use kube::{Client, ResourceExt};

use super::agent::{AGENT, Agent, COPY, LABEL, WITHOUT_BIRD};
use super::operator::Installation;
use crate::api_server::failed_to;
use crate::migrate::objects::{get, installation, list_typed};
use crate::output::Failure;

/// Component label that the chart puts on the speakers' DaemonSet.
const COMPONENT: &str = "app.kubernetes.io/component";

/// Calico's agent, the speakers and the nodes.
#[derive(Debug, Clone)]
pub(super) struct Inventory {
    pub(super) agent: Agent,
    /// `None`: Calico was installed by its manifest.
    pub(super) installation: Option<Installation>,
    pub(super) speaker: Option<DaemonSet>,
    /// The nodes that Calico's agent runs on.
    pub(super) nodes: Vec<Node>,
    /// The pods of the agent and of its copy.
    pub(super) pods: Vec<Pod>,
}

/// The nodes on which speakers follow Calico's resources.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Compat {
    Nowhere,
    LabelledNodes,
    AllNodes,
}

// === impl Inventory ===

impl Inventory {
    pub(super) async fn read(client: &Client, namespace: Option<&str>) -> Result<Self, Failure> {
        let daemon_sets = list_typed(Api::<DaemonSet>::all(client.clone()), &ListParams::default()).await?;
        let named = |name: &str| daemon_sets.iter().find(|object| object.name_any() == name).cloned();
        let Some(daemon_set) = named(AGENT) else {
            return Err(Failure::BadInput(format!(
                "there is no DaemonSet {AGENT}: Calico is not installed, or runs without an agent"
            )));
        };
        let is_speaker = |object: &&DaemonSet| {
            object.labels().get(COMPONENT).is_some_and(|component| component == "speaker")
                && (object.name_any().contains("ferrolb") || has_flag(object, "--compat=calico"))
                && namespace.is_none_or(|namespace| object.namespace().as_deref() == Some(namespace))
        };
        let mut inventory = Self {
            agent: Agent { daemon_set, copy: named(COPY), config_map: None },
            installation: None,
            speaker: daemon_sets.iter().find(is_speaker).cloned(),
            nodes: Vec::new(),
            pods: Vec::new(),
        };

        if let Some(source) = inventory.agent.backend_source() {
            let api = Api::<ConfigMap>::namespaced(client.clone(), &inventory.namespace());
            let failed = |error| Failure::Failed(failed_to(&format!("get configmaps/{}", source.name), &error));
            inventory.agent.config_map = api.get_opt(&source.name).await.map_err(failed)?;
        }
        if let Some(name) = inventory.agent.installation()
            && let Some(object) = get(client, &installation(), None, name).await?
        {
            let overlay = get(client, &installation(), None, "overlay").await?;
            inventory.installation = Some(Installation { object, overlay });
        }

        inventory.pods = inventory.read_pods(client, None).await?;
        for node in list_typed(Api::<Node>::all(client.clone()), &ListParams::default()).await? {
            // Between two pods of an update a node has none. Windows nodes have another agent.
            let has_address = node.annotations().keys().any(|key| key.starts_with("projectcalico.org/IPv"));
            let is_linux = node.labels().get("kubernetes.io/os").is_none_or(|os| os == "linux");
            if (has_address && is_linux) || inventory.pod(&node.name_any()).is_some() {
                inventory.nodes.push(node);
            }
        }
        Ok(inventory)
    }

    /// Reads the pods of the agent and of its copy, on one node or on all.
    pub(super) async fn read_pods(&self, client: &Client, node: Option<&str>) -> Result<Vec<Pod>, Failure> {
        let mut params = ListParams::default().labels(&format!("{LABEL} in ({AGENT},{COPY})"));
        params.field_selector = node.map(|node| format!("spec.nodeName={node}"));
        list_typed(Api::namespaced(client.clone(), &self.namespace()), &params).await
    }

    /// Reads the pod of a node's speaker.
    pub(super) async fn read_speaker(&self, client: &Client, node: &str) -> Result<Option<Pod>, Failure> {
        let Some(speaker) = &self.speaker else { return Ok(None) };
        let api = Api::<Pod>::namespaced(client.clone(), &speaker.namespace().unwrap_or_default());
        let params =
            ListParams::default().labels(&format!("{COMPONENT}=speaker")).fields(&format!("spec.nodeName={node}"));
        let is_ours = |pod: &Pod| pod.owner_references().iter().any(|owner| owner.name == speaker.name_any());
        Ok(list_typed(api, &params).await?.into_iter().find(is_ours))
    }

    /// The namespace of Calico's agent.
    pub(super) fn namespace(&self) -> String {
        self.agent.daemon_set.namespace().unwrap_or_default()
    }

    pub(super) fn node(&self, name: &str) -> Option<&Node> {
        self.nodes.iter().find(|node| node.name_any() == name)
    }

    /// The pod of the agent itself on a node.
    pub(super) fn pod(&self, node: &str) -> Option<&Pod> {
        let is_there = |pod: &Pod| pod.spec.as_ref().and_then(|spec| spec.node_name.as_deref()) == Some(node);
        self.pods.iter().find(|pod| is_there(pod) && !is_copy(pod))
    }

    pub(super) fn compat(&self) -> Compat {
        match self.speaker.as_ref().filter(|speaker| has_flag(speaker, "--compat=calico")) {
            None => Compat::Nowhere,
            Some(speaker) if has_flag(speaker, "--compat-labelled-nodes-only") => Compat::LabelledNodes,
            Some(_) => Compat::AllNodes,
        }
    }

    /// Whether ferrolb serves only the Services of one `loadBalancerClass`.
    pub(super) fn has_class(&self) -> bool {
        self.speaker.as_ref().is_some_and(|speaker| has_flag(speaker, "--lb-class="))
    }

    /// The label of a node with BIRD. It needs none unless a speaker may follow Calico's resources on all nodes.
    pub(super) fn label_for_bird(&self) -> Option<&'static str> {
        let speaker = self.speaker.as_ref()?;
        let status = speaker.status.clone().unwrap_or_default();
        let is_updated = status.observed_generation == speaker.metadata.generation
            && status.updated_number_scheduled == Some(status.desired_number_scheduled);
        (self.compat() == Compat::AllNodes || !is_updated).then_some(DAEMON_BIRD)
    }
}

/// The BGP daemon in the label of a node.
pub(super) fn label(node: &Node) -> Option<&str> {
    node.labels().get(BGP_DAEMON).map(String::as_str)
}

/// Whether the label of a node says that it has left BIRD.
pub(super) fn has_left_bird(node: &Node) -> bool {
    label(node).is_some_and(|label| WITHOUT_BIRD.contains(&label))
}

pub(super) fn is_copy(pod: &Pod) -> bool {
    pod.labels().get(LABEL).is_some_and(|label| label == COPY)
}

fn has_flag(daemon_set: &DaemonSet, flag: &str) -> bool {
    let pod = daemon_set.spec.as_ref().and_then(|spec| spec.template.spec.as_ref());
    let containers = pod.into_iter().flat_map(|pod| &pod.containers);
    containers.flat_map(|container| container.args.iter().flatten()).any(|argument| argument.starts_with(flag))
}
