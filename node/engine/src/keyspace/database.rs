//! One numbered database: a table for each hash slot, and counts that find the non-empty ones quickly.

mod expiry;

pub use expiry::TtlSample;

use std::collections::BTreeSet;

use super::deadlines::{Deadlines, FieldDeadlines};
use super::entry::EntryRef;
use super::entry_table::EntryTable;
use super::prefetch::prefetch;
use super::value::HashedKey;
use crate::clock::Rng;
use crate::slot::{SLOT_COUNT, SlotIndex, SlotSet};

/// Slots that are counted together.
pub(super) const GROUP_SLOTS: usize = 128;
pub(super) const GROUP_COUNT: usize = SLOT_COUNT as usize / GROUP_SLOTS;

/// A cursor's lowest bits are the slot, the others the place in its table.
const SLOT_BITS: u32 = 14;
const _: () = assert!(1 << SLOT_BITS == SLOT_COUNT);

/// Slots that one call of SCAN passes at most, so that a scan of an almost empty database is not one long request.
const SCAN_SLOTS_MAX: usize = 1_024;

/// Which keys a scan visits.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Scanned {
    All,
    /// Those that are not hidden.
    Shown,
}

/// Keys, and how many of them expire.
#[derive(Clone, Copy, Default)]
struct Counts {
    keys: u64,
    volatile: u64,
}

impl Counts {
    #[inline]
    fn of(self, volatile_only: bool) -> u64 {
        if volatile_only { self.volatile } else { self.keys }
    }

    #[inline]
    fn adjust(&mut self, before: Counts, after: Counts) {
        self.keys = self.keys + after.keys - before.keys;
        self.volatile = self.volatile + after.volatile - before.volatile;
    }
}

/// One numbered database, to be read. Changes go through [`DatabaseMut`](super::DatabaseMut).
///
/// It takes no memory to speak of until its first key.
pub struct Database {
    /// One table a slot, or none at all before the first key.
    tables: Vec<EntryTable>,
    /// Whether there are tables, and all of them are counted: the one thing that each change looks at.
    is_plain: bool,
    groups: Vec<Counts>,
    total: Counts,
    /// Slots whose keys are not to be seen; they are neither in `groups` nor in `total`.
    hidden: Option<SlotSet>,
    hidden_total: Counts,
    /// When something in each slot expires.
    deadlines: Deadlines,
    /// The hashes with fields that expire, and some that had some.
    pub(super) field_deadlines: FieldDeadlines,
    /// Keys that clients of a replica have given a deadline, and some that had one.
    pub(super) local_expiries: BTreeSet<Box<[u8]>>,
    /// The number under which the running image has this database: SWAPDB gives it another one meanwhile.
    pub(super) image_db: usize,
}

impl Database {
    pub(super) fn new(image_db: usize) -> Self {
        Self {
            tables: Vec::new(),
            is_plain: false,
            groups: Vec::new(),
            total: Counts::default(),
            hidden: None,
            hidden_total: Counts::default(),
            deadlines: Deadlines::default(),
            field_deadlines: FieldDeadlines::default(),
            local_expiries: BTreeSet::new(),
            image_db,
        }
    }

    /// Number of keys, those included that have expired and were not yet removed; hidden ones are not.
    #[inline]
    pub fn len(&self) -> u64 {
        self.total.keys
    }

    /// Number of keys that are hidden.
    pub fn hidden_len(&self) -> u64 {
        self.hidden_total.keys
    }

    /// Whether no key was ever stored, not even one that is hidden.
    #[inline]
    pub(super) fn has_no_tables(&self) -> bool {
        self.tables.is_empty()
    }

    /// Whether the keys of a slot are hidden: only who names one finds it.
    #[inline]
    pub fn is_hidden(&self, slot: SlotIndex) -> bool {
        self.hidden.as_ref().is_some_and(|hidden| hidden.contains(slot))
    }

    /// Slots whose keys are not to be seen, if there are any.
    pub(super) fn hidden(&self) -> Option<&SlotSet> {
        self.hidden.as_ref()
    }

