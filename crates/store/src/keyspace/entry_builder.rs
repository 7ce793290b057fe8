//! Collects the parts of a new entry and writes them into a block.

use std::ptr::NonNull;
use std::sync::Arc;

use super::entry::{EntryRef, INT_BYTES, Layout, POINTER_BYTES, item_offset};
use super::header::{Encoding, Epoch, HEADER_BYTES, Header, LONG_KEY_LENGTH_BYTES};
use super::item::Item;
use super::value::{EMBEDDED_VALUE_BYTES_MAX, NewValue, Value, ValueType};
use crate::collections::Object;

/// A value in the representation that the entry will use.
pub(super) enum Payload<'a> {
    ShortInt(u16),
    Int(i64),
    Bytes(&'a [u8]),
    Large(Arc<Vec<u8>>),
    /// A value that arrived in its own allocation but is short enough to be stored inline.
    Copied(Arc<Vec<u8>>),
    /// The bytes of a frame.
    Compressed(&'a [u8]),
    Object(Box<Object>),
}

/// The parts of an entry that has not been written yet.
pub(super) struct EntryBuilder<'a> {
    key: &'a [u8],
    payload: Payload<'a>,
    expiry_ms: Option<i64>,
    item: Item,
    header: Header,
}

impl<'a> EntryBuilder<'a> {
    /// Prepares an entry for `key` and `value`.
    #[inline]
    pub(super) fn new(key: &'a [u8], value: NewValue<'a>, expiry_ms: Option<i64>, access: u32) -> Self {
        let mut value_type = ValueType::String;
        let mut raw = matches!(value, NewValue::Raw(_));
        let payload = match value {
            NewValue::Int(value) => u16::try_from(value).map_or(Payload::Int(value), Payload::ShortInt),
            NewValue::Bytes(bytes) | NewValue::Raw(bytes) if bytes.len() <= EMBEDDED_VALUE_BYTES_MAX => {
                Payload::Bytes(bytes)
            }
            NewValue::Bytes(bytes) | NewValue::Raw(bytes) => Payload::Large(Arc::new(bytes.to_vec())),
            NewValue::Large(bytes) if bytes.len() <= EMBEDDED_VALUE_BYTES_MAX => Payload::Copied(bytes),
            NewValue::Large(bytes) => Payload::Large(bytes),
            NewValue::Compressed(frame) => Payload::Compressed(frame.as_bytes()),
            NewValue::Packed { value_type: packed_type, bytes, flag } => {
                (value_type, raw) = (packed_type, flag);
                Payload::Bytes(bytes)
            }
            NewValue::Object(object) => {
                value_type = object.value_type();
                Payload::Object(object)
            }
        };
        Self::with_payload(value_type, key, payload, expiry_ms, raw, access)
    }

    /// Adds memcached item metadata.
    #[inline]
    pub(crate) fn with_item(self, item: Item) -> Self {
        Self { item, header: self.header.with_item(!item.is_default()), ..self }
    }

    /// Sets whether a string counts as modified in place.
    pub(super) fn with_raw(self, raw: bool) -> Self {
        Self { header: self.header.with_raw(raw), ..self }
    }

    /// Whether the value is a compressed string.
    #[inline]
    pub(super) fn is_compressed(&self) -> bool {
        matches!(self.payload, Payload::Compressed(_))
    }

    /// Prepares a copy of `entry` with the given key and expiry. A large string is shared. An object is not
    /// copied: the caller passes the new entry's object as `object`.
    pub(super) fn from_entry(
        entry: EntryRef<'a>,
        object: Option<Box<Object>>,
        key: &'a [u8],
        expiry_ms: Option<i64>,
    ) -> Self {
        let header = entry.header();
        let payload = match (object, entry.value()) {
            (Some(object), _) => Payload::Object(object),
            (None, Value::Int(value)) => u16::try_from(value).map_or(Payload::Int(value), Payload::ShortInt),
            (None, Value::Bytes { bytes, .. }) => Payload::Bytes(bytes),
            (None, Value::Large(bytes)) => Payload::Large(Arc::clone(bytes)),
            (None, Value::Compressed(frame)) => Payload::Compressed(frame.as_bytes()),
        };
        // As in Valkey, a string that was too long for `embstr` with its old key stays "raw" when it gets a
        // shorter key.
        let raw = header.is_raw()
            || header.value_type() == ValueType::String
                && entry.encoding_name() == "raw"
                && key != entry.key();
        Self::with_payload(header.value_type(), key, payload, expiry_ms, raw, header.access_bits())
            .with_item(entry.memcached_item())
    }

