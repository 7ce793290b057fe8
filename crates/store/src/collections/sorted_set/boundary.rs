//! Sort keys for scores, and boundaries between the members of a sorted set.

use super::record::ScoredMember;

/// A score mapped to an integer that sorts in the same order. Positive and negative zero map to the same key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ScoreKey(pub u64);

impl ScoreKey {
    /// Returns the sort key of `score`, which must not be NaN.
    #[inline]
    pub(crate) fn from_score(score: f64) -> Self {
        // Adding zero turns negative zero into positive zero.
        let bits = (score + 0.0).to_bits();
        let sign = 1 << 63;
        Self(if bits & sign == 0 { bits | sign } else { !bits })
    }
}

/// A boundary between two adjacent members of a sorted set, used as a search target.
#[derive(Clone, Copy, Debug)]
pub enum Boundary<'a> {
    /// Before all members with this score or a higher one.
    BeforeScore(f64),
    /// After all members with this score or a lower one.
    AfterScore(f64),
    /// Immediately before this member and score, whether or not the set contains it.
    At(ScoredMember<'a>),
    /// Before this member and all lexicographically greater ones. Assumes that all scores are equal.
    BeforeMember(&'a [u8]),
    /// After this member and all lexicographically smaller ones. Assumes that all scores are equal.
    AfterMember(&'a [u8]),
}

impl Boundary<'_> {
    /// Returns the sort key of the boundary's score, or `None` for a lexicographic boundary.
    #[inline]
    pub(crate) fn score_key(&self) -> Option<ScoreKey> {
        match self {
            Self::BeforeScore(score) | Self::AfterScore(score) => Some(ScoreKey::from_score(*score)),
            Self::At(member) => Some(ScoreKey::from_score(member.score)),
            Self::BeforeMember(_) | Self::AfterMember(_) => None,
        }
    }

    /// Returns true if the boundary is after `other`.
    #[inline]
    pub(crate) fn is_after(&self, other: ScoredMember<'_>) -> bool {
        match self {
            Self::BeforeScore(score) => other.score < *score,
            Self::AfterScore(score) => other.score <= *score,
            Self::At(member) => other.is_before(*member),
            Self::BeforeMember(member) => other.member < *member,
            Self::AfterMember(member) => other.member <= *member,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sort_keys_preserve_score_order() {
        let scores =
            [f64::NEG_INFINITY, -1e300, -1.5, -1.0, -1e-310, 0.0, 5e-324, 1.0, 1.0000000000000002, 1e300];
        for pair in scores.windows(2) {
            assert!(ScoreKey::from_score(pair[0]) < ScoreKey::from_score(pair[1]), "{pair:?}");
        }
        assert!(ScoreKey::from_score(1e300) < ScoreKey::from_score(f64::INFINITY));
        assert_eq!(ScoreKey::from_score(-0.0), ScoreKey::from_score(0.0));
    }
}
