//! A node dies, and its endpoints stay ready.

use std::time::Duration;

use ferrolb_lab::{Defect, Flow, Lab, Options, ProbeOptions, RouteMode, Traffic, host_tools, skip};

use super::Scene;
use crate::common::{WEB, beside, binary, failed_flows, kill_process, nodes, publish, shell, wait_until_avoided};

const FILTERS: &str = "tc filter show dev ferrolb-in ingress";

impl Scene {
    fn with_pods(nodes: u8, networks: u8, flags: &[&str]) -> Option<Self> {
        let scene =
            Self::with(Options { nodes, networks, routes: Some(RouteMode::Mesh), ..Options::default() }, flags)?;
        scene.owner_beside("");
        scene.none_fails(Traffic::Idle);
        Some(scene)
    }

    /// Crashes another node than the owner. Returns the owner, once it avoids that node, and the node.
    fn crash_beside_owner(&self) -> (String, String) {
        let owner = self.owner_beside("");
        let dead = beside(&self.lab, &owner).remove(0);
        self.lab.kill(&dead).unwrap();
        wait_until_avoided(&self.lab, &owner, &dead);
        (owner, dead)
    }

    #[track_caller]
    fn none_fails(&self, traffic: Traffic) {
        assert_eq!(failed_flows(&self.lab, &self.lab.service_addresses(WEB).unwrap(), traffic), []);
    }

    fn wait_until_gone(&self, node: &str, command: &str, text: &str) {
        let is_gone = |lab: &Lab| (!shell(lab, node, command).contains(text)).then_some(());
        self.lab.wait_for(&format!("{node} has no {text}"), is_gone).unwrap();
    }
}

#[test]
fn new_connections_avoid_a_dead_pod_and_only_its_clients_are_reset_also_with_a_return_path() {
    let Some(mut scene) = Scene::with_pods(3, 2, &["--reset-after=2"]) else { return };
    scene.open(&[[Traffic::Idle, Traffic::Busy]; 10].concat());
    let (owner, dead) = scene.crash_beside_owner();
    scene.none_fails(Traffic::Idle);
    scene.says(&owner, &["status"], "new connections avoid its 2 endpoints");
    scene.says(&owner, &["explain", WEB], &format!("avoid the endpoints on {dead}"));
    scene.says(&owner, &["metrics"], "ferrolb_endpoints_avoided 2\n");

    for flow in scene.flows.check().unwrap() {
        assert_eq!(
            (flow.error.is_some(), flow.is_stalled),
            (flow.backend.as_ref().unwrap().0 == dead, false),
            "{flow:?}"
        );
    }

    scene.lab.heal(&dead).unwrap();
    scene.wait_until_gone(&owner, "nft list tables", "ferrolb-dead");
    scene.lab.stop(&owner).unwrap();
    scene.wait_until_gone(&owner, "ip link", "ferrolb");
}

