//! The incremental keyspace scan that writes a snapshot.
//!
//! After SWAPDB, each database is written under the number that it had at the start. An aborted snapshot
//! leaves entries with several old epochs, which all count as unwritten; before the 5-bit epoch can wrap, all
//! entries are updated in one pass.

use super::database::Database;
use super::entry::EntryRef;
use super::entry_mut::{EntryBox, EntryMut};
use super::header::EPOCH_COUNT;
use super::prefetch::prefetch;
use super::snapshot::{AccessMetadata, DatabaseCounts, PartialValue, Snapshot};
use super::space::Keyspace;
use super::value::HashedKey;
use crate::evict::Policy;
use crate::rdb::write::write_eof;
use crate::rdb::{Encoder, Piece};

/// Entries per batch. They are prefetched together, so that their cache misses overlap.
const BATCH_ENTRIES: usize = 16;
/// Budget charged for visiting an entry, in addition to the bytes that it writes.
const ENTRY_COST_BYTES: usize = 32;
/// Writing a chunk of a vector graph takes about as long as visiting this many entries.
const GRAPH_CHUNK_COST_ENTRIES: usize = 512;

/// The result of one snapshot step.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SnapshotProgress {
    /// All keys in the snapshot have been written.
    pub complete: bool,
    /// A large value was completed since the last step, which may unblock commands.
    pub large_value_completed: bool,
}

impl Keyspace {
    /// Starts a snapshot of the current state. Its records are appended to `encoder`, with idle times or
    /// frequencies if `policy` uses them. No other snapshot may be in progress.
    pub fn begin_snapshot_walk(&mut self, mut encoder: Encoder, policy: Policy) {
        debug_assert!(self.store.snapshot.is_none());
        // An epoch can be reused only when no entry has it, which a completed snapshot guarantees. If
        // consecutive aborted snapshots have used up all epochs, reset every entry. This takes tens of
        // nanoseconds per entry once per 30 failures, so it is not worth doing incrementally.
        if self.store.epochs_used == EPOCH_COUNT - 1 {
            self.reset_epochs();
        }
        self.store.epochs_used += 1;
        self.store.epoch = self.store.epoch.next();
        let mut counts = Vec::new();
        for db in self.databases.allocated_numbers().collect::<Vec<_>>() {
            let database = &mut self.databases[db];
            database.snapshot_db = db;
            let keys = database.len() + database.hidden_len();
            if keys > 0 {
                counts.push(DatabaseCounts { db, keys, volatile: database.volatile_len() });
            }
        }
        self.search.begin_save(&mut encoder);
        let access_metadata = AccessMetadata { policy, clock: self.access_clock.snapshot() };
        self.store.snapshot = Some(Box::new(Snapshot::new(encoder, counts, access_metadata)));
    }

    /// Whether a snapshot is in progress.
    #[inline]
    pub fn has_snapshot(&self) -> bool {
        self.store.snapshot.is_some()
    }

    /// Returns the number of keys written so far and the total number in the snapshot.
    pub fn snapshot_key_counts(&self) -> Option<(u64, u64)> {
        self.store.snapshot.as_ref().map(|snapshot| (snapshot.keys_written, snapshot.keys_total()))
    }

    /// Returns the size of the snapshot output that has not been taken yet. Removed values that the snapshot
    /// retains are not included.
    pub fn snapshot_pending_bytes(&self) -> usize {
        self.store.snapshot.as_ref().map_or(0, |snapshot| snapshot.pending_bytes())
    }

    /// Estimates the memory held only by the snapshot in progress. No key refers to this memory, which is
    /// freed as the snapshot advances.
    pub fn snapshot_retained_bytes(&self) -> u64 {
        let Some(snapshot) = &self.store.snapshot else { return 0 };
        // The sizes of the flushed keys are unknown, so use the average key size.
        let flushed = snapshot.flushed_key_count() as u64;
        let flushed_bytes = flushed * (self.slab_bytes() / (self.total_len() + flushed).max(1));
        (snapshot.allocated_bytes() + snapshot.orphans_bytes + self.search.save_bytes()) as u64
            + flushed_bytes
    }

    /// Takes the snapshot output that is ready to send.
    pub fn take_snapshot_output(&mut self) -> Vec<Piece> {
        self.store.snapshot.as_mut().map_or_else(Vec::new, |snapshot| snapshot.take_output())
    }

