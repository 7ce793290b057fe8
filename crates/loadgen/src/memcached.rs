//! Scans memcached's replies to single-key requests, for both the classic text commands and the meta
//! commands.

use crate::resp::{ProtocolError, REPLY_BYTES_MAX, Reply, ReplyKind};

const END_LINE_BYTES: usize = b"END\r\n".len();

/// Finds the end of the first reply. Returns `Ok(None)` if more bytes are needed.
pub(crate) fn scan_reply(bytes: &[u8]) -> Result<Option<Reply>, ProtocolError> {
    let Some(end) = memchr::memchr(b'\n', bytes) else {
        return if bytes.len() > REPLY_BYTES_MAX { Err(ProtocolError::TooLong) } else { Ok(None) };
    };
    let line = bytes[..end].trim_ascii_end();
    let mut tokens = line.split(|&byte| byte == b' ');
    let (kind, more) = match tokens.next().unwrap_or_default() {
        b"VALUE" => (ReplyKind::Value, parse_length(tokens.nth(2))? + 2 + END_LINE_BYTES),
        b"VA" => (ReplyKind::Value, parse_length(tokens.next())? + 2),
        b"STORED" | b"HD" => (ReplyKind::Value, 0),
        b"END" | b"EN" => (ReplyKind::Nil, 0),
        b"ERROR" | b"CLIENT_ERROR" | b"SERVER_ERROR" | b"NOT_STORED" | b"NS" => (ReplyKind::Error, 0),
        other => return Err(ProtocolError::UnknownType(other.first().copied().unwrap_or(b'\n'))),
    };
    let len = end + 1 + more;
    Ok((len <= bytes.len()).then_some(Reply { kind, len }))
}

fn parse_length(token: Option<&[u8]>) -> Result<usize, ProtocolError> {
    let text = token.and_then(|token| std::str::from_utf8(token).ok());
    let length = text.and_then(|text| text.parse().ok()).ok_or(ProtocolError::BadLength)?;
    if length > REPLY_BYTES_MAX { Err(ProtocolError::TooLong) } else { Ok(length) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reply_is_detected_only_when_complete() {
        for (complete, kind) in [
            (b"VALUE key:1 0 5\r\nab\r\nc\r\nEND\r\n".as_slice(), ReplyKind::Value),
            (b"VALUE key:1 0 0\r\n\r\nEND\r\n", ReplyKind::Value),
            (b"END\r\n", ReplyKind::Nil),
            (b"STORED\r\n", ReplyKind::Value),
            (b"VA 3\r\nabc\r\n", ReplyKind::Value),
            (b"VA 3 f0\r\nabc\r\n", ReplyKind::Value),
            (b"EN\r\n", ReplyKind::Nil),
            (b"HD\r\n", ReplyKind::Value),
            (b"SERVER_ERROR out of memory storing object\r\n", ReplyKind::Error),
        ] {
            for cut in 0..complete.len() {
                assert_eq!(scan_reply(&complete[..cut]), Ok(None), "cut at {cut} of {complete:?}");
            }
            let more = [complete, b"END\r\n"].concat();
            assert_eq!(scan_reply(&more), Ok(Some(Reply { kind, len: complete.len() })));
        }
    }

    #[test]
    fn malformed_reply_is_a_protocol_error() {
        assert_eq!(scan_reply(b"+OK\r\n"), Err(ProtocolError::UnknownType(b'+')));
        assert_eq!(scan_reply(b"VALUE key:1 0\r\n"), Err(ProtocolError::BadLength));
        assert_eq!(scan_reply(b"VA 99999999999\r\n"), Err(ProtocolError::TooLong));
    }
}
