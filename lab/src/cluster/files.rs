//! The files of a cluster, and the Nodes that it begins with.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::unix::fs::symlink;
use std::path::Path;
use std::{fs, io};

use nix::mount::{MsFlags, mount};
use serde_json::{Value, json};

use super::arguments::{API_PORT, KUBELET_CLIENT};
use super::{Setup, configuration, disk, flannel, folder, image_folder, machine_folder};
use crate::apiserver::{self, Identity};
use crate::error::{Error, system};
use crate::layout::{Host, HostKind, Layout};

/// The first address of each range of Services is the API server's.
const API_SERVICE: [IpAddr; 2] =
    [IpAddr::V4(Ipv4Addr::new(10, 96, 0, 1)), IpAddr::V6(Ipv6Addr::new(0xfd00, 0x10, 0x96, 0, 0, 0, 0, 1))];

/// The label and the taint that kubeadm gives the nodes of the control plane.
const CONTROL_PLANE: &str = "node-role.kubernetes.io/control-plane";

/// Writes the files that the control plane reads; returns the address of the API server.
pub(crate) fn write(layout: &Layout) -> Result<SocketAddr, Error> {
    let control = layout.host("control").map(Host::address);
    let control =
        control.ok_or_else(|| Error::Refused { reason: "there is no host for the control plane".to_owned() })?;
    let server = SocketAddr::new(control, API_PORT);
    let addresses: Vec<IpAddr> =
        layout.host("control").into_iter().flat_map(|host| host.addresses.clone()).chain(API_SERVICE).collect();
    make_disk()?;
    for made in [folder(), image_folder()] {
        fs::create_dir_all(&made).map_err(system(format!("make {}", made.display())))?;
    }
    apiserver::prepare(&folder(), server, &addresses, &identities(layout))?;
    Ok(server)
}

/// Writes the disk of a node's new machine, which has nothing but configuration files.
pub(crate) fn write_machine(setup: &Setup, node: &Host) -> Result<(), Error> {
    let machine = machine_folder(&node.name);
    if machine.exists() {
        fs::remove_dir_all(&machine).map_err(system(format!("empty {}", machine.display())))?;
    }

    for (path, content) in configuration::all(node, &machine, setup) {
        let path = machine.join(path);
        let parent = path.parent().unwrap_or(&machine);
        fs::create_dir_all(parent).map_err(system(format!("make {}", parent.display())))?;
        fs::write(&path, content).map_err(system(format!("write {}", path.display())))?;
    }

    let plugins = machine.join(configuration::PLUGIN_FOLDER);
    link_plugins(setup, &plugins).map_err(system(format!("link the network plugins into {}", plugins.display())))
}

/// Gathers the network plugins in one folder: containerd searches no more before version 2.1.
fn link_plugins(setup: &Setup, folder: &Path) -> io::Result<()> {
    fs::create_dir(folder)?;
    for plugin in fs::read_dir(configuration::PLUGINS)? {
        let plugin = plugin?;
        if plugin.file_name() != flannel::PLUGIN {
            symlink(plugin.path(), folder.join(plugin.file_name()))?;
        }
    }

    if let Some(programs) = &setup.flannel {
        symlink(programs.join(flannel::PLUGIN), folder.join(flannel::PLUGIN))?;
    }
    Ok(())
}

/// Mounts a separate tmpfs, since images and containers need more space than a lab has. It disappears with the lab.
fn make_disk() -> Result<(), Error> {
    let disk = disk();
    fs::create_dir_all(&disk).map_err(system(format!("make {}", disk.display())))?;
    let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV;
    mount(Some("lab"), &disk, Some("tmpfs"), flags, Some("mode=755,size=75%"))
        .map_err(system(format!("mount {}", disk.display())))
}

/// The users with client certificates, named as Kubernetes' default roles expect.
fn identities(layout: &Layout) -> Vec<Identity> {
    let identity = |name: &str, user: &str, group: Option<&str>| Identity {
        name: name.to_owned(),
        user: user.to_owned(),
        group: group.map(str::to_owned),
    };
    let mut all = vec![
        identity(KUBELET_CLIENT, "kube-apiserver-kubelet-client", Some("system:masters")),
        identity("kube-controller-manager", "system:kube-controller-manager", None),
        identity("kube-scheduler", "system:kube-scheduler", None),
        identity("kube-proxy", "system:kube-proxy", None),
    ];
    for node in layout.machines().chain([&layout.spare_node()]) {
        all.push(identity(&node.name, &format!("system:node:{}", node.name), Some("system:nodes")));
    }
    all
}

/// A Node object before its kubelet registers, with the podCIDRs of the layout and these taints.
pub(crate) fn node_object(node: &Host, taints: &[Value]) -> Value {
    let cidrs = node.pod.as_ref().map_or_default(|pod| pod.cidrs.clone());
    let mut labels = node.rack().map_or_else(|| json!({}), |rack| json!({ "rack": format!("r{rack}") }));
    let mut taints = taints.to_vec();
    if node.kind == HostKind::Control {
        labels = json!({ CONTROL_PLANE: "", "node.kubernetes.io/exclude-from-external-load-balancers": "" });
        taints.push(json!({ "key": CONTROL_PLANE, "effect": "NoSchedule" }));
    }

    json!({
        "apiVersion": "v1",
        "kind": "Node",
        "metadata": { "name": node.name, "labels": labels },
        "spec": { "podCIDR": cidrs.first(), "podCIDRs": cidrs, "taints": taints },
    })
}
