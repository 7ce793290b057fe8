//! Finds the matches of a value in its dictionary and in itself, and writes them as a standard LZ4 block.
//!
//! The LZ4 library's own levels do not suit a dictionary of similar values. Its fast level indexes one position in
//! sixteen and takes the first match, so JSON records become about 30 % larger than here. Its high-compression level 3
//! is about 4 % smaller, but takes more than twice as long.
//!
//! This encoder indexes every position of the dictionary by several prefix lengths. It extends each match backwards,
//! also over earlier matches, and drops those that it covers.

use crate::block::{BlockWriter, LAST_LITERAL_BYTES, LAST_MATCH_DISTANCE, Match, SEQUENCE_BYTES};
use crate::window::{VALUE_START, WORD_BYTES, Window, zeroed};

const INDEX_BITS: u32 = 16;
const RECENT_BITS: u32 = 12;
/// The search accelerates by one byte per `1 << SKIP_SHIFT` bytes without a match.
const SKIP_SHIFT: u32 = 5;
const PENDING_MAX: usize = 256;

/// The low 16 bits of a position in the window. It is only a hint, so every match is verified.
type Hint = u16;

/// The length by which a position is looked up. A longer prefix tends to find a longer match.
#[derive(Clone, Copy)]
enum Prefix {
    HalfWord,
    Word,
    TwoWords,
}

impl Prefix {
    const ALL: [Self; 3] = [Self::HalfWord, Self::Word, Self::TwoWords];

    #[inline(always)]
    fn hash(self, window: &Window, position: usize) -> usize {
        const MULTIPLIER: u64 = 0x9e37_79b9_7f4a_7c15;
        let first = window.word(position);
        let prefix = match self {
            Self::HalfWord => u64::from(first as u32),
            Self::Word => first,
            Self::TwoWords => first.wrapping_mul(MULTIPLIER).wrapping_add(window.word(position + WORD_BYTES)),
        };
        (prefix.wrapping_mul(MULTIPLIER) >> (u64::BITS - INDEX_BITS)) as usize
    }

    /// Whether the prefix at `position` also occurs `offset` bytes earlier.
    #[inline(always)]
    fn matches(self, window: &Window, position: usize, offset: u16) -> bool {
        let difference = |at: usize| window.word(at) ^ window.word(at - usize::from(offset));
        match self {
            Self::HalfWord => difference(position) as u32 == 0,
            Self::Word => difference(position) == 0,
            Self::TwoWords => difference(position) | difference(position + WORD_BYTES) == 0,
        }
    }
}

/// Returns the distance from a hint to `position`. It is never 0, which is not a valid offset.
#[inline(always)]
fn offset_of(hint: Hint, position: usize) -> u16 {
    (position as Hint).wrapping_sub(hint).max(1)
}

/// For each prefix length, the last position of each hash in a dictionary.
pub(crate) struct Index {
    tables: [Box<[Hint; 1 << INDEX_BITS]>; Prefix::ALL.len()],
    filled_count: usize,
}

impl Index {
    pub(crate) const MEMORY_BYTES: usize = Prefix::ALL.len() * (size_of::<Hint>() << INDEX_BITS);

    pub(crate) fn new() -> Self {
        Self { tables: Prefix::ALL.map(|_| zeroed()), filled_count: 0 }
    }

    /// Fills the next table from the last `content_bytes` of the window's dictionary. Returns false if none was left.
    pub(crate) fn fill_next_table(&mut self, window: &Window, content_bytes: usize) -> bool {
        let Some(&prefix) = Prefix::ALL.get(self.filled_count) else { return false };
        let table = &mut self.tables[prefix as usize];
        for position in VALUE_START - content_bytes..VALUE_START {
            table[prefix.hash(window, position)] = position as Hint;
        }
        self.filled_count += 1;
        true
    }

    /// Returns the offset at which the dictionary has the same prefix as `position`.
    #[inline(always)]
    fn find(&self, prefix: Prefix, window: &Window, position: usize) -> Option<u16> {
        let offset = offset_of(self.tables[prefix as usize][prefix.hash(window, position)], position);
        prefix.matches(window, position, offset).then_some(offset)
    }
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
            let Some((mut offset, mut length)) = self.best_match(window, index, position, end_max) else {
                position += 1 + ((position - matched_end) >> SKIP_SHIFT);
                continue;
            };
            // A short match is not worth hiding a longer one that starts at the next byte.
            if length < WORD_BYTES
                && let Some(next) = index.find(Prefix::Word, window, position + 1)
                && let next_length = window.match_len(position + 1, usize::from(next), end_max)
                && next_length > length
            {
                (position, offset, length) = (position + 1, next, next_length);
            }
            let start = window.match_start(position, usize::from(offset)) - VALUE_START;
            position += length;
            matched_end = position;
            self.add(Match { start, end: position - VALUE_START, offset }, &mut block)?;
            self.remember(window, position - 2);
            self.remember(window, position - 1);
        }
        block.write_matches(&self.pending)?;
        block.finish()
    }

    /// Adds a match, and drops the earlier matches of which it leaves less than the size of a sequence.
    #[inline(always)]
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

    /// Returns the offset and the length of the best match that starts at `position` and ends by `end_max`.
    #[inline(always)]
    fn best_match(
        &mut self,
        window: &Window,
        index: &Index,
        position: usize,
        end_max: usize,
    ) -> Option<(u16, usize)> {
        let recent = offset_of(self.remember(window, position), position);
        let recent = Prefix::HalfWord.matches(window, position, recent).then_some(recent);
        let short = index.find(Prefix::HalfWord, window, position);
        if recent.is_none() && short.is_none() {
            return None;
        }
        let indexed = match index.find(Prefix::Word, window, position) {
            Some(offset) => Some(index.find(Prefix::TwoWords, window, position).unwrap_or(offset)),
            None => short,
        };
        let length_of = |offset: Option<u16>| {
            offset.map_or(0, |offset| window.match_len(position, usize::from(offset), end_max))
        };
        let (recent_length, indexed_length) = (length_of(recent), length_of(indexed));
        if recent_length > indexed_length {
            Some((recent?, recent_length))
        } else {
            Some((indexed?, indexed_length))
        }
    }

    /// Records a position of the value, and returns the previous one with the same hash.
    #[inline(always)]
    fn remember(&mut self, window: &Window, position: usize) -> Hint {
        let hash = Prefix::HalfWord.hash(window, position) % (1 << RECENT_BITS);
        std::mem::replace(&mut self.recent[hash], position as Hint)
    }
}
