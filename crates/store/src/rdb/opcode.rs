//! Constants of the RDB format: value types, record opcodes and length encodings.
//!
//! A file consists of a [`MAGIC`] and a version, records that each start with an opcode or a value type, and
//! [`OP_EOF`] followed by a checksum. Numbers are little-endian, except in [lengths](EncodedLength).

/// The magic string of Redis, and of Valkey up to version 8. A four-digit version follows.
pub const MAGIC: &[u8; 5] = b"REDIS";
/// The magic string of Valkey 9 and later. A three-digit version follows.
pub(crate) const VALKEY_MAGIC: &[u8; 6] = b"VALKEY";
/// The magic string of a file that is compressed in its entirety.
pub const COMPRESSED_MAGIC: &[u8; 3] = b"VCS";
/// The bytes after [`COMPRESSED_MAGIC`]: the format version, the codec (LZ4 frame), zero, and the content
/// type (RDB).
pub(crate) const LZ4_ENVELOPE_HEADER: &[u8; 4] = &[1, 1, 0, 1];
/// The combined length of the magic string and the version.
pub const HEADER_BYTES: usize = 9;
/// The version written unless the data requires a later one. Redis 7.0 can read it.
pub const VERSION: u16 = 10;
/// The version of Redis 7.4, which added hash field expiry.
pub(crate) const REDIS_FIELD_EXPIRY_VERSION: u16 = 12;
/// The version of Valkey 9.0, which added hash field expiry. Its type codes from [`TYPE_HASH_FIELD_EXPIRY`]
/// upwards differ from those of Redis.
pub const VALKEY_VERSION: u16 = 80;
/// The length of the checksum that follows [`OP_EOF`] and that ends a `DUMP` payload.
pub const CHECKSUM_BYTES: usize = 8;
/// The length of a `DUMP` payload's footer: a 2-byte version and a checksum.
pub const PAYLOAD_FOOTER_BYTES: usize = 2 + CHECKSUM_BYTES;

/// A string.
pub const TYPE_STRING: u8 = 0;
/// A list: its length, then its elements as strings.
pub const TYPE_LIST: u8 = 1;
/// A set: its size, then its members as strings.
pub const TYPE_SET: u8 = 2;
/// A sorted set: its size, then each member with its score as text.
pub const TYPE_SORTED_SET_TEXT: u8 = 3;
/// A hash: its size, then each field with its value.
pub const TYPE_HASH: u8 = 4;
/// A sorted set: its size, then each member with its score as an 8-byte double.
pub const TYPE_SORTED_SET: u8 = 5;
/// A module value in the format of the Redis 4 prereleases.
pub(crate) const TYPE_MODULE_PRERELEASE: u8 = 6;
/// A module value.
pub const TYPE_MODULE: u8 = 7;
/// A hash as a zipmap.
pub const TYPE_HASH_ZIPMAP: u8 = 9;
/// A list as one ziplist.
pub const TYPE_LIST_ZIPLIST: u8 = 10;
/// A set as an intset.
pub const TYPE_SET_INTSET: u8 = 11;
/// A sorted set as a ziplist.
pub const TYPE_SORTED_SET_ZIPLIST: u8 = 12;
/// A hash as a ziplist.
pub const TYPE_HASH_ZIPLIST: u8 = 13;
/// A quicklist of ziplists: the node count, then each ziplist as a string.
pub const TYPE_LIST_QUICKLIST: u8 = 14;
/// A stream without the first ID, max deleted ID and entries-added counter.
pub const TYPE_STREAM: u8 = 15;
/// A hash as a listpack.
pub const TYPE_HASH_LISTPACK: u8 = 16;
/// A sorted set as a listpack.
pub const TYPE_SORTED_SET_LISTPACK: u8 = 17;
/// A quicklist: the node count, then each node's container type ([`NODE_PLAIN`] or [`NODE_PACKED`]) and a
/// string.
pub const TYPE_LIST_QUICKLIST_2: u8 = 18;
/// A stream without consumer active times.
pub const TYPE_STREAM_2: u8 = 19;
/// A set as a listpack. Since version 11.
pub const TYPE_SET_LISTPACK: u8 = 20;
/// A stream with consumer active times. Since version 11.
pub const TYPE_STREAM_3: u8 = 21;

