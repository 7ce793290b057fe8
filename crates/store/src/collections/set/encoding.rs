//! The encoding that OBJECT ENCODING reports for a set, and the rules for converting between encodings.

use pycluster_resp::parse_i64;

/// The encodings of a set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SetEncoding {
    IntSet,
    ListPack,
    HashTable,
}

/// `set-max-intset-entries`, `set-max-listpack-entries` and `set-max-listpack-value`.
#[derive(Clone, Copy, Debug)]
pub struct SetLimits {
    pub intset_entries: usize,
    pub listpack_entries: usize,
    /// Maximum length of a member.
    pub listpack_value_bytes: usize,
}

impl SetEncoding {
    /// Returns the name that OBJECT ENCODING reports.
    pub fn name(self) -> &'static str {
        match self {
            Self::IntSet => "intset",
            Self::ListPack => "listpack",
            Self::HashTable => "hashtable",
        }
    }

    /// Returns the encoding for a new set that is about to receive `count` members, starting with `first`.
    pub fn for_new_set(first: &[u8], count: usize, limits: &SetLimits) -> Self {
        if parse_i64(first).is_some() && count <= limits.intset_entries {
            Self::IntSet
        } else if count <= limits.listpack_entries {
            Self::ListPack
        } else {
            Self::HashTable
        }
    }

    /// Returns the encoding for an existing set that is about to receive `count` members, some of which may
    /// be duplicates.
    pub fn for_size_hint(self, count: usize, limits: &SetLimits) -> Self {
        match self {
            Self::IntSet if count > limits.intset_entries => Self::HashTable,
            Self::ListPack if count > limits.listpack_entries => Self::HashTable,
            other => other,
        }
    }

    /// Returns the encoding after adding `member` to a set of `count` members. `max_digits` returns the
    /// decimal length of the longest integer in the set.
    pub(crate) fn after_adding(
        self,
        member: &[u8],
        count: usize,
        max_digits: impl FnOnce() -> usize,
        limits: &SetLimits,
    ) -> Self {
        let fits = count < limits.listpack_entries && member.len() <= limits.listpack_value_bytes;
        match self {
            Self::IntSet if parse_i64(member).is_some() => {
                // Valkey caps an intset at 2^30 entries, regardless of the setting.
                if count < limits.intset_entries.min(1 << 30) { Self::IntSet } else { Self::HashTable }
            }
            Self::IntSet if fits && max_digits() <= limits.listpack_value_bytes => Self::ListPack,
            Self::ListPack if fits => Self::ListPack,
            _ => Self::HashTable,
        }
    }
}
