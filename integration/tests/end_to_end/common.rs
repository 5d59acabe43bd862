//! Helpers that these tests share.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

use ferrolb_lab::{Flow, HostVariant, Lab, Missing, Options, Traffic, missing_for, skip};
use serde_json::{Value, json};

/// The service of the lab.
pub(crate) const WEB: &str = "default/web";

/// Whether nothing is missing; otherwise the test is skipped.
pub(crate) fn can_run(missing: impl IntoIterator<Item = Missing>) -> bool {
    missing.into_iter().inspect(|what| skip(what)).count() == 0
}

/// A lab with these options; none, with the reason printed, where the machine cannot run one.
pub(crate) fn up(options: Options) -> Option<Lab> {
    can_run(missing_for(&options)).then(|| Lab::up(options).unwrap())
}

/// A lab with three nodes and everything running, and the address of its service; none, with the reason printed, where
/// the machine cannot run one.
pub(crate) fn lab() -> Option<(Lab, IpAddr)> {
    lab_with(Options::default())
}

/// A lab with these options and everything running, and the address of its Service.
pub(crate) fn lab_with(options: Options) -> Option<(Lab, IpAddr)> {
    let lab = up(options)?;
    let vip = lab.wait_for("the service has an address", |lab| lab.service_address(WEB).unwrap()).unwrap();
    Some((lab, vip))
}

/// The one node that announces `vip`, once exactly one does and all nodes that run say the same.
pub(crate) fn settled_owner(lab: &Lab, vip: IpAddr) -> String {
    lab.wait_for("exactly one node announces the address", |lab| {
        let announcers = lab.announcers(vip).unwrap();
        let [owner] = announcers.as_slice() else { return None };
        let agrees = |node: &String| owner_by(lab, node).is_none_or(|reported| reported == *owner);
        nodes(lab).iter().all(agrees).then(|| owner.clone())
    })
    .unwrap()
}

/// Owner of the Service's address, as a node's speaker reports it; `None` if the speaker does not answer.
fn owner_by(lab: &Lab, node: &str) -> Option<String> {
    let explanation: Value =
        serde_json::from_str(&ferrolb(lab, node, &["explain", WEB, "--output", "json"]).ok()?).unwrap();
    Some(explanation["owner"].as_str().unwrap_or_default().to_owned())
}

pub(crate) fn nodes(lab: &Lab) -> Vec<String> {
    lab.layout().nodes().map(|node| node.name.clone()).collect()
}

/// The nodes but one.
pub(crate) fn beside(lab: &Lab, node: &str) -> Vec<String> {
    nodes(lab).into_iter().filter(|other| other != node).collect()
}

/// Output or error of `ferrolb` on a node.
pub(crate) fn ferrolb(lab: &Lab, node: &str, arguments: &[&str]) -> Result<String, String> {
    let program = binary("ferrolb").display().to_string();
    let socket = format!("/run/lab/{node}.sock");
    let mut command = vec![program.as_str()];
    command.extend_from_slice(arguments);
    command.extend_from_slice(&["--socket", &socket]);
    let output = lab.exec(node, &command).unwrap();
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
}

/// A binary of the workspace.
pub(crate) fn binary(name: &str) -> PathBuf {
    ferrolb_lab::program().unwrap().with_file_name(name)
}

/// The shell words that start a speaker with only the files of the image.
pub(crate) fn speaker() -> String {
    format!("'{}' in-image -- '{}'", binary("lab").display(), binary("ferrolb-speaker").display())
}

pub(crate) fn target(vip: IpAddr) -> SocketAddr {
    SocketAddr::new(vip, 80)
}

/// Checks that the client gets an answer.
pub(crate) fn client_is_served(lab: &Lab, vip: IpAddr) {
    lab.wait_for("the client is served", |lab| {
        let url = format!("http://{}", target(vip));
        let output = lab.exec("client", &["curl", "--no-progress-meter", "--max-time", "2", &url]).unwrap();
        output.stdout.starts_with(b"node-").then_some(())
    })
    .unwrap();
}

/// SIGKILL to one process of the lab.
pub(crate) fn kill_process(lab: &Lab, name: &str) {
    signal_process(lab, name, "KILL");
}

/// Sends a signal, such as `STOP`, to a process of the lab.
pub(crate) fn signal_process(lab: &Lab, name: &str, signal: &str) {
    let processes = lab.state().unwrap().processes;
    let pid = processes.iter().find(|process| process.name == name).unwrap().pid.unwrap();
    let killed = lab.exec("switch", &["sh", "-c", &format!("kill -{signal} {pid}")]).unwrap();
    assert!(killed.status.success());
}

