//! Makes a host that has just booted one of its [kinds](crate::HostVariant).

use std::time::Duration;

use super::command::{Runner, run_within};
use crate::error::Error;
use crate::host_tools::SCRIPTS;
use crate::layout::{BRIDGE, Host, Layout, SWITCH};

/// Timeout of a script. firewalld needs several seconds of processor time.
const DEADLINE: Duration = Duration::from_secs(280);

/// Plugs in the host's further interfaces, and runs the scripts.
pub(super) async fn set_up(runner: &Runner, layout: &Layout, host: &Host) -> Result<(), Error> {
    for ((interface, mac), port) in host.further_interfaces().zip(ports(host)) {
        let peer = format!("name {interface} netns {} address {mac}", host.name);
        runner.ip_batch(SWITCH, &format!("link add {port} master {BRIDGE} up type veth peer {peer}\n")).await?;
    }

    let has_second_network = !host.second_addresses.is_empty();
    for variant in &host.variants {
        let row = variant.row();
        let mut command = runner.command_in(&host.name);
        match row.firewall {
            Some(firewall) => command.args([&format!("{SCRIPTS}/firewall.sh"), firewall]),
            None => command.args(["bash", "-ec"]),
        };
        command.arg(row.commands()).env("ADDRESSES", addresses([host]));
        command.env("NODES", addresses(layout.machines())).env("ROUTERS", addresses(layout.routers()));
        command.env("PROMETHEUS", "").env("PODS", layout.pod_networks().join(" "));
        command.env("RETURN_PATH", has_second_network.to_string());
        run_within(DEADLINE, &mut command, None).await?;
    }
    Ok(())
}

fn addresses<'a>(hosts: impl IntoIterator<Item = &'a Host>) -> String {
    let all = hosts.into_iter().flat_map(|host| &host.addresses);
    all.map(ToString::to_string).collect::<Vec<_>>().join(" ")
}

/// The ports of the host's further interfaces at the switch.
pub(super) fn ports(host: &Host) -> impl Iterator<Item = String> {
    host.further_interfaces().map(|(interface, _)| format!("{}-{interface}", host.name))
}
