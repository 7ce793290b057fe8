//! Protection from eviction, and the fallback eviction for when nearly all keys are protected.
//!
//! Coordination keys, restore buffers and the keys that match `eviction-protect` are protected.
//!
//! Evictors sample keys and give up if all samples are protected. The keyspace is then searched, starting
//! where the previous search stopped. If the search finds nothing, only keys that are created, given a TTL or
//! unprotected later can be evictable. Those keys are recorded, so a fruitless search is not repeated.

use pycluster_resp::slot::{SlotIndex, key_slot};

use super::entry::EntryRef;
use super::protection_state::NewCandidates;
use super::restore_buffers::is_restore_buffer;
use super::space::Keyspace;
use super::value::{HashedKey, ValueType};
use crate::evict::{
    ProtectedPatterns, has_marked_token, is_coordination_key, lock_holder_key, lock_marker_key,
    marked_lock_names,
};

/// Keys examined per scan step of a search.
const SEARCH_BATCH_KEYS: usize = 64;
/// How long a lock marker is renewed if the expiry of its lock is unknown or not set.
const MARKER_RENEWAL_MS: i64 = 60_000;

impl Keyspace {
    /// Sets the patterns of keys that must not be evicted.
    pub fn set_protected_patterns(&mut self, protected: &ProtectedPatterns) {
        if self.protection.protected != *protected {
            self.protection.protected = protected.clone();
            self.effects.new_candidates = None;
        }
    }

    /// Sets the slots that are being migrated key by key, in ascending order.
    pub fn set_open_slots(&mut self, slots: Vec<SlotIndex>) {
        if self.protection.open_slots != slots {
            self.protection.open_slots = slots;
            self.effects.new_candidates = None;
        }
    }

    /// Whether `key` is in an open slot, where a lock and the key that protects it can be on different nodes.
    fn is_in_open_slot(&self, key: &[u8]) -> bool {
        let slots = &self.protection.open_slots;
        !slots.is_empty() && slots.binary_search(&key_slot(key)).is_ok()
    }

    /// Renews an expired lock marker if its lock may still have the same token, because another client has extended
    /// the lock. Returns whether it has renewed the marker.
    ///
    /// The renewal is not replicated. A replica keeps the expired marker, and renews it after a promotion.
    #[cold]
    pub(super) fn renew_lock_marker(&mut self, db: usize, key: &HashedKey<'_>, now_ms: i64) -> bool {
        let Some(marker) = self.database(db).find(key) else { return false };
        let lock = marked_lock_names(key.bytes)
            .filter_map(|name| self.find_unexpired(db, &self.hash_key(name), now_ms))
            .find(|lock| has_marked_token(*lock, marker));
        if lock.is_none() && !self.is_in_open_slot(key.bytes) {
            return false;
        }
        let expiry_ms = lock.and_then(|lock| lock.expiry_ms()).unwrap_or(now_ms + MARKER_RENEWAL_MS);
        self.database_mut(db).set_expiry(key, Some(expiry_ms.max(now_ms + 1)))
    }

    /// Whether any protection patterns are configured.
    #[inline]
    pub(crate) fn has_protected_patterns(&self) -> bool {
        !self.protection.protected.is_empty()
    }

    /// Whether `entry` is protected from eviction.
    #[inline]
    pub(crate) fn is_protected(&self, entry: EntryRef<'_>) -> bool {
        self.protection.protected.matches(entry.key())
            || self.is_coordination_key(entry)
            || is_restore_buffer(entry)
    }

    /// Whether `entry` is protected by default, as a lock, a rate limit or an unwritten change.
    #[inline]
    pub(crate) fn is_coordination_key(&self, entry: EntryRef<'_>) -> bool {
        is_coordination_key(entry, self.protection.now_us)
    }

