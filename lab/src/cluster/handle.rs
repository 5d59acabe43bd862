//! The handle to a cluster, for tests and demonstrations.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::configuration::NETWORK_FOLDER;
use super::tools::successful;
use super::{KindMode, MetalLbMode, ProxyMode, helm, kind, kubectl, machine_folder, query};
use crate::clock;
use crate::error::{Error, system};
use crate::lab::Lab;
use crate::layout::{Fabric, Family, Router, SWITCH};
use crate::protocol::Request;

/// The most nodes: each is a kubelet, a containerd and a kube-proxy on this machine.
pub(crate) const MAX_NODES: i64 = 9;
/// Timeout of [`Cluster::wait_for`]; only a hang reaches it.
const WAIT_DEADLINE: Duration = Duration::from_secs(120);
/// Timeout of a request to a speaker, in seconds: a speaker on a failed node never answers.
const SPEAKER_TIMEOUT: &str = "5";
/// Path of the Helm chart.
pub const CHART: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../charts/ferrolb");
/// The project's folder.
const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");
/// Namespace in which the chart is installed.
pub const NAMESPACE: &str = "ferrolb-system";
/// Name of the Helm release.
const RELEASE: &str = "ferrolb";

/// Options of a cluster: the flags of `lab cluster up`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, clap::Args)]
pub struct Options {
    /// Number of nodes.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=MAX_NODES))]
    pub nodes: u8,
    /// Mode of kube-proxy.
    #[arg(long, value_enum, default_value_t)]
    pub proxy: ProxyMode,
    /// Address families of nodes, pods and Services.
    #[arg(long, value_enum, default_value_t)]
    pub family: Family,
    /// With 2, the nodes have a second link, eth1, whose network the client reaches through a stateful router.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=2), conflicts_with = "kind")]
    pub networks: u8,
    /// A router that the nodes speak BGP with, and its daemon; given twice, there are two: tor-1, tor-2.
    #[arg(long = "router", value_enum, value_name = "DAEMON")]
    pub routers: Vec<Router>,
    /// Put the nodes behind two leaves, as for `lab up`. docs/racks.md has the values to install.
    #[arg(long, value_enum, conflicts_with_all = ["kind", "flannel", "metallb"])]
    pub fabric: Option<Fabric>,
    /// Archive with the image of ferrolb, as `make image` writes it; default: made of the binaries where `lab` is.
    #[arg(long)]
    pub image: Option<PathBuf>,
    /// Put MetalLB's images for this mode on the nodes, too: `metallb-controller:test`, `metallb-speaker:test` and `frr-k8s:test`.
    #[arg(long, value_enum, value_name = "MODE", num_args = 0..=1, default_missing_value = "native")]
    pub metallb: Option<MetalLbMode>,
    /// Run Flannel in VXLAN mode as the pod network.
    #[arg(long, conflicts_with = "kind")]
    pub flannel: bool,
    /// Let kind make the control plane and the nodes, as containers of a Docker engine in the lab.
    #[arg(long, value_enum, value_name = "MODE", num_args = 0..=1, default_missing_value = "cluster")]
    #[arg(conflicts_with = "metallb")]
    pub kind: Option<KindMode>,
    /// Folder with ferrolb-controller, ferrolb-speaker and ferrolb; default: where `lab` is.
    #[arg(long)]
    pub binaries: Option<PathBuf>,
    /// Whether the cluster's events are also printed to standard error.
    #[arg(skip)]
    pub echo: bool,
}

/// A running cluster. Dropping it takes it down.
#[derive(Debug)]
pub struct Cluster {
    lab: Lab,
    kind: Option<KindMode>,
    /// The command line prefixes of kubectl and helm.
    kubectl: Vec<String>,
    helm: Vec<String>,
}

// === impl Options ===

impl Default for Options {
    fn default() -> Self {
        Self {
            nodes: 3,
            networks: 1,
            proxy: ProxyMode::default(),
            family: Family::default(),
            routers: Vec::new(),
            fabric: None,
            image: None,
            metallb: None,
            flannel: false,
            kind: None,
            binaries: None,
            echo: false,
        }
    }
}

// === impl Cluster ===

impl Cluster {
    /// Starts a cluster and returns when all its nodes are ready; [`missing_requirements`](super::missing_requirements)
    /// says beforehand what the machine lacks.
    ///
    /// # Errors
    /// [`Error::Ended`] with the reason.
    pub fn up(options: &Options) -> Result<Self, Error> {
        Ok(Self { lab: Lab::up_cluster(options)?, kind: options.kind, kubectl: kubectl(), helm: helm() })
    }

