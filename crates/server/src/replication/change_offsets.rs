//! The stream offset of the latest change to each hash slot. That offset must be confirmed before a read of
//! the slot is answered.
//!
//! Tracking slots instead of keys takes a fixed 128 KiB, however many keys change. Standalone nodes use slots
//! too, shared across all databases.

use pycluster_resp::slot::{SLOT_COUNT, SlotIndex};

/// The offset of a change that is not in the log yet, because its transaction or script is still running.
pub const UNASSIGNED_OFFSET: u64 = u64::MAX;

/// For each slot, the offset at which its latest change ends; 0 for a slot without changes.
#[derive(Debug, Default)]
pub(crate) struct ChangeOffsets {
    /// Empty until the first change, so that eventual consistency mode has no overhead.
    slots: Vec<u64>,
    /// The latest change that may affect any key, such as `FLUSHALL`, `SWAPDB` or `FUNCTION LOAD`.
    unkeyed: u64,
    /// The latest change of any kind.
    latest: u64,
    /// The slots whose offset is [`UNASSIGNED_OFFSET`], without duplicates.
    pending: Vec<SlotIndex>,
}

impl ChangeOffsets {
    /// Returns the offset of the latest change that may affect a key in `slot`, or any key if `slot` is
    /// `None`.
    #[inline]
    pub(crate) fn latest(&self, slot: Option<SlotIndex>) -> u64 {
        match slot {
            Some(slot) => self.slots.get(slot.index()).copied().unwrap_or(0).max(self.unkeyed),
            None => self.latest,
        }
    }

    /// Returns the offset of the latest change that may affect every key.
    #[inline]
    pub(crate) fn latest_unkeyed(&self) -> u64 {
        self.unkeyed
    }

    /// Records a change to `slot`, or to any key if `slot` is `None`. [`Self::assign_pending_offsets`]
    /// supplies its offset later.
    pub(crate) fn record(&mut self, slot: Option<SlotIndex>) {
        self.latest = UNASSIGNED_OFFSET;
        let Some(slot) = slot else {
            self.unkeyed = UNASSIGNED_OFFSET;
            return;
        };
        if self.slots.is_empty() {
            self.slots = vec![0; usize::from(SLOT_COUNT)];
        }
        if std::mem::replace(&mut self.slots[slot.index()], UNASSIGNED_OFFSET) != UNASSIGNED_OFFSET {
            self.pending.push(slot);
        }
    }

    /// Assigns the offset `end` to the changes recorded since the last call, which are now in the log.
    #[inline]
    pub(crate) fn assign_pending_offsets(&mut self, end: u64) {
        if self.latest != UNASSIGNED_OFFSET {
            return;
        }
        self.latest = end;
        self.unkeyed = self.unkeyed.min(end);
        for slot in self.pending.drain(..) {
            self.slots[slot.index()] = end;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn write_offset_is_assigned_when_its_transaction_is_appended() {
        let (first, second) = (SlotIndex::new(1), SlotIndex::new(2));
        let mut offsets = ChangeOffsets::default();
        offsets.record(first);
        offsets.record(first);
        assert_eq!(
            [first, second, None].map(|slot| offsets.latest(slot)),
            [UNASSIGNED_OFFSET, 0, UNASSIGNED_OFFSET]
        );
        offsets.assign_pending_offsets(40);
        offsets.assign_pending_offsets(50);
        assert_eq!([first, second, None].map(|slot| offsets.latest(slot)), [40, 0, 40]);
    }

    #[test]
    fn keyless_write_affects_every_slot() {
        let (first, second) = (SlotIndex::new(1), SlotIndex::new(2));
        let mut offsets = ChangeOffsets::default();
        offsets.record(None);
        offsets.assign_pending_offsets(40);
        offsets.record(first);
        offsets.assign_pending_offsets(50);
        assert_eq!([first, second, None].map(|slot| offsets.latest(slot)), [50, 40, 50]);
    }
}
