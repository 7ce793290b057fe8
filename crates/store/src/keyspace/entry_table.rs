//! The hash table of entries for one slot.

use std::ptr::NonNull;

use super::cell::Cell;
use super::deadlines::NEVER_MS;
use super::defragment_state::DefragmentationStats;
use super::entry::EntryRef;
use super::entry_builder::EntryBuilder;
use super::entry_mut::{EntryBox, EntryMut};
use super::hasher::KeyHasher;
use super::item::Item;
use super::prefetch::{CACHE_LINE_BYTES, prefetch};
use super::store::Store;
use super::table::Table;
use super::value::{HashedKey, NewExpiry, NewValue};

/// Number of an entry's cache lines to prefetch. The hardware prefetcher detects longer sequential reads by
/// itself.
const PREFETCH_CACHE_LINES: usize = 3;

/// The keys of one slot. The table owns its entries but not their allocator, so every call must pass the same
/// allocator. Dropping a non-empty table leaks its entries.
pub(super) struct EntryTable(Table);

impl EntryTable {
    pub(super) const EMPTY: EntryTable = EntryTable(Table::EMPTY);

    #[inline]
    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    #[inline]
    pub(super) fn volatile_len(&self) -> usize {
        self.0.volatile_len()
    }

    /// Returns the memory used by the table, excluding its entries.
    pub(super) fn memory_bytes(&self) -> usize {
        self.0.memory_bytes()
    }

    #[inline(always)]
    fn pointer(&self, key: &HashedKey<'_>) -> Option<NonNull<u8>> {
        self.0.find(key.hash, |cell| has_key(cell, key.bytes)).map(Cell::pointer)
    }

    #[inline]
    pub(super) fn find(&self, key: &HashedKey<'_>) -> Option<EntryRef<'_>> {
        // SAFETY: every cell points to a live entry that the table owns. The result borrows `self`, so the
        // entry cannot be modified or freed while it is in use.
        self.pointer(key).map(|pointer| unsafe { EntryRef::from_pointer(pointer) })
    }

    /// Returns the first entry whose tag matches `hash`, without comparing keys.
    #[inline]
    pub(crate) fn find_by_hash(&self, hash: u64) -> Option<EntryRef<'_>> {
        // SAFETY: the cell points to a live entry that the table owns, and the result borrows `self`, which
        // prevents modification.
        self.0.find(hash, |_| true).map(|cell| unsafe { EntryRef::from_pointer(cell.pointer()) })
    }

