//! A table of entries: the keys of one slot.

use std::ptr::NonNull;

use super::cell::Cell;
use super::deadlines::NEVER_MS;
use super::defragment::DefragmentationStats;
use super::draft::EntryDraft;
use super::entry::EntryRef;
use super::hasher::KeyHasher;
use super::item::Item;
use super::owned::{EntryBox, EntryMut};
use super::prefetch::{LINE_BYTES, prefetch};
use super::store::Store;
use super::table::Table;
use super::value::{HashedKey, NewExpiry, NewValue};
use crate::collections::Object;

/// Cache lines of an entry that are asked for ahead: the processor finds out by itself that more are read in a row.
const ENTRY_LINES: usize = 3;

/// The keys of one slot. Owns its entries, but not the allocator they lie in, which is passed in and must always be
/// the same. A table that is dropped without being emptied leaks its entries.
pub(super) struct EntryTable(Table);

impl EntryTable {
    pub const EMPTY: EntryTable = EntryTable(Table::EMPTY);

    #[inline]
    pub fn len(&self) -> usize {
        self.0.len()
    }

    #[inline]
    pub fn volatile_len(&self) -> usize {
        self.0.volatile_len()
    }

    /// Bytes of the table without its entries.
    pub fn memory_bytes(&self) -> usize {
        self.0.memory_bytes()
    }

    #[inline]
    fn pointer(&self, key: &HashedKey<'_>) -> Option<NonNull<u8>> {
        self.0.find(key.hash, |cell| has_key(cell, key.bytes)).map(Cell::pointer)
    }

    #[inline]
    pub fn find(&self, key: &HashedKey<'_>) -> Option<EntryRef<'_>> {
        // SAFETY: the cells' entries are alive, and not changed while the table is borrowed.
        self.pointer(key).map(|pointer| unsafe { EntryRef::from_pointer(pointer) })
    }

    /// The first entry that is looked at for a hash, whatever its key.
    #[inline]
    pub fn find_by_hash(&self, hash: u64) -> Option<EntryRef<'_>> {
        // SAFETY: as in `find`.
        self.0.find(hash, |_| true).map(|cell| unsafe { EntryRef::from_pointer(cell.pointer()) })
    }

    /// The entry of `key`, to be changed: a running image has it by then. `db` is the database the table belongs to,
    /// as the image numbers it; here and below.
    #[inline]
    pub fn find_mut(&mut self, store: &mut Store, db: usize, key: &HashedKey<'_>) -> Option<EntryMut<'_>> {
        // SAFETY: the cells' entries are alive, and the table is borrowed mutably.
        let mut entry = self.pointer(key).map(|pointer| unsafe { EntryMut::from_pointer(pointer) })?;
        entry.release(store, db);
        Some(entry)
    }

    /// Set the access bits of a key's entry, which an image that is being written need not know of.
    pub fn set_access(&mut self, key: &HashedKey<'_>, access: u32) {
        if let Some(pointer) = self.pointer(key) {
            // SAFETY: as in `find_mut`.
            unsafe { EntryMut::from_pointer(pointer) }.set_access(access);
        }
    }

    /// Where a scan meets the key, or would; see [`Table::place`].
    pub fn place(&self, key: &HashedKey<'_>) -> u64 {
        self.0.place(key.hash)
    }

    /// Start to load the cells in which `find` will look.
    #[inline]
    pub fn prefetch_cells(&self, key: &HashedKey<'_>) {
        prefetch(self.0.probe_address(key.hash));
    }

    /// Start to load the entry that `find` will probably return, waiting for the cells; false if it will return none.
    #[inline]
    pub fn prefetch_entry(&self, key: &HashedKey<'_>) -> bool {
        let cell = self.0.find(key.hash, |_| true);
        if let Some(cell) = cell {
            // Its length is not known before it has come.
            let entry = cell.pointer().as_ptr();
            (0..ENTRY_LINES).for_each(|line| prefetch(entry.wrapping_add(line * LINE_BYTES)));
        }
        cell.is_some()
    }

    /// Start to load the cells that make way for a new key.
    #[inline]
    pub fn prefetch_room(&self, key: &HashedKey<'_>) {
        self.0.prefetch_room(key.hash);
    }

    /// Let the entry of `key` become what `change` makes of it; false if there is none.
    #[inline]
    pub fn change(&mut self, key: &HashedKey<'_>, change: impl FnOnce(EntryBox) -> EntryBox) -> bool {
        let matches = |cell| has_key(cell, key.bytes);
        let updated = self.0.update(key.hash, matches, |cell| {
            // SAFETY: the cell's entry is alive, and the cell gets another one or the same again.
            let entry = change(unsafe { EntryBox::from_pointer(cell.pointer()) });
            let (volatile, object) = (entry.get().header().has_expiry(), entry.get().is_object());
            cell.moved_to(entry.into_pointer()).with_volatile(volatile).with_object(object)
        });
        updated.is_some()
    }

    /// Store a value under `key`, new or in the place of what it held, with what `item` gives beside it; true if the key is
    /// new.
    ///
    /// `access` gives the access bits, by the entry that was there, the value, and whether the key expires.
    #[inline(always)]
    #[expect(clippy::too_many_arguments, reason = "they are the parts of a keyspace, each its own borrow")]
    pub fn set(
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
        let mut given = Some((value, item, access));
        let mut draft = |old: Option<EntryRef<'_>>| {
            let expiry_ms = match expiry {
                NewExpiry::None => None,
                NewExpiry::At(expiry_ms) => Some(expiry_ms),
                NewExpiry::Keep => old.and_then(EntryRef::expiry_ms),
            };
            let (value, item, access) = given.take().expect("a value is stored once");
            let access = access(old, &value, expiry_ms.is_some());
            EntryDraft::new(key.bytes, value, expiry_ms, access).with_item(item(old))
        };
        let replaced = self.change(key, |old| {
            let draft = draft(Some(old.get()));
            old.overwrite(store, db, draft)
        });
        if !replaced {
            let entry = EntryBox::build(store, draft(None));
            self.insert(store, hasher, key.hash, entry);
        }
        !replaced
    }

