//! Addresses that Services had before and may get back. Other Services get them last.

use std::net::IpAddr;
use std::sync::Arc;

use ferrolb_source::{Addresses, Family, ObjectKey};

use super::Allocator;

impl Allocator {
    /// Replaces the previous addresses of a Service.
    pub fn set_previous(&mut self, key: &Arc<ObjectKey>, ips: Addresses) {
        for ip in self.previous.remove(key).unwrap_or_default() {
            self.count_previous(ip, -1);
        }

        for ip in &ips {
            self.count_previous(*ip, 1);
        }
        if !ips.is_empty() {
            self.previous.insert(Arc::clone(key), ips);
        }
    }

    fn count_previous(&mut self, ip: IpAddr, difference: isize) {
        let is_free = self.withheld_position(ip).is_some();
        let Some((id, position)) = self.locate(ip) else { return };
        let Some(state) = self.pools.get_mut(id.0) else { return };

        let count = state.previous_holders.remove(&position).unwrap_or(0).saturating_add_signed(difference);
        if count > 0 {
            state.previous_holders.insert(position, count);
        }
        if is_free {
            state.take(Family::of(ip), position);
            state.give_back(Family::of(ip), position);
        }
    }
}
