//! The retained part of the replication stream: the backlog, plus anything that a reader has yet to consume.

use std::collections::VecDeque;

use super::extended_commands::ExtendedCommands;

/// The size of a block, unless a single append is larger.
const BLOCK_BYTES: usize = 64 << 10;
/// A completed block with more unused capacity than this is shrunk.
const UNUSED_BYTES_MAX: usize = BLOCK_BYTES / 8;
/// Buffers of at least this size are moved into the log instead of being copied.
pub const ZERO_COPY_BYTES_MIN: usize = 2 * BLOCK_BYTES;
/// If the needed tail of a block is this many times shorter than the rest of the block, the tail is copied
/// and the block is freed.
const TAIL_COPY_RATIO: u64 = 16;

/// The tail of an unbounded byte stream, addressed by offset from the start of the stream.
///
/// Readers track their own offsets, and the log does not know about them. [`Log::trim_before`] drops old data
/// in whole blocks, so appending moves at most the last block.
#[derive(Debug, Default)]
pub struct Log {
    blocks: VecDeque<Block>,
    /// The offset just past the last byte.
    end: u64,
    /// The buffer of a dropped block, kept for reuse.
    spare: Vec<u8>,
    /// The lowest offset from which a reconnecting reader may resume.
    min_resume_offset: u64,
    /// The positions of commands that not every reader supports.
    pub extended_commands: ExtendedCommands,
}

#[derive(Debug)]
struct Block {
    /// The offset of the block's first byte.
    start: u64,
    bytes: Vec<u8>,
}

impl Log {
    /// Creates an empty log that starts at `offset`.
    pub fn starting_at(offset: u64) -> Self {
        Self { end: offset, ..Self::default() }
    }

    /// Returns the offset of the first retained byte, or [`Log::end`] if the log is empty.
    pub fn start(&self) -> u64 {
        self.blocks.front().map_or(self.end, |block| block.start)
    }

    /// Returns the offset just past the last byte, which is the total length of the stream.
    #[inline]
    pub fn end(&self) -> u64 {
        self.end
    }

