//! The bytes of the replication stream that are still kept: the backlog, and what some reader has yet to read.

use std::collections::VecDeque;

use super::records::Records;

/// Bytes of a block, unless one append is longer.
const BLOCK_BYTES: usize = 64 << 10;
/// From this length on bytes are worth being taken over from where they lie.
pub const LONG_BYTES: usize = 1 << 20;
/// Of a block whose end alone is needed, that is copied, and the block dropped, if it is so many times shorter than the rest.
const TAIL_SHARE: u64 = 16;

/// The end of an endless stream of bytes, each with its offset from the stream's start.
///
/// Readers know how far they are and ask for what follows; the log knows nothing of them. What is no longer needed is
/// dropped by [`Log::keep_from`], in whole blocks, so that appending never moves what is there.
#[derive(Debug, Default)]
pub struct Log {
    blocks: VecDeque<Block>,
    /// Offset behind the last byte.
    end: u64,
    /// A dropped block's allocation, for the next one.
    spare: Vec<u8>,
    /// Readers that come back go on from here at the earliest.
    resumed_from: u64,
    /// What of it not every reader knows.
    pub records: Records,
}

#[derive(Debug)]
struct Block {
    /// Offset of its first byte.
    start: u64,
    bytes: Vec<u8>,
}

impl Log {
    /// An empty log of a stream that has come to `offset`.
    pub fn at(offset: u64) -> Self {
        Self { end: offset, ..Self::default() }
    }

    /// Offset of the first byte that is kept; [`Log::end`] if there is none.
    pub fn start(&self) -> u64 {
        self.blocks.front().map_or(self.end, |block| block.start)
    }

    /// Offset behind the last byte: the length of the whole stream.
    #[inline]
    pub fn end(&self) -> u64 {
        self.end
    }

    /// Number of bytes that are kept.
    pub fn len(&self) -> u64 {
        self.end - self.start()
    }

    /// Whether no bytes are kept.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Bytes of memory that the log takes.
    pub fn memory_bytes(&self) -> usize {
        self.spare.capacity() + self.blocks.iter().map(|block| block.bytes.capacity()).sum::<usize>()
    }

    /// Whether the stream can be read on from `offset`.
    pub fn reaches(&self, offset: u64) -> bool {
        (self.start()..=self.end).contains(&offset)
    }

    /// Whether a reader that was away may go on from `offset`.
    pub fn resumes(&self, offset: u64) -> bool {
        self.reaches(offset) && offset >= self.resumed_from
    }

    /// Let nobody come back who has no more than what lies before `offset`: there is too much for them to read.
    pub fn give_up(&mut self, offset: u64) {
        self.resumed_from = self.resumed_from.max(offset + 1);
    }

    /// Bytes from `offset` on but for those of the longest command, which can't be read but whole. Short ones don't matter.
    pub fn excess_from(&self, offset: u64) -> u64 {
        let bytes = self.end.saturating_sub(offset);
        if bytes <= BLOCK_BYTES as u64 {
            return bytes;
        }
        let longest = self.pieces_from(offset).map(<[u8]>::len).filter(|length| *length > BLOCK_BYTES).max();
        bytes - longest.unwrap_or(0) as u64
    }

    /// Add the bytes of a vector at the end, which is empty then.
    pub fn append_from(&mut self, bytes: &mut Vec<u8>) {
        if bytes.len() < LONG_BYTES {
            self.append(bytes);
            return bytes.clear();
        }
        let mut bytes = std::mem::take(bytes);
        bytes.shrink_to_fit();
        let start = self.end;
        self.end += bytes.len() as u64;
        self.blocks.push_back(Block { start, bytes });
        // The room behind them is nobody's.
        self.begin_block(0);
    }

    /// Add bytes at the end.
    #[inline]
    pub fn append(&mut self, bytes: &[u8]) {
        // The last block is filled up: a replica appends what it has received at once, and would leave a third of each empty.
        let room = self.blocks.back().map_or(0, |block| block.bytes.capacity() - block.bytes.len());
        let (first, rest) =
            bytes.split_at(if bytes.len() <= BLOCK_BYTES { room.min(bytes.len()) } else { 0 });
        for part in [first, rest].into_iter().filter(|part| !part.is_empty()) {
            self.append_with(part.len(), |block| block.extend_from_slice(part));
        }
    }