    /// Hide the keys of these slots from all that walks over keys or counts them, and of no others.
    pub(super) fn hide(&mut self, slots: Option<&SlotSet>) {
        let slots = slots.filter(|slots| !slots.is_empty());
        if slots == self.hidden.as_ref() {
            return;
        }
        for (slot, table) in SlotIndex::all().zip(&self.tables) {
            let hides = slots.is_some_and(|slots| slots.contains(slot));
            if hides == self.is_hidden(slot) {
                continue;
            }
            let (count, none) = (counts(table), Counts::default());
            let (before, after) = if hides { (count, none) } else { (none, count) };
            self.groups[slot.index() / GROUP_SLOTS].adjust(before, after);
            self.total.adjust(before, after);
            self.hidden_total.adjust(after, before);
            if !hides && count.volatile > 0 {
                // Nobody has looked after these meanwhile.
                self.deadlines.note(slot, i64::MIN);
            }
        }
        self.hidden = slots.cloned();
        self.is_plain = !self.tables.is_empty() && self.hidden.is_none();
    }

    /// Number of hashes with fields that expire; until active expiry comes by, those included that had some.
    pub fn field_expiries_len(&self) -> usize {
        self.field_deadlines.len()
    }

    /// Whether there are no keys.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Number of keys that have an expiry.
    #[inline]
    pub fn volatile_len(&self) -> u64 {
        self.total.volatile
    }

    /// Number of keys in a slot.
    pub fn slot_len(&self, slot: SlotIndex) -> usize {
        self.tables.get(slot.index()).map_or(0, EntryTable::len)
    }

    /// Bytes of the tables, without the entries.
    pub fn table_bytes(&self) -> u64 {
        let arrays: usize = self.tables.iter().map(EntryTable::memory_bytes).sum();
        (arrays + self.tables.capacity() * size_of::<EntryTable>()) as u64
    }

    /// The entry of a key, expired or not.
    #[inline]
    pub fn find(&self, key: &HashedKey<'_>) -> Option<EntryRef<'_>> {
        self.tables.get(key.slot.index())?.find(key)
    }

    /// The entry that probably is that of a key with this hash, unless it is hidden.
    #[inline]
    pub fn find_by_hash(&self, slot: SlotIndex, hash: u64) -> Option<EntryRef<'_>> {
        self.tables.get(slot.index()).filter(|_| !self.is_hidden(slot))?.find_by_hash(hash)
    }

    /// Start to load what [`prefetch`](Self::prefetch) reads: the tables of all slots are more than the nearer caches keep.
    #[inline]
    pub fn prefetch_table(&self, slot: SlotIndex) {
        prefetch(self.tables.as_ptr().wrapping_add(slot.index()).cast());
    }

    /// First stage of hiding cache misses: start to load the cells in which [`find`](Self::find) will look.
    #[inline]
    pub fn prefetch(&self, key: &HashedKey<'_>) {
        if let Some(table) = self.tables.get(key.slot.index()) {
            table.prefetch_cells(key);
        }
    }

    /// Second stage, when the cells have come: start to load the entry; false if there is none.
    #[inline]
    pub fn prefetch_entry(&self, key: &HashedKey<'_>) -> bool {
        self.tables.get(key.slot.index()).is_some_and(|table| table.prefetch_entry(key))
    }

    /// Instead of the entry, if there is none and it is about to be made: start to load the cells that make way for it.
    #[inline]
    pub fn prefetch_room(&self, key: &HashedKey<'_>) {
        if let Some(table) = self.tables.get(key.slot.index()) {
            table.prefetch_room(key);
        }
    }