    /// Whether a command that modifies `key` must block because the key holds a large value that is not yet
    /// in the snapshot. If so, the value is written before those that no command waits for.
    pub fn conflicts_with_snapshot(&mut self, db: usize, key: &HashedKey<'_>) -> bool {
        let database = &self.databases[db];
        let (Some(snapshot), Some(entry)) = (&mut self.store.snapshot, database.find(key)) else {
            return false;
        };
        let blocks_writes =
            entry.object().is_some_and(|value| value.is_large() && value.as_shareable().is_none());
        if entry.header().epoch() == self.store.epoch || !blocks_writes {
            return false;
        }
        let db = database.snapshot_db;
        if !snapshot.awaited.iter().any(|(next_db, next)| *next_db == db && **next == *key.bytes) {
            snapshot.awaited.push_back((db, key.bytes.into()));
        }
        true
    }

    /// Whether a command waits for a large value that the snapshot has yet to write.
    pub fn has_awaited_snapshot_value(&self) -> bool {
        self.store.snapshot.as_ref().is_some_and(|snapshot| !snapshot.awaited.is_empty())
    }

    /// Writes a pending large value to the snapshot synchronously, because a script that modifies it cannot
    /// block.
    #[cold]
    pub fn write_to_snapshot_now(&mut self, db: usize, key: &HashedKey<'_>) {
        const STEP_BYTES: usize = 1 << 20;
        while self.conflicts_with_snapshot(db, key) {
            let large_value_completed = self.snapshot_step(STEP_BYTES).large_value_completed;
            // Blocked clients are woken by the next regular step.
            if let Some(snapshot) = &mut self.store.snapshot {
                snapshot.large_value_completed |= large_value_completed;
            }
        }
    }

    /// Writes about `budget_bytes` more of the snapshot.
    pub fn snapshot_step(&mut self, budget_bytes: usize) -> SnapshotProgress {
        let Some(mut snapshot) = self.store.snapshot.take() else { return SnapshotProgress::default() };
        let end = snapshot.pending_bytes() + budget_bytes;
        let (mut visited, mut complete) = (0, false);
        loop {
            let used = snapshot.pending_bytes() + visited * ENTRY_COST_BYTES;
            if used >= end {
                break;
            }
            if snapshot.partial.is_some() {
                self.write_large_value_slice(&mut snapshot, end - used);
            } else if let Some((db, key)) = snapshot.awaited.pop_front() {
                self.begin_large_value(&mut snapshot, db, &key);
                if snapshot.partial.is_some() {
                    snapshot.awaited.push_front((db, key));
                } else {
                    // The value is complete, or its key has been removed.
                    snapshot.large_value_completed = true;
                }
            } else if let Some((db, entry)) = snapshot.orphans.pop_front() {
                // SAFETY: an orphan is a live entry that was removed from its table. The snapshot owns it, so
                // nothing else can modify, move or free it.
                unsafe { snapshot.begin_large_value(db, entry.into_pointer(), true) };
            } else if let Some((db, key)) = snapshot.large_queue.pop_front() {
                self.begin_large_value(&mut snapshot, db, &key);
            } else if self.search.save_step(snapshot.encoder()) {
                // The graphs precede the keys, so that they need copy-on-write only briefly.
                visited += GRAPH_CHUNK_COST_ENTRIES;
            } else if self.write_flushed_entry(&mut snapshot) {
                visited += 1;
            } else if snapshot.position.0 < snapshot.counts.len() {
                visited += 1 + self.write_entry_batch(&mut snapshot);
            } else {
                complete = true;
                break;
            }
        }
        let large_value_completed = std::mem::take(&mut snapshot.large_value_completed);
        self.store.snapshot = Some(snapshot);
        SnapshotProgress { complete, large_value_completed }
    }

    /// Finishes a complete snapshot and returns its remaining output.
    pub fn finish_snapshot(&mut self) -> Vec<Piece> {
        self.store.epochs_used = 1;
        if let Some(snapshot) = &mut self.store.snapshot {
            write_eof(snapshot.encoder());
        }
        self.end_snapshot()
    }

    /// Aborts the snapshot in progress, if there is one.
    pub fn abort_snapshot(&mut self) {
        self.end_snapshot();
    }

    fn end_snapshot(&mut self) -> Vec<Piece> {
        let Some(mut snapshot) = self.store.snapshot.take() else { return Vec::new() };
        self.search.abort_save();
        let owned_partial = snapshot.partial.take().filter(|partial| partial.owned);
        if let Some(PartialValue { pointer, .. }) = owned_partial {
            // SAFETY: `owned` is set, so the entry is live and no table refers to it. `partial` held the only
            // pointer and has been taken.
            unsafe { EntryBox::from_pointer(pointer) }.free(&mut self.store);
        }
        for (_, entry) in snapshot.orphans.drain(..) {
            entry.free(&mut self.store);
        }
        self.lazy_free_tables.extend(snapshot.take_flushed_tables());
        snapshot.take_output()
    }

