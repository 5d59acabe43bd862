//! A lab whose nodes are those of a control plane: each has a real API server, and a speaker that announces their common address.
//!
//! etcd runs on the host `control`, so a node that is cut off from that host loses it, as a minority of a stacked etcd does.

use std::collections::BTreeSet;
use std::fs;
use std::io::Read as _;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use serde_json::Value;
use tempfile::TempDir;

use crate::error::{Error, system};
use crate::lab::Lab;
use crate::layout::Family;
use crate::options::Options;
use crate::probe::ProbeReport;
use crate::{apiserver, binaries, clock};

/// The addresses of the API server.
pub const ADDRESSES: [IpAddr; 2] =
    [IpAddr::V4(Ipv4Addr::new(10, 10, 52, 5)), IpAddr::V6(Ipv6Addr::new(0xfd00, 0x10, 0x10, 0, 0, 0, 0x52, 5))];
/// The port of the API servers.
pub const PORT: u16 = 6443;
/// The nodes that [`ControlPlane::start`] starts.
pub const NODES: [&str; 3] = ["node-1", "node-2", "node-3"];
/// Three API servers may start at once on a busy machine.
const DEADLINE: Duration = Duration::from_secs(240);

/// The lab, and the folder in which its programs run. Each writes `HOST.PROGRAM.log` there.
#[derive(Debug)]
pub struct ControlPlane {
    /// The lab, in both address families.
    pub lab: Lab,
    profile: String,
    programs: PathBuf,
    folder: TempDir,
}

#[expect(clippy::missing_errors_doc, reason = "every error is that of a lab's command, or a timeout")]
impl ControlPlane {
    /// Starts a lab with this number of nodes, and etcd.
    pub fn up(nodes: u8, profile: &str) -> Result<Self, Error> {
        let missing =
            || Error::Refused { reason: "Kubernetes' programs are missing: run `make kubernetes`".to_owned() };
        let programs = apiserver::available()?.ok_or_else(missing)?;
        let folder = tempfile::tempdir().map_err(system("make a folder for the control plane"))?;
        apiserver::prepare(folder.path(), (ADDRESSES[0], PORT).into(), &ADDRESSES, &[])?;
        let lab = Lab::up(Options { nodes, family: Family::Dual, no_daemons: true, ..Options::default() })?;

        let plane = Self { lab, profile: profile.to_owned(), programs, folder };
        plane.shell("control", "head -c 32 /dev/urandom | base64 >gossip.key")?;
        plane.spawn_kubernetes("control", "etcd", &apiserver::etcd().join(" "))?;
        Ok(plane)
    }

    /// Starts everything on these nodes at once.
    pub fn start(&self, nodes: &[&str]) -> Result<(), Error> {
        nodes.iter().try_for_each(|node| self.start_speaker(node, ""))?;
        nodes.iter().try_for_each(|node| self.start_api_server(node, ""))
    }

    /// Starts a node's API server, with further flags.
    pub fn start_api_server(&self, node: &str, more: &str) -> Result<(), Error> {
        let own =
            self.lab.layout().node(node).ok_or_else(|| Error::Refused { reason: format!("{node} is no node") })?;
        let flags = apiserver::api_server((Ipv4Addr::UNSPECIFIED, PORT).into(), own.address(), "10.96.0.0/16");
        self.spawn_kubernetes(node, "kube-apiserver", &format!("{} --audit-log-path= {more}", flags.join(" ")))
    }

    /// Starts a node's speaker, with further flags.
    pub fn start_speaker(&self, node: &str, more: &str) -> Result<(), Error> {
        self.start_speaker_from(&binaries::lab()?.with_file_name("ferrolb-speaker"), node, more)
    }

    /// Starts this program as a node's speaker. It sees only the files of the image, and the folder.
    pub fn start_speaker_from(&self, program: &Path, node: &str, more: &str) -> Result<(), Error> {
        let [ipv4, ipv6] = ADDRESSES;
        let line = format!(
            "'{}' in-image -- \
             '{}' --source control-plane={ipv4},{ipv6} --node-name {node} --admin-socket /run/lab/{node}.sock \
             --gossip-key-file gossip.key --gossip-profile {} {more}",
            binaries::lab()?.display(),
            program.display(),
            self.profile
        );
        self.spawn(node, "speaker", &line)
    }

    /// Sends a signal to the `speaker`, the `kube-apiserver` or the `etcd` of a host.
    pub fn signal(&self, host: &str, program: &str, signal: &str) -> Result<(), Error> {
        self.shell(host, &format!("kill -{signal} $(cat {host}.{program}.pid)")).map(drop)
    }

    /// Sends such a signal, and waits for the end of the program.
    pub fn stop(&self, host: &str, program: &str, signal: &str) -> Result<(), Error> {
        self.signal(host, program, signal)?;
        self.shell(host, &format!("flock --timeout 120 {host}.{program}.pid true")).map(drop)
    }

    /// Crashes a node while the client opens connections to an address, and starts the node again.
    pub fn crash(&self, node: &str, address: IpAddr) -> Result<ProbeReport, Error> {
        let probed = self.lab.gap((address, PORT), |lab| lab.kill(node))?;
        self.lab.heal(node)?;
        self.start(&[node])?;
        Ok(probed)
    }

