//! The change of a connection's TCP MD5 key (RFC 4808), whichever side begins.
//!
//! Linux has one key for a connection, and drops what is signed with another. So the connection keeps the former key while the peer
//! acknowledges it. FRR and BIRD end the session when they get the new key, with a NOTIFICATION that has the former one. Other routers
//! change the key of the open connection and fall silent. Since a loss of packets looks the same, the keys then take turns.

use super::super::transport::Password;

/// Number of unacknowledged segments from which the keys take turns. One is always under way for a moment.
const FIRST_TURN: u8 = 2;

/// A key that the peer is not known to have yet.
#[derive(Debug)]
pub(super) struct KeyChange {
    former: Password,
    new: Password,
    uses_new: bool,
}

/// The next action of a change.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Step {
    Wait,
    /// Give the connection this key.
    Use(Password),
    /// The peer has acknowledged the new key.
    Done,
}

impl KeyChange {
    pub(super) const fn new(former: Password, new: Password) -> Self {
        Self { former, new, uses_new: false }
    }

    pub(super) fn into_former(self) -> Password {
        self.former
    }

    /// Follows the number of segments in a row that the peer has not acknowledged.
    pub(super) fn step(&mut self, unacknowledged: u8) -> Step {
        if unacknowledged == 0 && self.uses_new {
            return Step::Done;
        }
        let is_turn_of_new = unacknowledged.is_multiple_of(2);
        if unacknowledged < FIRST_TURN || is_turn_of_new == self.uses_new {
            return Step::Wait;
        }
        self.uses_new = is_turn_of_new;
        Step::Use(if is_turn_of_new { &self.new } else { &self.former }.clone())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        /// Each segment is lost or not. The peer changes its key before one of them, or never.
        #[test]
        fn the_connection_ends_up_with_the_key_of_the_peer(losses: Vec<bool>, changes_at in 0..200_usize) {
            let [former, new] = [b"old", b"new"].map(|key| Password::new(key).unwrap());
            let mut change = Some(KeyChange::new(former.clone(), new.clone()));
            let (mut own, mut unacknowledged) = (former.clone(), 0);
            let has_changed = changes_at < losses.len();

            for (number, is_lost) in losses.iter().copied().chain([false; 4]).enumerate() {
                let of_peer = if has_changed && number >= changes_at { &new } else { &former };
                unacknowledged = if !is_lost && own == *of_peer { 0 } else { unacknowledged + 1 };
                match change.as_mut().map(|change| change.step(unacknowledged)) {
                    Some(Step::Use(key)) => own = key,
                    Some(Step::Done) => change = None,
                    Some(Step::Wait) | None => {}
                }
                prop_assert!(change.is_some() || *of_peer == new, "the change has ended before the peer's");
            }
            prop_assert_eq!((unacknowledged, change.is_none()), (0, has_changed));
        }
    }
}
