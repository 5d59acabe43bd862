//! The table of all checks, with the weight of each, and sets of checks.
//!
//! A missed move leaves a client where it would be without checks, while a wrong move is an outage. So an address leaves a node only for
//! one on which the same check has passed, and weak evidence moves less.

use std::ops::BitOr;
use std::time::Duration;

use ferrolb_gossip::ImpairmentCause;

/// The checks, the gravest first, each with its weight and the seconds for which it must fail until the failure is confirmed. In that
/// time the other nodes find out whether they fail too.
const CHECKS: [(ImpairmentCause, Evidence, u64); 14] = [
    (ImpairmentCause::API_SERVER_NOT_READY, Evidence::Proof, 5),
    (ImpairmentCause::FORWARDING_OFF, Evidence::Proof, 5),
    (ImpairmentCause::LINK_DEAD, Evidence::Proof, 2),
    (ImpairmentCause::NO_PROXY, Evidence::Proof, 0),
    (ImpairmentCause::NOT_TRANSLATED, Evidence::Proof, 4),
    (ImpairmentCause::REVERSE_PATH, Evidence::Proof, 5),
    (ImpairmentCause::NO_POD_ROUTES, Evidence::Hint, 4),
    (ImpairmentCause::FILTERED, Evidence::Hint, 4),
    (ImpairmentCause::POD_NETWORK, Evidence::Hint, 4),
    (ImpairmentCause::SMALL_MTU, Evidence::Hint, 4),
    (ImpairmentCause::NO_DEFAULT_ROUTE, Evidence::Hint, 4),
    (ImpairmentCause::GATEWAY_SILENT, Evidence::GradualHint, 2),
    (ImpairmentCause::LINK_LOSSY, Evidence::GradualHint, 0),
    (ImpairmentCause::API_SERVER_UNREACHABLE, Evidence::Hint, 4),
];

/// The checks of the probe through the pod network.
pub(crate) const PROBE_CAUSES: [ImpairmentCause; 2] = [ImpairmentCause::POD_NETWORK, ImpairmentCause::SMALL_MTU];

/// The checks whose failure in a whole family may cut off a node's pods.
pub(crate) const POD_CAUSES: [ImpairmentCause; 5] = [
    ImpairmentCause::FORWARDING_OFF,
    ImpairmentCause::FILTERED,
    ImpairmentCause::NO_POD_ROUTES,
    ImpairmentCause::POD_NETWORK,
    ImpairmentCause::SMALL_MTU,
];

/// The weight of a failed check.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Evidence {
    /// The node cannot serve.
    Proof,
    /// The node may still serve. At most half of the nodes yield, and none to a node that drains or whose pods all terminate.
    Hint,
    /// A hint whose measurement takes long, and ends at very different times on different nodes. A node that has no result yet may fail too.
    GradualHint,
}

impl Evidence {
    /// The weight of a check. A check of a later version is a hint.
    pub(crate) fn of(cause: ImpairmentCause) -> Self {
        CHECKS.get(row(cause)).map_or(Self::Hint, |(_, evidence, _)| *evidence)
    }
}

/// Time for which a check fails until its impairment is confirmed.
pub(crate) fn confirm_after(cause: ImpairmentCause) -> Duration {
    CHECKS.get(row(cause)).map_or(Duration::ZERO, |(.., seconds)| Duration::from_secs(*seconds))
}

/// The position of a check in the table. An unknown check follows at its own number, and all from 31 on count as one.
fn row(cause: ImpairmentCause) -> usize {
    CHECKS.iter().position(|(known, ..)| *known == cause).unwrap_or(usize::from(cause.0).clamp(CHECKS.len() + 1, 31))
}

/// A set of checks, with the gravest in the highest bit. So of two sets, the one with the gravest check that the other lacks is the greater.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Causes(u32);

impl Causes {
    pub(super) fn of(cause: ImpairmentCause) -> Self {
        Self(1 << (31 - row(cause)))
    }

    pub(super) fn gravest(self) -> Option<ImpairmentCause> {
        let row = u8::try_from(31 - self.0.checked_ilog2()?).ok()?;
        Some(CHECKS.get(usize::from(row)).map_or(ImpairmentCause(row), |(cause, ..)| *cause))
    }

    /// The checks, the gravest first.
    pub(super) fn iter(self) -> impl Iterator<Item = ImpairmentCause> {
        std::iter::successors(self.gravest(), move |cause| self.milder_than(*cause).gravest())
    }

    pub(super) fn milder_than(self, cause: ImpairmentCause) -> Self {
        Self(self.0 & (Self::of(cause).0 - 1))
    }

    pub(super) fn are_all_milder_than(self, cause: ImpairmentCause) -> bool {
        self.milder_than(cause) == self
    }

    pub(super) fn contains(self, cause: ImpairmentCause) -> bool {
        Self::of(cause).is_subset(self)
    }

    pub(super) const fn without(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }

    pub(super) const fn is_subset(self, other: Self) -> bool {
        self.without(other).is_empty()
    }

    pub(super) const fn is_empty(self) -> bool {
        self.0 == 0
    }
}

impl BitOr for Causes {
    type Output = Self;

    fn bitor(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}
