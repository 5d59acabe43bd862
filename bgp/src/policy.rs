//! Routing policy: ordered rules that accept, reject and change routes, as FRR's route maps and BIRD's filters do.

use std::borrow::Cow;
use std::ops::RangeInclusive;
use std::sync::Arc;

use ipnet::IpNet;

use crate::wire::{Attributes, Community, LargeCommunity, SegmentKind};

/// A route filter: lists of rules, evaluated in order. A route that no rule accepts or rejects is rejected.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct Filter(pub Vec<Arc<[Rule]>>);

/// A rule: where all conditions hold, the operations are applied, and the action decides.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Rule {
    /// Match conditions; empty: every route matches.
    pub conditions: Vec<Condition>,
    /// Changes to the route's attributes, applied in order.
    pub operations: Vec<Operation>,
    /// Action for a matching route.
    pub action: Action,
    /// Explanation for a route that the rule rejects.
    pub reason: Option<Arc<str>>,
}

/// The effect of a matching rule on a route.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Action {
    /// The route is accepted.
    Accept,
    /// The route is rejected.
    Reject,
    /// Evaluation continues with the next rule.
    Next,
}

/// A condition on a route.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Condition {
    /// The prefix is in the range.
    Prefix(PrefixRange),
    /// The prefix is not in the range.
    NotPrefix(PrefixRange),
    /// The prefix is within one of the networks.
    Within(Networks),
    /// The prefix is within none of the networks.
    NotWithin(Networks),
    /// The route was learned from a BGP peer, not originated by this router.
    Learned,
    /// The session is eBGP (`true`) or iBGP (`false`).
    External(bool),
    /// The outgoing interface matches; an unknown interface never does.
    Interface(InterfacePattern),
    /// The route has this community.
    Community(Community),
    /// The route has this large community.
    LargeCommunity(LargeCommunity),
    /// The AS_PATH begins with these AS numbers.
    AsPathPrefix(Vec<u32>),
    /// LOCAL_PREF is in this range.
    LocalPref(RangeInclusive<u32>),
}

/// The prefixes within a network that have certain lengths, as `ge` and `le` of a prefix list select them.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct PrefixRange {
    /// The covering network.
    pub network: IpNet,
    /// Lengths of the prefixes.
    pub lengths: RangeInclusive<u8>,
}

/// A set of networks that is searched in logarithmic time and cloned in constant time.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct Networks(
    /// Sorted, and none within another. No slice, since only an `Arc` of a sized value compares equal to its clones in constant time.
    Arc<Vec<IpNet>>,
);

/// Pattern of interface names, in which `*` matches any text.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct InterfacePattern(pub Arc<str>);

/// A change of a route.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Operation {
    /// Adds a community.
    AddCommunity(Community),
    /// Adds a large community.
    AddLargeCommunity(LargeCommunity),
    /// Prepends AS numbers to the AS_PATH.
    Prepend(Vec<u32>),
    /// Sets LOCAL_PREF.
    SetLocalPref(u32),
}

/// Properties of a route that conditions match on, other than its path attributes.
#[derive(Debug, Clone, Copy)]
pub struct Subject<'a> {
    /// The prefix.
    pub prefix: IpNet,
    /// Whether the route was learned from a BGP peer.
    pub learned: bool,
    /// Whether the session is eBGP.
    pub external: bool,
    /// Name of the outgoing interface; `None`: not known.
    pub interface: Option<&'a str>,
}

// === impl Filter ===

impl Filter {
    /// The attributes of a route after all operations; `None`: it is rejected.
    pub fn apply<'a>(&self, subject: &Subject<'_>, attributes: &'a Attributes) -> Option<Cow<'a, Attributes>> {
        self.decide(subject, attributes).ok()
    }

    /// The reason of the rule that rejects a route; `None`: no rule with a reason does.
    pub fn rejection(&self, subject: &Subject<'_>, attributes: &Attributes) -> Option<&str> {
        self.decide(subject, attributes).err().flatten().map(|reason| &**reason)
    }

