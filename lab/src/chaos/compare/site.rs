//! A lab in which events happen: its Services, the roles of its nodes, and the faults that hit more than a chaos run's do.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use ferrolb_api::DEFAULT_NAMESPACE;
use serde_json::{Value, json};

use crate::binaries;
use crate::chaos::{Addresses, Fault, LabTarget, Target as _};
use crate::clock;
use crate::defect::Defect;
use crate::error::Error;
use crate::lab::{Flows, Lab};
use crate::layout::{BACKEND_PORT, SWITCH};
use crate::namespaces::{KUBECONFIG, KUBECTL, LAB_FOLDER};
use crate::pools::{ROUTER, layer_2_pool, routed_pool};
use crate::protocol::{Carrier, Request};

/// The address in layer 2, which has a TCP port and a UDP port.
pub(super) const IN_LAYER_2: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 10, 52, 1));
/// The addresses with BGP. TCP has its own, because a UDP port would keep ferrolb from moving it.
pub(super) const ROUTED_TCP: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 20, 0, 1));
pub(super) const ROUTED_UDP: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 20, 0, 2));
pub(super) const PORT: u16 = 80;
const SERVICES: [(&str, IpAddr, &[&str]); 3] =
    [("both", IN_LAYER_2, &["TCP", "UDP"]), ("tcp", ROUTED_TCP, &["TCP"]), ("udp", ROUTED_UDP, &["UDP"])];

/// Timeout for the products to converge. MetalLB joins the parts of a split cluster only once a minute.
const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(180);
/// The label by which both products give up a node.
const EXCLUDED: &str = "node.kubernetes.io/exclude-from-external-load-balancers";
/// Script that connects the node `$1`, whose address is `$2`, to the API server `$3` beside the switch.
const SIDE_LINK: &str = "ip link add side up type veth peer name veth-api netns $1
    ip route add $2 dev side; ip -n $1 link set veth-api up; ip -n $1 route add $3 dev veth-api src $2";

/// The place of a node at the start of an event. Events name nodes only by this, so that they hit both products alike.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    /// The owner of the address in layer 2.
    Owner,
    /// The node after the owner, by number.
    Second,
    Third,
}

/// A lab at the start of an event.
pub(super) struct Site<'a> {
    lab: &'a Lab,
    /// All nodes, in the order of their roles.
    nodes: Vec<String>,
    /// The nodes that have pods.
    pods: RefCell<Vec<String>>,
    /// The long-lived clients.
    pub(super) sessions: RefCell<Flows>,
}

/// The values of a lab for the comparison.
pub(super) fn values() -> String {
    [layer_2_pool(DEFAULT_NAMESPACE, "10.10.52.0/24"), routed_pool(DEFAULT_NAMESPACE, "10.20.0.0/24")].join("---\n")
}

/// Puts the comparison's Services in the place of the lab's own.
pub(super) fn prepare(lab: &Lab) -> Result<(), Error> {
    // MetalLB distributes no routes to pods.
    lab.done(&Request::NetworkPlugin { enabled: true })?;
    // A veth passes on the sender's hash, which changes with each retransmission. A real router would keep the path.
    shell(lab, "client", "sysctl --ignore net.core.txrehash=0", &[])?;
    lab.remove("web.yaml")?;
    lab.remove("web-endpoints.yaml")?;

    let service = |(name, address, protocols): (&str, IpAddr, &[&str])| {
        json!({
            "apiVersion": "v1", "kind": "Service", "metadata": { "name": name },
            "spec": { "type": "LoadBalancer", "loadBalancerIP": address, "ports": ports(protocols, PORT) },
        })
    };
    lab.apply("services.yaml", &list(&SERVICES.map(service)))?;
    let nodes = lab.layout().node_names();
    apply_endpoints(lab, &nodes, &nodes)
}

/// Waits until one node answers in layer 2, and the router uses all nodes. Returns the owner.
pub(super) fn converge(lab: &Lab) -> Result<String, Error> {
    let count = lab.layout().nodes().count();
    let check = || {
        for address in [ROUTED_TCP, ROUTED_UDP] {
            if lab.next_hops(ROUTER, address).ok()?.len() != count {
                return None;
            }
        }
        let mut owners = lab.answerers("gateway", &[IN_LAYER_2]).ok()?.remove(&IN_LAYER_2)?;
        if owners.len() == 1 { owners.pop_first() } else { None }
    };
    clock::until("one node answers, and the router uses all nodes", CONVERGENCE_TIMEOUT, Duration::from_secs(1), check)
}