    /// Writes the next slice of the partially written large value.
    fn write_large_value_slice(&mut self, snapshot: &mut Snapshot, budget_bytes: usize) {
        let Some(PartialValue { pointer, owned, .. }) = snapshot.write_slice(budget_bytes) else { return };
        if owned {
            // SAFETY: `owned` is set, so the entry is live and no table refers to it. The snapshot has just
            // given up the only pointer.
            let entry = unsafe { EntryBox::from_pointer(pointer) };
            snapshot.orphans_bytes -= entry.get().object_bytes();
            entry.free(&mut self.store);
        } else {
            // SAFETY: the entry is still live in its table, because removing it would have set `owned`.
            // `&mut self` borrows the whole keyspace, so no other reference to it exists.
            unsafe { EntryMut::from_pointer(pointer) }.set_epoch(self.store.epoch);
        }
    }

    /// Starts writing a large value, if its key still exists and has not been written yet.
    fn begin_large_value(&mut self, snapshot: &mut Snapshot, db: usize, key: &[u8]) {
        let key = self.hasher.hash_key(key);
        let entry = self.snapshot_database(db).and_then(|database| database.find(&key));
        if let Some(entry) = entry.filter(|entry| !self.store.is_snapshotted(*entry)) {
            // SAFETY: the entry is live and has an old epoch, so every modification or removal first calls
            // the store's snapshot hooks. Defragmentation skips the entry until it is written.
            unsafe { snapshot.begin_large_value(db, entry.pointer(), false) };
        }
    }

    /// Writes and frees one entry of a flushed database. Returns false if there is none.
    fn write_flushed_entry(&mut self, snapshot: &mut Snapshot) -> bool {
        let Some((db, entry)) = snapshot.pop_flushed(&mut self.store) else { return false };
        self.stats.freed_lazily += 1;
        let to_free = if self.store.is_snapshotted(entry.get()) {
            Some(entry)
        } else {
            snapshot.adopt_entry(db, entry)
        };
        if let Some(entry) = to_free {
            entry.free(&mut self.store);
        }
        true
    }

    /// Writes the next batch of entries and queues the objects among them. Returns the number of entries
    /// visited.
    fn write_entry_batch(&mut self, snapshot: &mut Snapshot) -> usize {
        let (index, cursor) = snapshot.position;
        let db = snapshot.counts[index].db;
        let mut found: Vec<EntryRef<'_>> = Vec::with_capacity(BATCH_ENTRIES);
        let next = self.snapshot_database(db).map_or(0, |database| {
            database.scan_including_hidden(cursor, BATCH_ENTRIES, |entry| {
                prefetch(entry.pointer().as_ptr());
                found.push(entry);
            })
        });
        snapshot.position = if next == 0 { (index + 1, 0) } else { (index, next) };
        let count = found.len();
        for entry in found {
            if self.store.is_snapshotted(entry) {
                continue;
            }
            if entry.is_object() {
                snapshot.large_queue.push_back((db, entry.key().into()));
                continue;
            }
            snapshot.write(db, entry);
            // SAFETY: the entry is live, and `&mut self` borrows the whole keyspace. `entry` is the only
            // reference to it and is not used afterwards.
            unsafe { EntryMut::from_pointer(entry.pointer()) }.set_epoch(self.store.epoch);
        }
        count
    }

    /// Returns the database that had the number `db` when the snapshot started.
    fn snapshot_database(&self, db: usize) -> Option<&Database> {
        // SWAPDB is rare, so try the same number first.
        let direct = Some(&self.databases[db]).filter(|database| database.snapshot_db == db);
        direct.or_else(|| self.databases.iter().find(|database| database.snapshot_db == db))
    }

    /// Gives every entry the current epoch, so that all other epochs can be reused.
    fn reset_epochs(&mut self) {
        let epoch = self.store.epoch;
        for database in self.databases.iter() {
            database.visit_all(&mut |entry| {
                // SAFETY: the entry is live, and `&mut self` borrows the whole keyspace. `entry` is the only
                // reference to it and is not used afterwards.
                unsafe { EntryMut::from_pointer(entry.pointer()) }.set_epoch(epoch);
            });
        }
        self.store.epochs_used = 1;
    }
}
