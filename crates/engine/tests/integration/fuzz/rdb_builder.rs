//! Hand-built RDB snapshots that cover all types and encodings, including legacy ones that no server writes
//! any more.

use pycluster_store::rdb::crc64::Crc64;
use pycluster_store::rdb::opcode::{self, EncodedLength};

/// A builder for an RDB snapshot.
#[derive(Clone, Debug)]
pub(crate) struct RdbBuilder(pub Vec<u8>);

impl RdbBuilder {
    /// Starts a snapshot with a header such as `REDIS0011`.
    pub(crate) fn new(header: &str) -> Self {
        Self(header.as_bytes().to_vec())
    }

    /// Appends raw bytes.
    pub(crate) fn raw(mut self, bytes: &[u8]) -> Self {
        self.0.extend_from_slice(bytes);
        self
    }

    /// Appends an opcode or a type byte.
    pub(crate) fn opcode(self, number: u8) -> Self {
        self.raw(&[number])
    }

    /// Appends a number in RDB length encoding.
    pub(crate) fn length(self, length: u64) -> Self {
        self.raw(EncodedLength::new(length).as_bytes())
    }

    /// Appends a length-prefixed string.
    pub(crate) fn string(self, text: impl AsRef<[u8]>) -> Self {
        self.length(text.as_ref().len() as u64).raw(text.as_ref())
    }

    /// Appends a type byte and a key, then calls `write` to append the value.
    pub(crate) fn record(self, number: u8, key: &str, write: impl FnOnce(Self) -> Self) -> Self {
        write(self.opcode(number).string(key))
    }

    /// Appends a key whose value is a single string holding a packed structure.
    pub(crate) fn blob(self, number: u8, key: &str, blob: &[u8]) -> Self {
        self.record(number, key, |snapshot| snapshot.string(blob))
    }

    /// Appends a key whose value is a count followed by strings. The count is the number of groups of
    /// `group_size` strings.
    pub(crate) fn string_list(self, number: u8, key: &str, elements: &[&str], group_size: usize) -> Self {
        self.record(number, key, |snapshot| {
            let snapshot = snapshot.length((elements.len() / group_size) as u64);
            elements.iter().fold(snapshot, |snapshot, item| snapshot.string(item))
        })
    }

    /// Appends the EOF opcode and the checksum, and returns the bytes.
    pub(crate) fn finish(self) -> Vec<u8> {
        let snapshot = self.opcode(opcode::OP_EOF);
        let checksum = Crc64::of(&snapshot.0);
        snapshot.raw(&checksum.to_le_bytes()).0
    }
}

/// Parses `item` if it is the canonical text of an integer.
fn parse_integer(item: &str) -> Option<i64> {
    item.parse::<i64>().ok().filter(|value| value.to_string() == item)
}

/// Returns the first of `widths`, in bytes, that can hold `value`.
fn min_int_width(value: i64, widths: &[usize]) -> usize {
    let fits = |bytes: &&usize| value << (64 - 8 * **bytes) >> (64 - 8 * **bytes) == value;
    *widths.iter().find(fits).expect("every i64 fits in eight bytes")
}