    /// Add what `write` adds to the bytes it is given, at the end; at most `bytes_max`.
    #[inline]
    pub fn append_with(&mut self, bytes_max: usize, write: impl FnOnce(&mut Vec<u8>)) {
        let has_room = |block: &Block| block.bytes.capacity() - block.bytes.len() >= bytes_max;
        if !self.blocks.back().is_some_and(has_room) {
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
        self.blocks.push_back(Block { start: self.end, bytes: block });
    }

    /// What is kept from `offset` on, in pieces; nothing if that lies before the start or behind the end.
    pub fn pieces_from(&self, offset: u64) -> impl Iterator<Item = &[u8]> {
        let first = if self.reaches(offset) {
            self.blocks.partition_point(|block| block.start + block.bytes.len() as u64 <= offset)
        } else {
            self.blocks.len()
        };
        self.blocks.range(first..).enumerate().map(move |(index, block)| {
            let skipped = if index == 0 { (offset - block.start) as usize } else { 0 };
            &block.bytes[skipped..]
        })
    }

    /// Drop the blocks that end at or before `offset`, and most of a long one that ends soon behind it.
    pub fn keep_from(&mut self, offset: u64) {
        self.records.keep_from(offset);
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
            && (block.bytes.len() as u64 - skipped) * TAIL_SHARE <= skipped
        {
            block.bytes = block.bytes[skipped as usize..].to_vec();
            block.start = offset;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clock::Rng;

    #[test]
    fn what_is_kept_is_read_from_any_offset() {
        let mut rng = Rng::from_seed(5);
        let mut log = Log::at(1_000);
        let mut all: Vec<u8> = Vec::new();
        let mut kept = 0;
        for step in 0..2_000u64 {
            let length = rng.below(if step % 100 == 0 { 200_000 } else { 300 }) as usize;
            let bytes = vec![step as u8; length];
            log.append(&bytes);
            all.extend(&bytes);
            assert_eq!(log.end(), 1_000 + all.len() as u64);
            if step % 50 == 0 {
                kept = rng.below(all.len() as u64 + 1).max(kept);
                log.keep_from(1_000 + kept);
            }
            // Whole blocks go only: more may be kept than was asked for.
            assert!(log.start() <= 1_000 + kept && log.reaches(1_000 + kept));
            let from = kept + rng.below(all.len() as u64 - kept + 1);
            assert_eq!(log.pieces_from(1_000 + from).collect::<Vec<_>>().concat(), all[from as usize..]);
        }
        assert!(log.memory_bytes() < all.len());
    }

    #[test]
    fn bytes_that_come_in_large_pieces_take_no_more_room_than_others() {
        let mut log = Log::at(0);
        (0..100).for_each(|_| log.append(&[1; 40_000]));
        assert!(log.memory_bytes() < 4_000_000 + BLOCK_BYTES, "{}", log.memory_bytes());
    }

    #[test]
    fn a_long_command_does_not_count_and_of_a_short_one_nothing_is_said() {
        let mut log = Log::at(5);
        log.append(&[1; 10]);
        assert_eq!((log.excess_from(5), log.excess_from(12)), (10, 3));
        log.append(&[2; 1_000_000]);
        let mut long = vec![3; 2_000_000];
        log.append_from(&mut long);
        assert!(long.is_empty());
        log.append(&[4; 20]);
        assert_eq!(
            (log.excess_from(5), log.excess_from(15), log.excess_from(500_015)),
            (1_000_030, 1_000_020, 500_020)
        );
        assert_eq!(log.excess_from(1_000_015), 20);
        assert_eq!(
            log.pieces_from(3_000_013).collect::<Vec<_>>().concat(),
            [[3; 2].as_slice(), &[4; 20]].concat()
        );
    }

    #[test]
    fn of_a_long_command_no_more_is_kept_than_its_end() {
        let mut log = Log::at(0);
        log.append(&vec![1; 10 << 20]);
        log.keep_from(5 << 20);
        assert_eq!(log.start(), 0);
        log.keep_from((10 << 20) - 100);
        assert_eq!((log.len(), log.memory_bytes()), (100, 100));
        assert_eq!(log.pieces_from((10 << 20) - 100).collect::<Vec<_>>().concat(), [1; 100]);
    }

    #[test]
    fn who_was_given_up_does_not_come_back_and_who_is_further_does() {
        let mut log = Log::at(0);
        log.append(b"0123456789");
        assert!(log.resumes(0));
        log.give_up(4);
        assert!(log.reaches(4) && !log.resumes(4) && log.resumes(5) && !log.resumes(11));
        log.give_up(2);
        assert!(!log.resumes(4));
    }

    #[test]
    fn nothing_is_read_from_where_the_log_does_not_reach() {
        let mut log = Log::at(10);
        assert!(log.is_empty() && log.reaches(10) && !log.reaches(9) && !log.reaches(11));
        log.append(b"abc");
        assert_eq!((log.start(), log.end(), log.len()), (10, 13, 3));
        for offset in [9, 14] {
            assert_eq!(log.pieces_from(offset).count(), 0);
        }
        assert_eq!(log.pieces_from(13).collect::<Vec<_>>().concat(), b"");
        log.keep_from(13);
        assert!(log.is_empty() && log.reaches(13));
    }
}