/// Valkey only: a hash with field expiry. Stored as the hash's size, then each field with its value and an
/// 8-byte expiry. The expiry is a Unix time in milliseconds or [`NO_EXPIRY`].
pub const TYPE_HASH_FIELD_EXPIRY: u8 = 22;

/// Redis only: a hash with field expiry, in the format of the Redis 7.4 prereleases.
pub const TYPE_REDIS_HASH_FIELD_EXPIRY_PRERELEASE: u8 = 22;
/// Redis only: a listpack hash with field expiry, in the format of the Redis 7.4 prereleases.
pub const TYPE_REDIS_HASH_LISTPACK_EXPIRY_PRERELEASE: u8 = 23;
/// Redis only: a hash with field expiry. The earliest expiry (8 bytes) and the size, then each field's
/// expiry, name and value. The expiry is encoded as a length: 0 for none, otherwise one more than its offset
/// from the earliest expiry.
pub const TYPE_REDIS_HASH_FIELD_EXPIRY: u8 = 24;
/// Redis only: a listpack hash with field expiry. The earliest expiry (8 bytes), then a listpack of name,
/// value and expiry triples, where 0 means no expiry.
pub const TYPE_REDIS_HASH_LISTPACK_EXPIRY: u8 = 25;

/// Redis only: a stream with idempotent-producer state. Since version 13.
pub const TYPE_REDIS_STREAM_4: u8 = 26;
/// Redis only: a stream whose groups can have pending entries without a consumer. Since version 14.
pub const TYPE_REDIS_STREAM_5: u8 = 27;
/// A hash with an inline template: the field names ([`TEMPLATE_FIELDS_PACKED`] or [`TEMPLATE_FIELDS_PLAIN`]),
/// then a listpack of a number and the values. Used in `DUMP` payloads. This type and the next three exist
/// since version 15.
pub const TYPE_REDIS_HASH_TEMPLATE_LISTPACK: u8 = 29;
/// A hash that references a template of the file: a listpack of the template ID and the values. In files
/// only.
pub const TYPE_REDIS_HASH_TEMPLATE_LISTPACK_REF: u8 = 30;
/// A hash with an inline template: the field names as in [`TYPE_REDIS_HASH_TEMPLATE_LISTPACK`], then each
/// value.
pub const TYPE_REDIS_HASH_TEMPLATE: u8 = 31;
/// A hash that references a template of the file: the template ID, then each value. In files only.
pub const TYPE_REDIS_HASH_TEMPLATE_REF: u8 = 32;

/// A template's field names are stored as a listpack.
pub const TEMPLATE_FIELDS_PACKED: u64 = 0;
/// A template's field names are stored as a count followed by strings.
pub const TEMPLATE_FIELDS_PLAIN: u64 = 1;

/// The expiry value for a field that never expires, in [`TYPE_HASH_FIELD_EXPIRY`].
pub const NO_EXPIRY: i64 = -1;

/// The opcodes within module data: the end marker, and the tag before each field.
pub(crate) const MODULE_OP_EOF: u64 = 0;
pub(crate) const MODULE_OP_SIGNED: u64 = 1;
pub(crate) const MODULE_OP_UNSIGNED: u64 = 2;
pub(crate) const MODULE_OP_FLOAT: u64 = 3;
pub(crate) const MODULE_OP_DOUBLE: u64 = 4;
pub(crate) const MODULE_OP_STRING: u64 = 5;

/// A quicklist node that holds one raw element.
pub const NODE_PLAIN: u64 = 1;
/// A quicklist node that holds a listpack.
pub const NODE_PACKED: u64 = 2;

