//! Types for passing keys and values into and out of the keyspace.

use std::sync::Arc;

use pycluster_compression::Frame;
use pycluster_resp::slot::SlotIndex;

use crate::collections::Object;
use crate::collections::extension::ExtensionType;

/// Maximum size of a value stored inline in its entry. Longer values get a separate allocation, which replies
/// share without copying.
pub(crate) const EMBEDDED_VALUE_BYTES_MAX: usize = 16 << 10;

/// A key with its slot and table hash, computed once per command.
#[derive(Clone, Copy, Debug)]
pub struct HashedKey<'a> {
    pub bytes: &'a [u8],
    pub slot: SlotIndex,
    pub hash: u64,
}

/// The type tag of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum ValueType {
    String = 0,
    List = 1,
    Set = 2,
    SortedSet = 3,
    Hash = 4,
    Stream = 5,
    /// Any [`ExtensionType`].
    Extension = 6,
}

/// The names of the built-in types, indexed by [`ValueType`].
const BUILT_IN_TYPE_NAMES: [&str; ValueType::Extension as usize] =
    ["string", "list", "set", "zset", "hash", "stream"];

/// Returns every name that TYPE can report for an existing key.
pub fn type_names() -> impl Iterator<Item = &'static str> {
    BUILT_IN_TYPE_NAMES.into_iter().chain(ExtensionType::all().map(|value_type| value_type.name))
}

impl ValueType {
    /// Returns the name that TYPE and SCAN use for a value with this tag. `value` is called only for an
    /// extension type, whose name depends on the value.
    #[inline]
    pub(super) fn name<'a>(self, value: impl FnOnce() -> Collection<'a>) -> &'static str {
        match self {
            Self::Extension => value().expect_extension().0.name,
            built_in => BUILT_IN_TYPE_NAMES[built_in as usize],
        }
    }
}

/// A borrowed string value.
#[derive(Clone, Copy, Debug)]
pub enum Value<'a> {
    /// A string that is a canonical 64-bit integer.
    Int(i64),
    /// A string stored inline in its entry. `raw` is set once it has been modified in place, which OBJECT
    /// ENCODING reports.
    Bytes { bytes: &'a [u8], raw: bool },
    /// A long string in a separate allocation, shared with replies that are being sent.
    Large(&'a Arc<Vec<u8>>),
    /// A compressed string. It is never an integer or a HyperLogLog.
    Compressed(Frame<'a>),
}

impl Value<'_> {
    /// Calls `read` with the value as it would be stored without compression, which is never `Compressed`.
    #[inline]
    pub fn with_uncompressed<R>(self, read: impl FnOnce(Value<'_>) -> R) -> R {
        match self {
            Self::Compressed(frame) if frame.value_len() > EMBEDDED_VALUE_BYTES_MAX => {
                read(Value::Large(&Arc::new(frame.to_vec())))
            }
            Self::Compressed(frame) => frame.with_value(|bytes| read(Value::Bytes { bytes, raw: false })),
            uncompressed => read(uncompressed),
        }
    }
}

/// A borrowed collection value.
#[derive(Clone, Copy, Debug)]
pub enum Collection<'a> {
    /// A small collection stored inline, in a format defined by its type's module. `flag` selects one of two
    /// type-specific encodings.
    Packed { bytes: &'a [u8], flag: bool },
    /// A large collection stored as a separate data structure.
    Object(&'a Object),
}

/// The error returned when a key holds a value of the wrong type for the command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WrongType;

/// A value to be stored.
#[derive(Debug)]
pub enum NewValue<'a> {
    Int(i64),
    Bytes(&'a [u8]),
    /// Like `Bytes`, but marked as modified in place.
    Raw(&'a [u8]),
    Large(Arc<Vec<u8>>),
    /// A string that was compressed with a dictionary of the keyspace that stores it.
    Compressed(Frame<'a>),
    /// A small collection; see [`Collection::Packed`]. Shorter than 64 KiB.
    Packed {
        value_type: ValueType,
        bytes: &'a [u8],
        flag: bool,
    },
    Object(Box<Object>),
}

impl NewValue<'_> {
    /// Returns the name that TYPE reports.
    #[inline]
    pub fn type_name(&self) -> &'static str {
        match self {
            &Self::Packed { value_type, bytes, flag } => {
                value_type.name(|| Collection::Packed { bytes, flag })
            }
            Self::Object(object) => object.value_type().name(|| Collection::Object(object)),
            Self::Int(_) | Self::Bytes(_) | Self::Raw(_) | Self::Large(_) | Self::Compressed(_) => {
                BUILT_IN_TYPE_NAMES[ValueType::String as usize]
            }
        }
    }

    /// Returns the approximate size of the value in bytes.
    pub fn len_bytes(&self) -> usize {
        match self {
            Self::Int(_) => 0,
            Self::Bytes(bytes) | Self::Raw(bytes) | Self::Packed { bytes, .. } => bytes.len(),
            Self::Large(bytes) => bytes.len(),
            Self::Compressed(frame) => frame.value_len(),
            Self::Object(object) => object.memory_bytes(),
        }
    }
}

/// An edit to a packed collection: replaces `remove` bytes at offset `at` with the concatenation of `insert`.
#[derive(Clone, Copy, Debug)]
pub struct Splice<'a> {
    pub at: usize,
    pub remove: usize,
    pub insert: &'a [&'a [u8]],
}

impl Splice<'_> {
    /// Returns the total length of the inserted pieces.
    #[inline]
    pub(crate) fn inserted_bytes(&self) -> usize {
        self.insert.iter().map(|piece| piece.len()).sum()
    }
}

/// The expiry that a key gets when its value is set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NewExpiry {
    /// The key does not expire.
    None,
    /// The key keeps its current expiry (KEEPTTL).
    Keep,
    /// The key expires at this Unix time in milliseconds.
    At(i64),
}
