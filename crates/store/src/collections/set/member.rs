//! The record layout of a member of a large set: a compact length followed by the bytes.

use std::ptr::NonNull;

use crate::collections::length::{length_prefix_size, read_length_at, write_length};
use crate::collections::record_table::Record;
use crate::keyspace::Cell;

/// The [`Record`] format for set members.
pub struct MemberRecord;

// SAFETY: `write` stores the length prefix and the member in exactly `size` bytes, and `read` uses that
// prefix to return the same bytes.
unsafe impl Record for MemberRecord {
    type View<'a> = &'a [u8];

    #[inline]
    unsafe fn read<'a>(cell: Cell) -> &'a [u8] {
        // SAFETY: the caller guarantees a live record produced by `write`, which starts with a length prefix
        // followed by that many bytes.
        unsafe {
            let (length, prefix) = read_length_at(cell.pointer());
            std::slice::from_raw_parts(cell.pointer().add(prefix).as_ptr(), length)
        }
    }

    #[inline]
    fn read_key<'r>(member: &'r &[u8]) -> &'r [u8] {
        member
    }

    #[inline]
    fn size(member: &[u8]) -> usize {
        length_prefix_size(member.len()) + member.len()
    }

    #[inline]
    unsafe fn write(member: &[u8], block: NonNull<u8>) {
        // SAFETY: the caller provides `size(member)` bytes that do not overlap `member`, which is exactly the
        // length prefix plus the member.
        unsafe {
            write_length(block, member.len())
                .copy_from_nonoverlapping(NonNull::from(member).cast(), member.len());
        }
    }
}
