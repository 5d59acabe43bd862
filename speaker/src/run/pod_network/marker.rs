//! Keeps the device without which the CNI configuration gives out no address; see [`marker`].

use ferrolb_fib::driver::{create_bridge, remove_bridge};
use ferrolb_fib::links::{Kind, Links};
use ipnet::IpNet;

use crate::cni::{MARKER_PREFIX, marker};

/// Creates the marker of these podCIDRs. It is a bridge, since every kernel with a pod network has those.
pub(super) fn create(networks: &[IpNet]) -> Result<(), String> {
    let Some(name) = marker(networks) else { return Ok(()) };
    create_bridge(&name).map_err(|error| {
        format!("cannot create the device {name}, without which no pod starts; it needs NET_ADMIN and the module bridge: {error}")
    })
}

/// Whether the marker of these podCIDRs is there.
pub(super) fn exists(networks: &[IpNet], links: &Links) -> bool {
    marker(networks).is_some_and(|name| links.by_name(&name).is_some())
}

/// Removes the markers of all podCIDRs but these.
pub(super) fn retain(networks: &[IpNet], links: &Links) {
    let current = marker(networks);
    for link in links.iter().filter(|link| link.kind == Kind::Bridge && link.name.starts_with(MARKER_PREFIX)) {
        if current.as_ref() != Some(&link.name)
            && let Err(error) = remove_bridge(link.index)
        {
            tracing::warn!(%error, device = link.name, "the device of a former podCIDR could not be removed");
        }
    }
}
