//! The bridge of the pods, which the CNI plugin creates.

use ferrolb_fib::driver::{alias, remove_bridge_address, set_alias, set_bridge_mac};
use ferrolb_fib::links::{Link, Links};
use ipnet::IpNet;
use serde_json::{Value, json};

use super::ports;
use crate::cni::{gateways, is_outside};
use crate::plan::PodNetwork;

const PREFIX: &str = "CNI network ";
/// A locally administered address. Only the pods of one node see it.
const MAC: [u8; 6] = [0x02, 0x66, 0x6c, 0x62, 0x00, 0x01];

/// Makes the bridge fit for new pods, if it exists. `before` is the last CNI configuration.
pub(super) fn repair(name: &str, pods: &PodNetwork, before: &Value, links: &Links) {
    let Some(bridge) = links.by_name(name) else { return };

    // A first pod that gets no address leaves the bridge without a hardware address. The plugin then fails to pin that (`ensureAddr`),
    // and it would change under running pods.
    if bridge.subnets().next().is_none()
        && lacks_own_mac(bridge, links)
        && let Err(error) = set_bridge_mac(bridge.index, MAC)
    {
        tracing::warn!(%error, bridge = name, "cannot set the hardware address");
    }

    let gateways = gateways(pods, bridge, before);
    ports::note(bridge, &gateways, links);

    // No pod starts beside the address of a former podCIDR, and it hides the route to the Node that has that now.
    for address in gateways.into_iter().filter(|address| is_outside(*address, &pods.networks)) {
        match remove_bridge_address(bridge.index, address) {
            Ok(()) => tracing::info!(%address, bridge = name, "address outside of the podCIDR removed"),
            Err(error) => {
                tracing::warn!(%error, %address, bridge = name, "cannot remove an address outside of the podCIDR");
            }
        }
    }
}

/// Whether a bridge has no hardware address, or that of a port.
fn lacks_own_mac(bridge: &Link, links: &Links) -> bool {
    bridge.mac == Some([0; 6]) || links.iter().any(|port| port.master == Some(bridge.index) && port.mac == bridge.mac)
}

/// Notes the network's name in the bridge's alias, unless another program has set one. There it outlasts the file and the speaker. Under
/// another name, `host-local` would give the addresses of running pods out again.
pub(super) fn note(bridge: &Link, content: &Value) {
    let text = format!("{PREFIX}{}", content["name"].as_str().unwrap_or_default());
    if alias(bridge.index).is_none_or(|before| before.starts_with(PREFIX) && before != text)
        && let Err(error) = set_alias(bridge.index, text)
    {
        tracing::debug!(%error, "the bridge's alias could not be set");
    }
}

/// A configuration with the noted names.
pub(super) fn noted(networks: &[IpNet], links: &Links) -> Option<Value> {
    let bridge = links.iter().find(|link| link.subnets().any(|subnet| networks.contains(&subnet.trunc())))?;
    Some(json!({ "name": alias(bridge.index)?.strip_prefix(PREFIX)?, "type": "bridge", "bridge": bridge.name }))
}