    /// The lab that the cluster runs in: faults, probes, commands on hosts.
    pub fn lab(&self) -> &Lab {
        &self.lab
    }

    /// The names of the Nodes that get a speaker: `control` and the nodes. Beside kind's network plugin, a taint keeps speakers off
    /// `control`.
    pub fn speaker_nodes(&self) -> Vec<String> {
        let mut names = self.lab.layout().node_names();
        if !self.kind.is_some_and(KindMode::has_network_plugin) {
            names.insert(0, "control".to_owned());
        }
        names
    }

    /// Takes the cluster down and returns when nothing of it is left.
    ///
    /// # Errors
    /// When it cannot be reached; it is gone then too.
    pub fn down(self) -> Result<(), Error> {
        self.lab.down()
    }

    /// Runs kubectl as administrator and returns its output.
    ///
    /// # Errors
    /// [`Error::Command`] with kubectl's error output.
    pub fn kubectl(&self, arguments: &[&str]) -> Result<String, Error> {
        self.kubectl_with(arguments, "")
    }

    /// Runs kubectl with `stdin` as its standard input, as for `apply -f -`.
    ///
    /// # Errors
    /// As [`kubectl`](Self::kubectl).
    pub fn kubectl_with(&self, arguments: &[&str], stdin: &str) -> Result<String, Error> {
        successful("kubectl", arguments, &self.run(&self.kubectl, arguments, stdin)?)
    }

    /// Runs kubectl and returns its output and status, also if it failed.
    ///
    /// # Errors
    /// [`Error::System`] when it could not be started.
    pub fn try_kubectl(&self, arguments: &[&str], stdin: &str) -> Result<Output, Error> {
        self.run(&self.kubectl, arguments, stdin)
    }

    /// Applies manifests.
    ///
    /// # Errors
    /// As [`kubectl`](Self::kubectl).
    pub fn apply(&self, manifests: &str) -> Result<(), Error> {
        self.kubectl_with(&["apply", "-f", "-"], manifests).map(drop)
    }

    /// Gets an object or a list by the arguments of `kubectl get`: `&["service", "web"]`, `&["pods", "--selector", "app=web"]`.
    ///
    /// # Errors
    /// [`Error::Refused`] for an unknown resource, and when the API server refuses or does not answer.
    pub fn get(&self, arguments: &[&str]) -> Result<Value, Error> {
        Ok(serde_json::from_str(&self.lab.get(&query::path(arguments)?)?)?)
    }

    /// Runs helm and returns its output.
    ///
    /// # Errors
    /// [`Error::Command`] with helm's error output.
    pub fn helm(&self, arguments: &[&str], stdin: &str) -> Result<String, Error> {
        successful("helm", arguments, &self.run(&self.helm, arguments, stdin)?)
    }

    /// Runs another build of helm. Its failure is no error.
    ///
    /// # Errors
    /// The program cannot be started.
    pub fn try_helm(&self, program: &Path, arguments: &[&str], stdin: &str) -> Result<Output, Error> {
        let mut begin = self.helm.clone();
        begin.pop();
        begin.push(program.to_string_lossy().into_owned());
        self.run(&begin, arguments, stdin)
    }

    /// The output of lines pasted into a shell in the project's folder: kubectl, helm and docker are those of the cluster,
    /// curl runs on the client. The first line that fails ends it.
    ///
    /// # Errors
    /// [`Error::Command`] with the shell's error output.
    pub fn paste(&self, lines: &str) -> Result<String, Error> {
        let curl = ["ip", "netns", "exec", "client", "curl"].map(str::to_owned).to_vec();
        let functions =
            [("kubectl", &self.kubectl), ("helm", &self.helm), ("curl", &curl), ("docker", &kind::docker())].map(
                |(name, line)| {
                    let line: Vec<String> = line.iter().map(|word| format!("'{word}'")).collect();
                    format!("{name}() {{ {} \"$@\"; }}\n", line.join(" "))
                },
            );
        let script = format!("set -ex\ncd '{ROOT}'\n{}{lines}", functions.concat());
        successful("sh", &["-s"], &self.run(&["sh".to_owned()], &["-s"], &script)?)
    }

    /// Installs the repository's chart with these values, or upgrades the release to it, and waits until all pods are ready.
    /// Enables route distribution where nodes have no routes to each other's pods.
    ///
    /// # Errors
    /// As [`helm`](Self::helm).
    pub fn install(&self, values: &str, more: &[&str]) -> Result<String, Error> {
        let distribute: &[&str] = &["--set", "routeDistribution.enabled=true"];
        let distribute = if self.lab.layout().has_learned_routes() { distribute } else { &[] };
        self.install_chart(CHART, values, &[distribute, more].concat())
    }

