//! A logical database: one table per hash slot, plus key counts for finding non-empty tables quickly.

mod expiry;
mod hash_order;

pub use hash_order::KeyPosition;

use std::collections::BTreeSet;

use pycluster_hashing::Rng;
use pycluster_resp::slot::{SLOT_COUNT, SlotIndex, SlotSet};

use super::deadlines::{FieldDeadlines, GROUP_COUNT, GROUP_SLOTS, SlotDeadlines};
use super::entry::EntryRef;
use super::entry_table::EntryTable;
use super::prefetch::prefetch;
use super::value::HashedKey;

/// The low bits of a cursor hold the slot, and the remaining bits the position in that slot's table.
const SLOT_BITS: u32 = 14;
const _: () = assert!(1 << SLOT_BITS == SLOT_COUNT);

/// Maximum number of slots visited by one scan step, so that scanning a sparse database is not one long
/// request.
const SCAN_SLOTS_MAX: usize = 1_024;

/// Which keys a scan visits.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ScanScope {
    All,
    /// Only keys that are not hidden.
    Visible,
}

/// The number of keys, and the number of keys with a TTL.
#[derive(Clone, Copy, Default)]
struct KeyCounts {
    keys: u64,
    volatile: u64,
}

impl KeyCounts {
    #[inline]
    fn get(self, volatile_only: bool) -> u64 {
        if volatile_only { self.volatile } else { self.keys }
    }

    #[inline]
    fn adjust(&mut self, before: KeyCounts, after: KeyCounts) {
        self.keys = self.keys + after.keys - before.keys;
        self.volatile = self.volatile + after.volatile - before.volatile;
    }
}

/// Read access to a logical database. Modifications go through [`DatabaseMut`](super::DatabaseMut).
///
/// A database uses almost no memory until its first key is stored.
pub struct Database {
    /// One table per slot; empty until the first key is stored.
    tables: Vec<EntryTable>,
    /// True if the tables are allocated and no slot is hidden. This is the only check on the fast path of a
    /// write.
    use_fast_path: bool,
    groups: Vec<KeyCounts>,
    total: KeyCounts,
    /// Slots whose keys are hidden. These keys are not counted in `groups` or `total`.
    hidden: Option<SlotSet>,
    hidden_total: KeyCounts,
    /// The earliest expiry time in each slot.
    deadlines: SlotDeadlines,
    /// Hashes that have fields with a TTL. May also contain stale entries.
    pub(super) field_deadlines: FieldDeadlines,
    /// Keys whose TTL was set by a client of this replica. May also contain stale entries.
    pub local_expiries: BTreeSet<Box<[u8]>>,
    /// This database's number in the snapshot in progress. It differs from the current number after a SWAPDB.
    pub(super) snapshot_db: usize,
    /// Whether a lock marker has been stored since the last flush. Until then, eviction need not look for one.
    pub(super) may_have_lock_markers: bool,
}

impl Database {
    pub(super) fn new(snapshot_db: usize) -> Self {
        Self {
            tables: Vec::new(),
            use_fast_path: false,
            groups: Vec::new(),
            total: KeyCounts::default(),
            hidden: None,
            hidden_total: KeyCounts::default(),
            deadlines: SlotDeadlines::default(),
            field_deadlines: FieldDeadlines::default(),
            local_expiries: BTreeSet::new(),
            snapshot_db,
            may_have_lock_markers: false,
        }
    }

    /// Returns the number of keys, including expired keys that are not yet removed, but excluding hidden
    /// keys.
    #[inline]
    pub fn len(&self) -> u64 {
        self.total.keys
    }

    /// Returns the number of keys and the number of keys with a TTL, both including hidden keys.
    pub fn stored_counts(&self) -> (u64, u64) {
        (self.total.keys + self.hidden_total.keys, self.total.volatile + self.hidden_total.volatile)
    }

    /// Returns the number of hidden keys.
    pub(crate) fn hidden_len(&self) -> u64 {
        self.hidden_total.keys
    }

    /// Whether the tables are unallocated: no key (hidden or visible) has been stored since the database was
    /// created or flushed.
    #[inline]
    pub(super) fn has_no_tables(&self) -> bool {
        self.tables.is_empty()
    }

    /// Whether the keys of `slot` are hidden, so that only a lookup by name finds them.
    #[inline]
    pub fn is_hidden(&self, slot: SlotIndex) -> bool {
        self.hidden.as_ref().is_some_and(|hidden| hidden.contains(slot))
    }

    /// Returns the hidden slots, if there are any.
    pub(super) fn hidden_slots(&self) -> Option<&SlotSet> {
        self.hidden.as_ref()
    }

