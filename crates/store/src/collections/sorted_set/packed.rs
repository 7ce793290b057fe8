//! Small sorted sets, stored inline in their keyspace entry as ordered score and member pairs.
//!
//! A score that is a small non-negative integer takes one byte. Any other score is a tag byte followed by the
//! value.

use super::boundary::Boundary;
use super::record::ScoredMember;
use crate::collections::length::{LengthPrefix, read_length};

/// A first byte below this value is itself the score.
const INLINE_SCORE_LIMIT: u8 = 0xf0;
const TAG_I16: u8 = 0xf0;
const TAG_I32: u8 = 0xf1;
/// Tag of a 6-byte integer, which is enough for a Unix time in milliseconds.
const TAG_I48: u8 = 0xf2;
const TAG_F32: u8 = 0xf3;
const TAG_F64: u8 = 0xf4;

/// An encoded score, for example to pass to a splice.
#[derive(Clone, Copy, Debug)]
pub struct PackedScore {
    bytes: [u8; 9],
    count: u8,
}

impl PackedScore {
    /// Encodes a score in its compact form.
    pub fn new(score: f64) -> Self {
        let mut packed = Self { bytes: [0; 9], count: 1 };
        let integer = score as i64;
        // Negative zero equals 0 but must keep its sign, so it is not encoded as an integer.
        if integer as f64 == score && !(integer == 0 && score.is_sign_negative()) {
            if (0..i64::from(INLINE_SCORE_LIMIT)).contains(&integer) {
                packed.bytes[0] = integer as u8;
                return packed;
            }
            for (tag, count) in [(TAG_I16, 2), (TAG_I32, 4), (TAG_I48, 6)] {
                let unused_bits = 64 - 8 * count as u32;
                if integer << unused_bits >> unused_bits == integer {
                    return packed.with_tag(tag, &integer.to_le_bytes()[..count]);
                }
            }
        }
        if f64::from(score as f32) == score {
            packed.with_tag(TAG_F32, &(score as f32).to_le_bytes())
        } else {
            packed.with_tag(TAG_F64, &score.to_le_bytes())
        }
    }

    fn with_tag(mut self, tag: u8, bytes: &[u8]) -> Self {
        self.bytes[0] = tag;
        self.bytes[1..=bytes.len()].copy_from_slice(bytes);
        self.count = 1 + bytes.len() as u8;
        self
    }

    /// Returns the encoded bytes.
    #[inline]
    pub fn as_bytes(&self) -> &[u8] {
        &self.bytes[..usize::from(self.count)]
    }
}

/// Decodes the score at the start of `bytes`. Returns the score and its encoded size.
#[inline]
fn read_score(bytes: &[u8]) -> (f64, usize) {
    fn payload_bytes<const N: usize>(bytes: &[u8]) -> [u8; N] {
        bytes[1..=N].try_into().expect("the slice has length N")
    }
    match bytes[0] {
        small @ ..INLINE_SCORE_LIMIT => (f64::from(small), 1),
        TAG_I16 => (f64::from(i16::from_le_bytes(payload_bytes(bytes))), 3),
        TAG_I32 => (f64::from(i32::from_le_bytes(payload_bytes(bytes))), 5),
        TAG_I48 => {
            let [a, b, c, d, e, f] = payload_bytes(bytes);
            ((i64::from_le_bytes([0, 0, a, b, c, d, e, f]) >> 16) as f64, 7)
        }
        TAG_F32 => (f64::from(f32::from_le_bytes(payload_bytes(bytes))), 5),
        _ => (f64::from_le_bytes(payload_bytes(bytes)), 9),
    }
}

/// A member and its byte range in a packed sorted set.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct PackedMember<'a> {
    pub scored: ScoredMember<'a>,
    /// Offset of the member's score.
    pub start: usize,
    /// Offset of the next member's score.
    pub end: usize,
}

/// Iterator over the members of a packed sorted set.
#[derive(Clone, Debug)]
pub struct PackedMembers<'a> {
    bytes: &'a [u8],
    at: usize,
}

/// Iterates over the members of a packed sorted set in order.
#[inline]
pub fn members(bytes: &[u8]) -> PackedMembers<'_> {
    PackedMembers { bytes, at: 0 }
}

impl<'a> Iterator for PackedMembers<'a> {
    type Item = PackedMember<'a>;

    #[inline]
    fn next(&mut self) -> Option<PackedMember<'a>> {
        let start = self.at;
        let rest = &self.bytes[start..];
        if rest.is_empty() {
            return None;
        }
        let (score, score_bytes) = read_score(rest);
        let (length, prefix_bytes) = read_length(&rest[score_bytes..]);
        let member_start = score_bytes + prefix_bytes;
        let member = &rest[member_start..member_start + length];
        self.at = start + member_start + length;
        Some(PackedMember { scored: ScoredMember { score, member }, start, end: self.at })
    }
}

/// Finds `member` by linear search.
pub fn find<'a>(bytes: &'a [u8], member: &[u8]) -> Option<PackedMember<'a>> {
    members(bytes).find(|found| found.scored.member == member)
}

/// Counts the members.
pub fn count(bytes: &[u8]) -> usize {
    members(bytes).count()
}

/// Returns the number of members before `boundary`, and the boundary's byte offset in `bytes`.
pub fn locate(bytes: &[u8], boundary: &Boundary<'_>) -> (usize, usize) {
    let mut rank = 0;
    let mut at = 0;
    for found in members(bytes).take_while(|found| boundary.is_after(found.scored)) {
        rank += 1;
        at = found.end;
    }
    (rank, at)
}

/// Appends a member, which must sort after all existing members.
pub fn push(out: &mut Vec<u8>, new: ScoredMember<'_>) {
    out.extend_from_slice(PackedScore::new(new.score).as_bytes());
    out.extend_from_slice(LengthPrefix::new(new.member.len()).as_bytes());
    out.extend_from_slice(new.member);
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn scores_use_the_smallest_encoding() {
        for (score, bytes) in [
            (0.0, 1),
            (239.0, 1),
            (240.0, 3),
            (-1.0, 3),
            (1e5, 5),
            (1_700_000_000.0, 5),
            (1_700_000_000_000.0, 7),
            (1e15, 9),
            (0.5, 5),
            (0.1, 9),
            (-0.0, 5),
            (f64::INFINITY, 5),
            (f64::NEG_INFINITY, 5),
            (1e300, 9),
        ] {
            let packed = PackedScore::new(score);
            assert_eq!(packed.as_bytes().len(), bytes, "{score}");
            let (read, read_bytes) = read_score(packed.as_bytes());
            assert_eq!((read.to_bits(), read_bytes), (score.to_bits(), bytes), "{score}");
        }
    }

    proptest! {
        #[test]
        fn members_round_trip(
            list in prop::collection::vec((any::<f64>(), prop::collection::vec(any::<u8>(), 0..300)), 0..10),
        ) {
            let mut bytes = Vec::new();
            for (score, member) in &list {
                push(&mut bytes, ScoredMember { score: *score, member });
            }
            let read: Vec<_> =
                members(&bytes).map(|found| (found.scored.score.to_bits(), found.scored.member.to_vec())).collect();
            let written: Vec<_> = list.iter().map(|(score, member)| (score.to_bits(), member.clone())).collect();
            prop_assert_eq!(read, written);
            prop_assert_eq!(count(&bytes), list.len());
        }
    }
}
