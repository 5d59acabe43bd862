//! The responses to requests on the admin socket.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ferrolb_fib::links::Kind;
use ferrolb_gossip::Identity;
use ferrolb_source::{Endpoint, KubeProxy, ObjectKey, TrafficPolicy};
use serde::Serialize;
use tokio::sync::oneshot;

use super::bgp::{BgpSpeaker, with_sessions};
use super::fib::{MainTable, parse_destination};
use super::speaker::Speaker;
use crate::admin::{
    Address, Bgp, Condition, Connections, FaultCode, InUse, Interface, Layer2, Member, MoveEffect, PendingRequest,
    Reply, Request, Response, ServiceStatus,
};
use crate::checks::reachability::MachineState;
use crate::faults;
use crate::node::{Node, NodeInterface};
use crate::plan::{
    Announcement, Explanation, Outage, Snapshot, explain, explain_control_plane, find_service, unannounced_addresses,
};

// === impl Speaker ===

impl Speaker {
    /// Replies to a request. The main loop waits for nothing whose cost grows with the routing tables.
    pub(super) async fn reply(&mut self, (request, client): PendingRequest) {
        if matches!(request, Request::Status | Request::Overview { .. } | Request::Layer2 | Request::Explain { .. }) {
            self.update_faults(true);
        }

        let (bgp, sessions) = (&self.bgp, self.node.sessions());
        let reply = match request {
            Request::Status => Ok(self.status(interfaces(&self.node))),
            Request::Overview { known, all } => Ok(self.overview(&known, all)),
            Request::Moves => Ok(Reply::deferred(self.moves())),
            Request::WithheldRoutes { peer } => BgpSpeaker::withheld_routes(&self.node, peer),
            Request::Members => json(self.members()),
            Request::DownNodes => json(self.down_nodes()),
            Request::KernelState => return self.reply_with_kernel_state(client),
            Request::Layer2 => json(self.layer2()),
            Request::Bgp => {
                let waits = self.node.plan().bgp.waits.iter().map(ToString::to_string).collect();
                let disabled = self.node.plan().bgp.disabled.iter().cloned().collect();
                json(Bgp { waits, disabled, ..bgp.describe(sessions) })
            }
            Request::BgpReset { peer, soft } => bgp.reset(sessions, &peer, soft).await.and_then(json),
            Request::BgpRoutes { peer, direction } => bgp.adjacent_routes(sessions, &peer, direction),
            Request::BgpTables { peer, direction } => bgp.tables(sessions, peer.as_deref(), direction),
            Request::BgpDump { peer } => {
                let recording = bgp.record(sessions, peer.as_deref()).await;
                recording.map(|(peers, messages)| Reply::Dump(Response::Ok(peers.into()), messages))
            }
            Request::KernelRoutes => return self.reply_with_main_table(client, |table| table),
            Request::Drain { reset } => return self.reply_with_drain(client, reset),
            Request::Takeover => return self.reply_with_takeover(client),
            Request::ExplainRoute { destination } => match parse_destination(&destination) {
                Ok(destination) => {
                    let explain = self.route_explainer(destination);
                    return self.reply_with_main_table(client, move |table| explain(&table));
                }
                Err(error) => Err(error),
            },
            Request::Explain { service } => self.explain(&service).and_then(json),
        };
        send(client, reply);
    }

    /// Reads the kernel's main table in the background, and replies with the result of `compute`.
    fn reply_with_main_table<T: Serialize>(
        &self,
        client: oneshot::Sender<Reply>,
        compute: impl FnOnce(MainTable) -> T + Send + 'static,
    ) {
        let table = self.main_table();
        self.io.spawn(async move {
            let table = table.await.map_err(|error| format!("cannot read the kernel's routes: {error}"));
            send(client, table.map(|table| Reply::deferred(move || compute(table))));
        });
    }