#[test]
fn by_default_only_the_clients_that_send_leave_the_pods_of_a_silent_node() {
    let Some(mut scene) = Scene::with_pods(3, 1, &[]) else { return };
    for (file, port) in [("web.yaml", "port: 80, targetPort: 8080"), ("web-endpoints.yaml", "port: 8080")] {
        let text = scene.lab.read(file).unwrap().unwrap();
        let indent = if file == "web.yaml" { "  " } else { "" };
        let with_udp = format!("ports:\n{indent}- {{name: udp, protocol: UDP, {port}}}\n");
        scene.lab.apply(file, &text.replace("ports:\n", &with_udp)).unwrap();
    }
    for node in nodes(&scene.lab) {
        let has_rule = |lab: &Lab| shell(lab, &node, "nft list table ip6 kube-proxy").contains("to_udp_").then_some(());
        scene.lab.wait_for("the Service has UDP", has_rule).unwrap();
    }
    let owner = scene.open(&[[Traffic::Idle, Traffic::Busy, Traffic::Datagrams]; 20].concat());
    let lab = &scene.lab;
    let dead = beside(lab, &owner).remove(0);

    // These UDP clients fall silent. They send for 3 s, so that conntrack keeps their entries for two minutes.
    let send = "import socket, sys, time
clients = [socket.socket(socket.AF_INET, socket.SOCK_DGRAM) for _ in range(40)]
for port, client in enumerate(clients): client.bind(('', 2000 + port)); client.settimeout(20)
for pause in 3, 0:
    for client in clients: client.sendto(b'x', (sys.argv[1], 80)); client.recv(999)
    time.sleep(pause)";
    let ipv4 = scene.targets.iter().find(|target| target.is_ipv4()).unwrap().ip();
    shell(lab, "client", &format!("python3 -c \"{send}\" {ipv4}"));
    // The numbers of idle and of busy UDP flows to the dead pod.
    let udp_flows = |lab: &Lab| {
        let pod = format!("10.244.{}.2", dead.trim_start_matches("node-"));
        let list = shell(lab, &owner, &format!("conntrack --dump --proto udp --reply-src {pod} 2>/dev/null"));
        let is_idle = |line: &&str| (2000..2040).any(|port| line.contains(&format!("sport={port} dport=80 ")));
        let idle = list.lines().filter(is_idle).count();
        (idle, list.lines().count() - idle)
    };
    let (idle, busy) = udp_flows(lab);
    assert!(idle > 0 && busy > 0);

    let is_on_dead = |flow: &Flow| flow.backend.as_ref().unwrap().0 == dead;
    let flows = scene.flows.check().unwrap();
    let sending = flows.iter().filter(|flow| flow.traffic == Traffic::Busy && is_on_dead(flow)).count();
    lab.cut(&dead).unwrap();
    scene.wait_until_client_has(80 - sending);
    let left = lab.wait_for("the busy UDP flows have moved", |lab| Some(udp_flows(lab)).filter(|(_, busy)| *busy == 0));
    assert_eq!(left.unwrap(), (idle, 0));
    assert!(!lab.ferrolb(&owner, &["metrics"]).unwrap().contains("ferrolb_connections_reset_total 0\n"));

    lab.uncut(&dead).unwrap();
    scene.wait_until_gone(&owner, "nft list tables", "ferrolb-dead");
    for flow in scene.flows.check().unwrap().iter().filter(|flow| flow.traffic != Traffic::Datagrams) {
        assert_eq!(flow.works(), flow.traffic == Traffic::Idle || !is_on_dead(flow), "{flow:?}");
    }
}

#[test]
fn new_connections_avoid_a_node_that_sends_pings_and_receives_nothing() {
    let Some(scene) = Scene::with_pods(3, 1, &[]) else { return };
    let owner = scene.owner_beside("");
    let deaf = beside(&scene.lab, &owner).remove(0);
    let host = scene.lab.layout().node(&owner).unwrap();
    let (address, mac) = (host.addresses[0], host.mac);
    // The node's speaker pings too, but not during every probe.
    shell(&scene.lab, &deaf, &format!("ip neighbour replace {address} dev eth0 lladdr {mac}"));
    let _ping = scene.lab.ping(&deaf, &address.to_string(), &[]).unwrap();

    scene.lab.impair(&deaf, Defect::Deaf).unwrap();
    wait_until_avoided(&scene.lab, &owner, &deaf);
    scene.none_fails(Traffic::Idle);
}

#[test]
fn idle_clients_of_the_only_pod_are_reset_only_when_it_has_a_replacement() {
    let Some(mut scene) = Scene::new(3, &["--reset-after=1"]) else { return };
    let dead = beside(&scene.lab, &scene.owner_beside("")).remove(0);
    scene.lab.endpoints_on(&[&dead]).unwrap();
    let owner = scene.open(&[Traffic::Idle; 3]);
    scene.lab.cut(&dead).unwrap();
    scene.says(&owner, &["explain", WEB], "is down since");
    shell(&scene.lab, "client", "sleep 4");
    assert_eq!(shell(&scene.lab, "client", "ss --no-header --tcp state established").lines().count(), 6);

    scene.lab.endpoints_on(&[&owner]).unwrap();
    scene.wait_until_client_has(0);
}

#[test]
fn a_dead_pod_is_avoided_after_udev_and_sysctl_have_overwritten_the_settings_of_the_devices() {
    if let Err(reason) = host_tools::folder("udev") {
        return skip(reason);
    }
    let Some(scene) = Scene::with_pods(2, 1, &[]) else { return };
    let lab = &scene.lab;
    let has_value = |device: &str, value: &str| {
        let read = format!("cat /proc/sys/net/ipv4/conf/{device}/rp_filter || true");
        let is_set = |lab: &Lab| (shell(lab, "node-1", &read).trim() == value).then_some(());
        lab.wait_for(&format!("{device} has rp_filter {value}"), is_set).unwrap();
    };

    // RHEL 9's settings.
    lab.stop("node-1").unwrap();
    let udev = format!("{}/udev.sh 'net.ipv4.conf.*.rp_filter = 1'", host_tools::SCRIPTS);
    shell(lab, "node-1", &format!("sysctl net.ipv4.conf.all.rp_filter=0; {udev}"));
    lab.start("node-1").unwrap();
    has_value("ferrolb-out", "1");
    lab.wait_for_members().unwrap();
    lab.kill("node-2").unwrap();
    wait_until_avoided(lab, "node-1", "node-2");
    scene.owner_beside("node-2");
    scene.none_fails(Traffic::Idle);

    shell(lab, "node-1", "sysctl net.ipv4.conf.ferrolb-in.forwarding=0 net.ipv4.conf.ferrolb-in.rp_filter=1");
    has_value("ferrolb-in", "2");
    scene.none_fails(Traffic::Idle);
}

