//! The events that CI runs beside MetalLB's speakers.

use std::process::Command;

use ferrolb_lab::apiserver;
use ferrolb_lab::chaos::compare;

use crate::common::can_run;

#[test]
fn a_stall_and_a_cordon_cost_no_more_clients_than_with_metallb() {
    if !can_run(compare::missing())
        || apiserver::available().unwrap().is_none()
        || apiserver::metallb().unwrap().is_none()
    {
        return;
    }

    let mut command = Command::new(ferrolb_lab::program().unwrap());
    command.args(["compare", "--events=stall/3,cordon/3-unkept", "--captures"]);
    let output = command.arg(concat!(env!("CARGO_TARGET_TMPDIR"), "/compare")).output().unwrap();
    let [table, progress] = [&output.stdout, &output.stderr].map(|text| String::from_utf8_lossy(text));
    println!("{table}");
    assert!(output.status.success() && table.contains("passed 2 of 2 rows"), "{progress}");
}
