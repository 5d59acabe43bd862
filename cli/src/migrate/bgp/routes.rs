//! The routes that each node should advertise, and those that it does.

use std::collections::BTreeMap;
use std::sync::Arc;

use ferrolb_config::{Config, parse};
use ferrolb_source::{Cluster, project_endpoints};
use ferrolb_speaker::Snapshot;
use ferrolb_speaker::admin::{Bgp, BgpRoute};
use ferrolb_speaker::plan::{BgpPlan, Options, plan};
use ipnet::IpNet;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::{Api, Client, ResourceExt};
use serde::de::DeserializeOwned;

use super::judgement::{Expectation, Observation, remove_second_paths};
use super::sessions::Sessions;
use crate::migrate::inventory::Inventory;
use crate::migrate::label::Product;
use crate::migrate::objects::{flag, list_typed};
use crate::migrate::wait::ANSWER_TIMEOUT;
use crate::output::Failure;
use crate::speakers::{exec, speaker, unavailable};

/// The speakers of both products at one moment.
pub(super) struct Speakers<'a> {
    client: &'a Client,
    inventory: &'a Inventory,
    pub(super) config: Arc<Config>,
    pub(super) cluster: Arc<Cluster>,
    /// The nodes that have been asked.
    observed: BTreeMap<String, Observation>,
}

/// One sentence for each route that a router loses while a node moves.
#[derive(Debug, Default)]
pub(super) struct LastPaths {
    /// Another node should advertise the route, and does not.
    pub(super) mendable: Vec<String>,
    /// No other node is meant to advertise the route, so any restart of this speaker has the same gap.
    pub(super) unavoidable: Vec<String>,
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
        Ok(Self { client, inventory, config, cluster: cluster.into(), observed: BTreeMap::new() })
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

    fn expectation<'n>(&'n self, node: &'n str, product: Product) -> Expectation<'n> {
        Expectation {
            node,
            planned: self.plan(node, product).advertised().map(|(peer, prefix, _)| (peer.to_owned(), prefix)).collect(),
            baseline: &self.inventory.baseline.sessions,
            is_draining: self.cluster.nodes.get(node).is_some_and(|node| node.drained),
        }
    }

    /// The product whose pod a node has.
    fn running(&self, node: &str) -> Product {
        if self.inventory.runs_ferrolb(node) || self.inventory.pods_on(node, Product::Metallb).is_empty() {
            Product::Ferrolb
        } else {
            Product::Metallb
        }
    }

    /// The state of the speaker that a node has.
    pub(super) async fn current(&mut self, node: &str) -> Observation {
        if let Some(known) = self.observed.get(node) {
            return known.clone();
        }
        let observation = self.observe(node, self.running(node)).await;
        self.observed.insert(node.to_owned(), observation.clone());
        observation
    }

    /// The routes that a router may have only from this node.
    pub(super) async fn last_paths(&mut self, node: &str) -> LastPaths {
        let own = self.current(node).await;
        let mut only = self.expectation(node, self.running(node)).at_risk(&own);
        let others: Vec<String> =
            self.inventory.nodes.iter().map(ResourceExt::name_any).filter(|other| other != node).collect();
        for other in &others {
            if only.is_empty() {
                return LastPaths::default();
            }
            remove_second_paths(&mut only, &self.current(other).await.routes(), &self.config);
        }

        let mut unavoidable = only.clone();
        for other in &others {
            remove_second_paths(
                &mut unavoidable,
                &self.expectation(other, self.running(other)).required(),
                &self.config,
            );
        }
        let sentence = |(peer, prefix): &(String, IpNet)| {
            let mut services = self.cluster.services.iter();
            let service = services.find(|(_, service)| service.ingress.iter().any(|address| prefix.contains(address)));
            let service = service.map_or_default(|(key, _)| format!(" of Service {key}"));
            format!("only {node} advertises {prefix}{service} to BGPPeer {peer}")
        };
        let remedy = "although another node should too; check the other nodes' speakers and sessions";
        let mendable = only.difference(&unavoidable).map(|route| match &own {
            Observation::Unknown(reason) => format!("{node} may have the last path of a Service, and {reason}"),
            Observation::Absent | Observation::Sessions(_) => format!("{}, {remedy}", sentence(route)),
        });
        let mut mendable: Vec<String> = mendable.collect();
        mendable.dedup();
        LastPaths { mendable, unavoidable: unavoidable.iter().map(sentence).collect() }
    }

