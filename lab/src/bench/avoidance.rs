//! The part `avoidance` of `lab bench`: what it costs to avoid the endpoints of dead nodes.

use std::time::Duration;

use super::announcement::service;
use super::memory;
use super::rates::{NAMES, compare_rates, lab};
use crate::clock;
use crate::error::Error;
use crate::lab::Lab;
use crate::options::Options;
use crate::report::{Report, mebibytes};

const SERVICES: usize = 100;
/// Endpoints of each Service.
const ENDPOINTS: usize = 100;
/// Time before the memory is read. It includes the resets after a crash.
const SETTLE: Duration = Duration::from_secs(15);

/// Measures and prints.
pub(super) fn measure(report: &mut Report) -> Result<(), Error> {
    report.step("ferrolb with and without --avoid-endpoints: three nodes, one Service")?;
    let with = lab("--avoid-endpoints=external", Options::default())?;
    let without = lab("--avoid-endpoints=none", Options::default())?;
    let labs = [with, without];
    compare_rates(report, &labs)?;

    report.step(&format!("The same with {} endpoints: a speaker's memory without files", SERVICES * ENDPOINTS))?;
    for (name, lab) in NAMES.into_iter().zip(labs) {
        memory::everything_is_announced(&lab, SERVICES, || add_services(&lab))?;
        clock::pause(SETTLE);
        let at_rest = mebibytes(memory::usage(&lab, "node-1")?.anonymous);

        lab.kill("node-3")?;
        clock::pause(SETTLE);
        let after_crash = mebibytes(memory::usage(&lab, "node-1")?.anonymous);

        let metrics = lab.ferrolb("node-1", &["metrics"])?;
        let avoided = metrics.lines().find_map(|line| line.strip_prefix("ferrolb_endpoints_avoided ")).unwrap_or("?");
        report.say(&format!(
            "{name}: {at_rest} at rest, {after_crash} after a crash, with {avoided} endpoints avoided"
        ))?;
        lab.down()?;
    }
    Ok(())
}

/// Creates the Services, with a third of their endpoints on each node.
fn add_services(lab: &Lab) -> Result<(), Error> {
    for number in 0..SERVICES {
        let name = format!("many-{number}");
        let endpoint = |pod| format!("{{addresses: [10.128.{number}.{pod}], nodeName: node-{}}}", 1 + pod % 3);
        let endpoints = (1..=ENDPOINTS).map(endpoint).collect::<Vec<_>>().join(", ");
        let slice = format!(
            "apiVersion: discovery.k8s.io/v1\nkind: EndpointSlice\n\
             metadata: {{name: {name}, namespace: default, labels: {{kubernetes.io/service-name: {name}}}}}\n\
             addressType: IPv4\nendpoints: [{endpoints}]\n"
        );
        lab.apply(&format!("{name}.yaml"), &format!("{}---\n{slice}", service(&name, "")))?;
    }
    Ok(())
}
