//! The routes that each node should advertise, and those that it does.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ferrolb_config::{Config, parse};
use ferrolb_source::{Cluster, project_endpoints};
use ferrolb_speaker::Snapshot;
use ferrolb_speaker::admin::{Bgp, BgpRoute};
use ferrolb_speaker::plan::{BgpPlan, Options, plan};
use ipnet::IpNet;
use k8s_openapi::api::core::v1::{Node, Pod};
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::{Api, Client, ResourceExt};
use serde::de::DeserializeOwned;

use super::sessions::Sessions;
use crate::migrate::inventory::Inventory;
use crate::migrate::label::Product;
use crate::migrate::objects::{flag, list_typed};
use crate::migrate::wait::ANSWER_TIMEOUT;
use crate::output::Failure;
use crate::speakers::{exec, is_ready, speaker, unavailable};

/// Prefixes, each with the name of the BGPPeer that receives it.
pub(super) type Routes = BTreeSet<(String, IpNet)>;

/// The speakers of both products at one moment.
pub(super) struct Speakers<'a> {
    client: &'a Client,
    inventory: &'a Inventory,
    pub(super) config: Arc<Config>,
    pub(super) cluster: Arc<Cluster>,
    /// The nodes that have been asked.
    advertised: BTreeMap<String, Routes>,
}

impl<'a> Speakers<'a> {
    pub(super) async fn read(client: &'a Client, inventory: &'a Inventory) -> Result<Self, Failure> {
        let mut cluster = Cluster { services: inventory.services.clone(), ..Cluster::default() };
        for node in &inventory.nodes {
            cluster.nodes.insert(node.name_any(), ferrolb_source::Node::project(node).into());
        }
        let slices = list_typed(Api::<EndpointSlice>::all(client.clone()), &kube::api::ListParams::default()).await?;
        for (service, endpoints) in slices.iter().filter_map(project_endpoints) {
            Arc::make_mut(cluster.endpoints.entry(service).or_default()).extend(endpoints);
        }

        let config = parse(&inventory.configuration.resources).config.into();
        Ok(Self { client, inventory, config, cluster: cluster.into(), advertised: BTreeMap::new() })
    }

    /// What ferrolb's speaker would advertise with the flags of a product.
    pub(super) fn plan(&self, node: &str, product: Product) -> BgpPlan {
        let daemon_set = self.inventory.workloads(product).speaker.as_ref().or(self.inventory.metallb.speaker.as_ref());
        let options = Options {
            class: Some(self.inventory.class().to_owned()).filter(|class| !class.is_empty()),
            ignore_exclude_label: daemon_set
                .and_then(|object| flag(object, "ignore-exclude-lb"))
                .is_some_and(|value| value != "false"),
            ..Options::default()
        };
        plan(&Snapshot::offline(
            node.into(),
            options,
            Arc::clone(&self.config),
            Arc::clone(&self.cluster),
            &[node.into()],
        ))
        .bgp
    }

    /// The routes that a node has in established sessions; none if its speaker does not work.
    pub(super) async fn advertised(&mut self, node: &Node) -> &Routes {
        let name = node.name_any();
        if !self.advertised.contains_key(&name) {
            let has_metallb = !self.inventory.pods_on(&name, Product::Metallb).is_empty();
            let product = if has_metallb { Product::Metallb } else { Product::Ferrolb };
            let (routes, _) = self.observe(&name, product).await.unwrap_or_default();
            self.advertised.insert(name.clone(), routes);
        }
        self.advertised.entry(name).or_default()
    }

    /// One sentence for each prefix that only this node advertises.
    pub(super) async fn last_paths(&mut self, node: &Node) -> Vec<String> {
        let mut only: BTreeSet<IpNet> = self.advertised(node).await.iter().map(|(_, prefix)| *prefix).collect();
        for other in self.inventory.nodes.iter().filter(|other| other.name_any() != node.name_any()) {
            if only.is_empty() {
                break;
            }
            for (_, prefix) in self.advertised(other).await {
                only.remove(prefix);
            }
        }

        let sentence = |prefix: IpNet| {
            let mut services = self.cluster.services.iter();
            let service = services.find(|(_, service)| service.ingress.iter().any(|address| prefix.contains(address)));
            let service = service.map(|(key, _)| format!(" of Service {key}")).unwrap_or_default();
            format!(
                "only {} advertises {prefix}{service}, which would have no path while that node moves; let a second node advertise it \
                 (check the other nodes' speakers; with externalTrafficPolicy Local, start a pod there)",
                node.name_any()
            )
        };
        only.into_iter().map(sentence).collect()
    }