#[test]
fn the_slices_of_another_namespace_end_no_avoidance_and_dry_runs_hide_no_lost_repeats() {
    let Some(scene) = Scene::with_pods(3, 1, &[]) else { return };
    let lab = &scene.lab;
    let owner = scene.owner_beside("");
    let dead = beside(lab, &owner).remove(0);
    // The dead pod is listed on a living node, and the living ones on the dead node.
    let place = |node: &String| {
        format!("{}=10.244.{}.2", if *node == dead { &owner } else { &dead }, node).replace("node-", "")
    };
    let endpoints: Vec<String> = nodes(lab).iter().map(place).collect();
    publish(lab, "tenant/forged", "", &endpoints.join(" "));
    scene.says(&owner, &["explain", "tenant/forged"], "3 of 3");

    lab.kill(&dead).unwrap();
    wait_until_avoided(lab, &owner, &dead);
    scene.none_fails(Traffic::Idle);

    // NixOS's reverse path check passes the copies, since they arrive where their originals did.
    let check = "type filter hook prerouting priority -140; fib saddr . iif oif missing drop";
    shell(lab, &owner, &format!("nft 'table ip wall {{ chain c {{ {check}; }}; }}'"));
    scene.none_fails(Traffic::Idle);

    shell(lab, &owner, "tc qdisc delete dev ferrolb-in ingress");
    let options = ProbeOptions { every: Duration::from_millis(20), ..ProbeOptions::new(scene.targets[0]) };
    let _probe = lab.probe(&ProbeOptions { duration: Duration::from_secs(60), ..options }).unwrap();
    scene.says(&owner, &["status"], "repeated IPv4 packets were lost");
    let has_filters = |lab: &Lab| shell(lab, &owner, FILTERS).contains("Redirect to device eth0").then_some(());
    lab.wait_for("the filters are back", has_filters).unwrap();
}

#[test]
fn a_rule_for_the_interface_of_a_client_a_pod_or_the_node_itself_judges_each_choice() {
    let Some(scene) = Scene::with_pods(4, 1, &["--avoid-endpoints=all"]) else { return };
    let lab = &scene.lab;
    let owner = scene.owner_beside("");
    let [dead, refused, _] = &beside(lab, &owner)[..] else { panic!() };
    // Without the owner's pod, no connection returns to the pod that made it.
    lab.endpoints_on(&beside(lab, &owner).iter().map(String::as_str).collect::<Vec<_>>()).unwrap();
    scene.says(&owner, &["explain", WEB], "3 of 3");
    let number = refused.trim_start_matches("node-");
    let route = shell(lab, &owner, &format!("ip route get 10.244.{}.2", owner.trim_start_matches("node-")));
    let pod_link = route.split_whitespace().skip_while(|word| *word != "dev").nth(1).unwrap();
    for (family, pod) in [("ip", format!("10.244.{number}.2")), ("ip6", format!("fd00:10:244:{number}::2"))] {
        let refuse = format!("meta l4proto tcp {family} daddr {pod} reject with tcp reset");
        let table = format!(
            "table {family} wall {{
                chain f {{ type filter hook forward priority 0; iifname {{ eth0, {pod_link} }} {refuse}; }}
                chain o {{ type filter hook output priority 0; {refuse}; }}
            }}"
        );
        shell(lab, &owner, &format!("nft '{table}'"));
    }

    lab.kill(dead).unwrap();
    wait_until_avoided(lab, &owner, dead);
    scene.says(&owner, &["status"], "is down since");
    let is_silent =
        |lab: &Lab| shell(lab, &owner, "nft list set ip6 ferrolb-dead-endpoints silent").contains("elements");
    lab.wait_for("the node is silent", |lab| is_silent(lab).then_some(())).unwrap();

    for host in ["client", &owner.replace("node", "pod"), &owner] {
        let mut flows = lab.flows_from(host, &[]).unwrap();
        flows.open(&scene.targets, &[Traffic::Idle; 60]).unwrap();
        let flows = flows.check_within(Duration::from_secs(20)).unwrap();
        let served: Vec<_> = flows.iter().filter_map(|flow| flow.backend.as_ref()).collect();
        assert!(served.iter().all(|(node, _)| node != refused), "{host}: {served:?}");
        // A SYN of the node is dropped only for 3.5 s, so one of its connections in 81 stays with the dead pod.
        let hanging = flows.iter().filter(|flow| flow.is_stalled).count();
        assert!(served.len() > 20 && hanging <= if host == owner { 20 } else { 0 }, "{host}: {flows:?}");
    }
    assert!(!lab.ferrolb(&owner, &["status"]).unwrap().contains("were lost"), "a refusal is no loss");
}

