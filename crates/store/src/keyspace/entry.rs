//! Entries: a key, its value and its expiry time, packed into one allocation.
//!
//! The layout is: a [`Header`]; the expiry time (8 bytes) if there is one; an [`Item`] if there is
//! non-default memcached metadata; the key length (4 bytes) if it exceeds 255; the key; and the value in its
//! [`Encoding`]. The block size is not stored, but computed from the header.

use std::marker::PhantomData;
use std::ptr::NonNull;
use std::sync::Arc;

use pycluster_compression::Frame;

use super::header::{EXPIRY_BYTES, Encoding, HEADER_BYTES, Header, LONG_KEY_LENGTH_BYTES};
use super::item::Item;
use super::prefetch::prefetch;
use super::value::{Collection, Value, ValueType};
use crate::collections::Object;

pub(super) const INT_BYTES: usize = 8;
pub(super) const POINTER_BYTES: usize = size_of::<usize>();
const _: () =
    assert!(size_of::<Arc<Vec<u8>>>() == POINTER_BYTES && size_of::<Box<Object>>() == POINTER_BYTES);

/// Byte offsets and lengths of the parts of an entry.
#[derive(Clone, Copy)]
pub(super) struct Layout {
    pub(crate) key_start: usize,
    pub key_bytes: usize,
    pub(crate) value_start: usize,
    pub value_bytes: usize,
}

impl Layout {
    /// Computes the layout from the header. `value_bytes` is the inline size of the value.
    #[inline]
    pub(super) fn new(header: Header, key_bytes: usize, value_bytes: usize) -> Self {
        let key_start = header.key_start();
        let key_end = key_start + key_bytes;
        // Align pointer values so that they can be borrowed in place.
        let is_pointer = matches!(header.encoding(), Encoding::Large | Encoding::Object);
        let value_start = if is_pointer { key_end.next_multiple_of(POINTER_BYTES) } else { key_end };
        Self { key_start, key_bytes, value_start, value_bytes }
    }

    /// Returns the total size of the entry in bytes.
    #[inline]
    pub(super) fn size(self) -> usize {
        self.value_start + self.value_bytes
    }
}

/// Returns the offset of the [`Item`] in an entry that has one.
#[inline]
pub(super) fn item_offset(header: Header) -> usize {
    HEADER_BYTES + usize::from(header.has_expiry()) * EXPIRY_BYTES
}

/// A shared reference to an entry in the keyspace.
#[derive(Clone, Copy)]
pub struct EntryRef<'a> {
    pointer: NonNull<u8>,
    lifetime: PhantomData<&'a [u8]>,
}

impl<'a> EntryRef<'a> {
    /// # Safety
    /// `pointer` must point to a live entry that is neither modified nor freed during `'a`.
    #[inline]
    pub(super) unsafe fn from_pointer(pointer: NonNull<u8>) -> Self {
        Self { pointer, lifetime: PhantomData }
    }

    #[inline]
    pub(super) fn pointer(self) -> NonNull<u8> {
        self.pointer
    }

    #[inline]
    pub(super) fn header(self) -> Header {
        // SAFETY: `pointer` points to an entry that is live for `'a`, and every entry is 8-byte aligned and
        // starts with an initialised header.
        unsafe { self.pointer.cast::<Header>().read() }
    }

    #[inline]
    pub(super) fn layout(self) -> Layout {
        let header = self.header();
        let value_bytes = match header.encoding() {
            Encoding::Bytes | Encoding::Compressed => usize::from(header.value_length()),
            Encoding::ShortInt => 0,
            Encoding::Int => INT_BYTES,
            Encoding::Large | Encoding::Object => POINTER_BYTES,
        };
        Layout::new(header, self.key_bytes(), value_bytes)
    }

    #[inline]
    fn key_bytes(self) -> usize {
        let header = self.header();
        if header.has_long_key() {
            // SAFETY: the long-key flag is set, so the entry was written with a `u32` length directly before
            // the key. Its offset is a multiple of 8, so it is aligned.
            unsafe {
                self.pointer.add(header.key_start() - LONG_KEY_LENGTH_BYTES).cast::<u32>().read() as usize
            }
        } else {
            header.short_key_bytes()
        }
    }

    /// Returns the entry's address, which is unique among live entries.
    #[inline]
    pub fn address(self) -> usize {
        self.pointer.as_ptr() as usize
    }

    /// Prefetches the entry, so that the cache misses of several entries can overlap.
    #[inline]
    pub fn prefetch(self) {
        prefetch(self.pointer.as_ptr());
    }

