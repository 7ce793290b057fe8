//! Parses memcached text requests: a command line, followed for storage commands by a data block of the
//! declared length.

use super::memcached_binary::REQUEST_MAGIC;
use super::parser::{Parser, Progress, RequestLimits, UNAUTHENTICATED_BULK_BYTES_MAX};
use super::protocol_error::ProtocolError;

/// The maximum key length.
pub const KEY_BYTES_MAX: usize = 250;
/// Errors that have their own status in the binary protocol.
pub const TOO_LARGE_ERROR: &str = "SERVER_ERROR object too large for cache";
pub const NOT_A_NUMBER_ERROR: &str = "CLIENT_ERROR cannot increment or decrement non-numeric value";

/// The maximum line length. Retrieval commands, which may list many keys, use `RETRIEVAL_LINE_BYTES_MAX`.
const LINE_BYTES_MAX: usize = 2 << 10;
const RETRIEVAL_LINE_BYTES_MAX: usize = 4 << 20;
/// The maximum data block length that a command may declare.
const BLOCK_BYTES_MAX: u64 = i32::MAX as u64 - 2;
/// Error messages that replace the command name of a malformed request. They contain spaces, so no client can
/// send them as a name.
const BAD_CHUNK_ERROR: &[u8] = b"bad data chunk";
const BAD_FORMAT_ERROR: &[u8] = b"bad command line format";

/// Continues parsing the request that starts at `bytes[0]`. The tokens of the line become the arguments, and
/// the data block is inserted as the third.
///
/// # Errors
/// Fails if the input is not the memcached text protocol or exceeds a limit. The connection must then be
/// closed.
#[inline]
pub fn advance_parser(
    parser: &mut Parser,
    bytes: &[u8],
    limits: &RequestLimits,
) -> Result<Progress, ProtocolError> {
    if !parser.is_in_block() {
        if matches!(bytes.first(), Some(&REQUEST_MAGIC | b'*')) {
            return Err(wrong_protocol_error(bytes));
        }
        let Some(line) = parser.take_line(bytes) else {
            return if is_line_too_long(bytes, limits) {
                Err(LINE_TOO_LONG_ERROR)
            } else {
                Ok(Progress::Incomplete { keep: bytes.len() })
            };
        };
        tokenize_line(parser, line);
        match expected_data_block(parser, bytes) {
            DataBlock::Length(length)
                if limits.unauthenticated && length > UNAUTHENTICATED_BULK_BYTES_MAX =>
            {
                return Err(UNAUTHENTICATED_ERROR);
            }
            DataBlock::Length(length) => parser.expect_block(length, limits),
            DataBlock::Invalid(reason) => {
                parser.replace_with_error(bytes, reason);
                return Ok(Progress::Complete { consumed: parser.line_bytes() });
            }
            DataBlock::None if line.first().is_some_and(u8::is_ascii_uppercase) && is_http(parser, bytes) => {
                return Err(HTTP_REQUEST_ERROR);
            }
            DataBlock::None => return Ok(Progress::Complete { consumed: parser.line_bytes() }),
        }
    }
    Ok(parser.advance_block(bytes, BAD_CHUNK_ERROR))
}

const LINE_TOO_LONG_ERROR: ProtocolError = ProtocolError::from_static("CLIENT_ERROR line too long");
const UNAUTHENTICATED_ERROR: ProtocolError = ProtocolError::from_static("CLIENT_ERROR unauthenticated");
const HTTP_REQUEST_ERROR: ProtocolError =
    ProtocolError::from_static("CLIENT_ERROR this port speaks memcached's protocol, not HTTP");

#[cold]
fn wrong_protocol_error(bytes: &[u8]) -> ProtocolError {
    ProtocolError::from_static(match bytes.first() {
        Some(b'*') => "CLIENT_ERROR this port speaks memcached's protocol, not Redis's",
        _ => "CLIENT_ERROR binary request on a connection that began with the text protocol",
    })
}

/// Returns whether an incomplete line already exceeds the length limit.
#[cold]
fn is_line_too_long(bytes: &[u8], limits: &RequestLimits) -> bool {
    let is_retrieval = [&b"get "[..], b"gets ", b"gat ", b"gats "].iter().any(|name| bytes.starts_with(name));
    bytes.len()
        > if is_retrieval && !limits.unauthenticated { RETRIEVAL_LINE_BYTES_MAX } else { LINE_BYTES_MAX }
}

