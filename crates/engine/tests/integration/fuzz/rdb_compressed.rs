//! Builds snapshots with whole-file LZ4 compression, as Valkey 9.2 writes them.

use lz4_flex::block::{compress_into_with_dict, get_maximum_output_size};
use twox_hash::XxHash32;

/// Block size in bytes. It is small so that a snapshot has several blocks that reference each other.
const BLOCK_BYTES: usize = 1_500;

/// How the blocks of an LZ4 frame are compressed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BlockMode {
    /// Blocks may reference data in earlier blocks.
    Linked,
    /// Each block is independent and has a checksum.
    Independent,
    /// Blocks are stored uncompressed.
    Uncompressed,
}

/// Wraps a snapshot in an LZ4 frame, preceded by Valkey's compression header.
pub(crate) fn compress(snapshot: &[u8], blocks: BlockMode) -> Vec<u8> {
    let flags = match blocks {
        BlockMode::Linked => 0b0100_0100,
        BlockMode::Independent => 0b0111_0100,
        // The frame header includes the content size.
        BlockMode::Uncompressed => 0b0110_1100,
    };
    let mut descriptor = vec![flags, 0x40];
    if blocks == BlockMode::Uncompressed {
        descriptor.extend((snapshot.len() as u64).to_le_bytes());
    }
    let mut bytes = [b"VCS\x01\x01\x00\x01", &0x184d_2204_u32.to_le_bytes()[..], &descriptor].concat();
    bytes.push((XxHash32::oneshot(0, &descriptor) >> 8) as u8);
    for start in (0..snapshot.len()).step_by(BLOCK_BYTES) {
        let block = &snapshot[start..snapshot.len().min(start + BLOCK_BYTES)];
        let window =
            if blocks == BlockMode::Linked { &snapshot[start.saturating_sub(1 << 16)..start] } else { &[] };
        let mut output = vec![0; get_maximum_output_size(block.len())];
        let count = compress_into_with_dict(block, &mut output, window).unwrap();
        if blocks == BlockMode::Uncompressed || count >= block.len() {
            bytes.extend((block.len() as u32 | 1 << 31).to_le_bytes());
            output = block.to_vec();
        } else {
            bytes.extend((count as u32).to_le_bytes());
            output.truncate(count);
        }
        bytes.extend(&output);
        if blocks == BlockMode::Independent {
            bytes.extend(XxHash32::oneshot(0, &output).to_le_bytes());
        }
    }
    bytes.extend([0; 4]);
    bytes.extend(XxHash32::oneshot(0, snapshot).to_le_bytes());
    bytes
}
