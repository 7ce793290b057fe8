//! Serializes an export's keys and passes the output to the link thread.

use pycluster_config::OutputLimit;
use pycluster_store::keyspace::{HashedKey, Keyspace};
use pycluster_system::clock::monotonic_us;

use super::{Export, ExportWalk, WalkProgress};
use crate::replication::{Chunk, Tap, write_command};

/// The initial capacity of an output piece.
const PIECE_BYTES: usize = 64 << 10;
/// The minimum amount of output worth passing to the link thread during the walk.
const BATCH_BYTES: u64 = 256 << 10;
/// Backpressure threshold: the walk pauses while this many bytes are queued for the socket. The queue
/// does not count towards `maxmemory`, so a small node queues only 1/64 of its limit, but at least one batch.
const UNSENT_BYTES_MAX: u64 = 8 << 20;
const UNSENT_SHARE_SHIFT: u32 = 6;
/// The two intervals between progress marks. The first applies while keys are being sent, and the second when
/// only changes remain. The second interval is shorter because writes are paused only when the lag is small.
const MARK_INTERVAL_US: u64 = 5_000;
const MARK_INTERVAL_AT_END_US: u64 = 1_000;

impl Export {
    /// Serializes roughly `bytes_max` bytes of the remaining keys.
    pub fn write(&mut self, keyspace: &Keyspace, tap: &mut Tap, bytes_max: usize) -> WalkProgress {
        let Some(walk) = &mut self.walk else {
            return WalkProgress { is_complete: true, ..WalkProgress::default() };
        };
        if tap.current.capacity() == 0 {
            tap.current.reserve(PIECE_BYTES);
        }
        let (is_awaited, start_bytes) = (walk.has_awaited_value(), tap.total_bytes());
        let progress = walk.step(keyspace, tap, bytes_max);
        if is_awaited {
            self.overrun_bytes += tap.total_bytes() - start_bytes;
        }
        self.keys_sent = walk.keys_sent.min(self.keys_total);
        if progress.is_complete {
            (self.walk, self.keys_sent) = (None, self.keys_total);
        }
        progress
    }

    /// Returns true if a slot is partially sent, so write commands must call [`Self::send_key_early`] for
    /// their keys.
    pub(crate) fn is_mid_slot(&self) -> bool {
        self.walk.as_ref().is_some_and(ExportWalk::is_mid_slot)
    }

    /// Ensures that a key is sent to the target before a command uses it. See [`ExportWalk::send_key_early`].
    pub(crate) fn send_key_early(
        &mut self,
        keyspace: &Keyspace,
        tap: &mut Tap,
        db: usize,
        key: &HashedKey<'_>,
        is_removed: bool,
        cannot_wait: bool,
    ) -> bool {
        let walk = self.walk.as_mut();
        walk.is_none_or(|walk| walk.send_key_early(keyspace, tap, db, key, is_removed, cannot_wait))
    }

    /// Returns true if the send queue is short enough for the walk to continue, or if a write waits for a large
    /// value and memory is available. Otherwise the data thread is woken when the queue has drained.
    pub fn has_capacity(&mut self, tap: &mut Tap, maxmemory: u64) -> bool {
        let Some(link) = &mut self.link else { return true };
        let unsent_bytes_max = match maxmemory {
            0 => UNSENT_BYTES_MAX,
            limit_bytes => (limit_bytes >> UNSENT_SHARE_SHIFT).clamp(BATCH_BYTES, UNSENT_BYTES_MAX),
        };
        if tap.pending_bytes() >= BATCH_BYTES {
            tap.take().into_iter().for_each(|piece| link.send(piece));
        }
        if link.unsent_bytes() < unsent_bytes_max {
            return true;
        }
        if self.walk.as_ref().is_some_and(ExportWalk::has_awaited_value)
            && self.overrun_limit.allows(link.unsent_bytes(), monotonic_us())
        {
            return true;
        }
        link.request_drain_wakeup();
        // Check again: the queue may have drained just before the wakeup was requested.
        link.unsent_bytes() < unsent_bytes_max
    }

    /// Passes all output to the link thread and updates the target's progress. `is_paused` is true while
    /// writes to the slots are paused. `limit` bounds the send queue, as it does for a replica.
    ///
    /// # Errors
    /// Returns the reason why the export cannot continue.
    pub(crate) fn flush_to_link(
        &mut self,
        tap: &mut Tap,
        limit: OutputLimit,
        is_paused: bool,
        now_us: u64,
    ) -> Result<(), String> {
        if tap.is_flushed {
            return Err("all keys were flushed during the migration, so it must be restarted".to_owned());
        }
        let Some(link) = &mut self.link else { return Ok(()) };
        if let Some(error) = link.error() {
            return Err(error);
        }
        tap.take().into_iter().for_each(|piece| link.send(piece));
        self.acked_mark = link.acked_mark();
        let is_acked = self.acked_mark == self.marks_sent;
        if is_acked {
            self.executed_bytes = self.mark_offset;
        }
        let may_send_mark = link.take_mark_resend_flag() || is_acked;
        let interval_us = if self.walk.is_some() { MARK_INTERVAL_US } else { MARK_INTERVAL_AT_END_US };
        let is_due = is_paused || now_us.saturating_sub(self.mark_sent_us) >= interval_us;
        let is_acked_since_pause = !is_paused || self.acked_mark > self.marks_before_pause;
        if may_send_mark && is_due && (tap.total_bytes() > self.executed_bytes || !is_acked_since_pause) {
            self.marks_sent += 1;
            (self.mark_offset, self.mark_sent_us) = (tap.total_bytes(), now_us);
            let (mut mark, number) = (Vec::new(), self.marks_sent.to_string());
            let args: [&[u8]; 4] = [b"CLUSTER", b"IMPORTLINK", b"MARK", number.as_bytes()];
            write_command(&mut mark, args.into_iter());
            link.send(Chunk::Bytes(mark));
        }
        // Apply the output buffer limit for replicas. If it counted a value that a write has waited for, a value
        // above the limit could never migrate.
        self.overrun_bytes = self.overrun_bytes.min(link.unsent_bytes());
        let queued_bytes = link.unsent_bytes_except_largest().saturating_sub(self.overrun_bytes);
        let is_over_soft = limit.soft_bytes > 0 && queued_bytes > limit.soft_bytes;
        let since_us = is_over_soft.then(|| self.over_soft_limit_since_us.unwrap_or(now_us));
        self.over_soft_limit_since_us = since_us;
        let soft_limit_expired =
            since_us.is_some_and(|since_us| now_us - since_us > limit.soft_seconds.saturating_mul(1_000_000));
        if soft_limit_expired || (limit.hard_bytes > 0 && queued_bytes > limit.hard_bytes) {
            return Err(format!(
                "the target reads too slowly: {queued_bytes} bytes are queued for it, which exceeds \
                     the client-output-buffer-limit for replicas"
            ));
        }
        Ok(())
    }
}
