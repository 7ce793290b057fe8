use proptest::prelude::*;

use super::*;

/// Feeds `stream` to a parser in chunks, as a connection does. Returns the parsed commands and the first
/// error, if any.
fn parse(stream: &[u8], cuts: &[usize]) -> (Vec<Vec<Vec<u8>>>, Option<ProtocolError>) {
    parse_with_limits(stream, cuts, &RequestLimits::default())
}

fn parse_with_limits(
    stream: &[u8],
    cuts: &[usize],
    limits: &RequestLimits,
) -> (Vec<Vec<Vec<u8>>>, Option<ProtocolError>) {
    let mut parser = Parser::default();
    let mut buffer: Vec<u8> = Vec::new();
    let mut commands = Vec::new();
    let mut rest = stream;
    let mut cuts = cuts.iter().copied().cycle();
    while !rest.is_empty() {
        let mut piece = cuts.next().unwrap_or(usize::MAX).clamp(1, rest.len());
        if let Some((large, missing)) = parser.pending_large_bulk().filter(|(_, missing)| *missing > 0) {
            piece = piece.min(missing).min(large.capacity() - large.len());
            large.extend_from_slice(&rest[..piece]);
        } else {
            buffer.extend_from_slice(&rest[..piece]);
        }
        rest = &rest[piece..];
        let mut at = 0;
        loop {
            match parser.advance(&buffer[at..], limits) {
                Ok(Progress::Complete { consumed }) => {
                    commands.push(parser.args(&buffer[at..]).to_vec());
                    parser.reset();
                    at += consumed;
                }
                Ok(Progress::Incomplete { keep }) => {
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

fn encode(commands: &[Vec<Vec<u8>>]) -> Vec<u8> {
    let mut stream = Vec::new();
    for command in commands {
        stream.extend_from_slice(format!("*{}\r\n", command.len()).as_bytes());
        for arg in command {
            stream.extend_from_slice(format!("${}\r\n", arg.len()).as_bytes());
            stream.extend_from_slice(arg);
            stream.extend_from_slice(b"\r\n");
        }
    }
    stream
}

fn command() -> impl Strategy<Value = Vec<Vec<u8>>> {
    let arg = prop_oneof![
        8 => proptest::collection::vec(any::<u8>(), 0..40),
        1 => (32_000usize..70_000, any::<u8>()).prop_map(|(length, byte)| vec![byte; length]),
    ];
    proptest::collection::vec(arg, 1..6)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(96))]
    #[test]
    fn command_parsing_is_independent_of_chunk_boundaries(
        commands in proptest::collection::vec(command(), 1..6),
        cuts in proptest::collection::vec(prop_oneof![1usize..40, 1_000usize..40_000], 1..8),
    ) {
        prop_assert_eq!(parse(&encode(&commands), &cuts), (commands, None));
    }

    #[test]
    fn arbitrary_bytes_never_cause_a_panic(
        stream in proptest::collection::vec(prop_oneof![
            3 => proptest::sample::select(b"*$0123456789-\r\n\"'\\ ".to_vec()), 1 => any::<u8>()], 0..300),
        cuts in proptest::collection::vec(1usize..50, 1..5),
    ) {
        let (commands, error) = parse(&stream, &[usize::MAX]);
        prop_assert_eq!(parse(&stream, &cuts), (commands, error));
    }
}

fn parse_error(stream: &str) -> String {
    parse_error_with_limits(stream, &RequestLimits::default())
}

fn parse_error_with_limits(stream: &str, limits: &RequestLimits) -> String {
    let (_, error) = parse_with_limits(stream.as_bytes(), &[usize::MAX], limits);
    error.map(|error| String::from_utf8(error.0.into_owned()).unwrap()).unwrap_or_default()
}

#[test]
fn malformed_requests_get_the_same_errors_as_in_redis() {
    assert_eq!(parse_error("*abc\r\n"), "Protocol error: invalid multibulk length");
    assert_eq!(parse_error("*9999999999\r\n"), "Protocol error: invalid multibulk length");
    assert_eq!(parse_error("*1\r\n:1\r\n"), "Protocol error: expected '$', got ':'");
    assert_eq!(parse_error("*1\r\n\n\r\n"), "Protocol error: expected '$', got '\n'");
    for line_break in ["*1\rX", "*1\r\n$4\rX", "*1\r\n$4\r\nPING\rX", "*1\r\n$4\r\nPINGX\n"] {
        assert_eq!(parse_error(line_break), "Protocol error: invalid CRLF in request");
    }
    assert_eq!(parse_error("*1\r\n$-1\r\n"), "Protocol error: invalid bulk length");
    assert_eq!(parse_error("*1\r\n$536870913\r\n"), "Protocol error: invalid bulk length");
    assert_eq!(parse_error("SET \"x\r\n"), "Protocol error: unbalanced quotes in request");
    assert_eq!(parse_error(&"x".repeat(70_000)), "Protocol error: too big inline request");
    assert_eq!(
        parse_error(&format!("*{}", "1".repeat(70_000))),
        "Protocol error: too big mbulk count string"
    );
    assert_eq!(
        parse_error(&format!("*1\r\n${}", "1".repeat(70_000))),
        "Protocol error: too big bulk count string"
    );
}

#[test]
fn incomplete_input_is_not_an_error() {
    for stream in ["*1\r\n:1", "*1\r\n:1\r", "*abc\r", "*1\r\n$4\r\nPINGX", "a\0b\r\nPING\r\n"] {
        assert_eq!(parse(stream.as_bytes(), &[usize::MAX]), (vec![], None), "{stream:?}");
    }
    assert_eq!(parse_error(&("\0".repeat(70_000) + "\n")), "Protocol error: too big inline request");
}

#[test]
fn request_limits_are_enforced() {
    let limits = RequestLimits { bulk_bytes_max: 100, ..RequestLimits::default() };
    assert_eq!(parse_error_with_limits("*99\r\n$100\r\n", &limits), "");
    assert_eq!(parse_error_with_limits("*1\r\n$101\r\n", &limits), "Protocol error: invalid bulk length");
    let limits = RequestLimits { unauthenticated: true, ..RequestLimits::default() };
    assert_eq!(parse_error_with_limits("*10\r\n$16384\r\n", &limits), "");
    assert_eq!(
        parse_error_with_limits("*11\r\n", &limits),
        "Protocol error: unauthenticated multibulk length"
    );
    assert_eq!(
        parse_error_with_limits("*1\r\n$16385\r\n", &limits),
        "Protocol error: unauthenticated bulk length"
    );
}

#[test]
fn empty_arrays_and_lines_are_empty_commands() {
    let (commands, error) = parse(b"*0\r\n*-1\r\n\r\nPING\r\n", &[usize::MAX]);
    assert_eq!(commands, vec![vec![], vec![], vec![], vec![b"PING".to_vec()]]);
    assert_eq!(error, None);
}

#[test]
fn declared_length_reserves_little_memory_before_data_arrives() {
    let mut parser = Parser::default();
    parser.advance(b"*2000000000\r\n$536870912\r\nabc", &RequestLimits::default()).unwrap();
    assert!(parser.memory_bytes() <= 2 << 20, "{} bytes", parser.memory_bytes());
}

#[test]
fn oversized_command_is_truncated() {
    let limits = RequestLimits { request_bytes_max: 100_000, ..RequestLimits::default() };
    let command = |sizes: &[usize]| {
        let values = sizes.iter().map(|size| vec![b'a'; *size]);
        std::iter::once(b"MSET".to_vec()).chain(values).collect::<Vec<_>>()
    };
    let ping = vec![b"PING".to_vec()];
    let many = [[3, 300]; 400].concat();
    let stream = encode(&[
        command(&[40_000, 59_900]),
        command(&[5, 40_000, 60_001, 5]),
        ping.clone(),
        command(&many),
        ping.clone(),
    ]);
    let beginning = command(&many[..63]);
    let expected = vec![command(&[40_000, 59_900]), command(&[5, 0, 0, 0]), ping.clone(), beginning, ping];
    for cuts in [[usize::MAX, 1], [7, 50_000], [40_000, 1_000], [1, 1]] {
        assert_eq!(parse_with_limits(&stream, &cuts, &limits), (expected.clone(), None));
    }
    let mut wrong = encode(&[command(&[100_000])]);
    wrong.truncate(wrong.len() - 2);
    wrong.extend_from_slice(b"xx");
    assert_eq!(parse_with_limits(&wrong, &[999], &limits), (vec![], Some(INVALID_CRLF_ERROR)));
}

#[test]
fn discarded_input_uses_no_memory() {
    let limits = RequestLimits { request_bytes_max: 1_000_000, ..RequestLimits::default() };
    let mut parser = Parser::default();
    let value = vec![b'x'; 10 << 20];
    let huge = encode(&[vec![b"SET".to_vec(), b"key".to_vec(), value.clone(), value]]);
    let mut buffer = Vec::new();
    for piece in huge.chunks(64 << 10) {
        buffer.extend_from_slice(piece);
        match parser.advance(&buffer, &limits) {
            Ok(Progress::Incomplete { keep }) => buffer.truncate(keep),
            result => {
                assert_eq!(result, Ok(Progress::Complete { consumed: buffer.len() }));
                buffer.clear();
            }
        }
        assert!(parser.memory_bytes() <= 10_000 && buffer.len() < 100);
    }
    assert!(parser.is_truncated() && buffer.is_empty());
}
