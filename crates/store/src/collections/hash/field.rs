//! The record layout of a field in a large hash: an optional expiry time, two compact lengths, the name and
//! the value.

use std::ptr::NonNull;

use crate::collections::length::{length_prefix_size, read_length_at, write_length};
use crate::collections::record_table::Record;
use crate::keyspace::Cell;

const EXPIRY_BYTES: usize = size_of::<i64>();

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Field<'a> {
    pub name: &'a [u8],
    pub value: &'a [u8],
    /// Unix time in milliseconds at which the field expires.
    pub expiry_ms: Option<i64>,
}

impl Field<'_> {
    /// Returns true if the field has expired at `now_ms`.
    #[inline]
    pub fn is_expired(&self, now_ms: i64) -> bool {
        self.expiry_ms.is_some_and(|expiry_ms| expiry_ms <= now_ms)
    }
}

/// The [`Record`] format for hash fields. A field with an expiry is stored as a volatile record, so the
/// cell's volatile flag indicates whether the record starts with an expiry time.
pub struct FieldRecord;

// SAFETY: `read` decodes exactly the layout that `write` produces and `size` measures. The expiry is present
// if and only if the cell is volatile, and the two stored lengths delimit the name and the value.
unsafe impl Record for FieldRecord {
    type View<'a> = Field<'a>;

    #[inline]
    unsafe fn read<'a>(cell: Cell) -> Field<'a> {
        let start = cell.pointer();
        // SAFETY: the caller guarantees that `cell` points to a live record produced by `write`, so the
        // optional expiry, both lengths, the name and the value are initialised and contiguous. The expiry is
        // at the start of the block, which is 8-byte aligned.
        unsafe {
            let (expiry_ms, ptr) = if cell.is_volatile() {
                (Some(start.cast::<i64>().read()), start.add(EXPIRY_BYTES))
            } else {
                (None, start)
            };
            let (name_length, prefix) = read_length_at(ptr);
            let ptr = ptr.add(prefix);
            let (value_length, prefix) = read_length_at(ptr);
            let name = ptr.add(prefix);
            Field {
                name: std::slice::from_raw_parts(name.as_ptr(), name_length),
                value: std::slice::from_raw_parts(name.add(name_length).as_ptr(), value_length),
                expiry_ms,
            }
        }
    }

    #[inline]
    fn read_key<'r>(field: &'r Field<'_>) -> &'r [u8] {
        field.name
    }

    #[inline]
    fn size(field: Field<'_>) -> usize {
        let Field { name, value, expiry_ms } = field;
        usize::from(expiry_ms.is_some()) * EXPIRY_BYTES
            + length_prefix_size(name.len())
            + length_prefix_size(value.len())
            + name.len()
            + value.len()
    }

    #[inline]
    fn is_volatile(field: Field<'_>) -> bool {
        field.expiry_ms.is_some()
    }

    #[inline]
    unsafe fn write(field: Field<'_>, block: NonNull<u8>) {
        let Field { name, value, expiry_ms } = field;
        // SAFETY: the caller provides an 8-byte-aligned block of `size(field)` bytes, which is the total size
        // of the parts written here.
        unsafe {
            let mut ptr = block;
            if let Some(expiry_ms) = expiry_ms {
                ptr.cast::<i64>().write(expiry_ms);
                ptr = ptr.add(EXPIRY_BYTES);
            }
            ptr = write_length(ptr, name.len());
            ptr = write_length(ptr, value.len());
            ptr.copy_from_nonoverlapping(NonNull::from(name).cast(), name.len());
            ptr.add(name.len()).copy_from_nonoverlapping(NonNull::from(value).cast(), value.len());
        }
    }
}
