//! A scenario whose record is replayed.

use std::collections::BTreeMap;
use std::fs;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use ferrolb_config::{Labels, Origin, Resource, Resources};
use ferrolb_fib::links::{Change, Kind, Link, Links};
use ferrolb_gossip::{self as gossip, Claim, Facts, Identity, LostMember, NodeName, View, WinningClaim};
use ferrolb_source::{Age, Cluster, ClusterIps, ObjectKey, Service, project_endpoints};
use ferrolb_speaker::Node;
use ferrolb_speaker::node::{Input, Observation, Output};
use ferrolb_speaker::plan::{HostState, Options};
use ferrolb_speaker::record::{Recorder, Replay, Settings, replay};
use jiff::Timestamp;
use prometheus::IntCounter;

/// More than any of these tests needs.
const DEADLINE: Duration = Duration::from_secs(60);

/// The password of a peer, which no record may hold.
pub(crate) const PASSWORD: &str = "correct-horse-battery";

/// A node, its inputs, and its record.
pub(crate) struct Scenario {
    node: Node,
    pub(crate) recorder: Option<Recorder>,
    pub(crate) written: IntCounter,
    pub(crate) lost: IntCounter,
    steps: u64,
    pub(crate) cluster: Cluster,
    pub(crate) view: View,
    began: Instant,
    now: Instant,
}

fn resource<S>(kind: &str, name: &str, yaml: &str) -> Resource<S>
where
    S: serde::de::DeserializeOwned,
{
    Resource {
        origin: Origin::resource(kind, "lb", name),
        name: name.to_owned(),
        labels: Labels::new(),
        spec: serde_yaml::from_str(yaml).unwrap(),
    }
}

pub(crate) fn resources(pool: &str) -> Resources {
    let peer = format!("{{myASN: 64512, peerASN: 64513, peerAddress: 192.0.2.9, password: {PASSWORD}}}");
    Resources {
        pools: vec![resource("IPAddressPool", "default", &format!("addresses: [{pool}]"))],
        l2_advertisements: vec![resource("L2Advertisement", "all", "{nodeSelectors: [{matchLabels: {rack: a}}]}")],
        bgp_advertisements: vec![resource("BGPAdvertisement", "routed", "{localPref: 7}")],
        bgp_peers: vec![resource("BGPPeer", "router", &peer)],
        ..Resources::default()
    }
}

pub(crate) fn settings(folder: &Path, limit: u64) -> Settings {
    let counter = |name: &str| IntCounter::new(name, name).unwrap();
    Settings {
        folder: folder.to_owned(),
        limit,
        program: "ferrolb-speaker",
        version: "0.1.0",
        flags: BTreeMap::from([("--source".to_owned(), "kube".to_owned())]),
        written: counter("written"),
        lost: counter("lost"),
    }
}

#[expect(clippy::disallowed_methods, reason = "the start of virtual time")]
pub(crate) fn start() -> Instant {
    Instant::now()
}

pub(crate) fn wall() -> Timestamp {
    "2026-11-21T18:00:00Z".parse().unwrap()
}

impl Scenario {
    /// The node `node-a` among three nodes, with a Service.
    pub(crate) fn new(folder: &Path, limit: u64) -> Self {
        Self::with_options(folder, limit, Options::default())
    }

    pub(crate) fn with_options(folder: &Path, limit: u64, options: Options) -> Self {
        let mut cluster = Cluster { resources: resources("10.0.0.0/16").into(), ..Cluster::default() };
        for node in ["node-a", "node-b", "node-c"] {
            let labels = [("rack", "a")].into();
            cluster
                .nodes
                .insert(node.to_owned(), Arc::new(ferrolb_source::Node { labels, ..ferrolb_source::Node::default() }));
        }
        let identity = |node: &str| Identity::new(NodeName::from(node), "192.0.2.1:7946".parse().unwrap(), 1);
        let settings = settings(folder, limit);
        let (written, lost) = (settings.written.clone(), settings.lost.clone());
        let now = start();
        let mut scenario = Self {
            node: Node::new("node-a".into(), options, Arc::new(View::new(identity("node-a")))),
            recorder: Some(Recorder::new(settings, wall()).unwrap()),
            written,
            lost,
            steps: 0,
            cluster,
            view: View { ready: true, ..View::new(identity("node-a")) },
            began: now,
            now,
        };
        scenario.serve("web", "10.0.0.1");
        for node in ["node-b", "node-c"] {
            scenario.view.members.insert(node.into(), identity(node));
            let facts = Facts { interfaces: [("eth0".to_owned(), [2, 0, 0, 0, 0, 9])].into(), ..Facts::default() };
            scenario.view.facts.insert(node.into(), Arc::new(facts));
        }
        scenario
    }

