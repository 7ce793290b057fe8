//! Loads arbitrary bytes as an RDB snapshot. The result must not depend on chunking, and memory use must be
//! proportional to the input size.

// Each fuzz target uses only part of this module.
#![allow(dead_code)]

use pycluster_config::Config;
use pycluster_memory::heap_bytes;
use pycluster_store::keyspace::Keyspace;
use pycluster_store::rdb::read::{LoadCounts, LoadOptions, Loader, RdbError};

/// Fixed allowance for heap and slab memory: the tables of the databases, one slab per size class, and
/// buffers.
const BASE_ALLOWANCE_BYTES: u64 = 64 << 20;
/// Memory allowance per input byte. The input can be compressed 88-fold, and data structures add overhead.
const ALLOWANCE_PER_INPUT_BYTE: u64 = 1_000;

/// The result of loading a snapshot.
#[derive(Debug, PartialEq)]
pub(crate) struct LoadOutcome {
    pub error: Option<RdbError>,
    pub counts: LoadCounts,
    pub keys: u64,
    pub bytes: u64,
}

/// Returns the load options that these tests use.
pub(crate) fn load_options(expired_before_ms: i64) -> LoadOptions {
    Config::default().load_options(expired_before_ms)
}

/// Loads a snapshot in chunks, cycling through the given sizes.
pub(crate) fn load(
    snapshot: &[u8],
    chunk_sizes: &[usize],
    keyspace: &mut Keyspace,
) -> (Loader, Result<(), RdbError>) {
    let mut loader = Loader::new(load_options(1_000));
    let mut rest = snapshot;
    let mut chunk_sizes = chunk_sizes.iter().copied().cycle();
    let result = loop {
        if rest.is_empty() || loader.is_finished() {
            break loader.finish();
        }
        let chunk_size = chunk_sizes.next().unwrap_or(usize::MAX).clamp(1, rest.len());
        match loader.feed(&rest[..chunk_size], keyspace) {
            Ok(consumed) => {
                assert!(consumed == chunk_size || loader.is_finished());
                rest = &rest[consumed..];
            }
            Err(error) => break Err(error),
        }
    };
    (loader, result)
}

fn load_and_check_memory(snapshot: &[u8], chunk_sizes: &[usize]) -> LoadOutcome {
    let mut keyspace = Keyspace::new([1, 2, 3, 4], 16);
    let (mut loader, result) = load(snapshot, chunk_sizes, &mut keyspace);
    let allocated = heap_bytes() + keyspace.slab_bytes();
    let allowed = BASE_ALLOWANCE_BYTES + ALLOWANCE_PER_INPUT_BYTE * snapshot.len() as u64;
    assert!(allocated < allowed, "{allocated} bytes allocated for {} bytes of input", snapshot.len());
    loader.abandon(&mut keyspace);
    let outcome = LoadOutcome {
        error: result.err(),
        counts: loader.counts(),
        keys: keyspace.total_len(),
        bytes: keyspace.slab_bytes(),
    };
    (0..keyspace.database_count()).for_each(|index| keyspace.database_mut(index).clear());
    while keyspace.free_step(usize::MAX) {}
    assert_eq!(keyspace.slab_bytes(), 0, "slabs were leaked");
    outcome
}

/// Loads a snapshot both at once and in chunks, and compares the results.
///
/// # Panics
///
/// Panics if the loader panics, uses too much memory or leaks memory, or if the results differ.
pub(crate) fn check_chunked_load(snapshot: &[u8], chunk_sizes: &[usize]) -> LoadOutcome {
    let unchunked = load_and_check_memory(snapshot, &[usize::MAX]);
    let chunked = load_and_check_memory(snapshot, chunk_sizes);
    // Chunking affects when an error is detected, but not which error is reported.
    assert_eq!(chunked, unchunked, "with chunk sizes {chunk_sizes:?}");
    unchunked
}
