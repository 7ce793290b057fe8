//! Hand-built RDB snapshots that cover all types and encodings, including legacy ones that no server writes
//! any more.

// Each test and fuzz target uses only part of this module.
#![allow(dead_code)]

use pycluster_engine::rdb::crc64::Crc64;
use pycluster_engine::rdb::opcode::{self, LengthBytes};

/// A builder for an RDB snapshot.
#[derive(Clone, Debug)]
pub struct Image(pub Vec<u8>);

impl Image {
    /// Starts a snapshot with a header such as `REDIS0011`.
    pub fn new(header: &str) -> Self {
        Self(header.as_bytes().to_vec())
    }

    /// Appends raw bytes.
    pub fn raw(mut self, bytes: &[u8]) -> Self {
        self.0.extend_from_slice(bytes);
        self
    }

    /// Appends an opcode or a type byte.
    pub fn op(self, number: u8) -> Self {
        self.raw(&[number])
    }

    /// Appends a number in RDB length encoding.
    pub fn length(self, length: u64) -> Self {
        self.raw(LengthBytes::new(length).as_bytes())
    }

    /// Appends a length-prefixed string.
    pub fn text(self, text: impl AsRef<[u8]>) -> Self {
        self.length(text.as_ref().len() as u64).raw(text.as_ref())
    }

    /// Appends a type byte and a key, then calls `write` to append the value.
    pub fn record(self, number: u8, key: &str, write: impl FnOnce(Self) -> Self) -> Self {
        write(self.op(number).text(key))
    }

    /// Appends a key whose value is a single string holding a packed structure.
    pub fn blob(self, number: u8, key: &str, blob: &[u8]) -> Self {
        self.record(number, key, |image| image.text(blob))
    }

    /// Appends a key whose value is a count followed by strings. The count is the number of groups of
    /// `per_count` strings.
    pub fn words(self, number: u8, key: &str, words: &[&str], per_count: usize) -> Self {
        self.record(number, key, |image| {
            let image = image.length((words.len() / per_count) as u64);
            words.iter().fold(image, |image, word| image.text(word))
        })
    }

    /// Appends the EOF opcode and the checksum, and returns the bytes.
    pub fn end(self) -> Vec<u8> {
        let image = self.op(opcode::OP_EOF);
        let checksum = Crc64::of(&image.0);
        image.raw(&checksum.to_le_bytes()).0
    }
}

/// Parses `word` if it is the canonical text of an integer.
fn integer(word: &str) -> Option<i64> {
    word.parse::<i64>().ok().filter(|value| value.to_string() == word)
}

/// Returns the first of `widths`, in bytes, that can hold `value`.
fn width(value: i64, widths: &[usize]) -> usize {
    let fits = |bytes: &&usize| value << (64 - 8 * **bytes) >> (64 - 8 * **bytes) == value;
    *widths.iter().find(fits).expect("every i64 fits in eight bytes")
}

