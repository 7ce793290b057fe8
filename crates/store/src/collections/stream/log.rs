//! The log of a stream's entries.

use std::collections::BTreeMap;
use std::ops::RangeBounds;

use super::block::Block;
use super::entries::Entries;
use super::{StreamId, radix};

/// Hard limit on the block size. It applies even if no limit is configured.
const BLOCK_BYTES_MAX: usize = 1 << 30;

/// Estimated B-tree memory per block, excluding the listpack. Most B-tree nodes are just over half full.
const INDEX_BYTES_PER_BLOCK: usize = (size_of::<StreamId>() + size_of::<Block>()) * 5 / 3;

/// Number of blocks that one defragmentation step examines.
const BLOCKS_PER_STEP: usize = 64;

/// The limits at which a new block is started.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BlockLimits {
    /// Limit on the size of a block plus the new entry's strings. 0 means unlimited.
    pub bytes: usize,
    /// Maximum number of entries, including tombstones. 0 means unlimited.
    pub entries: u64,
}

/// The reason why an entry cannot be appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AppendError {
    /// The ID is not greater than the stream's last ID.
    IdTooSmall,
    /// The entry's fields and values exceed the maximum block size.
    TooLarge,
}

/// A stream's entries in ID order, stored in blocks.
#[derive(Debug, Default)]
pub struct Log {
    /// Keyed by master ID: the ID of the first entry that was added to the block.
    pub(super) blocks: BTreeMap<StreamId, Block>,
    pub(super) len: u64,
    pub(super) first_id: StreamId,
    /// The highest ID that was ever assigned or set.
    pub last_id: StreamId,
    /// The highest ID that was deleted individually, as opposed to trimmed.
    pub max_deleted_id: StreamId,
    /// Number of entries ever added.
    pub entries_added: u64,
    /// Bytes allocated for blocks.
    pub(super) block_bytes: usize,
}

impl Log {
    /// Returns the number of live entries.
    #[inline]
    pub fn len(&self) -> u64 {
        self.len
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Returns the ID of the first entry, or 0-0 if the log is empty.
    pub fn first_id(&self) -> StreamId {
        self.first_id
    }

    pub fn block_count(&self) -> usize {
        self.blocks.len()
    }

    /// Iterates in order over the master IDs and listpacks of the blocks in `range`.
    pub fn blocks(&self, range: impl RangeBounds<StreamId>) -> impl Iterator<Item = (StreamId, &[u8])> {
        self.blocks.range(range).map(|(id, block)| (*id, block.bytes()))
    }

    /// Returns the number of nodes that Redis's radix tree would have for these blocks, for XINFO STREAM.
    /// Visits every block ID.
    pub fn radix_node_count(&self) -> usize {
        radix::node_count(self.blocks.keys().map(|id| id.to_bytes()))
    }

    /// Returns the memory usage of the entries and their index in bytes.
    pub fn memory_bytes(&self) -> usize {
        self.block_bytes + self.blocks.len() * INDEX_BYTES_PER_BLOCK
    }

    /// Moves a batch of blocks out of slabs that are being drained, starting with the first block whose
    /// master ID is at least `from`. Returns the master ID of the next block, if any.
    pub(crate) fn relocate(&mut self, from: StreamId) -> Option<StreamId> {
        let mut blocks = self.blocks.range_mut(from..);
        blocks.by_ref().take(BLOCKS_PER_STEP).for_each(|(_, block)| block.relocate());
        blocks.next().map(|(id, _)| *id)
    }

    /// Appends an entry. `fields` alternates field names and values.
    ///
    /// # Errors
    /// See [`AppendError`]. The log is unchanged on error.
    #[inline]
    pub fn append<'w>(
        &mut self,
        id: StreamId,
        fields: impl ExactSizeIterator<Item = &'w [u8]> + Clone,
        limits: BlockLimits,
    ) -> Result<(), AppendError> {
        if id <= self.last_id {
            return Err(AppendError::IdTooSmall);
        }
        let bytes: usize = fields.clone().map(<[u8]>::len).sum();
        if bytes > BLOCK_BYTES_MAX {
            return Err(AppendError::TooLarge);
        }
        match self.blocks.last_entry() {
            Some(mut last) if fits_in_block(last.get(), bytes, limits) => {
                let master_id = *last.key();
                let block = last.get_mut();
                let before = block.allocated_bytes();
                block.append(master_id, id, fields);
                self.block_bytes = self.block_bytes + block.allocated_bytes() - before;
            }
            last => {
                if let Some(mut last) = last {
                    self.block_bytes -= last.get().allocated_bytes();
                    last.get_mut().seal();
                    self.block_bytes += last.get().allocated_bytes();
                }
                let mut block = Block::new(fields.clone().step_by(2));
                block.append(id, id, fields);
                self.block_bytes += block.allocated_bytes();
                self.blocks.insert(id, block);
            }
        }
        if self.len == 0 {
            self.first_id = id;
        }
        self.len += 1;
        self.entries_added += 1;
        self.last_id = id;
        Ok(())
    }

