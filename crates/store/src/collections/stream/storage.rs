//! Storage for the listpack of a stream block.

use pycluster_memory::SlabBytes;

use crate::collections::listpack::{self, Listpack};

/// A block's listpack. While entries are being appended, it is a growable buffer. Once sealed, it is stored
/// in a slab, without spare capacity.
#[derive(Clone, Debug)]
pub(super) enum BlockStorage {
    Open(Listpack),
    Sealed(SlabBytes),
}

impl BlockStorage {
    /// Returns the encoded listpack.
    #[inline]
    pub(super) fn bytes(&self) -> &[u8] {
        match self {
            Self::Open(pack) => pack.bytes(),
            Self::Sealed(bytes) => bytes,
        }
    }

    /// Returns the allocated size in bytes.
    pub(super) fn allocated_bytes(&self) -> usize {
        match self {
            Self::Open(pack) => pack.allocated_bytes(),
            Self::Sealed(bytes) => bytes.allocated_bytes(),
        }
    }

    /// Moves the listpack into a slab without spare capacity, once no more appends are expected.
    pub(crate) fn seal(&mut self) {
        if let Self::Open(pack) = self {
            *self = Self::Sealed(SlabBytes::from_slice(pack.bytes()));
        }
    }

    /// Moves the listpack if that reduces fragmentation.
    pub(crate) fn relocate(&mut self) {
        match self {
            Self::Open(pack) => pack.relocate(),
            Self::Sealed(bytes) => bytes.relocate(),
        }
    }

    /// Returns the listpack for appending, unsealing it if necessary.
    #[inline]
    pub(crate) fn unseal(&mut self) -> &mut Listpack {
        if let Self::Sealed(bytes) = self {
            *self = Self::Open(Listpack::from_bytes(bytes));
        }
        match self {
            Self::Open(pack) => pack,
            Self::Sealed(_) => unreachable!("the listpack was just unsealed"),
        }
    }

    /// Replaces the integer at offset `at`.
    pub(crate) fn set_int(&mut self, at: usize, value: i64) {
        match self {
            Self::Open(pack) => pack.set_int(at, value),
            Self::Sealed(bytes) => {
                if !listpack::overwrite_int(bytes, at, value) {
                    self.unseal().set_int(at, value);
                    self.seal();
                }
            }
        }
    }
}
