//! A fabric with ferrolb on it, in a lab or in a cluster, and the steps of its operator.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use serde_json::Value;

use super::Values;
use crate::clock;
use crate::cluster::{Cluster, NAMESPACE, successful, web};
use crate::error::Error;
use crate::lab::{Lab, Ping};
use crate::layout::fabric::LEAVES;
use crate::layout::{Fabric, HostKind, Router};

/// The bound of a hang, and the interval of a look. Asking the speakers of a cluster takes processor time from BFD.
const DEADLINE: Duration = Duration::from_secs(150);
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// The metric of the routes that speakers install.
const LEARNED: &str = "1790";

/// The fabric, with the Service `default/web` and a pod of it on each node.
#[derive(Debug)]
pub struct Site<'a> {
    pub(super) lab: &'a Lab,
    /// `None`: the lab runs the daemons itself.
    cluster: Option<&'a Cluster>,
    pub(super) fabric: Fabric,
    /// The values. A change takes effect with [`apply`](Self::apply).
    pub values: Values,
    /// The addresses of the Service.
    pub addresses: Vec<IpAddr>,
}

impl<'a> Site<'a> {
    /// Waits until a lab with a fabric is whole.
    ///
    /// # Errors
    /// The lab has no fabric, or its sessions and routes do not come up.
    pub fn in_lab(lab: &'a Lab) -> Result<Self, Error> {
        let mut site = Self::new(lab, None)?;
        lab.wait_for_address("default/web")?;
        site.addresses = lab.service_addresses("default/web")?;
        site.wait_until_whole().map(|()| site)
    }

    /// Installs ferrolb and the Service on a cluster with a fabric, and waits until that is whole.
    ///
    /// # Errors
    /// As [`in_lab`](Self::in_lab), and those of Helm.
    pub fn in_cluster(cluster: &'a Cluster) -> Result<Self, Error> {
        let mut site = Self::new(cluster.lab(), Some(cluster))?;
        site.apply()?;
        cluster.apply(&web("web", "", "  ipFamilyPolicy: PreferDualStack\n"))?;
        cluster.serve_from(&["web"], &site.lab.layout().node_names())?;
        site.addresses = cluster.addresses("default", "web")?;
        site.wait_until_whole().map(|()| site)
    }

    fn new(lab: &'a Lab, cluster: Option<&'a Cluster>) -> Result<Self, Error> {
        let fabric =
            lab.layout().fabric().ok_or_else(|| Error::Refused { reason: "the lab has no fabric".to_owned() })?;
        Ok(Self { lab, cluster, fabric, values: Values::new(fabric, lab.layout().family()), addresses: Vec::new() })
    }

    /// Puts the values in force.
    ///
    /// # Errors
    /// The lab or Helm refuses them.
    pub fn apply(&self) -> Result<(), Error> {
        match self.cluster {
            Some(cluster) => cluster.install(&self.values.to_string(), &[]).map(drop),
            None => self.lab.apply("values.yaml", &self.values.to_string()),
        }
    }

    /// Gives a leaf another password for its nodes, in its running configuration and in its file.
    ///
    /// # Errors
    /// The router refuses it.
    pub fn set_password(&self, leaf: u8, password: &str) -> Result<(), Error> {
        let name = format!("tor-{leaf}");
        let script = if self.is_bird(leaf) {
            format!("sed -i 's/password \"[^\"]*\"/password \"{password}\"/' bird.conf; birdc -s bird.ctl configure")
        } else {
            format!(
                "sed -i 's/password .*/password {password}/' bgpd.conf
                 vtysh --vty_socket . --config_dir . -c configure -c 'router bgp' -c 'neighbor nodes password {password}'"
            )
        };
        self.run(&name, &["sh", "-ec", &format!("cd /run/lab/{name}; {script}")]).map(drop)
    }

    pub(super) fn is_bird(&self, leaf: u8) -> bool {
        self.lab.layout().routers().any(|host| host.number() == leaf && host.kind == HostKind::Router(Router::Bird))
    }

    /// Replaces all speakers, one after the other.
    pub(super) fn update(&self) -> Result<(), Error> {
        let Some(cluster) = self.cluster else { return self.lab.rolling() };
        for verb in [&["restart"][..], &["status", "--timeout=3m"]] {
            for workload in ["deployment/ferrolb-controller", "daemonset/ferrolb-speaker"] {
                cluster.kubectl(&[&["rollout"], verb, &[workload, "--namespace", NAMESPACE]].concat())?;
            }
        }
        Ok(())
    }

    /// Runs `ferrolb` for the speaker of a node.
    ///
    /// # Errors
    /// The command fails.
    pub fn ferrolb(&self, node: &str, arguments: &[&str]) -> Result<String, Error> {
        match self.cluster {
            Some(cluster) => {
                successful("ferrolb", arguments, &cluster.ferrolb(&[arguments, &["--node", node]].concat())?)
            }
            None => self.lab.ferrolb(node, arguments),
        }
    }

    /// The answers of the nodes' speakers to a command; `None`: one has not answered.
    fn ask(&self, arguments: &[&str]) -> Option<BTreeMap<String, Value>> {
        let mut answers = self.cluster.map_or(Ok(BTreeMap::new()), |cluster| cluster.speakers(arguments)).ok()?;
        let mut of_nodes = BTreeMap::new();
        for node in self.lab.layout().node_names() {
            let answer = match self.cluster {
                Some(_) => answers.remove(&node)?,
                None => {
                    serde_json::from_str(&self.lab.ferrolb(&node, &[arguments, &["-o", "json"]].concat()).ok()?).ok()?
                }
            };
            of_nodes.insert(node, answer);
        }
        Some(of_nodes)
    }

