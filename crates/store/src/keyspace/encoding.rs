//! Computes an entry's OBJECT ENCODING and MEMORY USAGE.

use pycluster_memory::SlabAllocator;

use super::cell::Cell;
use super::entry::{EntryRef, Layout, POINTER_BYTES};
use super::value::{Collection, EMBEDDED_VALUE_BYTES_MAX, Value, ValueType};
use crate::collections::packed_encoding_name;

/// Maximum size of the combined key and value allocation for which Valkey reports `embstr`.
pub(super) const EMBSTR_BLOCK_BYTES_MAX: usize = 128;
/// Overhead of that allocation in Valkey, excluding the key's length header.
const EMBSTR_OVERHEAD_BYTES: usize = 14;

/// Overhead of a large value: the reference counts of the `Arc` and the `Vec` header.
const LARGE_OVERHEAD_BYTES: usize = 2 * size_of::<usize>() + size_of::<Vec<u8>>();

impl EntryRef<'_> {
    /// Returns the name that OBJECT ENCODING reports.
    pub fn encoding_name(self) -> &'static str {
        match (self.value_type(), self.collection()) {
            (ValueType::String, _) => self.string_encoding_name(),
            (_, Collection::Object(object)) => object.encoding_name(),
            (value_type, Collection::Packed { bytes, flag }) => packed_encoding_name(value_type, bytes, flag),
        }
    }

    fn string_encoding_name(self) -> &'static str {
        match self.value() {
            Value::Int(_) => "int",
            Value::Bytes { bytes, raw: false }
                if embstr_block_bytes(self.key(), bytes.len()) <= EMBSTR_BLOCK_BYTES_MAX =>
            {
                "embstr"
            }
            Value::Compressed(frame)
                if !self.header().is_raw()
                    && embstr_block_bytes(self.key(), frame.value_len()) <= EMBSTR_BLOCK_BYTES_MAX =>
            {
                "embstr"
            }
            Value::Bytes { .. } | Value::Large(_) | Value::Compressed(_) => "raw",
        }
    }

    /// Returns the memory used by the key, its value and its table cell.
    pub fn memory_bytes(self) -> usize {
        let block = SlabAllocator::usable_bytes(self.layout().size());
        let large = match self.value() {
            Value::Large(bytes) => LARGE_OVERHEAD_BYTES + SlabAllocator::usable_bytes(bytes.capacity()),
            _ => self.object().map_or(0, |object| size_of_val(object) + object.memory_bytes()),
        };
        block + size_of::<Cell>() + large
    }

    /// Returns what [`memory_bytes`](Self::memory_bytes) would be with an uncompressed string of `length` bytes.
    pub(super) fn memory_bytes_uncompressed(self, length: usize) -> usize {
        let Layout { key_start, key_bytes, .. } = self.layout();
        let key_end = key_start + key_bytes;
        let bytes = if length <= EMBEDDED_VALUE_BYTES_MAX {
            SlabAllocator::usable_bytes(key_end + length)
        } else {
            SlabAllocator::usable_bytes(key_end.next_multiple_of(POINTER_BYTES) + POINTER_BYTES)
                + LARGE_OVERHEAD_BYTES
                + SlabAllocator::usable_bytes(length)
        };
        bytes + size_of::<Cell>()
    }
}

/// Returns the size of Valkey's allocation for a key and value. Keys of 32 bytes or more have a longer
/// header.
fn embstr_block_bytes(key: &[u8], value_bytes: usize) -> usize {
    let key_header_bytes = if key.len() < 32 { 1 } else { 3 };
    EMBSTR_OVERHEAD_BYTES + key_header_bytes + key.len() + value_bytes
}
