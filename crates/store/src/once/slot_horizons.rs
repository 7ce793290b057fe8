//! Tracks the slots that arrive without the records of their tokens.
//!
//! `MIGRATE` moves keys but no records. After a key-by-key migration, the target therefore cannot tell whether a
//! token of an older session was executed on the source. After a cancelled migration, the reverse holds.

use std::collections::{BTreeMap, BTreeSet};

use pycluster_resp::slot::SlotIndex;

use super::token::SessionKey;

/// A step of a key-by-key migration to or from this shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SlotImport {
    /// The migration has begun. A node that takes over after a crash learns from this that it must set a horizon.
    Begun(SlotIndex),
    /// The migration ended at this Unix time in milliseconds, which is the slot's horizon.
    Ended(SlotIndex, i64),
}

impl SlotImport {
    pub(super) fn slot(self) -> SlotIndex {
        let (Self::Begun(slot) | Self::Ended(slot, _)) = self;
        slot
    }

    /// Encodes the step as the key of a session that no client can have, because its UUID version is 0. Earlier
    /// releases store such a session until it expires.
    pub(super) fn to_key(self) -> SessionKey {
        let time_ms = if let Self::Ended(_, time_ms) = self { time_ms as u64 } else { 0 };
        SessionKey([time_ms << 16, u64::from(self.slot().get()), 1])
    }

    /// Reverses [`Self::to_key`]. Returns `None` for a client's session.
    #[inline]
    pub(super) fn from_key(key: SessionKey) -> Option<Self> {
        if key.0[0] & 0xffff != 0 {
            return None;
        }
        let slot = SlotIndex::new(u16::try_from(key.0[1]).ok()?)?;
        Some(if key.created_ms() == 0 { Self::Begun(slot) } else { Self::Ended(slot, key.created_ms()) })
    }
}

/// The slots that are being migrated key by key, and the times at which earlier ones arrived.
#[derive(Debug, Default)]
pub struct SlotHorizons {
    importing: BTreeSet<SlotIndex>,
    by_slot: BTreeMap<SlotIndex, i64>,
    latest_ms: i64,
}

impl SlotHorizons {
    /// Records a step of a migration.
    pub fn record(&mut self, step: SlotImport) {
        match step {
            SlotImport::Begun(slot) => {
                self.importing.insert(slot);
            }
            SlotImport::Ended(slot, time_ms) => {
                self.importing.remove(&slot);
                let horizon_ms = self.by_slot.entry(slot).or_default();
                *horizon_ms = time_ms.max(*horizon_ms);
                self.latest_ms = self.latest_ms.max(time_ms);
            }
        }
    }

    /// Returns the slots whose migration has begun, and whose end has not been recorded.
    #[inline]
    pub fn importing(&self) -> &BTreeSet<SlotIndex> {
        &self.importing
    }

    /// Returns the latest horizon of any slot, or 0.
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

    /// Iterates over the steps that rebuild this state.
    pub(super) fn steps(&self) -> impl Iterator<Item = SlotImport> {
        let ended = self.by_slot.iter().map(|(slot, time_ms)| SlotImport::Ended(*slot, *time_ms));
        ended.chain(self.importing.iter().copied().map(SlotImport::Begun))
    }

    /// Drops the horizons once none is after `expired_ms`. Returns the latest dropped one, or 0.
    pub(super) fn expire(&mut self, expired_ms: i64) -> i64 {
        if self.latest_ms > expired_ms {
            return 0;
        }
        self.by_slot.clear();
        std::mem::take(&mut self.latest_ms)
    }
}
