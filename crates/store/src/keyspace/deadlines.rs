//! Tracks the next expiry time per slot, so that active expiry finds expired keys without scanning the other
//! keys.
//!
//! Nothing is stored per key. Each slot, and each group of slots, has a lower bound on the expiry times of
//! its keys. A large table also has a bound per subtree (see [`Table`](super::table::Table)). Setting a TTL
//! lowers the bounds that cover the key. Removing a TTL leaves the bounds unchanged: the slot is then scanned
//! once without result, which corrects its bound.

use std::collections::BTreeSet;

use pycluster_resp::slot::{SLOT_COUNT, SlotIndex};

/// Slots per group. Deadlines and key counts are kept per group, so that ranges of slots can be skipped.
pub(super) const GROUP_SLOTS: usize = 128;
pub(super) const GROUP_COUNT: usize = SLOT_COUNT as usize / GROUP_SLOTS;

/// Sentinel expiry time that means "never".
pub(crate) const NEVER_MS: i64 = i64::MAX;

/// Lower bounds on the expiry times in each slot of a database. Allocated when the first TTL is set.
#[derive(Default)]
pub(super) struct SlotDeadlines {
    slots: Vec<i64>,
    groups: Vec<i64>,
}

impl SlotDeadlines {
    /// Records that a key in `slot` expires at `expiry_ms` (Unix time).
    #[inline]
    pub(super) fn record(&mut self, slot: SlotIndex, expiry_ms: i64) {
        if self.slots.is_empty() {
            self.allocate();
        }
        let earliest_ms = &mut self.slots[slot.index()];
        if expiry_ms < *earliest_ms {
            *earliest_ms = expiry_ms;
            let group = &mut self.groups[slot.index() / GROUP_SLOTS];
            *group = expiry_ms.min(*group);
        }
    }

    #[cold]
    fn allocate(&mut self) {
        self.slots = vec![NEVER_MS; SLOT_COUNT as usize];
        self.groups = vec![NEVER_MS; GROUP_COUNT];
    }

    /// Replaces the lower bound of `slot`. Unlike `record`, this can raise it.
    pub(super) fn set(&mut self, slot: SlotIndex, earliest_ms: i64) {
        if let Some(old_ms) = self.slots.get_mut(slot.index()) {
            *old_ms = NEVER_MS;
            self.record(slot, earliest_ms);
        }
    }

    /// Returns the first slot, starting at `from`, that may contain expired keys.
    pub(crate) fn next_due(&mut self, from: usize, now_ms: i64) -> Option<SlotIndex> {
        for group in from / GROUP_SLOTS..self.groups.len() {
            if self.groups[group] > now_ms {
                continue;
            }
            let first = group * GROUP_SLOTS;
            let slots = &self.slots[first..first + GROUP_SLOTS];
            let skipped = from.saturating_sub(first);
            if let Some(found) = slots[skipped..].iter().position(|earliest_ms| *earliest_ms <= now_ms) {
                return SlotIndex::new((first + skipped + found) as u16);
            }
            self.groups[group] = slots.iter().copied().min().unwrap_or(NEVER_MS);
        }
        None
    }

    /// Returns a lower bound on the next expiry time in any slot.
    pub(super) fn earliest_ms(&self) -> i64 {
        self.groups.iter().copied().min().unwrap_or(NEVER_MS)
    }
}

/// Hashes that have fields with a TTL, ordered by the time of their next expiry check.
#[derive(Default)]
pub(super) struct FieldDeadlines(BTreeSet<(i64, Box<[u8]>)>);

impl FieldDeadlines {
    #[inline]
    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    #[inline]
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Reschedules the hash at `key` from `from_ms` to `to_ms`. `NEVER_MS` means unscheduled.
    pub(crate) fn reschedule(&mut self, key: &[u8], from_ms: i64, to_ms: i64) {
        let mut item = (from_ms, key.into());
        if from_ms != NEVER_MS {
            self.0.remove(&item);
        }
        item.0 = to_ms;
        if to_ms != NEVER_MS {
            self.0.insert(item);
        }
    }

    /// Removes and returns the key of a hash that may have expired fields.
    pub(super) fn pop_due(&mut self, now_ms: i64) -> Option<Box<[u8]>> {
        if self.earliest_ms() > now_ms {
            return None;
        }
        self.0.pop_first().map(|(_, key)| key)
    }

    /// Returns the time of the earliest scheduled check.
    pub(super) fn earliest_ms(&self) -> i64 {
        self.0.first().map_or(NEVER_MS, |(due_ms, _)| *due_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn slot(index: u16) -> SlotIndex {
        SlotIndex::new(index).unwrap()
    }

    #[test]
    fn slots_with_expired_keys_are_returned_in_slot_order() {
        let mut deadlines = SlotDeadlines::default();
        assert_eq!((deadlines.earliest_ms(), deadlines.next_due(0, NEVER_MS - 1)), (NEVER_MS, None));
        for (index, expiry_ms) in [(5, 30), (130, 10), (5, 20), (5, 40), (16_383, 20)] {
            deadlines.record(slot(index), expiry_ms);
        }
        assert_eq!(deadlines.earliest_ms(), 10);
        assert_eq!(deadlines.next_due(0, 9), None);
        assert_eq!(deadlines.next_due(0, 10), Some(slot(130)));
        assert_eq!(deadlines.next_due(0, 20), Some(slot(5)));
        assert_eq!(deadlines.next_due(6, 20), Some(slot(130)));
        assert_eq!(deadlines.next_due(131, 20), Some(slot(16_383)));
    }

    #[test]
    fn earliest_expiry_of_a_slot_can_be_moved_later() {
        let mut deadlines = SlotDeadlines::default();
        deadlines.set(slot(3), 10);
        assert_eq!(deadlines.earliest_ms(), NEVER_MS);
        deadlines.record(slot(3), 10);
        deadlines.record(slot(4), 50);
        deadlines.set(slot(3), 70);
        assert_eq!(deadlines.next_due(0, 10), None);
        assert_eq!(deadlines.earliest_ms(), 50);
        assert_eq!(deadlines.next_due(0, 70), Some(slot(3)));
    }
}