/// Encodes a listpack.
pub(crate) fn listpack(elements: &[&str]) -> Vec<u8> {
    let mut body = Vec::new();
    for item in elements {
        let mut element = Vec::new();
        match parse_integer(item) {
            Some(value @ 0..=127) => element.push(value as u8),
            Some(value @ -4_096..=4_095) => {
                element.extend([0xc0 | (value >> 8 & 0x1f) as u8, value as u8]);
            }
            Some(value) => {
                let bytes = min_int_width(value, &[2, 3, 4, 8]);
                element.push(match bytes {
                    2 => 0xf1,
                    3 => 0xf2,
                    4 => 0xf3,
                    _ => 0xf4,
                });
                element.extend(&value.to_le_bytes()[..bytes]);
            }
            None => {
                match item.len() {
                    length @ 0..64 => element.push(0x80 | length as u8),
                    length @ 64..4_096 => element.extend([0xe0 | (length >> 8) as u8, length as u8]),
                    length => {
                        element.push(0xf0);
                        element.extend((length as u32).to_le_bytes());
                    }
                }
                element.extend(item.as_bytes());
            }
        }
        let size = element.len();
        match size {
            0..=127 => element.push(size as u8),
            128..0x3fff => element.extend([(size >> 7) as u8, 0x80 | (size & 0x7f) as u8]),
            _ => element.extend([
                (size >> 14) as u8,
                0x80 | (size >> 7 & 0x7f) as u8,
                0x80 | (size & 0x7f) as u8,
            ]),
        }
        body.extend(element);
    }
    let count = u16::try_from(elements.len()).unwrap_or(u16::MAX);
    [&(body.len() as u32 + 7).to_le_bytes()[..], &count.to_le_bytes(), &body, &[0xff]].concat()
}

/// Encodes a ziplist.
pub(crate) fn ziplist(elements: &[&str]) -> Vec<u8> {
    let (mut body, mut previous, mut tail) = (Vec::new(), 0usize, 10usize);
    for item in elements {
        tail = 10 + body.len();
        let mut entry = Vec::new();
        if previous < 254 {
            entry.push(previous as u8);
        } else {
            entry.push(0xfe);
            entry.extend((previous as u32).to_le_bytes());
        }
        match parse_integer(item) {
            Some(value @ 0..=12) => entry.push(0xf1 + value as u8),
            Some(value) => {
                let bytes = min_int_width(value, &[1, 2, 3, 4, 8]);
                entry.push(match bytes {
                    1 => 0xfe,
                    2 => 0xc0,
                    3 => 0xf0,
                    4 => 0xd0,
                    _ => 0xe0,
                });
                entry.extend(&value.to_le_bytes()[..bytes]);
            }
            None => {
                match item.len() {
                    length @ 0..64 => entry.push(length as u8),
                    length @ 64..0x4000 => entry.extend([0x40 | (length >> 8) as u8, length as u8]),
                    length => {
                        entry.push(0x80);
                        entry.extend((length as u32).to_be_bytes());
                    }
                }
                entry.extend(item.as_bytes());
            }
        }
        previous = entry.len();
        body.extend(entry);
    }
    let count = u16::try_from(elements.len()).unwrap_or(u16::MAX);
    let length = body.len() as u32 + 11;
    [&length.to_le_bytes()[..], &(tail as u32).to_le_bytes(), &count.to_le_bytes(), &body, &[0xff]].concat()
}

/// Encodes a zipmap from alternating names and values, with `unused` padding bytes after each value.
pub(crate) fn zipmap(elements: &[&str], unused: u8) -> Vec<u8> {
    let mut map = vec![u8::try_from(elements.len() / 2).unwrap_or(254).min(254)];
    for (index, item) in elements.iter().enumerate() {
        if item.len() < 254 {
            map.push(item.len() as u8);
        } else {
            map.push(254);
            map.extend((item.len() as u32).to_le_bytes());
        }
        let unused = if index % 2 == 1 { unused } else { 0 };
        if index % 2 == 1 {
            map.push(unused);
        }
        map.extend(item.as_bytes());
        map.extend(vec![b'?'; usize::from(unused)]);
    }
    map.push(0xff);
    map
}

/// Encodes an intset. `values` must be in ascending order.
pub(crate) fn intset(values: &[i64]) -> Vec<u8> {
    let width = values.iter().map(|value| min_int_width(*value, &[2, 4, 8])).max().unwrap_or(2);
    let mut set = [(width as u32).to_le_bytes(), (values.len() as u32).to_le_bytes()].concat();
    values.iter().for_each(|value| set.extend(&value.to_le_bytes()[..width]));
    set
}

