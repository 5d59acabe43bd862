//! Services in a second network, behind a stateful router: the owner, the return path and ping.

use std::net::IpAddr;

use ferrolb_lab::{Lab, Options, RouteMode, Traffic};

use super::Scene;
use crate::common::{WEB, beside, nodes, run, settled_owner, shell, target};

const GATEWAYS: &str = r#"["10.30.0.1","fd00:10:30::1"]"#;
const RETURN_PATH: &str = "set +e; nft list tables | grep return-path
    for family in -4 -6; do ip $family rule; ip $family route show table all; done | grep ' 179[01][0-9]'; true";

fn is_served(lab: &Lab, address: IpAddr) -> bool {
    run(lab, "client", &["curl", "--max-time", "2", &format!("http://{}", target(address))]).0 == Some(0)
}

impl Scene {
    fn in_two_networks(options: Options) -> Option<Self> {
        Self::with(Options { networks: 2, ..options }, &[])
    }

    #[track_caller]
    fn answers(&self, service: &str) {
        self.lab.wait_for_address(service).unwrap();
        for address in self.lab.service_addresses(service).unwrap() {
            let ping = ["ping", "-c", "1", "-W", "1", "-t", "180", &address.to_string()];
            let answers = |lab: &Lab| (is_served(lab, address) && run(lab, "client", &ping).0 == Some(0)).then_some(());
            self.lab.wait_for(&format!("{address} answers"), answers).unwrap();
        }
    }

    fn edit(&self, file: &str, old: &str, new: &str) {
        let text = self.lab.read(file).unwrap().unwrap();
        assert!(text.contains(old), "{text}");
        self.lab.apply(file, &text.replace(old, new)).unwrap();
    }
}

#[test]
fn nine_services_answer_from_the_nodes_in_their_subnet_and_an_owner_outside_is_a_fault() {
    let Some(scene) = Scene::in_two_networks(Options { services: 9, ..Options::default() }) else { return };
    let services: Vec<String> = (2..=9).map(|number| format!("{WEB}-{number}")).chain([WEB.to_owned()]).collect();
    let outside = settled_owner(&scene.lab, scene.vip);
    // More subnets than a node can publish, and all sort before those of the pool.
    let many = "for net in $(seq 17); do ip address add 10.1.$net.1/24 dev eth1; done";
    shell(&scene.lab, &beside(&scene.lab, &outside)[0], many);
    shell(&scene.lab, "switch", &format!("ip link set {outside}-b down"));
    for service in &services {
        scene.answers(service);
    }
    scene.says(&outside, &["explain", WEB], "stands by: has no address in 10.30.0.0/24 or fd00:10:30::/64");
    scene.says(&outside, &["status"], "the link to 10.30.0.1 has no carrier");
    shell(&scene.lab, &outside, "ip link delete eth1");
    scene.says(&outside, &["status"], "No faults");

    scene.edit("web.yaml", "Policy: Cluster", "Policy: Local");
    scene.lab.endpoints_on(&[&outside]).unwrap();
    scene.says(&outside, &["status"], "outsideSubnet");
    let has_event = |lab: &Lab| lab.events().unwrap().into_iter().find(|event| event["reason"] == "OutsideSubnet");
    scene.lab.wait_for("the Service has a warning", has_event).unwrap();
}

#[test]
fn replies_need_the_return_path_which_survives_moves_and_updates_and_is_repaired() {
    let with_pods = Options { nodes: 2, routes: Some(RouteMode::HostGw), ..Options::default() };
    let Some(mut scene) = Scene::in_two_networks(with_pods) else { return };
    scene.answers(WEB);
    let first = scene.open(&Traffic::TCP);
    let owner = scene.drain(&first);
    scene.all_work("a move");
    let rules = |lab: &Lab| shell(lab, &first, RETURN_PATH);
    let before = rules(&scene.lab);
    let reordered = "[fd00:10:30::1, 10.31.0.1, 10.30.0.1]";
    scene.edit("values.yaml", GATEWAYS, reordered);
    scene.says(&first, &["status"], "10.31.0.1");
    scene.all_work("another order of the gateways");
    scene.lab.stop(&first).unwrap();
    scene.all_work("the end of a speaker");
    scene.lab.start(&first).unwrap();
    scene.says(&first, &["status"], "10.31.0.1");
    scene.all_work("its start");
    assert_eq!(rules(&scene.lab), before);
    scene.edit("values.yaml", reordered, GATEWAYS);

    for damage in [
        "nft 'delete table ip ferrolb-return-path; delete table ip6 ferrolb-return-path'",
        "ip rule delete pref 90; ip -6 route flush table 17902",
        "ip route replace default via 10.10.0.1 table 17901",
        "ip route add blackhole 10.10.0.0/16 table 17901",
    ] {
        shell(&scene.lab, &owner, damage);
        scene.answers(WEB);
    }

    // Without its value the return path stays, also under the next speaker.
    scene.edit("values.yaml", &format!("gateways: {GATEWAYS}"), "gateways: null");
    scene.says(&owner, &["status"], "returnPath: was removed");
    scene.lab.stop(&owner).unwrap();
    scene.lab.start(&owner).unwrap();
    scene.says(&owner, &["status"], "its rules for replies are left in place");
    scene.answers(WEB);

    scene.edit("values.yaml", "gateways: null", "gateways: []");
    for node in nodes(&scene.lab) {
        scene.lab.wait_for("nothing is left", |lab| shell(lab, &node, RETURN_PATH).is_empty().then_some(())).unwrap();
    }
    assert!(scene.targets.iter().all(|target| !is_served(&scene.lab, target.ip())));
}

#[test]
fn after_a_crash_the_resets_take_the_return_path_too() {
    let Some(mut scene) = Scene::in_two_networks(Options::default()) else { return };
    let owner = scene.owner_beside("");
    scene.lab.endpoints_on(&beside(&scene.lab, &owner)).unwrap();
    scene.open(&[Traffic::Idle, Traffic::Busy]);
    scene.lab.kill(&owner).unwrap();
    scene.all_are_reset();
}

#[test]
fn mistakes_of_the_return_path_are_named() {
    let Some(scene) = Scene::in_two_networks(Options { nodes: 1, ..Options::default() }) else { return };
    let mistakes = "sysctl net.ipv4.conf.all.rp_filter=0 net.ipv4.conf.eth1.rp_filter=1
        ip link add eth2 up type veth peer name cable netns switch; ip -netns switch link set cable up";
    shell(&scene.lab, "node-1", mistakes);
    scene.edit("values.yaml", GATEWAYS, "[10.30.0.1, 10.30.0.2, 10.31.0.1, 10.32.0.1%eth2]");

    for text in [
        "eth1.rp_filter=2",
        "10.30.0.2 is ignored",
        "is in no subnet of any node",
        "cannot leave by 10.32.0.1",
        "fd00:10:30::/64 has a pool but no gateway",
    ] {
        scene.says("node-1", &["status"], text);
    }
    let is_reported =
        |lab: &Lab| lab.events().unwrap().into_iter().find(|event| event.to_string().contains("10.31.0.1"));
    scene.lab.wait_for("the controller reports the gateway", is_reported).unwrap();

    shell(&scene.lab, "node-1", "ip address delete 10.30.0.11/24 dev eth1");
    scene.says("node-1", &["status"], "its address in 10.30.0.0/24 is gone");
}
