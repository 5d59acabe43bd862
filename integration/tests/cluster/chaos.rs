//! Faults at random, on the cluster.

use ferrolb_lab::chaos::{self, ClusterTarget, Limit, Plan};

use crate::common::{heavy_load, say, stage};

/// A fixed seed; `lab cluster chaos` uses random ones.
const SEED: u64 = 1;

#[test]
fn twenty_faults_at_random_leave_one_owner_of_each_address_and_planned_ones_lose_nothing() {
    let _load = heavy_load();
    let Some(stage) = stage() else { return };
    // Tests on the lab have the others.
    let without = ClusterTarget::WITHOUT.into_iter().chain(["address", "log", "gossip", "key", "impair"]);
    let without = without.map(str::to_owned).collect();
    let target = ClusterTarget::in_layer_2(&stage.cluster).unwrap();
    let plan = Plan { seed: SEED, limit: Limit::Faults(20), without };
    let report = chaos::run(&target, &plan, |line| {
        say(line);
        Ok(())
    });
    let report = report.unwrap();
    let mut answers = Vec::new();
    if report.violation.is_none() {
        answers.extend(stage.addresses("default/shop").into_iter().map(|address| stage.ask(address)));
    }
    // Before the assertions: other tests share the cluster, and one has a Service of this name.
    stage.cluster.kubectl(&["delete", "service,daemonset", "shop"]).unwrap();

    assert_eq!(report.violation, None, "{report}");
    assert!(answers.iter().all(|answer| answer.starts_with("node-")), "{answers:?}");
}