    fn explain(&self, service: &str) -> Result<ServiceStatus, String> {
        let key = find_service(self.node.snapshot(), service)?;
        let explanation = explain_control_plane(self.node.snapshot()).or_else(|| explain(self.node.snapshot(), &key));
        let mut explanation = explanation.ok_or_else(|| format!("there is no Service {key}"))?;
        with_sessions(&mut explanation, &self.bgp.describe(self.node.sessions()).peers);
        self.add_machines(&mut explanation);
        self.add_avoidance(&key, &mut explanation);
        self.add_dry_runs(&key, &mut explanation);
        self.add_warnings(&mut explanation);
        for found in unannounced_addresses(self.node.snapshot(), self.node.plan(), self.node.established()) {
            if found.service == key {
                explanation.unannounced.insert(found.address, found.reason);
            }
        }
        // The verdict of this node says only why this node does not announce the address.
        if explanation.owner.is_none()
            && !explanation.nodes.is_empty()
            && let Some(reason) = explanation.unannounced.values().next()
        {
            explanation.set_unannounced(reason.clone());
        }
        if explanation.owner.as_ref() == Some(&self.args.node_name)
            && let Some(reason) = explanation.addresses.iter().find_map(|address| faults::in_use(&self.node, *address))
        {
            explanation.set_unannounced(reason.to_string());
            for verdict in explanation.nodes.iter_mut().filter(|verdict| verdict.node == self.args.node_name) {
                verdict.reason = reason.to_string();
            }
        }
        self.add_lost_endpoints(&key, &mut explanation);
        let rings = self.rings.certain_state();
        let moves = MoveEffect::of_service(self.node.snapshot(), self.node.plan(), rings.as_deref(), &explanation);
        Ok(ServiceStatus { connections: self.connections(Some(&explanation.addresses)), moves, explanation })
    }

    pub(super) fn connections(&self, addresses: Option<&[IpAddr]>) -> Connections {
        let state = self.rings.certain_state();
        Connections::of(state.as_deref(), addresses).with_vrfs(&self.node, addresses)
    }

    fn add_warnings(&self, explanation: &mut Explanation) {
        for address in self.addresses(false)().iter().filter(|address| address.service == explanation.service) {
            explanation.warnings.extend(address.harm(&self.args.node_name));
        }

        let codes = [
            FaultCode::AddressOnInterface,
            FaultCode::OutsideSubnet,
            FaultCode::PoolOutsideSubnet,
            FaultCode::BgpPoolInSubnet,
        ];
        for fault in self.faults.iter().filter(|fault| codes.contains(&fault.code)) {
            // The subnets of the other nodes do not matter while they do not own the address.
            let owner = (fault.code != FaultCode::BgpPoolInSubnet).then_some(&self.args.node_name);
            let of_pool = fault.name_of("IPAddressPool").is_some_and(|pool| explanation.pool.as_deref() == Some(pool));
            if fault.name_of("Service") == Some(&explanation.service) || of_pool && explanation.owner.as_ref() == owner
            {
                explanation.warnings.push(fault.message.clone());
            }
        }
    }

    /// Adds the ports of a Service whose dry runs pass on no node.
    fn add_dry_runs(&self, key: &ObjectKey, explanation: &mut Explanation) {
        let runs = self.node.checks().report.iter().flat_map(|report| &report.failed_runs);
        for run in runs.filter(|run| run.service == *key && !self.node.snapshot().passes_somewhere(run.check())) {
            if self.node.confirmed_failures().any(|found| found.check() == run.check()) {
                explanation.warnings.push(format!("a test packet passes on no node: {run}"));
            }
        }
    }

