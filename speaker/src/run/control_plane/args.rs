//! The defaults of flags for the address of the API server, and its fatal errors.

use std::{env, fs, io};

use clap::Command;
use thiserror::Error;

use crate::control_plane::{GOSSIP_PORT, HEALTH_PORT, KEY_FILE, Obstacle, SOCKET, SOURCE};

/// A fatal error of the speaker that announces the address of the API server.
#[derive(Debug, Error)]
pub enum ControlPlaneError {
    /// The value of `--source` is wrong.
    #[error("--source {SOURCE}: {0}")]
    Address(String),
    /// The kernel refuses the table.
    #[error(
        "cannot write the nftables table ferrolb-control-plane, which needs NET_ADMIN and the modules nft_ct, nft_fib, nft_nat and nft_reject"
    )]
    Table(#[source] io::Error),
    /// The kernel refuses the local route or its device.
    #[error("cannot write the local route of the address, which needs NET_ADMIN and the module bridge")]
    Route(#[source] io::Error),
    /// The port of discovery is in use.
    #[error("cannot listen on port {0}; stop the process that uses it, or set another --ml-bindport on all nodes")]
    Listen(u16, #[source] io::Error),
    /// The node's addresses have changed.
    #[error("the speaker has to be restarted, and will wait for {0}")]
    Obstacle(Obstacle),
}

/// Gives the flags other defaults if the source is the control plane, so that the speaker can run beside that of the chart.
pub fn defaults_of_source(mut command: Command) -> Command {
    let words = env::args_os().chain(env::var_os("FERROLB_SOURCE"));
    let mut words = words.filter_map(|word| word.into_string().ok());
    if !words.any(|word| word.trim_start_matches('-').trim_start_matches("source=").starts_with(SOURCE)) {
        return command;
    }

    // A kubelet names its Node in the same way.
    if let Ok(name) = fs::read_to_string("/proc/sys/kernel/hostname") {
        command = command
            .mut_arg("node_name", |flag| flag.required(false).default_value(&*name.trim().to_lowercase().leak()));
    }
    for (id, value) in [
        ("ml_bindport", &*GOSSIP_PORT.to_string().leak()),
        ("port", "9122"),
        ("health_probe_port", HEALTH_PORT.to_string().leak()),
        ("admin_socket", SOCKET),
        ("gossip_key_file", KEY_FILE),
        ("keep_connections", "false"),
        ("ping", "false"),
        ("avoid_endpoints", "none"),
        // Speakers that advertise by BGP do not probe, and learn only from these frames that the address is taken.
        ("gratuitous_arp_interval", "3"),
    ] {
        command = command.mut_arg(id, |flag| flag.default_value(value));
    }
    command
}