    /// Visit up to `max` keys of a slot.
    pub fn keys_in_slot(&self, slot: SlotIndex, max: usize, mut visit: impl FnMut(EntryRef<'_>)) {
        let Some(table) = self.tables.get(slot.index()) else { return };
        let mut left = max;
        // A scan visits keys of equal tags together, beyond its budget.
        table.scan(0, &mut { max }, &mut |entry| {
            if left > 0 {
                left -= 1;
                visit(entry);
            }
        });
    }

    /// One step of SCAN: visits about `count` keys from `cursor` on and returns the next cursor, 0 at the end.
    ///
    /// A key that is there from a scan's first step to its last is visited at least once, whatever happens to others
    /// meanwhile. Any number is a valid cursor. May visit no key at all although there are some left.
    pub fn scan<'a>(&'a self, cursor: u64, count: usize, mut visit: impl FnMut(EntryRef<'a>)) -> u64 {
        self.scan_slots(cursor, count, Scanned::Shown, SLOT_COUNT as usize - 1, &mut visit)
    }

    /// As [`scan`](Self::scan), of all keys, hidden or not.
    pub(super) fn scan_all<'a>(
        &'a self,
        cursor: u64,
        count: usize,
        mut visit: impl FnMut(EntryRef<'a>),
    ) -> u64 {
        self.scan_slots(cursor, count, Scanned::All, SLOT_COUNT as usize - 1, &mut visit)
    }

    /// Whether a scan of the key's slot has passed the place where the key is, or would be, when it has come to `cursor`.
    pub fn has_passed(&self, cursor: u64, key: &HashedKey<'_>) -> bool {
        self.tables.get(key.slot.index()).is_some_and(|table| table.place(key) < cursor >> SLOT_BITS)
    }

    /// As [`scan`](Self::scan), of one slot's keys only. The cursors of both are of the same kind.
    pub fn scan_slot<'a>(
        &'a self,
        slot: SlotIndex,
        cursor: u64,
        count: usize,
        mut visit: impl FnMut(EntryRef<'a>),
    ) -> u64 {
        let place = cursor >> SLOT_BITS << SLOT_BITS;
        self.scan_slots(place | slot.index() as u64, count, Scanned::Shown, slot.index(), &mut visit)
    }

    /// As [`scan`](Self::scan), from the slot that the cursor is in up to another.
    pub fn scan_until<'a>(
        &'a self,
        last: SlotIndex,
        cursor: u64,
        count: usize,
        mut visit: impl FnMut(EntryRef<'a>),
    ) -> u64 {
        self.scan_slots(cursor, count, Scanned::Shown, last.index(), &mut visit)
    }

    fn scan_slots<'a>(
        &'a self,
        cursor: u64,
        count: usize,
        scanned: Scanned,
        last_slot: usize,
        visit: &mut dyn FnMut(EntryRef<'a>),
    ) -> u64 {
        let hidden = self.hidden.as_ref();
        // Groups do not count what is hidden.
        let counted = scanned != Scanned::All || hidden.is_none();
        let is_left_out = |slot: usize| {
            let hidden = hidden.filter(|_| scanned != Scanned::All);
            hidden.is_some_and(|hidden| SlotIndex::new(slot as u16).is_some_and(|slot| hidden.contains(slot)))
        };
        let mut slot = cursor as usize % SLOT_COUNT as usize;
        let mut place = cursor >> SLOT_BITS;
        let mut budget = count.max(1);
        let mut slots_left = SCAN_SLOTS_MAX;
        while slot <= last_slot && slot < self.tables.len() {
            if place == 0
                && counted
                && slot.is_multiple_of(GROUP_SLOTS)
                && self.groups[slot / GROUP_SLOTS].keys == 0
            {
                slot += GROUP_SLOTS;
                continue;
            }
            if budget == 0 || slots_left == 0 {
                return place << SLOT_BITS | slot as u64;
            }
            slots_left -= 1;
            if is_left_out(slot) {
                (slot, place) = (slot + 1, 0);
                continue;
            }
            match self.tables[slot].scan(place, &mut budget, visit) {
                Some(next) => return next << SLOT_BITS | slot as u64,
                None => (slot, place) = (slot + 1, 0),
            }
        }
        0
    }

    /// A key, each with the same chance; `None` if there are none.
    pub fn random(&self, rng: &mut Rng) -> Option<EntryRef<'_>> {
        let mut found = None;
        self.walk(rng.below(self.total.keys), &mut 1, false, &mut |entry| found = Some(entry));
        found
    }

    /// Visit `count` keys, or all if there are fewer, each with the same chance; only keys with an expiry if
    /// `volatile_only`.
    ///
    /// They are neighbours in the tables, so that one search finds all of them. Hashing has put them together by chance;
    /// only keys of one hash tag are always near each other.
    pub fn sample<'a>(
        &'a self,
        rng: &mut Rng,
        count: usize,
        volatile_only: bool,
        visit: impl FnMut(EntryRef<'a>),
    ) {
        self.visit_from(rng.below(self.total.of(volatile_only)), count, volatile_only, visit);
    }