    /// The administrator's kubectl on a host, for the API server at an address.
    pub fn kubectl(&self, host: &str, address: IpAddr) -> Result<Command, Error> {
        let mut command = self.lab.command(host, &[])?;
        command.arg(self.programs.join("kubectl")).arg(format!("--server=https://{}", SocketAddr::new(address, PORT)));
        command.arg("--kubeconfig").arg(apiserver::kubeconfig(self.folder.path(), apiserver::ADMINISTRATOR));
        Ok(command)
    }

    /// Starts an idle watch on each of these hosts to each address, and returns the time from `fault` until the last has ended.
    pub fn watches_end(&self, hosts: &[&str], fault: impl FnOnce() -> Result<(), Error>) -> Result<Duration, Error> {
        let mut watches = Vec::new();
        for (host, address) in hosts.iter().flat_map(|host| ADDRESSES.map(|address| (host, address))) {
            let mut kubectl = self.kubectl(host, address)?;
            kubectl.args(["get", "--raw", "/api/v1/namespaces?watch=1"]).stdout(Stdio::piped()).stderr(Stdio::null());
            let mut watch = kubectl.spawn().map_err(system("start kubectl"))?;
            if let Some(output) = &mut watch.stdout {
                output.read_exact(&mut [0]).map_err(system(format!("watch from {host} at {address}")))?;
            }
            watches.push(watch);
        }
        // The other nodes ask for the owner's connections once a second.
        clock::pause(Duration::from_secs(4));

        let began = clock::now();
        fault()?;
        for watch in &mut watches {
            self.wait_for("a watch ends", || watch.try_wait().ok()?)?;
        }
        Ok(began.elapsed())
    }

    /// The status of a node's speaker; null while it does not answer.
    pub fn status(&self, node: &str) -> Value {
        let text = self.lab.ferrolb(node, &["status", "--output", "json"]).unwrap_or_default();
        serde_json::from_str(&text).unwrap_or_default()
    }

    /// Waits until one of these nodes, and no other host, answers ARP and NDP. Returns that node.
    pub fn owner_among(&self, nodes: &[&str]) -> Result<String, Error> {
        self.wait_for(&format!("one of {nodes:?} answers alone"), || {
            let mut answers = self.lab.answerers("client", &ADDRESSES).ok()?;
            let [ipv4, ipv6] = ADDRESSES.map(|address| answers.remove(&address).unwrap_or_default());
            nodes.iter().map(ToString::to_string).find(|node| ipv4 == ipv6 && ipv4 == BTreeSet::from([node.clone()]))
        })
    }

    /// Waits until these nodes are the members, all with a ready API server. Returns the owner.
    pub fn settled(&self, nodes: &[&str]) -> Result<String, Error> {
        for node in nodes {
            self.wait_for(&format!("{node} sees {nodes:?} ready"), || {
                let status = self.status(node);
                let members = status.get("members")?.as_array()?;
                let is_ready = |member: &Value| member["draining"] == false && !member["version"].is_null();
                (members.len() == nodes.len() && members.iter().all(is_ready)).then_some(())
            })?;
        }
        self.owner_among(nodes)
    }

    /// Polls until `condition` returns a value. The error has the end of each speaker's log.
    pub fn wait_for<T>(&self, what: &str, condition: impl FnMut() -> Option<T>) -> Result<T, Error> {
        clock::eventually(what, DEADLINE, condition).map_err(|error| {
            let logs = self.shell("control", "tail -n 15 *.speaker.log").unwrap_or_default();
            Error::Refused { reason: format!("{error}\n{logs}") }
        })
    }

    /// Runs a script on a host, in the folder, and returns its output.
    pub fn shell(&self, host: &str, script: &str) -> Result<String, Error> {
        let output =
            self.lab.exec(host, &["sh", "-ec", &format!("cd '{}'; {script}", self.folder.path().display())])?;
        if !output.status.success() {
            return Err(Error::Command {
                command: script.to_owned(),
                message: String::from_utf8_lossy(&output.stderr).into(),
            });
        }
        Ok(String::from_utf8_lossy(&output.stdout).into())
    }

    /// Starts a program that ends with its host. It holds a lock on the file with its process ID.
    pub fn spawn(&self, host: &str, program: &str, line: &str) -> Result<(), Error> {
        let name = format!("{host}.{program}");
        let script = format!("exec 9>{name}.pid; flock 9; echo $$ >&9; exec {line}");
        fs::write(self.folder.path().join(&name), script).map_err(system("write a script"))?;
        self.shell(host, &format!("setsid --fork sh {name} </dev/null >>{name}.log 2>&1")).map(drop)
    }

    fn spawn_kubernetes(&self, host: &str, program: &str, flags: &str) -> Result<(), Error> {
        let control = self.lab.layout().host("control").map_or_default(|host| host.address().to_string());
        let flags = flags.replace("unix://etcd.sock", &format!("http://{control}:2379"));
        self.spawn(host, program, &format!("'{}' {flags}", self.programs.join(program).display()))
    }
}