    /// The attributes of a route after all operations.
    ///
    /// # Errors
    /// The route is rejected, with the reason of the rule if it has one.
    pub fn decide<'a>(
        &self,
        subject: &Subject<'_>,
        attributes: &'a Attributes,
    ) -> Result<Cow<'a, Attributes>, Option<&Arc<str>>> {
        let mut attributes = Cow::Borrowed(attributes);
        for rule in self.0.iter().flat_map(|rules| rules.iter()) {
            if !rule.conditions.iter().all(|condition| condition.holds(subject, &attributes)) {
                continue;
            }
            for operation in &rule.operations {
                operation.apply(attributes.to_mut());
            }
            match rule.action {
                Action::Accept => return Ok(attributes),
                Action::Reject => return Err(rule.reason.as_ref()),
                Action::Next => {}
            }
        }
        Err(None)
    }
}

// === impl Rule ===

impl Rule {
    /// A rule without operations.
    pub fn new(conditions: impl Into<Vec<Condition>>, action: Action) -> Self {
        Self { conditions: conditions.into(), operations: Vec::new(), action, reason: None }
    }

    /// A rule that rejects routes for a reason.
    pub fn reject(conditions: impl Into<Vec<Condition>>, reason: impl Into<Arc<str>>) -> Self {
        Self { reason: Some(reason.into()), ..Self::new(conditions, Action::Reject) }
    }
}

// === impl Condition ===

impl Condition {
    fn holds(&self, subject: &Subject<'_>, attributes: &Attributes) -> bool {
        match self {
            Self::Prefix(range) => range.contains(&subject.prefix),
            Self::NotPrefix(range) => !range.contains(&subject.prefix),
            Self::Within(networks) => networks.contains(&subject.prefix),
            Self::NotWithin(networks) => !networks.contains(&subject.prefix),
            Self::Learned => subject.learned,
            Self::External(external) => subject.external == *external,
            Self::Interface(pattern) => subject.interface.is_some_and(|interface| pattern.matches(interface)),
            Self::Community(community) => attributes.communities.contains(community),
            Self::LargeCommunity(community) => attributes.large_communities.contains(community),
            Self::AsPathPrefix(asns) => begins_with(attributes, asns),
            Self::LocalPref(range) => attributes.local_pref.is_some_and(|preference| range.contains(&preference)),
        }
    }
}

/// Whether the AS_PATH begins with these AS numbers. The comparison stops at the first AS_SET.
fn begins_with(attributes: &Attributes, asns: &[u32]) -> bool {
    let sequences = attributes.as_path.0.iter().take_while(|segment| segment.kind == SegmentKind::Sequence);
    let mut path = sequences.flat_map(|segment| &segment.asns);
    asns.iter().all(|asn| path.next() == Some(asn))
}

// === impl PrefixRange ===

impl PrefixRange {
    /// The network and all more specific prefixes.
    pub fn within(network: IpNet) -> Self {
        Self { network, lengths: network.prefix_len()..=network.max_prefix_len() }
    }

    /// The network alone.
    pub fn exactly(network: IpNet) -> Self {
        Self { network, lengths: network.prefix_len()..=network.prefix_len() }
    }

    /// Whether a prefix is in the range.
    pub fn contains(&self, prefix: &IpNet) -> bool {
        self.network.contains(prefix) && self.lengths.contains(&prefix.prefix_len())
    }
}

// === impl Networks ===

impl Networks {
    /// Whether a prefix is one of the networks, or more specific than one.
    pub fn contains(&self, prefix: &IpNet) -> bool {
        // Only the last network that begins at or before the prefix can contain it.
        let after = self.0.partition_point(|network| network.network() <= prefix.network());
        let last = after.checked_sub(1).and_then(|index| self.0.get(index));
        last.is_some_and(|network| network.contains(prefix))
    }
}

