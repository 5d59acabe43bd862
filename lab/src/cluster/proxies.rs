//! Destinations of kube-proxy's rules. A node follows an EndpointSlice only once its kube-proxy has received it, which takes
//! seconds on a busy or booting machine.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use serde_json::Value;

use super::Cluster;
use crate::error::Error;
use crate::protocol::{HostState, State};

/// Script that prints the rules of both proxy modes; those of the unused mode are empty or absent.
const RULES: &str = "iptables-save -t nat; ip6tables-save -t nat; \
                     nft list table ip kube-proxy; nft list table ip6 kube-proxy; true";

impl Cluster {
    /// Waits until the rules of all nodes that work lead to the ready endpoints of those Services of the namespace
    /// `default`, and nowhere else.
    ///
    /// # Errors
    /// [`Error::TimedOut`] when they do not.
    pub fn proxies_follow<S: AsRef<str>>(&self, services: &[S]) -> Result<(), Error> {
        let mut behind = Vec::new();
        let followed = self.wait_for("kube-proxy of every node follows", |cluster| {
            behind = cluster.proxies_behind(services).ok()?;
            behind.is_empty().then_some(())
        });
        if let Err(Error::TimedOut { what, after }) = followed {
            return Err(Error::TimedOut { what: format!("{what}; not yet: {behind:?}"), after });
        }
        followed
    }

    /// Waits until all nodes that work have a rule for the address of a load balancer. A speaker waits only for its own node.
    ///
    /// # Errors
    /// [`Error::TimedOut`] when one has none.
    pub fn proxies_have(&self, address: IpAddr) -> Result<(), Error> {
        self.wait_for(&format!("kube-proxy of every node has {address}"), |cluster| {
            let has = |rules: &String| rules.split([' ', '\t', '/']).any(|word| word.parse() == Ok(address));
            cluster.proxy_rules().ok()?.values().all(has).then_some(())
        })
    }

    /// The endpoints to which kube-proxy's rules lead, by Service and working node. The Services must be in the namespace `default`, and
    /// have a port without a name. Each address has dots in place of colons.
    ///
    /// # Errors
    /// The lab does not answer.
    pub fn proxy_destinations(
        &self,
        services: &BTreeSet<&str>,
    ) -> Result<BTreeMap<(String, String), BTreeSet<String>>, Error> {
        let mut found = BTreeMap::new();
        for (node, rules) in self.proxy_rules()? {
            for &service in services {
                found.insert((service.to_owned(), node.to_owned()), destinations(&rules, service));
            }
        }
        Ok(found)
    }

    /// The rules of the nodes that work, by node.
    fn proxy_rules(&self) -> Result<BTreeMap<&str, String>, Error> {
        let state = self.lab().state()?;
        let mut rules = BTreeMap::new();
        for node in self.lab().layout().nodes() {
            if state.hosts.iter().any(|host| host.host.name == node.name && works(host, &state)) {
                let output = self.lab().exec(&node.name, &["sh", "-c", RULES])?;
                rules.insert(node.name.as_str(), String::from_utf8_lossy(&output.stdout).into_owned());
            }
        }
        Ok(rules)
    }

    /// Rules that are not up to date: node, Service, present destinations, expected ones.
    fn proxies_behind<S: AsRef<str>>(&self, services: &[S]) -> Result<Vec<String>, Error> {
        let desired = services.iter().map(|service| self.endpoints(service.as_ref()));
        let desired = desired.collect::<Result<Vec<_>, Error>>()?;
        let mut behind = Vec::new();
        for (node, rules) in self.proxy_rules()? {
            for (service, desired) in services.iter().zip(&desired) {
                let service = service.as_ref();
                let leads = destinations(&rules, service);
                if leads != *desired {
                    behind.push(format!("{node} for {service}: {leads:?}, not {desired:?}"));
                }
            }
        }
        Ok(behind)
    }

