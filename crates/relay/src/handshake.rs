//! The handshake with which the relay introduces a client to the primary before it forwards any data.
//!
//! The primary replies `+OK` when it accepts the client. No client data is therefore lost to a node that is
//! no longer the primary, and the relay can retry with the new primary.

use std::net::SocketAddr;

const ACCEPTED_REPLY: &[u8] = b"+OK\r\n";
/// The errors that a client would also get from the primary directly. All others concern the handshake.
const CLIENT_ERROR_PREFIXES: [&[u8]; 2] = [b"-ERR max number of clients", b"-DENIED"];
/// The maximum length of the response.
pub(crate) const RESPONSE_BYTES_MAX: usize = 512;

/// The primary's response to the handshake.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HandshakeResponse {
    /// More bytes are needed.
    Incomplete,
    Accepted,
    /// The route is outdated, or the node has not learned that it is the primary.
    Retry,
    /// An error, to be forwarded to the client.
    Refused,
}

/// Encodes the handshake command that identifies the client. `client` is `None` for a client on this machine, which
/// protected mode admits. It is sent as `-`, and the primary reports the relay's host instead. For a memcached client,
/// `memcached_port` is the port that the client connected to.
pub(crate) fn encode_handshake(
    client: Option<SocketAddr>,
    token: &str,
    memcached_port: Option<u16>,
) -> Vec<u8> {
    let address = client.map_or_else(|| "-".to_owned(), |address| address.to_string());
    let port = memcached_port.map(|port| port.to_string());
    let args = ["AUTH", "internal connection", "RELAY", &address, token].into_iter().chain(port.as_deref());
    let args: Vec<&str> = args.collect();
    let mut command = format!("*{}\r\n", args.len());
    for arg in args {
        command += &format!("${}\r\n{arg}\r\n", arg.len());
    }
    command.into_bytes()
}

/// Length of a header in memcached's binary protocol.
pub(crate) const BINARY_HEADER_BYTES: usize = 24;
const BINARY_REQUEST_MAGIC: u8 = 0x80;
const BINARY_RESPONSE_MAGIC: u8 = 0x81;
const TEMPORARY_FAILURE_STATUS: u8 = 0x86;

/// Translates a RESP error for a memcached client. `received` is the start of the client's input, which
/// reveals its protocol.
pub(crate) fn to_memcached_error(error: &[u8], received: &[u8]) -> Vec<u8> {
    let line = error.strip_prefix(b"-").unwrap_or(error);
    if received.len() < BINARY_HEADER_BYTES || received[0] != BINARY_REQUEST_MAGIC {
        return [b"SERVER_ERROR ", line].concat();
    }
    let (opcode, opaque, message) = (received[1], &received[12..16], line.trim_ascii_end());
    let start = [BINARY_RESPONSE_MAGIC, opcode, 0, 0, 0, 0, 0, TEMPORARY_FAILURE_STATUS];
    [&start[..], &(message.len() as u32).to_be_bytes(), opaque, &[0; 8], message].concat()
}

/// Classifies the handshake response from the bytes received so far.
pub(crate) fn parse_response(received: &[u8]) -> HandshakeResponse {
    if received.starts_with(ACCEPTED_REPLY) {
        HandshakeResponse::Accepted
    } else if !received.contains(&b'\n') && received.len() < RESPONSE_BYTES_MAX {
        HandshakeResponse::Incomplete
    } else if CLIENT_ERROR_PREFIXES.iter().any(|prefix| received.starts_with(prefix)) {
        HandshakeResponse::Refused
    } else {
        HandshakeResponse::Retry
    }
}

/// Length of the [`HandshakeResponse::Accepted`] response. Any bytes after it belong to the client.
pub(crate) const ACCEPTED_REPLY_BYTES: usize = ACCEPTED_REPLY.len();

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn handshake_includes_the_client_address_unless_it_is_local() {
        let from =
            |address: &str| String::from_utf8(encode_handshake(address.parse().ok(), "ab", None)).unwrap();
        let expected = "*5\r\n$4\r\nAUTH\r\n$19\r\ninternal connection\r\n$5\r\nRELAY\r\n$10\r\n10.0.0.1:5\r\n$2\r\nab\r\n";
        assert_eq!(from("10.0.0.1:5"), expected);
        let memcached = String::from_utf8(encode_handshake(None, "ab", Some(11211))).unwrap();
        assert!(
            memcached.starts_with("*6\r\n") && memcached.ends_with("$2\r\nab\r\n$5\r\n11211\r\n"),
            "{memcached}"
        );
        assert!(from("").contains("$1\r\n-\r\n"));
    }

    #[test]
    fn memcached_clients_get_errors_in_their_own_protocol() {
        assert_eq!(to_memcached_error(b"-ERR max\r\n", b"get k\r\n"), b"SERVER_ERROR ERR max\r\n");
        let noop = b"\x80\x0a\0\0\0\0\0\0\0\0\0\0opaq\0\0\0\0\0\0\0\0";
        let response = b"\x81\x0a\0\0\0\0\0\x86\0\0\0\x07opaq\0\0\0\0\0\0\0\0ERR max";
        assert_eq!(to_memcached_error(b"-ERR max\r\n", noop), response);
    }

    #[test]
    fn handshake_response_is_forwarded_only_if_it_concerns_the_client() {
        for (received, expected) in [
            ("", HandshakeResponse::Incomplete),
            ("+O", HandshakeResponse::Incomplete),
            ("+OK\r\n", HandshakeResponse::Accepted),
            ("+OK\r\n+PONG\r\n", HandshakeResponse::Accepted),
            ("-TRY", HandshakeResponse::Incomplete),
            ("-TRYAGAIN this\r\n", HandshakeResponse::Retry),
            ("-WRONGPASS invalid\r\n", HandshakeResponse::Retry),
            ("-ERR max number of clients reached\r\n", HandshakeResponse::Refused),
            ("+PONG\r\n", HandshakeResponse::Retry),
        ] {
            assert_eq!(parse_response(received.as_bytes()), expected, "{received}");
        }
    }
}