    /// Returns the number of retained bytes.
    pub fn len(&self) -> u64 {
        self.end - self.start()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the memory used by the log, in bytes.
    pub fn memory_bytes(&self) -> usize {
        self.spare.capacity() + self.blocks.iter().map(|block| block.bytes.capacity()).sum::<usize>()
    }

    /// Returns whether the stream can be read from `offset`.
    pub(crate) fn contains_offset(&self, offset: u64) -> bool {
        (self.start()..=self.end).contains(&offset)
    }

    /// Returns whether a reconnecting reader may resume from `offset`.
    pub fn can_resume_from(&self, offset: u64) -> bool {
        self.contains_offset(offset) && offset >= self.min_resume_offset
    }

    /// Forbids resuming at or before `offset`, because such a reader would be too far behind.
    pub(crate) fn forbid_resume_through(&mut self, offset: u64) {
        self.min_resume_offset = self.min_resume_offset.max(offset + 1);
    }

    /// Returns the number of bytes from `offset` to the end, excluding the largest oversized command. That
    /// command has to be buffered in full. Commands that fit in a block are not excluded.
    pub(crate) fn bytes_excluding_largest(&self, offset: u64) -> u64 {
        let bytes = self.end.saturating_sub(offset);
        if bytes <= BLOCK_BYTES as u64 {
            return bytes;
        }
        let longest = self.chunks_from(offset).map(<[u8]>::len).filter(|length| *length > BLOCK_BYTES).max();
        bytes - longest.unwrap_or(0) as u64
    }

    /// Appends the contents of `bytes` and leaves it empty.
    pub fn append_from(&mut self, bytes: &mut Vec<u8>) {
        if bytes.len() < ZERO_COPY_BYTES_MIN {
            self.append(bytes);
            return bytes.clear();
        }
        let mut bytes = std::mem::take(bytes);
        bytes.shrink_to_fit();
        let start = self.end;
        self.end += bytes.len() as u64;
        self.push_block(Block { start, bytes });
        // Start a new block, so that nothing is appended to the adopted buffer.
        self.begin_block(0);
    }

    /// Appends bytes.
    #[inline]
    pub fn append(&mut self, bytes: &[u8]) {
        // Fill up the last block first. A replica appends whole reads, which would otherwise leave a third of
        // each block empty.
        let free_bytes = self.blocks.back().map_or(0, |block| block.bytes.capacity() - block.bytes.len());
        let (first, rest) =
            bytes.split_at(if bytes.len() <= BLOCK_BYTES { free_bytes.min(bytes.len()) } else { 0 });
        for part in [first, rest].into_iter().filter(|part| !part.is_empty()) {
            self.append_with(part.len(), |block| block.extend_from_slice(part));
        }
    }

    /// Appends whatever `write` adds to the buffer passed to it, which must be at most `bytes_max` bytes.
    #[inline]
    pub(crate) fn append_with(&mut self, bytes_max: usize, write: impl FnOnce(&mut Vec<u8>)) {
        let has_capacity = |block: &Block| block.bytes.capacity() - block.bytes.len() >= bytes_max;
        if !self.blocks.back().is_some_and(has_capacity) {
            self.begin_block(bytes_max);
        }
        if let Some(block) = self.blocks.back_mut() {
            write(&mut block.bytes);
            self.end = block.start + block.bytes.len() as u64;
        }
    }

    #[cold]
    fn begin_block(&mut self, bytes: usize) {
        let mut block = std::mem::take(&mut self.spare);
        block.clear();
        block.reserve_exact(bytes.max(BLOCK_BYTES));
        self.push_block(Block { start: self.end, bytes: block });
    }

    /// Completes the last block and appends `block`. Unused capacity counts towards `maxmemory`, and would double
    /// the log's memory if small and large commands alternate.
    fn push_block(&mut self, block: Block) {
        if let Some(last) = self.blocks.back_mut()
            && last.bytes.capacity() - last.bytes.len() > UNUSED_BYTES_MAX
        {
            last.bytes.shrink_to_fit();
        }
        self.blocks.push_back(block);
    }

    /// Iterates over the retained bytes from `offset`, in chunks. Yields nothing if `offset` is out of range.
    pub fn chunks_from(&self, offset: u64) -> impl Iterator<Item = &[u8]> {
        let first = if self.contains_offset(offset) {
            self.blocks.partition_point(|block| block.start + block.bytes.len() as u64 <= offset)
        } else {
            self.blocks.len()
        };
        self.blocks.range(first..).enumerate().map(move |(index, block)| {
            let skipped = if index == 0 { (offset - block.start) as usize } else { 0 };
            &block.bytes[skipped..]
        })
    }

    /// Drops the blocks that end at or before `offset`, and trims an oversized block that ends shortly after
    /// `offset`.
    pub(crate) fn trim_before(&mut self, offset: u64) {
        self.extended_commands.trim_before(offset);
        while let Some(block) = self.blocks.front()
            && block.start + block.bytes.len() as u64 <= offset
        {
            let dropped = self.blocks.pop_front().map(|block| block.bytes).unwrap_or_default();
            if dropped.capacity() == BLOCK_BYTES {
                self.spare = dropped;
            }
        }
        if let Some(block) = self.blocks.front_mut()
            && let skipped = offset.saturating_sub(block.start)
            && skipped > BLOCK_BYTES as u64
            && (block.bytes.len() as u64 - skipped) * TAIL_COPY_RATIO <= skipped
        {
            block.bytes = block.bytes[skipped as usize..].to_vec();
            block.start = offset;
        }
    }
}

#[cfg(test)]
mod tests {
    use pycluster_hashing::Rng;

    use super::*;