    /// Adds the endpoints of a Service whose nodes have an outage.
    fn add_avoidance(&self, key: &ObjectKey, explanation: &mut Explanation) {
        let state = self.avoidance.state.borrow();
        let Some(dead) = state.avoidance.by_service.get(key) else { return };

        let Snapshot { me, cluster, .. } = self.node.snapshot();
        let endpoints = cluster.endpoints_of(key);
        let choices = KubeProxy::on(cluster, me.as_str()).choices(endpoints, TrafficPolicy::Cluster);
        // Another Service may be the reason why a pod is avoided, so each port needs a living choice.
        let mut has_living = BTreeMap::new();
        for of_port in choices.values() {
            let addresses = of_port.iter().filter_map(|endpoint| endpoint.address);
            let is_served = addresses.clone().any(|address| !dead.contains_key(&address));
            for address in addresses.filter(|address| dead.contains_key(address)) {
                *has_living.entry(address).or_insert(true) &= is_served;
            }
        }

        let mut usable = endpoints.iter().filter(|endpoint| endpoint.usable).filter_map(|endpoint| endpoint.address);
        let may_others_serve = usable.any(|address| !dead.contains_key(&address));
        let mut warnings = BTreeSet::new();
        for (address, has_living) in has_living {
            let (Some(node), Some((_, outage))) = (dead.get(&address), state.avoidance.endpoints.get(&address)) else {
                continue;
            };
            let is_avoided =
                has_living && state.avoidance.avoided.contains(&address) && !state.without_route.contains(&address);
            // What holds only for this node's choices or routes names this node.
            let is_local = !is_avoided && (may_others_serve || matches!(outage, Outage::Unrouted(_)));
            let verb = match (is_avoided, &state.obstacle) {
                (true, None) => "avoid".to_owned(),
                (true, Some(_)) => "may still reach".to_owned(),
                (false, _) if is_local => format!("that enter at {me} cannot avoid"),
                (false, _) => "cannot avoid".to_owned(),
            };

            let family = if address.is_ipv4() { "IPv4" } else { "IPv6" };
            let endpoints = match outage {
                Outage::Unrouted(_) => format!("{family} endpoints on {node} to which {me} has no route"),
                Outage::Sick(Some(_)) => format!("{family} endpoints on {node}, which has failed a check"),
                Outage::Sick(None) | Outage::Lossy => format!("endpoints on {node}, which has failed a check"),
                Outage::Suspected | Outage::Silent | Outage::Abandoned | Outage::GivenUp | Outage::Booting => {
                    let family = if is_local { format!("{family} ") } else { String::new() };
                    format!("{family}endpoints on {node}, which has failed")
                }
            };
            warnings.insert(format!("new connections {verb} the {endpoints}"));
        }
        explanation.warnings.extend(warnings);
    }

    /// Subtracts the endpoints that Kubernetes still considers ready, and leads with the outage if no other is left.
    fn add_lost_endpoints(&self, key: &ObjectKey, explanation: &mut Explanation) {
        let down = self.down_nodes();
        let state = self.avoidance.state.borrow();
        let can_serve = |endpoint: &&Endpoint| {
            let is_down = endpoint.node.as_deref().is_some_and(|node| down.contains(node));
            // A pod that only this node has no route to may serve through the others.
            let outage = endpoint.address.and_then(|address| state.avoidance.endpoints.get(&address));
            let has_outage = outage.is_some_and(|(_, outage)| !matches!(outage, Outage::Unrouted(_)));
            endpoint.usable && !is_down && !has_outage
        };
        let endpoints = self.node.snapshot().cluster.endpoints_of(key);
        explanation.endpoints.0 = Endpoint::count_pods(endpoints.iter().filter(can_serve));

        for fault in self.faults.iter().filter(|fault| fault.code == FaultCode::EndpointsDown) {
            if fault.name_of("Service") == Some(&explanation.service) {
                explanation.summary.clone_from(&fault.message);
                (explanation.cause, explanation.pending) = (None, false);
            }
        }
    }

    /// Adds the verdict on the machine of each node that has left gossip.
    fn add_machines(&self, explanation: &mut Explanation) {
        let down = self.down_nodes();
        for verdict in &mut explanation.nodes {
            if let Some(sentence) = down.sentence(&verdict.node) {
                verdict.reason = sentence;
            }
            verdict.reason.push_str(match self.node.machines().state(&verdict.node) {
                MachineState::Dead(_) if self.node.reports_health() => "; reported, so that its endpoints fail",
                MachineState::WithoutSpeaker => "; its machine still runs",
                MachineState::Dead(_) | MachineState::Member | MachineState::Unverifiable => continue,
            });
        }
    }

    pub(super) fn members(&self) -> Vec<Member> {
        self.node.snapshot().view.members.values().map(|identity| self.member(identity)).collect()
    }