fn list(items: &[Value]) -> String {
    json!({ "apiVersion": "v1", "kind": "List", "items": items }).to_string()
}

fn ports(protocols: &[&str], port: u16) -> Vec<Value> {
    let entry = |protocol: &&str| json!({ "name": protocol.to_lowercase(), "protocol": protocol, "port": port });
    protocols.iter().map(entry).collect()
}

/// Gives all Services an endpoint on each node of `pods`. Those on the nodes of `ready` are ready.
fn apply_endpoints(lab: &Lab, pods: &[String], ready: &[String]) -> Result<(), Error> {
    let mut endpoints = Vec::new();
    for node in lab.current_layout()?.nodes().filter(|node| pods.contains(&node.name)) {
        let addresses = node.pod.as_ref().map(|pod| &pod.addresses);
        let is_ready = ready.contains(&node.name);
        let conditions = json!({ "ready": is_ready, "serving": is_ready, "terminating": false });
        endpoints.push(json!({ "addresses": addresses, "nodeName": node.node_name(), "conditions": conditions }));
    }
    let slice = |(name, _, protocols): (&str, IpAddr, &[&str])| {
        json!({
            "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice",
            "metadata": { "name": name, "labels": { "kubernetes.io/service-name": name } },
            "addressType": "IPv4", "ports": ports(protocols, BACKEND_PORT), "endpoints": endpoints,
        })
    };
    lab.apply("endpoints.yaml", &list(&SERVICES.map(slice)))
}

fn shell(lab: &Lab, place: &str, script: &str, arguments: &[&str]) -> Result<(), Error> {
    LabTarget::new(lab, 0).shell(place, &format!("set -e; {script}"), arguments)
}

impl<'a> Site<'a> {
    /// Waits until the lab has converged, and assigns the roles.
    pub(super) fn new(lab: &'a Lab) -> Result<Self, Error> {
        let owner = converge(lab)?;
        let mut nodes = lab.layout().node_names();
        let position = nodes.iter().position(|node| *node == owner).unwrap_or_default();
        nodes.rotate_left(position);
        Ok(Self { lab, pods: RefCell::new(nodes.clone()), nodes, sessions: RefCell::new(lab.flows()?) })
    }

    pub(super) fn nodes(&self) -> &[String] {
        &self.nodes
    }

    /// The nodes that have pods.
    pub(super) fn pods(&self) -> Vec<String> {
        self.pods.borrow().clone()
    }

    /// The host with that role. The lab refuses the empty name of a role that a small cluster lacks.
    pub(super) fn node(&self, role: Role) -> String {
        self.nodes.get(role as usize).cloned().unwrap_or_default()
    }

    /// The name of the Node with that role.
    pub(super) fn node_name(&self, role: Role) -> Result<String, Error> {
        let layout = self.lab.current_layout()?;
        Ok(layout.node(&self.node(role)).map_or_default(|node| node.node_name().to_owned()))
    }

    /// Puts the pods on these nodes; on all, without a role.
    pub(super) fn serve_from(&self, roles: &[Role]) -> Result<(), Error> {
        let pods = if roles.is_empty() { self.nodes.clone() } else { self.with_roles(roles) };
        apply_endpoints(self.lab, &pods, &pods)?;
        self.pods.replace(pods);
        Ok(())
    }

    pub(super) fn with_roles(&self, roles: &[Role]) -> Vec<String> {
        roles.iter().map(|role| self.node(*role)).collect()
    }

    pub(super) fn inject(&self, fault: &Fault) -> Result<(), Error> {
        LabTarget::new(self.lab, 0).inject(fault)
    }

    pub(super) fn heal_after(&self, role: Role, time: Duration) -> Result<(), Error> {
        clock::pause(time);
        self.lab.heal(&self.node(role))
    }