    /// Visit `count` keys, or all if there are fewer, in the tables' order from the one at `rank` on, which is below their
    /// number; behind the last one comes the first. Only keys with an expiry if `volatile_only`.
    pub fn visit_from<'a>(
        &'a self,
        rank: u64,
        count: usize,
        volatile_only: bool,
        visit: impl FnMut(EntryRef<'a>),
    ) {
        let total = self.total.of(volatile_only);
        let mut left = count.min(usize::try_from(total).unwrap_or(usize::MAX));
        let mut found: Vec<EntryRef<'a>> = Vec::with_capacity(left);
        let mut find = |entry: EntryRef<'a>| {
            // Waiting for all of them at once takes as long as for one.
            prefetch(entry.pointer().as_ptr());
            found.push(entry);
        };
        self.walk(rank, &mut left, volatile_only, &mut find);
        // Behind the last key comes the first.
        self.walk(0, &mut left, volatile_only, &mut find);
        found.into_iter().for_each(visit);
    }

    /// Visit up to `left` keys in the tables' order from the one at `rank` on; `left` is lowered by their number.
    fn walk<'a>(
        &'a self,
        mut rank: u64,
        left: &mut usize,
        volatile_only: bool,
        visit: &mut dyn FnMut(EntryRef<'a>),
    ) {
        let tables = self.tables.chunks(GROUP_SLOTS);
        for ((index, group), tables) in self.groups.iter().enumerate().zip(tables) {
            if *left == 0 {
                return;
            }
            if rank >= group.of(volatile_only) {
                rank -= group.of(volatile_only);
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
                    table.walk(rank as usize, volatile_only, left, visit);
                    rank = 0;
                } else {
                    rank -= count;
                }
            }
        }
    }

    /// Visit every key.
    pub(super) fn visit_all<'a>(&'a self, visit: &mut dyn FnMut(EntryRef<'a>)) {
        for table in &self.tables {
            table.walk(0, false, &mut usize::MAX.clone(), visit);
        }
    }

    /// The table of a slot, to be read or for changes that add and remove nothing.
    #[inline]
    pub(super) fn table_mut(&mut self, slot: SlotIndex) -> Option<&mut EntryTable> {
        self.tables.get_mut(slot.index())
    }

    /// Change the table of a slot, and count what that changed.
    #[inline]
    pub(super) fn change_table<R>(
        &mut self,
        slot: SlotIndex,
        change: impl FnOnce(&mut EntryTable) -> R,
    ) -> R {
        if !self.is_plain && self.prepare(slot) {
            return self.change_hidden_table(slot, change);
        }
        let table = &mut self.tables[slot.index()];
        let before = counts(table);
        let result = change(table);
        let after = counts(table);
        self.groups[slot.index() / GROUP_SLOTS].adjust(before, after);
        self.total.adjust(before, after);
        result
    }

    /// Make the tables if there are none; whether the slot is hidden.
    #[cold]
    fn prepare(&mut self, slot: SlotIndex) -> bool {
        if self.tables.is_empty() {
            self.tables = (0..SLOT_COUNT).map(|_| EntryTable::EMPTY).collect();
            self.groups = vec![Counts::default(); GROUP_COUNT];
            self.is_plain = self.hidden.is_none();
        }
        self.is_hidden(slot)
    }

    #[cold]
    #[inline(never)]
    fn change_hidden_table<R>(&mut self, slot: SlotIndex, change: impl FnOnce(&mut EntryTable) -> R) -> R {
        let table = &mut self.tables[slot.index()];
        let before = counts(table);
        let result = change(table);
        let after = counts(table);
        self.hidden_total.adjust(before, after);
        result
    }

    /// The tables, to be freed; the database is empty afterwards. The same slots are hidden as before.
    pub(super) fn take_tables(&mut self) -> Vec<EntryTable> {
        let empty = Database { hidden: self.hidden.take(), ..Database::new(self.image_db) };
        std::mem::replace(self, empty).tables
    }
}

#[inline]
fn counts(table: &EntryTable) -> Counts {
    Counts { keys: table.len() as u64, volatile: table.volatile_len() as u64 }
}
