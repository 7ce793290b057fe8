//! Forward and backward iteration over stream entries.

use std::collections::btree_map::Range;

use super::StreamId;
use super::block::{Block, BlockHeader, RawEntry};
use super::fields::Fields;
use super::log::Log;
use crate::collections::listpack;

/// A stream entry.
#[derive(Clone, Debug)]
pub struct Entry<'a> {
    pub id: StreamId,
    pub fields: Fields<'a>,
}

/// Iterator over the live entries in a range of IDs.
#[derive(Clone, Debug)]
pub struct Entries<'a> {
    /// The blocks that have not been visited yet.
    blocks: Range<'a, StreamId, Block>,
    start: StreamId,
    end: StreamId,
    backward: bool,
    /// The current block's master ID, bytes and header. `at` is the offset where the next entry starts, or
    /// where it ends when iterating backward.
    block: Option<(StreamId, &'a [u8], BlockHeader)>,
    at: usize,
    /// Offset of the current block's first entry, where backward iteration stops.
    first: usize,
}

impl<'a> Entries<'a> {
    #[inline]
    pub(super) fn forward(log: &'a Log, start: StreamId, end: StreamId) -> Self {
        Self::new(log, start, end, false)
    }

    #[inline]
    pub(super) fn backward(log: &'a Log, start: StreamId, end: StreamId) -> Self {
        Self::new(log, start, end, true)
    }

    #[inline]
    fn new(log: &'a Log, start: StreamId, end: StreamId, backward: bool) -> Self {
        // `BTreeMap::range` panics if the start is greater than the end, so substitute a valid range.
        let (from, to) = if start <= end { (start, end) } else { (StreamId::MAX, StreamId::MAX) };
        // `start` can only be in the last block whose master ID is not greater than `start`.
        let from = log.blocks.range(..=from).next_back().map_or(from, |(master_id, _)| *master_id);
        let blocks = log.blocks.range(from..=to);
        Self { blocks, start, end, backward, block: None, at: 0, first: 0 }
    }

    /// Returns the next live entry in the range, with its block's bytes and header.
    #[inline]
    fn next_raw(&mut self) -> Option<(RawEntry, &'a [u8], BlockHeader)> {
        loop {
            let (master_id, pack, head) = match self.block {
                Some(block) => block,
                None => self.next_block()?,
            };
            let Some(entry) = self.step(master_id, pack, head) else {
                self.block = None;
                continue;
            };
            let (below_start, past_end) = (entry.id < self.start, entry.id > self.end);
            if if self.backward { below_start } else { past_end } {
                self.finish();
                return None;
            }
            if !(below_start || past_end || entry.is_deleted()) {
                return Some((entry, pack, head));
            }
        }
    }

    fn next_block(&mut self) -> Option<(StreamId, &'a [u8], BlockHeader)> {
        let (master_id, block) = if self.backward { self.blocks.next_back() } else { self.blocks.next() }?;
        let (pack, head) = (block.bytes(), block.header());
        self.first = head.first_entry_offset(pack);
        self.at = if self.backward { listpack::end_offset(pack) } else { self.first };
        self.block = Some((*master_id, pack, head));
        self.block
    }

    /// Advances by one entry in the block, including tombstones. Returns `None` at the end of the block.
    #[inline]
    fn step(&mut self, master_id: StreamId, pack: &'a [u8], head: BlockHeader) -> Option<RawEntry> {
        if !self.backward {
            let entry = RawEntry::read(pack, master_id, head, self.at)?;
            self.at = entry.end;
            return Some(entry);
        }
        if self.at == self.first {
            return None;
        }
        self.at = RawEntry::start_before(pack, self.at);
        RawEntry::read(pack, master_id, head, self.at)
    }

    /// Exhausts the iterator.
    fn finish(&mut self) {
        self.block = None;
        self.blocks = Range::default();
    }

    /// Advances to the next entry and returns its offset in its block.
    pub(super) fn next_offset(&mut self) -> Option<usize> {
        self.next_raw().map(|(entry, ..)| entry.start)
    }
}

impl<'a> Iterator for Entries<'a> {
    type Item = Entry<'a>;

    #[inline]
    fn next(&mut self) -> Option<Entry<'a>> {
        let (entry, pack, head) = self.next_raw()?;
        Some(Entry { id: entry.id, fields: entry.fields(pack, head) })
    }
}
