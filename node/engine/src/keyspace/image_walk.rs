//! The incremental keyspace scan that writes a snapshot.

use super::database::Database;
use super::entry::EntryRef;
use super::header::EPOCH_COUNT;
use super::image::{Counted, Image, Slicing, Use};
use super::owned::{EntryBox, EntryMut};
use super::prefetch::prefetch;
use super::space::Keyspace;
use super::value::HashedKey;
use crate::evict::Policy;
use crate::rdb::write::write_eof;
use crate::rdb::{Encoder, Piece};

/// Entries per batch. They are prefetched together, so that their cache misses overlap.
const BATCH_ENTRIES: usize = 16;
/// Budget charged for visiting an entry, in addition to the bytes that it writes.
const ENTRY_COST_BYTES: usize = 32;

/// The result of one snapshot step.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ImageProgress {
    /// All keys in the snapshot have been written.
    pub complete: bool,
    /// A large value was completed since the last step, which may unblock commands.
    pub released: bool,
}

impl Keyspace {
    /// Starts a snapshot of the current state. Its records are appended to `encoder`, with idle times or
    /// frequencies if `policy` uses them. No other snapshot may be in progress.
    pub fn begin_image(&mut self, encoder: Encoder, policy: Policy) {
        debug_assert!(self.store.image.is_none());
        // An epoch can be reused only when no entry has it, which a completed snapshot guarantees. If
        // consecutive aborted snapshots have used up all epochs, reset every entry. This takes tens of
        // nanoseconds per entry once per 30 failures, so it is not worth doing incrementally.
        if self.store.epochs_used == EPOCH_COUNT - 1 {
            self.mark_all();
        }
        self.store.epochs_used += 1;
        self.store.epoch = self.store.epoch.next();
        let mut counts = Vec::new();
        for db in self.databases.numbers().collect::<Vec<_>>() {
            let database = &mut self.databases[db];
            database.image_db = db;
            let keys = database.len() + database.hidden_len();
            if keys > 0 {
                counts.push(Counted { db, keys, volatile: database.volatile_len() });
            }
        }
        let usage = Use { policy, clock: self.access_clock.snapshot() };
        self.store.image = Some(Box::new(Image::new(encoder, counts, usage)));
    }

    /// Whether a snapshot is in progress.
    #[inline]
    pub fn has_image(&self) -> bool {
        self.store.image.is_some()
    }

    /// Returns the number of keys written so far and the total number in the snapshot.
    pub fn image_keys(&self) -> Option<(u64, u64)> {
        self.store.image.as_ref().map(|image| (image.keys_out, image.keys_total()))
    }

    /// Returns the size of the snapshot output that has not been taken yet. Removed values that the snapshot
    /// retains are not included.
    pub fn image_pending_bytes(&self) -> usize {
        self.store.image.as_ref().map_or(0, |image| image.pending_bytes())
    }

    /// Estimates the memory held only by the snapshot in progress. No key refers to it, and it is freed as
    /// the snapshot advances.
    pub fn image_only_bytes(&self) -> u64 {
        let Some(image) = &self.store.image else { return 0 };
        // The sizes of the flushed keys are unknown, so use the average key size.
        let doomed = image.doomed_keys() as u64;
        let doomed_bytes = doomed * (self.slab_bytes() / (self.total_len() + doomed).max(1));
        (image.pending_bytes() + image.orphans_bytes) as u64 + doomed_bytes
    }

    /// Takes the snapshot output that is ready to send.
    pub fn take_image_output(&mut self) -> Vec<Piece> {
        self.store.image.as_mut().map_or_else(Vec::new, |image| image.take_output())
    }

    /// Whether a command that modifies `key` must block because the key holds a large value that is not yet
    /// in the snapshot. If so, the value is moved to the front of the queue.
    pub fn conflicts_with_image(&mut self, db: usize, key: &HashedKey<'_>) -> bool {
        let database = &self.databases[db];
        let (Some(image), Some(entry)) = (&mut self.store.image, database.find(key)) else { return false };
        if entry.header().epoch() == self.store.epoch || !entry.is_large() {
            return false;
        }
        let db = database.image_db;
        let is_next = image.slicing.as_ref().is_some_and(|slicing| slicing.pointer == entry.pointer())
            || image.next.iter().any(|(next_db, next)| *next_db == db && **next == *key.bytes);
        if !is_next {
            image.next.push_front((db, key.bytes.into()));
        }
        true
    }

    /// Writes a pending large value to the snapshot synchronously, because a script that modifies it cannot
    /// block.
    #[cold]
    pub fn write_out(&mut self, db: usize, key: &HashedKey<'_>) {
        const STEP_BYTES: usize = 1 << 20;
        while self.conflicts_with_image(db, key) {
            let released = self.image_step(STEP_BYTES).released;
            // Blocked clients are woken by the next regular step.
            if let Some(image) = &mut self.store.image {
                image.released |= released;
            }
        }
    }

