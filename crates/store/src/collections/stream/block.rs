//! Stream blocks: consecutive entries packed into one listpack, like a Redis stream node.
//!
//! The header (Redis's master entry) holds the number of live entries, the number of deleted entries, and the
//! field names of the block's first entry: their count, the names, and a terminating 0.
//!
//! Each entry holds its flags, its ID as two deltas from the block's master ID, and its fields. If the field
//! names match the header, only the values are stored; otherwise the number of pairs and the pairs are
//! stored. The entry ends with its element count, which allows backward traversal. A deleted entry stays in
//! the block as a tombstone.

use pycluster_memory::SlabBytes;

use super::StreamId;
use super::fields::{Elements, Fields};
use super::storage::BlockStorage;
use crate::collections::listpack::{self, FIRST_ELEMENT_OFFSET, Listpack};

const FLAG_DELETED: i64 = 1;
const FLAG_SAME_NAMES: i64 = 2;

/// The flags and the two parts of the ID.
const ENTRY_HEADER_ELEMENTS: usize = 3;

/// Estimated encoding overhead, excluding strings. Used to size the first allocation.
const ENTRY_OVERHEAD_BYTES: usize = 12;

/// A block of entries whose IDs are at least the block's master ID.
#[derive(Clone, Debug)]
pub(super) struct Block {
    pack: BlockStorage,
    live: u64,
    deleted_count: u64,
}

impl Block {
    /// Creates an empty block with `names` as the field names in its header.
    pub(super) fn new<'n>(names: impl ExactSizeIterator<Item = &'n [u8]> + Clone) -> Self {
        let bytes: usize = names.clone().map(<[u8]>::len).sum();
        let mut pack = Listpack::with_capacity(2 * bytes + (3 + names.len()) * ENTRY_OVERHEAD_BYTES);
        pack.append(|out| {
            out.push_int(0);
            out.push_int(0);
            out.push_int(names.len() as i64);
            names.for_each(|name| out.push_string(name));
            out.push_int(0);
        });
        Self { pack: BlockStorage::Open(pack), live: 0, deleted_count: 0 }
    }

    /// Creates a sealed block from a copy of an encoded listpack.
    pub(crate) fn from_listpack(listpack: &[u8], live: u64, deleted_count: u64) -> Self {
        Self { pack: BlockStorage::Sealed(SlabBytes::from_slice(listpack)), live, deleted_count }
    }

    /// Returns the number of live entries.
    pub(super) fn live(&self) -> u64 {
        self.live
    }

    /// Returns the number of entries, including tombstones.
    pub(crate) fn total_entries(&self) -> u64 {
        self.live + self.deleted_count
    }

    /// Returns the encoded listpack.
    pub(super) fn bytes(&self) -> &[u8] {
        self.pack.bytes()
    }

    /// Returns the allocated size of the listpack in bytes.
    pub(super) fn allocated_bytes(&self) -> usize {
        self.pack.allocated_bytes()
    }

    /// Moves the block if its slab is being drained.
    pub(crate) fn relocate(&mut self) {
        self.pack.relocate();
    }

    /// Releases spare capacity once no more entries are expected.
    pub(crate) fn seal(&mut self) {
        self.pack.seal();
    }

    /// Appends an entry. `fields` alternates field names and values, and `master_id` is the block's master
    /// ID.
    pub(super) fn append<'w>(
        &mut self,
        master_id: StreamId,
        id: StreamId,
        fields: impl ExactSizeIterator<Item = &'w [u8]> + Clone,
    ) {
        let pairs = fields.len() / 2;
        let same_names = self.has_same_field_names(fields.clone().step_by(2));
        self.pack.unseal().append(|out| {
            out.push_int(if same_names { FLAG_SAME_NAMES } else { 0 });
            out.push_int(id.ms.wrapping_sub(master_id.ms) as i64);
            out.push_int(id.seq.wrapping_sub(master_id.seq) as i64);
            if same_names {
                fields.skip(1).step_by(2).for_each(|value| out.push_string(value));
                out.push_int((ENTRY_HEADER_ELEMENTS + pairs) as i64);
            } else {
                out.push_int(pairs as i64);
                fields.for_each(|item| out.push_string(item));
                out.push_int((ENTRY_HEADER_ELEMENTS + 1 + 2 * pairs) as i64);
            }
        });
        self.live += 1;
        self.pack.set_int(FIRST_ELEMENT_OFFSET, self.live as i64);
    }

    /// Returns true if `names` equals the field names in the header.
    fn has_same_field_names<'n>(&self, mut names: impl ExactSizeIterator<Item = &'n [u8]>) -> bool {
        let mut header_name = self.header().names(self.bytes());
        header_name.len() == names.len()
            && header_name.all(|header_name| names.next().is_some_and(|name| header_name.matches(name)))
    }

    /// Parses the block header.
    pub(super) fn header(&self) -> BlockHeader {
        let pack = self.bytes();
        let deleted_count = listpack::next_offset(pack, FIRST_ELEMENT_OFFSET);
        let (count, names) = listpack::read_int(pack, listpack::next_offset(pack, deleted_count));
        BlockHeader { names, name_count: count as usize }
    }

    /// Marks the live entry at offset `at` as deleted.
    pub(super) fn delete(&mut self, at: usize) {
        let (flags, _) = listpack::read_int(self.bytes(), at);
        debug_assert!(flags & FLAG_DELETED == 0);
        // The encoded size of the flags does not change, so entry offsets stay valid.
        self.pack.set_int(at, flags | FLAG_DELETED);
        self.set_counts(self.live - 1, self.deleted_count + 1);
    }

    /// Deletes live entries from the front until `stop` returns true, and returns the number deleted. `stop`
    /// is called before every entry, including tombstones, with the entry's ID and the number deleted so far.
    pub(crate) fn delete_from_front(
        &mut self,
        master_id: StreamId,
        mut stop: impl FnMut(StreamId, u64) -> bool,
    ) -> u64 {
        let head = self.header();
        let mut at = head.first_entry_offset(self.bytes());
        let mut deleted = 0;
        while let Some(entry) = RawEntry::read(self.bytes(), master_id, head, at) {
            if stop(entry.id, deleted) {
                break;
            }
            at = entry.end;
            if !entry.is_deleted() {
                self.pack.set_int(entry.start, entry.flags | FLAG_DELETED);
                deleted += 1;
            }
        }
        self.set_counts(self.live - deleted, self.deleted_count + deleted);
        deleted
    }

    /// Returns the ID of the last entry, even if it is deleted.
    pub(super) fn last_id(&self, master_id: StreamId) -> StreamId {
        let at = RawEntry::start_before(self.bytes(), listpack::end_offset(self.bytes()));
        let entry = RawEntry::read(self.bytes(), master_id, self.header(), at);
        entry.expect("a block has at least one entry").id
    }

    fn set_counts(&mut self, live: u64, deleted_count: u64) {
        (self.live, self.deleted_count) = (live, deleted_count);
        self.pack.set_int(FIRST_ELEMENT_OFFSET, live as i64);
        let at = listpack::next_offset(self.bytes(), FIRST_ELEMENT_OFFSET);
        self.pack.set_int(at, deleted_count as i64);
    }
}

