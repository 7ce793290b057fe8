//! Checks that commands do not leak heap memory.

use pycluster_memory::heap_bytes;

use crate::fuzz::commands::Choices;
use crate::fuzz::node::{Node, generate_commands};

/// Warm-up rounds, after which all bounded lists, statistics and the backlog have reached their maximum size.
const WARMUP_ROUNDS: usize = 900;
const ROUNDS: usize = 900;
/// The lowest of several readings is used, because a large recent request or reply can inflate a single
/// reading.
const HEAP_SAMPLE_COUNT: usize = 3;
const ROUNDS_PER_SAMPLE: usize = 100;
const BYTES_PER_ROUND: usize = 200;
/// Tolerance for reusable buffers, whose sizes vary, and for backlog blocks. It is less than a leak of one
/// pointer per command.
const SLACK_BYTES: u64 = 256 << 10;

#[test]
fn heap_does_not_grow_with_the_number_of_commands() {
    let mut node = Node::start(false);
    let mut random = 0x9e37_79b9_7f4a_7c15_u64;
    let mut rounds = |count: usize| {
        for round in 0..count {
            let byte = |_| {
                random ^= random << 13;
                random ^= random >> 7;
                random ^= random << 17;
                (random >> 24) as u8
            };
            let bytes: Vec<u8> = (0..BYTES_PER_ROUND).map(byte).collect();
            node.check_commands(&generate_commands(&mut Choices::new(&bytes)), round % 2 == 0);
        }
        node.disconnect();
        heap_bytes()
    };
    let mut lowest_after = |count: usize| {
        rounds(count);
        (0..HEAP_SAMPLE_COUNT).map(|_| rounds(ROUNDS_PER_SAMPLE)).min().unwrap_or_default()
    };
    let baseline = lowest_after(WARMUP_ROUNDS);
    let final_bytes = lowest_after(ROUNDS);
    assert!(final_bytes <= baseline + SLACK_BYTES, "the heap grew from {baseline} to {final_bytes} bytes");
}
