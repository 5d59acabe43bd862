//! A kind cluster instead of a lab's namespaces: its nodes are containers, and faults are injected with docker.
//!
//! `lab/kind/run.sh` creates it on the lab's network, together with the client: a container that sees the machine's files, so
//! that it can run the same commands as a lab's client.

use std::collections::BTreeSet;
use std::process::Command;

use parking_lot::Mutex;

use crate::error::{Error, system};
use crate::layout::{Family, Host, HostKind, Layout, Mac, SWITCH};
use crate::protocol::{Fault, HostState, ProcessState, Reply, Request, State};

/// Mount point of the machine's files in the client.
const MACHINE: &str = "/machine";
/// Format for `docker inspect`: a container's name, whether it runs, and, if so, its MAC and IP addresses.
const FACTS: &str = "{{.Name}} {{.State.Running}}\
                     {{range .NetworkSettings.Networks}} {{.MacAddress}} {{.IPAddress}} {{.GlobalIPv6Address}}{{end}}";
/// Drops every frame of a node, both ways; its carrier stays.
const CUT: &str = "table netdev cut { \
                   chain in { type filter hook ingress device eth0 priority -500; policy drop; }; \
                   chain out { type filter hook egress device eth0 priority -500; policy drop; }; }";
const UNCUT: &str = "delete table netdev cut";

/// The containers of a cluster.
#[derive(Debug)]
pub(crate) struct KindCluster {
    name: String,
    /// The worker nodes.
    nodes: Vec<String>,
    /// The nodes that are cut off.
    cut: Mutex<BTreeSet<String>>,
}

// === impl KindCluster ===

impl KindCluster {
    /// The cluster of that name.
    ///
    /// # Errors
    /// [`Error::Refused`] when it has no workers.
    pub(crate) fn attach(name: &str) -> Result<Self, Error> {
        let cluster = format!("label=io.x-k8s.kind.cluster={name}");
        let workers = ["--filter", &cluster, "--filter", "label=io.x-k8s.kind.role=worker"];
        let names = docker(&[&["ps", "--all", "--format", "{{.Names}}"], &workers[..]].concat())?;
        let mut nodes: Vec<String> = names.lines().map(str::to_owned).collect();
        if nodes.is_empty() {
            let reason = format!("there is no kind cluster {name} with workers: lab/kind/run.sh makes one");
            return Err(Error::Refused { reason });
        }
        nodes.sort();
        Ok(Self { name: name.to_owned(), nodes, cut: Mutex::default() })
    }

    /// The hosts of the cluster's network.
    pub(crate) fn layout(&self) -> Result<Layout, Error> {
        let state = self.state()?;
        Ok(Layout::of(state.family, state.hosts.into_iter().map(|state| state.host).collect(), state.learned_routes))
    }

    /// Handles a request as a lab's supervisor would.
    ///
    /// # Errors
    /// [`Error::Refused`] for requests that only a lab supports.
    #[expect(clippy::wildcard_enum_match_arm, reason = "docker makes these faults; every other request is refused")]
    pub(crate) fn ask(&self, request: &Request) -> Result<Reply, Error> {
        match request {
            Request::State => return Ok(Reply::State { state: Box::new(self.state()?) }),
            Request::Get { path } => {
                return Ok(Reply::Text { text: Some(output("kubectl", &["get", "--raw", path])?) });
            }
            Request::Fault(Fault::Kill { node }) => {
                docker(&["kill", node])?;
                // The container's network namespace ends with it, and so do the rules there.
                self.cut.lock().remove(node);
            }
            Request::Fault(Fault::Heal { node: Some(node) }) => self.heal(node)?,
            Request::Fault(Fault::Heal { node: None }) => self.nodes.iter().try_for_each(|node| self.heal(node))?,
            Request::Fault(Fault::Cut { host }) => self.cut(host)?,
            Request::Fault(Fault::Uncut { host }) => self.uncut(host)?,
            other => return Err(Error::Refused { reason: format!("{other:?}: not on kind") }),
        }
        Ok(Reply::Done)
    }

    /// A command in a place: on a node, on the client, or, for the switch, on this machine.
    pub(crate) fn command(&self, place: &str, line: &[&str]) -> Command {
        let (client, machine) = (self.client(), ["chroot", MACHINE]);
        let words = match place {
            SWITCH => line.to_vec(),
            "client" => [&["docker", "exec", "--interactive", &client], &machine[..], line].concat(),
            node => [&["docker", "exec", "--interactive", node], line].concat(),
        };
        let mut command = Command::new(words.first().copied().unwrap_or_default());
        command.args(words.iter().skip(1));
        command
    }