#[cold]
fn is_http(parser: &Parser, bytes: &[u8]) -> bool {
    parser.token(bytes, parser.token_count() - 1).starts_with(b"HTTP/")
}

#[inline]
fn tokenize_line(parser: &mut Parser, line: &[u8]) {
    let mut at = 0;
    while let Some(byte) = line.get(at) {
        if *byte == b' ' {
            at += 1;
            continue;
        }
        let length = memchr::memchr(b' ', &line[at..]).unwrap_or(line.len() - at);
        parser.push_token(at, length);
        at += length + 1;
    }
    if parser.token_count() == 0 {
        // Even an empty line gets a reply.
        parser.push_token(0, 0);
    }
}

/// The data block that follows a command line.
enum DataBlock {
    None,
    Length(u64),
    /// The command needs a data block, but its line has no valid length.
    Invalid(&'static [u8]),
}

#[inline]
fn expected_data_block(parser: &Parser, bytes: &[u8]) -> DataBlock {
    let word = match (parser.token(bytes, 0), parser.token_count()) {
        (b"set" | b"add" | b"replace" | b"append" | b"prepend", 5 | 6) | (b"cas", 6 | 7) => 4,
        (b"ms", 3..) => 2,
        (b"ms", 2) => return DataBlock::Invalid(BAD_FORMAT_ERROR),
        (b"set" | b"add" | b"replace" | b"append" | b"prepend" | b"cas" | b"ms", _) => {
            return DataBlock::Invalid(b"");
        }
        _ => return DataBlock::None,
    };
    match parse_u64(parser.token(bytes, word)) {
        Some(length) if length <= BLOCK_BYTES_MAX => DataBlock::Length(length),
        _ => DataBlock::Invalid(BAD_FORMAT_ERROR),
    }
}

/// Parses an unsigned integer like memcached, allowing leading zeros.
#[inline]
pub fn parse_u64(digits: &[u8]) -> Option<u64> {
    if digits.is_empty() {
        return None;
    }
    digits.iter().try_fold(0u64, |number, digit| {
        let digit = digit.wrapping_sub(b'0');
        if digit > 9 { None } else { number.checked_mul(10)?.checked_add(digit.into()) }
    })
}

/// Translates a Redis error into a memcached error prefix and message.
pub(super) fn to_memcached_error(text: &[u8]) -> (&'static str, &[u8]) {
    let rest = text.strip_prefix(b"ERR ").unwrap_or(text);
    let code_bytes = rest.iter().position(|byte| *byte == b' ').unwrap_or(rest.len());
    let (code, after) = rest.split_at(code_bytes);
    match code {
        b"ERROR" | b"ERROR:" | b"CLIENT_ERROR" | b"SERVER_ERROR" => ("", rest),
        b"NOAUTH" => ("CLIENT_ERROR ", b"unauthenticated"),
        b"WRONGPASS" => ("CLIENT_ERROR ", b"authentication failure"),
        b"WRONGTYPE" | b"NOPERM" => ("CLIENT_ERROR", after),
        b"OOM" => ("SERVER_ERROR ", b"out of memory storing object"),
        _ => ("SERVER_ERROR ", rest),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::{Args, Protocol, Reply};

    /// Parses input that arrives in chunks, as the reactor does. Returns each request's arguments and any
    /// protocol error.
    fn parse_requests(chunks: &[&[u8]]) -> (Vec<Vec<Vec<u8>>>, Option<ProtocolError>) {
        let limits = RequestLimits { bulk_bytes_max: 100_000, ..RequestLimits::default() };
        let (mut parser, mut buffer, mut found) = (Parser::default(), Vec::new(), Vec::new());
        for chunk in chunks {
            buffer.extend_from_slice(chunk);
            let mut at = 0;
            loop {
                match advance_parser(&mut parser, &buffer[at..], &limits) {
                    Ok(Progress::Complete { consumed }) => {
                        let args: Args<'_> = parser.args(&buffer[at..]);
                        found.push(args.to_vec());
                        parser.reset();
                        at += consumed;
                    }
                    Ok(Progress::Incomplete { keep }) => {
                        buffer = buffer[at..at + keep].to_vec();
                        break;
                    }
                    Err(error) => return (found, Some(error)),
                }
            }
        }
        (found, None)
    }

    fn args(args: &[&str]) -> Vec<Vec<u8>> {
        args.iter().map(|word| word.as_bytes().to_vec()).collect()
    }

    #[test]
    fn data_block_follows_the_key_and_is_binary_safe() {
        let (found, error) =
            parse_requests(&[b"set k 1 0 4 noreply\r\n\r\n\0x\r\nget  a b \n\nms k 2 T0\r\nxy\r\nmn\r\n"]);
        let expected = [
            args(&["set", "k", "\r\n\0x", "1", "0", "4", "noreply"]),
            args(&["get", "a", "b"]),
            args(&[""]),
            args(&["ms", "k", "xy", "2", "T0"]),
            args(&["mn"]),
        ];
        assert_eq!((found.as_slice(), error), (&expected[..], None));
    }

    #[test]
    fn wrong_data_length_is_reported_and_parsing_continues() {
        let (found, _) = parse_requests(&[b"set k 0 0 3 noreply\r\nabcd\r\nget a\r\n"]);
        assert_eq!(found, [args(&["bad data chunk", "noreply"]), args(&[""]), args(&["get", "a"])]);
    }

    #[test]
    fn invalid_length_is_reported_and_no_data_block_is_read() {
        for length in ["-1", "x", "2147483646", "99999999999999999999"] {
            let (found, _) = parse_requests(&[format!("set k 5 0 {length} 1\r\nget a\r\n").as_bytes()]);
            assert_eq!(found, [args(&["bad command line format", "1"]), args(&["get", "a"])], "{length}");
        }
        assert_eq!(parse_requests(&[b"set k 0 0\r\n"]).0, [args(&["", "0"])]);
    }

    #[test]
    fn other_protocols_and_overlong_lines_get_a_descriptive_error() {
        for (sent, expected) in [
            (&b"\x80\x01"[..], "binary"),
            (b"*1\r\n$4\r\nPING\r\n", "Redis"),
            (b"GET / HTTP/1.1\r\n", "HTTP"),
            (&[b'x'; 3_000], "too long"),
        ] {
            let (found, error) = parse_requests(&[sent]);
            let error = String::from_utf8(error.unwrap().0.into_owned()).unwrap();
            assert!(found.is_empty() && error.contains(expected), "{error}");
        }
        let keys = format!("get {}\r\n", "key ".repeat(10_000));
        let chunks: Vec<&[u8]> = keys.as_bytes().chunks(1_000).collect();
        assert_eq!(parse_requests(&chunks).0[0].len(), 10_001);
    }

    #[test]
    fn redis_errors_are_translated_to_memcached_errors() {
        for (text, expected) in [
            ("ERROR", "ERROR\r\n"),
            ("CLIENT_ERROR bad data chunk", "CLIENT_ERROR bad data chunk\r\n"),
            ("ERR SERVER_ERROR a", "SERVER_ERROR a\r\n"),
            ("ERR some\\nthing", "SERVER_ERROR some\\nthing\r\n"),
            ("WRONGTYPE Operation", "CLIENT_ERROR Operation\r\n"),
            ("OOM command not allowed", "SERVER_ERROR out of memory storing object\r\n"),
            ("LOADING it", "SERVER_ERROR LOADING it\r\n"),
        ] {
            let mut reply = Reply::new(Protocol::Memcached);
            reply.error(text);
            assert_eq!(String::from_utf8(reply.take_all()).unwrap(), expected);
        }
    }

    fn request_bytes_strategy() -> impl Strategy<Value = Vec<u8>> {
        let data = prop_oneof![Just(0usize), 1..40usize, Just(33_000usize), Just(110_000usize)];
        let set = (data, any::<bool>()).prop_map(|(length, right)| {
            let mut text = format!("set key 0 0 {length}\r\n").into_bytes();
            text.extend((0..length + usize::from(!right)).map(|at| b"ab\r\n"[at % 4]));
            text.extend_from_slice(b"\r\n");
            text
        });
        let line = "(get|mg|delete|x)( [a-z]{1,5}){0,4}\r?\n".prop_map(String::into_bytes);
        proptest::collection::vec(prop_oneof![set, line], 1..8).prop_map(|parts| parts.concat())
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]
        #[test]
        fn request_parsing_is_independent_of_chunk_boundaries(
            text in request_bytes_strategy(),
            cuts in proptest::collection::vec(any::<proptest::sample::Index>(), 0..6),
        ) {
            let mut offsets: Vec<usize> = cuts.iter().map(|cut| cut.index(text.len())).collect();
            offsets.extend([0, text.len()]);
            offsets.sort_unstable();
            let chunks: Vec<&[u8]> = offsets.windows(2).map(|pair| &text[pair[0]..pair[1]]).collect();
            prop_assert_eq!(parse_requests(&chunks), parse_requests(&[&text]));
        }
    }
}
