//! The eight-byte header at the start of every entry.

use super::item::Item;
use super::value::ValueType;

/// How an entry stores its value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(super) enum Encoding {
    /// Inline bytes after the key. The header holds the length.
    Bytes = 0,
    /// An integer from 0 to 65,535, stored in the header's length field.
    ShortInt = 1,
    /// A 64-bit integer after the key.
    Int = 2,
    /// An `Arc<Vec<u8>>` after the key.
    Large = 3,
    /// A `Box<Object>` after the key.
    Object = 4,
    /// A compressed string after the key. The header holds the length of its frame.
    Compressed = 5,
}

/// Bit layout, from the lowest bit: type (3), fetched flag (1), encoding (3), flags (4), epoch (5), access
/// bits (24), key length (8), value length (16).
#[derive(Clone, Copy)]
#[repr(transparent)]
pub(super) struct Header(u64);

pub(super) const HEADER_BYTES: usize = size_of::<Header>();
pub(super) const EXPIRY_BYTES: usize = 8;
pub(super) const LONG_KEY_LENGTH_BYTES: usize = 4;

/// Maximum key length that fits in the header.
pub(super) const SHORT_KEY_BYTES_MAX: usize = u8::MAX as usize;

const ENCODING_SHIFT: u32 = 4;
const FLAG_FETCHED: u64 = 1 << 3;
// These three flags mark the optional fields between the header and the key. They are positioned so that,
// after shifting, each flag equals the size of its field (4, 8 and 16 bytes). One shift and mask then gives
// the total size.
const FLAG_LONG_KEY: u64 = 1 << 7;
const FLAG_EXPIRY: u64 = 1 << 8;
const FLAG_ITEM: u64 = 1 << 9;
const OPTIONAL_BYTES_SHIFT: u32 = 5;
const OPTIONAL_BYTES_MASK: u64 = (FLAG_LONG_KEY | FLAG_EXPIRY | FLAG_ITEM) >> OPTIONAL_BYTES_SHIFT;
const _: () = assert!(
    FLAG_LONG_KEY >> OPTIONAL_BYTES_SHIFT == LONG_KEY_LENGTH_BYTES as u64
        && FLAG_EXPIRY >> OPTIONAL_BYTES_SHIFT == EXPIRY_BYTES as u64
        && FLAG_ITEM >> OPTIONAL_BYTES_SHIFT == size_of::<Item>() as u64
);
const FLAG_RAW: u64 = 1 << 10;
const EPOCH_SHIFT: u32 = 11;
const EPOCH_MASK: u64 = (EPOCH_COUNT - 1) << EPOCH_SHIFT;
const ACCESS_SHIFT: u32 = 16;
const ACCESS_MASK: u64 = 0xff_ffff << ACCESS_SHIFT;
const KEY_LENGTH_SHIFT: u32 = 40;
const VALUE_LENGTH_SHIFT: u32 = 48;
const VALUE_LENGTH_MASK: u64 = 0xffff << VALUE_LENGTH_SHIFT;

/// Number of distinct epochs. The epoch counter wraps around.
pub(super) const EPOCH_COUNT: u64 = 32;

/// A snapshot generation: the last snapshot that either wrote the entry or started before the entry was
/// created. Stored pre-shifted to its position in the header.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[repr(transparent)]
pub(super) struct Epoch(u64);

impl Epoch {
    /// Returns the next epoch, wrapping around.
    pub(super) fn next(self) -> Self {
        Self((self.0 + (1 << EPOCH_SHIFT)) & EPOCH_MASK)
    }
}

impl Header {
    pub(super) fn new(
        value_type: ValueType,
        encoding: Encoding,
        key_length: usize,
        value_length: u16,
    ) -> Self {
        let long = key_length > SHORT_KEY_BYTES_MAX;
        let key_bits = if long { FLAG_LONG_KEY } else { (key_length as u64) << KEY_LENGTH_SHIFT };
        Self(
            value_type as u64
                | (encoding as u64) << ENCODING_SHIFT
                | key_bits
                | u64::from(value_length) << VALUE_LENGTH_SHIFT,
        )
    }