    /// The addresses of the ready endpoints of a Service, as [`destinations`] writes them.
    fn endpoints(&self, service: &str) -> Result<BTreeSet<String>, Error> {
        let slices = self.get(&["endpointslices", "--selector", &format!("kubernetes.io/service-name={service}")])?;
        let list = |value: Option<&Value>| value.and_then(Value::as_array).cloned().unwrap_or_default();
        let endpoints = list(slices.get("items")).into_iter().flat_map(|slice| list(slice.get("endpoints")));
        let ready = endpoints.filter(|one| one.pointer("/conditions/ready") == Some(&Value::Bool(true)));
        let addresses = ready.flat_map(|endpoint| list(endpoint.get("addresses")));
        Ok(addresses.filter_map(|address| Some(in_chain_name(address.as_str()?))).collect())
    }
}

/// Whether a node runs and its frames get through.
fn works(host: &HostState, state: &State) -> bool {
    let machine = format!("machine-{}", host.host.name);
    let runs = state.processes.iter().any(|process| process.name == machine && process.pid.is_some());
    runs && host.is_connected()
}

/// Destinations of the rules of a Service in the namespace `default`, whose port has no name.
fn destinations(rules: &str, service: &str) -> BTreeSet<String> {
    let (iptables, nftables) = (format!("\"default/{service} -> "), format!("-default/{service}/tcp/"));
    let mut found = BTreeSet::new();
    for line in rules.lines() {
        if (line.starts_with("-A KUBE-SVC-") || line.starts_with("-A KUBE-SVL-"))
            && let Some((_, destination)) = line.split_once(&iptables)
            && let Some((destination, _)) = destination.split_once('"')
            && let Some((address, _port)) = destination.rsplit_once(':')
        {
            found.insert(in_chain_name(address.trim_matches(['[', ']'])));
        }
        // Several may be in one line: `vmap { 0 : goto endpoint-HASH-default/web/tcp/__10.244.1.2/8080, 1 : ...`.
        for destination in line.split("goto endpoint-").skip(1) {
            let Some((_, destination)) = destination.split_once(&nftables) else { continue };
            let Some((address, _port)) = destination.trim_start_matches('_').split_once('/') else { continue };
            found.insert(address.to_owned());
        }
    }
    found
}

/// An address as it is spelled in the name of an nftables chain.
fn in_chain_name(address: &str) -> String {
    address.replace(':', ".")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn destinations_are_read_from_the_rules_of_both_modes() {
        let rules = "\
-A KUBE-SVC-X -m comment --comment \"default/web -> 10.244.1.2:8080\" -m statistic --mode random --probability 0.5 -j KUBE-SEP-A
-A KUBE-SVC-X -m comment --comment \"default/web -> 10.244.2.2:8080\" -j KUBE-SEP-B
-A KUBE-SVC-Y -m comment --comment \"default/webs -> 10.244.2.9:8080\" -j KUBE-SEP-C
-A KUBE-SVC-Z -m comment --comment \"default/web -> [fd00:10:244:1::2]:8080\" -j KUBE-SEP-D
-A KUBE-SEP-E -p tcp -m comment --comment \"default/web\" -m tcp -j DNAT --to-destination 10.244.3.2:8080
";
        let expected = ["10.244.1.2", "10.244.2.2", "fd00.10.244.1..2"].map(str::to_owned).into();
        assert_eq!(destinations(rules, "web"), expected);
        let rules = "\
	chain endpoint-OLD-default/web/tcp/__10.244.9.9/8080 {
		meta l4proto tcp dnat to 10.244.9.9:8080
	chain service-HASH-default/web/tcp/ {
		numgen random mod 2 vmap { 0 : goto endpoint-A-default/web/tcp/__10.244.1.2/8080, 1 : goto endpoint-B-default/web/tcp/__10.244.2.2/8080 }
		numgen random mod 1 vmap { 0 : goto endpoint-C-default/shop/tcp/__10.244.3.3/8080 }
";
        assert_eq!(destinations(rules, "web"), ["10.244.1.2", "10.244.2.2"].map(str::to_owned).into());
    }
}
