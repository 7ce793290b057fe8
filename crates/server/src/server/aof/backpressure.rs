//! Postpones writes while the AOF's queue is full or its writer is stalled, and reports how slow the disk is.

use pycluster_protocol::Flags;
use pycluster_resp::Args;
use pycluster_store::keyspace::Keyspace;
use pycluster_system::clock::monotonic_us;

use crate::clients::{Session, WritePause};
use crate::server::Server;

/// From this delay on, the disk makes the node a poor candidate for promotion.
const SLOW_DISK_MS: u64 = 250;
/// The allowance for what a request logs in addition to its arguments, such as the effects of a script.
const SIDE_EFFECT_BYTES: u64 = 32 << 10;

impl Server {
    /// Pauses writes while the AOF's or a snapshot's queue is full, and resumes them afterwards. Call after each
    /// batch of requests.
    #[inline]
    pub fn apply_aof_backpressure(&mut self, keyspace: &mut Keyspace) {
        let is_full = self.check_snapshot_queue(keyspace) || self.persistence.aof.is_queue_full();
        let aof = &mut self.persistence.aof;
        aof.update_stall(is_full, !self.replication.is_replica(), self.now.monotonic_us);
        let is_full = is_full || aof.is_writer_stalled(self.now.monotonic_us);
        let pauses = &mut self.waiting.pauses;
        // A running script cannot wait, and its writes need lazy expiry, which a pause stops.
        if is_full == pauses.writes.contains(WritePause::DISK) || self.scripting.scripts.is_busy() {
            return;
        }
        if is_full {
            pauses.pause_writes(WritePause::DISK, keyspace);
        } else {
            pauses.resume_writes(WritePause::DISK, &mut self.clients, keyspace);
        }
    }

    /// Returns whether a request, if it writes, could exceed the disk space that the AOF has allocated.
    #[inline]
    pub fn may_wait_for_space(&self, session: &Session, args: Args<'_>, flags: Flags) -> bool {
        let (aof, end) = (&self.persistence.aof, self.stream.log.end() + SIDE_EFFECT_BYTES);
        let queued_bytes = || session.transaction.as_ref().map_or(0, |queued| queued.len_bytes() as u64);
        aof.is_enabled()
            && !flags.contains(Flags::READONLY)
            && aof.lacks_space(end + args.wire_bytes() + queued_bytes())
            // After a write error, the request is refused at once.
            && !(flags.contains(Flags::WRITE) && aof.failure().is_some())
    }

    /// Returns whether a client's command with these flags must wait until the queue has capacity.
    pub fn waits_for_disk(&self, flags: Flags) -> bool {
        self.may_append(flags)
            && self.waiting.pauses.writes.contains(WritePause::DISK)
            && !self.replication.is_replica()
    }

    /// Returns whether a command with these flags counts as a write to the AOF.
    ///
    /// Reads that replicate a side effect (PFCOUNT's cache, a CAS token) continue, because they add at most one
    /// record per key.
    pub fn may_append(&self, flags: Flags) -> bool {
        let appends_messages = self.stream.replicates_pubsub() && !self.identity.cluster;
        flags.contains(Flags::WRITE)
            || flags.contains(Flags::MAY_REPLICATE | Flags::NO_MANDATORY_KEYS)
            || (appends_messages && flags.contains(Flags::MAY_REPLICATE | Flags::PUBSUB))
    }

    /// Returns whether this replica must leave the primary's stream in the socket for now. The link is read
    /// again when the paused clients are woken.
    pub fn is_upstream_paused(&self) -> bool {
        // The snapshot of a full sync does not pass through the queue.
        let is_streaming = self.replication.upstream.as_ref().is_some_and(|upstream| upstream.sync.is_none());
        is_streaming && self.waiting.pauses.writes.contains(WritePause::DISK)
    }

    /// Wakes the postponed clients after a write error, so that they get MISCONF instead of waiting.
    pub(super) fn reject_postponed_writes_if_failed(&mut self, keyspace: &mut Keyspace) {
        if self.waiting.pauses.writes.contains(WritePause::DISK) && self.persistence.aof.failure().is_some() {
            self.waiting.pauses.wake_clients(&mut self.clients, keyspace);
        }
    }

    /// Returns how long client writes, or a replica's stream, have been waiting for the disk without
    /// interruption.
    pub(crate) fn write_stall_ms(&self) -> u64 {
        self.persistence.aof.write_stall_us(monotonic_us()) / 1_000
    }

    /// Returns the duration of the slowest recent or running write or fsync of the AOF or a snapshot.
    pub(crate) fn disk_latency_ms(&self) -> u64 {
        let (persistence, now_us) = (&self.persistence, monotonic_us());
        persistence.aof.latency_us(now_us).max(persistence.snapshots.disk.latency_us(now_us)) / 1_000
    }

    pub(crate) fn is_disk_slow(&self) -> bool {
        self.write_stall_ms().max(self.disk_latency_ms()) >= SLOW_DISK_MS
    }
}