    /// Waits until `holds` is true of each session with a leaf, as `ferrolb bgp summary -o json` shows it.
    ///
    /// # Errors
    /// [`Error::TimedOut`] with `what`.
    pub fn wait_for_sessions(&self, what: &str, leaves: &[u8], holds: impl Fn(&Value) -> bool) -> Result<(), Error> {
        let links = self.lab.layout().downlinks();
        clock::until(what, DEADLINE, LOOK_EVERY, || {
            let answers = self.ask(&["bgp", "summary"])?;
            for link in links.iter().filter(|link| leaves.contains(&link.leaf)) {
                let name = format!("tor-{}", link.leaf);
                let peers = answers.get(&link.node.name)?.get("peers")?.as_array()?;
                peers.iter().find(|peer| peer.get("name").is_some_and(|own| *own == name) && holds(peer))?;
            }
            Some(())
        })
    }

    /// Waits until the sessions with these leaves are up, with BFD and with the configured parameters.
    pub(super) fn wait_until_up(&self, leaves: &[u8]) -> Result<(), Error> {
        self.wait_for_sessions("the sessions with the leaves are up", leaves, |peer| {
            peer.pointer("/bfd/state").is_some_and(|state| state == "Up")
                && peer.get("state").is_some_and(|state| state == "Established")
                && ["problem", "resetAwaits"].iter().all(|field| peer.get(field).is_none_or(Value::is_null))
        })
    }

    /// Waits until all sessions are up, all paths are in use, and no speaker has a fault.
    ///
    /// # Errors
    /// [`Error::TimedOut`], with the faults that remain.
    pub fn wait_until_whole(&self) -> Result<(), Error> {
        self.wait_until_up(&LEAVES)?;
        let links = self.lab.layout().downlinks();
        clock::until("the routers have all paths", DEADLINE, LOOK_EVERY, || {
            for address in &self.addresses {
                (self.lab.next_hops("gateway", *address).ok()?.len() == LEAVES.len()).then_some(())?;
                for leaf in LEAVES {
                    let paths = self.lab.next_hops(&format!("tor-{leaf}"), *address).ok()?;
                    (paths.len() == links.iter().filter(|link| link.leaf == leaf).count()).then_some(())?;
                }
            }
            Some(())
        })?;

        let mut faults = Vec::new();
        let waited = clock::until("no speaker has a fault", DEADLINE, LOOK_EVERY, || {
            let statuses = self.ask(&["status"])?;
            faults =
                statuses.values().filter_map(|status| status.get("faults")?.as_array()).flatten().cloned().collect();
            faults.is_empty().then_some(())
        });
        waited.map_err(|_timed_out| Error::TimedOut {
            what: format!("no speaker has a fault: {}", Value::from(faults)),
            after: DEADLINE,
        })
    }

    /// Waits until neither the spine nor a node sends anything through a leaf.
    pub(super) fn wait_until_unused(&self, leaf: u8) -> Result<(), Error> {
        let layout = self.lab.layout();
        let own: Vec<IpAddr> = layout.nodes().flat_map(|node| node.addresses.clone()).collect();
        clock::until(&format!("nothing uses tor-{leaf}"), DEADLINE, LOOK_EVERY, || {
            for address in self.addresses.iter().chain(&own) {
                (!self.lab.next_hops("gateway", *address).ok()?.contains(&format!("tor-{leaf}"))).then_some(())?;
            }
            for node in layout.nodes() {
                let routes = self.run(&node.name, &["ip", "route", "show", "metric", LEARNED]).ok()?;
                (!routes.contains(&format!("dev up{leaf}"))).then_some(())?;
            }
            Some(())
        })
    }

    /// Starts pings from the pod of each node to the pod of the next one, in each family.
    pub(super) fn ping_pods(&self) -> Result<Vec<Ping>, Error> {
        let layout = self.lab.layout();
        let mut pings = Vec::new();
        for (from, to) in layout.nodes().zip(layout.nodes().skip(1)) {
            let Some(cluster) = self.cluster else {
                for address in to.pod.iter().flat_map(|pod| &pod.addresses) {
                    pings.push(self.lab.ping(
                        &layout.pod_of(&from.name).unwrap_or_default(),
                        &address.to_string(),
                        &[],
                    )?);
                }
                continue;
            };
            let process =
                self.run(&from.name, &["pgrep", "--newest", "--full", &format!("[-]-answer {}/web-", from.name)])?;
            let namespace = format!("--net=/proc/{}/ns/net", process.trim());
            let on_node = format!("--field-selector=spec.nodeName={}", to.name);
            let addresses =
                cluster.kubectl(&["get", "pods", "-l", "app=web", &on_node, "-o", "jsonpath={..podIPs[*].ip}"])?;
            for address in addresses.split_whitespace() {
                pings.push(self.lab.ping_by(&from.name, &["nsenter", &namespace, "ping"], address)?);
            }
        }
        Ok(pings)
    }

    /// Boots a node that has crashed, and waits until its pod serves.
    pub(super) fn boot(&self, node: &str) -> Result<(), Error> {
        let Some(cluster) = self.cluster else { return self.lab.heal(node) };
        cluster.heal(node)?;
        cluster.wait_for_members()?;
        cluster.wait_for("the pod runs again", |_| {
            self.run(node, &["pgrep", "--full", &format!("[-]-answer {node}/web-")]).ok()
        })?;
        cluster.serve_from(&["web"], &self.lab.layout().node_names())
    }

    fn run(&self, host: &str, command: &[&str]) -> Result<String, Error> {
        successful(host, command, &self.lab.exec(host, command)?)
    }
}
