//! The verdict whether a move to or from this node keeps connections, which [`RingFacts::reaches_all`] publishes.
//!
//! Addresses stay on a node that says no, so only a lasting obstacle may count, such as a source filter. A ring that has not been probed
//! yet says yes. So does one that has worked until a node failed, since the addresses must be able to leave that node.
//!
//! [`RingFacts::reaches_all`]: ferrolb_gossip::RingFacts::reaches_all

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use ferrolb_gossip::{NodeName, View};

use super::peers::{Peer, Peers, Reach};

/// Time after the loss of a path in which a failure of a node counts as its cause. Probes may notice a failure before the checks do.
const SAME_CAUSE_WITHIN: Duration = Duration::from_secs(15);

/// The verdict.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum FullReach {
    /// The first probes have no answers yet.
    Untried,
    /// All nodes are in reach, or were until one failed.
    Holds,
    /// Some node has been out of reach since this time, and no failure explains that yet.
    Lost(Instant),
    /// Some node has never been in reach, or not for long.
    Blocked,
}

impl FullReach {
    pub(super) const fn keeps_connections(self) -> bool {
        matches!(self, Self::Untried | Self::Holds)
    }

    /// The next verdict. `unusable` lists the members that packets cannot be passed to.
    pub(super) fn next(self, now: Instant, view: &View, peers: &Peers, unusable: &BTreeMap<NodeName, Reach>) -> Self {
        // A node without peers learns nothing new, and meets the same obstacles when they return.
        if unusable.is_empty() && peers.by_name.values().any(Peer::has_speaker) {
            return Self::Holds;
        }

        let awaits_answer = |(name, reach): (&NodeName, &Reach)| {
            let is_joining = peers.by_name.get(name).is_some_and(|peer| !peer.has_complete_facts());
            is_joining && matches!(reach, Reach::Silent | Reach::UnknownSender)
        };
        let is_impaired = |name: &NodeName| {
            view.facts.get(name).and_then(|facts| facts.impairments.as_ref()).is_some_and(|all| !all.is_empty())
        };
        let has_failed = |name: &NodeName| is_impaired(name) || is_impaired(&view.me.name);

        match self {
            Self::Untried if unusable.iter().all(awaits_answer) => Self::Untried,
            Self::Holds if unusable.iter().all(|peer| awaits_answer(peer) || has_failed(peer.0)) => Self::Holds,
            Self::Holds => Self::Lost(now),
            Self::Lost(since) if now < since + SAME_CAUSE_WITHIN => {
                if unusable.keys().all(has_failed) {
                    Self::Holds
                } else {
                    self
                }
            }
            Self::Untried | Self::Lost(_) | Self::Blocked => Self::Blocked,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use ferrolb_gossip::{Facts, Identity, Impairment, ImpairmentCause, Scope};

    use super::*;

    /// The verdict after node b has gone out of reach, and the node `failing` has reported a failure `later`.
    #[expect(clippy::disallowed_methods, reason = "virtual time needs an origin")]
    fn verdict(before: FullReach, failing: &str, later: u64) -> bool {
        let now = Instant::now();
        let mut view = View::new(Identity::new("a", ([192, 0, 2, 1], 7946).into(), 1));
        let (peers, unusable) = (Peers::new(now), [(NodeName::from("b"), Reach::Filtered)].into());
        let lost = before.next(now, &view, &peers, &unusable);
        assert!(!lost.keeps_connections());

        let found = Impairment { cause: ImpairmentCause::SMALL_MTU, scope: Scope::All, is_confirmed: false };
        view.facts.insert(failing.into(), Arc::new(Facts { impairments: Some([found].into()), ..Facts::default() }));
        let explained = lost.next(now + Duration::from_secs(later), &view, &peers, &unusable);

        // Neither time nor the loss of all members changes that.
        let much_later = now + Duration::from_secs(600);
        let lasting = explained.next(much_later, &view, &peers, &unusable);
        lasting.next(much_later, &view, &peers, &BTreeMap::new()).keeps_connections()
    }

    #[test]
    fn a_failure_excuses_only_a_path_of_its_node_that_has_worked_until_shortly_before() {
        assert!(verdict(FullReach::Holds, "a", 8));
        assert!(verdict(FullReach::Holds, "b", 8));
        assert!(!verdict(FullReach::Holds, "c", 8));
        assert!(!verdict(FullReach::Holds, "b", 20));
        assert!(!verdict(FullReach::Untried, "b", 0));
    }
}