    fn client(&self) -> String {
        format!("{}-client", self.name)
    }

    fn heal(&self, node: &str) -> Result<(), Error> {
        // `docker start` does nothing to a running container.
        docker(&["start", node])?;
        self.uncut(node)
    }

    fn cut(&self, node: &str) -> Result<(), Error> {
        docker(&["exec", node, "nft", CUT])?;
        self.cut.lock().insert(node.to_owned());
        Ok(())
    }

    fn uncut(&self, node: &str) -> Result<(), Error> {
        if self.cut.lock().remove(node) {
            docker(&["exec", node, "nft", UNCUT])?;
        }
        Ok(())
    }

    /// The state in the form of a lab's: each container counts as a machine.
    fn state(&self) -> Result<State, Error> {
        let client = self.client();
        let containers = self.nodes.iter().chain([&client]).map(String::as_str);
        let facts = docker(&["inspect", "--format", FACTS].into_iter().chain(containers).collect::<Vec<_>>())?;
        let cut = self.cut.lock();
        let mut hosts = Vec::new();
        let mut processes = Vec::new();
        for (mut host, runs) in facts.lines().filter_map(host) {
            if host.name == client {
                "client".clone_into(&mut host.name);
                host.kind = HostKind::Client;
            }
            let (name, phase) = (format!("machine-{}", host.name), if runs { "running" } else { "ended" });
            // Callers only check whether there is a PID.
            let pid = runs.then_some(1);
            processes.push(ProcessState { name, place: host.name.clone(), pid, phase: phase.to_owned() });
            let faults = cut.get(&host.name).map(|_| "cut off".to_owned()).into_iter().collect();
            hosts.push(HostState { host, link_up: runs, faults });
        }
        Ok(State {
            name: self.name.clone(),
            holder_pid: 1,
            // The processes of all containers descend from PID 1.
            init_pid: 1,
            family: Family::Dual,
            learned_routes: None,
            hosts,
            processes,
            api_server: None,
            services: Vec::new(),
        })
    }
}

/// Output of docker.
fn docker(arguments: &[&str]) -> Result<String, Error> {
    output("docker", arguments)
}

/// Output of a program that has to succeed.
fn output(program: &str, arguments: &[&str]) -> Result<String, Error> {
    let output = Command::new(program).args(arguments).output().map_err(system(format!("run {program}")))?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    let message = String::from_utf8_lossy(&output.stderr).trim().to_owned();
    Err(Error::Command { command: format!("{program} {}", arguments.join(" ")), message })
}

/// Parses a line of [`FACTS`] into a node and whether it runs. A stopped node has no addresses.
fn host(facts: &str) -> Option<(Host, bool)> {
    let mut words = facts.split_whitespace();
    let name = words.next()?.trim_start_matches('/').to_owned();
    let runs = words.next()? == "true";
    let mac = words.next().and_then(|mac| mac.parse().ok()).unwrap_or(Mac([0; 6]));
    let addresses = words.filter_map(|address| address.parse().ok()).collect();
    Some((Host { name, kind: HostKind::Node, addresses, mac, pod: None }, runs))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(command: &Command) -> Vec<String> {
        let words = [command.get_program()].into_iter().chain(command.get_args());
        words.map(|word| word.to_string_lossy().into_owned()).collect()
    }

    #[test]
    fn commands_run_in_the_container_of_their_place_or_here() {
        let kind = KindCluster { name: "test".to_owned(), nodes: Vec::new(), cut: Mutex::default() };
        let line = |place| words(&kind.command(place, &["curl", "-s"])).join(" ");
        assert_eq!(line("test-worker"), "docker exec --interactive test-worker curl -s");
        assert_eq!(line("client"), "docker exec --interactive test-client chroot /machine curl -s");
        assert_eq!(line(SWITCH), "curl -s");
    }

    #[test]
    fn a_container_that_ended_has_no_addresses() {
        let (node, runs) = host("/test-worker true 02:42:0a:0a:00:03 10.10.0.3 fd00:10:10::3").unwrap();
        assert_eq!((node.name.as_str(), node.addresses.len(), runs), ("test-worker", 2, true));
        assert_eq!(node.mac.to_string(), "02:42:0a:0a:00:03");
        let (node, runs) = host("/test-worker false   ").unwrap();
        assert_eq!((node.addresses.len(), runs), (0, false));
    }
}