    /// Replaces the set of hidden slots. Their keys are excluded from iteration and from key counts.
    pub(super) fn set_hidden_slots(&mut self, slots: Option<&SlotSet>) {
        let slots = slots.filter(|slots| !slots.is_empty());
        if slots == self.hidden.as_ref() {
            return;
        }
        for (slot, table) in SlotIndex::all().zip(&self.tables) {
            let should_hide = slots.is_some_and(|slots| slots.contains(slot));
            if should_hide == self.is_hidden(slot) {
                continue;
            }
            let (count, none) = (key_counts_of(table), KeyCounts::default());
            let (before, after) = if should_hide { (count, none) } else { (none, count) };
            self.groups[slot.index() / GROUP_SLOTS].adjust(before, after);
            self.total.adjust(before, after);
            self.hidden_total.adjust(after, before);
            if !should_hide && count.volatile > 0 {
                // Active expiry skipped these keys while they were hidden, so check the slot right away.
                self.deadlines.record(slot, i64::MIN);
            }
        }
        self.hidden = slots.cloned();
        self.use_fast_path = !self.tables.is_empty() && self.hidden.is_none();
    }

    /// Returns the number of hashes that have fields with a TTL. Hashes that no longer have such fields are
    /// included until active expiry visits them.
    pub fn field_expiries_len(&self) -> usize {
        self.field_deadlines.len()
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the number of keys with a TTL.
    #[inline]
    pub fn volatile_len(&self) -> u64 {
        self.total.volatile
    }

    /// Returns the number of keys in `slot`.
    pub fn slot_len(&self, slot: SlotIndex) -> usize {
        self.tables.get(slot.index()).map_or(0, EntryTable::len)
    }

    /// Returns the memory used by the tables, excluding the entries.
    pub fn table_bytes(&self) -> u64 {
        let arrays: usize = self.tables.iter().map(EntryTable::memory_bytes).sum();
        (arrays + self.tables.capacity() * size_of::<EntryTable>()) as u64
    }

    /// Returns the entry for `key`, even if it has expired.
    #[inline]
    pub fn find(&self, key: &HashedKey<'_>) -> Option<EntryRef<'_>> {
        self.tables.get(key.slot.index())?.find(key)
    }

    /// Returns the first entry whose tag matches `hash`, without comparing keys. Returns `None` if the slot
    /// is hidden.
    #[inline]
    pub(crate) fn find_by_hash(&self, slot: SlotIndex, hash: u64) -> Option<EntryRef<'_>> {
        self.tables.get(slot.index()).filter(|_| !self.is_hidden(slot))?.find_by_hash(hash)
    }

    /// Prefetches the table header that [`prefetch`](Self::prefetch) reads. The headers of all slots do not
    /// fit in the inner CPU caches.
    #[inline]
    pub fn prefetch_table(&self, slot: SlotIndex) {
        prefetch(self.tables.as_ptr().wrapping_add(slot.index()).cast());
    }

    /// First prefetch stage: prefetches the cells that [`find`](Self::find) will probe.
    #[inline]
    pub fn prefetch(&self, key: &HashedKey<'_>) {
        if let Some(table) = self.tables.get(key.slot.index()) {
            table.prefetch_cells(key);
        }
    }

    /// Second prefetch stage, once the cells are loaded: prefetches the entry. Returns false if there is
    /// none.
    #[inline]
    pub fn prefetch_entry(&self, key: &HashedKey<'_>) -> bool {
        self.tables.get(key.slot.index()).is_some_and(|table| table.prefetch_entry(key))
    }

    /// Second prefetch stage for a key that is about to be inserted: prefetches the cells that the insertion
    /// will shift.
    #[inline]
    pub fn prefetch_insert(&self, key: &HashedKey<'_>) {
        if let Some(table) = self.tables.get(key.slot.index()) {
            table.prefetch_insert(key);
        }
    }

    /// Visits up to `max` keys in `slot`.
    pub fn keys_in_slot(&self, slot: SlotIndex, max: usize, mut visit: impl FnMut(EntryRef<'_>)) {
        let Some(table) = self.tables.get(slot.index()) else { return };
        let mut remaining = max;
        // A scan may exceed its budget, because it visits all keys with the same tag together.
        table.scan(0, &mut { max }, &mut |entry| {
            if remaining > 0 {
                remaining -= 1;
                visit(entry);
            }
        });
    }

    /// Visits the key with the given rank in `slot`, even if it is hidden.
    pub(super) fn visit_in_slot(&self, slot: SlotIndex, rank: usize, mut visit: impl FnMut(EntryRef<'_>)) {
        if let Some(table) = self.tables.get(slot.index()) {
            table.walk(rank, false, &mut 1, &mut visit);
        }
    }

    /// Runs one scan step in table order: visits about `count` keys starting at `cursor`, and returns the next cursor, or 0
    /// at the end.
    ///
    /// A key that exists throughout the scan is visited at least once, regardless of changes to other keys.
    /// Any number is a valid cursor. A step may visit no keys even though some remain.
    pub fn scan<'a>(&'a self, cursor: u64, count: usize, mut visit: impl FnMut(EntryRef<'a>)) -> u64 {
        self.scan_slots(cursor, count, ScanScope::Visible, SLOT_COUNT as usize - 1, &mut visit)
    }

    /// Like [`scan`](Self::scan), but includes hidden keys.
    pub(super) fn scan_including_hidden<'a>(
        &'a self,
        cursor: u64,
        count: usize,
        mut visit: impl FnMut(EntryRef<'a>),
    ) -> u64 {
        self.scan_slots(cursor, count, ScanScope::All, SLOT_COUNT as usize - 1, &mut visit)
    }

    /// Whether a scan of the key's slot, now at `cursor`, has passed the position of `key`. The key need not
    /// exist.
    pub fn has_scan_passed(&self, cursor: u64, key: &HashedKey<'_>) -> bool {
        self.tables.get(key.slot.index()).is_some_and(|table| table.scan_position(key) < cursor >> SLOT_BITS)
    }

    /// Like [`scan`](Self::scan), but restricted to one slot. Both use the same cursor format.
    pub fn scan_slot<'a>(
        &'a self,
        slot: SlotIndex,
        cursor: u64,
        count: usize,
        mut visit: impl FnMut(EntryRef<'a>),
    ) -> u64 {
        let position = cursor >> SLOT_BITS << SLOT_BITS;
        self.scan_slots(position | slot.index() as u64, count, ScanScope::Visible, slot.index(), &mut visit)
    }

    fn scan_slots<'a>(
        &'a self,
        cursor: u64,
        count: usize,
        scope: ScanScope,
        last_slot: usize,
        visit: &mut dyn FnMut(EntryRef<'a>),
    ) -> u64 {
        let hidden = self.hidden.as_ref();
        // Group counts exclude hidden keys, so they cannot be used to skip slots when hidden keys are
        // scanned.
        let can_skip_groups = scope != ScanScope::All || hidden.is_none();
        let is_skipped = |slot: usize| {
            let hidden = hidden.filter(|_| scope != ScanScope::All);
            hidden.is_some_and(|hidden| SlotIndex::new(slot as u16).is_some_and(|slot| hidden.contains(slot)))
        };
        let mut slot = cursor as usize % SLOT_COUNT as usize;
        let mut position = cursor >> SLOT_BITS;
        let mut budget = count.max(1);
        let mut slots_remaining = SCAN_SLOTS_MAX;
        while slot <= last_slot && slot < self.tables.len() {
            if position == 0
                && can_skip_groups
                && slot.is_multiple_of(GROUP_SLOTS)
                && self.groups[slot / GROUP_SLOTS].keys == 0
            {
                slot += GROUP_SLOTS;
                continue;
            }
            if budget == 0 || slots_remaining == 0 {
                return position << SLOT_BITS | slot as u64;
            }
            slots_remaining -= 1;
            if is_skipped(slot) {
                (slot, position) = (slot + 1, 0);
                continue;
            }
            match self.tables[slot].scan(position, &mut budget, visit) {
                Some(next) => return next << SLOT_BITS | slot as u64,
                None => (slot, position) = (slot + 1, 0),
            }
        }
        0
    }

    /// Returns a uniformly random key, or `None` if the database is empty.
    pub fn random(&self, rng: &mut Rng) -> Option<EntryRef<'_>> {
        let mut found = None;
        self.walk(rng.next_below(self.total.keys), &mut 1, false, &mut |entry| found = Some(entry));
        found
    }

    /// Visits a random sample of up to `count` keys, each equally likely to be included. With
    /// `volatile_only`, only keys with a TTL are sampled.
    ///
    /// The keys are adjacent in table order, so one search finds them all. Hashing makes adjacency random,
    /// except that keys with the same hash tag are always close together.
    pub fn sample<'a>(
        &'a self,
        rng: &mut Rng,
        count: usize,
        volatile_only: bool,
        visit: impl FnMut(EntryRef<'a>),
    ) {
        self.visit_from(rng.next_below(self.total.get(volatile_only)), count, volatile_only, visit);
    }

    /// Visits up to `count` keys in table order, starting at `rank` and wrapping around at the end. With
    /// `volatile_only`, only keys with a TTL are visited. `rank` must be less than the number of eligible
    /// keys.
    pub(crate) fn visit_from<'a>(
        &'a self,
        rank: u64,
        count: usize,
        volatile_only: bool,
        visit: impl FnMut(EntryRef<'a>),
    ) {
        let total = self.total.get(volatile_only);
        let mut remaining = count.min(usize::try_from(total).unwrap_or(usize::MAX));
        let mut found: Vec<EntryRef<'a>> = Vec::with_capacity(remaining);
        let mut find = |entry: EntryRef<'a>| {
            // Prefetch all entries first, so that the cache misses overlap.
            prefetch(entry.pointer().as_ptr());
            found.push(entry);
        };
        self.walk(rank, &mut remaining, volatile_only, &mut find);
        // Wrap around after the last key.
        self.walk(0, &mut remaining, volatile_only, &mut find);
        found.into_iter().for_each(visit);
    }

    /// Visits up to `remaining` keys in table order, starting at `rank`, and subtracts the number visited
    /// from `remaining`.
    fn walk<'a>(
        &'a self,
        mut rank: u64,
        remaining: &mut usize,
        volatile_only: bool,
        visit: &mut dyn FnMut(EntryRef<'a>),
    ) {
        let tables = self.tables.chunks(GROUP_SLOTS);
        for ((index, group), tables) in self.groups.iter().enumerate().zip(tables) {
            if *remaining == 0 {
                return;
            }
            if rank >= group.get(volatile_only) {
                rank -= group.get(volatile_only);
                continue;
            }
            for (slot, table) in (index * GROUP_SLOTS..).zip(tables) {
                if self.hidden.is_some()
                    && SlotIndex::new(slot as u16).is_some_and(|slot| self.is_hidden(slot))
                {
                    continue;
                }
                let count = if volatile_only { table.volatile_len() } else { table.len() } as u64;
                if rank < count {
                    table.walk(rank as usize, volatile_only, remaining, visit);
                    rank = 0;
                } else {
                    rank -= count;
                }
            }
        }
    }

    /// Visits every key, including hidden ones.
    pub fn visit_all<'a>(&'a self, visit: &mut dyn FnMut(EntryRef<'a>)) {
        for table in &self.tables {
            table.walk(0, false, &mut usize::MAX.clone(), visit);
        }
    }

    /// Returns the table of `slot` for in-place changes. Use `modify_table` to add or remove keys.
    #[inline]
    pub(super) fn table_mut(&mut self, slot: SlotIndex) -> Option<&mut EntryTable> {
        self.tables.get_mut(slot.index())
    }

    /// Applies `modify` to the table of `slot` and updates the key counts.
    #[inline]
    pub(super) fn modify_table<R>(
        &mut self,
        slot: SlotIndex,
        modify: impl FnOnce(&mut EntryTable) -> R,
    ) -> R {
        if !self.use_fast_path && self.ensure_tables(slot) {
            return self.modify_hidden_table(slot, modify);
        }
        let table = &mut self.tables[slot.index()];
        let before = key_counts_of(table);
        let result = modify(table);
        let after = key_counts_of(table);
        self.groups[slot.index() / GROUP_SLOTS].adjust(before, after);
        self.total.adjust(before, after);
        result
    }

    /// Allocates the tables if necessary, and returns whether `slot` is hidden.
    #[cold]
    fn ensure_tables(&mut self, slot: SlotIndex) -> bool {
        if self.tables.is_empty() {
            self.tables = (0..SLOT_COUNT).map(|_| EntryTable::EMPTY).collect();
            self.groups = vec![KeyCounts::default(); GROUP_COUNT];
            self.use_fast_path = self.hidden.is_none();
        }
        self.is_hidden(slot)
    }

    #[cold]
    #[inline(never)]
    fn modify_hidden_table<R>(&mut self, slot: SlotIndex, modify: impl FnOnce(&mut EntryTable) -> R) -> R {
        let table = &mut self.tables[slot.index()];
        let before = key_counts_of(table);
        let result = modify(table);
        let after = key_counts_of(table);
        self.hidden_total.adjust(before, after);
        result
    }

    /// Empties the database and returns its tables for the caller to free. The set of hidden slots is
    /// preserved.
    pub(super) fn take_tables(&mut self) -> Vec<EntryTable> {
        let empty = Database { hidden: self.hidden.take(), ..Database::new(self.snapshot_db) };
        std::mem::replace(self, empty).tables
    }
}

#[inline]
fn key_counts_of(table: &EntryTable) -> KeyCounts {
    KeyCounts { keys: table.len() as u64, volatile: table.volatile_len() as u64 }
}
