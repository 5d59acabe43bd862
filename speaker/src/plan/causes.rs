//! Sets of checks, ordered by gravity.

use std::ops::BitOr;

use ferrolb_gossip::ImpairmentCause;

/// A set of checks. Of two sets, the one with the gravest check that the other lacks is the greater.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Causes(u32);

impl Causes {
    /// The set of one check. All numbers from 31 on count as one.
    pub(super) fn of(cause: ImpairmentCause) -> Self {
        Self(1 << 31_u8.saturating_sub(cause.0))
    }

    pub(super) fn gravest(self) -> Option<ImpairmentCause> {
        u8::try_from(self.0.leading_zeros()).ok().filter(|_| self.0 != 0).map(ImpairmentCause)
    }

    pub(super) const fn without(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }

    pub(super) const fn is_subset(self, other: Self) -> bool {
        self.without(other).0 == 0
    }
}

impl FromIterator<ImpairmentCause> for Causes {
    fn from_iter<T: IntoIterator<Item = ImpairmentCause>>(causes: T) -> Self {
        causes.into_iter().map(Self::of).fold(Self::default(), Self::bitor)
    }
}

impl BitOr for Causes {
    type Output = Self;

    fn bitor(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}
