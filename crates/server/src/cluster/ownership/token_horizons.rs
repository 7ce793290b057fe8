//! Tracks the slots that arrived without the records of their idempotency tokens.
//!
//! `MIGRATE` moves keys but no records. After a key-by-key migration, the target therefore cannot tell whether a
//! token of an older session was executed on the source.

use std::collections::BTreeMap;

use pycluster_resp::slot::SlotIndex;

use super::Topology;

/// The Unix times in milliseconds at which slots were gained by a key-by-key migration.
#[derive(Debug, Default)]
pub struct TokenHorizons {
    by_slot: BTreeMap<SlotIndex, i64>,
    latest_ms: i64,
}

impl TokenHorizons {
    /// Records the slots that were being imported key by key in `old`, and belong to this shard in `new`.
    pub fn record(&mut self, old: &Topology, new: &Topology, now_ms: i64) {
        for slot in
            old.open_slots().filter(|slot| !old.is_owned_by_shard(*slot) && new.is_owned_by_shard(*slot))
        {
            self.latest_ms = self.latest_ms.max(now_ms);
            self.by_slot.insert(slot, self.latest_ms);
        }
    }

    /// Returns the time at which the last such slot arrived, or 0.
    pub fn latest_ms(&self) -> i64 {
        self.latest_ms
    }

    /// Returns whether a session that was created at `created_ms` may have records for `slot` on another shard.
    /// `None` stands for any slot.
    #[inline]
    pub fn may_lack_records(&self, slot: Option<SlotIndex>, created_ms: i64) -> bool {
        created_ms <= self.latest_ms
            && slot.is_none_or(|slot| self.by_slot.get(&slot).is_some_and(|time_ms| created_ms <= *time_ms))
    }
}
