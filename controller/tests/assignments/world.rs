//! A cluster in memory that shows every status that is written.

use std::sync::Arc;
use std::time::{Duration, Instant};

use ferrolb_api::annotations::ALLOCATED_FROM_POOL;
use ferrolb_config::{Config, Labels, Origin, Resource, Resources, parse};
use ferrolb_controller::Assignments;
use ferrolb_controller::assignments::{ServiceEvent, StatusWrite};
use ferrolb_source::{Age, Cluster, ClusterIps, Node, ObjectKey, Service, ServiceStatus};

/// A load balancer of one family.
pub(crate) const V4: &str = "spec: {type: LoadBalancer, clusterIP: 10.96.0.1, ports: [{port: 80}]}";

/// What one update has written and published.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Changes {
    pub(crate) writes: Vec<StatusWrite>,
    pub(crate) events: Vec<(Arc<ObjectKey>, ServiceEvent)>,
}

impl Changes {
    pub(crate) fn reasons(&self) -> Vec<&'static str> {
        self.events.iter().map(|(_, event)| event.reason.as_str()).collect()
    }
}

#[derive(Default)]
pub(crate) struct World {
    pub(crate) assignments: Assignments,
    pub(crate) cluster: Cluster,
    pub(crate) config: Arc<Config>,
    resources: Resources,
    class: Option<String>,
    /// All events so far: Service, reason, message.
    pub(crate) events: Vec<(String, &'static str, String)>,
    number: usize,
    start: Option<Instant>,
    elapsed: Duration,
}

impl World {
    /// Pools as `(name, spec)`.
    pub(crate) fn new(pools: &[(&str, &str)]) -> Self {
        let mut world = Self::default();
        world.pools(pools);
        world
    }

    /// The world of a controller with `--lb-class`.
    pub(crate) fn of_class(class: &str, pools: &[(&str, &str)]) -> Self {
        let class = Some(class.to_owned());
        Self { assignments: Assignments::new(class.clone()), class, ..Self::new(pools) }
    }

    pub(crate) fn pools(&mut self, pools: &[(&str, &str)]) {
        self.resources.pools = pools.iter().map(|(name, yaml)| resource("IPAddressPool", name, yaml)).collect();
        self.parse();
    }

    pub(crate) fn l2(&mut self, name: &str, yaml: &str) {
        self.resources.l2_advertisements.push(resource("L2Advertisement", name, yaml));
        self.parse();
    }

    fn parse(&mut self) {
        let parsed = parse(&self.resources);
        assert_eq!(parsed.problems, []);
        self.config = Arc::new(parsed.config);
    }

    pub(crate) fn namespace(&mut self, labels: &[(&str, &str)]) {
        let labels = labels.iter().copied().collect();
        self.cluster.namespaces.insert("default".to_owned(), labels);
    }

    pub(crate) fn node(&mut self, name: &str, yaml: &str) {
        let node = Node::project(&serde_yaml::from_str(yaml).unwrap());
        self.cluster.nodes.insert(name.to_owned(), Arc::new(node));
    }

    /// Creates or replaces a Service. One that is created later is younger.
    pub(crate) fn put(&mut self, name: &str, yaml: &str) {
        let typed = serde_yaml::from_str(&format!("{{{yaml}}}")).unwrap();
        let age = self.cluster.services.get(&key(name)).map(|service| service.age.clone());
        self.number += 1;
        let age = age.unwrap_or_else(|| Age::read_at(format!("{:04}", self.number), 0, 0));
        let mut service = Service::project(&typed, age, ClusterIps::AsWritten);
        if let Some(before) = self.cluster.services.get(&key(name)).filter(|_| service.ingress.is_empty()) {
            ServiceStatus { has_more: service.ingress_has_more, ..ServiceStatus::from(&**before) }
                .apply_to(&mut service);
        }
        self.cluster.services.insert(key(name), Arc::new(service));
    }

    pub(crate) fn change<T>(&mut self, name: &str, change: impl FnOnce(&mut Service) -> T) {
        let mut service = self.cluster.services[&key(name)].as_ref().clone();
        change(&mut service);
        self.cluster.services.insert(key(name), Arc::new(service));
    }

    pub(crate) fn remove(&mut self, name: &str) -> Option<Arc<Service>> {
        self.cluster.services.remove(&key(name))
    }