    #[test]
    fn retained_bytes_are_readable_from_any_offset() {
        let mut rng = Rng::from_seed(5);
        let mut log = Log::starting_at(1_000);
        let mut all: Vec<u8> = Vec::new();
        let mut retained_from = 0;
        for step in 0..2_000u64 {
            let length = rng.next_below(if step % 100 == 0 { 200_000 } else { 300 }) as usize;
            let bytes = vec![step as u8; length];
            log.append(&bytes);
            all.extend(&bytes);
            assert_eq!(log.end(), 1_000 + all.len() as u64);
            if step % 50 == 0 {
                retained_from = rng.next_below(all.len() as u64 + 1).max(retained_from);
                log.trim_before(1_000 + retained_from);
            }
            // Only whole blocks are dropped, so more may be retained than was requested.
            assert!(log.start() <= 1_000 + retained_from && log.contains_offset(1_000 + retained_from));
            let from = retained_from + rng.next_below(all.len() as u64 - retained_from + 1);
            assert_eq!(log.chunks_from(1_000 + from).collect::<Vec<_>>().concat(), all[from as usize..]);
        }
        assert!(log.memory_bytes() < all.len());
    }

    #[test]
    fn large_appends_do_not_waste_block_capacity() {
        let mut log = Log::starting_at(0);
        (0..100).for_each(|_| log.append(&[1; 40_000]));
        assert!(log.memory_bytes() < 4_000_000 + BLOCK_BYTES, "{}", log.memory_bytes());
    }

    #[test]
    fn small_commands_between_large_ones_do_not_waste_block_capacity() {
        let mut log = Log::starting_at(0);
        for _ in 0..100 {
            log.append(&[1; 70_000]);
            log.append(&[2; 100]);
        }
        assert!(log.memory_bytes() < 7_010_000 + BLOCK_BYTES, "{}", log.memory_bytes());
    }

    #[test]
    fn output_limit_accounting_exempts_only_the_largest_command() {
        let mut log = Log::starting_at(5);
        log.append(&[1; 10]);
        assert_eq!((log.bytes_excluding_largest(5), log.bytes_excluding_largest(12)), (10, 3));
        log.append(&[2; 1_000_000]);
        let mut long = vec![3; 2_000_000];
        log.append_from(&mut long);
        assert!(long.is_empty());
        log.append(&[4; 20]);
        assert_eq!(
            (
                log.bytes_excluding_largest(5),
                log.bytes_excluding_largest(15),
                log.bytes_excluding_largest(500_015)
            ),
            (1_000_030, 1_000_020, 500_020)
        );
        assert_eq!(log.bytes_excluding_largest(1_000_015), 20);
        assert_eq!(
            log.chunks_from(3_000_013).collect::<Vec<_>>().concat(),
            [[3; 2].as_slice(), &[4; 20]].concat()
        );
    }

    #[test]
    fn oversized_block_is_trimmed_to_the_retained_bytes() {
        let mut log = Log::starting_at(0);
        log.append(&vec![1; 10 << 20]);
        log.trim_before(5 << 20);
        assert_eq!(log.start(), 0);
        log.trim_before((10 << 20) - 100);
        assert_eq!((log.len(), log.memory_bytes()), (100, 100));
        assert_eq!(log.chunks_from((10 << 20) - 100).collect::<Vec<_>>().concat(), [1; 100]);
    }

    #[test]
    fn partial_resync_is_refused_below_the_minimum_resume_offset() {
        let mut log = Log::starting_at(0);
        log.append(b"0123456789");
        assert!(log.can_resume_from(0));
        log.forbid_resume_through(4);
        assert!(
            log.contains_offset(4)
                && !log.can_resume_from(4)
                && log.can_resume_from(5)
                && !log.can_resume_from(11)
        );
        log.forbid_resume_through(2);
        assert!(!log.can_resume_from(4));
    }

    #[test]
    fn out_of_range_offset_yields_no_bytes() {
        let mut log = Log::starting_at(10);
        assert!(
            log.is_empty() && log.contains_offset(10) && !log.contains_offset(9) && !log.contains_offset(11)
        );
        log.append(b"abc");
        assert_eq!((log.start(), log.end(), log.len()), (10, 13, 3));
        for offset in [9, 14] {
            assert_eq!(log.chunks_from(offset).count(), 0);
        }
        assert_eq!(log.chunks_from(13).collect::<Vec<_>>().concat(), b"");
        log.trim_before(13);
        assert!(log.is_empty() && log.contains_offset(13));
    }
}
