//! Links on which addresses can be announced by ARP and NDP, and why the others are excluded.

use super::{Kind, Link, Links};

/// A link, with the reason why no address can be announced on it, if there is one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LinkEligibility<'a> {
    /// The link.
    pub link: &'a Link,
    /// Reason why no address can be announced on the link.
    pub exclusion: Option<Exclusion>,
}

/// Reason why no address can be announced on a link.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Exclusion {
    /// The link is the loopback interface, which has no neighbours.
    #[error("it is the loopback interface")]
    Loopback,
    /// The operator excludes the link by configuration.
    #[error("it is excluded by configuration")]
    Configured,
    /// The link belongs to a bridge, bond or team, which receives its frames and announces in its place.
    #[error("it belongs to {master}")]
    Enslaved {
        /// Name of the master, or its index as `#7` while the name is unknown.
        master: String,
    },
    /// The link is a VRF device, which is on no network segment.
    #[error("it is a VRF; its members announce")]
    Vrf,
    /// The link is a macvlan or ipvlan whose parent announces on the same segment. Neighbours must not see two hardware
    /// addresses for one IP address.
    #[error("it shares the segment of {parent}")]
    SharesSegment {
        /// Name of the parent.
        parent: String,
    },
    /// The link does not support broadcast, as most tunnels.
    #[error("it cannot broadcast")]
    NoBroadcast,
    /// The link does not use ARP (`IFF_NOARP`).
    #[error("it does not use ARP")]
    NoArp,
    /// The link has no Ethernet address, which is what an announcement tells neighbours.
    #[error("it has no Ethernet address")]
    NoHardwareAddress,
    /// The link is administratively down.
    #[error("it is administratively down")]
    Down,
    /// The link is up and has no carrier.
    #[error("it has no carrier")]
    NoCarrier,
}

/// All links by index, each with the reason why no address can be announced on it. `excluded` returns whether the
/// operator excludes the link of a name. Of several reasons the most permanent one is returned: [`Exclusion::Down`] and
/// [`Exclusion::NoCarrier`] only for links that could announce otherwise.
pub fn announcing(links: &Links, excluded: impl Fn(&str) -> bool) -> Vec<LinkEligibility<'_>> {
    links.iter().map(|link| LinkEligibility { link, exclusion: exclusion(links, link, &excluded) }).collect()
}

fn exclusion(links: &Links, link: &Link, excluded: &dyn Fn(&str) -> bool) -> Option<Exclusion> {
    if link.loopback {
        return Some(Exclusion::Loopback);
    }
    if excluded(&link.name) {
        return Some(Exclusion::Configured);
    }
    if link.kind == Kind::Vrf {
        return Some(Exclusion::Vrf);
    }
    if let Some(master) = link.master
        && links.vrf_of(link).is_none()
    {
        let master = links.get(master).map_or_else(|| format!("#{master}"), |master| master.name.clone());
        return Some(Exclusion::Enslaved { master });
    }
    if let Some(parent) = same_segment(links, link)
        && parent_announces(links, parent, excluded)
    {
        return Some(Exclusion::SharesSegment { parent: parent.name.clone() });
    }
    inability(link)
}

/// The reason why a link itself can carry no announcement, whatever its place among the others.
pub fn inability(link: &Link) -> Option<Exclusion> {
    let has_mac = link.mac.is_some_and(|mac| mac != [0; 6]);
    [
        (link.broadcast, Exclusion::NoBroadcast),
        (link.arp, Exclusion::NoArp),
        (has_mac, Exclusion::NoHardwareAddress),
        (link.up, Exclusion::Down),
        (link.carrier, Exclusion::NoCarrier),
    ]
    .into_iter()
    .find_map(|(able, otherwise)| (!able).then_some(otherwise))
}

/// The parent of a macvlan or ipvlan, which is on the same network segment. A VLAN is a segment of its own.
pub fn same_segment<'a>(links: &'a Links, link: &Link) -> Option<&'a Link> {
    let stacked = matches!(link.kind, Kind::MacVlan | Kind::IpVlan);
    link.parent.filter(|_| stacked).and_then(|parent| links.get(parent))
}

/// Whether addresses can be announced on `parent`, now or as soon as it is up.
fn parent_announces(links: &Links, parent: &Link, excluded: &dyn Fn(&str) -> bool) -> bool {
    parent.kind != Kind::MacVlan
        && parent.kind != Kind::IpVlan
        && matches!(exclusion(links, parent, excluded), None | Some(Exclusion::Down | Exclusion::NoCarrier))
}
