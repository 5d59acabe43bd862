//! The other hosts that have recently announced an address of this node.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use ferrolb_l2::MacAddr;

use super::time::Time;

/// Time for which a conflict counts as current. A host shows itself only when it sends an announcement.
const CURRENT_FOR: Duration = Duration::from_secs(600);
/// Time for which no other host replaces the one that is named, so that a flood of forged frames becomes no flood of events.
const NAMED_FOR: Duration = Duration::from_secs(10);

/// The last announcement of another host for each address.
#[derive(Debug, Default)]
pub(super) struct Conflicts(BTreeMap<IpAddr, (Time, MacAddr)>);

impl Conflicts {
    pub(super) fn announced(&mut self, now: Time, vip: IpAddr, mac: MacAddr) {
        if self.0.get(&vip).is_none_or(|(at, named)| *named == mac || *at + NAMED_FOR <= now) {
            self.0.insert(vip, (now, mac));
        }
    }

    /// The host that has announced an address of this node within the last ten minutes.
    pub(super) fn current(&self, now: Time, vip: IpAddr) -> Option<MacAddr> {
        let (at, mac) = self.0.get(&vip)?;
        (now < *at + CURRENT_FOR).then_some(*mac)
    }

    /// Forgets conflicts about addresses that this node does not announce any more.
    pub(super) fn retain(&mut self, is_announced: impl Fn(IpAddr) -> bool) {
        self.0.retain(|vip, _| is_announced(*vip));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn of_a_flood_of_hosts_one_is_named_for_ten_minutes() {
        let now = Time::default();
        let vip = IpAddr::from([192, 0, 2, 1]);
        let mac = |last| MacAddr::new(2, 0, 0, 0, 0, last);
        let mut conflicts = Conflicts::default();
        for last in 1..200 {
            conflicts.announced(now, vip, mac(last));
        }
        assert_eq!(conflicts.current(now, vip), Some(mac(1)));

        conflicts.announced(now + NAMED_FOR, vip, mac(250));
        assert_eq!(conflicts.current(now + CURRENT_FOR, vip), Some(mac(250)));
        assert_eq!(conflicts.current(now + CURRENT_FOR * 2, vip), None);
        conflicts.retain(|_| false);
        assert_eq!(conflicts.current(now, vip), None);
    }
}
