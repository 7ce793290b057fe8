//! Fuzzes the RDB loader. The first input bytes select the chunk sizes, and the rest is the snapshot after
//! its header.

#![no_main]

use libfuzzer_sys::fuzz_target;

#[path = "../../engine/tests/integration/fuzz/rdb.rs"]
mod rdb;

const SIZES: usize = 4;

fuzz_target!(|data: &[u8]| {
    let (sizes, bytes) = data.split_at(data.len().min(SIZES));
    let pieces: Vec<usize> = sizes.iter().map(|size| usize::from(*size) + 1).collect();
    rdb::check_chunked_load(&[b"REDIS0012", bytes].concat(), &pieces);
    rdb::check_chunked_load(&[b"VALKEY080", bytes].concat(), &pieces);
});