/// Redis only: the next key is exempt from eviction. Since version 17.
pub const OP_REDIS_NO_EVICTION: u8 = 241;
/// Redis only: a hash template, consisting of an ID and the field names that hashes share. Since version 15.
pub const OP_REDIS_HASH_TEMPLATE: u8 = 242;
/// Redis only: module metadata for the next key. It can also occur in a `DUMP` payload. Since version 13.
pub const OP_REDIS_KEY_META: u8 = 243;
/// Valkey only: a slot import in progress, as two strings and slot ranges.
pub(crate) const OP_SLOT_IMPORT: u8 = 243;
/// A slot number, its key count and its count of keys with an expiry, as lengths. The slot's keys follow.
pub const OP_SLOT_INFO: u8 = 244;
/// A function library, as a string.
pub const OP_FUNCTION: u8 = 245;
/// A function library in the format of the Redis 7 prereleases.
pub(crate) const OP_FUNCTION_PRERELEASE: u8 = 246;
/// A module's auxiliary data, which is not tied to a key.
pub const OP_MODULE_AUX: u8 = 247;
/// The idle time of the next key in seconds, as a length.
pub const OP_IDLE: u8 = 248;
/// The LFU counter of the next key: one byte, logarithmic.
pub const OP_FREQUENCY: u8 = 249;
/// An auxiliary field with file metadata: a name and a value, both strings.
pub const OP_AUX: u8 = 250;
/// The database's key count and its count of keys with an expiry, as lengths.
pub const OP_RESIZE_DB: u8 = 251;
/// The expiry of the next key: an 8-byte Unix time in milliseconds.
pub const OP_EXPIRY_MS: u8 = 252;
/// The expiry of the next key: a 4-byte Unix time in seconds.
pub const OP_EXPIRY_S: u8 = 253;
/// The index of the database whose keys follow, as a length.
pub const OP_SELECT_DB: u8 = 254;
/// The end of the data. The checksum follows.
pub const OP_EOF: u8 = 255;

/// A 6-bit length, stored in the low bits of this byte.
pub(crate) const LENGTH_6_BITS: u8 = 0x00;
/// A 14-bit length: the high six bits are in this byte and the rest in the next.
pub(crate) const LENGTH_14_BITS: u8 = 0x40;
/// A big-endian 32-bit length follows.
pub(crate) const LENGTH_32_BITS: u8 = 0x80;
/// A big-endian 64-bit length follows.
pub(crate) const LENGTH_64_BITS: u8 = 0x81;
/// Replaces a string's length: the string is encoded as the 1-byte integer that follows.
pub const STRING_INT8: u8 = 0xc0;
/// Like [`STRING_INT8`], with a 2-byte integer.
pub const STRING_INT16: u8 = 0xc1;
/// Like [`STRING_INT8`], with a 4-byte integer.
pub const STRING_INT32: u8 = 0xc2;
/// Replaces a string's length: the compressed length, the uncompressed length and the [`lzf`](super::lzf)
/// data follow.
pub const STRING_LZF: u8 = 0xc3;

/// An encoded length.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EncodedLength {
    bytes: [u8; 9],
    count: u8,
}

impl EncodedLength {
    /// Encodes a length in the shortest form.
    pub fn new(length: u64) -> Self {
        let mut bytes = [0; 9];
        let count = match length {
            0..=0x3f => {
                bytes[0] = LENGTH_6_BITS | length as u8;
                1
            }
            0x40..=0x3fff => {
                bytes[0] = LENGTH_14_BITS | (length >> 8) as u8;
                bytes[1] = length as u8;
                2
            }
            0x4000..=0xffff_ffff => {
                bytes[0] = LENGTH_32_BITS;
                bytes[1..5].copy_from_slice(&(length as u32).to_be_bytes());
                5
            }
            _ => {
                bytes[0] = LENGTH_64_BITS;
                bytes[1..].copy_from_slice(&length.to_be_bytes());
                9
            }
        };
        Self { bytes, count }
    }

    pub fn as_bytes(&self) -> &[u8] {
        &self.bytes[..usize::from(self.count)]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lengths_use_the_shortest_encoding() {
        for (length, bytes) in [
            (0, &[0][..]),
            (63, &[63]),
            (64, &[0x40, 64]),
            (0x3fff, &[0x7f, 0xff]),
            (0x4000, &[0x80, 0, 0, 0x40, 0]),
            (0xffff_ffff, &[0x80, 0xff, 0xff, 0xff, 0xff]),
            (1 << 32, &[0x81, 0, 0, 0, 1, 0, 0, 0, 0]),
            (u64::MAX, &[0x81, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff]),
        ] {
            assert_eq!(EncodedLength::new(length).as_bytes(), bytes);
        }
    }
}
