//! Router discovery as a state machine: timers of advertisements and solicitations on each link, and the router there.

use std::collections::BTreeMap;
use std::net::SocketAddrV6;
use std::time::{Duration, Instant};

use super::message::Message;

/// Time between two advertisements: short, so that a router that lost this node finds it again soon; FRR uses the same interval for
/// unnumbered peers.
const INTERVAL: Duration = Duration::from_secs(10);

/// Router lifetime that this node advertises: three intervals.
const LIFETIME: Duration = Duration::from_secs(30);

/// Minimum time between two advertisements to all nodes (RFC 4861 section 10, MIN_DELAY_BETWEEN_RAS).
const MIN_DELAY_BETWEEN_RAS: Duration = Duration::from_secs(3);

/// Number of solicitations on a new link, and the time between them (RFC 4861 section 10, MAX_RTR_SOLICITATIONS and
/// RTR_SOLICITATION_INTERVAL).
const SOLICITATIONS: u8 = 3;
const SOLICITATION_INTERVAL: Duration = Duration::from_secs(4);

/// The links on which routers are discovered, by name of the interface.
#[derive(Debug, Default)]
pub(super) struct Links {
    links: BTreeMap<String, Link>,
    /// Messages to send, each with the index of its interface.
    messages: Vec<(u32, Message)>,
}

/// One link: its router, and the timers of both kinds of messages.
#[derive(Debug)]
struct Link {
    /// Link-local address of this node; its scope is the interface.
    local: SocketAddrV6,
    /// The router, and the end of its lifetime, before which no other router replaces it.
    router: Option<(SocketAddrV6, Instant)>,
    advertised: Option<Instant>,
    next_advertisement: Instant,
    /// Number of solicitations still to send.
    solicitations: u8,
    next_solicitation: Instant,
}

// === impl Links ===

impl Links {
    /// Discovers routers on these links and no others; `local` are the link-local addresses of this node. An interface that was
    /// removed and created again is a new link.
    pub(super) fn set(&mut self, now: Instant, local: &BTreeMap<String, SocketAddrV6>) {
        let messages = &mut self.messages;
        self.links.retain(|name, link| {
            let keep = local.get(name) == Some(&link.local);
            if !keep {
                // RFC 4861 section 6.2.5: the last advertisement has a lifetime of zero.
                messages.push((link.local.scope_id(), Message::Advertisement { lifetime: Duration::ZERO }));
            }
            keep
        });
        for (name, local) in local {
            self.links.entry(name.clone()).or_insert(Link {
                local: *local,
                router: None,
                advertised: None,
                next_advertisement: now,
                solicitations: SOLICITATIONS,
                next_solicitation: now,
            });
        }
        self.handle_deadline(now);
    }

    /// Handles a received message. Returns whether the router of the link changed.
    pub(super) fn handle(&mut self, now: Instant, from: SocketAddrV6, message: Message) -> bool {
        let link = self.links.values_mut().find(|link| link.local.scope_id() == from.scope_id());
        // Some switches reflect this node's packets.
        let Some(link) = link.filter(|link| link.local.ip() != from.ip()) else { return false };
        match message {
            Message::Solicitation => {
                let earliest = link.advertised.and_then(|at| at.checked_add(MIN_DELAY_BETWEEN_RAS)).unwrap_or(now);
                link.next_advertisement = link.next_advertisement.min(earliest.max(now));
                self.handle_deadline(now);
                false
            }
            Message::Advertisement { lifetime } => link.advertisement(now, from, lifetime),
        }
    }

    /// The router on a link.
    pub(super) fn router(&self, interface: &str) -> Option<SocketAddrV6> {
        self.links.get(interface)?.router.map(|(router, _)| router)
    }

    pub(super) fn next_deadline(&self) -> Option<Instant> {
        self.links.values().map(Link::next_deadline).min()
    }

    pub(super) fn handle_deadline(&mut self, now: Instant) {
        for link in self.links.values_mut() {
            let index = link.local.scope_id();
            if link.next_advertisement <= now {
                link.advertised = Some(now);
                link.next_advertisement = now.checked_add(INTERVAL).unwrap_or(now);
                self.messages.push((index, Message::Advertisement { lifetime: LIFETIME }));
            }
            if link.solicits() && link.next_solicitation <= now {
                link.solicitations = link.solicitations.saturating_sub(1);
                link.next_solicitation = now.checked_add(SOLICITATION_INTERVAL).unwrap_or(now);
                self.messages.push((index, Message::Solicitation));
            }
        }
    }

    /// The messages to send since the last call, each with the index of its interface.
    pub(super) fn take_messages(&mut self) -> Vec<(u32, Message)> {
        std::mem::take(&mut self.messages)
    }
}

// === impl Link ===

impl Link {
    fn advertisement(&mut self, now: Instant, from: SocketAddrV6, lifetime: Duration) -> bool {
        // The first router stays selected while it keeps advertising; a router that stops sends a lifetime of zero.
        if self.router.is_some_and(|(router, until)| router.ip() != from.ip() && now < until) {
            return false;
        }
        let changed = self.router.is_none_or(|(router, _)| router.ip() != from.ip());
        self.router =
            Some((SocketAddrV6::new(*from.ip(), 0, 0, from.scope_id()), now.checked_add(lifetime).unwrap_or(now)));
        changed
    }

