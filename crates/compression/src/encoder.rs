//! Finds the matches of a value in its dictionary and in itself, and writes them as a standard LZ4 block.
//!
//! The LZ4 library's own levels do not suit a dictionary of similar values. Its fast level indexes one position in
//! sixteen and takes the first match, so JSON records become about 30 % larger than here. Its high-compression level 3
//! is about 4 % smaller, but takes more than twice as long.
//!
//! This encoder indexes every position of the dictionary by several prefix lengths. It extends each match backwards,
//! also over earlier matches, and drops those that it covers.

use crate::block::{BlockWriter, LAST_LITERAL_BYTES, LAST_MATCH_DISTANCE, Match, SEQUENCE_BYTES};
use crate::window::{VALUE_START, Window, zeroed};

/// The dictionary is indexed by prefixes of 4, 8 and 16 bytes. A longer prefix tends to find a longer match.
const PREFIX_COUNT: usize = 3;
const INDEX_BITS: u32 = 15;
const RECENT_BITS: u32 = 12;
/// The search accelerates by one byte per `1 << SKIP_SHIFT` bytes without a match.
const SKIP_SHIFT: u32 = 5;
/// A shorter match is taken only if the next position has no longer one.
const GOOD_MATCH_BYTES: usize = 8;
const PENDING_MAX: usize = 256;

/// The low 16 bits of a position in the window. It is only a hint, so every match is verified.
type Hint = u16;

/// For each prefix length, the last position of each hash in a dictionary.
pub(crate) struct Index([Box<[Hint; 1 << INDEX_BITS]>; PREFIX_COUNT]);

impl Index {
    pub(crate) const MEMORY_BYTES: usize = PREFIX_COUNT * (size_of::<Hint>() << INDEX_BITS);

    /// Indexes the last `content_bytes` of the window's dictionary.
    pub(crate) fn new(window: &Window, content_bytes: usize) -> Self {
        let mut tables = [(); PREFIX_COUNT].map(|()| zeroed());
        for position in VALUE_START - content_bytes..VALUE_START {
            for (table, hash) in tables.iter_mut().zip(hashes(window, position)) {
                table[hash] = position as Hint;
            }
        }
        Self(tables)
    }
}

/// Returns the hash of each prefix at a position, shortest first.
#[inline]
fn hashes(window: &Window, position: usize) -> [usize; PREFIX_COUNT] {
    const MULTIPLIER: u64 = 0x9e37_79b9_7f4a_7c15;
    let (first, second) = (window.word(position), window.word(position + 8));
    [u64::from(first as u32), first, first.wrapping_mul(MULTIPLIER).wrapping_add(second)]
        .map(|prefix| (prefix.wrapping_mul(MULTIPLIER) >> (u64::BITS - INDEX_BITS)) as usize)
}

/// The working memory for compression.
pub(crate) struct Encoder {
    /// The last position of each hash of the shortest prefix in the value.
    recent: Box<[Hint; 1 << RECENT_BITS]>,
    /// The matches that a later one can still replace.
    pending: Vec<Match>,
}

impl Encoder {
    pub(crate) const MEMORY_BYTES: usize =
        (size_of::<Hint>() << RECENT_BITS) + PENDING_MAX * size_of::<Match>();

    pub(crate) fn new() -> Self {
        Self { recent: zeroed(), pending: Vec::with_capacity(PENDING_MAX) }
    }

    /// Compresses `value` into one block and returns its length, or `None` if it does not fit into `target`.
    pub(crate) fn compress(
        &mut self,
        window: &mut Window,
        index: &Index,
        value: &[u8],
        target: &mut [u8],
    ) -> Option<usize> {
        window.value_mut()[..value.len()].copy_from_slice(value);
        let (mut block, value_end) = (BlockWriter::new(value, target), VALUE_START + value.len());
        let (mut position, mut matched_end) = (VALUE_START, VALUE_START);
        self.pending.clear();
        while position + LAST_MATCH_DISTANCE < value_end {
            let end_max = value_end - LAST_LITERAL_BYTES;
            let Some((mut offset, mut length)) = self.longest_match(window, index, position, end_max) else {
                position += 1 + ((position - matched_end) >> SKIP_SHIFT);
                continue;
            };
            if length < GOOD_MATCH_BYTES
                && let Some(next) = self.longest_match(window, index, position + 1, end_max)
                && next.1 > length
            {
                (position, (offset, length)) = (position + 1, next);
            }
            let start = window.match_start(position, usize::from(offset)) - VALUE_START;
            position += length;
            matched_end = position;
            self.add(Match { start, end: position - VALUE_START, offset }, &mut block)?;
            self.remember(hashes(window, position - 2)[0], position - 2);
            self.remember(hashes(window, position - 1)[0], position - 1);
        }
        block.write_matches(&self.pending)?;
        block.finish()
    }

    /// Adds a match, and drops the earlier matches of which it leaves less than the size of a sequence.
    #[inline]
    fn add(&mut self, found: Match, block: &mut BlockWriter<'_>) -> Option<()> {
        while self.pending.pop_if(|last| found.start < last.start + SEQUENCE_BYTES).is_some() {}
        if self.pending.len() == PENDING_MAX {
            block.write_matches(&self.pending)?;
            self.pending.clear();
        }
        let start_min = self.pending.last().map_or(block.covered_bytes(), |last| last.end);
        self.pending.push(Match { start: found.start.max(start_min), ..found });
        Some(())
    }

    /// Returns the offset and the length of the longest match that starts at `position` and ends by `end_max`.
    #[inline]
    fn longest_match(
        &mut self,
        window: &Window,
        index: &Index,
        position: usize,
        end_max: usize,
    ) -> Option<(u16, usize)> {
        let hashes = hashes(window, position);
        // A hint at the position itself would be the invalid offset 0.
        let offset_of = |hint: Hint| (position as Hint).wrapping_sub(hint).max(1);
        let indexed = |table: usize| offset_of(index.0[table][hashes[table]]);
        let (recent, shortest) = (offset_of(self.remember(hashes[0], position)), indexed(0));
        let is_match =
            |offset: u16| window.word(position - usize::from(offset)) as u32 == window.word(position) as u32;
        if !(is_match(recent) | is_match(shortest)) {
            return None;
        }
        // The length decides the rank.
        let ranked = |offset: u16| {
            window.match_len(position, usize::from(offset), end_max) << u16::BITS | usize::from(offset)
        };
        let best = ranked(recent).max(ranked(shortest)).max(ranked(indexed(1))).max(ranked(indexed(2)));
        Some((best as u16, best >> u16::BITS))
    }

    /// Records a position of the value, and returns the previous one with the same hash.
    #[inline]
    fn remember(&mut self, hash: usize, position: usize) -> Hint {
        std::mem::replace(&mut self.recent[hash % (1 << RECENT_BITS)], position as Hint)
    }
}