    /// Turns the stand-in for a network plugin on or off: static routes on each node to the pods of the others, for
    /// installations without route distribution.
    ///
    /// # Errors
    /// [`Error::Refused`] when `ip` refuses a route.
    pub fn network_plugin(&self, enabled: bool) -> Result<(), Error> {
        self.lab.done(&Request::NetworkPlugin { enabled })
    }

    /// Installs or upgrades to `chart`, a folder or an archive, and waits until all pods are ready. Images are never pulled.
    ///
    /// # Errors
    /// As [`helm`](Self::helm).
    pub fn install_chart(&self, chart: &str, values: &str, more: &[&str]) -> Result<String, Error> {
        let mut arguments =
            vec!["upgrade", "--install", RELEASE, chart, "--namespace", NAMESPACE, "--create-namespace"];
        arguments.extend(["--set", "image.pullPolicy=Never", "--wait", "--timeout", "3m", "--values", "-"]);
        arguments.extend(more);
        self.helm(&arguments, values)
    }

    /// Imports an image archive on every node, beside the images that the cluster started with.
    ///
    /// # Errors
    /// [`Error::Command`] when containerd refuses it.
    pub fn load_image(&self, archive: &Path) -> Result<(), Error> {
        let archive = archive.to_string_lossy();
        if self.kind.is_some() {
            let line = ["kind", "load", "image-archive", &archive];
            return successful("kind", &line, &self.run(&kind::environment(), &line, "")?).map(drop);
        }

        for node in self.lab.layout().machines() {
            let socket = machine_folder(&node.name).join("run/containerd/containerd.sock");
            let line = ["ctr", "--address", &socket.to_string_lossy(), "--namespace", "k8s.io", "images", "import"];
            successful("ctr images import", &[&archive], &self.lab.exec(SWITCH, &[&line[..], &[&archive]].concat())?)?;
        }
        Ok(())
    }

    /// Runs a command in the container of a machine on kind, with its files and programs, and returns the output.
    ///
    /// # Errors
    /// [`Error::Refused`] for a name that is no host, and [`Error::Command`] with the command's error output.
    pub fn in_container(&self, machine: &str, command: &[&str], stdin: &str) -> Result<String, Error> {
        let Some(host) = self.lab.layout().host(machine).filter(|host| kind::is_container(host)) else {
            return Err(Error::Refused { reason: format!("{machine} is neither a node nor `control`") });
        };

        let container = kind::container(host);
        let line = [&["exec", "--interactive", &container], command].concat();
        successful(machine, command, &self.run(&kind::docker(), &line, stdin)?)
    }

    /// The folder with the CNI configuration of a node in namespaces, as [`Lab::exec`] sees it.
    pub fn cni_folder(node: &str) -> PathBuf {
        machine_folder(node).join(NETWORK_FOLDER)
    }

    /// Removes the release, and waits until its pods are gone.
    ///
    /// # Errors
    /// As [`helm`](Self::helm).
    pub fn uninstall(&self) -> Result<(), Error> {
        self.helm(&["uninstall", RELEASE, "--namespace", NAMESPACE, "--wait", "--timeout", "3m"], "")?;
        self.wait_until_pods_are_gone()
    }

    /// Waits until ferrolb's namespace has no pods.
    ///
    /// # Errors
    /// [`Error::TimedOut`] when one stays.
    pub fn wait_until_pods_are_gone(&self) -> Result<(), Error> {
        self.wait_for("the release's pods are gone", |cluster| {
            let pods = cluster.get(&["pods", "--namespace", NAMESPACE]).ok()?;
            pods.pointer("/items")?.as_array()?.is_empty().then_some(())
        })
    }

    /// Runs `kubectl ferrolb` and returns its output and status, also if it failed.
    ///
    /// # Errors
    /// As [`try_kubectl`](Self::try_kubectl).
    pub fn ferrolb(&self, arguments: &[&str]) -> Result<Output, Error> {
        let arguments: Vec<&str> = ["ferrolb"].iter().chain(arguments).copied().collect();
        self.try_kubectl(&arguments, "")
    }