    /// One sentence for each peer that lacks routes from before a move. Services that have left the node meanwhile do not count.
    pub(super) async fn missing(&self, node: &str, product: Product, before: &Routes) -> Vec<String> {
        if let Some(reason) = self.predecessor(node, product) {
            return vec![reason];
        }
        let (routes, down) = match self.observe(node, product).await {
            Ok(observed) => observed,
            // The product may not be meant to run on a node that advertises nothing.
            Err(_) if before.is_empty() && self.plan(node, product).services.is_empty() => return Vec::new(),
            Err(reason) => return vec![reason],
        };

        // Unlike MetalLB, ferrolb withdraws from a draining node what other nodes advertise.
        let is_draining = self.cluster.nodes.get(node).is_some_and(|node| node.drained);
        let mut missing = BTreeMap::new();
        for (peer, prefix, _) in self.plan(node, product).advertised() {
            let route = (peer.to_owned(), prefix);
            if !before.contains(&route) || routes.contains(&route) {
                continue;
            }
            if let Some(reason) = down.get(peer) {
                missing.insert(route.0, format!("no session with BGPPeer {peer}: {reason}"));
            } else if !is_draining {
                missing.insert(route.0, format!("{prefix} is not advertised to BGPPeer {peer}"));
            }
        }
        missing.into_values().collect()
    }

    /// The reason why a product has not taken a node over. It may not be meant to run there.
    pub(super) async fn failure(&self, node: &str, product: Product) -> Option<String> {
        if self.inventory.pods_on(node, product).is_empty() {
            return self.predecessor(node, product);
        }
        self.observe(node, product).await.err()
    }

    /// A sentence about the other product's pod, if the node still has one.
    fn predecessor(&self, node: &str, product: Product) -> Option<String> {
        let pods = self.inventory.pods_on(node, product.other());
        Some(format!("the pod {} has not ended", pods.first()?.name_any()))
    }

    /// The routes of a product's speaker, and the peers without a session, each with the reason.
    async fn observe(&self, node: &str, product: Product) -> Result<(Routes, BTreeMap<String, String>), String> {
        let pods = self.inventory.pods_on(node, product);
        let Some(first) =
            pods.first().filter(|_| pods.len() >= self.inventory.workloads(product).daemon_sets().count())
        else {
            return Err(format!(
                "a pod of {} is missing; compare the node selectors and tolerations of the DaemonSets",
                product.name()
            ));
        };
        if let Some(pod) = pods.iter().find(|pod| !is_ready(pod) || pod.metadata.deletion_timestamp.is_some()) {
            return Err(format!(
                "the pod {} {}",
                pod.name_any(),
                unavailable(pod).as_deref().unwrap_or("is not ready")
            ));
        }

        let mut routes = Routes::new();
        let mut down = BTreeMap::new();
        if product == Product::Metallb {
            let sessions = Sessions::read(self.client, &pods).await;
            for (peer, prefix, _) in self.plan(node, product).advertised() {
                if self.config.peers.get(peer).is_some_and(|peer| sessions.is_up(&peer.endpoint)) {
                    routes.insert((peer.to_owned(), prefix));
                } else {
                    // The pod and its log are gone once the node has returned.
                    let error = sessions.last_error.as_ref().map(|error| format!("; its last error is {error:?}"));
                    down.insert(
                        peer.to_owned(),
                        format!("{} has not connected{}", first.name_any(), error.unwrap_or_default()),
                    );
                }
            }
            return Ok((routes, down));
        }

        let summary: Bgp = self.ask(first, &["bgp", "summary"]).await?;
        for peer in summary.peers.into_iter().filter(|peer| peer.node.is_none()) {
            if peer.session.is_none() {
                down.insert(peer.name, peer.problem.or(peer.last_error).unwrap_or(peer.state));
                continue;
            }
            let sent: Vec<BgpRoute> = self.ask(first, &["bgp", "routes", "--advertised", &peer.name]).await?;
            routes.extend(sent.iter().filter_map(|route| Some((peer.name.clone(), route.prefix.parse().ok()?))));
        }
        Ok((routes, down))
    }

    async fn ask<T: DeserializeOwned>(&self, pod: &Pod, command: &[&str]) -> Result<T, String> {
        let command: Vec<String> = command.iter().copied().map(str::to_owned).collect();
        let answer = exec(self.client, &speaker(pod), &command, ANSWER_TIMEOUT).await;
        let answer = answer.map_err(|error| format!("its speaker does not answer: {}", error.message()))?;
        serde_json::from_value(answer).map_err(|error| error.to_string())
    }
}
