//! Shared support for commands that block on keys.

#[cfg(any(test, feature = "testing"))]
pub(crate) mod test_commands;
#[cfg(test)]
mod tests;

use std::ops::Range;

use pycluster_protocol::Timeout;
use pycluster_server::changes::Wait;
use pycluster_server::clients::{SessionFlags, WaitReason, WakeCondition};

use crate::call::{Call, CommandResult};

impl Call<'_> {
    /// Returns whether the client may block. Commands inside a transaction never block.
    pub(crate) fn may_block(&self) -> bool {
        !self.session.flags.contains(SessionFlags::IN_EXEC)
    }

    /// Blocks the client on the keys in the argument range `keys`. The command runs again when one of them
    /// reaches the `waited_for` state.
    ///
    /// Replies with a null array if the timeout has elapsed or the client may not block. `memo` is saved for
    /// the next attempt; see [`Call::memo`].
    pub(crate) fn block_on_keys(
        &mut self,
        keys: Range<usize>,
        waited_for: WakeCondition,
        timeout: Timeout,
        memo: impl Into<Box<[u64]>>,
    ) -> CommandResult {
        let now_us = self.now.monotonic_us;
        let deadline_us =
            self.session.blocked.as_ref().map_or(timeout.deadline_us, |blocked| blocked.deadline_us);
        if !self.may_block() || deadline_us.is_some_and(|deadline_us| deadline_us <= now_us) {
            self.reply.null_array();
            return Ok(());
        }
        if self.session.blocked.is_some() {
            self.session.waiting = WaitReason::Keys;
            return Ok(());
        }
        let wait = Wait {
            db: self.keys.db,
            keys: keys.map(|index| self.key(index)).collect(),
            waited_for,
            deadline_us,
            memo: memo.into(),
        };
        self.server.waiting.blocking.block(&mut self.server.changes, self.session, wait);
        self.keys.keyspace.effects.track_removals = true;
        Ok(())
    }

    /// Returns the state that the command passed to [`Call::block_on_keys`] on its first attempt, or `None`
    /// during the first attempt.
    pub(crate) fn saved_blocking_state(&self) -> Option<&[u64]> {
        Some(&self.session.blocked.as_ref()?.memo)
    }
}