impl FromIterator<IpNet> for Networks {
    fn from_iter<T: IntoIterator<Item = IpNet>>(networks: T) -> Self {
        let mut networks: Vec<IpNet> = networks.into_iter().map(|network| network.trunc()).collect();
        networks.sort_unstable_by_key(|network| (network.network(), network.prefix_len()));
        // Adjacent networks are not aggregated: two halves do not allow a route to the whole.
        networks.dedup_by(|next, kept| kept.contains(&*next));
        Self(networks.into())
    }
}

impl From<Vec<IpNet>> for Networks {
    fn from(networks: Vec<IpNet>) -> Self {
        networks.into_iter().collect()
    }
}

// === impl InterfacePattern ===

impl InterfacePattern {
    /// Whether a name matches as a whole.
    pub fn matches(&self, name: &str) -> bool {
        let mut parts = self.0.split('*');
        let (first, last) = (parts.next().unwrap_or_default(), parts.next_back());
        let Some(last) = last else { return name == first };
        // The first and the last part are anchored; each part between them matches at its earliest position.
        let Some(mut rest) = name.strip_prefix(first).and_then(|rest| rest.strip_suffix(last)) else { return false };
        parts.all(|part| match rest.split_once(part) {
            Some((_, after)) => {
                rest = after;
                true
            }
            None => false,
        })
    }
}

// === impl Operation ===

impl Operation {
    fn apply(&self, attributes: &mut Attributes) {
        match self {
            Self::AddCommunity(community) => add(&mut attributes.communities, *community),
            Self::AddLargeCommunity(community) => add(&mut attributes.large_communities, *community),
            Self::Prepend(asns) => asns.iter().rev().for_each(|asn| attributes.as_path.prepend(*asn, 1)),
            Self::SetLocalPref(preference) => attributes.local_pref = Some(*preference),
        }
    }
}