    /// Adds a Service with its own address.
    pub(crate) fn serve(&mut self, name: &str, ip: &str) {
        let yaml = format!(
            "{{metadata: {{name: {name}, creationTimestamp: 2026-01-01T00:00:00Z, annotations: {{metallb.io/allow-shared-ip: {PASSWORD}, \
               metallb.universe.tf/allow-shared-ips: {PASSWORD}}}}}, spec: {{type: LoadBalancer, \
               clusterIP: 10.96.0.1, ports: [{{port: 80}}]}}, status: {{loadBalancer: {{ingress: [{{ip: {ip}}}]}}}}}}"
        );
        let slice = format!(
            "{{metadata: {{name: {name}, labels: {{kubernetes.io/service-name: {name}}}}}, addressType: IPv4, \
               endpoints: [{{addresses: [10.244.0.1], nodeName: node-c}}]}}"
        );
        let key = ObjectKey::new("default", name);
        let age = Age { created: Some(wall()), ..Age::read_at("web.yaml", 0, 0) };
        let service = Service::project(&serde_yaml::from_str(&yaml).unwrap(), age, ClusterIps::AsWritten);
        self.cluster.services.insert(key.clone(), Arc::new(service));
        let (_, endpoints) = project_endpoints(&serde_yaml::from_str(&slice).unwrap()).unwrap();
        self.cluster.endpoints.insert(key, Arc::new(endpoints));
    }

    pub(crate) fn claim(&mut self, ip: &str, owner: &str, epoch: u64) {
        let vip: IpAddr = ip.parse().unwrap();
        let claim = Claim { vip, epoch, owner: owner.into(), boot: 1, released: false };
        self.view.claims.insert(vip, Arc::new(WinningClaim { claim, reasserted: 0 }));
    }

    pub(crate) fn forward(&mut self, time: Duration) {
        self.now += time;
    }

    /// Passes in an input, and leaves the outputs in the node's queue.
    pub(crate) fn step(&mut self, input: Option<Input>) {
        let elapsed = self.now.saturating_duration_since(self.began);
        self.recorder.as_mut().unwrap().handle(&mut self.node, self.now, input, || wall() + elapsed);
        self.steps += 1;
    }

    fn handle(&mut self, input: Option<Input>) -> Vec<Output> {
        self.step(input);
        self.poll()
    }

    /// Empties the node's queue, and hands the inputs in it back, as the speaker does.
    fn poll(&mut self) -> Vec<Output> {
        let mut outputs = Vec::new();
        while let Some(output) = self.node.poll() {
            if let Output::Handle(input) = output {
                self.step(Some(input));
            } else {
                outputs.push(output);
            }
        }
        outputs
    }

    /// Shows the node one link, with its gossip address and the subnet of the pool.
    pub(crate) fn set_carrier(&mut self, carrier: bool) {
        let mut links = Links::default();
        links.apply(Change::Link(Link {
            index: 2,
            name: "eth0".to_owned(),
            mac: Some([2, 0, 0, 0, 0, 1]),
            up: true,
            carrier,
            arp: true,
            broadcast: true,
            loopback: false,
            master: None,
            kind: Kind::Device,
            parent: None,
            mtu: 1500,
            addresses: Vec::new(),
            routes: [].into(),
        }));
        for address in ["192.0.2.1/24", "10.0.255.1/16"] {
            links.apply(Change::Address { index: 2, address: address.parse().unwrap() });
        }
        self.observe(Observation::Links(links.into()));
        self.poll();
    }