    /// Returns the entry for `key` for modification, after writing it to the snapshot in progress if
    /// necessary.
    ///
    /// In all methods of this type, `db` is the number of the table's database in that snapshot.
    #[inline]
    pub(super) fn find_mut(
        &mut self,
        store: &mut Store,
        db: usize,
        key: &HashedKey<'_>,
    ) -> Option<EntryMut<'_>> {
        // SAFETY: the cell points to a live entry that the table owns, and the result borrows `self` mutably,
        // so no other reference to the entry exists.
        let mut entry = self.pointer(key).map(|pointer| unsafe { EntryMut::from_pointer(pointer) })?;
        entry.copy_on_write(store, db);
        Some(entry)
    }

    /// Sets a key's access bits. This does not trigger a copy-on-write for a snapshot in progress.
    pub(super) fn set_access(&mut self, key: &HashedKey<'_>, access: u32) {
        if let Some(pointer) = self.pointer(key) {
            // SAFETY: the cell points to a live entry that the table owns, and `&mut self` rules out other
            // references to it.
            unsafe { EntryMut::from_pointer(pointer) }.set_access_bits(access);
        }
    }

    /// Returns the scan position of `key`, whether or not it exists; see [`Table::scan_position`].
    pub(crate) fn scan_position(&self, key: &HashedKey<'_>) -> u64 {
        self.0.scan_position(key.hash)
    }

    /// Prefetches the cells that `find` will probe.
    #[inline]
    pub(super) fn prefetch_cells(&self, key: &HashedKey<'_>) {
        prefetch(self.0.probe_address(key.hash));
    }

    /// Reads the cells and prefetches the entry that `find` will probably return. Returns false if `find`
    /// will return `None`.
    #[inline(always)]
    pub(super) fn prefetch_entry(&self, key: &HashedKey<'_>) -> bool {
        let cell = self.0.find(key.hash, |_| true);
        if let Some(cell) = cell {
            // The entry's size is unknown until it is loaded, so prefetch a fixed number of lines.
            let entry = cell.pointer().as_ptr();
            (0..PREFETCH_CACHE_LINES).for_each(|line| prefetch(entry.wrapping_add(line * CACHE_LINE_BYTES)));
        }
        cell.is_some()
    }

    /// Prefetches the cells that inserting `key` will shift.
    #[inline]
    pub(super) fn prefetch_insert(&self, key: &HashedKey<'_>) {
        self.0.prefetch_insert(key.hash);
    }

    /// Replaces the entry for `key` with the result of `modify`. Returns false if the key does not exist.
    #[inline]
    pub(super) fn modify(&mut self, key: &HashedKey<'_>, modify: impl FnOnce(EntryBox) -> EntryBox) -> bool {
        let matches = |cell| has_key(cell, key.bytes);
        let updated = self.0.update(key.hash, matches, |cell| {
            // SAFETY: the cell's entry is live. Ownership passes to `modify`, and the cell is overwritten
            // with the returned entry before it is dereferenced again.
            let entry = modify(unsafe { EntryBox::from_pointer(cell.pointer()) });
            let (volatile, external) = (entry.get().header().has_expiry(), entry.get().has_external_value());
            cell.with_pointer(entry.into_pointer()).with_volatile(volatile).with_external_value(external)
        });
        updated.is_some()
    }

    /// Stores a value under `key`, replacing any existing one. Returns true if the key is new.
    ///
    /// `item` computes the memcached metadata from the old entry. `access` computes the access bits from the
    /// old entry, the new value and whether the key has a TTL.
    #[inline(always)]
    #[expect(clippy::too_many_arguments, reason = "each part of the keyspace must be borrowed separately")]
    pub(super) fn set(
        &mut self,
        store: &mut Store,
        db: usize,
        hasher: &KeyHasher,
        key: &HashedKey<'_>,
        value: NewValue<'_>,
        expiry: NewExpiry,
        item: impl FnOnce(Option<EntryRef<'_>>) -> Item,
        access: impl FnOnce(Option<EntryRef<'_>>, &NewValue<'_>, bool) -> u32,
    ) -> bool {
        let mut inputs = Some((value, item, access));
        let mut builder = |old: Option<EntryRef<'_>>| {
            let expiry_ms = match expiry {
                NewExpiry::None => None,
                NewExpiry::At(expiry_ms) => Some(expiry_ms),
                NewExpiry::Keep => old.and_then(EntryRef::expiry_ms),
            };
            let (value, item, access) = inputs.take().expect("the entry is built only once");
            let access = access(old, &value, expiry_ms.is_some());
            EntryBuilder::new(key.bytes, value, expiry_ms, access).with_item(item(old))
        };
        let replaced = self.modify(key, |old| {
            let builder = builder(Some(old.get()));
            old.overwrite(store, db, builder)
        });
        if !replaced {
            let entry = EntryBox::build(store, builder(None));
            self.insert(store, hasher, key.hash, entry);
        }
        !replaced
    }

    /// Inserts an entry, replacing any existing entry with the same key.
    pub(super) fn put(
        &mut self,
        store: &mut Store,
        db: usize,
        hasher: &KeyHasher,
        key: &HashedKey<'_>,
        entry: EntryBox,
    ) {
        if let Some(old) = self.remove(store, key) {
            old.dispose(store, db);
        }
        self.insert(store, hasher, key.hash, entry);
    }

    /// Inserts an entry whose key must not be in the table.
    pub(super) fn insert(&mut self, store: &mut Store, hasher: &KeyHasher, hash: u64, entry: EntryBox) {
        let (volatile, external) = (entry.get().header().has_expiry(), entry.get().has_external_value());
        let cell = Cell::new(hash, entry.into_pointer(), volatile).with_external_value(external);
        self.0.insert(&mut store.slabs, hash, cell, |cell| hasher.hash(entry_of(&cell).key()));
    }

    /// Unlinks and returns the entry for `key`.
    pub(super) fn remove(&mut self, store: &mut Store, key: &HashedKey<'_>) -> Option<EntryBox> {
        let cell = self.0.remove(&mut store.slabs, key.hash, |cell| has_key(cell, key.bytes))?;
        // SAFETY: the table owned this live entry, and its only cell was just removed, so ownership passes to
        // the `EntryBox`.
        Some(unsafe { EntryBox::from_pointer(cell.pointer()) })
    }

    /// Unlinks and returns an arbitrary entry.
    pub(super) fn pop(&mut self, store: &mut Store) -> Option<EntryBox> {
        let cell = self.0.pop(&mut store.slabs)?;
        // SAFETY: the table owned this live entry, and its only cell was just popped, so ownership passes to
        // the `EntryBox`.
        Some(unsafe { EntryBox::from_pointer(cell.pointer()) })
    }

    /// Removes and frees all entries.
    pub(super) fn clear(&mut self, store: &mut Store, db: usize) {
        while let Some(entry) = self.pop(store) {
            entry.dispose(store, db);
        }
    }

    /// Records the expiry time of `key`. Call this after the entry has been inserted.
    #[inline]
    pub(crate) fn record_expiry(&mut self, key: &HashedKey<'_>, expiry_ms: i64) {
        self.0.record_expiry(key.hash, expiry_ms);
    }

    /// Visits up to `max` expired entries, which the caller must remove; see [`Table::visit_expired`].
    pub(crate) fn visit_expired(
        &mut self,
        now_ms: i64,
        max: usize,
        mut visit: impl FnMut(EntryRef<'_>),
    ) -> i64 {
        let expiry_ms = |cell: Cell| entry_of(&cell).expiry_ms().unwrap_or(NEVER_MS);
        self.0.visit_expired(now_ms, max, expiry_ms, |cell| visit(entry_of(&cell)))
    }

    /// Moves the entries of the segment at position `from` out of draining slabs; see [`Table::relocate`].
    /// Appends the keys of external values to `collections`, because their blocks may need to move too.
    pub(crate) fn relocate(
        &mut self,
        store: &mut Store,
        from: u64,
        stats: &mut DefragmentationStats,
        collections: &mut Vec<Box<[u8]>>,
    ) -> Option<u64> {
        let pinned = store.pinned_entry();
        let next = self.0.relocate(&mut store.slabs, from, &mut |slabs, cell| {
            if pinned == Some(cell.pointer()) {
                return cell;
            }
            let mut new = cell;
            // SAFETY: the entry is a live block from `slabs`. It is not pinned by a snapshot, so its cell holds
            // the only pointer to it, and the callback updates that cell.
            let moved = unsafe { slabs.relocate(cell.pointer(), |block| new = cell.with_pointer(block)) };
            stats.hits += u64::from(moved);
            stats.key_hits += u64::from(moved);
            stats.key_misses += u64::from(!moved);
            if new.has_external_value() {
                collections.push(entry_of(&new).key().into());
            }
            new
        });
        if store.slabs.relocation_budget_exhausted() {
            // This segment will be processed again, which collects these keys again.
            collections.clear();
            return Some(from);
        }
        next
    }

    /// Defragments a batch of the external value at `key`, without triggering a snapshot's copy-on-write. Returns
    /// the cursor of the next batch, if any.
    pub(crate) fn relocate_value(
        &mut self,
        store: &mut Store,
        key: &HashedKey<'_>,
        cursor: u128,
    ) -> Option<u128> {
        let pointer = self.pointer(key).filter(|pointer| store.pinned_entry() != Some(*pointer))?;
        // SAFETY: the cell points to a live entry that the table owns, and `self` is borrowed mutably. The entry
        // is not pinned by a snapshot, so the access is exclusive.
        unsafe { EntryMut::from_pointer(pointer) }.relocate_value(&mut store.slabs, cursor)
    }

    /// Visits up to `remaining` entries in table order, starting at `rank`, and subtracts the number visited
    /// from `remaining`. With `volatile_only`, only entries with a TTL are visited.
    pub(super) fn walk<'a>(
        &'a self,
        rank: usize,
        volatile_only: bool,
        remaining: &mut usize,
        visit: &mut dyn FnMut(EntryRef<'a>),
    ) {
        // SAFETY: every cell points to a live entry that the table owns, and `self` is borrowed for `'a`,
        // which prevents modification.
        let mut visit_cell = |cell: Cell| visit(unsafe { EntryRef::from_pointer(cell.pointer()) });
        if volatile_only {
            self.0.walk_volatile(rank, remaining, &mut visit_cell);
        } else {
            self.0.walk(rank, remaining, &mut visit_cell);
        }
    }

    /// See [`Table::scan_by_hash`].
    pub(super) fn scan_by_hash<'a>(
        &'a self,
        hasher: &KeyHasher,
        from: u16,
        budget: &mut usize,
        visit: &mut dyn FnMut(EntryRef<'a>),
    ) -> Option<u16> {
        // SAFETY: every cell points to a live entry that the table owns, and `self` is borrowed for `'a`,
        // which prevents modification.
        let entry = |cell: Cell| -> EntryRef<'a> { unsafe { EntryRef::from_pointer(cell.pointer()) } };
        self.0.scan_by_hash(from, budget, &|cell| hasher.hash(entry(cell).key()), &mut |cell| {
            visit(entry(cell))
        })
    }

    /// See [`Table::scan`].
    pub(super) fn scan<'a>(
        &'a self,
        from: u64,
        budget: &mut usize,
        visit: &mut dyn FnMut(EntryRef<'a>),
    ) -> Option<u64> {
        // SAFETY: every cell points to a live entry that the table owns, and `self` is borrowed for `'a`,
        // which prevents modification.
        self.0.scan(from, budget, &mut |cell| visit(unsafe { EntryRef::from_pointer(cell.pointer()) }))
    }
}

/// Returns the entry that `cell` points to. The cell's table must stay borrowed for as long as `cell` is
/// borrowed.
#[inline]
fn entry_of(cell: &Cell) -> EntryRef<'_> {
    // SAFETY: this private function is called only with cells of an `EntryTable` that is currently borrowed,
    // and those cells point to live entries.
    unsafe { EntryRef::from_pointer(cell.pointer()) }
}

#[inline]
fn has_key(cell: Cell, key: &[u8]) -> bool {
    entry_of(&cell).key() == key
}