/// Encodes a listpack.
pub fn listpack(words: &[&str]) -> Vec<u8> {
    let mut body = Vec::new();
    for word in words {
        let mut element = Vec::new();
        match integer(word) {
            Some(value @ 0..=127) => element.push(value as u8),
            Some(value @ -4_096..=4_095) => {
                element.extend([0xc0 | (value >> 8 & 0x1f) as u8, value as u8]);
            }
            Some(value) => {
                let bytes = width(value, &[2, 3, 4, 8]);
                element.push(match bytes {
                    2 => 0xf1,
                    3 => 0xf2,
                    4 => 0xf3,
                    _ => 0xf4,
                });
                element.extend(&value.to_le_bytes()[..bytes]);
            }
            None => {
                match word.len() {
                    length @ 0..64 => element.push(0x80 | length as u8),
                    length @ 64..4_096 => element.extend([0xe0 | (length >> 8) as u8, length as u8]),
                    length => {
                        element.push(0xf0);
                        element.extend((length as u32).to_le_bytes());
                    }
                }
                element.extend(word.as_bytes());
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
    let count = u16::try_from(words.len()).unwrap_or(u16::MAX);
    [&(body.len() as u32 + 7).to_le_bytes()[..], &count.to_le_bytes(), &body, &[0xff]].concat()
}

/// Encodes a ziplist.
pub fn ziplist(words: &[&str]) -> Vec<u8> {
    let (mut body, mut previous, mut tail) = (Vec::new(), 0usize, 10usize);
    for word in words {
        tail = 10 + body.len();
        let mut entry = Vec::new();
        if previous < 254 {
            entry.push(previous as u8);
        } else {
            entry.push(0xfe);
            entry.extend((previous as u32).to_le_bytes());
        }
        match integer(word) {
            Some(value @ 0..=12) => entry.push(0xf1 + value as u8),
            Some(value) => {
                let bytes = width(value, &[1, 2, 3, 4, 8]);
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
                match word.len() {
                    length @ 0..64 => entry.push(length as u8),
                    length @ 64..0x4000 => entry.extend([0x40 | (length >> 8) as u8, length as u8]),
                    length => {
                        entry.push(0x80);
                        entry.extend((length as u32).to_be_bytes());
                    }
                }
                entry.extend(word.as_bytes());
            }
        }
        previous = entry.len();
        body.extend(entry);
    }
    let count = u16::try_from(words.len()).unwrap_or(u16::MAX);
    let length = body.len() as u32 + 11;
    [&length.to_le_bytes()[..], &(tail as u32).to_le_bytes(), &count.to_le_bytes(), &body, &[0xff]].concat()
}

/// Encodes a zipmap from alternating names and values, with `unused` padding bytes after each value.
pub fn zipmap(words: &[&str], unused: u8) -> Vec<u8> {
    let mut map = vec![u8::try_from(words.len() / 2).unwrap_or(254).min(254)];
    for (index, word) in words.iter().enumerate() {
        if word.len() < 254 {
            map.push(word.len() as u8);
        } else {
            map.push(254);
            map.extend((word.len() as u32).to_le_bytes());
        }
        let unused = if index % 2 == 1 { unused } else { 0 };
        if index % 2 == 1 {
            map.push(unused);
        }
        map.extend(word.as_bytes());
        map.extend(vec![b'?'; usize::from(unused)]);
    }
    map.push(0xff);
    map
}

/// Encodes an intset. `values` must be in ascending order.
pub fn intset(values: &[i64]) -> Vec<u8> {
    let width = values.iter().map(|value| width(*value, &[2, 4, 8])).max().unwrap_or(2);
    let mut set = [(width as u32).to_le_bytes(), (values.len() as u32).to_le_bytes()].concat();
    values.iter().for_each(|value| set.extend(&value.to_le_bytes()[..width]));
    set
}

/// Encodes a stream id as in the key of a stream node.
pub fn stream_id(ms: u64, seq: u64) -> Vec<u8> {
    [ms.to_be_bytes(), seq.to_be_bytes()].concat()
}

/// Appends a stream in format `version` (1 to 5) with a group, a consumer and one pending entry. Version 4
/// adds a producer, and version 5 adds an entry released by XNACK.
pub fn stream(image: Image, version: u8) -> Image {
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
    image.record(numbers[usize::from(version) - 1], "stream", |image| {
        let mut image = image.length(1).text(stream_id(5, 1)).text(&node).length(2).length(7).length(2);
        if version >= 2 {
            image = image.length(5).length(1).length(6).length(1).length(3);
        }
        image = image.length(1).text("group").length(5).length(1);
        if version >= 2 {
            image = image.length(1);
        }
        image = image.length(if version >= 5 { 2 } else { 1 });
        image = image.raw(&stream_id(5, 1)).raw(&1_000i64.to_le_bytes()).length(7);
        if version >= 5 {
            image = image.raw(&stream_id(7, 2)).raw(&0i64.to_le_bytes()).length(3);
        }
        image = image.length(1).text("consumer").raw(&2_000i64.to_le_bytes());
        if version >= 3 {
            image = image.raw(&3_000i64.to_le_bytes());
        }
        image = image.length(1).raw(&stream_id(5, 1));
        if version >= 5 {
            image = image.length(1).raw(&stream_id(7, 2));
        }
        if version >= 4 {
            image = image.length(100).length(100).length(1).text("producer");
            image = image.length(1).text("message").length(5).length(1).length(1).length(0);
        }
        image
    })
}

/// Builds a Redis 8.12 snapshot with the record types added after Redis 8.4.
pub fn later_redis() -> Image {
    let image = Image::new("REDIS0017")
        .op(opcode::OP_REDIS_HASH_TEMPLATE)
        .length(7)
        .length(2)
        .text("a")
        .text("name")
        .op(opcode::OP_SELECT_DB)
        .length(0)
        .op(opcode::OP_REDIS_NO_EVICTION)
        .op(opcode::OP_REDIS_KEY_META)
        .length(2)
        .raw(b"\x01\x02\x03\x04\x02\x09\x00")
        .raw(b"\x05\x06\x07\x08\x05\x04more\x01\x01\x00")
        .record(opcode::TYPE_STRING, "text", |image| image.text("value"))
        .blob(
            opcode::TYPE_REDIS_HASH_TEMPLATE_LISTPACK_REF,
            "hash of a listpack",
            &listpack(&["7", "1", "two"]),
        )
        .record(opcode::TYPE_REDIS_HASH_TEMPLATE_REF, "hash of values", |image| {
            image.length(7).text("1").text("two")
        });
    stream(image, 5)
}

/// Builds a Redis snapshot with every kind of record.
pub fn redis() -> Image {
    let pairs = ["a", "1", "b", "two", "long", &"x".repeat(300), "-70000", "9223372036854775807"];
    let scores = ["a", "1", "b", "2.5", "c", "-inf"];
    let long = "y".repeat(20_000);
    let image = Image::new("REDIS0012")
        .op(opcode::OP_AUX)
        .text("redis-ver")
        .text("8.0.0")
        .op(opcode::OP_AUX)
        .text("ctime")
        .raw(&[opcode::STRING_INT32, 1, 2, 3, 4])
        .op(opcode::OP_MODULE_AUX)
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
        .text("words")
        .length(0)
        .op(opcode::OP_FUNCTION)
        .text("#!lua name=library")
        .op(opcode::OP_SELECT_DB)
        .length(0)
        .op(opcode::OP_RESIZE_DB)
        .length(30)
        .length(2)
        .op(opcode::OP_SLOT_INFO)
        .length(16_000)
        .length(3)
        .length(0)
        .words(opcode::TYPE_STRING, "", &[], 1);
    // The record above has an empty key, and its count of 0 serves as the length of its value.
    let image = image
        .record(opcode::TYPE_STRING, "text", |image| image.text("value"))
        .record(opcode::TYPE_STRING, "int8", |image| image.raw(&[opcode::STRING_INT8, 0x85]))
        .record(opcode::TYPE_STRING, "int16", |image| image.raw(&[opcode::STRING_INT16, 0x00, 0x80]))
        .record(opcode::TYPE_STRING, "int32", |image| {
            image.raw(&[opcode::STRING_INT32, 0xff, 0xff, 0xff, 0x7f])
        })
        .record(opcode::TYPE_STRING, "digits", |image| image.text("1234567890123456789"))
        .record(opcode::TYPE_STRING, "large", |image| image.text(&long))
        .record(opcode::TYPE_STRING, "packed", |image| {
            image.op(opcode::STRING_LZF).length(9).length(50).raw(b"\x01aa\xe0\x25\x00\x01aa")
        })
        .op(opcode::OP_EXPIRY_MS)
        .raw(&32_503_680_000_000i64.to_le_bytes())
        .record(opcode::TYPE_STRING, "later", |image| image.text("ms"))
        .op(opcode::OP_EXPIRY_S)
        .raw(&2_000_000_000i32.to_le_bytes())
        .op(opcode::OP_IDLE)
        .length(100)
        .record(opcode::TYPE_STRING, "later in seconds", |image| image.text("s"))
        .op(opcode::OP_EXPIRY_MS)
        .raw(&1i64.to_le_bytes())
        .op(opcode::OP_FREQUENCY)
        .raw(&[200])
        .record(opcode::TYPE_STRING, "over", |image| image.text("gone"));
    let image = image
        .words(opcode::TYPE_LIST, "list", &["a", "1", "-1", &long, "b"], 1)
        .blob(opcode::TYPE_LIST_ZIPLIST, "list of a ziplist", &ziplist(&pairs))
        .record(opcode::TYPE_LIST_QUICKLIST, "list of ziplists", |image| {
            image
                .length(2)
                .text(ziplist(&pairs))
                .text(ziplist(&["12", "13", "-128", "32768", "8388607", "8388608"]))
        })
        .record(opcode::TYPE_LIST_NODES, "list of nodes", |image| {
            let image = image.length(3).length(opcode::NODE_PACKED).text(listpack(&pairs));
            let image = image.length(opcode::NODE_PLAIN).text(&long);
            image.length(opcode::NODE_PACKED).text(listpack(&["4095", "4096", "-4097", "8388608"]))
        })
        .words(opcode::TYPE_SET, "set", &["a", "b", "1"], 1)
        .words(opcode::TYPE_SET, "set of integers", &["3", "-1", "70000"], 1)
        .blob(opcode::TYPE_SET_INTSET, "set of an intset", &intset(&[-5, 0, 70_000]))
        .blob(opcode::TYPE_SET_LISTPACK, "set of a listpack", &listpack(&["a", "b", "1"]))
        .record(opcode::TYPE_SORTED_SET_TEXT, "zset of text", |image| {
            let image = image.length(3).text("a").raw(b"\x033.5").text("b").raw(&[254]);
            image.text("c").raw(&[255])
        })
        .record(opcode::TYPE_SORTED_SET, "zset", |image| {
            let image = image.length(2).text("a").raw(&(-1.25f64).to_le_bytes());
            image.text("b").raw(&f64::INFINITY.to_le_bytes())
        })
        .blob(opcode::TYPE_SORTED_SET_ZIPLIST, "zset of a ziplist", &ziplist(&scores))
        .blob(opcode::TYPE_SORTED_SET_LISTPACK, "zset of a listpack", &listpack(&scores))
        .words(opcode::TYPE_HASH, "hash", &pairs, 2)
        .blob(opcode::TYPE_HASH_ZIPMAP, "hash of a zipmap", &zipmap(&pairs, 3))
        .blob(opcode::TYPE_HASH_ZIPLIST, "hash of a ziplist", &ziplist(&pairs))
        .blob(opcode::TYPE_HASH_LISTPACK, "hash of a listpack", &listpack(&pairs));
    let least = 32_503_680_000_000i64;
    let triples = ["a", "1", "0", "b", "two", "32503680000000"];
    let image = image
        .record(opcode::TYPE_REDIS_HASH_FIELD_EXPIRY, "hash of times", |image| {
            let image = image.raw(&least.to_le_bytes()).length(2);
            image.length(0).text("a").text("1").length(1).text("b").text("two")
        })
        .record(opcode::TYPE_REDIS_HASH_FIELD_EXPIRY_PRERELEASE, "hash of early times", |image| {
            image.length(2).length(0).text("a").text("1").length(least as u64).text("b").text("two")
        })
        .record(opcode::TYPE_REDIS_HASH_LISTPACK_EXPIRY, "hash of a listpack of times", |image| {
            image.raw(&least.to_le_bytes()).text(listpack(&triples))
        })
        .blob(
            opcode::TYPE_REDIS_HASH_LISTPACK_EXPIRY_PRERELEASE,
            "hash of an early one",
            &listpack(&triples),
        );
    stream(image, 3)
}

/// Builds a Valkey snapshot with the Valkey-specific record types.
pub fn valkey() -> Image {
    Image::new("VALKEY080").record(opcode::TYPE_HASH_FIELD_EXPIRY, "hash", |image| {
        let image = image.length(3).text("a").text("1").raw(&opcode::NO_EXPIRY.to_le_bytes());
        let image = image.text("b").text("two").raw(&32_503_680_000_000i64.to_le_bytes());
        image.text("over").text("gone").raw(&1i64.to_le_bytes())
    })
}
