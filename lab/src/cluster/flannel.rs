//! Flannel as the pod network of a cluster, with the settings of its manifest (`Documentation/kube-flannel.yml` of 0.27.4).
//!
//! flanneld runs on each machine beside kube-proxy, as on k3s: its pod would need an image with iptables.

use std::path::Path;

use serde_json::{Value, json};

use super::{folder, machine_folder};
use crate::apiserver;
use crate::layout::{Host, POD_NETWORKS};

/// flanneld's configuration, below a node's folder.
const BACKEND_FILE: &str = "etc/flannel.json";
/// Name of the CNI plugin.
pub(super) const PLUGIN: &str = "flannel";

/// The command line of a node's flanneld.
pub(super) fn command(programs: &Path, node: &str) -> Vec<String> {
    vec![
        "env".to_owned(),
        format!("NODE_NAME={node}"),
        programs.join("flanneld").display().to_string(),
        "--ip-masq".to_owned(),
        "--kube-subnet-mgr".to_owned(),
        format!("--kubeconfig-file={}", apiserver::kubeconfig(&folder(), apiserver::ADMINISTRATOR).display()),
        format!("--net-config-path={}", machine_folder(node).join(BACKEND_FILE).display()),
    ]
}

/// The path of flanneld's configuration below a node's folder, and its content.
pub(super) fn backend(node: &Host) -> (String, String) {
    let content = json!({
        "EnableIPv4": node.addresses.iter().any(std::net::IpAddr::is_ipv4),
        "EnableIPv6": node.addresses.iter().any(std::net::IpAddr::is_ipv6),
        "Network": POD_NETWORKS[0],
        "IPv6Network": POD_NETWORKS[1],
        "Backend": { "Type": "vxlan" },
    });
    (BACKEND_FILE.to_owned(), content.to_string())
}

/// The CNI configuration.
pub(super) fn network() -> Value {
    json!({
        "cniVersion": "0.3.1",
        "name": "cbr0",
        "plugins": [
            { "type": PLUGIN, "delegate": { "hairpinMode": true, "isDefaultGateway": true } },
            { "type": "portmap", "capabilities": { "portMappings": true } },
        ],
    })
}

/// Whether a node's flanneld has written the file without which the CNI plugin refuses pods.
pub(crate) fn has_subnet(node: &str) -> bool {
    machine_folder(node).join("run/flannel/subnet.env").exists()
}
