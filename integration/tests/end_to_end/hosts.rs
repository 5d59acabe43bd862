//! The same questions for each kind of host, judged by the client in both families.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use ferrolb_lab::HostVariant::{
    self, Calico, Dhcpv6, Docker, Firewalld, Plain, Rhel, RouterClient, SecondInterface, SparePort, StrictRpFilter, Ufw,
};
use ferrolb_lab::{
    Carrier, FAULTS_SHOW_WITHIN, Family, Flow, Lab, Options, RouteMode, Traffic, missing_rewriting, throughout,
};
use serde_json::Value;

use crate::common::{
    WEB, beside, can_run, client_is_served, failed_flows, ferrolb, lab_with, nodes, run, settled_owner, shell, target,
    wait_until_avoided,
};

/// What every kind of host is asked, in this order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Question {
    ServicesAnswer,
    FirewallAdmitsNoMore,
    StatusHasNoFault,
    DrainKeepsConnections,
    CrashMovesAddress,
    DeadPodIsAvoided,
    PulledCableMovesAddress,
}

/// The question that has failed, and what was seen.
type Failure = (Question, String);

struct Scene {
    lab: Lab,
    addresses: Vec<IpAddr>,
    rules: Option<String>,
}

/// Asks all questions.
fn check(hosts: &[HostVariant]) {
    check_with(hosts, None);
}

/// Asks all questions of nodes that also have these nftables rules.
fn check_with(hosts: &[HostVariant], rules: Option<String>) {
    let options = Options {
        hosts: hosts.to_vec(),
        nodes: 2,
        family: Family::Dual,
        // Pods are hosts of their own, so their traffic passes the FORWARD chain. Their link would count as an uplink. Calico has its own routes.
        routes: (!hosts.iter().any(|host| [StrictRpFilter, Rhel, Calico].contains(host))).then_some(RouteMode::Mesh),
        // No node is declared down because the machine is busy.
        profile: Some("relaxed".to_owned()),
        ..Options::default()
    };
    let Some((lab, _)) = lab_with(options) else { return };
    let scene = Scene { addresses: lab.service_addresses(WEB).unwrap(), lab, rules };
    assert_eq!(scene.addresses.len(), 2);
    for node in nodes(&scene.lab) {
        scene.load_rules(&node);
    }

    if let Err((question, seen)) = scene.ask_all() {
        panic!("{question:?}: {seen}");
    }
}

impl Scene {
    fn ask_all(&self) -> Result<(), Failure> {
        let lab = &self.lab;
        lab.wait_for_members().unwrap();
        self.every_port_that_answers_serves()?;
        self.firewall_admits_no_more()?;
        self.has_no_fault()?;
        if can_run(missing_rewriting()) {
            self.drain_keeps_connections()?;
        }

        let owner = self.owner_without_endpoint()?;
        lab.kill(&owner).unwrap();
        self.has_moved(Question::CrashMovesAddress, &owner)?;
        if can_run(missing_rewriting()) {
            self.dead_pod_is_avoided(&owner)?;
        }
        lab.heal(&owner).unwrap();
        self.load_rules(&owner);
        lab.wait_for_members().unwrap();

        // The node that has just booted takes over.
        let owner = self.owner_without_endpoint()?;
        lab.carrier(&owner, Carrier::Down).unwrap();
        self.has_moved(Question::PulledCableMovesAddress, &owner)?;
        lab.heal(&owner).unwrap();
        lab.wait_for_members().unwrap();
        self.has_no_fault()
    }

    /// The speaker restarts, so that it relies on no probe from before the rules.
    fn load_rules(&self, node: &str) {
        let Some(rules) = &self.rules else { return };
        self.lab.stop(node).unwrap();
        shell(&self.lab, node, &format!("nft '{rules}'"));
        self.lab.start(node).unwrap();
    }

    /// Which of several answers a client keeps is chance, so it is pointed at each.
    fn every_port_that_answers_serves(&self) -> Result<(), Failure> {
        for &address in &self.addresses {
            let answers = self.lab.wait_for("the address is announced", |lab| {
                settled_owner(lab, address);
                let answers = lab.answers("client", &[address], Duration::from_secs(1)).unwrap().remove(&address)?;
                (!answers.is_empty()).then_some(answers.iter().map(|answer| answer.mac).collect::<BTreeSet<_>>())
            });
            for mac in answers.unwrap() {
                shell(&self.lab, "client", &format!("ip neighbour replace {address} dev eth0 lladdr {mac}"));
                self.eventually(Question::ServicesAnswer, || self.fetch(address))?;
            }
            shell(&self.lab, "client", &format!("ip neighbour delete {address} dev eth0"));
        }
        Ok(())
    }