/// The offset and number of the field names in a block header.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct BlockHeader {
    names: usize,
    name_count: usize,
}

impl BlockHeader {
    fn names(self, pack: &[u8]) -> Elements<'_> {
        Elements { pack, at: self.names, remaining: self.name_count }
    }

    /// Returns the offset of the first entry.
    pub(crate) fn first_entry_offset(self, pack: &[u8]) -> usize {
        let mut names = self.names(pack);
        names.by_ref().for_each(drop);
        listpack::next_offset(pack, names.at)
    }
}

/// The ID, flags and offsets of an entry in a block.
#[derive(Clone, Copy, Debug)]
pub(super) struct RawEntry {
    pub id: StreamId,
    flags: i64,
    /// Offset of the entry, which starts with its flags.
    pub start: usize,
    /// Offset of the values or pairs, and the number of fields.
    body: usize,
    pairs: usize,
    /// Offset of the next entry.
    pub end: usize,
}

impl RawEntry {
    /// Parses the entry at offset `at`. Returns `None` at the end of the block.
    #[inline]
    pub(super) fn read(pack: &[u8], master_id: StreamId, head: BlockHeader, at: usize) -> Option<Self> {
        if listpack::is_end(pack, at) {
            return None;
        }
        let (flags, next) = listpack::read_int(pack, at);
        let (ms, next) = listpack::read_int(pack, next);
        let (seq, mut body) = listpack::read_int(pack, next);
        let id = StreamId::new(master_id.ms.wrapping_add(ms as u64), master_id.seq.wrapping_add(seq as u64));
        let (mut pairs, mut elements) = (head.name_count, head.name_count);
        if flags & FLAG_SAME_NAMES == 0 {
            let (count, next) = listpack::read_int(pack, body);
            (pairs, elements, body) = (count as usize, 2 * count as usize, next);
        }
        let mut end = body;
        // Skip one extra element: the trailing element count.
        for _ in 0..=elements {
            end = listpack::next_offset(pack, end);
        }
        Some(Self { id, flags, start: at, body, pairs, end })
    }

