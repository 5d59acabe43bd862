//! Gives nodes their [defects](Defect), and repairs them.

use super::command::run;
use super::{Supervisor, topology};
use crate::defect::{Defect, TAKEN_FILE, taken_address};
use crate::error::Error;
use crate::layout::{API_MAC, Host, HostKind, POD_NETWORKS, SWITCH, second_port};

/// Script that sends a signal to the real kube-proxy of a node, if there is one.
const SIGNAL_PROXY: &str = "pkill --exact --ns $$ --nslist net kube-proxy --signal";
const REMOVE_PROXY_RULES: &str = "for family in ip ip6; do for table in kube-proxy nat; do
    nft \"add table $family $table; delete table $family $table\"; done; done";

impl Supervisor {
    /// Applies a defect. Those of several steps are begun by [`Lab::impair`](crate::Lab::impair).
    pub(super) async fn apply_defect(&self, host: &Host, defect: Defect) -> Result<(), Error> {
        let node = host.name.as_str();
        if matches!(defect, Defect::ApiServer | Defect::Flush | Defect::StaleProxy | Defect::LateProxy) {
            self.proxy_rules.lock().await.frozen.insert(node.to_owned());
        }

        let ports = topology::ports(&self.layout, node).join(", ");
        match defect {
            Defect::Deaf => self.drop_frames(node, "", &format!("oifname {{ {ports} }} drop")).await,
            Defect::PodLink => self.drop_at_port(node, node, "").await,
            Defect::Vlan if !host.second_addresses.is_empty() => self.drop_at_port(node, &second_port(node), "").await,
            Defect::Vlan => {
                let outside =
                    self.layout.hosts().iter().filter(|host| !matches!(host.kind, HostKind::Node | HostKind::Control));
                let outside = outside.map(|host| host.name.as_str()).collect::<Vec<_>>().join(", ");
                let rules = format!(
                    "iifname {{ {ports} }} oifname {{ {outside} }} drop; iifname {{ {outside} }} oifname {{ {ports} }} drop"
                );
                self.drop_frames(node, "", &rules).await
            }
            Defect::Lossy => self.drop_at_port(node, &ports, "numgen random mod 100 < 30").await,
            Defect::Mtu => self.runner.ip_batch(SWITCH, &format!("link set {node} mtu 1400\n")).await,
            Defect::Overlay => {
                for (family, network) in ["ip", "ip6"].into_iter().zip(POD_NETWORKS) {
                    self.drop_at_port(node, &ports, &format!("{family} daddr {network}")).await?;
                }
                self.filter(node, "input", "udp dport { 4789, 8472 } drop").await
            }
            // Without a cluster, the server runs in the switch, on any port.
            Defect::ApiServer if self.setup.cluster.is_none() => {
                self.drop_frames(
                    node,
                    &format!("iifname {{ {ports} }} ether daddr {API_MAC} drop"),
                    &format!("oifname {{ {ports} }} ether saddr {API_MAC} drop"),
                )
                .await
            }
            Defect::ApiServer => {
                self.filter(node, "input", "tcp sport 6443 drop").await?;
                self.filter(node, "output", "tcp dport 6443 drop").await
            }
            Defect::ForwardDrop => self.filter(node, "forward", "drop").await,
            Defect::Flush => self.runner.nft(node, "flush ruleset").await,
            Defect::StaleProxy => self.shell(node, &format!("{SIGNAL_PROXY} STOP || true")).await,
            Defect::LateProxy => self.shell(node, &format!("{SIGNAL_PROXY} STOP || true; {REMOVE_PROXY_RULES}")).await,
            Defect::PodRoutes => {
                self.runner.ip_batch(node, &topology::static_pod_routes("delete", host, &self.current_layout())).await
            }
            Defect::Forwarding => self.set_forwarding(node, 0).await,
            Defect::ForeignHost => self.foreign_address("replace").await,
        }
    }

    /// Repairs a defect. The caller restores the routes.
    pub(super) async fn repair_defect(&self, node: &str, defect: Defect) -> Result<(), Error> {
        let removal = |table: &str| format!("table {table}\ndelete table {table}\n");
        match defect {
            Defect::Deaf
            | Defect::PodLink
            | Defect::Vlan
            | Defect::Lossy
            | Defect::Overlay
            | Defect::ApiServer
            | Defect::ForwardDrop => {
                self.runner.nft(SWITCH, &removal(&format!("bridge defect-{node}"))).await?;
                self.runner.nft(node, &removal("inet defect")).await?;
            }
            Defect::Mtu => self.runner.ip_batch(SWITCH, &format!("link set {node} mtu 1500\n")).await?,

            // Its machine starts it again.
            Defect::Flush | Defect::StaleProxy | Defect::LateProxy => {
                self.shell(node, &format!("{SIGNAL_PROXY} KILL || true")).await?;
            }
            Defect::PodRoutes => {}
            Defect::Forwarding => self.set_forwarding(node, 1).await?,
            Defect::ForeignHost => {
                self.store.remove(TAKEN_FILE).await.ok();
                self.foreign_address("delete").await?;
            }
        }

        let mut proxy = self.proxy_rules.lock().await;
        if proxy.frozen.remove(node)
            && let Some(rules) = proxy.rules.get(node)
        {
            self.runner.nft(node, rules).await?;
        }
        Ok(())
    }

    async fn drop_at_port(&self, node: &str, ports: &str, condition: &str) -> Result<(), Error> {
        let [arriving, leaving] = ["iifname", "oifname"].map(|key| format!("{key} {{ {ports} }} {condition} drop"));
        self.drop_frames(node, &arriving, &leaving).await
    }

    /// Adds rules for the frames that arrive at the switch, and for those that leave it.
    async fn drop_frames(&self, node: &str, arriving: &str, leaving: &str) -> Result<(), Error> {
        let chains = [("prerouting", arriving), ("forward", leaving), ("output", leaving)]
            .map(|(hook, rules)| chain(hook, rules));
        self.runner.nft(SWITCH, &format!("table bridge defect-{node} {{\n{}}}\n", chains.concat())).await
    }

    async fn filter(&self, node: &str, hook: &str, rule: &str) -> Result<(), Error> {
        self.runner.nft(node, &format!("table inet defect {{\n{}}}\n", chain(hook, rule))).await
    }

    async fn set_forwarding(&self, node: &str, value: u8) -> Result<(), Error> {
        self.shell(node, &format!("cd /proc/sys/net; echo {value} | tee ipv4/ip_forward ipv6/conf/all/forwarding"))
            .await
    }

    async fn foreign_address(&self, verb: &str) -> Result<(), Error> {
        self.runner.ip_batch("control", &format!("address {verb} {} dev eth0\n", taken_address(&self.layout))).await
    }

    async fn shell(&self, node: &str, script: &str) -> Result<(), Error> {
        run(self.runner.command_in(node).args(["sh", "-ec", script]), None).await.map(drop)
    }
}

fn chain(hook: &str, rules: &str) -> String {
    format!("chain {hook} {{\ntype filter hook {hook} priority 0\n{rules}\n}}\n")
}
