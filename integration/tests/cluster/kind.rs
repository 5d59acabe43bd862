//! Test of the kind tier without kind: `lab/kind/run.sh` and its fault injection, with stand-ins for docker, kind, kubectl and
//! helm that act on this cluster as the real ones would on kind's.

use std::process::Command;
use std::{env, str};

use crate::common::{kind, stage};

const FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../lab/kind");
/// A node that is cut off, and one that crashes and boots again.
const SCENARIOS: [&str; 2] = [
    "failover::a_node_that_is_cut_off_loses_its_addresses_and_has_none_twice_when_it_is_back",
    "failover::the_addresses_of_a_crashed_node_move_and_stay_where_they_are_when_it_boots_again",
];

#[test]
fn the_same_scenarios_run_on_nodes_that_docker_harms() {
    // On a real kind cluster this test is not needed.
    if kind().is_some() {
        return;
    }
    let Some(stage) = stage() else { return };
    let path = env::var("PATH").unwrap();
    let output = Command::new(format!("{FOLDER}/run.sh"))
        // It stands for the image's archive, which the nodes of this cluster have.
        .arg(format!("{FOLDER}/cluster.yaml"))
        .arg(env::current_exe().unwrap())
        .args(["--exact", "--nocapture"])
        .args(SCENARIOS)
        .env("PATH", format!("{FOLDER}/stand-in:{path}"))
        .env("LAB", ferrolb_lab::program().unwrap())
        .env("FERROLB_LAB", stage.cluster.lab().name())
        .output()
        .unwrap();
    let text = |bytes| str::from_utf8(bytes).unwrap_or_default().to_owned();
    let printed = text(&output.stdout) + &text(&output.stderr);
    assert!(output.status.success() && printed.contains("2 passed"), "{printed}");
}
