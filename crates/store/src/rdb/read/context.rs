//! The allocator and limits needed to build values during loading.

use pycluster_memory::SlabAllocator;

use crate::collections::list::Fill;
use crate::collections::{HashLimits, SetLimits};
use crate::keyspace::{KeyHasher, Keyspace, NewValue};

/// The settings that determine the encoding and maximum size of loaded values.
#[derive(Clone, Debug)]
pub struct LoadLimits {
    pub hash: HashLimits,
    pub set: SetLimits,
    pub list: Fill,
    pub zset_entries: usize,
    /// Maximum member length for a listpack sorted set.
    pub zset_value_bytes: usize,
    /// Maximum length of a string.
    pub string_bytes: u64,
}

/// The context for building values: the keyspace's allocator and hasher, and the limits.
pub(super) struct BuildContext<'a> {
    pub slabs: &'a mut SlabAllocator,
    pub hasher: &'a KeyHasher,
    pub limits: &'a LoadLimits,
    /// Hash fields that expired before this Unix time in milliseconds are skipped.
    pub expired_before_ms: i64,
}

impl<'a> BuildContext<'a> {
    /// Runs `build` with a context that borrows from `keyspace`.
    pub(crate) fn with_keyspace<T>(
        keyspace: &mut Keyspace,
        limits: &LoadLimits,
        expired_before_ms: i64,
        build: impl FnOnce(&mut BuildContext<'_>) -> T,
    ) -> T {
        let mut database = keyspace.database_mut(0);
        let (slabs, hasher) = database.allocator_and_hasher();
        build(&mut BuildContext { slabs, hasher, limits, expired_before_ms })
    }
}

/// The result of building a value.
#[derive(Debug)]
pub enum BuiltValue<'a> {
    Value(NewValue<'a>),
    /// An empty collection, which is not stored.
    Empty,
    /// A hash whose fields have all expired.
    Expired,
}