    pub(super) fn kubectl(&self, arguments: &[&str]) -> Result<(), Error> {
        self.kubectl_on(SWITCH, arguments)
    }

    fn kubectl_on(&self, place: &str, arguments: &[&str]) -> Result<(), Error> {
        let script = format!("{KUBECTL} --kubeconfig={KUBECONFIG} --cache-dir={LAB_FOLDER}/kubectl-cache \"$@\"");
        shell(self.lab, place, &script, arguments)
    }

    /// Freezes all speakers at the same moment.
    pub(super) fn stall_all(&self, time: Duration) -> Result<(), Error> {
        let mut arguments = vec![time.as_secs_f64().to_string()];
        for process in self.lab.state()?.processes.iter().filter(|process| process.name.starts_with("speaker-")) {
            arguments.push(process.pid.map_or_default(|pid| pid.to_string()));
        }
        let script = r#"time=$1; shift; kill -STOP "$@"; sleep $time; kill -CONT "$@""#;
        shell(self.lab, SWITCH, script, &arguments.iter().map(String::as_str).collect::<Vec<_>>())
    }

    /// Excludes a node from load balancers, and calls `during` once another node has taken over.
    pub(super) fn while_excluded(&self, role: Role, during: impl FnOnce() -> Result<(), Error>) -> Result<(), Error> {
        let (node, name) = (self.node(role), self.node_name(role)?);
        self.kubectl(&["label", "node", &name, &format!("{EXCLUDED}=")])?;
        clock::pause(Duration::from_secs(5));
        self.lab.wait_for("another node has taken over", |lab| {
            let owners = lab.answerers("gateway", &[IN_LAYER_2]).ok()?.remove(&IN_LAYER_2)?;
            (!owners.is_empty() && !owners.contains(&node)).then_some(())
        })?;
        during()?;
        self.kubectl(&["label", "node", &name, &format!("{EXCLUDED}-")])
    }

    pub(super) fn replace(&self, role: Role, addresses: Addresses) -> Result<(), Error> {
        self.lab.replace(&self.node(role), addresses == Addresses::New)?;
        apply_endpoints(self.lab, &self.pods(), &self.pods())
    }

    pub(super) fn freeze_proxy(&self, role: Role) -> Result<(), Error> {
        self.lab.impair(&self.node(role), Defect::StaleProxy)
    }

    pub(super) fn without_api_server(&self, role: Role, time: Duration) -> Result<(), Error> {
        let node = self.node(role);
        self.lab.impair(&node, Defect::ApiServer)?;
        if self.kubectl_on(&node, &["get", "--raw=/readyz", "--request-timeout=1s"]).is_ok() {
            return Err(Error::Refused { reason: format!("{node} still reaches the API server") });
        }
        self.heal_after(role, time)
    }

