//! Memcached's binary protocol. A frame is a 24-byte header followed by a body of extras, key and value.

mod header;
mod response;

pub use header::{Header, HeaderError, Operation};
pub use response::{RequestId, Response, Status};

use super::parser::{Parser, Progress, RequestLimits, UNAUTHENTICATED_BULK_BYTES_MAX};

/// The first byte of every request. No text command begins with it.
pub const REQUEST_MAGIC: u8 = 0x80;
/// The length of a request or response header.
pub const HEADER_BYTES: usize = 24;

/// Continues parsing the request that starts at `bytes[0]`.
///
/// A request has three arguments: the header with the extras, the key, and the value. If the header is
/// malformed or exceeds the limit for unauthenticated clients, the header is the only argument. The remaining
/// input is then discarded, and the dispatcher closes the connection.
#[inline]
pub fn advance_parser(parser: &mut Parser, bytes: &[u8], limits: &RequestLimits) -> Progress {
    if !parser.is_in_block() {
        let Some(header) = Header::read(bytes) else { return Progress::Incomplete { keep: bytes.len() } };
        let body_bytes = u64::from(header.body_bytes);
        if header.validation_error().is_some()
            || (limits.unauthenticated && body_bytes > UNAUTHENTICATED_BULK_BYTES_MAX)
        {
            parser.push_token(0, HEADER_BYTES);
            return Progress::Complete { consumed: bytes.len() };
        }
        let key_start = HEADER_BYTES + header.extras_bytes;
        let value_start = key_start + header.key_bytes;
        if bytes.len() < value_start {
            return Progress::Incomplete { keep: bytes.len() };
        }
        parser.push_token(0, key_start);
        parser.push_token(key_start, header.key_bytes);
        parser.expect_value(value_start, body_bytes - (value_start - HEADER_BYTES) as u64, limits);
    }
    parser.advance_value(bytes)
}

#[cfg(test)]
mod tests;
