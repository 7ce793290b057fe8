//! A streaming LZ4 frame decoder. Valkey 9.2 compresses the entire RDB file this way under
//! `rdbcompression lz4`.

use std::hash::Hasher;

use lz4_flex::block::decompress_into_with_dict;
use twox_hash::XxHash32;

const MAGIC: [u8; 4] = 0x184d_2204_u32.to_le_bytes();
/// The fixed part of the frame header: the magic number, the flags and the block size byte.
const HEADER_BYTES: usize = 6;
/// The maximum distance of a back-reference into earlier blocks.
const WINDOW_BYTES: usize = 64 << 10;
/// The bit in a block's size field that marks the block as uncompressed.
const UNCOMPRESSED_BLOCK_BIT: u32 = 1 << 31;
const CHECKSUM_BYTES: usize = 4;

/// The bits of the frame's flags byte.
const VERSION_MASK: u8 = 0b1100_0000;
const VERSION_BITS: u8 = 0b0100_0000;
const FLAG_INDEPENDENT_BLOCKS: u8 = 0b0010_0000;
const FLAG_BLOCK_CHECKSUMS: u8 = 0b0001_0000;
const FLAG_CONTENT_SIZE: u8 = 0b0000_1000;
const FLAG_CONTENT_CHECKSUM: u8 = 0b0000_0100;
const FLAG_RESERVED: u8 = 0b0000_0010;
const FLAG_DICTIONARY: u8 = 0b0000_0001;

/// The error for an invalid frame, with a description.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct CorruptFrame(pub &'static str);

/// The next part of the frame. The length of each part is known in advance.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FramePart {
    Header,
    /// The optional content size and the header checksum.
    HeaderRest,
    BlockSize,
    Block {
        bytes: usize,
        is_uncompressed: bool,
    },
    Checksum,
    Done,
}

/// Decompresses one frame.
#[derive(Debug)]
pub(super) struct FrameReader {
    part: FramePart,
    /// The bytes of the current part received so far.
    pending: Vec<u8>,
    flags: u8,
    head: [u8; 2],
    block_bytes_max: usize,
    /// The window of earlier output, followed by the latest decompressed block.
    decompressed: Vec<u8>,
    window_bytes: usize,
    checksum: XxHash32,
}

impl Default for FrameReader {
    fn default() -> Self {
        Self {
            part: FramePart::Header,
            pending: Vec::new(),
            flags: 0,
            head: [0; 2],
            block_bytes_max: 0,
            decompressed: Vec::new(),
            window_bytes: 0,
            checksum: XxHash32::with_seed(0),
        }
    }
}

impl FrameReader {
    /// Returns true if the frame has ended.
    pub(super) fn is_done(&self) -> bool {
        self.part == FramePart::Done
    }

    /// Returns true if the frame had a content checksum and it was verified.
    pub(super) fn has_checksum(&self) -> bool {
        self.is_done() && self.flags & FLAG_CONTENT_CHECKSUM != 0
    }

    /// Returns the number of buffered bytes of an incomplete part.
    pub(super) fn pending_bytes(&self) -> usize {
        self.pending.len()
    }

    /// Consumes input up to the end of the current part. Returns the number of bytes consumed and any newly
    /// decompressed data.
    ///
    /// # Errors
    /// Fails if the frame is corrupt.
    pub(super) fn feed(&mut self, input: &[u8]) -> Result<(usize, &[u8]), CorruptFrame> {
        let missing = self.part_bytes() - self.pending.len();
        let taken = missing.min(input.len());
        self.pending.extend_from_slice(&input[..taken]);
        if taken < missing || self.is_done() {
            return Ok((taken, &[]));
        }
        let part = std::mem::take(&mut self.pending);
        let decompressed = self.end_part(&part)?;
        self.pending = part;
        self.pending.clear();
        Ok((taken, if decompressed { &self.decompressed[self.window_bytes..] } else { &[] }))
    }

    fn part_bytes(&self) -> usize {
        match self.part {
            FramePart::Header => HEADER_BYTES,
            FramePart::HeaderRest => 1 + if self.flags & FLAG_CONTENT_SIZE != 0 { 8 } else { 0 },
            FramePart::BlockSize | FramePart::Checksum => CHECKSUM_BYTES,
            FramePart::Block { bytes, .. } => bytes + self.block_checksum_bytes(),
            FramePart::Done => 0,
        }
    }

