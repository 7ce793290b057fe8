//! The interface of extension types: value types that Redis implements in modules, such as JSON documents and
//! Bloom filters. They share one type tag, and the engine handles their values only through
//! [`ExtensionValue`]. The types themselves are in `extension_types/`.

use std::any::Any;
use std::fmt::Debug;
use std::ops::RangeInclusive;

use crate::extension_types;

/// The description of an extension type. Define it as a `static`, because its address identifies the type.
#[derive(Debug)]
pub struct ExtensionType {
    /// Redis's nine-character module type name, such as `ReJSON-RL`. TYPE reports it, and RDB data holds it.
    pub name: &'static str,
    /// The encoding version of the fields that [`ExtensionValue::save_step`] writes.
    pub saved_version: u16,
    /// The encoding versions that `new_loader` accepts.
    pub loaded_versions: RangeInclusive<u16>,
    /// Creates the loader for one value of the given encoding version.
    pub(crate) new_loader: fn(u16) -> Box<dyn ExtensionLoader>,
    /// The inverse of [`ExtensionValue::pack`], or `None` if the type never packs its values.
    pub unpack: Option<Unpack>,
}

/// Recreates a value from its packed bytes.
pub type Unpack = fn(&[u8]) -> Box<dyn ExtensionValue>;

impl ExtensionType {
    /// Returns the registered types.
    pub fn all() -> impl Iterator<Item = &'static Self> {
        extension_types::ALL.iter().copied()
    }

    /// Returns the byte that precedes the type's packed values: its index among the registered types.
    #[inline]
    pub fn packed_tag(&self) -> u8 {
        Self::all().position(|other| std::ptr::eq(other, self)).expect("the type is registered") as u8
    }
}

/// A value of an extension type. It owns its memory, in the form of `SlabBytes` or heap allocations, and
/// frees that memory when it is dropped.
///
/// The methods that take a `cursor` are incremental. The cursor is 0 in the first call, and each call returns
/// the next one. A call should process at most about 64 KiB.
pub trait ExtensionValue: Any + Debug + Send {
    fn value_type(&self) -> &'static ExtensionType;

    /// Returns the memory usage in bytes, including `Self`. Must take constant time.
    fn memory_bytes(&self) -> usize;

    /// Returns a deep copy.
    fn duplicate(&self) -> Box<dyn ExtensionValue>;

    /// Whether [`Self::share`] is fast for a value of any size. Writes to such a value never wait for a
    /// snapshot.
    fn is_shareable(&self) -> bool {
        false
    }

    /// Returns a copy that a snapshot saves while the value itself changes. The copy is never modified, and
    /// must accept the cursors that [`Self::save_step`] has returned for the value.
    fn share(&self) -> Box<dyn ExtensionValue> {
        self.duplicate()
    }

    /// Writes the next fields of the value's RDB form. Returns `None` after the last field. The value does
    /// not change between calls.
    fn save_step(&self, cursor: u64, out: &mut dyn FieldSink) -> Option<u64>;

    /// Passes the next commands that recreate the value at `key` to `emit`, for an AOF rewrite or a slot
    /// migration. The value does not change between calls. The default is a single RESTORE, which is not
    /// incremental, so it suits only values of a bounded size.
    fn rewrite_step(&self, _key: &[u8], _cursor: u64, _emit: &mut dyn FnMut(&[&[u8]])) -> Rewrite {
        Rewrite::Restore
    }

    /// Writes the fields that DEBUG DIGEST hashes. Override this if equal values can have different RDB
    /// forms.
    fn digest(&self, out: &mut dyn FieldSink) {
        let mut cursor = Some(0);
        while let Some(at) = cursor {
            cursor = self.save_step(at, out);
        }
    }

    /// Returns the approximate number of allocations, in constant time. A value with many is freed lazily.
    fn part_count(&self) -> usize {
        1
    }

    /// Frees up to `budget` parts of a deleted value. Returns true when the rest is cheap to drop.
    fn free_step(&mut self, _budget: usize) -> bool {
        true
    }

    /// Defragments the next parts by calling `SlabBytes::relocate` or `relocate_vec`.
    /// Returns `None` after the last part. The
    /// value may have been modified or replaced since the previous call, so any cursor must be accepted.
    fn relocate_step(&mut self, _cursor: u64) -> Option<u64> {
        None
    }

    /// Appends a compact form of a small value to `out`, to be stored inline in the keyspace entry. Returns
    /// false if the value must stay an object. The form is never persisted.
    fn pack(&self, _out: &mut Vec<u8>) -> bool {
        false
    }
}

/// The result of [`ExtensionValue::rewrite_step`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rewrite {
    /// No command was emitted. The engine writes the entire value as one RESTORE.
    Restore,
    /// More commands follow from this cursor.
    Continue(u64),
    Done,
}

/// A field of a value's RDB form. The variants correspond to the `RedisModule_Save*` functions.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum ModuleField<'a> {
    /// An unsigned integer, or a signed one in two's complement.
    Integer(u64),
    Float(f32),
    Double(f64),
    String(&'a [u8]),
}

/// The destination of a value's fields.
pub trait FieldSink {
    fn write(&mut self, field: ModuleField<'_>);

    /// Starts a string field that is too long for one step. Parts that total exactly `length` bytes must
    /// follow. Such a string is not compressed.
    fn begin_string(&mut self, length: usize);

    /// Writes the next part of the string that [`Self::begin_string`] started.
    fn write_string_part(&mut self, part: &[u8]);
}

/// Builds one value from its fields, which are untrusted: a loader must not panic, and must not allocate
/// memory for a declared size before the data has arrived. An error describes the malformed field.
pub trait ExtensionLoader: Debug + Send {
    /// Consumes the next field.
    ///
    /// # Errors
    /// Fails if the field is unexpected or invalid.
    fn push(&mut self, field: ModuleField<'_>) -> Result<(), &'static str>;

    /// Announces a long, uncompressed string field. Returns true to receive it through
    /// [`Self::push_string_part`] as it arrives, and false to receive it in one piece through [`Self::push`].
    /// After false, the same field may be announced again.
    ///
    /// # Errors
    /// Fails if the field is unexpected or too long.
    fn begin_string(&mut self, _length: u64) -> Result<bool, &'static str> {
        Ok(false)
    }

    /// Consumes the next part of the string that [`Self::begin_string`] accepted.
    fn push_string_part(&mut self, _part: &[u8]) {}

    /// Returns the value after its last field.
    ///
    /// # Errors
    /// Fails if the value is incomplete or inconsistent.
    fn finish(self: Box<Self>) -> Result<Box<dyn ExtensionValue>, &'static str>;
}
