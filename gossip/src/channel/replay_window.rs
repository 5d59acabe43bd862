//! Replay window: a sliding window over the counters of a session's datagrams, shifted by whole words as RFC 6479
//! describes.

const WORD_BITS: u64 = 64;

/// One word more than the window needs, so that the oldest word can be cleared while the window keeps its size.
const WORDS: usize = 17;

/// Size of the window in datagrams: one that is further behind the newest is dropped.
pub(super) const SIZE: u64 = 1024;

/// Counters of the datagrams that were received in a session.
#[derive(Clone, Debug)]
pub(super) struct ReplayWindow {
    highest: u64,
    seen: [u64; WORDS],
}

// === impl ReplayWindow ===

impl ReplayWindow {
    /// A window in which only `counter` was received; those shortly before it may still arrive.
    pub(super) fn around(counter: u64) -> Self {
        let mut window = Self { highest: counter, seen: [0; WORDS] };
        window.mark(counter);
        window
    }

    /// A window in which `counter` and all before it count as received.
    pub(super) const fn after(counter: u64) -> Self {
        Self { highest: counter, seen: [u64::MAX; WORDS] }
    }

    /// Whether `counter` was not received yet and is within the window.
    pub(super) fn is_fresh(&self, counter: u64) -> bool {
        if counter > self.highest {
            return true;
        }
        self.highest.saturating_sub(counter) < SIZE && self.word(counter).is_some_and(|word| *word & bit(counter) == 0)
    }

    /// Marks `counter` as received.
    pub(super) fn mark(&mut self, counter: u64) {
        let (from, to) = (self.highest / WORD_BITS, counter / WORD_BITS);
        if counter > self.highest {
            let first = from.saturating_add(1);
            let last = to.min(from.saturating_add(WORDS as u64));
            for word in first..=last {
                if let Some(word) = self.seen.get_mut(slot(word)) {
                    *word = 0;
                }
            }
            // Words from the previous pass over the ring buffer are cleared when the window reaches them.
            self.highest = counter;
        }
        if let Some(word) = self.seen.get_mut(slot(to)) {
            *word |= bit(counter);
        }
    }

    fn word(&self, counter: u64) -> Option<&u64> {
        self.seen.get(slot(counter / WORD_BITS))
    }
}

const fn bit(counter: u64) -> u64 {
    1 << (counter % WORD_BITS)
}

#[expect(clippy::cast_possible_truncation, reason = "the remainder is below 17")]
const fn slot(word: u64) -> usize {
    (word % WORDS as u64) as usize
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::cases;
    use proptest::prelude::*;
    use std::collections::HashSet;

    #[test]
    fn each_counter_is_fresh_once() {
        let mut window = ReplayWindow::around(0);
        for counter in [5, 3, 4, 1, 2, 1000, 70, 1023] {
            assert!(window.is_fresh(counter), "{counter}");
            window.mark(counter);
            assert!(!window.is_fresh(counter), "{counter}");
        }
        assert!(!window.is_fresh(0));
        assert!(window.is_fresh(999));
    }

    #[test]
    fn counters_older_than_the_window_are_not_fresh() {
        let mut window = ReplayWindow::around(0);
        window.mark(5000);
        assert!(window.is_fresh(5000 - SIZE + 1));
        assert!(!window.is_fresh(5000 - SIZE));
    }

    #[test]
    fn after_a_challenge_nothing_older_is_fresh() {
        let window = ReplayWindow::after(100);
        assert!(!window.is_fresh(100));
        assert!(!window.is_fresh(99));
        assert!(window.is_fresh(101));
    }

    #[test]
    fn a_window_that_began_full_empties_as_it_moves() {
        let mut window = ReplayWindow::after(100);
        window.mark(1500);
        assert!(window.is_fresh(1499));
        assert!(window.is_fresh(1500 - SIZE + 1));
        assert!(!window.is_fresh(1500));
    }

    proptest! {
        #![proptest_config(cases())]

        #[test]
        fn the_window_agrees_with_a_set(steps in prop::collection::vec(0..400_u64, 1..400), jumps in prop::collection::vec(0..2500_u64, 1..20)) {
            let mut window = ReplayWindow::around(3000);
            let mut used = HashSet::from([3000_u64]);
            let mut highest = 3000;
            let mut base = 3000_u64;
            for (i, step) in steps.iter().enumerate() {
                if i % 20 == 0 {
                    base += jumps[(i / 20) % jumps.len()];
                }
                let counter = base.saturating_sub(200) + step;
                let expected = counter > highest || (highest - counter < SIZE && !used.contains(&counter));
                prop_assert_eq!(window.is_fresh(counter), expected, "counter {} highest {}", counter, highest);
                if expected {
                    window.mark(counter);
                    used.insert(counter);
                    highest = highest.max(counter);
                }
            }
        }
    }
}
