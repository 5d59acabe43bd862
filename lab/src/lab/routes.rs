//! Next hops in the kernels of the routers of a [`Lab`](super::Lab).

use std::collections::BTreeSet;
use std::net::IpAddr;

use serde_json::Value;

use super::Lab;
use crate::error::Error;
use crate::layout::Host;

// === impl Lab ===

impl Lab {
    /// The next hops of the host route to `address` in the kernel of `router`, as host names; empty if there is no such route.
    /// A next hop that is no host of the lab is named by its address.
    ///
    /// # Errors
    /// When the lab cannot be reached, or there is no such host.
    pub fn next_hops(&self, router: &str, address: IpAddr) -> Result<BTreeSet<String>, Error> {
        let prefix = format!("{address}/{}", if address.is_ipv4() { 32 } else { 128 });
        let family = if address.is_ipv4() { "-4" } else { "-6" };
        let command = ["ip", family, "-json", "route", "show", &prefix];
        let output = self.exec(router, &command)?;
        if !output.status.success() {
            let message = String::from_utf8_lossy(&output.stderr).trim().to_owned();
            return Err(Error::Command { command: command.join(" "), message });
        }
        // `ip` prints nothing at all where there is nothing to show.
        let text = String::from_utf8_lossy(&output.stdout);
        let routes: Value = if text.trim().is_empty() { Value::Null } else { serde_json::from_str(&text)? };
        let routes = routes.as_array().map_or_default(Vec::as_slice);
        let hops = routes.iter().flat_map(|route| {
            let several = route.get("nexthops").and_then(Value::as_array);
            several.map_or_else(|| vec![route], |several| several.iter().collect())
        });
        let gateways = hops.filter_map(|hop| hop.get("gateway").or(hop.pointer("/via/host"))?.as_str());
        Ok(gateways.map(|gateway| self.host_at(gateway)).collect())
    }

    /// The name of the host that has an address, including the link-local one derived from its hardware address.
    fn host_at(&self, address: &str) -> String {
        let found = address.parse::<IpAddr>().ok().and_then(|address| {
            let has = |host: &&Host| {
                let link_locals = [host.mac, host.second_mac()].map(|mac| IpAddr::V6(mac.link_local()));
                host.addresses.iter().chain(&host.second_addresses).chain(&link_locals).any(|own| *own == address)
            };
            self.layout().hosts().iter().find(has)
        });
        found.map_or_else(|| address.to_owned(), |host| host.name.clone())
    }
}