    /// Returns the offset of the entry that ends at `end`.
    pub(crate) fn start_before(pack: &[u8], end: usize) -> usize {
        let mut at = listpack::previous_offset(pack, end);
        let (elements, _) = listpack::read_int(pack, at);
        for _ in 0..elements {
            at = listpack::previous_offset(pack, at);
        }
        at
    }

    #[inline]
    pub(crate) fn is_deleted(&self) -> bool {
        self.flags & FLAG_DELETED != 0
    }

    /// Iterates over the entry's field names and values.
    pub(super) fn fields<'a>(&self, pack: &'a [u8], head: BlockHeader) -> Fields<'a> {
        let elements = |at, left| Elements { pack, at, remaining: left };
        if self.flags & FLAG_SAME_NAMES != 0 {
            Fields { names: Some(head.names(pack)), values: elements(self.body, self.pairs) }
        } else {
            Fields { names: None, values: elements(self.body, 2 * self.pairs) }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn split_args(text: &str) -> Vec<&[u8]> {
        text.split(' ').map(str::as_bytes).collect()
    }

    fn append(block: &mut Block, ms: u64, text: &str) {
        block.append(StreamId::new(10, 5), StreamId::new(ms, 1), split_args(text).into_iter());
    }

    fn entry_strings(block: &Block) -> Vec<String> {
        let (pack, head) = (block.bytes(), block.header());
        let mut at = head.first_entry_offset(pack);
        let mut texts = Vec::new();
        while let Some(entry) = RawEntry::read(pack, StreamId::new(10, 5), head, at) {
            let fields: Vec<String> = entry
                .fields(pack, head)
                .flat_map(|(name, value)| [name, value])
                .map(|element| String::from_utf8(element.to_vec()).unwrap())
                .collect();
            let mark = if entry.is_deleted() { " deleted" } else { "" };
            texts.push(format!("{} {}{mark}", entry.id, fields.join(" ")));
            at = entry.end;
        }
        texts
    }

    fn sample_block() -> Block {
        let mut block = Block::new(split_args("a b").into_iter());
        append(&mut block, 10, "a 1 b x");
        append(&mut block, 11, "a 2 b y");
        append(&mut block, 12, "b 3 a z");
        append(&mut block, 13, "a 4");
        block
    }

    #[test]
    fn shared_and_per_entry_field_names_round_trip() {
        let block = sample_block();
        assert_eq!(entry_strings(&block), ["10-1 a 1 b x", "11-1 a 2 b y", "12-1 b 3 a z", "13-1 a 4"]);
        assert_eq!(block.last_id(StreamId::new(10, 5)), StreamId::new(13, 1));
        // The second entry stores only its flags, two ID deltas, two values and its element count.
        let pack = block.bytes();
        let first = block.header().first_entry_offset(pack);
        let second = RawEntry::read(pack, StreamId::new(10, 5), block.header(), first).unwrap().end;
        let third = RawEntry::read(pack, StreamId::new(10, 5), block.header(), second).unwrap();
        assert_eq!(third.end - second, 2 + 2 + 3 + 2 + 3 + 2);
    }

    #[test]
    fn deleted_entries_remain_as_tombstones() {
        let mut block = sample_block();
        let at = RawEntry::start_before(block.bytes(), listpack::end_offset(block.bytes()));
        block.delete(at);
        assert_eq!(
            block.delete_from_front(StreamId::new(10, 5), |id, deleted| id.ms == 12 || deleted == 9),
            2
        );
        assert_eq!(
            entry_strings(&block),
            ["10-1 a 1 b x deleted", "11-1 a 2 b y deleted", "12-1 b 3 a z", "13-1 a 4 deleted"]
        );
        assert_eq!((block.live(), block.total_entries()), (1, 4));
        assert_eq!(listpack::read_int(block.bytes(), FIRST_ELEMENT_OFFSET).0, 1);
        assert_eq!(block.last_id(StreamId::new(10, 5)), StreamId::new(13, 1));
    }
}
