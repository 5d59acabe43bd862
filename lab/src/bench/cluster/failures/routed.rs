//! A second Service for the same pods, which is announced by BGP.

use std::net::{IpAddr, Ipv4Addr};

use crate::bench::cluster::SERVICE;
use crate::bench::cluster::installation::Installation;
use crate::cluster::successful;
use crate::error::Error;
use crate::namespaces::LAB_FOLDER;
use crate::pools::{ROUTER, routed_pool};

pub(super) const ADDRESS: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 20, 0, 1));

/// The Service and its configuration, which is the same for both products.
pub(super) fn manifests(installation: &Installation<'_>) -> String {
    let pool = routed_pool(installation.product.namespace(), &format!("{ADDRESS}/32"));
    format!(
        "{pool}---
apiVersion: v1
kind: Service
metadata: {{name: routed, annotations: {{metallb.io/address-pool: routed}}}}
spec: {{type: LoadBalancer, selector: {{app: {SERVICE}}}, ports: [{{port: 80, targetPort: 8080}}]}}
"
    )
}

/// Waits until the router has a path through every node.
pub(super) fn wait_for_paths(installation: &Installation<'_>) -> Result<(), Error> {
    installation.cluster.wait_for("the router uses every node", |cluster| {
        let hops = cluster.lab().next_hops(ROUTER, ADDRESS).ok()?;
        hops.iter().eq(&installation.nodes).then_some(())
    })
}

/// Ends the router's session with a node, whose hold timer would otherwise expire during the next failure.
pub(super) fn clear_session(installation: &Installation<'_>, node: &str) -> Result<(), Error> {
    for address in installation.cluster.lab().layout().node(node).iter().flat_map(|host| &host.addresses) {
        vtysh(installation, &format!("clear bgp {address}"))?;
    }
    Ok(())
}

/// Gives the peer a BFD profile with the default timers, and waits for its sessions.
pub(super) fn enable_bfd(installation: &Installation<'_>) -> Result<(), Error> {
    let cluster = installation.cluster;
    let namespace = installation.product.namespace();
    let profile = "apiVersion: metallb.io/v1beta1\nkind: BFDProfile\nmetadata: {name: default}\nspec: {}";
    cluster.kubectl_with(&["apply", "--namespace", namespace, "--filename=-"], profile)?;
    let patch = r#"--patch={"spec": {"bfdProfile": "default"}}"#;
    cluster.kubectl(&["patch", "bgppeer", ROUTER, "--namespace", namespace, "--type=merge", patch])?;

    cluster.wait_for("BFD is up on every node", |cluster| {
        let sessions = vtysh(installation, "show bfd peers").ok()?;
        (sessions.matches("Status: up").count() == cluster.speaker_nodes().len()).then_some(())
    })?;
    wait_for_paths(installation)
}

fn vtysh(installation: &Installation<'_>, command: &str) -> Result<String, Error> {
    let folder = format!("{LAB_FOLDER}/{ROUTER}");
    let line = ["vtysh", "--vty_socket", &folder, "--config_dir", &folder, "-c", command];
    successful("vtysh", &[command], &installation.cluster.lab().exec(ROUTER, &line)?)
}