/// Inserts into a sorted list without duplicates, the form in which communities are sent.
fn add<T: Ord>(list: &mut Vec<T>, value: T) {
    if let Err(index) = list.binary_search(&value) {
        list.insert(index, value);
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::wire::{AsPath, AsSegment, NextHop};

    fn route(asns: &[u32]) -> Attributes {
        let sequence = AsSegment { kind: SegmentKind::Sequence, asns: asns.to_vec() };
        let next_hop = NextHop::Address("192.0.2.1".parse().unwrap());
        Attributes { as_path: AsPath(vec![sequence]), local_pref: Some(100), ..Attributes::new(next_hop) }
    }

    fn subject(prefix: &str) -> Subject<'_> {
        Subject { prefix: prefix.parse().unwrap(), learned: true, external: true, interface: Some("eth0") }
    }

    fn filter(rules: Vec<Rule>) -> Filter {
        Filter(vec![rules.into()])
    }

    #[test]
    fn the_first_rule_that_decides_ends_the_search_and_none_rejects() {
        let network = PrefixRange::within("10.0.0.0/8".parse().unwrap());
        let mark = Rule {
            operations: vec![Operation::AddCommunity(Community(7))],
            ..Rule::new([Condition::Prefix(network.clone())], Action::Next)
        };
        let part = PrefixRange::exactly("10.1.0.0/16".parse().unwrap());
        let rules = vec![
            mark,
            Rule::new([Condition::Prefix(part)], Action::Reject),
            Rule::new([Condition::Prefix(network)], Action::Accept),
        ];
        let plain = route(&[64_512]);
        let accepted = |prefix| filter(rules.clone()).apply(&subject(prefix), &plain).map(Cow::into_owned);
        assert_eq!(accepted("10.2.0.0/16").unwrap().communities, [Community(7)]);
        assert_eq!(accepted("10.1.0.0/16"), None);
        assert!(accepted("10.1.2.0/24").is_some());
        assert_eq!(accepted("192.0.2.0/24"), None, "no rule decides");
        assert_eq!(Filter::default().apply(&subject("10.0.0.0/8"), &plain), None);
    }

    #[test]
    fn operations_change_the_route_for_later_rules() {
        let rules = vec![
            Rule {
                operations: vec![Operation::Prepend(vec![1, 2]), Operation::SetLocalPref(5)],
                ..Rule::new([Condition::AsPathPrefix(vec![3])], Action::Next)
            },
            Rule::new([Condition::AsPathPrefix(vec![1, 2, 3]), Condition::LocalPref(5..=5)], Action::Accept),
        ];
        let changed = route(&[3, 4]);
        let changed = filter(rules.clone()).apply(&subject("10.0.0.0/8"), &changed).unwrap().into_owned();
        assert_eq!(changed, Attributes { local_pref: Some(5), ..route(&[1, 2, 3, 4]) });
        assert_eq!(filter(rules).apply(&subject("10.0.0.0/8"), &route(&[4, 3])), None);
    }

    #[test]
    fn an_unknown_interface_matches_no_pattern() {
        let any = filter(vec![Rule::new([Condition::Interface(InterfacePattern("*".into()))], Action::Accept)]);
        assert!(any.apply(&subject("10.0.0.0/8"), &route(&[])).is_some());
        assert!(any.apply(&Subject { interface: None, ..subject("10.0.0.0/8") }, &route(&[])).is_none());
    }

    #[test]
    fn a_star_stands_for_any_text_and_a_dot_for_itself() {
        for (pattern, name, matches) in [
            ("eth0", "eth0", true),
            ("eth0", "eth01", false),
            ("eth*", "eth", true),
            ("*.calico", "vxlan.calico", true),
            ("eth.", "eth0", false),
            ("eth.", "eth.", true),
            ("bpf*.cali", "bpfin.cali", true),
            ("a*a", "a", false),
            ("a*b*c", "aXbbYc", true),
            ("a*b*c", "acb", false),
            ("", "", true),
        ] {
            assert_eq!(InterfacePattern(pattern.into()).matches(name), matches, "{pattern} {name}");
        }
    }

    /// Networks of both families that often overlap, some with host bits set.
    fn network() -> impl Strategy<Value = IpNet> {
        (any::<bool>(), any::<u8>(), 0..7_u8).prop_map(|(ipv4, first, length)| {
            let text = if ipv4 { format!("{first}.0.0.0/{length}") } else { format!("{first:x}00::/{length}") };
            text.parse().unwrap()
        })
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(500))]

        #[test]
        fn a_set_of_networks_contains_what_one_of_them_contains(
            networks in proptest::collection::vec(network(), 0..12),
            prefix in network(),
        ) {
            let expected = networks.iter().any(|network| network.contains(&prefix));
            let within = filter(vec![Rule::new([Condition::Within(networks.into())], Action::Accept)]);
            let subject = Subject { prefix: prefix.trunc(), ..subject("::/0") };
            prop_assert_eq!(within.apply(&subject, &route(&[])).is_some(), expected);
        }

        #[test]
        fn a_pattern_matches_what_a_regular_search_finds(pattern in "[ab*]{0,6}", name in "[ab]{0,8}") {
            // Straight recursion: a star takes nothing, or one character more.
            fn simple(pattern: &[u8], name: &[u8]) -> bool {
                match (pattern.split_first(), name.split_first()) {
                    (None, None) => true,
                    (Some((b'*', rest)), after) => {
                        simple(rest, name) || after.is_some_and(|(_, after)| simple(pattern, after))
                    }
                    (Some((first, rest)), Some((other, after))) => first == other && simple(rest, after),
                    (Some(_), None) | (None, Some(_)) => false,
                }
            }
            let found = InterfacePattern(pattern.as_str().into()).matches(&name);
            prop_assert_eq!(found, simple(pattern.as_bytes(), name.as_bytes()));
        }
    }
}