    /// Runs `kubectl ferrolb`, and sends it a signal such as `TERM` when it remarks `cue`. Returns its remarks, and last its exit code.
    ///
    /// # Errors
    /// As [`kubectl`](Self::kubectl).
    pub fn interrupt_ferrolb(&self, arguments: &[&str], cue: &str, signal: &str) -> Result<String, Error> {
        const SCRIPT: &str = r#"cue=$1 signal=$2; shift 2
            { sh -c 'echo $$; exec "$@" >/dev/null' sh "$@"; echo "exit code $?"; } 2>&1 | {
              read -r process
              while read -r line; do echo "$line"; case $line in *"$cue"*) kill -s "$signal" "$process" ;; esac; done
            }"#;
        let shell = ["sh", "-c", SCRIPT, "sh", cue, signal].map(str::to_owned);
        let begin = [&shell[..], &self.kubectl, &["ferrolb".to_owned()]].concat();
        successful("kubectl ferrolb", arguments, &self.run(&begin, arguments, "")?)
    }

    /// Answers of the speakers to a request of `kubectl ferrolb`, by node; without those that do not answer.
    ///
    /// # Errors
    /// [`Error::Protocol`] when the output is not JSON, and as [`ferrolb`](Self::ferrolb).
    pub fn speakers(&self, question: &[&str]) -> Result<BTreeMap<String, Value>, Error> {
        let output = self.ferrolb(&[question, &["--output", "json", "--timeout", SPEAKER_TIMEOUT]].concat())?;
        let lines: Vec<Value> = serde_json::from_slice(&output.stdout)?;
        let answer = |line: &Value| Some((line.get("node")?.as_str()?.to_owned(), line.get("answer")?.clone()));
        Ok(lines.iter().filter_map(answer).collect())
    }

    /// The member list of each speaker that answers, by node.
    ///
    /// # Errors
    /// As [`speakers`](Self::speakers).
    pub fn members(&self) -> Result<BTreeMap<String, BTreeSet<String>>, Error> {
        let names = |members: &Value| {
            let names = members.as_array().into_iter().flatten().filter_map(|member| member.get("name")?.as_str());
            names.map(str::to_owned).collect()
        };
        Ok(self.speakers(&["members"])?.iter().map(|(node, members)| (node.clone(), names(members))).collect())
    }

    /// Waits until the speakers of all nodes count all nodes as members.
    ///
    /// # Errors
    /// [`Error::TimedOut`] when one does not.
    pub fn wait_for_members(&self) -> Result<(), Error> {
        let all = self.speaker_nodes().len();
        self.wait_for("all nodes are members", |cluster| {
            let members = cluster.members().ok()?;
            (members.len() == all && members.values().all(|seen| seen.len() == all)).then_some(())
        })
    }

    /// The addresses of a Service, once it has some.
    ///
    /// # Errors
    /// [`Error::TimedOut`] when it has none.
    pub fn addresses(&self, namespace: &str, service: &str) -> Result<Vec<IpAddr>, Error> {
        self.wait_for(&format!("{namespace}/{service} has an address"), |cluster| {
            let service = cluster.get(&["service", service, "--namespace", namespace]).ok()?;
            let ingress = service.pointer("/status/loadBalancer/ingress")?.as_array()?;
            ingress.iter().map(|one| one.get("ip")?.as_str()?.parse().ok()).collect()
        })
    }

    /// Puts the pods made by [`web`] on these nodes, and waits until the traffic of those Services of the namespace
    /// `default` goes there and nowhere else: by their endpoints, and by the rules of every node that works.
    ///
    /// # Errors
    /// As [`kubectl`](Self::kubectl), and [`Error::TimedOut`].
    pub fn serve_from<S: AsRef<str>>(&self, services: &[S], nodes: &[String]) -> Result<(), Error> {
        for node in self.lab.layout().nodes() {
            let serves = nodes.contains(&node.name);
            if self.get(&["node", &node.name])?.pointer("/metadata/labels/web").is_some() != serves {
                self.kubectl(&["label", "node", &node.name, if serves { "web=yes" } else { "web-" }])?;
            }
        }
        let desired: BTreeSet<&str> = nodes.iter().map(String::as_str).collect();
        let selectors: Vec<String> =
            services.iter().map(|name| format!("kubernetes.io/service-name={}", name.as_ref())).collect();
        self.wait_for("the endpoints are on those nodes", |cluster| {
            let there = |selector: &String| {
                let slices = cluster.get(&["endpointslices", "--selector", selector]).ok()?;
                let slices = slices.pointer("/items")?.as_array()?;
                (!slices.is_empty() && slices.iter().all(|slice| ready_on(slice) == desired)).then_some(())
            };
            selectors.iter().all(|selector| there(selector).is_some()).then_some(())
        })?;
        self.proxies_follow(services)
    }

    /// Sends a signal to a node's speaker, once there is one.
    ///
    /// # Errors
    /// [`Error::TimedOut`] when there is none.
    pub fn signal_speaker(&self, node: &str, signal: &str) -> Result<(), Error> {
        self.signal(node, "ferrolb-speaker", signal)
    }

    pub(super) fn signal(&self, node: &str, program: &str, signal: &str) -> Result<(), Error> {
        self.wait_for(&format!("{program} runs on {node}"), |cluster| {
            cluster.try_signal(node, program, signal).ok()?.then_some(())
        })
    }

    /// Sends a signal to a program on a node, and returns whether that program runs.
    pub(super) fn try_signal(&self, node: &str, program: &str, signal: &str) -> Result<bool, Error> {
        // With nodes in namespaces, the processes of all nodes are visible here.
        let script = format!("exec pkill -{signal} --exact --ns $$ --nslist net {program}");
        Ok(self.lab.exec(node, &["sh", "-c", &script])?.status.success())
    }

    /// Runs `action` while the API server is frozen.
    ///
    /// # Errors
    /// When no API server runs.
    pub fn without_api_server<T>(&self, action: impl FnOnce() -> T) -> Result<T, Error> {
        self.signal("control", "kube-apiserver", "STOP")?;
        let result = action();
        self.signal("control", "kube-apiserver", "CONT").map(|()| result)
    }

    /// Polls until `condition` returns a value, and returns that value.
    ///
    /// # Errors
    /// [`Error::TimedOut`] naming `what` after two minutes.
    pub fn wait_for<T>(&self, what: &str, mut condition: impl FnMut(&Self) -> Option<T>) -> Result<T, Error> {
        clock::eventually(what, WAIT_DEADLINE, || condition(self))
    }

    /// The command that runs kubectl as administrator.
    ///
    /// # Errors
    /// The program `lab` is missing.
    pub fn kubectl_command(&self, arguments: &[&str]) -> Result<Command, Error> {
        let line: Vec<&str> = self.kubectl.iter().map(String::as_str).chain(arguments.iter().copied()).collect();
        self.lab.command(SWITCH, &line)
    }

    fn run(&self, begin: &[String], arguments: &[&str], stdin: &str) -> Result<Output, Error> {
        let line: Vec<&str> = begin.iter().map(String::as_str).chain(arguments.iter().copied()).collect();
        let failed = || system::<std::io::Error>(format!("run `{}`", line.join(" ")));
        let mut command = self.lab.command(SWITCH, &line)?;
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().map_err(failed())?;
        if let Some(mut pipe) = child.stdin.take() {
            // The program may exit before it has read everything; its exit status shows whether it failed.
            pipe.write_all(stdin.as_bytes()).ok();
        }
        child.wait_with_output().map_err(failed())
    }
}

