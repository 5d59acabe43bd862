//! Migrations in which something is missing, fails or is killed.

use ferrolb_lab::cluster::Cluster;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::fixture::{Calico, NODES};
use super::router::{PRIORITY_LOCAL_PREF, Peering, ROUTER};
use super::steps::Step;
use crate::common::say;

/// Drops new BGP connections in both directions; those that exist go on.
const CLOSE_PORT: &str = "nft 'table inet closed { chain input { type filter hook input priority -200; \
                          tcp dport 179 tcp flags & syn == syn drop; tcp sport 179 tcp flags & syn == syn drop; }; }'";
/// Exit code of `timeout` after SIGKILL.
const KILLED: i32 = 137;

/// Waits until the node's label gives its BGP to the speaker, or no longer does.
fn wait_for_label(cluster: &Cluster, node: &str, is_speakers: bool) {
    let labelled = |cluster: &Cluster| {
        let label = cluster.get(&["node", node]).ok()?["metadata"]["labels"]["ferrolb.io/bgp-daemon"].clone();
        (matches!(label.as_str(), Some("taking-over" | "ferrolb")) == is_speakers).then_some(())
    };
    cluster.wait_for(&format!("{node} is the speaker's: {is_speakers}"), labelled).unwrap();
}

/// Kills the command at random moments and repeats it, until it ends by itself. Each run may last longer than the one before.
fn migrate_with_kills(calico: &Calico, random: &mut StdRng, flags: &str) {
    let mut limits = (0..30).map(|run| random.random_range(0.05..0.3 * 1.3_f64.powi(run)));
    let kills = limits.position(|seconds| {
        let ferrolb = format!("/run/lab/kubectl-ferrolb migrate calico {flags}");
        let script =
            format!("KUBECONFIG=/run/lab/kubeconfig timeout --foreground --signal=KILL {seconds} {ferrolb} 2>&1");
        let output = calico.cluster().lab().exec("switch", &["sh", "-c", &script]).unwrap();
        let printed = String::from_utf8_lossy(&output.stdout);
        assert!(matches!(output.status.code(), Some(0 | KILLED)), "{script}: {}\n{printed}", output.status);
        output.status.success()
    });
    say(&format!("migrate calico {flags}: ended after {} kills", kills.unwrap()));
}

#[test]
fn a_node_keeps_bird_or_returns_to_it_if_its_speaker_cannot_take_over() {
    let Some(mut calico) = Calico::up("--version 3.32 --encapsulation None") else { return };
    calico.peer_with_router(Peering::Internal(PRIORITY_LOCAL_PREF));
    let cluster = calico.cluster();

    calico.migrate("--apply");
    let elsewhere = "routeDistribution: {compat: calico, labelledNodesOnly: true}\n\
                     speaker: {nodeSelector: {kubernetes.io/hostname: node-2}}";
    cluster.install(elsewhere, &[]).unwrap();
    calico.assert_refused("--apply --node node-1", "speaker");
    calico.install_speakers(true);

    calico.without_loss("a speaker gets no session", &NODES, || {
        calico.shell("node-1", CLOSE_PORT);
        std::thread::scope(|scope| {
            // The port is closed for the speaker only.
            scope.spawn(|| {
                wait_for_label(cluster, "node-1", true);
                wait_for_label(cluster, "node-1", false);
                cluster.lab().exec("node-1", &["nft", "delete", "table", "inet", "closed"]).unwrap();
            });
            calico.migrate_with_exit("--apply --node node-1 --timeout 15", 1);
        });
        calico.assert_moved(&[]);
    });

    calico.configure_router("off");
    calico.assert_moved(&[]);
    calico.assert_refused("--apply --node node-1", "--without-graceful-restart");
}

#[test]
#[ignore = "takes minutes: make soak"]
fn a_dead_node_and_a_dead_router_block_nothing() {
    let Some(mut calico) = Calico::up("--version 3.29 --encapsulation IPIP") else { return };
    calico.peer_with_router(Peering::External);
    calico.take(Step::Preparation);
    calico.peering = None;
    let cluster = calico.cluster();

    cluster.lab().cut(ROUTER).unwrap();
    cluster.lab().kill("node-2").unwrap();
    cluster.kubectl(&["wait", "node/node-2", "--for=condition=Ready=Unknown", "--timeout=3m"]).unwrap();

    let alive = ["control", "node-1"];
    calico.without_loss("beside a dead node and a dead router", &alive, || {
        calico.migrate("--apply");
        for node in alive {
            calico.wait_for_listener(node, "ferrolb-speaker");
        }
        calico.reach_new_blocks(&alive);
    });

    calico.without_loss("both come back", &alive, || {
        cluster.lab().heal_all().unwrap();
        cluster.kubectl(&["delete", "pod", "node-2", "--grace-period=1"]).unwrap();
        calico.start_pods(&["node-2"]);
        calico.stage.speakers_are_whole();
        calico.assert_moved(&alive);
    });
    calico.take(Step::AllNodes);
}

#[test]
#[ignore = "takes minutes: make soak"]
fn the_command_can_be_killed_at_any_moment_and_repeated() {
    let Some(mut calico) = Calico::up("--version 3.32 --encapsulation IPIP") else { return };
    calico.peer_with_router(Peering::External);
    let seed = std::env::var("SEED").map_or(1, |seed| seed.parse().unwrap());
    let mut random = StdRng::seed_from_u64(seed);
    let mut step = |flags: &str, moved: &[&str]| {
        calico.without_loss(&format!("{flags} with kills, SEED={seed}"), &NODES, || {
            migrate_with_kills(&calico, &mut random, flags);
            calico.assert_moved(moved);
        });
    };

    calico.install_speakers(true);
    step("--apply --node node-1", &["node-1"]);
    step("--apply", &NODES);
    calico.take(Step::Values);
    step("--apply", &NODES);
    calico.assert_one_agent();
    step("--rollback --apply", &[]);
    calico.assert_one_agent();
}

#[test]
#[ignore = "takes minutes: make soak"]
fn mistakes_are_refused_and_bird_returns_after_ferrolb_was_uninstalled() {
    let Some(mut calico) = Calico::up("--version 3.32 --encapsulation IPIP") else { return };
    calico.peer_with_router(Peering::External);
    let kubectl = |line: &str| calico.cluster().kubectl(&line.split(' ').collect::<Vec<_>>()).unwrap();

    calico.install_speakers(true);
    kubectl("label node node-1 ferrolb.io/bgp-daemon=ferrolb");
    calico.assert_refused("--apply", "ferrolb.io/bgp-daemon");
    kubectl("label node node-1 ferrolb.io/bgp-daemon-");
    calico.take(Step::Preparation);

    kubectl("create secret generic tor --namespace ferrolb-system --from-literal=password=another");
    calico.assert_refused("--apply", "Secret");
    kubectl("delete secret tor --namespace ferrolb-system");
    assert!(calico.migrate("").contains("--only-secrets"));
    calico.migrate("--apply --only-secrets");
    calico
        .cluster()
        .wait_for("the nodes are compared", |_| (!calico.migrate("").contains("--only-secrets")).then_some(()))
        .unwrap();
    calico.assert_moved(&[]);
    calico.take(Step::AllNodes);

    // Without any daemon the router may lose its routes, so packets are not counted.
    calico.cluster().uninstall().unwrap();
    let (printed, flush) = (calico.migrate("--rollback --apply"), "ip route flush proto 179");
    assert!(printed.contains(flush), "{printed}");
    for node in NODES {
        calico.shell(node, flush);
    }
    calico.assert_one_agent();
    calico.assert_moved(&[]);
}
