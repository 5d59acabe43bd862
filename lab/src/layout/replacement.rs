//! Nodes that replace others. A successor takes the former host's namespace, port and pod networks, so commands keep addressing it as
//! `node-3`. Kubernetes and the speakers know it by a new name, such as `node-3-new1`.

use super::{Host, Layout, v4, v6};

/// The text between a host's name and the number of its replacement.
const INFIX: &str = "-new";
/// The last octets of new addresses, which lie between those of the client and of the observers.
const NEW_NUMBERS: std::ops::Range<u8> = 101..200;

/// The name of the host that has a Node, or has had it.
pub(crate) fn host_of(node_name: &str) -> &str {
    node_name.split_once(INFIX).map_or(node_name, |(host, _)| host)
}

impl Host {
    /// The name of the host's Node.
    pub fn node_name(&self) -> &str {
        self.new_name.as_deref().unwrap_or(&self.name)
    }
}

impl Layout {
    /// The host that takes the place of `former` in the lab's replacement number `count`.
    pub(crate) fn successor(&self, former: &Host, count: usize, has_new_address: bool) -> Host {
        let mut successor = Host { new_name: Some(format!("{}{INFIX}{count}", former.name)), ..former.clone() };
        if has_new_address {
            // A lab has fewer nodes than there are such numbers, so one is free.
            let mut candidates = NEW_NUMBERS.cycle().skip(count).map(|number| self.family.of(v4(number), v6(number)));
            let free = candidates.find(|addresses| self.hosts.iter().all(|host| host.addresses != *addresses));
            successor.addresses = free.unwrap_or_default();
        }
        successor
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::layout::Family;

    #[test]
    fn a_successor_has_a_new_name_and_a_new_address_only_if_asked() {
        let layout = Layout::new(2, Family::Dual);
        let former = layout.node("node-2").unwrap();
        let same = layout.successor(former, 1, false);
        assert_eq!((same.node_name(), &same.addresses), ("node-2-new1", &former.addresses));
        assert_eq!(host_of(same.node_name()), "node-2");

        let moved = layout.successor(&same, 2, true);
        assert_eq!((moved.node_name(), moved.address()), ("node-2-new2", v4(103)));
        let later = Layout::of(Family::Dual, vec![moved], None);
        assert_eq!(later.successor(former, 2 + NEW_NUMBERS.len(), true).address(), v4(104));
    }
}
