//! Decides which commands are blocked by a pause.

use pycluster_config::Consistency;
use pycluster_protocol::Flags;
use pycluster_resp::slot::SlotIndex;

use crate::clients::WritePause;
use crate::server::Server;
use crate::server::subsystems::Ownership;

impl Server {
    /// Returns whether a command with these flags and keys in `slot` must wait for a pause to end.
    #[inline(never)]
    pub fn is_paused_for(&self, flags: Flags, slot: Option<SlotIndex>) -> bool {
        let writes = flags.intersects(Flags::WRITE.union(Flags::MAY_REPLICATE));
        let client = self.waiting.pauses.client.filter(|pause| self.now.monotonic_us < pause.until_us);
        // The new primary confirms writes before the old primary learns that it was replaced, so a read here
        // could be stale.
        let is_fenced = writes
            || (self.config.replication.consistency == Consistency::Acknowledged
                && flags.intersects(Flags::USES_DATA));
        (writes
            && !self
                .waiting
                .pauses
                .writes
                .difference(WritePause::SLOT_MIGRATION | WritePause::MESSAGES | WritePause::DISK)
                .is_empty())
            || (is_fenced && self.waiting.pauses.writes.contains(WritePause::SWITCHOVER))
            || (is_fenced
                && self.waiting.pauses.are_slots_paused()
                && self.ownership.may_use_paused_slot(flags, slot))
            || self.waits_for_disk(flags)
            || client.is_some_and(|pause| writes || pause.all)
    }
}

impl Ownership {
    /// Returns whether a command may access a key in a paused slot.
    fn may_use_paused_slot(&self, flags: Flags, slot: Option<SlotIndex>) -> bool {
        match (&self.export, slot) {
            (None, _) => false,
            (Some(export), Some(slot)) => export.includes(slot),
            // A command on all keys, or a script that does not declare its keys.
            (Some(_), None) => flags.intersects(Flags::USES_DATA),
        }
    }
}
