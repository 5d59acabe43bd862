//! The cluster of the tests: three nodes and one Service.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Instant;

use ferrolb_config::{Config, Labels, Origin, Resource, Resources, parse};
use ferrolb_fib::return_path::Gateways;
use ferrolb_gossip::{self as gossip, Claim, Identity, NodeName, View, WinningClaim};
use ferrolb_source::{Age, Cluster, ClusterIps, ObjectKey, Service, project_endpoints};
use ferrolb_speaker::node::{Input, Output};
use ferrolb_speaker::plan::{HostState, Options, TimerState, plan};
use ferrolb_speaker::{Node, NodePlan, Snapshot};

pub(crate) const VIP: &str = "10.0.0.1"; // ranked node-b, node-a, node-c

pub(crate) fn name(text: &str) -> NodeName {
    NodeName::from(text)
}

pub(crate) fn vip() -> IpAddr {
    VIP.parse().unwrap()
}

pub(crate) fn resources(l2: &str) -> Resources {
    Resources {
        pools: vec![Resource {
            origin: Origin::resource("IPAddressPool", "lb", "default"),
            name: "default".to_owned(),
            labels: Labels::new(),
            spec: serde_yaml::from_str("addresses: [10.0.0.0/24]").unwrap(),
        }],
        l2_advertisements: vec![Resource {
            origin: Origin::resource("L2Advertisement", "lb", "all"),
            name: "all".to_owned(),
            labels: Labels::new(),
            spec: serde_yaml::from_str(l2).unwrap(),
        }],
        ..Resources::default()
    }
}

pub(crate) fn service(spec: &str, ip: &str) -> Service {
    let yaml = format!(
        "{{metadata: {{name: web, labels: {{app: web}}}}, spec: {{type: LoadBalancer, clusterIP: 10.96.0.1, {spec}}}, \
         status: {{loadBalancer: {{ingress: [{{ip: {ip}}}]}}}}}}"
    );
    Service::project(&serde_yaml::from_str(&yaml).unwrap(), Age::default(), ClusterIps::AsWritten)
}

pub(crate) fn endpoints(text: &str) -> Vec<ferrolb_source::Endpoint> {
    let yaml = format!(
        "{{metadata: {{name: web, labels: {{kubernetes.io/service-name: web}}}}, addressType: IPv4, endpoints: {text}}}"
    );
    project_endpoints(&serde_yaml::from_str(&yaml).unwrap()).unwrap().1
}

pub(crate) fn web() -> ObjectKey {
    ObjectKey::new("default", "web")
}

#[derive(Debug)]
pub(crate) struct World {
    pub(crate) cluster: Cluster,
    pub(crate) config: Arc<Config>,
    pub(crate) view: View,
    pub(crate) options: Options,
    pub(crate) host: HostState,
    pub(crate) timers: TimerState,
}

impl World {
    pub(crate) fn new() -> Self {
        let mut cluster = Cluster { resources: resources("{}").into(), ..Cluster::default() };
        for node in ["node-a", "node-b", "node-c"] {
            cluster.nodes.insert(node.to_owned(), Arc::default());
        }
        cluster.services.insert(web(), Arc::new(service("", VIP)));
        cluster.endpoints.insert(web(), Arc::new(endpoints("[{addresses: [10.244.0.1], nodeName: node-c}]")));
        let identity = |node: &str| Identity::new(name(node), "192.0.2.1:7946".parse().unwrap(), 1);
        let view = View {
            members: ["node-a", "node-b", "node-c"].map(|node| (name(node), identity(node))).into(),
            ready: true,
            ..View::new(identity("node-a"))
        };
        let config = Arc::new(parse(&cluster.resources).config);
        Self {
            cluster,
            config,
            view,
            options: Options::default(),
            host: HostState::default(),
            timers: TimerState::default(),
        }
    }

