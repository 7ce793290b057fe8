//! Defragmentation of large collections: moves their blocks out of slabs that are being drained.

use pycluster_memory::SlabAllocator;

use super::Object;
use super::stream::StreamId;

impl Object {
    /// Moves a batch of blocks out of slabs that are being drained, starting at the cursor `cursor` (0 for
    /// the first call). Returns the next cursor, or `None` when done.
    ///
    /// The contents and order of the collection do not change. Streams and extension values use a separate
    /// slab allocator.
    pub(crate) fn relocate(&mut self, slabs: &mut SlabAllocator, cursor: u128) -> Option<u128> {
        let next = match self {
            Self::Stream(stream) => {
                let next = stream.log.relocate(StreamId::new((cursor >> 64) as u64, cursor as u64));
                return next.map(|id| u128::from(id.ms) << 64 | u128::from(id.seq));
            }
            Self::List(list) => list.relocate(slabs, cursor as usize).map(|next| next as u64),
            Self::Hash(hash) => hash.relocate(slabs, cursor as u64),
            Self::Set(set) => set.relocate(slabs, cursor as u64),
            Self::SortedSet(set) => set.relocate(slabs, cursor as u64),
            Self::Extension(value) => value.relocate_step(cursor as u64),
        };
        next.map(u128::from)
    }
}
