//! Builds snapshots with whole-file LZ4 compression, as Valkey 9.2 writes them.

// Each test uses only part of this module.
#![allow(dead_code)]

use lz4_flex::block::{compress_into_with_dict, get_maximum_output_size};
use twox_hash::XxHash32;

/// Block size in bytes. It is small so that a snapshot has several blocks that reference each other.
const BLOCK_BYTES: usize = 1_500;

/// How the blocks of an LZ4 frame are compressed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Blocks {
    /// Blocks may reference data in earlier blocks.
    Linked,
    /// Each block is independent and has a checksum.
    Alone,
    /// Blocks are stored uncompressed.
    Plain,
}

/// Wraps a snapshot in an LZ4 frame, preceded by Valkey's compression header.
pub fn packed(image: &[u8], blocks: Blocks) -> Vec<u8> {
    let flags = match blocks {
        Blocks::Linked => 0b0100_0100,
        Blocks::Alone => 0b0111_0100,
        // The frame header includes the content size.
        Blocks::Plain => 0b0110_1100,
    };
    let mut head = vec![flags, 0x40];
    if blocks == Blocks::Plain {
        head.extend((image.len() as u64).to_le_bytes());
    }
    let mut bytes = [b"VCS\x01\x01\x00\x01", &0x184d_2204_u32.to_le_bytes()[..], &head].concat();
    bytes.push((XxHash32::oneshot(0, &head) >> 8) as u8);
    for start in (0..image.len()).step_by(BLOCK_BYTES) {
        let block = &image[start..image.len().min(start + BLOCK_BYTES)];
        let window =
            if blocks == Blocks::Linked { &image[start.saturating_sub(1 << 16)..start] } else { &[] };
        let mut room = vec![0; get_maximum_output_size(block.len())];
        let count = compress_into_with_dict(block, &mut room, window).unwrap();
        if blocks == Blocks::Plain || count >= block.len() {
            bytes.extend((block.len() as u32 | 1 << 31).to_le_bytes());
            room = block.to_vec();
        } else {
            bytes.extend((count as u32).to_le_bytes());
            room.truncate(count);
        }
        bytes.extend(&room);
        if blocks == Blocks::Alone {
            bytes.extend(XxHash32::oneshot(0, &room).to_le_bytes());
        }
    }
    bytes.extend([0; 4]);
    bytes.extend(XxHash32::oneshot(0, image).to_le_bytes());
    bytes
}
