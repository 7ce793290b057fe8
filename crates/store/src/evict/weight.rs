//! The weight of a key: its approximate size including the value, as S3-FIFO and W-TinyLFU count it.

use crate::collections::Object;
use crate::keyspace::{EntryRef, NewValue, Value};

/// Approximate bytes of an entry's header, table cell and allocator rounding.
const OVERHEAD_BYTES: u64 = 32;
/// Measuring a collection visits each of its nodes, so the size of a collection with more members is
/// estimated from its length.
const MEASURED_MEMBERS_MAX: usize = 16_384;
const MEMBER_BYTES: u64 = 64;

/// Returns the approximate size of a stored key and its value, in bytes.
#[inline(always)]
pub(super) fn weight(entry: EntryRef<'_>) -> u64 {
    let value_bytes = match (entry.object(), entry.value()) {
        (Some(object), _) => object_bytes(object),
        (None, Value::Int(_)) => 0,
        (None, Value::Bytes { bytes, .. }) => bytes.len() as u64,
        (None, Value::Large(bytes)) => bytes.len() as u64,
        // Compression must not change the eviction order.
        (None, Value::Compressed(frame)) => frame.value_len() as u64,
    };
    OVERHEAD_BYTES + entry.key().len() as u64 + value_bytes
}

/// Returns the [`weight`] that `key` will have with `value`.
#[inline]
pub(crate) fn weight_of_new_value(key: &[u8], value: &NewValue<'_>) -> u64 {
    let value_bytes = match value {
        NewValue::Object(object) => object_bytes(object),
        _ => value.len_bytes() as u64,
    };
    OVERHEAD_BYTES + key.len() as u64 + value_bytes
}

#[inline(never)]
fn object_bytes(object: &Object) -> u64 {
    match object.len() {
        // An extension value reports its size in constant time.
        members if members > MEASURED_MEMBERS_MAX && !matches!(object, Object::Extension(_)) => {
            members as u64 * MEMBER_BYTES
        }
        _ => object.memory_bytes() as u64,
    }
}
