use proptest::prelude::*;
use pycluster_testing::memcached::encode_request;

use super::*;

const VALUE_BYTES_MAX: usize = 100_000;

/// Parses input that arrives in chunks, as the reactor does. Returns the key and value of each request.
fn parse(chunks: &[&[u8]]) -> Vec<Vec<Vec<u8>>> {
    let limits = RequestLimits { bulk_bytes_max: VALUE_BYTES_MAX as u64, ..RequestLimits::default() };
    let (mut parser, mut kept, mut found) = (Parser::default(), Vec::new(), Vec::new());
    for chunk in chunks {
        kept.extend_from_slice(chunk);
        loop {
            match advance_parser(&mut parser, &kept, &limits) {
                Progress::Complete { consumed } => {
                    found.push(parser.args(&kept).skip(1).to_vec());
                    parser.reset();
                    kept.drain(..consumed);
                }
                Progress::Incomplete { keep } => break kept.truncate(keep),
            }
        }
    }
    found
}

#[test]
fn oversized_value_is_skipped_in_bounded_memory() {
    let (mut parser, limits) = (Parser::default(), RequestLimits::default());
    let mut input = encode_request(0x01, &[0; 8], b"k", b"");
    input[8..12].copy_from_slice(&u32::MAX.to_be_bytes());
    let head_bytes = input.len();
    input.resize(1 << 20, 0);
    for _ in 0..100 {
        assert_eq!(advance_parser(&mut parser, &input, &limits), Progress::Incomplete { keep: head_bytes });
    }
    assert!(parser.is_truncated() && parser.memory_bytes() < 1_000);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]
    #[test]
    fn request_parsing_is_independent_of_chunk_boundaries(
        lengths in prop::collection::vec(prop_oneof![0..40usize, Just(33_000usize), Just(110_000usize)], 1..8),
        cuts in prop::collection::vec(any::<prop::sample::Index>(), 0..6),
    ) {
        let value = |length: usize| (0..length).map(|at| at as u8).collect::<Vec<u8>>();
        let input: Vec<u8> = lengths.iter().flat_map(|length| encode_request(0x01, &[0; 8], b"key", &value(*length))).collect();
        let mut ends: Vec<usize> = cuts.iter().map(|cut| cut.index(input.len())).collect();
        ends.extend([0, 1, HEADER_BYTES + 9, input.len()]);
        ends.sort_unstable();
        let chunks: Vec<&[u8]> = ends.windows(2).map(|pair| &input[pair[0]..pair[1]]).collect();
        let kept = lengths.iter().map(|length| if *length > VALUE_BYTES_MAX { 0 } else { *length });
        prop_assert_eq!(parse(&chunks), kept.map(|length| vec![b"key".to_vec(), value(length)]).collect::<Vec<_>>());
    }
}