    pub(super) fn fill_conntrack(&self, role: Role, seconds: u32) -> Result<(), Error> {
        let program = binaries::lab()?.to_string_lossy().into_owned();
        shell(self.lab, &self.node(role), r#""$1" fill-conntrack $2"#, &[&program, &seconds.to_string()])
    }

    /// Separates these nodes from all other hosts and from the API server.
    pub(super) fn cut_off(&self, roles: &[Role], time: Duration) -> Result<(), Error> {
        let away = self.with_roles(roles);
        let mut rest = self.lab.layout().places();
        rest.retain(|place| !away.contains(place) && (place == SWITCH || self.lab.layout().host(place).is_some()));
        self.lab.partition(&[away, rest])?;
        clock::pause(time);
        self.inject(&Fault::Reunite)
    }

    /// Sets the carriers of all nodes, and of further hosts, at the same moment.
    fn set_carriers(&self, further: &[&str], carrier: Carrier) -> Result<(), Error> {
        let state = if carrier == Carrier::Up { "up" } else { "down" };
        let hosts: Vec<&str> = self.nodes.iter().map(String::as_str).chain(further.iter().copied()).collect();
        shell(self.lab, SWITCH, &format!("for host; do echo link set $host {state}; done | ip -batch -"), &hosts)
    }

    fn while_switch_is_off(&self, during: impl FnOnce() -> Result<(), Error>) -> Result<(), Error> {
        let further = ["client", "gateway", ROUTER];
        self.set_carriers(&further, Carrier::Down)?;
        during()?;
        self.set_carriers(&further, Carrier::Up)
    }

    pub(super) fn switch_off(&self, time: Duration) -> Result<(), Error> {
        self.while_switch_is_off(|| {
            clock::pause(time);
            Ok(())
        })
    }

    /// The switch is off for 80 s, and one node still reaches the API server, as if it ran there. Kubernetes gives the other nodes and
    /// their pods up after 50 s.
    pub(super) fn switch_off_beside_api_server(&self, role: Role) -> Result<(), Error> {
        let (node, layout) = (self.node(role), self.lab.current_layout()?);
        let mut arguments = vec![node.clone()];
        let addresses = layout.node(&node).map(crate::Host::address).into_iter().chain(layout.api_addresses());
        arguments.extend(addresses.map(|address| address.to_string()));
        shell(self.lab, SWITCH, SIDE_LINK, &arguments.iter().map(String::as_str).collect::<Vec<_>>())?;

        let others: BTreeSet<&str> =
            layout.nodes().filter(|other| other.name != node).map(crate::Host::node_name).collect();
        let set_ready = |status: &str| {
            let patch = json!({ "status": { "conditions": [{ "type": "Ready", "status": status }] } }).to_string();
            others
                .iter()
                .try_for_each(|name| self.kubectl(&["patch", "node", name, "--subresource=status", "-p", &patch]))
        };
        self.while_switch_is_off(|| {
            clock::pause(Duration::from_secs(50));
            self.kubectl_on(&node, &["get", "--raw=/readyz"])?;
            set_ready("Unknown")?;
            apply_endpoints(self.lab, &self.pods(), std::slice::from_ref(&node))?;
            clock::pause(Duration::from_secs(30));
            Ok(())
        })?;

        // The kubelets report again some seconds later.
        clock::pause(Duration::from_secs(5));
        set_ready("True")?;
        apply_endpoints(self.lab, &self.pods(), &self.pods())?;
        shell(self.lab, SWITCH, "ip link delete side", &[])
    }

    /// The nodes and further hosts have no carrier for 5 s. Ports then drop frames for 15 s, and the owner's for 4 s more. All
    /// connections send in those 4 s.
    pub(super) fn spanning_tree(&self, further: &[&str]) -> Result<(), Error> {
        let owner = self.node(Role::Owner);
        self.set_carriers(further, Carrier::Down)?;
        self.nodes.iter().try_for_each(|node| self.lab.cut(node))?;
        clock::pause(Duration::from_secs(5));
        self.set_carriers(further, Carrier::Up)?;
        clock::pause(Duration::from_secs(15));

        self.nodes.iter().filter(|node| **node != owner).try_for_each(|node| self.lab.uncut(node))?;
        clock::pause(Duration::from_millis(1_500));
        self.sessions.borrow_mut().check_within(Duration::ZERO)?;
        clock::pause(Duration::from_millis(2_500));
        self.lab.uncut(&owner)
    }

    /// All nodes lose power. They reach the API server 5 s after their boot.
    pub(super) fn cut_power(&self, time: Duration) -> Result<(), Error> {
        self.nodes.iter().try_for_each(|node| self.lab.kill(node))?;
        clock::pause(time);
        let hide = "nft 'table inet late { chain input { type filter hook input priority 0; iifname br0 drop; }; }'";
        shell(self.lab, SWITCH, hide, &[])?;
        self.lab.heal_all()?;
        clock::pause(Duration::from_secs(5));
        shell(self.lab, SWITCH, "nft delete table inet late", &[])?;
        // A kubelet would start a speaker again that has given up.
        self.lab.heal_all()
    }

    /// The links of all nodes go down and lose their addresses, as when a network manager restarts.
    pub(super) fn restart_networking(&self, time: Duration) -> Result<(), Error> {
        let script = "for node; do ip -n $node link set eth0 down; ip -n $node address flush dev eth0; done";
        shell(self.lab, SWITCH, script, &self.nodes.iter().map(String::as_str).collect::<Vec<_>>())?;
        clock::pause(time);
        self.nodes.iter().try_for_each(|node| self.lab.carrier(node, Carrier::Up))
    }
}