/// Encodes a stream id as in the key of a stream node.
pub(crate) fn stream_id(ms: u64, seq: u64) -> Vec<u8> {
    [ms.to_be_bytes(), seq.to_be_bytes()].concat()
}

/// Appends a stream in format `version` (1 to 5) with a group, a consumer and one pending entry. Version 4
/// adds a producer, and version 5 adds an entry released by XNACK.
pub(crate) fn append_stream(snapshot: RdbBuilder, version: u8) -> RdbBuilder {
    let node = listpack(&[
        "2", "1", "1", "name", "0", // Master entry: live count, deleted count, field names.
        "2", "0", "0", "value", "4", // 5-1, with the master entry's field name.
        "3", "1", "0", "gone", "4", // 6-1, deleted.
        "0", "2", "1", "1", "other", "thing", "6", // 7-2, with its own field name.
    ]);
    let numbers = [
        opcode::TYPE_STREAM,
        opcode::TYPE_STREAM_2,
        opcode::TYPE_STREAM_3,
        opcode::TYPE_REDIS_STREAM_4,
        opcode::TYPE_REDIS_STREAM_5,
    ];
    snapshot.record(numbers[usize::from(version) - 1], "stream", |snapshot| {
        let mut snapshot =
            snapshot.length(1).string(stream_id(5, 1)).string(&node).length(2).length(7).length(2);
        if version >= 2 {
            snapshot = snapshot.length(5).length(1).length(6).length(1).length(3);
        }
        snapshot = snapshot.length(1).string("group").length(5).length(1);
        if version >= 2 {
            snapshot = snapshot.length(1);
        }
        snapshot = snapshot.length(if version >= 5 { 2 } else { 1 });
        snapshot = snapshot.raw(&stream_id(5, 1)).raw(&1_000i64.to_le_bytes()).length(7);
        if version >= 5 {
            snapshot = snapshot.raw(&stream_id(7, 2)).raw(&0i64.to_le_bytes()).length(3);
        }
        snapshot = snapshot.length(1).string("consumer").raw(&2_000i64.to_le_bytes());
        if version >= 3 {
            snapshot = snapshot.raw(&3_000i64.to_le_bytes());
        }
        snapshot = snapshot.length(1).raw(&stream_id(5, 1));
        if version >= 5 {
            snapshot = snapshot.length(1).raw(&stream_id(7, 2));
        }
        if version >= 4 {
            snapshot = snapshot.length(100).length(100).length(1).string("producer");
            snapshot = snapshot.length(1).string("message").length(5).length(1).length(1).length(0);
        }
        snapshot
    })
}

/// Builds a Redis 8.12 snapshot with the record types added after Redis 8.4.
pub(crate) fn redis_8_12_snapshot() -> RdbBuilder {
    let snapshot = RdbBuilder::new("REDIS0017")
        .opcode(opcode::OP_REDIS_HASH_TEMPLATE)
        .length(7)
        .length(2)
        .string("a")
        .string("name")
        .opcode(opcode::OP_SELECT_DB)
        .length(0)
        .opcode(opcode::OP_REDIS_NO_EVICTION)
        .opcode(opcode::OP_REDIS_KEY_META)
        .length(2)
        .raw(b"\x01\x02\x03\x04\x02\x09\x00")
        .raw(b"\x05\x06\x07\x08\x05\x04more\x01\x01\x00")
        .record(opcode::TYPE_STRING, "text", |snapshot| snapshot.string("value"))
        .blob(
            opcode::TYPE_REDIS_HASH_TEMPLATE_LISTPACK_REF,
            "hash of a listpack",
            &listpack(&["7", "1", "two"]),
        )
        .record(opcode::TYPE_REDIS_HASH_TEMPLATE_REF, "hash of values", |snapshot| {
            snapshot.length(7).string("1").string("two")
        });
    append_stream(snapshot, 5)
}

