//! The iteration behind clients' key scans: by slot, and by hash within a slot.

use pycluster_resp::slot::SlotIndex;

use super::Database;
use crate::keyspace::deadlines::GROUP_SLOTS;
use crate::keyspace::entry::EntryRef;
use crate::keyspace::hasher::KeyHasher;
use crate::keyspace::table::SEGMENT_CELLS_MAX;

/// The point at which a key scan continues. It stays valid for as long as the hasher does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyPosition {
    pub slot: SlotIndex,
    /// The position in the slot's table. Only 0 means the same to every hasher.
    pub position: u16,
}

impl KeyPosition {
    pub fn start_of(slot: SlotIndex) -> Self {
        Self { slot, position: 0 }
    }
}

impl Database {
    /// Visits about `count` visible keys, starting at `from`. Returns the position to resume from, or `None`
    /// after slot `last`.
    ///
    /// A small slot is visited in one call, so that most positions are at the start of a slot.
    pub fn scan_by_hash<'a>(
        &'a self,
        hasher: &KeyHasher,
        from: KeyPosition,
        last: SlotIndex,
        count: usize,
        mut visit: impl FnMut(EntryRef<'a>),
    ) -> Option<KeyPosition> {
        let (mut index, mut budget) = (from.slot.index(), count.max(1));
        while index <= last.index() {
            let (table, slot) = (self.tables.get(index)?, SlotIndex::new(index as u16)?);
            if self.groups[index / GROUP_SLOTS].keys == 0 {
                index = (index / GROUP_SLOTS + 1) * GROUP_SLOTS;
                continue;
            }
            index += 1;
            let len = table.len();
            if len == 0 || self.is_hidden(slot) {
                continue;
            }
            if budget == 0 {
                return Some(KeyPosition::start_of(slot));
            }
            let position = if slot == from.slot { from.position } else { 0 };
            if position == 0 && len <= SEGMENT_CELLS_MAX {
                table.walk(0, false, &mut { len }, &mut visit);
                budget = budget.saturating_sub(len);
            } else if let Some(position) = table.scan_by_hash(hasher, position, &mut budget, &mut visit) {
                return Some(KeyPosition { slot, position });
            }
        }
        None
    }
}
