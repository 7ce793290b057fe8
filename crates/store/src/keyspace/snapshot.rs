//! Forkless point-in-time snapshots of the keyspace, using copy-on-write per entry.
//!
//! Every entry's header holds an epoch. Starting a snapshot increments the store's epoch. Entries with any
//! other epoch still have to be written, while entries stored later get the new epoch and are ignored. A
//! background scan writes the pending entries table by table. An entry that is about to be modified or
//! removed is written first ([`Store::copy_on_write`], [`Store::snapshot_and_free`]); if no snapshot is in
//! progress, these hooks write nothing. Only entries that change need extra memory.
//!
//! The scan writes a large value in slices. A command that would modify such a value blocks until the value
//! is fully written; see [`Keyspace::conflicts_with_snapshot`]. If the value is removed, the snapshot takes
//! ownership, writes the value and then frees it. Records of other keys that are written in the meantime are
//! buffered until after the value's last slice. A value with copy-on-write pages blocks no command: the snapshot
//! takes a copy that shares those pages, and treats the copy like a removed value.

use std::collections::VecDeque;
use std::ptr::NonNull;

use super::entry::EntryRef;
use super::entry_builder::EntryBuilder;
use super::entry_mut::{EntryBox, EntryMut};
use super::entry_table::EntryTable;
use super::store::Store;
use crate::collections::Object;
use crate::evict::{AccessClock, Policy};
use crate::rdb::write::{Content, ValueWriter, write_db_header, write_key};
use crate::rdb::{Encoder, Piece};

/// The key counts of a database at the start of the snapshot.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct DatabaseCounts {
    pub db: usize,
    pub keys: u64,
    pub volatile: u64,
}

/// The state needed to write each key's idle time or access frequency.
pub(super) struct AccessMetadata {
    pub policy: Policy,
    /// A copy of the access clock from the start of the snapshot.
    pub clock: AccessClock,
}

/// A contiguous sequence of RDB records.
struct Section {
    encoder: Encoder,
    /// The database of the last record.
    db: Option<usize>,
}

/// A large value that is partially written.
pub(super) struct PartialValue {
    /// The entry. The snapshot must finish writing the entry, or take ownership of it, before the entry is
    /// modified, moved or removed.
    pub pointer: NonNull<u8>,
    /// True if the snapshot owns the entry, because the key was removed or the entry is a copy.
    pub owned: bool,
    writer: ValueWriter,
}

/// A snapshot in progress.
pub(super) struct Snapshot {
    /// The databases that had keys at the start, in ascending order.
    pub counts: Vec<DatabaseCounts>,
    access_metadata: AccessMetadata,
    /// Output that is ready to send. It precedes the contents of `output`.
    ready: Vec<Piece>,
    /// The length of `ready`, and its memory including spare capacity.
    ready_bytes: usize,
    ready_allocated_bytes: usize,
    output: Section,
    /// Records of other keys, held back until the partially written large value is complete.
    deferred: Section,
    pub partial: Option<PartialValue>,
    /// Keys of the large values that commands wait for. They are written first, and stay here until they are
    /// complete. Here and below, databases have the numbers that they had at the start of the snapshot.
    pub(super) awaited: VecDeque<(usize, Box<[u8]>)>,
    /// Keys of the objects that the scan has found.
    pub(crate) large_queue: VecDeque<(usize, Box<[u8]>)>,
    /// Large values that were removed, and copies of those that were modified, before they were written.
    pub(crate) orphans: VecDeque<(usize, EntryBox)>,
    /// Memory used by `orphans`, plus the partially written value if the snapshot owns it.
    pub(crate) orphans_bytes: usize,
    /// Tables of flushed databases. `flushed_keys` is their total number of keys.
    flushed_tables: Vec<(usize, EntryTable)>,
    flushed_keys: usize,
    /// Scan position: an index into `counts` and a cursor in that database. The index is past the end once
    /// the scan is complete.
    pub position: (usize, u64),
    /// Number of keys written so far.
    pub(crate) keys_written: u64,
    /// Set when a large value has been completed, so that blocked clients can be woken. Cleared when
    /// reported.
    pub large_value_completed: bool,
}

impl Store {
    /// Whether the entry has the current epoch, meaning that it was already written to the snapshot or is not
    /// part of it.
    #[inline]
    pub(crate) fn is_snapshotted(&self, entry: EntryRef<'_>) -> bool {
        entry.header().epoch() == self.epoch
    }

    /// Returns the entry that a snapshot is writing in slices. Neither the entry nor its value may move.
    pub(super) fn pinned_entry(&self) -> Option<NonNull<u8>> {
        Some(self.snapshot.as_ref()?.partial.as_ref()?.pointer)
    }

