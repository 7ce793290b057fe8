//! Which commands wait for a pause to end.

use crate::clients::WritePause;
use crate::command_table::Flags;
use crate::config::Consistency;
use crate::server::Server;
use crate::slot::SlotIndex;

impl Server {
    /// Whether a command of this kind, whose keys are in this slot, has to wait now.
    #[inline(never)]
    pub fn is_paused_for(&self, flags: Flags, slot: Option<SlotIndex>) -> bool {
        let writes = flags.intersects(Flags::WRITE.union(Flags::MAY_REPLICATE));
        let client = self.pauses.client.filter(|pause| self.now.monotonic_us < pause.until_us);
        // The new primary confirms writes before the old one learns that it was replaced, so a read here could be stale.
        let is_fenced = writes
            || (self.config.replication.consistency == Consistency::Acknowledged
                && flags.intersects(Flags::USES_DATA));
        (writes && !self.pauses.writes.difference(WritePause::SLOTS).is_empty())
            || (is_fenced && self.pauses.writes.contains(WritePause::HANDOVER))
            || (is_fenced && self.pauses.are_slots_paused() && self.may_use_paused_slot(flags, slot))
            || client.is_some_and(|pause| writes || pause.all)
    }

    /// Whether a command may use a key of a slot that is paused.
    fn may_use_paused_slot(&self, flags: Flags, slot: Option<SlotIndex>) -> bool {
        match (&self.export, slot) {
            (None, _) => false,
            (Some(export), Some(slot)) => export.includes(slot),
            // It is about all keys, or a script that does not say which it uses.
            (Some(_), None) => flags.intersects(Flags::USES_DATA),
        }
    }
}