    /// The reasons why a node has not moved to a product.
    pub(super) async fn missing(&self, node: &str, product: Product) -> Vec<String> {
        if let Some(pod) = self.inventory.pods_on(node, product.other()).first() {
            return vec![format!("the pod {} has not ended", pod.name_any())];
        }
        self.expectation(node, product).missing(&self.observe(node, product).await)
    }

    pub(super) async fn observe(&self, node: &str, product: Product) -> Observation {
        let pods = self.inventory.pods_on(node, product);
        let Some(first) =
            pods.first().filter(|_| pods.len() >= self.inventory.workloads(product).daemon_sets().count())
        else {
            return Observation::Absent;
        };
        // The sessions decide. MetalLB's pods are ready only 10 to 20 s after them.
        for pod in &pods {
            let is_ending = pod.metadata.deletion_timestamp.is_some();
            if let Some(state) = unavailable(pod).or(is_ending.then(|| "is being deleted".to_owned())) {
                return Observation::Unknown(format!("the pod {} {state}", pod.name_any()));
            }
        }

        let answer = match product {
            Product::Metallb => self.ask_metallb(node, &pods).await,
            Product::Ferrolb => self.ask_ferrolb(first).await,
        };
        answer.unwrap_or_else(|error| Observation::Unknown(format!("its speaker does not answer: {error}")))
    }

    /// MetalLB shows only its sessions, so those that are up count as having the planned routes.
    async fn ask_metallb(&self, node: &str, pods: &[&Pod]) -> Result<Observation, String> {
        let states = Sessions::read(self.client, pods).await?;
        // The pod and its log are gone once the node has returned.
        let error = states.last_error.as_ref().map_or_default(|error| format!("; its last error is {error:?}"));

        let mut sessions = BTreeMap::new();
        for (name, session) in self.plan(node, Product::Metallb).sessions {
            let state = if states.is_up(&session.peer.endpoint) {
                Ok(session.routes.iter().map(|(prefix, _)| prefix).collect())
            } else {
                Err(format!("MetalLB has not connected{error}"))
            };
            sessions.insert(name.to_string(), state);
        }
        Ok(Observation::Sessions(sessions))
    }

    async fn ask_ferrolb(&self, pod: &Pod) -> Result<Observation, String> {
        let summary: Bgp = self.ask(pod, &["bgp", "summary"]).await?;
        let mut sessions = BTreeMap::new();
        for peer in summary.peers.into_iter().filter(|peer| peer.node.is_none()) {
            let state = if peer.session.is_some() {
                let sent: Vec<BgpRoute> = self.ask(pod, &["bgp", "routes", "--advertised", &peer.name]).await?;
                Ok(sent.iter().filter_map(|route| route.prefix.parse().ok()).collect())
            } else {
                Err(peer.problem.or(peer.last_error).unwrap_or(peer.state))
            };
            sessions.insert(peer.name, state);
        }
        Ok(Observation::Sessions(sessions))
    }

    async fn ask<T: DeserializeOwned>(&self, pod: &Pod, command: &[&str]) -> Result<T, String> {
        let command: Vec<String> = command.iter().copied().map(str::to_owned).collect();
        let answer = exec(self.client, &speaker(pod), &command, ANSWER_TIMEOUT).await;
        let answer = answer.map_err(|error| error.message().to_owned())?;
        serde_json::from_value(answer).map_err(|error| error.to_string())
    }
}