    /// Appends an already encoded block with the master ID `master_id`, `live` live entries and
    /// `deleted_count` tombstones. The caller must set `last_id`, `max_deleted_id` and `entries_added`.
    ///
    /// The caller must have validated the listpack. A corrupt listpack makes later commands panic.
    pub(crate) fn append_block(
        &mut self,
        master_id: StreamId,
        listpack: &[u8],
        live: u64,
        deleted_count: u64,
    ) {
        let block = Block::from_listpack(listpack, live, deleted_count);
        self.block_bytes += block.allocated_bytes();
        self.blocks.insert(master_id, block);
        self.len += live;
        if self.len == live {
            self.refresh_first_id();
        }
    }

    /// Iterates over the entries in `start..=end` in ascending order.
    #[inline]
    pub fn range(&self, start: StreamId, end: StreamId) -> Entries<'_> {
        Entries::forward(self, start, end)
    }

    /// Iterates over the entries in `start..=end` in descending order.
    #[inline]
    pub fn range_backward(&self, start: StreamId, end: StreamId) -> Entries<'_> {
        Entries::backward(self, start, end)
    }

    /// Returns true if a live entry has this ID.
    pub fn contains(&self, id: StreamId) -> bool {
        self.range(id, id).next().is_some()
    }

    /// Deletes an entry. Returns false if no entry has this ID.
    pub fn delete(&mut self, id: StreamId) -> bool {
        let Some(at) = self.range(id, id).next_offset() else { return false };
        let (master_id, block) =
            self.blocks.range_mut(..=id).next_back().expect("the entry was just found in this block");
        if block.live() > 1 {
            let before = block.allocated_bytes();
            block.delete(at);
            self.block_bytes = self.block_bytes + block.allocated_bytes() - before;
        } else {
            let master_id = *master_id;
            self.remove_block(master_id);
        }
        self.len -= 1;
        self.max_deleted_id = self.max_deleted_id.max(id);
        if id == self.first_id {
            self.refresh_first_id();
        }
        true
    }

    /// Returns true if entries in `start..=end` may have been deleted individually.
    pub(crate) fn may_have_gaps(&self, start: StreamId, end: StreamId) -> bool {
        self.len > 0 && self.max_deleted_id != StreamId::MIN && (start..=end).contains(&self.max_deleted_id)
    }

    pub(super) fn remove_block(&mut self, master_id: StreamId) {
        if let Some(block) = self.blocks.remove(&master_id) {
            self.block_bytes -= block.allocated_bytes();
        }
    }

    pub(super) fn refresh_first_id(&mut self) {
        self.first_id =
            self.range(StreamId::MIN, StreamId::MAX).next().map_or(StreamId::MIN, |entry| entry.id);
    }
}

impl Clone for Log {
    fn clone(&self) -> Self {
        let blocks = self.blocks.clone();
        // Recompute the total, because cloned blocks have no spare capacity.
        let block_bytes = blocks.values().map(Block::allocated_bytes).sum();
        Self { blocks, block_bytes, ..*self }
    }
}

/// Returns true if an entry with `bytes` bytes of fields and values fits in `block`.
#[inline]
fn fits_in_block(block: &Block, bytes: usize, limits: BlockLimits) -> bool {
    let bytes_max = match limits.bytes {
        0 => BLOCK_BYTES_MAX,
        limit => limit.min(BLOCK_BYTES_MAX),
    };
    block.bytes().len() + bytes < bytes_max && (limits.entries == 0 || block.total_entries() < limits.entries)
}

#[cfg(test)]
mod tests {
    use pycluster_testing::resident_kb;

    use super::*;

    const LIMITS: BlockLimits = BlockLimits { bytes: 4_096, entries: 100 };

    #[test]
    fn freed_blocks_are_returned_to_the_os_despite_heap_fragmentation() {
        let value = vec![b'x'; 3_000];
        let mut log = Log::default();
        for ms in 1..=30_000 {
            log.append(StreamId::new(ms, 0), [b"name", &value[..]].into_iter(), LIMITS).unwrap();
        }
        let later_allocation = value.clone();
        let full_kb = resident_kb();
        while !log.free_step(&mut 64) {}
        let released_kb = full_kb.saturating_sub(resident_kb());
        assert!(released_kb > 60_000, "{released_kb} kB");
        assert_eq!((log.block_bytes, later_allocation.len()), (0, 3_000));
    }

    #[test]
    fn sealed_and_loaded_blocks_can_still_be_modified() {
        let mut log = Log::default();
        let limits = BlockLimits { bytes: 0, entries: 300 };
        let append =
            |log: &mut Log, ms| log.append(StreamId::new(ms, 0), [&b"a"[..], b"b"].into_iter(), limits);
        (1..=400).for_each(|ms| append(&mut log, ms).unwrap());
        // From 128 on, the count of deleted entries needs a longer encoding.
        (1..=200).for_each(|ms| assert!(log.delete(StreamId::new(ms, 0))));
        let mut loaded = Log { last_id: log.last_id, ..Log::default() };
        for (master_id, block) in &log.blocks {
            loaded.append_block(
                *master_id,
                block.bytes(),
                block.live(),
                block.total_entries() - block.live(),
            );
        }
        append(&mut loaded, 401).unwrap();
        let ids: Vec<u64> = loaded.range(StreamId::MIN, StreamId::MAX).map(|entry| entry.id.ms).collect();
        assert_eq!((ids, loaded.block_count()), ((201..=401).collect(), 2));
        let allocated: usize = loaded.blocks.values().map(Block::allocated_bytes).sum();
        assert_eq!(loaded.block_bytes, allocated);
    }
}