    #[inline]
    fn with_payload(
        value_type: ValueType,
        key: &'a [u8],
        payload: Payload<'a>,
        expiry_ms: Option<i64>,
        raw: bool,
        access: u32,
    ) -> Self {
        let (encoding, length) = match &payload {
            Payload::ShortInt(value) => (Encoding::ShortInt, *value),
            Payload::Int(_) => (Encoding::Int, 0),
            // Inline values are shorter than 64 KiB, so the casts do not truncate.
            Payload::Bytes(bytes) => (Encoding::Bytes, bytes.len() as u16),
            Payload::Copied(bytes) => (Encoding::Bytes, bytes.len() as u16),
            Payload::Compressed(bytes) => (Encoding::Compressed, bytes.len() as u16),
            Payload::Large(_) => (Encoding::Large, 0),
            Payload::Object(_) => (Encoding::Object, 0),
        };
        let header = Header::new(value_type, encoding, key.len(), length)
            .with_expiry(expiry_ms.is_some())
            .with_raw(raw)
            .with_access(access);
        Self { key, payload, expiry_ms, item: Item::default(), header }
    }

    #[inline]
    fn layout(&self) -> Layout {
        let value_bytes = match &self.payload {
            Payload::ShortInt(_) => 0,
            Payload::Int(_) => INT_BYTES,
            Payload::Bytes(bytes) | Payload::Compressed(bytes) => bytes.len(),
            Payload::Copied(bytes) => bytes.len(),
            Payload::Large(_) | Payload::Object(_) => POINTER_BYTES,
        };
        Layout::new(self.header, self.key.len(), value_bytes)
    }

    /// Returns the size of the entry in bytes.
    #[inline]
    pub(super) fn size(&self) -> usize {
        self.layout().size()
    }

    /// Writes the entry into `block`, marked with the snapshot `epoch`.
    ///
    /// # Safety
    /// `block` must be 8-byte aligned and valid for writes of `size()` bytes, and must not overlap the key or
    /// value.
    #[inline]
    pub(super) unsafe fn write(self, block: NonNull<u8>, epoch: Epoch) {
        let Layout { key_start, key_bytes, value_start, .. } = self.layout();
        // SAFETY: every offset comes from the same layout as `size()`, so all writes are inside `block`,
        // which the caller guarantees is 8-byte aligned and disjoint from the key and value. The header,
        // expiry, item and long-key length are at multiples of 8, `Layout` aligns pointer values, and the
        // integer is written unaligned.
        unsafe {
            block.cast::<Header>().write(self.header.with_epoch(epoch));
            if let Some(expiry_ms) = self.expiry_ms {
                block.add(HEADER_BYTES).cast::<i64>().write(expiry_ms);
            }
            if self.header.has_item() {
                block.add(item_offset(self.header)).cast::<Item>().write(self.item);
            }
            if self.header.has_long_key() {
                let length = u32::try_from(key_bytes).expect("keys are limited to 512 MB");
                block.add(key_start - LONG_KEY_LENGTH_BYTES).cast::<u32>().write(length);
            }
            copy_into(self.key, block.add(key_start));
            let value_pointer = block.add(value_start);
            match self.payload {
                Payload::ShortInt(_) => {}
                Payload::Int(value) => value_pointer.cast::<i64>().write_unaligned(value),
                Payload::Bytes(bytes) | Payload::Compressed(bytes) => copy_into(bytes, value_pointer),
                Payload::Copied(bytes) => copy_into(&bytes, value_pointer),
                Payload::Large(bytes) => value_pointer.cast::<Arc<Vec<u8>>>().write(bytes),
                Payload::Object(object) => value_pointer.cast::<Box<Object>>().write(object),
            }
        }
    }
}

/// Copies `bytes` to `target`.
///
/// # Safety
/// `target` must be valid for writes of `bytes.len()` bytes and must not overlap `bytes`.
#[inline]
unsafe fn copy_into(bytes: &[u8], target: NonNull<u8>) {
    // SAFETY: the source is a valid slice, and the caller guarantees that `target` has space for the source
    // and does not overlap the source.
    unsafe { target.copy_from_nonoverlapping(NonNull::from(bytes).cast(), bytes.len()) };
}