    /// Copy-on-write hook: runs before an entry is modified. Writes the entry to the snapshot, if one is in
    /// progress, and gives the entry the current epoch.
    #[cold]
    #[inline(never)]
    pub(crate) fn copy_on_write(&mut self, entry: &mut EntryMut<'_>, db: usize) {
        let copy = self.share_with_snapshot(entry.get());
        match (&mut self.snapshot, copy) {
            (Some(snapshot), Some(copy)) => snapshot.adopt_large_value(db, entry.get().pointer(), copy),
            (Some(snapshot), None) => snapshot.write(db, entry.get()),
            (None, _) => {}
        }
        entry.set_epoch(self.epoch);
    }

    /// Returns a copy of `entry` if a snapshot is in progress and the value is large but cheap to copy.
    fn share_with_snapshot(&mut self, entry: EntryRef<'_>) -> Option<EntryBox> {
        self.snapshot.as_ref()?;
        let value = entry.object().filter(|object| object.is_large())?.as_shareable()?;
        let object = Box::new(Object::Extension(value.share()));
        Some(EntryBox::build(
            self,
            EntryBuilder::from_entry(entry, Some(object), entry.key(), entry.expiry_ms()),
        ))
    }

    /// Frees a removed entry that has an old epoch. If a snapshot is in progress, the entry is written first,
    /// possibly later.
    #[cold]
    #[inline(never)]
    pub(crate) fn snapshot_and_free(&mut self, entry: EntryBox, db: usize) {
        let to_free = match &mut self.snapshot {
            Some(snapshot) => snapshot.adopt_entry(db, entry),
            None => Some(entry),
        };
        if let Some(entry) = to_free {
            entry.free(self);
        }
    }
}

impl Section {
    /// Writes a SELECTDB record unless `db` is already selected.
    fn write_select_db(&mut self, db: usize, counts: &[DatabaseCounts]) {
        if self.db != Some(db) {
            let found = counts.binary_search_by_key(&db, |entry_counts| entry_counts.db);
            let DatabaseCounts { keys, volatile, .. } = found.map(|index| counts[index]).unwrap_or_default();
            write_db_header(db, keys, volatile, &mut self.encoder);
            self.db = Some(db);
        }
    }

    /// Writes everything that precedes an entry's value, and returns the writer for the value.
    fn write_key_header(
        &mut self,
        db: usize,
        entry: EntryRef<'_>,
        counts: &[DatabaseCounts],
        access_metadata: &AccessMetadata,
    ) -> ValueWriter {
        self.write_select_db(db, counts);
        write_key(entry, access_metadata.policy, &access_metadata.clock, &mut self.encoder)
    }

    fn write(
        &mut self,
        db: usize,
        entry: EntryRef<'_>,
        counts: &[DatabaseCounts],
        access_metadata: &AccessMetadata,
    ) {
        let mut writer = self.write_key_header(db, entry, counts, access_metadata);
        let done = writer.step(Content::from_entry(entry), &mut self.encoder, usize::MAX);
        debug_assert!(done);
    }
}

impl Snapshot {
    /// Creates a snapshot of databases with the given key `counts`. Its records are appended to `encoder`.
    pub(super) fn new(
        encoder: Encoder,
        counts: Vec<DatabaseCounts>,
        access_metadata: AccessMetadata,
    ) -> Self {
        Self {
            counts,
            access_metadata,
            ready: Vec::new(),
            ready_bytes: 0,
            ready_allocated_bytes: 0,
            deferred: Section { encoder: Encoder::new(encoder.format()), db: None },
            output: Section { encoder, db: None },
            partial: None,
            awaited: VecDeque::new(),
            large_queue: VecDeque::new(),
            orphans: VecDeque::new(),
            orphans_bytes: 0,
            flushed_tables: Vec::new(),
            flushed_keys: 0,
            position: (0, 0),
            keys_written: 0,
            large_value_completed: false,
        }
    }

    /// Returns the number of keys at the start of the snapshot.
    pub(super) fn keys_total(&self) -> u64 {
        self.counts.iter().map(|entry_counts| entry_counts.keys).sum()
    }

    /// Returns the number of bytes that are encoded but not yet taken.
    pub(super) fn pending_bytes(&self) -> usize {
        self.ready_bytes + self.output.encoder.bytes_pending() + self.deferred.encoder.bytes_pending()
    }

    /// Returns the memory of the output that is not yet taken, including spare capacity.
    pub(super) fn allocated_bytes(&self) -> usize {
        self.ready_allocated_bytes
            + self.output.encoder.allocated_bytes()
            + self.deferred.encoder.allocated_bytes()
    }

    /// Returns the encoder for appending to the output. Use it only while no large value is partially
    /// written.
    pub(super) fn encoder(&mut self) -> &mut Encoder {
        &mut self.output.encoder
    }

