//! The kinds of host of `lab up --host`: what real hosts have and a new network namespace lacks.

use std::fmt;

use clap::ValueEnum;
use serde::{Deserialize, Serialize};

/// The manual's page with the commands that open a firewall.
const MANUAL: &str = include_str!("../../docs/network.md");
const IPTABLES: (&str, &str) = ("iptables", "iptables");
const PYTHON: (&str, &str) = ("/usr/bin/python3", "python3");

/// A kind of host. Several can be combined.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum HostVariant {
    /// One link and no firewall.
    Plain,
    /// The real firewalld, opened as docs/network.md says.
    Firewalld,
    /// The real ufw, opened as docs/network.md says.
    Ufw,
    /// Docker's bridges, and its FORWARD policy DROP.
    Docker,
    /// rp_filter 1 on all interfaces.
    StrictRpFilter,
    /// RHEL 9's sysctls: rp_filter 1 on each interface, and 0 in `all`.
    Rhel,
    /// A second port on the LAN, eno2, without an address.
    SparePort,
    /// A second interface on the LAN, wlan0, with addresses of its own.
    SecondInterface,
    /// An IPv6 address with /128, and an on-link route for the LAN.
    Dhcpv6,
    /// A client that keeps ARP and NDP entries for hours, as a router does.
    RouterClient,
    /// Calico's addressing with VXLAN: three blocks for a node, a tunnel address outside the pods' blocks, a borrowed address on node-1, and
    /// pods that drop pings.
    Calico,
}

/// The definition of a kind of host.
#[derive(Debug, Default)]
pub(crate) struct Row {
    /// Commands or files that must be installed, and Debian's packages.
    pub(crate) needs: &'static [(&'static str, &'static str)],
    /// The firewall that `lab/hosts/firewall.sh` starts before the script.
    pub(crate) firewall: Option<&'static str>,
    /// The name of a further interface on the LAN.
    pub(crate) interface: Option<&'static str>,
    /// The heading in the manual whose commands run after the script.
    heading: Option<&'static str>,
    /// A script that runs at each boot. It has the manual's variables, and the host's `ADDRESSES`.
    script: &'static str,
}

impl HostVariant {
    /// The table of all kinds.
    pub(crate) fn row(self) -> Row {
        match self {
            // These are part of `topology::host_script`.
            Self::Plain | Self::Dhcpv6 | Self::RouterClient => Row::default(),
            Self::Firewalld => Row {
                needs: &[
                    IPTABLES,
                    ("dbus-daemon", "dbus-daemon"),
                    ("/usr/lib/python3/dist-packages/dbus", "python3-dbus"),
                    ("/usr/lib/python3/dist-packages/gi", "python3-gi"),
                    ("/usr/lib/python3/dist-packages/nftables", "python3-nftables"),
                ],
                firewall: Some("firewalld"),
                heading: Some("### firewalld"),
                // Without `--routes`, the backend stands for a pod but listens on the node.
                script: "ip link show pod0 || firewall-cmd --permanent --add-port=8080/tcp --add-port=8080/udp",
                ..Row::default()
            },
            Self::Ufw => Row {
                needs: &[IPTABLES, PYTHON],
                firewall: Some("ufw"),
                heading: Some("### ufw"),
                script: "ip link show pod0 || ufw allow 8080",
                ..Row::default()
            },
            Self::Docker => Row {
                needs: &[IPTABLES],
                heading: Some("### Docker"),
                script: include_str!("../hosts/docker.sh"),
                ..Row::default()
            },
            Self::StrictRpFilter => {
                Row { script: "echo 1 | tee /proc/sys/net/ipv4/conf/*/rp_filter", ..Row::default() }
            }
            // `50-redhat.conf`. Its `50-default.conf` is systemd's, like Debian's.
            Self::Rhel => Row {
                script: "cd /proc/sys/net/ipv4/conf; echo 1 | tee */rp_filter; echo 0 >all/rp_filter",
                ..Row::default()
            },
            // `supervisor::blocks` makes the network. Speakers know Felix by the name of this chain.
            Self::Calico => Row {
                script: r#"for family in ip ip6; do nft "table $family calico {
                      chain filter-cali-to-wl-dispatch { meta l4proto { icmp, icmpv6 } drop; }
                      chain forward { type filter hook forward priority 0
                        ct state established,related accept; oifname pod0 jump filter-cali-to-wl-dispatch; }; }"
                    done"#,
                ..Row::default()
            },
            Self::SparePort => Row { interface: Some("eno2"), script: "ip link set eno2 up", ..Row::default() },
            Self::SecondInterface => Row {
                interface: Some("wlan0"),
                // NetworkManager's metric for Wi-Fi.
                script: "ip link set wlan0 up
                    for address in $ADDRESSES; do
                      [[ $address == *:* ]] && second=${address/::/::1:}/64 || second=${address/.0./.1.}/16
                      ip address add $second dev wlan0 metric 600
                    done",
                ..Row::default()
            },
        }
    }
}

impl fmt::Display for HostVariant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.to_possible_value().ok_or(fmt::Error)?.get_name())
    }
}

impl Row {
    /// The script, and then the manual's commands.
    pub(crate) fn commands(&self) -> String {
        format!("{}\n{}", self.script, self.heading.and_then(commands_below).unwrap_or_default())
    }
}

/// The first block of commands below a heading of the manual.
fn commands_below(heading: &str) -> Option<&'static str> {
    let (_, section) = MANUAL.split_once(heading)?;
    let (_, block) = section.split_once("```sh")?;
    Some(block.split_once("```")?.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_manual_has_the_commands_of_each_firewall() {
        for heading in HostVariant::value_variants().iter().filter_map(|variant| variant.row().heading) {
            assert!(commands_below(heading).is_some_and(|commands| commands.contains("$PODS")), "{heading}");
        }
    }
}
