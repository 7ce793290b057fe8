//! Fuzzes the request parser. The first input bytes select the chunk sizes, and the rest is the byte stream.

#![no_main]

use libfuzzer_sys::fuzz_target;

#[path = "../../engine/tests/integration/fuzz/stream.rs"]
mod stream;

const SIZES: usize = 4;

fuzz_target!(|data: &[u8]| {
    let (sizes, bytes) = data.split_at(data.len().min(SIZES));
    let pieces: Vec<usize> = sizes.iter().map(|size| usize::from(*size) + 1).collect();
    stream::check_chunked_parse(bytes, &pieces);
});