    /// Behind the manual's firewalls, a client in the nodes' subnet reaches neither a pod's own address nor a port of the node.
    fn firewall_admits_no_more(&self) -> Result<(), Failure> {
        let lab = &self.lab;
        let node = lab.layout().node("node-1").unwrap();
        let has_firewall = node.variants.contains(&Firewalld) || node.variants.contains(&Ufw);
        let mut closed = Vec::new();
        for (own, pod) in node.addresses.iter().zip(&node.pod.as_ref().unwrap().addresses) {
            if has_firewall {
                closed.extend([179, 7947, 9120, 10250].map(|port| SocketAddr::new(*own, port)));
            }
            // Docker closes only IPv4.
            if has_firewall || node.variants == [Docker].into() && pod.is_ipv4() {
                shell(lab, "client", &format!("ip route replace {pod} via {own}"));
                closed.push(SocketAddr::new(*pod, 8080));
            }
        }

        let count = |hook| {
            let rule =
                format!("ether saddr {} tcp flags syn ct status & dnat == 0 counter", lab.mac_of("client").unwrap());
            format!("chain {hook} {{ type filter hook {hook} priority 50; {rule}; }};")
        };
        shell(lab, "node-1", &format!("nft 'table inet admitted {{ {} {} }}'", count("input"), count("forward")));
        let requests: Vec<String> = closed.iter().map(|target| format!("curl -gs -m 1 {target} &")).collect();
        shell(lab, "client", &format!("{} wait", requests.concat()));

        let admitted = shell(lab, "node-1", "nft list table inet admitted");
        if admitted.matches("packets 0 ").count() == 2 {
            Ok(())
        } else {
            Err((Question::FirewallAdmitsNoMore, admitted))
        }
    }

    fn drain_keeps_connections(&self) -> Result<(), Failure> {
        let question = Question::DrainKeepsConnections;
        let is_kept = |status: &Value| {
            let connections = &status["connections"];
            connections["kept"] == true && connections["limits"].as_array().is_some_and(Vec::is_empty)
        };
        self.eventually(question, || self.every_status(is_kept))?;
        let owner = self.owner_without_endpoint()?;
        let targets: Vec<_> = self.addresses.iter().copied().map(target).collect();
        let mut flows = self.lab.flows().unwrap();
        flows.open(&targets, &Traffic::TCP).unwrap();
        flows.check().unwrap();

        self.lab.drain(&owner).unwrap();
        for &address in &self.addresses {
            self.eventually(question, || {
                let host = self.lab.client_arp(address).unwrap().and_then(|mac| self.lab.layout().by_mac(mac));
                host.filter(|host| host.name != owner).map(drop).ok_or_else(|| format!("{address} stays on {owner}"))
            })?;
        }
        let after = flows.check().unwrap();
        if after.is_empty() || !after.iter().all(Flow::works) {
            return Err((question, format!("{after:#?}")));
        }
        self.lab.undrain(&owner).unwrap();
        Ok(())
    }

    fn dead_pod_is_avoided(&self, dead: &str) -> Result<(), Failure> {
        self.lab.endpoints_on(&nodes(&self.lab)).unwrap();
        wait_until_avoided(&self.lab, &beside(&self.lab, dead)[0], dead);
        let failed = failed_flows(&self.lab, &self.addresses, Traffic::Idle);
        if failed.is_empty() { Ok(()) } else { Err((Question::DeadPodIsAvoided, format!("{failed:?}"))) }
    }

    /// The owner, once the client is served through it by the pod of the other node.
    fn owner_without_endpoint(&self) -> Result<String, Failure> {
        let owner = settled_owner(&self.lab, self.addresses[0]);
        self.lab.endpoints_off(&owner).unwrap();
        self.is_served(Question::ServicesAnswer)?;
        Ok(owner)
    }

    /// Waits for a status without faults, which then has to last until a failed check would be confirmed.
    fn has_no_fault(&self) -> Result<(), Failure> {
        let question = Question::StatusHasNoFault;
        let is_clean = |status: &Value| status["faults"].as_array().is_some_and(Vec::is_empty);
        self.eventually(question, || self.every_status(is_clean))?;
        throughout(FAULTS_SHOW_WITHIN, || self.every_status(is_clean)).map_err(|seen| (question, seen))
    }

    fn every_status(&self, is_right: impl Fn(&Value) -> bool) -> Result<(), String> {
        for node in nodes(&self.lab) {
            let text = ferrolb(&self.lab, &node, &["status", "--output", "json"])?;
            let status: Value = serde_json::from_str(&text).unwrap();
            if status["ready"] != true || !is_right(&status) {
                return Err(format!("{node}: {} {}", status["faults"], status["connections"]));
            }
        }
        Ok(())
    }

    /// Checks that another node alone answers ARP and NDP, and serves the client.
    fn has_moved(&self, question: Question, from: &str) -> Result<(), Failure> {
        self.eventually(question, || {
            let answerers = self.lab.answerers("client", &self.addresses).unwrap();
            let is_moved = answerers.values().all(|nodes| nodes.len() == 1 && !nodes.contains(from));
            if is_moved { Ok(()) } else { Err(format!("{answerers:?}")) }
        })?;
        self.is_served(question)
    }

    fn is_served(&self, question: Question) -> Result<(), Failure> {
        self.eventually(question, || self.addresses.iter().try_for_each(|address| self.fetch(*address)))
    }