/// Waits until the member list of `node` has `count` entries.
pub(crate) fn wait_for_members(lab: &Lab, node: &str, count: usize) {
    lab.wait_for(&format!("{node} sees {count} members"), |lab| {
        let members = ferrolb(lab, node, &["members", "--output", "json"]).ok()?;
        let members: Vec<Value> = serde_json::from_str(&members).unwrap();
        (members.len() == count).then_some(())
    })
    .unwrap();
}

/// The exit code of a command in the lab, and what it prints.
pub(crate) fn run(lab: &Lab, node: &str, command: &[&str]) -> (Option<i32>, String) {
    let output = lab.exec(node, command).unwrap();
    let text = [output.stdout, output.stderr].concat();
    (output.status.code(), String::from_utf8(text).unwrap())
}

/// The output of a script whose commands all have to succeed.
#[track_caller]
pub(crate) fn shell(lab: &Lab, host: &str, script: &str) -> String {
    let (code, output) = run(lab, host, &["sh", "-ec", script]);
    assert_eq!(code, Some(0), "on {host}: {script}\n{output}");
    output
}

/// Starts firewalld or ufw, and runs the commands that configure it.
pub(crate) fn start_firewall(lab: &Lab, host: &str, firewall: HostVariant, commands: &str) {
    let script = format!("{}/firewall.sh", ferrolb_lab::host_tools::SCRIPTS);
    let (code, output) = run(lab, host, &[&script, &firewall.to_string(), commands]);
    assert_eq!(code, Some(0), "{output}");
}

/// Waits until a node's kernel avoids the endpoints of another in both families.
pub(crate) fn wait_until_avoided(lab: &Lab, node: &str, dead: &str) {
    let number = dead.trim_start_matches("node-");
    let addresses = [format!("10.244.{number}.2"), format!("fd00:10:244:{number}::2")];
    let list = "for family in ip ip6; do nft list set $family ferrolb-dead-endpoints avoided || true; done";
    let avoids = |lab: &Lab| {
        let sets = shell(lab, node, list);
        addresses.iter().all(|address| sets.contains(&format!("{address} "))).then_some(())
    };
    lab.wait_for(&format!("{node} avoids {dead}"), avoids).unwrap();
}

/// Opens 30 flows to each address, and returns those that get no answer.
pub(crate) fn failed_flows(lab: &Lab, addresses: &[IpAddr], traffic: Traffic) -> Vec<Flow> {
    let mut flows = lab.flows().unwrap();
    flows.open(&addresses.iter().copied().map(target).collect::<Vec<_>>(), &[traffic; 30]).unwrap();
    flows.check().unwrap().into_iter().filter(|flow| !flow.works()).collect()
}

/// Applies an IPv4 Service with further fields of its `spec`, and returns its address. Its endpoints have only the port `http`. Each is
/// a node's number: `1`, `1t` if it terminates, or `1=ADDRESS`.
pub(crate) fn publish(lab: &Lab, key: &str, fields: &str, endpoints: &str) -> IpAddr {
    let (namespace, name) = key.split_once('/').unwrap();
    let mut spec: Value =
        serde_yaml::from_str(&format!("{{type: LoadBalancer, ipFamilies: [IPv4], {fields}}}")).unwrap();
    if spec["ports"].is_null() {
        spec["ports"] = json!([{"name": "http", "port": 80}]);
    }

    let mut listed = Vec::new();
    for endpoint in endpoints.split(' ') {
        let (node, rest) = endpoint.split_at(1);
        let address = rest.strip_prefix('=').map_or(format!("10.244.{node}.2"), str::to_owned);
        let conditions = json!({"serving": true, "ready": rest != "t"});
        listed.push(json!({"addresses": [address], "nodeName": format!("node-{node}"), "conditions": conditions}));
    }

    let metadata = json!({"name": name, "namespace": namespace, "labels": {"kubernetes.io/service-name": name}});
    let service = json!({"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec});
    let slice = json!({
        "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "metadata": metadata,
        "addressType": "IPv4", "ports": [{"name": "http", "port": 8080}], "endpoints": listed,
    });
    lab.apply(&format!("{name}.yaml"), &format!("{service}\n---\n{slice}\n")).unwrap();
    lab.wait_for_address(key).unwrap()
}