    pub(crate) fn with_expiry(self, present: bool) -> Self {
        Self(self.0 & !FLAG_EXPIRY | (u64::from(present) * FLAG_EXPIRY))
    }

    pub(crate) fn with_item(self, present: bool) -> Self {
        Self(self.0 & !FLAG_ITEM | (u64::from(present) * FLAG_ITEM))
    }

    pub(crate) fn with_fetched_flag(self) -> Self {
        Self(self.0 | FLAG_FETCHED)
    }

    pub(crate) fn with_raw(self, raw: bool) -> Self {
        Self(self.0 & !FLAG_RAW | (u64::from(raw) * FLAG_RAW))
    }

    /// Returns the header with its 24 access bits replaced.
    pub(crate) fn with_access(self, access_bits: u32) -> Self {
        Self(self.0 & !ACCESS_MASK | u64::from(access_bits) << ACCESS_SHIFT & ACCESS_MASK)
    }

    pub(crate) fn with_epoch(self, epoch: Epoch) -> Self {
        Self(self.0 & !EPOCH_MASK | epoch.0)
    }

    pub(crate) fn with_value_length(self, length: u16) -> Self {
        Self(self.0 & !VALUE_LENGTH_MASK | u64::from(length) << VALUE_LENGTH_SHIFT)
    }

    #[inline]
    pub(super) fn value_type(self) -> ValueType {
        match self.0 & 0x7 {
            0 => ValueType::String,
            1 => ValueType::List,
            2 => ValueType::Set,
            3 => ValueType::SortedSet,
            4 => ValueType::Hash,
            5 => ValueType::Stream,
            // `Header::new` writes only the tags of `ValueType`. A release build omits the check, because
            // every GET decodes the type.
            tag => {
                debug_assert_eq!(tag, ValueType::Extension as u64, "unknown type tag");
                ValueType::Extension
            }
        }
    }

    #[inline]
    pub(super) fn encoding(self) -> Encoding {
        match self.0 >> ENCODING_SHIFT & 0x7 {
            0 => Encoding::Bytes,
            1 => Encoding::ShortInt,
            2 => Encoding::Int,
            3 => Encoding::Large,
            4 => Encoding::Object,
            _ => Encoding::Compressed,
        }
    }

    #[inline]
    pub(crate) fn has_expiry(self) -> bool {
        self.0 & FLAG_EXPIRY != 0
    }

    /// Whether the entry stores memcached item metadata.
    #[inline]
    pub(crate) fn has_item(self) -> bool {
        self.0 & FLAG_ITEM != 0
    }

    /// Whether a memcached client has fetched the value.
    #[inline]
    pub(super) fn is_fetched(self) -> bool {
        self.0 & FLAG_FETCHED != 0
    }

    /// Returns the byte offset of the key within the entry.
    #[inline]
    pub(crate) fn key_start(self) -> usize {
        HEADER_BYTES + (self.0 >> OPTIONAL_BYTES_SHIFT & OPTIONAL_BYTES_MASK) as usize
    }

    /// Whether the key length is stored after the header instead of in it.
    #[inline]
    pub(crate) fn has_long_key(self) -> bool {
        self.0 & FLAG_LONG_KEY != 0
    }

    #[inline]
    pub(super) fn is_raw(self) -> bool {
        self.0 & FLAG_RAW != 0
    }

    #[inline]
    pub(super) fn epoch(self) -> Epoch {
        Epoch(self.0 & EPOCH_MASK)
    }

    #[inline]
    pub(super) fn access_bits(self) -> u32 {
        ((self.0 & ACCESS_MASK) >> ACCESS_SHIFT) as u32
    }

    /// Returns the key length. Not valid for long keys.
    #[inline]
    pub(crate) fn short_key_bytes(self) -> usize {
        (self.0 >> KEY_LENGTH_SHIFT & 0xff) as usize
    }

    /// Returns the length of an inline value, or the value itself for `ShortInt`.
    #[inline]
    pub(crate) fn value_length(self) -> u16 {
        (self.0 >> VALUE_LENGTH_SHIFT) as u16
    }
}
