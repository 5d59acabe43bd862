//! The command line while a node is drained or down.

use std::time::Instant;

use ferrolb_lab::cluster::web;

use crate::common::{WEB, say, stage};
use crate::faults::printed;
use crate::text::find_block;

#[test]
fn the_manual_drains_a_node_with_a_daemon_set_and_waits_for_other_pods() {
    let Some(stage) = stage() else { return };
    let cluster = &stage.cluster;
    stage.web_on(&stage.nodes());
    let node = stage.owner(stage.address(WEB));
    let run = |beginning| cluster.paste(&find_block("docs/nodes.md", beginning).replace("node-1", &node)).unwrap();

    let deployment = web("evicted", "", "")
        .replace("DaemonSet", "Deployment")
        .replace("updateStrategy", "strategy")
        .replace("web: \"yes\"", &format!("kubernetes.io/hostname: {node}"));
    cluster.apply(&deployment).unwrap();
    stage.ask(stage.address("default/evicted"));
    cluster.kubectl(&["cordon", &node]).unwrap();
    let is_awaited = |_: &_| printed(&stage, &["wait", &node, "--timeout=0"]).find("endpoints of default/evicted;");
    cluster.wait_for("the Deployment's pod is awaited", is_awaited).unwrap();

    run("kubectl drain");
    let result = run("kubectl ferrolb wait");
    assert!(result.contains("carries no connections") && result.contains("its own pods of default/"), "{result}");

    cluster.kubectl(&["uncordon", &node]).unwrap();
    cluster.kubectl(&["delete", "service,deployment", "evicted"]).unwrap();
}

#[test]
#[expect(clippy::disallowed_methods, reason = "the times are printed")]
fn after_a_crash_commands_name_the_node_and_do_not_wait_for_it() {
    let Some(stage) = stage() else { return };
    let node = stage.owner(stage.address(WEB));
    stage.web_on(std::slice::from_ref(&node));
    stage.cluster.lab().kill(&node).unwrap();

    let outage = format!("its only pod is on {node}, which is down");
    let down = format!("{node} is down since");
    for (command, lead) in [(&["status"][..], &down), (&["explain", WEB], &outage)] {
        let leads = |_: &_| {
            let began = Instant::now();
            let text = printed(&stage, &[command, &["--timeout=10m"]].concat());
            say(&format!("{command:?} took {:?}", began.elapsed()));
            let below_headline = text.lines().skip_while(|line| line.ends_with(" not announced."));
            let is_first = below_headline.take(2).any(|line| line.contains(lead));
            (is_first && text.contains(&outage) && text.contains(&down)).then_some(())
        };
        assert!(stage.cluster.wait_for(lead, leads).is_ok(), "{}", printed(&stage, command));
    }

    let commands = "kubectl ferrolb support-bundle --file /run/lab/bundle.tar.gz >&2
        tar --extract --to-stdout --wildcards --file /run/lab/bundle.tar.gz '*/missing.txt' '*/kernel-state.yaml'";
    let files = stage.cluster.paste(commands).unwrap();
    assert!(files.contains(&format!("status.yaml: {down}")) && files.contains("ferrolb-rings"), "{files}");

    stage.cluster.lab().heal(&node).unwrap();
    stage.speakers_are_whole();
    assert!(!printed(&stage, &["status"]).contains(&down));
}