    /// Returns the name of `entry`, unless it is protected from eviction.
    #[inline]
    pub(crate) fn unprotected_name<'a>(&self, entry: EntryRef<'a>) -> Option<&'a [u8]> {
        (!self.is_protected(entry)).then(|| entry.key())
    }

    /// Whether `entry` may be evicted from database `db`. This is the complete check, and costs a lookup more
    /// than [`is_protected`](Self::is_protected).
    pub(super) fn may_evict(&self, db: usize, entry: EntryRef<'_>) -> bool {
        let is_held = |holder_key: Vec<u8>| self.database(db).find(&self.hash_key(&holder_key)).is_some();
        let is_marked =
            || self.database(db).may_have_lock_markers && lock_marker_key(entry).is_some_and(is_held);
        let may_be_split_lock = self.is_in_open_slot(entry.key()) && entry.value_type() == ValueType::String;
        !(may_be_split_lock
            || self.is_protected(entry)
            || lock_holder_key(entry).is_some_and(is_held)
            || is_marked())
    }

    /// Searches the whole keyspace for an evictable key and evicts it. Returns false if there is none. With
    /// `volatile_only`, only keys with a TTL are evictable.
    pub fn evict_any(&mut self, volatile_only: bool) -> bool {
        let keys = if volatile_only { self.volatile_len() } else { self.total_len() };
        if keys == 0 || self.protection.protected.matches_all() {
            return false;
        }
        if self
            .effects
            .new_candidates
            .as_ref()
            .is_some_and(|candidates| candidates.volatile_only == volatile_only)
        {
            return self.evict_new_candidate(volatile_only);
        }
        // Search to the end, then wrap around to cover the keys before the starting position.
        for _ in 0..2 {
            if self.search_and_evict(volatile_only) {
                return true;
            }
            self.protection.position = (0, 0);
        }
        let protected = self.protection.protected.clone();
        self.effects.new_candidates =
            Some(Box::new(NewCandidates { protected, volatile_only, keys: Vec::new() }));
        false
    }

    fn evict_new_candidate(&mut self, volatile_only: bool) -> bool {
        while let Some((db, key)) =
            self.effects.new_candidates.as_deref_mut().and_then(|candidates| candidates.keys.pop())
        {
            let key = self.hash_key(&key);
            let is_in_scope = |entry: EntryRef<'_>| !volatile_only || entry.expiry_ms().is_some();
            if self.database(db).find(&key).is_some_and(is_in_scope) && self.evict(db, &key) {
                return true;
            }
        }
        false
    }

    /// Evicts the next evictable key from the saved position onwards. Returns false if there is none.
    fn search_and_evict(&mut self, volatile_only: bool) -> bool {
        let (first, mut cursor) = self.protection.position;
        let numbers: Vec<usize> = self.database_numbers().filter(|number| *number >= first).collect();
        for db in numbers {
            if db != first {
                cursor = 0;
            }
            loop {
                let mut found: Option<Vec<u8>> = None;
                let visit = |entry: EntryRef<'_>| {
                    if found.is_none() && self.may_evict(db, entry) {
                        found = Some(entry.key().to_vec());
                    }
                };
                let database = self.database(db);
                let next = if !volatile_only {
                    database.scan(cursor, SEARCH_BATCH_KEYS, visit)
                } else if cursor < database.volatile_len() {
                    // The cursor is a rank among the keys with a TTL, so that all other keys are skipped.
                    database.visit_from(cursor, SEARCH_BATCH_KEYS, true, visit);
                    cursor + SEARCH_BATCH_KEYS as u64
                } else {
                    0
                };
                if let Some(key) = found {
                    // Resume at the same cursor, because this batch may contain more evictable keys.
                    self.protection.position = (db, cursor);
                    return self.evict(db, &self.hash_key(&key));
                }
                if next == 0 {
                    break;
                }
                cursor = next;
            }
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keyspace::{NewExpiry, NewValue};

    fn keyspace(protected: &str) -> Keyspace {
        let mut keyspace = Keyspace::new([1, 2, 3, 4], 16);
        keyspace.set_protected_patterns(&ProtectedPatterns::parse(protected).unwrap());
        keyspace
    }

    fn set(keyspace: &mut Keyspace, db: usize, key: &str, expiry: NewExpiry) {
        let key = keyspace.hash_key(key.as_bytes());
        keyspace.database_mut(db).set(&key, NewValue::Int(1), expiry);
    }

    fn evict_all(keyspace: &mut Keyspace, volatile_only: bool) -> usize {
        std::iter::from_fn(|| keyspace.evict_any(volatile_only).then_some(())).count()
    }

    #[test]
    fn eviction_finds_rare_evictable_keys_among_protected_ones() {
        let mut keyspace = keyspace("job:*");
        for index in 0..5_000 {
            set(&mut keyspace, index % 3, &format!("job:{index}"), NewExpiry::None);
        }
        for index in 0..10 {
            set(&mut keyspace, index, &format!("page:{index}"), NewExpiry::At(i64::MAX));
        }
        set(&mut keyspace, 0, "lasting", NewExpiry::None);
        assert_eq!(evict_all(&mut keyspace, true), 10);
        assert_eq!(evict_all(&mut keyspace, false), 1);
        assert_eq!((keyspace.total_len(), keyspace.stats.evicted), (5_000, 11));
    }

    #[test]
    fn keys_added_after_a_failed_eviction_scan_are_evicted_without_a_rescan() {
        let mut keyspace = keyspace("job:*");
        (0..100).for_each(|index| set(&mut keyspace, 0, &format!("job:{index}"), NewExpiry::None));
        assert_eq!(evict_all(&mut keyspace, false), 0);
        set(&mut keyspace, 3, "job:new", NewExpiry::None);
        set(&mut keyspace, 3, "page", NewExpiry::None);
        let key = keyspace.hash_key(b"page");
        assert!(!keyspace.evict(0, &keyspace.hash_key(b"job:1")));
        assert_eq!(evict_all(&mut keyspace, false), 1);
        assert!(keyspace.database(3).find(&key).is_none());
        // Overflowing the candidate list, or changing the patterns, triggers a new search.
        (0..3_000).for_each(|index| set(&mut keyspace, 0, &format!("page:{index}"), NewExpiry::None));
        assert_eq!(evict_all(&mut keyspace, false), 3_000);
        keyspace.set_protected_patterns(&ProtectedPatterns::default());
        assert_eq!(evict_all(&mut keyspace, false), 101);
    }

    #[test]
    fn key_that_gains_a_ttl_becomes_evictable_under_volatile_policy() {
        let mut keyspace = keyspace("job:*");
        set(&mut keyspace, 0, "page", NewExpiry::None);
        set(&mut keyspace, 0, "job:1", NewExpiry::At(i64::MAX));
        assert_eq!(evict_all(&mut keyspace, true), 0);
        let key = keyspace.hash_key(b"page");
        keyspace.database_mut(0).set_expiry(&key, Some(i64::MAX));
        assert_eq!(evict_all(&mut keyspace, true), 1);
    }

    #[test]
    fn nothing_is_evicted_when_all_keys_are_protected() {
        let mut keyspace = keyspace("*");
        set(&mut keyspace, 0, "page", NewExpiry::None);
        assert_eq!(evict_all(&mut keyspace, false), 0);
        assert!(keyspace.effects.new_candidates.is_none());
    }
}