    /// Put an entry into the place of the one with its key, if there is one, or add it.
    pub fn put(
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

    /// Add an entry, whose key must not be in the table.
    pub fn insert(&mut self, store: &mut Store, hasher: &KeyHasher, hash: u64, entry: EntryBox) {
        let (volatile, object) = (entry.get().header().has_expiry(), entry.get().is_object());
        let cell = Cell::new(hash, entry.into_pointer(), volatile).with_object(object);
        self.0.insert(&mut store.slabs, hash, cell, |cell| hasher.hash(entry_of(&cell).key()));
    }

    /// Take the entry of `key` out.
    pub fn remove(&mut self, store: &mut Store, key: &HashedKey<'_>) -> Option<EntryBox> {
        let cell = self.0.remove(&mut store.slabs, key.hash, |cell| has_key(cell, key.bytes))?;
        // SAFETY: the entry was alive, and its cell is gone.
        Some(unsafe { EntryBox::from_pointer(cell.pointer()) })
    }

    /// Take some entry out.
    pub fn pop(&mut self, store: &mut Store) -> Option<EntryBox> {
        let cell = self.0.pop(&mut store.slabs)?;
        // SAFETY: as in `remove`.
        Some(unsafe { EntryBox::from_pointer(cell.pointer()) })
    }

    /// Free all entries.
    pub fn clear(&mut self, store: &mut Store, db: usize) {
        while let Some(entry) = self.pop(store) {
            entry.dispose(store, db);
        }
    }

    /// An entry of this key's hash expires at a time. To be called when the entry is in the table.
    #[inline]
    pub fn note_expiry(&mut self, key: &HashedKey<'_>, expiry_ms: i64) {
        self.0.note_expiry(key.hash, expiry_ms);
    }

    /// Visit up to `max` entries whose time is over, for the caller to remove; see [`Table::due`].
    pub fn due(&mut self, now_ms: i64, max: usize, mut visit: impl FnMut(EntryRef<'_>)) -> i64 {
        let expiry_ms = |cell: Cell| entry_of(&cell).expiry_ms().unwrap_or(NEVER_MS);
        self.0.due(now_ms, max, expiry_ms, |cell| visit(entry_of(&cell)))
    }

    /// Move entries out of slabs that are being emptied: those of the segment at a place, see [`Table::relocate`]. The keys of
    /// large collections, whose parts may lie there too, are added to `collections`. There must be no image.
    pub fn relocate(
        &mut self,
        store: &mut Store,
        from: u64,
        stats: &mut DefragmentationStats,
        collections: &mut Vec<Box<[u8]>>,
    ) -> Option<u64> {
        debug_assert!(store.image.is_none());
        let next = self.0.relocate(&mut store.slabs, from, &mut |slabs, cell| {
            let mut new = cell;
            // SAFETY: the entry is alive, and only its cell refers to it: an image, which might as well, is not there.
            let moved = unsafe { slabs.relocate(cell.pointer(), |block| new = cell.moved_to(block)) };
            stats.hits += u64::from(moved);
            stats.key_hits += u64::from(moved);
            stats.key_misses += u64::from(!moved);
            if new.has_object() {
                collections.push(entry_of(&new).key().into());
            }
            new
        });
        if store.slabs.relocation_was_cut() {
            // The same segment comes again, and with it these.
            collections.clear();
            return Some(from);
        }
        next
    }

    /// The large collection that a key holds, for its parts to be moved and for nothing else.
    pub fn object_to_move(&mut self, key: &HashedKey<'_>) -> Option<&mut Object> {
        // SAFETY: as in `find_mut`.
        self.pointer(key).and_then(|pointer| unsafe { EntryMut::from_pointer(pointer) }.into_object())
    }

    /// Visit up to `left` entries in order from the one at `rank` on, only such that expire if `volatile_only`; `left` is
    /// lowered by their number.
    pub fn walk<'a>(
        &'a self,
        rank: usize,
        volatile_only: bool,
        left: &mut usize,
        visit: &mut dyn FnMut(EntryRef<'a>),
    ) {
        // SAFETY: as in `find`.
        let mut visit_cell = |cell: Cell| visit(unsafe { EntryRef::from_pointer(cell.pointer()) });
        if volatile_only {
            self.0.walk_volatile(rank, left, &mut visit_cell);
        } else {
            self.0.walk(rank, left, &mut visit_cell);
        }
    }

    /// See [`Table::scan`].
    pub fn scan<'a>(
        &'a self,
        from: u64,
        budget: &mut usize,
        visit: &mut dyn FnMut(EntryRef<'a>),
    ) -> Option<u64> {
        // SAFETY: as in `find`.
        self.0.scan(from, budget, &mut |cell| visit(unsafe { EntryRef::from_pointer(cell.pointer()) }))
    }
}

/// The entry of a cell of a table that is borrowed as long as `cell` is.
#[inline]
fn entry_of(cell: &Cell) -> EntryRef<'_> {
    // SAFETY: called for cells of this module's tables only, which point to live entries.
    unsafe { EntryRef::from_pointer(cell.pointer()) }
}

#[inline]
fn has_key(cell: Cell, key: &[u8]) -> bool {
    entry_of(&cell).key() == key
}