    fn solicits(&self) -> bool {
        self.solicitations > 0 && self.router.is_none()
    }

    fn next_deadline(&self) -> Instant {
        if self.solicits() { self.next_advertisement.min(self.next_solicitation) } else { self.next_advertisement }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ADVERTISEMENT: Message = Message::Advertisement { lifetime: LIFETIME };
    const LAST_ADVERTISEMENT: Message = Message::Advertisement { lifetime: Duration::ZERO };

    fn start() -> Instant {
        #[expect(clippy::disallowed_methods, reason = "an arbitrary origin of time")]
        Instant::now()
    }

    /// `fe80::HOST` on the interface with this index.
    fn address(host: u16, index: u32) -> SocketAddrV6 {
        SocketAddrV6::new([0xfe80, 0, 0, 0, 0, 0, 0, host].into(), 0, 0, index)
    }

    const LOCAL: u16 = 1;
    const ROUTER: u16 = 2;
    const OTHER: u16 = 3;

    fn on_eth0(index: u32) -> BTreeMap<String, SocketAddrV6> {
        BTreeMap::from([("eth0".to_owned(), address(LOCAL, index))])
    }

    fn sent(links: &mut Links) -> Vec<Message> {
        links.take_messages().into_iter().map(|(_, message)| message).collect()
    }

    #[test]
    fn a_new_link_is_advertised_on_at_once_and_solicited_until_a_router_answers() {
        let (start, mut links) = (start(), Links::default());
        links.set(start, &on_eth0(2));
        assert_eq!(sent(&mut links), [ADVERTISEMENT, Message::Solicitation]);
        let second = start + SOLICITATION_INTERVAL;
        assert_eq!(links.next_deadline(), Some(second));
        links.handle_deadline(second);
        assert_eq!(sent(&mut links), [Message::Solicitation]);
        assert!(links.handle(second, address(ROUTER, 2), ADVERTISEMENT));
        assert_eq!(links.router("eth0"), Some(address(ROUTER, 2)));
        assert_eq!(links.next_deadline(), Some(start + INTERVAL), "nothing is solicited any more");
    }

    #[test]
    fn a_silent_link_is_solicited_three_times() {
        let (start, mut links) = (start(), Links::default());
        links.set(start, &on_eth0(2));
        let mut now = start;
        while now < start + Duration::from_secs(60) {
            now = links.next_deadline().unwrap();
            links.handle_deadline(now);
        }
        let sent = sent(&mut links);
        assert_eq!(sent.iter().filter(|message| **message == Message::Solicitation).count(), 3);
        assert_eq!(sent.iter().filter(|message| **message == ADVERTISEMENT).count(), 7);
    }

    #[test]
    fn a_solicitation_is_answered_but_not_more_often_than_every_three_seconds() {
        let (start, mut links) = (start(), Links::default());
        links.set(start, &on_eth0(2));
        sent(&mut links);
        links.handle(start, address(ROUTER, 2), Message::Solicitation);
        assert!(sent(&mut links).is_empty());
        assert_eq!(links.next_deadline(), Some(start + MIN_DELAY_BETWEEN_RAS));
        links.handle_deadline(start + MIN_DELAY_BETWEEN_RAS);
        assert_eq!(sent(&mut links), [ADVERTISEMENT]);
        let later = start + MIN_DELAY_BETWEEN_RAS + MIN_DELAY_BETWEEN_RAS;
        links.handle(later, address(ROUTER, 2), Message::Solicitation);
        assert!(sent(&mut links).contains(&ADVERTISEMENT));
    }

    #[test]
    fn a_second_router_takes_over_when_the_first_withdraws_or_falls_silent() {
        let (start, mut links) = (start(), Links::default());
        links.set(start, &on_eth0(2));
        let [local, router, other] = [LOCAL, ROUTER, OTHER].map(|host| address(host, 2));
        assert!(!links.handle(start, local, ADVERTISEMENT), "a reflected packet of this node");
        assert!(links.handle(start, router, ADVERTISEMENT));
        assert!(!links.handle(start, other, ADVERTISEMENT));
        assert!(!links.handle(start, router, LAST_ADVERTISEMENT), "sessions with it may go on");
        assert!(links.handle(start, other, ADVERTISEMENT));
        assert!(!links.handle(start, router, ADVERTISEMENT));
        assert!(links.handle(start + LIFETIME, router, ADVERTISEMENT));
    }

    #[test]
    fn a_recreated_interface_has_no_router_yet_and_the_old_link_gets_a_last_advertisement() {
        let (start, mut links) = (start(), Links::default());
        links.set(start, &on_eth0(2));
        links.handle(start, address(ROUTER, 2), ADVERTISEMENT);
        links.set(start, &on_eth0(2));
        assert_eq!(links.router("eth0"), Some(address(ROUTER, 2)));
        sent(&mut links);
        links.set(start, &on_eth0(3));
        assert_eq!(links.router("eth0"), None);
        assert_eq!(sent(&mut links), [LAST_ADVERTISEMENT, ADVERTISEMENT, Message::Solicitation]);
        links.set(start, &BTreeMap::new());
        assert_eq!(sent(&mut links), [LAST_ADVERTISEMENT]);
        assert_eq!(links.next_deadline(), None);
    }
}