/// Builds a Redis snapshot with every kind of record.
pub(crate) fn redis_snapshot() -> RdbBuilder {
    let pairs = ["a", "1", "b", "two", "long", &"x".repeat(300), "-70000", "9223372036854775807"];
    let scores = ["a", "1", "b", "2.5", "c", "-inf"];
    let long = "y".repeat(20_000);
    let snapshot = RdbBuilder::new("REDIS0012")
        .opcode(opcode::OP_AUX)
        .string("redis-ver")
        .string("8.0.0")
        .opcode(opcode::OP_AUX)
        .string("ctime")
        .raw(&[opcode::STRING_INT32, 1, 2, 3, 4])
        .opcode(opcode::OP_MODULE_AUX)
        .length(0x1234_5678_9abc)
        .length(2)
        .length(1)
        .length(1)
        .length(5)
        .length(3)
        .raw(&1.5f32.to_le_bytes())
        .length(4)
        .raw(&1.5f64.to_le_bytes())
        .length(5)
        .string("words")
        .length(0)
        .opcode(opcode::OP_FUNCTION)
        .string("#!lua name=library")
        .opcode(opcode::OP_SELECT_DB)
        .length(0)
        .opcode(opcode::OP_RESIZE_DB)
        .length(30)
        .length(2)
        .opcode(opcode::OP_SLOT_INFO)
        .length(16_000)
        .length(3)
        .length(0)
        .string_list(opcode::TYPE_STRING, "", &[], 1);
    // The record above has an empty key, and its count of 0 serves as the length of its value.
    let snapshot = snapshot
        .record(opcode::TYPE_STRING, "text", |snapshot| snapshot.string("value"))
        .record(opcode::TYPE_STRING, "int8", |snapshot| snapshot.raw(&[opcode::STRING_INT8, 0x85]))
        .record(opcode::TYPE_STRING, "int16", |snapshot| snapshot.raw(&[opcode::STRING_INT16, 0x00, 0x80]))
        .record(opcode::TYPE_STRING, "int32", |snapshot| {
            snapshot.raw(&[opcode::STRING_INT32, 0xff, 0xff, 0xff, 0x7f])
        })
        .record(opcode::TYPE_STRING, "digits", |snapshot| snapshot.string("1234567890123456789"))
        .record(opcode::TYPE_STRING, "large", |snapshot| snapshot.string(&long))
        .record(opcode::TYPE_STRING, "packed", |snapshot| {
            snapshot.opcode(opcode::STRING_LZF).length(9).length(50).raw(b"\x01aa\xe0\x25\x00\x01aa")
        })
        .opcode(opcode::OP_EXPIRY_MS)
        .raw(&32_503_680_000_000i64.to_le_bytes())
        .record(opcode::TYPE_STRING, "later", |snapshot| snapshot.string("ms"))
        .opcode(opcode::OP_EXPIRY_S)
        .raw(&2_000_000_000i32.to_le_bytes())
        .opcode(opcode::OP_IDLE)
        .length(100)
        .record(opcode::TYPE_STRING, "later in seconds", |snapshot| snapshot.string("s"))
        .opcode(opcode::OP_EXPIRY_MS)
        .raw(&1i64.to_le_bytes())
        .opcode(opcode::OP_FREQUENCY)
        .raw(&[200])
        .record(opcode::TYPE_STRING, "over", |snapshot| snapshot.string("gone"));
    let snapshot = snapshot
        .string_list(opcode::TYPE_LIST, "list", &["a", "1", "-1", &long, "b"], 1)
        .blob(opcode::TYPE_LIST_ZIPLIST, "list of a ziplist", &ziplist(&pairs))
        .record(opcode::TYPE_LIST_QUICKLIST, "list of ziplists", |snapshot| {
            snapshot
                .length(2)
                .string(ziplist(&pairs))
                .string(ziplist(&["12", "13", "-128", "32768", "8388607", "8388608"]))
        })
        .record(opcode::TYPE_LIST_QUICKLIST_2, "list of nodes", |snapshot| {
            let snapshot = snapshot.length(3).length(opcode::NODE_PACKED).string(listpack(&pairs));
            let snapshot = snapshot.length(opcode::NODE_PLAIN).string(&long);
            snapshot.length(opcode::NODE_PACKED).string(listpack(&["4095", "4096", "-4097", "8388608"]))
        })
        .string_list(opcode::TYPE_SET, "set", &["a", "b", "1"], 1)
        .string_list(opcode::TYPE_SET, "set of integers", &["3", "-1", "70000"], 1)
        .blob(opcode::TYPE_SET_INTSET, "set of an intset", &intset(&[-5, 0, 70_000]))
        .blob(opcode::TYPE_SET_LISTPACK, "set of a listpack", &listpack(&["a", "b", "1"]))
        .record(opcode::TYPE_SORTED_SET_TEXT, "zset of text", |snapshot| {
            let snapshot = snapshot.length(3).string("a").raw(b"\x033.5").string("b").raw(&[254]);
            snapshot.string("c").raw(&[255])
        })
        .record(opcode::TYPE_SORTED_SET, "zset", |snapshot| {
            let snapshot = snapshot.length(2).string("a").raw(&(-1.25f64).to_le_bytes());
            snapshot.string("b").raw(&f64::INFINITY.to_le_bytes())
        })
        .blob(opcode::TYPE_SORTED_SET_ZIPLIST, "zset of a ziplist", &ziplist(&scores))
        .blob(opcode::TYPE_SORTED_SET_LISTPACK, "zset of a listpack", &listpack(&scores))
        .string_list(opcode::TYPE_HASH, "hash", &pairs, 2)
        .blob(opcode::TYPE_HASH_ZIPMAP, "hash of a zipmap", &zipmap(&pairs, 3))
        .blob(opcode::TYPE_HASH_ZIPLIST, "hash of a ziplist", &ziplist(&pairs))
        .blob(opcode::TYPE_HASH_LISTPACK, "hash of a listpack", &listpack(&pairs));
    let min_expiry_ms = 32_503_680_000_000i64;
    let triples = ["a", "1", "0", "b", "two", "32503680000000"];
    let snapshot = snapshot
        .record(opcode::TYPE_REDIS_HASH_FIELD_EXPIRY, "hash of times", |snapshot| {
            let snapshot = snapshot.raw(&min_expiry_ms.to_le_bytes()).length(2);
            snapshot.length(0).string("a").string("1").length(1).string("b").string("two")
        })
        .record(opcode::TYPE_REDIS_HASH_FIELD_EXPIRY_PRERELEASE, "hash of early times", |snapshot| {
            snapshot
                .length(2)
                .length(0)
                .string("a")
                .string("1")
                .length(min_expiry_ms as u64)
                .string("b")
                .string("two")
        })
        .record(opcode::TYPE_REDIS_HASH_LISTPACK_EXPIRY, "hash of a listpack of times", |snapshot| {
            snapshot.raw(&min_expiry_ms.to_le_bytes()).string(listpack(&triples))
        })
        .blob(
            opcode::TYPE_REDIS_HASH_LISTPACK_EXPIRY_PRERELEASE,
            "hash of an early one",
            &listpack(&triples),
        );
    append_stream(snapshot, 3)
}

/// Builds a Valkey snapshot with the Valkey-specific record types.
pub(crate) fn valkey_snapshot() -> RdbBuilder {
    RdbBuilder::new("VALKEY080").record(opcode::TYPE_HASH_FIELD_EXPIRY, "hash", |snapshot| {
        let snapshot = snapshot.length(3).string("a").string("1").raw(&opcode::NO_EXPIRY.to_le_bytes());
        let snapshot = snapshot.string("b").string("two").raw(&32_503_680_000_000i64.to_le_bytes());
        snapshot.string("over").string("gone").raw(&1i64.to_le_bytes())
    })
}