    pub(crate) fn l2(&mut self, yaml: &str) {
        self.cluster.resources = resources(yaml).into();
        self.config = Arc::new(parse(&self.cluster.resources).config);
    }

    /// Replaces the configuration by that of Helm values.
    pub(crate) fn values(&mut self, values: &serde_json::Value) {
        self.cluster.resources = ferrolb_config::legacy::from_values(values, "values.yaml").unwrap().into();
        self.config = Arc::new(parse(&self.cluster.resources).config);
    }

    pub(crate) fn claim(&mut self, owner: &str, epoch: u64) {
        self.claim_for(vip(), owner, epoch);
    }

    pub(crate) fn claim_for(&mut self, vip: IpAddr, owner: &str, epoch: u64) {
        let claim = Claim { vip, epoch, owner: name(owner), boot: 1, released: false };
        self.view.claims.insert(vip, Arc::new(WinningClaim { claim, reasserted: 0 }));
    }

    /// Changes a Node object.
    pub(crate) fn node(&mut self, name: &str, edit: impl FnOnce(&mut ferrolb_source::Node)) {
        edit(Arc::make_mut(self.cluster.nodes.get_mut(name).unwrap()));
    }

    /// Adds a Service with its own address, which any node may announce.
    pub(crate) fn serve(&mut self, name: &str, ip: &str) {
        let key = ObjectKey::new("default", name);
        self.cluster.services.insert(key.clone(), Arc::new(service("", ip)));
        self.cluster.endpoints.insert(key, Arc::new(endpoints("[{addresses: [10.244.0.1]}]")));
    }

    /// The state machine of `me` after it has received this cluster, and its outputs.
    pub(crate) fn machine(&self, me: &str, now: Instant) -> (Node, Vec<Output>) {
        let mut node = Node::new(name(me), self.options.clone(), Arc::new(self.view.clone()));
        node.handle(now, Input::Cluster(Arc::new(self.cluster.clone())));
        let outputs = take_outputs(&mut node);
        (node, outputs)
    }

    /// Passes the current members and claims to a state machine.
    pub(crate) fn send_view(&self, node: &mut Node, now: Instant) -> Vec<Output> {
        node.handle(now, Input::View(Arc::new(self.view.clone())));
        take_outputs(node)
    }

    pub(crate) fn snapshot(&self, me: &str) -> Snapshot {
        Snapshot {
            me: name(me),
            options: self.options.clone(),
            config: Some(Arc::clone(&self.config)),
            routing_only: None,
            return_gateways: Gateways::new(),
            cluster: Arc::new(self.cluster.clone()),
            view: Arc::new(self.view.clone()),
            host: self.host.clone(),
            timers: self.timers.clone(),
        }
    }

    pub(crate) fn plan(&self, me: &str) -> NodePlan {
        plan(&self.snapshot(me))
    }

    pub(crate) fn code(&self, me: &str) -> &'static str {
        self.plan(me).verdicts[0].reason.code()
    }

    pub(crate) fn edit(&mut self, spec: &str) {
        self.cluster.services.insert(web(), Arc::new(service(spec, VIP)));
    }
}

pub(crate) fn take_outputs(node: &mut Node) -> Vec<Output> {
    std::iter::from_fn(|| node.poll()).collect()
}

/// The claimed addresses.
pub(crate) fn claimed(outputs: &[Output]) -> Vec<IpAddr> {
    let claims = outputs.iter().filter_map(|output| {
        if let Output::Gossip(gossip::Input::Claim { vips, .. }) = output { Some(vips) } else { None }
    });
    claims.flatten().copied().collect()
}

/// The addresses that are announced by L2.
pub(crate) fn announced(node: &Node) -> Vec<IpAddr> {
    node.plan().l2.iter().map(|announcement| announcement.vip).collect()
}

#[expect(clippy::disallowed_methods, reason = "the start of virtual time")]
pub(crate) fn start() -> Instant {
    Instant::now()
}
