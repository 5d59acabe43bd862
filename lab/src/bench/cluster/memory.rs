//! Memory of controllers and speakers that start on a cluster with one Service, and with many.

use std::ops::Range;
use std::time::Duration;

use serde_json::json;

use super::cost::memory_of_tables;
use super::installation::Product;
use crate::bench::memory::everything_is_announced;
use crate::clock;
use crate::cluster::Cluster;
use crate::error::Error;
use crate::report::{Report, mebibytes};
use crate::table::{Table, grouped};
use crate::usage::{self, Usage};

/// Namespace of the Services. It has no pods, which would get environment variables for each Service.
const NAMESPACE: &str = "many";
/// kube-proxy ignores objects with this label. Its rules for thousands of Services would occupy a small machine.
pub(super) const OTHER_PROXY: &str = "service.kubernetes.io/service-proxy-name";
/// Time from the last announcement to the measurement.
const REST: Duration = Duration::from_secs(15);

/// Measures each product with one Service and with `count` Services, and prints the table. The last product stays installed.
pub(super) fn measure(report: &mut Report, cluster: &Cluster, products: &[Product], count: usize) -> Result<(), Error> {
    let mut table = Table::new([
        "Load balancer",
        "Services",
        "Speaker",
        "Speaker's peak",
        "Its tables",
        "Speaker and tables",
        "Controller",
        "Controller's peak",
    ]);
    cluster.kubectl(&["delete", "services", "--field-selector=spec.type=LoadBalancer"])?;
    cluster.kubectl(&["create", "namespace", NAMESPACE])?;

    let mut installed: Option<Product> = None;
    for numbers in [0..1, 1..count] {
        if let Some(product) = installed.take() {
            product.uninstall(cluster)?;
        }
        let services = numbers.end;
        create_services(cluster, numbers)?;

        for product in products {
            if let Some(previous) = installed.replace(*product) {
                previous.uninstall(cluster)?;
            }
            report.step(&format!("{}: memory with {services} Services", product.name()))?;
            everything_is_announced(cluster.lab(), services, || product.install(cluster))?;
            clock::pause(REST);

            let speaker = largest(cluster, "speaker")?;
            let controller = largest(cluster, "controller")?;
            let tables = memory_of_tables(cluster.lab())?;
            table.row([
                product.name(),
                &grouped(services),
                &mebibytes(speaker.resident),
                &mebibytes(speaker.peak),
                &mebibytes(tables),
                &mebibytes(speaker.resident + tables),
                &mebibytes(controller.resident),
                &mebibytes(controller.peak),
            ]);
        }
    }
    table.print("memory")
}

/// Creates Services with one endpoint each.
fn create_services(cluster: &Cluster, numbers: Range<usize>) -> Result<(), Error> {
    let mut objects = Vec::new();
    for number in numbers {
        let name = format!("many-{number}");
        let service = json!({
            "apiVersion": "v1", "kind": "Service",
            "metadata": { "name": name, "labels": { OTHER_PROXY: "none" } },
            "spec": { "type": "LoadBalancer", "allocateLoadBalancerNodePorts": false, "ports": [{ "port": 80 }] },
        });
        let slice = json!({
            "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice",
            "metadata": { "name": name, "labels": { OTHER_PROXY: "none", "kubernetes.io/service-name": name } },
            "addressType": "IPv4", "ports": [{ "port": 8080 }],
            "endpoints": [{ "addresses": ["10.244.1.2"], "nodeName": "node-1", "conditions": { "ready": true } }],
        });
        objects.push(format!("{service}\n{slice}\n"));
    }

    // kubectl's output is read only after its input is written, so it has to fit into a pipe.
    for chunk in objects.chunks(500) {
        cluster.kubectl_with(&["create", "--validate=false", "--namespace", NAMESPACE, "-f", "-"], &chunk.concat())?;
    }
    Ok(())
}

/// The usage of the `speaker` or `controller` with the most resident memory.
fn largest(cluster: &Cluster, name: &str) -> Result<Usage, Error> {
    let mut usages = Vec::new();
    for daemon in usage::daemons(cluster.lab().state()?.init_pid) {
        if daemon.name == name {
            usages.extend(Usage::of_process(&daemon.process));
        }
    }

    let largest = usages.into_iter().max_by_key(|usage| usage.resident);
    largest.ok_or_else(|| Error::Refused { reason: format!("no {name} is running") })
}