    /// Reconciles without writing any status.
    pub(crate) fn reconcile(&mut self) {
        self.start.get_or_insert_with(now);
        self.assignments.update(&self.cluster, &self.config, self.now());
    }

    /// The time of the controller.
    pub(crate) fn now(&self) -> Instant {
        self.start.unwrap_or_else(now) + self.elapsed
    }

    /// Reconciles and writes every status; the source shows them.
    pub(crate) fn update(&mut self) -> Changes {
        self.reconcile();
        let mut writes = Vec::new();
        while let Some(write) = self.assignments.statuses.next_write() {
            self.write(&write);
            writes.push(write);
        }
        Changes { writes, events: self.assignments.statuses.take_events() }
    }

    /// A status is written, and the source shows it.
    pub(crate) fn write(&mut self, write: &StatusWrite) {
        self.assignments.statuses.written(write);
        self.change(&write.key.name, |service| write.status.apply_to(service));
    }

    /// Settles, lets time pass, and settles again.
    pub(crate) fn wait(&mut self, seconds: u64) -> &mut Self {
        self.settle().pass(seconds);
        self.settle()
    }

    /// Lets time pass without an update.
    pub(crate) fn pass(&mut self, seconds: u64) {
        self.elapsed += Duration::from_secs(seconds);
    }

    /// The wall-clock time of the controller.
    pub(crate) fn timestamp(&self) -> jiff::Timestamp {
        jiff::Timestamp::now() + self.elapsed
    }

    /// Updates until nothing changes any more.
    pub(crate) fn settle(&mut self) -> &mut Self {
        for round in 0.. {
            assert!(round < 4, "it flaps: {:?}", self.events);
            let Changes { writes, events } = self.update();
            let events = events.into_iter();
            self.events
                .extend(events.map(|(key, event)| (key.name.to_string(), event.reason.as_str(), event.message(&key))));
            if writes.is_empty() {
                break;
            }
        }
        self
    }

    /// The next update is that of a new controller.
    pub(crate) fn stop(&mut self) {
        self.assignments = Assignments::new(self.class.clone());
        self.events.clear();
    }

    pub(crate) fn restart(&mut self) -> &mut Self {
        self.stop();
        self.settle()
    }

    /// The addresses of a Service, with a blank between them.
    pub(crate) fn ips(&self, name: &str) -> String {
        self.cluster.services[&key(name)].ingress.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")
    }

    /// Whether the status holds more than the controller writes.
    pub(crate) fn has_more(&self, name: &str) -> bool {
        self.cluster.services[&key(name)].ingress_has_more
    }

    pub(crate) fn pool_of(&self, name: &str) -> Option<&str> {
        self.cluster.services[&key(name)].annotations.get(ALLOCATED_FROM_POOL)
    }

    /// The events of a Service since the last call: reason and message.
    pub(crate) fn events(&mut self, name: &str) -> Vec<(&'static str, String)> {
        let events = self.events.extract_if(.., |(service, ..)| service == name);
        events.map(|(_, reason, message)| (reason, message)).collect()
    }

    pub(crate) fn reasons(&mut self, name: &str) -> Vec<&'static str> {
        self.events(name).into_iter().map(|(reason, _)| reason).collect()
    }
}

fn resource<T: serde::de::DeserializeOwned>(kind: &str, name: &str, yaml: &str) -> Resource<T> {
    Resource {
        origin: Origin::resource(kind, "lb", name),
        name: name.to_owned(),
        labels: Labels::new(),
        spec: serde_yaml::from_str(yaml).unwrap(),
    }
}

pub(crate) fn now() -> Instant {
    tokio::time::Instant::now().into_std()
}

pub(crate) fn key(name: &str) -> ObjectKey {
    ObjectKey::new("default", name)
}

/// A load balancer with these annotations and whatever else `spec` says.
pub(crate) fn asks(annotations: &str, spec: &str) -> String {
    format!("metadata: {{annotations: {{{annotations}}}}}, spec: {{type: LoadBalancer, clusterIP: 10.96.0.1, {spec}}}")
}

/// A Service manifest with `ips` in its status.
pub(crate) fn shows(yaml: &str, ips: &[&str]) -> String {
    let ingress: Vec<String> = ips.iter().map(|ip| format!("{{ip: '{ip}'}}")).collect();
    format!("{yaml}, status: {{loadBalancer: {{ingress: [{}]}}}}", ingress.join(", "))
}
