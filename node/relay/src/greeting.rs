//! The handshake with which the relay introduces a client to the primary before it forwards any data.
//!
//! The primary replies `+OK` when it accepts the client. No client data is therefore lost to a node that is
//! no longer the primary, and the relay can retry with the new one.

use std::net::SocketAddr;

const ACCEPTED: &[u8] = b"+OK\r\n";
/// The node does not currently serve the plain port.
const NOT_HERE: &[u8] = b"-TRYAGAIN";

/// The primary's response to the handshake.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    /// More bytes are needed.
    Unclear,
    Accepted,
    /// Another node is the primary.
    NotHere,
    /// An error, to be forwarded to the client.
    Refused,
}

/// Encodes the handshake command that identifies the client. A loopback address is meaningless on another
/// host, so it is sent as `-`, and the primary reports the relay's host instead. For a memcached client,
/// `memcached_port` is the port to which it connected.
pub fn command(client: Option<SocketAddr>, token: &str, memcached_port: Option<u16>) -> Vec<u8> {
    let shown = client.filter(|address| !address.ip().to_canonical().is_loopback());
    let address = shown.map_or_else(|| "-".to_owned(), |address| address.to_string());
    let port = memcached_port.map(|port| port.to_string());
    let words = ["AUTH", "internal connection", "RELAY", &address, token].into_iter().chain(port.as_deref());
    let words: Vec<&str> = words.collect();
    let mut command = format!("*{}\r\n", words.len());
    for word in words {
        command += &format!("${}\r\n{word}\r\n", word.len());
    }
    command.into_bytes()
}

/// Length of a header in memcached's binary protocol.
pub const BINARY_HEADER_BYTES: usize = 24;
const BINARY_REQUEST: u8 = 0x80;
const BINARY_RESPONSE: u8 = 0x81;
const TEMPORARY_FAILURE: u8 = 0x86;

/// Translates a RESP error for a memcached client. `received` is the start of the client's input, which
/// reveals its protocol.
pub fn for_memcached(error: &[u8], received: &[u8]) -> Vec<u8> {
    let line = error.strip_prefix(b"-").unwrap_or(error);
    if received.len() < BINARY_HEADER_BYTES || received[0] != BINARY_REQUEST {
        return [b"SERVER_ERROR ", line].concat();
    }
    let (opcode, opaque, message) = (received[1], &received[12..16], line.trim_ascii_end());
    let start = [BINARY_RESPONSE, opcode, 0, 0, 0, 0, 0, TEMPORARY_FAILURE];
    [&start[..], &(message.len() as u32).to_be_bytes(), opaque, &[0; 8], message].concat()
}

/// Classifies the handshake response from the bytes received so far.
pub fn answer(received: &[u8]) -> Answer {
    let begins = |with: &[u8]| received.iter().zip(with).all(|(a, b)| a == b);
    match received.len() {
        length if length >= ACCEPTED.len() && begins(ACCEPTED) => Answer::Accepted,
        length if length >= NOT_HERE.len() && begins(NOT_HERE) => Answer::NotHere,
        _ if begins(ACCEPTED) || begins(NOT_HERE) => Answer::Unclear,
        _ => Answer::Refused,
    }
}

/// Length of the [`Answer::Accepted`] response. Any bytes after it belong to the client.
pub const ACCEPTED_BYTES: usize = ACCEPTED.len();

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn handshake_includes_the_client_address_unless_it_is_local() {
        let from = |address: &str| String::from_utf8(command(address.parse().ok(), "ab", None)).unwrap();
        let expected = "*5\r\n$4\r\nAUTH\r\n$19\r\ninternal connection\r\n$5\r\nRELAY\r\n$10\r\n10.0.0.1:5\r\n$2\r\nab\r\n";
        assert_eq!(from("10.0.0.1:5"), expected);
        let memcached = String::from_utf8(command(None, "ab", Some(11211))).unwrap();
        assert!(
            memcached.starts_with("*6\r\n") && memcached.ends_with("$2\r\nab\r\n$5\r\n11211\r\n"),
            "{memcached}"
        );
        for local in ["127.0.0.1:5", "[::1]:5", "[::ffff:127.0.0.1]:5", ""] {
            assert!(from(local).contains("$1\r\n-\r\n"), "{local}");
        }
    }

    #[test]
    fn memcached_clients_get_errors_in_their_own_protocol() {
        assert_eq!(for_memcached(b"-ERR max\r\n", b"get k\r\n"), b"SERVER_ERROR ERR max\r\n");
        let noop = b"\x80\x0a\0\0\0\0\0\0\0\0\0\0opaq\0\0\0\0\0\0\0\0";
        let response = b"\x81\x0a\0\0\0\0\0\x86\0\0\0\x07opaq\0\0\0\0\0\0\0\0ERR max";
        assert_eq!(for_memcached(b"-ERR max\r\n", noop), response);
    }

    #[test]
    fn handshake_response_is_classified_as_soon_as_it_is_unambiguous() {
        for (received, expected) in [
            ("", Answer::Unclear),
            ("+O", Answer::Unclear),
            ("+OK\r\n", Answer::Accepted),
            ("+OK\r\n+PONG\r\n", Answer::Accepted),
            ("-TRY", Answer::Unclear),
            ("-TRYAGAIN this", Answer::NotHere),
            ("-ERR max", Answer::Refused),
            ("+PONG\r\n", Answer::Refused),
        ] {
            assert_eq!(answer(received.as_bytes()), expected, "{received}");
        }
    }
}
