//! Stream trimming: removal of the oldest entries.

use std::collections::BTreeMap;

use super::StreamId;
use super::log::Log;

/// Up to this many trimmed blocks are freed immediately. If there are more, the blocks are detached and freed
/// incrementally.
const INLINE_FREE_BLOCKS_MAX: usize = 32;

/// The trim threshold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TrimThreshold {
    /// `MAXLEN`: keep the newest N entries.
    MaxLen(u64),
    /// `MINID`: remove the entries with a lower ID.
    MinId(StreamId),
}

/// The parameters of a trim.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TrimRequest {
    pub bound: TrimThreshold,
    /// `~`: remove only entire blocks, so more entries than requested may remain.
    pub approximate: bool,
    /// `LIMIT`: stop before a block that would take the number of removed entries above this value.
    pub limit: Option<u64>,
}

/// The result of trimming a log.
#[derive(Debug, Default)]
pub struct TrimResult {
    /// Number of entries removed.
    pub removed: u64,
    /// The detached blocks that the caller must free, if there were too many to free immediately.
    pub detached_blocks: Option<Log>,
}

/// The leading blocks that a trim removes entirely.
#[derive(Clone, Copy, Debug, Default)]
struct BlockPrefix {
    blocks: usize,
    /// The total entry count and allocated size of these blocks.
    len: u64,
    bytes: usize,
    /// The master ID of the first remaining block.
    next: Option<StreamId>,
}

impl Log {
    /// Trims the oldest entries.
    ///
    /// Visits the index entry of each removed block, and scans the entries of one block. If `MAXLEN` without
    /// a limit keeps less than half of the log, the trim visits the remaining blocks instead.
    pub fn trim(&mut self, trim: &TrimRequest) -> TrimResult {
        let cut = match *trim {
            TrimRequest { bound: TrimThreshold::MaxLen(length), limit: None, .. }
                if length < self.len / 2 =>
            {
                self.removable_from_back(length)
            }
            _ => self.removable_from_front(trim),
        };
        let detached_blocks = self.remove_first_blocks(cut);
        let mut removed = cut.len;
        if !trim.approximate && !self.satisfies_max_len(trim.bound) {
            removed += self.trim_first_block(trim.bound);
        }
        if removed > 0 {
            self.refresh_first_id();
        }
        TrimResult { removed, detached_blocks }
    }

    /// Returns the first ID that an exact trim retains, or `None` if it retains nothing. A block that would
    /// exceed the limit is retained entirely.
    pub(super) fn first_retained(&self, trim: &TrimRequest) -> Option<StreamId> {
        let cut = self.removable_from_front(trim);
        let master_id = cut.next?;
        let exceeds_limit = trim.limit.is_some_and(|limit| cut.len + self.blocks[&master_id].live() > limit);
        match trim.bound {
            _ if exceeds_limit => Some(master_id),
            TrimThreshold::MinId(id) => Some(id.max(master_id)),
            TrimThreshold::MaxLen(length) => {
                let removed = (self.len - cut.len).saturating_sub(length) as usize;
                self.range(master_id, StreamId::MAX).nth(removed).map(|entry| entry.id)
            }
        }
    }

    fn satisfies_max_len(&self, bound: TrimThreshold) -> bool {
        matches!(bound, TrimThreshold::MaxLen(length) if self.len <= length)
    }

    /// Finds the blocks to remove entirely, scanning from the front.
    fn removable_from_front(&self, trim: &TrimRequest) -> BlockPrefix {
        let mut cut = BlockPrefix::default();
        let mut rest = self.blocks.iter().peekable();
        while let Some((master_id, block)) = rest.next() {
            let len = self.len - cut.len;
            let within_limit = trim.limit.is_none_or(|limit| cut.len + block.live() <= limit);
            let is_removable = match trim.bound {
                TrimThreshold::MaxLen(length) => len > length && len - block.live() >= length,
                // Check the next block's master ID first, which avoids decoding this block.
                TrimThreshold::MinId(id) => match rest.peek() {
                    Some((next_id, _)) if **next_id <= id => true,
                    _ => *master_id < id && block.last_id(*master_id) < id,
                },
            };
            if !(within_limit && is_removable) {
                cut.next = Some(*master_id);
                return cut;
            }
            cut.blocks += 1;
            cut.len += block.live();
            cut.bytes += block.allocated_bytes();
        }
        cut
    }

    /// Like `removable_from_front`, but scans the retained blocks from the back. Only valid for `MAXLEN`
    /// without a limit.
    fn removable_from_back(&self, length: u64) -> BlockPrefix {
        let all_blocks =
            BlockPrefix { blocks: self.blocks.len(), len: self.len, bytes: self.block_bytes, next: None };
        let (mut retained, mut cut) = (0, all_blocks);
        for (master_id, block) in self.blocks.iter().rev() {
            if retained >= length && retained + block.live() > length {
                break;
            }
            retained += block.live();
            cut.blocks -= 1;
            cut.len -= block.live();
            cut.bytes -= block.allocated_bytes();
            cut.next = Some(*master_id);
        }
        cut
    }

    /// Removes the leading blocks. Returns them if there are too many to free immediately.
    fn remove_first_blocks(&mut self, cut: BlockPrefix) -> Option<Log> {
        let BlockPrefix { blocks, len, bytes, next } = cut;
        self.len -= len;
        self.block_bytes -= bytes;
        if blocks <= INLINE_FREE_BLOCKS_MAX {
            for _ in 0..blocks {
                self.blocks.pop_first();
            }
            return None;
        }
        let retained = next.map_or_else(BTreeMap::new, |next| self.blocks.split_off(&next));
        let blocks = std::mem::replace(&mut self.blocks, retained);
        Some(Log { blocks, len, block_bytes: bytes, ..Log::default() })
    }

    /// Deletes entries from the first block, which is only partly trimmed. Returns the number deleted.
    fn trim_first_block(&mut self, bound: TrimThreshold) -> u64 {
        let len = self.len;
        let Some(mut first) = self.blocks.first_entry() else { return 0 };
        let master_id = *first.key();
        let block = first.get_mut();
        let before = block.allocated_bytes();
        let removed = block.delete_from_front(master_id, |id, deleted| match bound {
            TrimThreshold::MaxLen(length) => len - deleted <= length,
            TrimThreshold::MinId(bound) => id >= bound,
        });
        self.block_bytes = self.block_bytes + block.allocated_bytes() - before;
        self.len -= removed;
        removed
    }

    /// Frees entire blocks until about `budget` entries are freed. Returns true when no block is left. After
    /// the first call, the log must not be used for anything else.
    pub(super) fn free_step(&mut self, budget: &mut usize) -> bool {
        while *budget > 0 {
            let Some((_, block)) = self.blocks.pop_first() else { return true };
            self.block_bytes -= block.allocated_bytes();
            self.len -= block.live();
            *budget = budget.saturating_sub(block.total_entries() as usize);
        }
        self.blocks.is_empty()
    }
}
