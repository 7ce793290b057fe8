//! Tracks the lists in which `restore` stages a large value, so that `maxmemory` can exclude them.
//!
//! A buffer is recognised by its name, so it is also tracked on a replica and after a restart.

use super::database_mut::DatabaseMut;
use super::entry::EntryRef;
use super::space::Keyspace;
use super::value::{HashedKey, ValueType};

/// The maximum number of tracked buffers. Further ones count towards `maxmemory`.
pub const RESTORE_BUFFERS_MAX: usize = 64;

const NAME_INFIX: &[u8] = b"}pycluster:restore:";
const DIGEST_BYTES: usize = 32;

/// Whether `key` has the form `{N}pycluster:restore:DIGEST`.
#[inline]
pub fn is_restore_buffer_key(key: &[u8]) -> bool {
    key.len() > DIGEST_BYTES && key[0] == b'{' && key[..key.len() - DIGEST_BYTES].ends_with(NAME_INFIX)
}

/// Whether `entry` is a restore buffer.
#[inline]
pub(super) fn is_restore_buffer(entry: EntryRef<'_>) -> bool {
    is_restore_buffer_key(entry.key()) && entry.value_type() == ValueType::List
}

impl DatabaseMut<'_> {
    /// Tracks `key` if it has the name of a restore buffer.
    #[inline]
    pub(super) fn track_restore_buffer(&mut self, key: &HashedKey<'_>) {
        let buffers = &mut self.effects.restore_buffers;
        if is_restore_buffer_key(key.bytes)
            && buffers.len() < RESTORE_BUFFERS_MAX
            && !buffers.iter().any(|(db, name)| *db == self.index && **name == *key.bytes)
        {
            buffers.push((self.index, key.bytes.into()));
        }
    }
}

impl Keyspace {
    /// Returns the number of restore buffers.
    pub fn restore_buffer_count(&self) -> usize {
        self.restore_buffers().count()
    }

    /// Returns the memory of all restore buffers.
    #[inline]
    pub fn restore_buffer_bytes(&self) -> u64 {
        self.restore_buffers().map(|entry| entry.memory_bytes() as u64).sum()
    }

    /// Stops tracking the restore buffers that no longer exist.
    pub fn prune_restore_buffers(&mut self) {
        let mut buffers = std::mem::take(&mut self.effects.restore_buffers);
        buffers.retain(|(db, name)| self.find_restore_buffer(*db, name).is_some());
        self.effects.restore_buffers = buffers;
    }

    #[inline]
    fn restore_buffers(&self) -> impl Iterator<Item = EntryRef<'_>> {
        self.effects.restore_buffers.iter().filter_map(|(db, name)| self.find_restore_buffer(*db, name))
    }

    #[cold]
    fn find_restore_buffer(&self, db: usize, name: &[u8]) -> Option<EntryRef<'_>> {
        self.database(db).find(&self.hash_key(name)).filter(|entry| is_restore_buffer(*entry))
    }
}
