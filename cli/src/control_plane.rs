//! `ferrolb control-plane`: the static pod or systemd unit of the speaker that announces the API server's address.

use std::collections::BTreeSet;
use std::io::Write as _;
use std::path::{Path, PathBuf};

use clap::{Args, ValueEnum};
use ferrolb_speaker::control_plane::{ControlPlane, ControlPlaneArgs, HEALTH_PORT, KEY_FILE, SOCKET, SOURCE};
use serde_json::{Value, json};

use crate::output::Failure;

const NAME: &str = "ferrolb-control-plane";
/// The folder of [`SOCKET`]. It is the host's, so that `ferrolb status` works there without an API server.
const RUN_FOLDER: &str = "/run/ferrolb";
/// The image of the chart. A release that is pushed to a registry is built with `FERROLB_IMAGE`.
const IMAGE: &str = match option_env!("FERROLB_IMAGE") {
    Some(image) => image,
    None => concat!("ferrolb:", env!("CARGO_PKG_VERSION")),
};

/// Options of `control-plane`.
#[derive(Debug, Clone, Args)]
pub struct ManifestArgs {
    /// A free address in the subnet of the control plane nodes, or one of each family.
    #[arg(long, value_name = "A[,B]", value_parser = ControlPlane::parse)]
    address: ControlPlane,
    /// Kind of file.
    #[arg(long = "as", value_enum, value_name = "KIND", default_value = "pod")]
    kind: Kind,
    /// Image of the pod.
    #[arg(long, default_value = IMAGE, value_parser = clap::builder::NonEmptyStringValueParser::new())]
    image: String,
    /// Failure detection profile, from fastest to most tolerant of stalls.
    #[arg(long, value_name = "PROFILE", default_value = "default", value_parser = ["fast", "default", "relaxed", "safe"])]
    gossip_profile: String,
    /// File on the nodes that contains the gossip encryption key.
    #[arg(long, value_name = "PATH", default_value = KEY_FILE)]
    gossip_key_file: PathBuf,
    #[command(flatten)]
    speaker: ControlPlaneArgs,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Kind {
    /// A static pod, for /etc/kubernetes/manifests.
    Pod,
    /// A systemd unit, for k0s, k3s and hosts without a kubelet.
    Systemd,
}

/// Prints the file.
///
/// # Errors
/// A path cannot be mounted.
pub fn control_plane(args: &ManifestArgs) -> Result<(), Failure> {
    let mut folders = BTreeSet::from([folder("--gossip-key-file", &args.gossip_key_file)?]);
    if let Some(path) = &args.speaker.readyz_kubeconfig {
        folders.insert(folder("--readyz-kubeconfig", path)?);
    }

    let text = match args.kind {
        Kind::Pod => serde_yaml::to_string(&pod(args, &folders)).map_err(|error| Failure::Failed(error.to_string()))?,
        Kind::Systemd => unit(args),
    };
    Ok(std::io::stdout().lock().write_all(text.as_bytes())?)
}

/// The folder of a file. A pod that mounts the file itself would not see it replaced.
fn folder<'a>(flag: &str, path: &'a Path) -> Result<&'a str, Failure> {
    let folder = path.parent().and_then(Path::to_str).filter(|folder| path.is_absolute() && *folder != "/");
    folder.ok_or_else(|| {
        Failure::BadInput(format!(
            "{flag} {}: write the absolute path of a file in a directory, such as {KEY_FILE}",
            path.display()
        ))
    })
}

fn flags(args: &ManifestArgs) -> Vec<String> {
    let ControlPlaneArgs { interface, api_server_port, readyz_kubeconfig } = &args.speaker;
    let addresses: Vec<String> = args.address.addresses.iter().map(ToString::to_string).collect();
    let mut flags = vec![
        format!("--source={SOURCE}{}", addresses.join(",")),
        format!("--api-server-port={api_server_port}"),
        format!("--gossip-profile={}", args.gossip_profile),
        format!("--gossip-key-file={}", args.gossip_key_file.display()),
    ];
    flags.extend(interface.iter().map(|name| format!("--interface={name}")));
    flags.extend(readyz_kubeconfig.iter().map(|path| format!("--readyz-kubeconfig={}", path.display())));
    flags
}

fn pod(args: &ManifestArgs, folders: &BTreeSet<&str>) -> Value {
    let mut volumes = Vec::new();
    let mut mounts = Vec::new();
    for (number, &path) in folders.union(&[RUN_FOLDER].into()).enumerate() {
        let name = format!("host-{number}");
        volumes.push(json!({ "name": name, "hostPath": { "path": path, "type": "DirectoryOrCreate" } }));
        mounts.push(json!({ "name": name, "mountPath": path, "readOnly": path != RUN_FOLDER }));
    }

    // A kubelet expands `$(NAME)`.
    let flags: Vec<String> = flags(args).iter().map(|flag| flag.replace('$', "$$")).collect();
    let probe =
        |path| json!({ "httpGet": { "host": "127.0.0.1", "port": HEALTH_PORT, "path": path }, "timeoutSeconds": 5 });
    let container = json!({
        "name": "speaker",
        "image": args.image,
        "imagePullPolicy": "IfNotPresent",
        "command": ["/usr/local/bin/ferrolb-speaker"],
        "args": flags,
        "env": [{ "name": "FERROLB_ADMIN_SOCKET", "value": SOCKET }],
        "livenessProbe": probe("/healthz"),
        "readinessProbe": probe("/readyz"),
        // A CPU limit would stall gossip.
        "resources": { "requests": { "cpu": "100m", "memory": "32Mi" } },
        "securityContext": {
            "runAsUser": 0, "runAsGroup": 0, "allowPrivilegeEscalation": false, "readOnlyRootFilesystem": true,
            "capabilities": { "drop": ["ALL"], "add": ["NET_RAW", "NET_ADMIN"] },
        },
        "volumeMounts": mounts,
    });
    json!({
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": { "name": NAME, "namespace": "kube-system", "labels": { "component": NAME, "tier": "control-plane" } },
        "spec": {
            "hostNetwork": true,
            "priorityClassName": "system-node-critical",
            // No admission turns the class of a static pod into its number.
            "priority": 2_000_001_000,
            // SELinux denies the default type, `container_t`, the host's folders.
            "securityContext": { "seccompProfile": { "type": "RuntimeDefault" }, "seLinuxOptions": { "type": "spc_t" } },
            "terminationGracePeriodSeconds": 5,
            "containers": [container],
            "volumes": volumes,
        },
    })
}

fn unit(args: &ManifestArgs) -> String {
    // The escapes of JSON are among those of systemd.syntax(7).
    let quoted = |flag: String| Value::from(flag).to_string().replace('%', "%%").replace('$', "$$");
    let flags = flags(args).into_iter().map(quoted).collect::<Vec<_>>().join(" ");
    format!(
        "[Unit]
Description=ferrolb: the address of the Kubernetes API server
After=network.target
StartLimitIntervalSec=0

[Service]
ExecStart=ferrolb-speaker {flags}
Restart=always
RestartSec=1
RuntimeDirectory=ferrolb
RuntimeDirectoryPreserve=yes
CapabilityBoundingSet=CAP_NET_RAW CAP_NET_ADMIN
NoNewPrivileges=yes
OOMScoreAdjust=-997
ProtectSystem=strict

[Install]
WantedBy=multi-user.target
"
    )
}