    fn block_checksum_bytes(&self) -> usize {
        if self.flags & FLAG_BLOCK_CHECKSUMS != 0 { CHECKSUM_BYTES } else { 0 }
    }

    /// Processes a complete part. Returns true if it was a data block.
    fn end_part(&mut self, part: &[u8]) -> Result<bool, CorruptFrame> {
        self.part = match self.part {
            FramePart::Header => {
                self.read_header(part)?;
                FramePart::HeaderRest
            }
            FramePart::HeaderRest => {
                let (size, checksum) = part.split_at(part.len() - 1);
                let head = [&self.head, size].concat();
                if checksum[0] != (XxHash32::oneshot(0, &head) >> 8) as u8 {
                    return Err(CorruptFrame("LZ4 frame header checksum mismatch"));
                }
                FramePart::BlockSize
            }
            FramePart::BlockSize => {
                let size = little_endian_u32(part);
                let bytes = (size & !UNCOMPRESSED_BLOCK_BIT) as usize;
                if bytes > self.block_bytes_max {
                    return Err(CorruptFrame("LZ4 block exceeds the maximum block size"));
                }
                match bytes {
                    0 if self.flags & FLAG_CONTENT_CHECKSUM != 0 => FramePart::Checksum,
                    0 => FramePart::Done,
                    bytes => FramePart::Block { bytes, is_uncompressed: size & UNCOMPRESSED_BLOCK_BIT != 0 },
                }
            }
            FramePart::Block { bytes, is_uncompressed } => {
                let (block, checksum) = part.split_at(bytes);
                if !checksum.is_empty() && little_endian_u32(checksum) != XxHash32::oneshot(0, block) {
                    return Err(CorruptFrame("LZ4 block checksum mismatch"));
                }
                self.decompress_block(block, is_uncompressed)?;
                self.part = FramePart::BlockSize;
                return Ok(true);
            }
            FramePart::Checksum => {
                if little_endian_u32(part) != self.checksum.finish_32() {
                    return Err(CorruptFrame("LZ4 content checksum mismatch"));
                }
                FramePart::Done
            }
            FramePart::Done => FramePart::Done,
        };
        Ok(false)
    }

    fn read_header(&mut self, head: &[u8]) -> Result<(), CorruptFrame> {
        let (magic, head) = head.split_at(MAGIC.len());
        self.head = [head[0], head[1]];
        let [flags, sizes] = self.head;
        if magic != MAGIC
            || flags & VERSION_MASK != VERSION_BITS
            || flags & (FLAG_RESERVED | FLAG_DICTIONARY) != 0
        {
            return Err(CorruptFrame("unsupported LZ4 frame format"));
        }
        self.flags = flags;
        self.block_bytes_max = match sizes {
            0x40 => 64 << 10,
            0x50 => 256 << 10,
            0x60 => 1 << 20,
            0x70 => 4 << 20,
            _ => return Err(CorruptFrame("unsupported LZ4 block size")),
        };
        Ok(())
    }

    /// Decompresses a block and appends it to the window.
    fn decompress_block(&mut self, block: &[u8], is_uncompressed: bool) -> Result<(), CorruptFrame> {
        let retained = if self.flags & FLAG_INDEPENDENT_BLOCKS != 0 {
            0
        } else {
            WINDOW_BYTES.min(self.decompressed.len())
        };
        self.decompressed.drain(..self.decompressed.len() - retained);
        self.window_bytes = retained;
        if is_uncompressed {
            self.decompressed.extend_from_slice(block);
        } else {
            self.decompressed.resize(retained + self.block_bytes_max, 0);
            let (window, output) = self.decompressed.split_at_mut(retained);
            let bytes = decompress_into_with_dict(block, output, window)
                .map_err(|_| CorruptFrame("corrupt LZ4 block"))?;
            self.decompressed.truncate(retained + bytes);
        }
        if self.flags & FLAG_CONTENT_CHECKSUM != 0 {
            self.checksum.write(&self.decompressed[retained..]);
        }
        Ok(())
    }
}

fn little_endian_u32(bytes: &[u8]) -> u32 {
    bytes.iter().rev().fold(0, |little_endian_u32, &byte| little_endian_u32 << 8 | u32::from(byte))
}