#[test]
fn a_datagram_is_delivered_once_and_the_filters_follow_the_interfaces() {
    let Some(scene) = Scene::with_pods(3, 1, &["--avoid-endpoints=all"]) else { return };
    let lab = &scene.lab;
    lab.apply("web.yaml", &lab.read("web.yaml").unwrap().unwrap().replace("TCP", "UDP")).unwrap();
    lab.apply("web-endpoints.yaml", &lab.read("web-endpoints.yaml").unwrap().unwrap().replace("TCP", "UDP")).unwrap();
    let owner = scene.owner_beside("");
    let has_rule = |lab: &Lab| shell(lab, &owner, "nft list table ip6 kube-proxy").contains("to_udp_").then_some(());
    lab.wait_for("the Service has UDP", has_rule).unwrap();
    scene.datagram_ring_is_empty(&owner);
    for node in beside(lab, &owner) {
        lab.kill(&node).unwrap();
        wait_until_avoided(lab, &owner, &node);
    }

    let pod = owner.replace("node", "pod");
    let count = "type filter hook input priority 0; meta l4proto udp counter";
    shell(lab, &pod, &format!("nft 'table inet count {{ chain c {{ {count}; }}; }}'"));
    for (position, target) in scene.targets.iter().enumerate() {
        let send = "import socket, sys
for port in range(2000, 2200):
    client = socket.socket(socket.AF_INET6 if ':' in sys.argv[1] else socket.AF_INET, socket.SOCK_DGRAM)
    client.bind(('', port)); client.settimeout(20); client.sendto(b'x', (sys.argv[1], 80)); client.recv(999)";
        shell(lab, "client", &format!("python3 -c \"{send}\" {}", target.ip()));
        let counter = shell(lab, &pod, "nft list table inet count");
        assert!(counter.contains(&format!("packets {} ", 200 * (position + 1))), "{counter}");
    }

    shell(lab, &owner, "ip link add late0 up type bridge");
    let has_filters = |lab: &Lab| (shell(lab, &owner, FILTERS).matches("device late0").count() == 2).then_some(());
    lab.wait_for("the new interface has filters", has_filters).unwrap();
    let before = shell(lab, &owner, FILTERS).matches("mirred").count();
    shell(lab, &owner, "ip link delete late0");
    let has_fewer = |lab: &Lab| (shell(lab, &owner, FILTERS).matches("mirred").count() == before - 2).then_some(());
    lab.wait_for("its filters are gone", has_fewer).unwrap();
}

#[test]
fn clients_behind_a_tunnel_to_a_router_avoid_a_dead_pod_and_nothing_is_claimed_beside_cilium() {
    let Some(scene) = Scene::with_pods(2, 1, &[]) else { return };
    let lab = &scene.lab;
    let owner = scene.owner_beside("");
    let ends = [("client", 1), (&*owner, 2)];
    for ((host, own), (other, peer)) in [(ends[0], ends[1]), (ends[1], ends[0])] {
        let remote = lab.layout().host(other).unwrap().addresses[0];
        let script = format!(
            "ip link add tunnel0 address 02:77:00:00:00:0{own} arp off up type vxlan id 7 remote {remote} dstport 4789
             ip address add 10.77.0.{own}/32 dev tunnel0; ip route add 10.77.0.{peer} dev tunnel0
             ip neighbour replace 10.77.0.{peer} dev tunnel0 lladdr 02:77:00:00:00:0{peer}"
        );
        shell(lab, host, &script);
    }
    shell(lab, "client", &format!("ip route add {} via 10.77.0.2", scene.vip));
    let peer = "{apiVersion: metallb.io/v1beta2, kind: BGPPeer, metadata: {name: far, namespace: ferrolb-system},
        spec: {myASN: 64512, peerASN: 64601, peerAddress: 10.77.0.1}}";
    lab.apply("peer.yaml", peer).unwrap();
    scene.says(&owner, &["bgp", "summary"], "10.77.0.1");
    scene.crash_beside_owner();
    scene.none_fails(Traffic::Idle);
    let uplinks = shell(lab, &owner, "nft list set ip ferrolb-rings uplinks");
    assert!(uplinks.contains("tunnel0"), "{uplinks}");

    let listen = format!("'{}' backend --listen 127.0.0.1:10249 --answer kube-proxy", binary("lab").display());
    shell(lab, &owner, &format!("{listen} >/dev/null 2>&1 & ip link add cilium_host type bridge"));
    for limit in ["a dead node's endpoints", "can reset connections", "sends no test packets"] {
        scene.says(&owner, &["status"], &format!("{limit}: an eBPF data plane may serve"));
    }
    assert!(!lab.ferrolb(&owner, &["status"]).unwrap().contains("connections avoid"));
    scene.none_fails(Traffic::Idle);
}