    pub(super) fn member(&self, identity: &Identity) -> Member {
        let view = &self.node.snapshot().view;
        let started = |boot: u64| {
            let millis = i64::try_from(boot).unwrap_or(i64::MAX);
            jiff::Timestamp::from_millisecond(millis).map_or_else(|_| boot.to_string(), |time| time.to_string())
        };
        let facts = view.facts.get(&identity.name);
        let snapshot = self.node.snapshot();
        let impairments = snapshot.impairments(&identity.name).iter();
        let causes: BTreeSet<_> =
            impairments.filter(|it| snapshot.is_fault_of(&identity.name, it)).map(|it| it.cause).collect();
        Member {
            name: identity.name.to_string(),
            address: identity.addr.to_string(),
            started: started(identity.boot),
            rejoins: identity.rejoins,
            owns: self.node.plan().owners.values().filter(|owner| **owner == identity.name).count(),
            me: identity.name == view.me.name,
            version: facts.map(|facts| facts.version.clone()),
            interfaces: facts.map(|facts| facts.interfaces.keys().cloned().collect()),
            draining: facts.is_some_and(|facts| facts.draining),
            impairments: causes.iter().map(ToString::to_string).collect(),
            flapping: view.flapping.contains(&identity.name),
        }
    }

    fn layer2(&self) -> Layer2 {
        let status = self.node.links().layer2();
        let address = |announcement: &Announcement| {
            let vip = status.vips.get(&announcement.vip);
            let counters = vip.map_or_default(|vip| vip.counters);
            Address {
                address: announcement.vip,
                services: announcement.services.iter().map(ToString::to_string).collect(),
                interfaces: vip.map_or_default(|vip| vip.interfaces.names().map(str::to_owned).collect()),
                requests_received: counters.requests_received,
                responses_sent: counters.responses_sent,
                gratuitous_sent: counters.gratuitous_sent,
                gateway_sent: counters.gateway_sent,
                dropped: counters.dropped,
                conflicts: counters.conflicts,
            }
        };
        let in_use = status.in_use.iter().map(|other| InUse {
            address: other.vip,
            mac: other.mac.to_string(),
            interface: other.interface.clone(),
        });
        let conditions = self.node.kernel_settings().iter().map(|setting| Condition {
            interface: setting.interface.clone(),
            kind: setting.kind.clone(),
            message: setting.message.clone(),
        });
        Layer2 {
            node: self.args.node_name.clone(),
            addresses: self.node.plan().l2.iter().map(address).collect(),
            in_use: in_use.collect(),
            interfaces: interfaces(&self.node),
            stalled: status.stalled,
            conditions: conditions.collect(),
        }
    }
}

/// The interfaces of a node, with the errors of their packet sockets.
fn interfaces(node: &Node) -> Vec<Interface> {
    let links = node.links();
    let replies = faults::ReturnRoutes::of(node);

    // A veth has no parent here if its other end is in another network namespace.
    let mut veths = BTreeSet::new();
    for link in links.all().iter() {
        let mut subnets = link.addresses.iter().filter(|network| network.prefix_len() < network.max_prefix_len());
        let has_subnet = subnets.any(|network| Some(network.addr()) != link.link_local().map(IpAddr::V6));
        if matches!(&link.kind, Kind::Other(kind) if kind == "veth") && link.parent.is_none() && !has_subnet {
            veths.insert(link.name.as_str());
        }
    }

    let status = |interface: &NodeInterface| {
        let error = links.layer2().interfaces.get(&interface.name).and_then(|status| status.error.as_ref());
        let reason = match (&interface.usable, error) {
            (Err(reason), _) => reason.clone(),
            (Ok(_), Some(error)) => ferrolb_daemon::error_chain(error.as_ref()),
            (Ok(_), None) => String::new(),
        };
        let (name, mac) = (interface.name.clone(), interface.mac.clone());
        let announces = reason.is_empty();
        let replies_via = links.all().by_name(&name).map(|link| replies.gateways_on(link).collect());
        Interface {
            replies_via: replies_via.unwrap_or_default(),
            of_pod: !announces && veths.contains(name.as_str()),
            name,
            mac,
            announces,
            reason,
        }
    };
    links.interfaces().iter().map(status).collect()
}

pub(super) fn json(value: impl Serialize) -> Result<Reply, String> {
    serde_json::to_value(value).map(|value| Reply::Ready(Response::Ok(value))).map_err(|error| error.to_string())
}

pub(super) fn send(client: oneshot::Sender<Reply>, reply: Result<Reply, String>) {
    // The client may be gone.
    drop(client.send(reply.unwrap_or_else(|error| Reply::Ready(Response::Error(error)))));
}