/// The nodes with endpoints of a slice that are ready.
fn ready_on(slice: &Value) -> BTreeSet<&str> {
    let endpoints = slice.get("endpoints").and_then(Value::as_array).into_iter().flatten();
    let ready = endpoints.filter(|one| one.pointer("/conditions/ready") == Some(&Value::Bool(true)));
    ready.filter_map(|one| one.get("nodeName")?.as_str()).collect()
}

/// A Service of type LoadBalancer called `name` and a pod that answers for it with `NODE/POD` on every node with the label
/// `web=yes`. `more` are further lines of the Service's spec, and `annotations` those of its metadata, in YAML's flow style.
pub fn web(name: &str, annotations: &str, more: &str) -> String {
    format!(
        "apiVersion: apps/v1
kind: DaemonSet
metadata: {{name: {name}}}
spec:
  selector: {{matchLabels: {{app: {name}}}}}
  updateStrategy: {{rollingUpdate: {{maxUnavailable: 100%}}}}
  template:
    metadata: {{labels: {{app: {name}}}}}
    spec:
      nodeSelector: {{web: \"yes\"}}
      terminationGracePeriodSeconds: 0
      containers:
      - name: web
        image: ferrolb-lab:latest
        imagePullPolicy: Never
        command: [/usr/local/bin/lab, backend, --listen, \"[::]:8080\", --answer, $(NODE)/$(POD)]
        env:
        - {{name: NODE, valueFrom: {{fieldRef: {{fieldPath: spec.nodeName}}}}}}
        - {{name: POD, valueFrom: {{fieldRef: {{fieldPath: metadata.name}}}}}}
        readinessProbe: {{httpGet: {{path: /, port: 8080}}, periodSeconds: 1, timeoutSeconds: 10}}
        # Without a share of its own it has none at all on a busy machine.
        resources: {{requests: {{cpu: 50m}}}}
---
apiVersion: v1
kind: Service
metadata: {{name: {name}, annotations: {{{annotations}}}}}
spec:
  type: LoadBalancer
  selector: {{app: {name}}}
  ports: [{{port: 80, targetPort: 8080}}]
{more}"
    )
}
