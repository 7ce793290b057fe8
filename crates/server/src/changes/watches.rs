//! WATCH: tracks the keys whose modification aborts a transaction.
//!
//! Watched keys have change counters, so the cost of a change does not depend on the number of watchers.

use pycluster_store::keyspace::HashedKey;
use pycluster_store::segmented::{KeyName, KeyTable};

use crate::clients::Watch;

/// The state of a watched key.
#[derive(Debug, Default)]
struct WatchedKeyState {
    watchers: usize,
    /// Logical time of the last modification.
    changed_at: u64,
    /// Logical time of the last database flush or swap after which the key was absent.
    flushed_at: u64,
}

/// The watched keys of all clients. A logical clock counts changes, so the cost of a change does not depend
/// on the number of watchers.
#[derive(Debug, Default)]
pub struct Watches {
    keys: KeyTable<WatchedKeyState>,
    clock: u64,
    /// Number of clients that watch at least one key.
    pub clients_count: usize,
}

impl Watches {
    /// Returns the number of watched keys.
    pub fn len(&self) -> usize {
        self.keys.len()
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    /// Starts watching a key. `existed` is whether the key currently exists.
    pub fn add(&mut self, db: usize, key: &HashedKey<'_>, existed: bool) -> Watch {
        let (name, watched, _) = self.keys.get_or_insert(db, key, WatchedKeyState::default);
        watched.watchers += 1;
        Watch { name: name.clone(), existed, since: self.clock }
    }

    /// Removes a watch created by [`Watches::add`].
    pub fn remove(&mut self, watch: &Watch) {
        let key = watch.name.as_hashed_key();
        if let Some((_, watched)) = self.keys.get_mut(watch.name.db, &key) {
            watched.watchers -= 1;
            if watched.watchers == 0 {
                self.keys.remove(watch.name.db, &key);
            }
        }
    }

    /// Records that a key was modified or deleted.
    #[inline]
    pub fn touch(&mut self, db: usize, key: &HashedKey<'_>) {
        if let Some((_, watched)) = self.keys.get_mut(db, key) {
            self.clock += 1;
            watched.changed_at = self.clock;
        }
    }

    /// Records that a database was flushed or swapped. `exists_now` returns whether a key exists afterwards.
    pub(crate) fn touch_all(&mut self, db: usize, mut exists_now: impl FnMut(&KeyName) -> bool) {
        self.clock += 1;
        for (name, watched) in self.keys.iter_mut().filter(|(name, _)| name.db == db) {
            if exists_now(name) {
                watched.changed_at = self.clock;
            } else {
                // This is not a change for clients that watched the key while it did not exist.
                watched.flushed_at = self.clock;
            }
        }
    }

    /// Returns whether the key has changed since `watch` was created. The caller must check for expiry
    /// itself.
    pub fn has_changed(&self, watch: &Watch) -> bool {
        let watched = self.keys.get(watch.name.db, &watch.name.as_hashed_key());
        watched.is_none_or(|watched| {
            watched.changed_at > watch.since || (watch.existed && watched.flushed_at > watch.since)
        })
    }
}

#[cfg(test)]
mod tests {
    use pycluster_resp::slot::key_slot;

    use super::*;

    fn key(bytes: &[u8]) -> HashedKey<'_> {
        HashedKey { bytes, slot: key_slot(bytes), hash: bytes.len() as u64 }
    }

    #[test]
    fn change_affects_only_watches_created_before_it() {
        let mut watches = Watches::default();
        let before = watches.add(0, &key(b"a"), true);
        let other = watches.add(0, &key(b"b"), true);
        let other_db = watches.add(1, &key(b"a"), true);
        watches.touch(0, &key(b"a"));
        let after = watches.add(0, &key(b"a"), true);
        let changed = [&before, &other, &other_db, &after].map(|watch| watches.has_changed(watch));
        assert_eq!(changed, [true, false, false, false]);
        for watch in [before, other, other_db, after] {
            watches.remove(&watch);
        }
        assert!(watches.is_empty());
    }

    #[test]
    fn flush_does_not_affect_watch_on_missing_key() {
        let mut watches = Watches::default();
        let existing = watches.add(0, &key(b"a"), true);
        let missing = watches.add(0, &key(b"bb"), false);
        let created = watches.add(0, &key(b"ccc"), false);
        watches.touch_all(0, |name| *name.bytes == *b"ccc");
        assert_eq!(
            [&existing, &missing, &created].map(|watch| watches.has_changed(watch)),
            [true, false, true]
        );
    }
}
