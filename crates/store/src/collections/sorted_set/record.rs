//! The record layout of a large sorted set: score and member in one block.

use std::cmp::Ordering;
use std::ptr::NonNull;

use crate::collections::Record;
use crate::collections::length::{length_prefix_size, read_length_at, write_length};
use crate::keyspace::Cell;

const SCORE_BYTES: usize = size_of::<f64>();

/// A member with its score.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct ScoredMember<'a> {
    pub score: f64,
    pub member: &'a [u8],
}

impl ScoredMember<'_> {
    /// Returns true if `self` sorts before `other`: by score, then by member.
    #[inline]
    pub(crate) fn is_before(self, other: ScoredMember<'_>) -> bool {
        self.score < other.score || (self.score == other.score && self.member < other.member)
    }

    /// Compares by score, then by member. Scores are never NaN.
    pub fn compare(self, other: ScoredMember<'_>) -> Ordering {
        let by_score = self.score.partial_cmp(&other.score).unwrap_or(Ordering::Equal);
        by_score.then_with(|| self.member.cmp(other.member))
    }
}

/// The [`Record`] format for sorted sets: the score, the member's compact length, and the member.
pub(crate) struct ScoredRecord;

// SAFETY: `write` stores the score, the length prefix and the member in exactly `size` bytes, and `read`
// decodes the same layout.
unsafe impl Record for ScoredRecord {
    type View<'a> = ScoredMember<'a>;

    #[inline]
    unsafe fn read<'a>(cell: Cell) -> ScoredMember<'a> {
        // SAFETY: the caller guarantees that `cell` points to a live sorted set record that is not modified
        // during `'a`, which is what `read_at` requires.
        unsafe { read_at(cell.pointer()) }
    }

    #[inline]
    fn read_key<'r>(view: &'r ScoredMember<'_>) -> &'r [u8] {
        view.member
    }

    #[inline]
    fn size(view: ScoredMember<'_>) -> usize {
        SCORE_BYTES + length_prefix_size(view.member.len()) + view.member.len()
    }

    #[inline]
    unsafe fn write(view: ScoredMember<'_>, block: NonNull<u8>) {
        // SAFETY: the caller provides `size(view)` bytes that do not overlap the member. The block is 8-byte
        // aligned, as the leading `f64` requires.
        unsafe {
            block.cast::<f64>().write(view.score);
            let member_ptr = write_length(block.add(SCORE_BYTES), view.member.len());
            member_ptr.copy_from_nonoverlapping(NonNull::from(view.member).cast(), view.member.len());
        }
    }
}

/// Decodes the record at `pointer`.
///
/// # Safety
/// `pointer` must point to a live record that is not modified during `'a`.
#[inline]
pub(super) unsafe fn read_at<'a>(pointer: NonNull<u8>) -> ScoredMember<'a> {
    // SAFETY: the caller guarantees a live record, which consists of an aligned `f64`, a length prefix and
    // that many member bytes.
    unsafe {
        let score = pointer.cast::<f64>().read();
        let start = pointer.add(SCORE_BYTES);
        let (length, prefix_bytes) = read_length_at(start);
        let member = std::slice::from_raw_parts(start.add(prefix_bytes).as_ptr(), length);
        ScoredMember { score, member }
    }
}

/// Overwrites the score of the record at `pointer`.
///
/// # Safety
/// `pointer` must point to a live record with no references to it.
#[inline]
pub(crate) unsafe fn write_score(pointer: NonNull<u8>, score: f64) {
    // SAFETY: a record starts with an 8-byte-aligned `f64`, and the caller guarantees exclusive access.
    unsafe { pointer.cast::<f64>().write(score) };
}
