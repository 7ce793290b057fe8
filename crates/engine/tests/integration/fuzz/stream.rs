//! Parses arbitrary bytes as a request stream. The result must not depend on chunking, and a declared length
//! alone must not cause a large allocation.

use pycluster_resp::{Parser, Progress, ProtocolError, RequestLimits};

/// Fixed memory allowance of the parser: the initial buffer of one large bulk string, and space for a few
/// arguments.
const BASE_ALLOWANCE_BYTES: usize = (1 << 20) + (8 << 10);
/// Memory allowance per received byte. Each empty argument (`$0` and two CRLFs) takes a slot in a vector that
/// doubles as it grows.
const ALLOWANCE_PER_INPUT_BYTE: usize = 16;

/// The parsed commands, and the error that ended the stream, if any.
type Parsed = (Vec<Vec<Vec<u8>>>, Option<ProtocolError>);

/// Parses a stream both at once and in chunks that cycle through the given sizes, and compares the results.
///
/// # Panics
///
/// Panics if the parser panics or uses too much memory, or if the results differ.
pub(crate) fn check_chunked_parse(stream: &[u8], chunk_sizes: &[usize]) {
    let limits = [
        RequestLimits::default(),
        RequestLimits { bulk_bytes_max: 1 << 20, unauthenticated: false, ..RequestLimits::default() },
        RequestLimits { bulk_bytes_max: 1 << 20, unauthenticated: true, ..RequestLimits::default() },
    ];
    for limits in limits {
        let unchunked = parse(stream, &[usize::MAX], &limits);
        assert_eq!(
            parse(stream, chunk_sizes, &limits),
            unchunked,
            "with chunk sizes {chunk_sizes:?} and {limits:?}"
        );
    }
}

/// Feeds a parser the way a connection does.
fn parse(stream: &[u8], chunk_sizes: &[usize], limits: &RequestLimits) -> Parsed {
    let mut parser = Parser::default();
    let mut buffer: Vec<u8> = Vec::new();
    let mut commands = Vec::new();
    let mut fed_bytes = 0;
    let mut rest = stream;
    let mut chunk_sizes = chunk_sizes.iter().copied().chain([usize::MAX]).cycle();
    while !rest.is_empty() {
        let mut chunk_size = chunk_sizes.next().unwrap_or(usize::MAX).clamp(1, rest.len());
        match parser.pending_large_bulk().filter(|(_, missing)| *missing > 0) {
            Some((large, missing)) => {
                chunk_size = chunk_size.min(missing).min(large.capacity() - large.len());
                large.extend_from_slice(&rest[..chunk_size]);
            }
            None => buffer.extend_from_slice(&rest[..chunk_size]),
        }
        rest = &rest[chunk_size..];
        fed_bytes += chunk_size;
        let mut at = 0;
        loop {
            let progress = parser.advance(&buffer[at..], limits);
            let held = parser.memory_bytes();
            assert!(
                held <= BASE_ALLOWANCE_BYTES + ALLOWANCE_PER_INPUT_BYTE * fed_bytes,
                "the parser holds {held} bytes after receiving {fed_bytes}"
            );
            match progress {
                Ok(Progress::Complete { consumed }) => {
                    assert!(consumed > 0 && at + consumed <= buffer.len());
                    commands.push(parser.args(&buffer[at..]).to_vec());
                    parser.reset();
                    at += consumed;
                }
                Ok(Progress::Incomplete { keep }) => {
                    assert!(at + keep <= buffer.len());
                    buffer.truncate(at + keep);
                    buffer.drain(..at);
                    break;
                }
                Err(error) => return (commands, Some(error)),
            }
        }
    }
    (commands, None)
}
