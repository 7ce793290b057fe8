//! Keeps the search indexes in step with the keys.
//!
//! Expiry and eviction update the indexes directly, so the evictor sees the memory that they release. A
//! dropped index is freed incrementally, before any key is evicted.

use pycluster_search::{Definition, Index};
use pycluster_system::clock::monotonic_us;

use super::space::Keyspace;
use crate::search::{INDEXED_DB, with_document};

/// Writes and backfills also index expired hash fields, so that they need no clock. See
/// [`Keyspace::reindex_expired_fields`].
const BEFORE_ANY_EXPIRY_MS: i64 = i64::MIN;

impl Keyspace {
    /// Updates the search indexes after `key` was modified or removed.
    #[inline]
    pub fn reindex(&mut self, db: usize, key: &[u8]) {
        if self.search.has_indexes() {
            self.update_indexes(db, key);
        }
    }

    #[inline(never)]
    fn update_indexes(&mut self, db: usize, key: &[u8]) {
        if !self.search.covers(db, key) {
            return;
        }
        match self.databases[db].find(&self.hasher.hash_key(key)) {
            Some(entry) => with_document(entry, BEFORE_ANY_EXPIRY_MS, |value| self.search.update(key, value)),
            None => self.search.update(key, None),
        }
    }

    /// Removes the hash fields that have expired at `now_ms` from the index `name`, for about `limit_us`. Returns
    /// true if none remains. The keys are not changed, so a replica can do this too.
    ///
    /// # Errors
    /// Fails if there is no such index.
    pub fn reindex_expired_fields(
        &mut self,
        name: &[u8],
        now_ms: i64,
        limit_us: u64,
    ) -> pycluster_search::Result<bool> {
        let Some(index) = self.search.index_mut(name)?.complete_index_mut() else { return Ok(true) };
        let (mut start_us, mut is_complete) = (None, true);
        while let Some(key) = index.due_key(now_ms) {
            let now_us = monotonic_us();
            if now_us - *start_us.get_or_insert(now_us) > limit_us {
                is_complete = false;
                break;
            }
            match self.databases[INDEXED_DB].find(&self.hasher.hash_key(&key)) {
                Some(entry) => with_document(entry, now_ms, |document| index.update(&key, document)),
                None => index.update(&key, None),
            }
        }
        if start_us.is_some() {
            self.search.update_pending_work();
        }
        Ok(is_complete)
    }

    /// Returns the keys that a complete index with this definition would contain at `now_ms`, or fail to index.
    pub fn keys_covered_by(&self, definition: &Definition, now_ms: i64) -> Vec<Vec<u8>> {
        let (mut keys, mut cursor) = (Vec::new(), 0);
        loop {
            cursor = self.databases[INDEXED_DB].scan(cursor, usize::MAX, |entry| {
                with_document(entry, now_ms, |document| {
                    let is_accepted = |document| definition.accepts(entry.key(), document);
                    if definition.matches_key(entry.key()) && document.is_some_and(is_accepted) {
                        keys.push(entry.key().to_vec());
                    }
                });
            });
            if cursor == 0 {
                return keys;
            }
        }
    }

    /// Estimates the memory that the indexes that are being built still need.
    pub fn rebuild_reserve_bytes(&self) -> u64 {
        if !self.search.is_backfilling() {
            return 0;
        }
        let database = &self.databases[INDEXED_DB];
        let reserves = self
            .search
            .indexes()
            .iter()
            .map(|live| live.reserve_bytes(database.len() + database.hidden_len()));
        reserves.fold(0, u64::saturating_add)
    }

    /// Continues the backfills for about `limit_us`. Keys that change meanwhile are indexed by their writes.
    pub fn backfill_indexes(&mut self, limit_us: u64) {
        let (database, start_us) = (&self.databases[INDEXED_DB], monotonic_us());
        let has_time = || monotonic_us() - start_us < limit_us;
        let insert_pending_vectors = |index: &mut Index| while index.insert_pending_vector() && has_time() {};
        while let Some((live, retired)) = self.search.next_to_backfill() {
            insert_pending_vectors(&mut live.index);
            if let Some(mut cursor) = live.begin_backfill_slice(start_us)
                && !live.index.has_pending_vectors()
            {
                let (mut key_count, bytes_before) = (0, live.index.memory_bytes());
                loop {
                    cursor = database.scan_including_hidden(cursor, 1, |entry| {
                        key_count += 1;
                        let (index, key) = (&mut live.index, entry.key());
                        if index.definition().matches_key(key) && !index.contains(key) {
                            with_document(entry, BEFORE_ANY_EXPIRY_MS, |document| {
                                index.backfill(key, document)
                            });
                        }
                    });
                    insert_pending_vectors(&mut live.index);
                    if cursor == 0 || !has_time() {
                        break;
                    }
                }
                live.record_scan(cursor, key_count, live.index.memory_bytes().saturating_sub(bytes_before));
            }
            live.end_backfill_slice(&has_time, retired);
            if !has_time() {
                break;
            }
        }
        self.search.update_pending_work();
    }
}