    /// Writes about `budget_bytes` more of the snapshot.
    pub fn image_step(&mut self, budget_bytes: usize) -> ImageProgress {
        let Some(mut image) = self.store.image.take() else { return ImageProgress::default() };
        let end = image.pending_bytes() + budget_bytes;
        let (mut looked_at, mut complete) = (0, false);
        loop {
            let used = image.pending_bytes() + looked_at * ENTRY_COST_BYTES;
            if used >= end {
                break;
            }
            if image.slicing.is_some() {
                self.image_slice(&mut image, end - used);
            } else if let Some((db, entry)) = image.orphans.pop_front() {
                // SAFETY: an orphan is a live entry that was removed from its table. The snapshot owns it, so
                // nothing else can modify, move or free it.
                unsafe { image.begin(db, entry.into_pointer(), true) };
            } else if let Some((db, key)) = image.next.pop_front() {
                self.image_begin(&mut image, db, &key);
            } else if self.image_doomed(&mut image) {
                looked_at += 1;
            } else if image.position.0 < image.counts.len() {
                looked_at += 1 + self.image_batch(&mut image);
            } else {
                complete = true;
                break;
            }
        }
        let released = std::mem::take(&mut image.released);
        self.store.image = Some(image);
        ImageProgress { complete, released }
    }

    /// Finishes a complete snapshot and returns its remaining output.
    pub fn finish_image(&mut self) -> Vec<Piece> {
        self.store.epochs_used = 1;
        if let Some(image) = &mut self.store.image {
            write_eof(image.encoder());
        }
        self.end_image()
    }

    /// Aborts the snapshot in progress, if there is one.
    pub fn abort_image(&mut self) {
        self.end_image();
    }

    fn end_image(&mut self) -> Vec<Piece> {
        let Some(mut image) = self.store.image.take() else { return Vec::new() };
        let sliced = image.slicing.take().filter(|slicing| slicing.owned);
        if let Some(Slicing { pointer, .. }) = sliced {
            // SAFETY: `owned` is set, so the entry is live and no table refers to it. `slicing` held the only
            // pointer and has been taken.
            unsafe { EntryBox::from_pointer(pointer) }.free(&mut self.store);
        }
        for (_, entry) in image.orphans.drain(..) {
            entry.free(&mut self.store);
        }
        self.doomed.extend(image.release_tables());
        image.take_output()
    }

    /// Writes the next slice of the partially written large value.
    fn image_slice(&mut self, image: &mut Image, budget_bytes: usize) {
        let Some(Slicing { pointer, owned, .. }) = image.slice(budget_bytes) else { return };
        if owned {
            // SAFETY: `owned` is set, so the entry is live and no table refers to it. The snapshot has just
            // given up the only pointer.
            let entry = unsafe { EntryBox::from_pointer(pointer) };
            image.orphans_bytes -= entry.get().object_bytes();
            entry.free(&mut self.store);
        } else {
            // SAFETY: the entry is still live in its table, because removing it would have set `owned`.
            // `&mut self` borrows the whole keyspace, so no other reference to it exists.
            unsafe { EntryMut::from_pointer(pointer) }.set_epoch(self.store.epoch);
        }
    }

    /// Starts writing a large value, if its key still exists and has not been written yet.
    fn image_begin(&mut self, image: &mut Image, db: usize, key: &[u8]) {
        let key = self.hasher.hash_key(key);
        let entry = self.image_database(db).and_then(|database| database.find(&key));
        if let Some(entry) = entry.filter(|entry| !self.store.is_out(*entry)) {
            // SAFETY: the entry is live and has an old epoch, so every modification or removal first calls
            // the store's snapshot hooks. Defragmentation is paused during a snapshot, so the entry does not
            // move.
            unsafe { image.begin(db, entry.pointer(), false) };
        }
    }

    /// Writes and frees one entry of a flushed database. Returns false if there is none.
    fn image_doomed(&mut self, image: &mut Image) -> bool {
        let Some((db, entry)) = image.pop_doomed(&mut self.store) else { return false };
        self.stats.freed_lazily += 1;
        let left = if self.store.is_out(entry.get()) { Some(entry) } else { image.take_over(db, entry) };
        if let Some(entry) = left {
            entry.free(&mut self.store);
        }
        true
    }

    /// Writes the next batch of entries and queues the objects among them. Returns the number of entries
    /// visited.
    fn image_batch(&mut self, image: &mut Image) -> usize {
        let (at, cursor) = image.position;
        let db = image.counts[at].db;
        let mut found: Vec<EntryRef<'_>> = Vec::with_capacity(BATCH_ENTRIES);
        let next = self.image_database(db).map_or(0, |database| {
            database.scan_all(cursor, BATCH_ENTRIES, |entry| {
                prefetch(entry.pointer().as_ptr());
                found.push(entry);
            })
        });
        image.position = if next == 0 { (at + 1, 0) } else { (at, next) };
        let count = found.len();
        for entry in found {
            if self.store.is_out(entry) {
                continue;
            }
            if entry.is_object() {
                image.next.push_back((db, entry.key().into()));
                continue;
            }
            image.write(db, entry);
            // SAFETY: the entry is live, and `&mut self` borrows the whole keyspace. `entry` is the only
            // reference to it and is not used afterwards.
            unsafe { EntryMut::from_pointer(entry.pointer()) }.set_epoch(self.store.epoch);
        }
        count
    }

    /// Returns the database that had the number `db` when the snapshot started.
    fn image_database(&self, db: usize) -> Option<&Database> {
        // SWAPDB is rare, so try the same number first.
        let direct = Some(&self.databases[db]).filter(|database| database.image_db == db);
        direct.or_else(|| self.databases.iter().find(|database| database.image_db == db))
    }

    /// Gives every entry the current epoch, so that all other epochs can be reused.
    fn mark_all(&mut self) {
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
