//! The limit for hints: they move addresses only away from a minority of the nodes.
//!
//! A hint only suggests that a node cannot serve. If most nodes fail it, the cause is probably harmless or outside the nodes, and moving
//! would put all traffic on the few that remain. Such a hint is *common*, and the ranking ignores it.

use super::causes::{Causes, Evidence};
use super::priority::Priority;

/// The hints to ignore among the eligible nodes of one address. The caller removes them from every node's priority, so they move nothing.
///
/// A hint counts as failed from its first failure to the end of its hold-down. The examples have the five nodes a to e.
///
/// 1. **A hint that more than half of the nodes fail is ignored.** If the firewalls of a, b and c drop dry runs, all three keep their
///    addresses. If only those of a and b do, both hand over.
/// 2. **For a [gradual hint](Evidence::GradualHint), a node without a result counts as failing.** The link of a loses frames, and b and c
///    have not finished measuring theirs. So a keeps its addresses until one of them passes.
/// 3. **If a node passes a hint of rule 1, the milder hints that this node fails are ignored too, on every node.** The firewalls of a, b
///    and c drop dry runs. That of d passes them, but d has lost the API server. By rule 1 alone, a, b and c would look healthy, and d
///    would hand over to them, although d is one of the few nodes that are known to serve.
/// 4. **If more than half of the nodes still fail some hint, all hints are ignored.** a and b reach no pods of other nodes, and c has no
///    default route. Each hint has a minority, but only d and e would be left, so nothing moves.
pub(super) fn common_hints(nodes: &(impl Iterator<Item = Priority> + Clone)) -> Causes {
    let mut all = Causes::default();
    let mut total = 0;
    for node in nodes.clone() {
        all = all | node.hints.all;
        total += 1;
    }

    let mut common = Causes::default();
    for hint in all.iter() {
        // Rules 1 and 2.
        let is_gradual = Evidence::of(hint) == Evidence::GradualHint;
        let fails = |node: &Priority| node.hints.all.contains(hint) || is_gradual && node.unchecked.contains(hint);
        if nodes.clone().filter(fails).count() * 2 <= total {
            continue;
        }
        common = common | Causes::of(hint);

        // Rule 3.
        for node in nodes.clone().filter(|node| !node.not_passed().contains(hint)) {
            common = common | node.hints.all.milder_than(hint);
        }
    }

    // Rule 4.
    let still_failing = nodes.clone().filter(|node| !node.hints.all.is_subset(common)).count();
    if still_failing * 2 > total { all } else { common }
}

#[cfg(test)]
mod tests {
    use ferrolb_gossip::ImpairmentCause as Cause;

    use super::*;

    /// The common hints of five nodes, of which the first fail one hint each, and the last `unchecked` have no result for the first hint.
    fn common(failed: &[Cause], unchecked: usize) -> Vec<Cause> {
        let mut nodes = [Priority::default(); 5];
        for (node, cause) in nodes.iter_mut().zip(failed) {
            node.hints.all = Causes::of(*cause);
        }
        for node in nodes.iter_mut().rev().take(unchecked) {
            node.unchecked = Causes::of(failed[0]);
        }
        common_hints(&nodes.into_iter()).iter().collect()
    }

    #[test]
    fn the_examples_of_the_four_rules_hold() {
        let (filter, no_api) = (Cause::FILTERED, Cause::API_SERVER_UNREACHABLE);
        assert_eq!(common(&[filter; 3], 0), [filter]);
        assert_eq!(common(&[filter; 2], 0), []);
        assert_eq!(common(&[filter; 2], 3), [], "only a gradual hint counts the nodes without a result");

        assert_eq!(common(&[Cause::LINK_LOSSY], 2), [Cause::LINK_LOSSY]);
        assert_eq!(common(&[Cause::LINK_LOSSY], 1), []);

        assert_eq!(common(&[filter, filter, filter, no_api], 0), [filter, no_api]);
        assert_eq!(common(&[no_api, no_api, no_api, filter], 0), [no_api], "a graver hint still moves");

        let (overlay, no_route) = (Cause::POD_NETWORK, Cause::NO_DEFAULT_ROUTE);
        assert_eq!(common(&[overlay, overlay, no_route], 0), [overlay, no_route]);
        assert_eq!(common(&[overlay, no_route], 0), []);
    }

    #[test]
    fn a_majority_makes_a_hint_of_any_number_common() {
        for cause in (0..=u8::MAX).map(Cause) {
            let ignored: Vec<Causes> = common(&[cause; 3], 0).into_iter().map(Causes::of).collect();
            assert_eq!(ignored, [Causes::of(cause)], "{cause:?}");
        }
    }
}