    /// Takes all output that is ready to send.
    pub(crate) fn take_output(&mut self) -> Vec<Piece> {
        (self.ready_bytes, self.ready_allocated_bytes) = (0, 0);
        let mut pieces = std::mem::take(&mut self.ready);
        pieces.append(&mut self.output.encoder.take_pieces());
        pieces
    }

    /// Writes a complete entry immediately.
    pub(super) fn write(&mut self, db: usize, entry: EntryRef<'_>) {
        if self.is_partially_written(entry) {
            self.write_slice(usize::MAX);
            return;
        }
        let section = if self.partial.is_some() { &mut self.deferred } else { &mut self.output };
        section.write(db, entry, &self.counts, &self.access_metadata);
        self.keys_written += 1;
    }

    /// Writes a removed entry now, or takes ownership of it to write later. Returns the entry if the caller
    /// should free it.
    pub(crate) fn adopt_entry(&mut self, db: usize, entry: EntryBox) -> Option<EntryBox> {
        if self.is_partially_written(entry.get()) || entry.get().is_large() {
            self.adopt_large_value(db, entry.get().pointer(), entry);
            return None;
        }
        self.write(db, entry.get());
        Some(entry)
    }

    /// Takes ownership of `entry`, which is the entry at `original` or a copy of it, to write it later. The
    /// snapshot no longer refers to an original that was copied.
    fn adopt_large_value(&mut self, db: usize, original: NonNull<u8>, entry: EntryBox) {
        self.orphans_bytes += entry.get().object_bytes();
        match &mut self.partial {
            Some(partial) if partial.pointer == original => {
                partial.pointer = entry.into_pointer();
                partial.owned = true;
            }
            _ => self.orphans.push_back((db, entry)),
        }
    }

    /// Takes ownership of a table from a flushed database.
    pub(crate) fn adopt_table(&mut self, db: usize, table: EntryTable) {
        self.flushed_keys += table.len();
        self.flushed_tables.push((db, table));
    }

    /// Returns the number of keys from flushed databases that still have to be written or freed.
    pub(crate) fn flushed_key_count(&self) -> usize {
        self.flushed_keys
    }

    /// Removes and returns the next entry from the tables of flushed databases.
    pub(crate) fn pop_flushed(&mut self, store: &mut Store) -> Option<(usize, EntryBox)> {
        loop {
            let (db, table) = self.flushed_tables.last_mut()?;
            if let Some(entry) = table.pop(store) {
                self.flushed_keys -= 1;
                return Some((*db, entry));
            }
            self.flushed_tables.pop();
        }
    }

    /// Transfers the tables of flushed databases to the caller.
    pub(crate) fn take_flushed_tables(&mut self) -> impl Iterator<Item = EntryTable> {
        self.flushed_keys = 0;
        self.flushed_tables.drain(..).map(|(_, table)| table)
    }

    fn is_partially_written(&self, entry: EntryRef<'_>) -> bool {
        self.partial.as_ref().is_some_and(|partial| partial.pointer == entry.pointer())
    }

    /// Starts writing a large value. No other value may be partially written.
    ///
    /// # Safety
    /// `pointer` must point to a live entry. Until the value is fully written, the entry must not be
    /// modified, moved or removed without notifying the snapshot first.
    pub(crate) unsafe fn begin_large_value(&mut self, db: usize, pointer: NonNull<u8>, owned: bool) {
        debug_assert!(self.partial.is_none());
        // SAFETY: the caller guarantees that `pointer` is a live entry. The reference is used only in this
        // function, which does not modify the entry.
        let entry = unsafe { EntryRef::from_pointer(pointer) };
        let writer = self.output.write_key_header(db, entry, &self.counts, &self.access_metadata);
        self.partial = Some(PartialValue { pointer, owned, writer });
    }

    /// Writes about `budget_bytes` of the current large value, and returns its state once it is complete. The
    /// caller must then update the entry's epoch, or free the entry if the snapshot owns it.
    pub(crate) fn write_slice(&mut self, budget_bytes: usize) -> Option<PartialValue> {
        let partial = self.partial.as_mut()?;
        // SAFETY: the contract of `begin` keeps the entry live and unmodified for as long as `partial` is
        // set.
        let entry = unsafe { EntryRef::from_pointer(partial.pointer) };
        if !partial.writer.step(Content::from_entry(entry), &mut self.output.encoder, budget_bytes) {
            return None;
        }
        if let Some(db) = self.deferred.db.take() {
            self.ready_bytes += self.output.encoder.bytes_pending() + self.deferred.encoder.bytes_pending();
            for encoder in [&mut self.output.encoder, &mut self.deferred.encoder] {
                let mut pieces = encoder.take_pieces();
                self.ready_allocated_bytes += pieces.iter().map(Piece::allocated_bytes).sum::<usize>();
                self.ready.append(&mut pieces);
            }
            self.output.db = Some(db);
        }
        self.keys_written += 1;
        self.large_value_completed = true;
        self.partial.take()
    }
}
