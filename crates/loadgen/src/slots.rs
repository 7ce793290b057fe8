//! Hash slot computation and parsing of the CLUSTER SLOTS reply.

use crate::resp::Value;

/// Number of hash slots.
pub(crate) const SLOT_COUNT: usize = 16_384;

/// Returns the hash slot of a key. If the key has a hash tag (the text between the first `{` and the next
/// `}`), only the tag is hashed.
///
/// Source: Redis cluster specification, "Key distribution model" and "Hash tags".
pub(crate) fn key_slot(key: &[u8]) -> usize {
    usize::from(crc16(hash_tag(key).unwrap_or(key))) % SLOT_COUNT
}

fn hash_tag(key: &[u8]) -> Option<&[u8]> {
    let open = memchr::memchr(b'{', key)?;
    let rest = key.get(open + 1..)?;
    let close = memchr::memchr(b'}', rest)?;
    rest.get(..close).filter(|tag| !tag.is_empty())
}

/// CRC16-XMODEM: polynomial 0x1021, initial value 0, not reflected.
fn crc16(bytes: &[u8]) -> u16 {
    bytes.iter().fold(0, |crc, &byte| (crc << 8) ^ CRC_TABLE[usize::from((crc >> 8) as u8 ^ byte)])
}

const CRC_TABLE: [u16; 256] = crc_table();

const fn crc_table() -> [u16; 256] {
    let mut table = [0; 256];
    let mut index = 0;
    while index < 256 {
        let mut crc = (index as u16) << 8;
        let mut bit = 0;
        while bit < 8 {
            crc = if crc & 0x8000 == 0 { crc << 1 } else { (crc << 1) ^ 0x1021 };
            bit += 1;
        }
        table[index] = crc;
        index += 1;
    }
    table
}

/// The slots `start..=end` and the primary that serves them. An empty host means the host that was queried.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SlotRange {
    pub start: usize,
    pub end: usize,
    pub host: String,
    pub port: u16,
}

/// Extracts the primary of each range from a CLUSTER SLOTS reply, skipping invalid ranges.
///
/// Returns `None` if the reply is not an array, for example an error.
pub(crate) fn parse_slot_ranges(reply: &Value) -> Option<Vec<SlotRange>> {
    let Value::Array(rows) = reply else {
        return None;
    };
    Some(rows.iter().filter_map(parse_slot_range).collect())
}

fn parse_slot_range(row: &Value) -> Option<SlotRange> {
    let Value::Array(fields) = row else {
        return None;
    };
    let [Value::Integer(start), Value::Integer(end), Value::Array(primary), ..] = fields.as_slice() else {
        return None;
    };
    let [host, Value::Integer(port), ..] = primary.as_slice() else {
        return None;
    };
    let host = match host {
        Value::Text(bytes) if bytes != b"?" => String::from_utf8(bytes.clone()).ok()?,
        Value::Nil => String::new(),
        _ => return None,
    };
    let (start, end) = (usize::try_from(*start).ok()?, usize::try_from(*end).ok()?);
    let range = SlotRange { start, end, host, port: u16::try_from(*port).ok()? };
    (start <= end && end < SLOT_COUNT).then_some(range)
}

/// Split `host:port`, the format of a node's address in MOVED and ASK. The host may be empty or an IPv6
/// address.
pub(crate) fn split_host_port(endpoint: &str) -> Option<(&str, u16)> {
    let (host, port) = endpoint.rsplit_once(':')?;
    Some((host, port.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slots_agree_with_the_cluster_specification() {
        assert_eq!(crc16(b"123456789"), 0x31C3);
        assert_eq!(key_slot(b"foo"), 12_182);
        assert_eq!(key_slot(b"{user1000}.following"), key_slot(b"user1000"));
        assert_eq!(key_slot(b"foo{}{bar}"), usize::from(crc16(b"foo{}{bar}")) % SLOT_COUNT);
        assert_eq!(key_slot(b"foo{{bar}}zap"), key_slot(b"{bar"));
    }

    fn row(start: i64, end: i64, host: Value, port: i64) -> Value {
        let node = Value::Array(vec![host, Value::Integer(port), Value::Text(b"id".to_vec())]);
        Value::Array(vec![Value::Integer(start), Value::Integer(end), node])
    }

    #[test]
    fn slot_ranges_include_their_primary_address() {
        let reply = Value::Array(vec![
            row(0, 99, Value::Text(b"127.0.0.1".to_vec()), 7000),
            row(100, 16_383, Value::Nil, 7001),
        ]);
        let ranges = parse_slot_ranges(&reply).unwrap();
        assert_eq!(ranges[0], SlotRange { start: 0, end: 99, host: "127.0.0.1".into(), port: 7000 });
        assert_eq!((ranges[1].host.as_str(), ranges[1].port), ("", 7001));
    }

    #[test]
    fn invalid_ranges_are_skipped() {
        let host = || Value::Text(b"h".to_vec());
        let rows = vec![
            row(0, 16_384, host(), 1),
            row(-1, 5, host(), 1),
            row(9, 8, host(), 1),
            row(1, 2, host(), 70_000),
        ];
        assert_eq!(parse_slot_ranges(&Value::Array(rows)), Some(Vec::new()));
        assert_eq!(parse_slot_ranges(&Value::Error(b"ERR".to_vec())), None);
    }

    #[test]
    fn endpoints_split_at_the_last_colon() {
        assert_eq!(split_host_port("::1:7000"), Some(("::1", 7000)));
        assert_eq!(split_host_port(":7000"), Some(("", 7000)));
        assert_eq!(split_host_port("host"), None);
    }
}
