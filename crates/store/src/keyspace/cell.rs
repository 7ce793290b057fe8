//! Hash table cells: a 16-bit hash tag, a pointer and flags, packed into eight bytes.

use std::ptr::NonNull;

const POINTER_BITS: u32 = 48;
const FLAG_MASK: u64 = 0b111;
const POINTER_MASK: u64 = ((1 << POINTER_BITS) - 1) & !FLAG_MASK;
const FLAG_VOLATILE: u64 = 0b001;
const FLAG_EXTERNAL: u64 = 0b010;

/// Number of hash bits that define a table's order. The upper 24 select the segment, and the lower 16 are the
/// cell's tag.
pub(crate) const ORDER_BITS: u32 = 40;

/// Returns the sort key of a hash in a table: its upper 40 bits.
#[inline]
pub(crate) fn sort_key_of(hash: u64) -> u64 {
    hash >> (64 - ORDER_BITS)
}

/// Returns the tag of a hash: the lower 16 bits of its sort key.
#[inline]
pub(crate) fn tag_of(hash: u64) -> u16 {
    sort_key_of(hash) as u16
}

/// A tagged pointer to one record of a table, with a flag for whether the record has a TTL. Cells are ordered
/// by tag.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(transparent)]
pub struct Cell(u64);

impl Cell {
    /// Creates a cell for the record at `pointer`, which must be 8-byte aligned.
    #[inline]
    pub fn new(hash: u64, pointer: NonNull<u8>, volatile: bool) -> Self {
        let address = pointer.as_ptr().expose_provenance() as u64;
        // Linux returns addresses of at most 47 bits on x86-64 and 48 bits on AArch64, unless larger ones are
        // requested.
        debug_assert_eq!(address & !POINTER_MASK, 0, "record address is misaligned or wider than 48 bits");
        Self(u64::from(tag_of(hash)) << POINTER_BITS | address | (u64::from(volatile) * FLAG_VOLATILE))
    }

    /// Returns the address of the record.
    #[inline]
    pub fn pointer(self) -> NonNull<u8> {
        let address = std::ptr::with_exposed_provenance_mut((self.0 & POINTER_MASK) as usize);
        NonNull::new(address).expect("a cell's pointer is never null")
    }

    /// Returns this cell with its pointer replaced.
    #[inline]
    pub(crate) fn with_pointer(self, pointer: NonNull<u8>) -> Self {
        let address = pointer.as_ptr().expose_provenance() as u64;
        debug_assert_eq!(address & !POINTER_MASK, 0);
        Self(self.0 & !POINTER_MASK | address)
    }

    /// Whether the record has a TTL.
    #[inline]
    pub(crate) fn is_volatile(self) -> bool {
        self.0 & FLAG_VOLATILE != 0
    }

    /// Returns this cell with the volatile flag set or cleared.
    #[inline]
    pub(crate) fn with_volatile(self, volatile: bool) -> Self {
        Self(self.0 & !FLAG_VOLATILE | (u64::from(volatile) * FLAG_VOLATILE))
    }

    /// Whether the record is a keyspace entry whose value has allocations of its own.
    #[inline]
    pub(crate) fn has_external_value(self) -> bool {
        self.0 & FLAG_EXTERNAL != 0
    }

    /// Returns this cell with the flag for an external value set or cleared.
    #[inline]
    pub(crate) fn with_external_value(self, external: bool) -> Self {
        Self(self.0 & !FLAG_EXTERNAL | (u64::from(external) * FLAG_EXTERNAL))
    }

    #[inline]
    pub fn tag(self) -> u16 {
        (self.0 >> POINTER_BITS) as u16
    }

    /// Returns the raw bits, which sort by tag: they are at least `min_with_tag(tag)` if and only if the
    /// cell's tag is at least `tag`.
    #[inline]
    pub fn bits(self) -> u64 {
        self.0
    }

    /// Returns the lowest raw value of any cell with this tag.
    #[inline]
    pub(crate) fn min_with_tag(tag: u16) -> u64 {
        u64::from(tag) << POINTER_BITS
    }
}