    fn fetch(&self, address: IpAddr) -> Result<(), String> {
        let url = format!("http://{}", target(address));
        let (_, output) = run(&self.lab, "client", &["curl", "--no-progress-meter", "--max-time", "2", &url]);
        if output.starts_with("node-") { Ok(()) } else { Err(format!("{url}: {output}")) }
    }

    /// Waits until `ask` succeeds; the failure has its last error.
    fn eventually(&self, question: Question, ask: impl Fn() -> Result<(), String>) -> Result<(), Failure> {
        let mut seen = String::new();
        let waited = self.lab.wait_for("the answer is right", |_| ask().map_err(|error| seen = error).ok());
        waited.map_err(|_timeout| (question, seen))
    }
}

#[test]
fn clients_are_served_behind_firewalld() {
    check(&[Firewalld]);
}

#[test]
fn clients_of_a_second_network_are_served_behind_firewalld() {
    let options = Options { hosts: vec![Firewalld], nodes: 1, networks: 2, family: Family::Ipv6, ..Options::default() };
    let Some((lab, address)) = lab_with(options) else { return };
    client_is_served(&lab, address);
}

#[test]
fn clients_are_served_behind_ufw() {
    check(&[Ufw]);
}

#[test]
fn clients_are_served_beside_docker() {
    check(&[Docker]);
}

#[test]
fn clients_are_served_beside_docker_with_strict_rp_filter() {
    check(&[Docker, StrictRpFilter]);
}

#[test]
fn clients_are_served_with_the_sysctls_of_rhel() {
    check(&[Rhel]);
}

#[test]
fn clients_are_served_with_calicos_addressing() {
    check(&[Calico]);
}

#[test]
fn clients_are_served_with_a_spare_port() {
    check(&[SparePort]);
}

#[test]
fn clients_are_served_with_a_second_interface() {
    check(&[SecondInterface]);
}

#[test]
fn clients_are_served_with_an_address_from_dhcpv6() {
    check(&[Dhcpv6]);
}

#[test]
fn clients_are_served_by_plain_hosts_although_they_keep_arp_entries_for_hours() {
    check(&[RouterClient]);
}

#[test]
fn daemons_see_no_file_and_no_variable_that_the_image_lacks() {
    let Some((lab, address)) = lab_with(Options { nodes: 1, ..Options::default() }) else { return };
    lab.wait_for_owner(address).unwrap();
    let processes = lab.state().unwrap().processes;
    for (name, program) in [("speaker-node-1", "ferrolb-speaker"), ("controller", "ferrolb-controller")] {
        let pid = processes.iter().find(|process| process.name == name).unwrap().pid.unwrap();
        let script = format!(
            "cd /proc/{pid}
             for path in etc bin sbin usr/bin usr/sbin usr/share usr/lib/ssl; do [ ! -e root/$path ] || echo $path; done
             [ ! -w root/ ] || echo writable
             ! grep --text --only-matching HOME= environ
             ls root/usr/local/bin"
        );
        assert_eq!(shell(&lab, "switch", &script).trim(), program);
    }
}

/// nftables stands for Felix, which passes established flows, NDP and the failsafe port of BGP, and drops what no rule allows.
#[test]
fn clients_are_served_with_the_manuals_policy_for_calicos_host_endpoints() {
    let block =
        include_str!("../../../docs/calico.md").split("```").find(|block| block.contains("kind: GlobalNetworkPolicy"));
    let block = block.unwrap().replace("198.51.100.0", "10.10.52.0").replace("2001:db8::", "fd00:10:10::52:0");
    let policy: Value = serde_yaml::from_str(block.trim_start_matches("yaml")).unwrap();

    let chains = [("ingress", "input", "iifname"), ("egress", "output", "oifname")].map(|(direction, hook, link)| {
        let mut accepted = ["ct state established,related", "icmpv6 type 130-136", "tcp dport 179", "tcp sport 179"]
            .map(String::from)
            .to_vec();
        for rule in policy["spec"][direction].as_array().unwrap() {
            let protocol = rule["protocol"].as_str().unwrap_or_default().to_lowercase();
            let set = |list: &Value| list.to_string().replace('[', "{").replace(']', "}").replace('"', "");
            let matches = match (&rule["icmp"]["type"], &rule["destination"]["ports"]) {
                (Value::Null, Value::Null) => {
                    let nets = set(&rule["destination"]["nets"]);
                    format!("{} daddr {nets}", if nets.contains(':') { "ip6" } else { "ip" })
                }
                (Value::Null, ports) => format!("{protocol} dport {}", set(ports)),
                (kind, _) => format!("{protocol} type {kind}"),
            };
            let source = match (rule["source"].get("selector"), rule["source"].get("nets")) {
                (Some(_), _) => "ether saddr 02:00:00:00:00:01-02:00:00:00:00:02".to_owned(),
                (None, Some(nets)) => format!("ip saddr {}", set(nets)),
                (None, None) => String::new(),
            };
            accepted.push(format!("{source} {matches}"));
        }
        format!(
            "chain {hook} {{ type filter hook {hook} priority 0; {} accept; {link} eth0 drop; }};",
            accepted.join(" accept; ")
        )
    });
    check_with(&[Plain], Some(format!("table inet felix {{ {} }}", chains.concat())));
}
