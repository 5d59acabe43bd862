//! The listeners that the API server's address reaches only if it is translated to the node's own.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::time::{Duration, Instant};

use ferrolb_netfilter::control_plane::Port;

/// Time for which a port stays translated after its listener has closed. The server may still finish its connections, or restart.
const LINGER: Duration = Duration::from_secs(120);

/// The addresses and ports at which a node listens.
pub type Listeners = BTreeSet<(IpAddr, Port)>;

/// The translated ports of one address, each with the last time at which a listener needed it.
#[derive(Debug, Default)]
pub struct TranslatedPorts(BTreeMap<Port, Instant>);

impl TranslatedPorts {
    /// The ports that have to be translated from `address` to `node`.
    pub fn update(&mut self, now: Instant, listeners: &Listeners, address: IpAddr, node: IpAddr) -> BTreeSet<Port> {
        self.0.retain(|_, seen| now < *seen + LINGER);
        for &(bound, port) in listeners {
            let is_wildcard = bound.is_unspecified();
            // Most UDP servers leave the source of a reply to the kernel, which takes the node's address.
            let needs_node = listeners.contains(&(node, port)) || (is_wildcard && matches!(port, Port::Udp(_)));
            if needs_node && !listeners.contains(&(address, port)) {
                self.0.insert(port, now);
            } else if is_wildcard || bound == address {
                self.0.remove(&port);
            }
        }
        self.0.keys().copied().collect()
    }
}

/// The unconnected socket in a line of `/proc/net/udp` or `udp6`: `7: 0B000A0A:0035 00000000:0000 07 ...`.
pub fn udp_socket(line: &str) -> Option<(IpAddr, Port)> {
    let mut fields = line.split_whitespace().skip(1);
    let (address, port) = address_and_port(fields.next()?)?;
    let (_, 0) = address_and_port(fields.next()?)? else { return None };

    // Each word is printed as a number of the host.
    let words = hex::decode(address).ok()?;
    let octets: Vec<u8> = words.as_chunks().0.iter().flat_map(|word| u32::from_be_bytes(*word).to_ne_bytes()).collect();
    let address = match <[u8; 4]>::try_from(octets) {
        Ok(octets) => IpAddr::from(octets),
        Err(octets) => IpAddr::from(<[u8; 16]>::try_from(octets).ok()?),
    };
    Some((address.to_canonical(), Port::Udp(port)))
}

/// The virtual server in a line of `/proc/net/ip_vs`: `TCP  0A0A000B:7580 rr`. In IPVS mode, a NodePort is one for each of the node's addresses.
pub fn virtual_server(line: &str) -> Option<(IpAddr, Port)> {
    let mut fields = line.split_whitespace();
    let protocol = match fields.next()? {
        "TCP" => Port::Tcp,
        "UDP" => Port::Udp,
        _ => return None,
    };

    let (address, port) = address_and_port(fields.next()?)?;
    let address = match u32::from_str_radix(address, 16) {
        Ok(number) => Ipv4Addr::from(number).into(),
        Err(_) => address.trim_matches(['[', ']']).parse().ok()?,
    };
    Some((address, protocol(port)))
}

fn address_and_port(field: &str) -> Option<(&str, u16)> {
    let (address, port) = field.rsplit_once(':')?;
    Some((address, u16::from_str_radix(port, 16).ok()?))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::sample::select;

    use super::*;

    const NODE: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 10, 0, 11));
    const ADDRESS: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 10, 52, 5));
    const ANY: IpAddr = IpAddr::V4(Ipv4Addr::UNSPECIFIED);

    fn listeners() -> impl Strategy<Value = Listeners> {
        let address = select(vec![NODE, ADDRESS, ANY, Ipv4Addr::LOCALHOST.into()]);
        prop::collection::btree_set((address, select(vec![Port::Tcp(1), Port::Udp(1)])), 0..5)
    }

    proptest! {
        #[test]
        #[expect(clippy::disallowed_methods, reason = "an arbitrary origin for virtual time")]
        fn every_listener_is_reached_and_a_closed_port_lingers(history in prop::collection::vec(listeners(), 1..5)) {
            let now = Instant::now();
            let mut translated = TranslatedPorts::default();
            for listeners in &history {
                let ports = translated.update(now, listeners, ADDRESS, NODE);
                for port in [Port::Tcp(1), Port::Udp(1)] {
                    match [ADDRESS, NODE, ANY].into_iter().find(|bound| listeners.contains(&(*bound, port))) {
                        Some(ANY) => prop_assert_eq!(ports.contains(&port), port == Port::Udp(1)),
                        Some(bound) => prop_assert_eq!(ports.contains(&port), bound == NODE),
                        None => {}
                    }
                }
                prop_assert_eq!(translated.update(now, &Listeners::new(), ADDRESS, NODE), ports);
            }
            prop_assert!(translated.update(now + LINGER, &Listeners::new(), ADDRESS, NODE).is_empty());
        }

        #[test]
        fn fuzz_the_kernels_lines_are_read(ipv4: [u8; 4], ipv6: std::net::Ipv6Addr, port: u16, junk in "[^:]*") {
            let line = format!(" 7: {:08X}:{port:04X} 00000000:0000 07 {junk}", u32::from_ne_bytes(ipv4));
            prop_assert_eq!(udp_socket(&line), Some((ipv4.into(), Port::Udp(port))));
            prop_assert_eq!(udp_socket(&line.replace(":0000 07", ":0035 01")), None);

            let line = format!("TCP  {:08X}:{port:04X} rr", u32::from_be_bytes(ipv4));
            prop_assert_eq!(virtual_server(&line), Some((ipv4.into(), Port::Tcp(port))));
            prop_assert_eq!(virtual_server(&format!("UDP  [{ipv6}]:{port:04X} rr")), Some((ipv6.into(), Port::Udp(port))));
            prop_assert_eq!(virtual_server(&junk).or(udp_socket(&junk)), None);
        }
    }
}