    /// Lets gossip declare a node down.
    pub(crate) fn lose(&mut self, node: &str) {
        self.view.members.remove(node);
        let lost = self.view.facts.remove_entry(node);
        self.view.lost.extend(lost.map(|(node, facts)| (node, LostMember { boot: 1, facts })));
    }

    /// Passes in an observation, which records do not contain.
    pub(crate) fn observe(&mut self, observation: Observation) {
        self.node.observe(self.now, observation);
    }

    pub(crate) fn cluster_changed(&mut self) -> Vec<Output> {
        self.handle(Some(Input::Cluster(Arc::new(self.cluster.clone()))))
    }

    pub(crate) fn view_changed(&mut self) -> Vec<Output> {
        self.view.version += 1;
        self.handle(Some(Input::View(Arc::new(self.view.clone()))))
    }

    pub(crate) fn links_changed(&mut self, interfaces: &[&str]) {
        let interfaces = interfaces.iter().map(|&name| name.to_owned()).collect();
        self.handle(Some(Input::Host(HostState { interfaces: Some(interfaces), ..HostState::default() })));
    }

    pub(crate) fn address_seen(&mut self, ip: &str) {
        self.handle(Some(Input::AddressSeen { vip: ip.parse().unwrap(), mac: [2, 0, 0, 0, 0, 9] }));
    }

    /// Lets time pass until the next deadline.
    pub(crate) fn expire(&mut self) -> Vec<Output> {
        self.now = self.node.next_deadline().unwrap();
        self.handle(None)
    }

    /// Runs the scenario: the node claims, others die and return, it loses its links, a configuration is refused, it hands over.
    pub(crate) fn run(&mut self) {
        self.cluster_changed();
        self.view_changed();
        self.forward(Duration::from_millis(1));
        self.links_changed(&["eth0"]);
        self.claim("10.0.0.1", "node-b", 1);
        self.view_changed();
        self.lose("node-b");
        self.forward(Duration::from_secs(7));
        self.view_changed();
        while !self.expire().iter().any(|output| matches!(output, Output::Gossip(gossip::Input::Claim { .. }))) {}
        self.claim("10.0.0.1", "node-a", 2);
        self.view_changed();
        let good = std::mem::replace(&mut self.cluster.resources, resources("nonsense").into());
        self.serve("late", "10.0.0.2");
        self.cluster_changed();
        self.cluster.resources = good;
        self.cluster_changed();
        let drained =
            ferrolb_source::Node { labels: [("rack", "a")].into(), drained: true, ..ferrolb_source::Node::default() };
        self.cluster.nodes.insert("node-a".to_owned(), Arc::new(drained));
        self.cluster_changed();
        self.claim("10.0.0.1", "node-c", 3);
        self.view_changed();
        self.address_seen("10.0.0.1");
        self.cluster.services.remove(&ObjectKey::new("default", "late"));
        self.cluster_changed();
        self.links_changed(&[]);
    }

    /// Waits until every step is written or lost.
    pub(crate) fn settle(&self) {
        let began = start();
        while self.written.get() + self.lost.get() < self.steps {
            assert!(start() < began + DEADLINE, "{} of {} written", self.written.get(), self.steps);
            std::thread::yield_now();
        }
    }

    /// Ends the record.
    pub(crate) fn end(&mut self) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        if let Some(recorder) = self.recorder.take() {
            runtime.block_on(recorder.end(DEADLINE));
        }
    }
}

/// The files of a record in order.
pub(crate) fn files(folder: &Path) -> Vec<PathBuf> {
    let mut files: Vec<PathBuf> = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).collect();
    files.sort();
    files
}

/// Replays a record.
pub(crate) fn replayed(folder: &Path) -> Replay {
    replay(folder, start() + Duration::from_secs(12345)).unwrap()
}