#[test]
fn udp_flows_avoid_and_leave_a_dead_pod_with_and_without_a_checksum_and_a_default_route() {
    let Some(mut scene) = Scene::with_pods(3, 1, &["--reset-after=1"]) else { return };
    for file in ["web.yaml", "web-endpoints.yaml"] {
        scene.lab.apply(file, &scene.lab.read(file).unwrap().unwrap().replace("TCP", "UDP")).unwrap();
    }
    for node in nodes(&scene.lab) {
        let has_rule = |lab: &Lab| shell(lab, &node, "nft list table ip6 kube-proxy").contains("to_udp_").then_some(());
        scene.lab.wait_for("the Service has UDP", has_rule).unwrap();
        shell(&scene.lab, &node, "ip route delete default; ip -6 route delete default");
    }
    scene.open(&[Traffic::Datagrams; 15]);

    let (_, dead) = scene.crash_beside_owner();
    for flow in scene.flows.check().unwrap() {
        let has_moved = flow.error.as_ref().is_some_and(|error| error.contains("the answer now is"));
        assert_eq!((has_moved, flow.is_stalled), (flow.backend.as_ref().unwrap().0 == dead, false), "{flow:?}");
    }

    scene.none_fails(Traffic::Datagrams);
    let rule = "type filter hook output priority 0; udp dport 80 @th,48,16 set 0";
    shell(&scene.lab, "client", &format!("nft 'table ip no-checksum {{ chain c {{ {rule}; }}; }}'"));
    scene.none_fails(Traffic::Datagrams);
    // A flow would survive the loss of its first datagram.
    for pod in ["pod-1", "pod-2", "pod-3"].into_iter().filter(|pod| pod.replace("pod", "node") != dead) {
        let errors = shell(&scene.lab, pod, "nstat --ignore --noupdate UdpInCsumErrors Udp6InCsumErrors");
        assert!(!errors.contains("Csum"), "{errors}");
    }
}

#[test]
fn two_dead_nodes_stay_avoided_through_a_killed_speaker_and_deleted_devices_until_a_firewall_drops_the_repeats() {
    let Some(scene) = Scene::with_pods(3, 1, &["--avoid-endpoints=external"]) else { return };
    let (lab, owner) = (&scene.lab, &scene.owner_beside(""));
    let dead = beside(lab, owner);
    let are_avoided = || {
        for node in &dead {
            wait_until_avoided(lab, owner, node);
        }
        scene.none_fails(Traffic::Idle);
    };
    for node in &dead {
        lab.kill(node).unwrap();
    }
    are_avoided();

    kill_process(lab, &format!("speaker-{owner}"));
    scene.wait_until_gone(owner, "nft list set ip ferrolb-dead-endpoints avoided", "elements");
    lab.start(owner).unwrap();
    are_avoided();

    let rule = shell(lab, owner, "nft --stateless list chain ip ferrolb-dead-endpoints sent");
    shell(lab, owner, "ip link delete ferrolb-in");
    scene.wait_until_gone(owner, "nft --stateless list chain ip ferrolb-dead-endpoints sent", &rule);
    shell(lab, owner, "ip link set ferrolb-in address 02:11:11:11:11:11");
    scene.wait_until_gone(owner, "ip link show ferrolb-in", "02:11");
    are_avoided();

    shell(
        lab,
        owner,
        "nft 'table ip wall { chain c { type filter hook output priority 0; oifname ferrolb-out drop; }; }'",
    );
    let mut flows = lab.flows().unwrap();
    flows.open(&scene.targets[..1], &[Traffic::Idle; 150]).unwrap();
    scene.says(owner, &["status"], "repeated IPv4 packets were lost");
    scene.wait_until_gone(owner, "nft list tables", "ip ferrolb-dead");
    assert_eq!(failed_flows(lab, &[scene.targets[1].ip()], Traffic::Idle), []);
}