    #[inline]
    pub fn key(self) -> &'a [u8] {
        let Layout { key_start, key_bytes, .. } = self.layout();
        // SAFETY: the layout comes from this entry's header, so the range is the initialised key. It is
        // neither modified nor freed during `'a`.
        unsafe { std::slice::from_raw_parts(self.pointer.as_ptr().add(key_start), key_bytes) }
    }

    /// Returns the type tag.
    #[inline]
    pub fn value_type(self) -> ValueType {
        self.header().value_type()
    }

    /// Returns the name that TYPE reports.
    pub fn type_name(self) -> &'static str {
        self.value_type().name(|| self.collection())
    }

    /// Returns the expiry as a Unix time in milliseconds, if the key has a TTL.
    #[inline]
    pub fn expiry_ms(self) -> Option<i64> {
        // SAFETY: the closure runs only if the expiry flag is set, in which case an initialised, aligned
        // `i64` follows the header.
        self.header().has_expiry().then(|| unsafe { self.pointer.add(HEADER_BYTES).cast::<i64>().read() })
    }

    /// Returns the memcached item metadata, or the default if there is none.
    #[inline]
    pub fn memcached_item(self) -> Item {
        let header = self.header();
        if !header.has_item() {
            return Item::default();
        }
        // SAFETY: the item flag is set, so an initialised `Item` is at `item_offset`, which is a multiple of
        // 8.
        unsafe { self.pointer.add(item_offset(header)).cast::<Item>().read() }
    }

    /// Whether a memcached client has fetched the value.
    #[inline]
    pub fn is_fetched(self) -> bool {
        self.header().is_fetched()
    }

    /// Whether the key has expired at `now_ms`.
    #[inline]
    pub fn is_expired(self, now_ms: i64) -> bool {
        self.expiry_ms().is_some_and(|expiry_ms| expiry_ms <= now_ms)
    }

    /// Returns the 24 access bits that the eviction policy uses.
    #[inline]
    pub fn access_bits(self) -> u32 {
        self.header().access_bits()
    }

    /// Returns the value of a string. For a packed collection the result is the raw bytes, and for an object
    /// the result is empty; use [`Self::collection`] in both cases.
    #[inline]
    pub fn value(self) -> Value<'a> {
        let header = self.header();
        let Layout { value_start, value_bytes, .. } = self.layout();
        // SAFETY: the header's encoding records which type was written at `value_start`, and each arm reads
        // that type. `Layout` aligns the `Arc`, and the integer is read unaligned. The value is neither
        // modified nor freed during `'a`.
        unsafe {
            let value_pointer = self.pointer.add(value_start);
            match header.encoding() {
                Encoding::ShortInt => Value::Int(i64::from(header.value_length())),
                Encoding::Int => Value::Int(value_pointer.cast::<i64>().read_unaligned()),
                Encoding::Bytes => Value::Bytes {
                    bytes: std::slice::from_raw_parts(value_pointer.as_ptr(), value_bytes),
                    raw: header.is_raw(),
                },
                Encoding::Large => Value::Large(value_pointer.cast::<Arc<Vec<u8>>>().as_ref()),
                Encoding::Object => Value::Bytes { bytes: &[], raw: false },
                Encoding::Compressed => Value::Compressed(Frame::from_bytes(std::slice::from_raw_parts(
                    value_pointer.as_ptr(),
                    value_bytes,
                ))),
            }
        }
    }

    /// Returns the value of a non-string key.
    #[inline]
    pub fn collection(self) -> Collection<'a> {
        if let Some(object) = self.object() {
            return Collection::Object(object);
        }
        match self.value() {
            Value::Bytes { bytes, raw } => Collection::Packed { bytes, flag: raw },
            Value::Int(_) | Value::Large(_) | Value::Compressed(_) => {
                Collection::Packed { bytes: &[], flag: false }
            }
        }
    }

    /// Whether the value is an `Object`.
    #[inline]
    pub(super) fn is_object(self) -> bool {
        self.header().encoding() == Encoding::Object
    }

    /// Whether the value has allocations of its own: it is an `Object` or a large string.
    #[inline]
    pub(super) fn has_external_value(self) -> bool {
        matches!(self.header().encoding(), Encoding::Large | Encoding::Object)
    }

    /// Whether the value is an object that is slow to serialize or copy.
    #[inline]
    pub fn is_large(self) -> bool {
        self.object().is_some_and(Object::is_large)
    }

    /// Returns the memory used by the value if it is an `Object`, otherwise 0.
    pub(super) fn object_bytes(self) -> usize {
        self.object().map_or(0, Object::memory_bytes)
    }

    /// Returns the value if it is an `Object`.
    #[inline]
    pub fn object(self) -> Option<&'a Object> {
        if self.header().encoding() != Encoding::Object {
            return None;
        }
        let Layout { value_start, .. } = self.layout();
        // SAFETY: the encoding is `Object`, so an initialised, aligned `Box<Object>` is at `value_start`. The
        // entry owns it and stays live and unmodified during `'a`.
        Some(unsafe { self.pointer.add(value_start).cast::<Box<Object>>().as_ref() })
    }
}
