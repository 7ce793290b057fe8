//! Periodic replication work.

use crate::replication::ReplicationEvent;
use crate::server::{Core, Server};

const SECOND_US: u64 = 1_000_000;

impl Server {
    /// Publishes the offset that a replica needs for an immediate promotion after this process has crashed. If replies
    /// wait for the AOF, that includes every answered write, so call this before releasing those up to `logged_offset`.
    pub(crate) fn publish_up_to_date_offset(&self, logged_offset: u64) {
        let answered = if self.persistence.aof.defers_write_replies() { logged_offset } else { 0 };
        let offset = self.replication.progress.required_offset().max(answered.min(self.stream.log.end()));
        self.monitoring.heartbeat.set_up_to_date_offset(offset);
    }
}

impl Core {
    /// Runs replication's part of a timer tick.
    pub fn replication_tick(&mut self) {
        let Server { replication, clients, stream, config, now, .. } = &mut self.server;
        let now_us = now.monotonic_us;
        replication.update_progress(clients, &stream.log, config.hz, now_us);
        self.server.publish_up_to_date_offset(self.server.persistence.aof.durable_offset());
        if now_us.saturating_sub(self.server.replication.last_second_tick_us) < SECOND_US {
            return;
        }
        self.server.replication.last_second_tick_us = now_us;
        self.server.check_upstream();
        self.server.check_replicas(&mut self.keyspace);
        // Force a re-check, so that a replica that died unnoticed is not counted forever.
        self.server.replication.acks_changed = true;
        self.report_degraded_state();
    }

    /// Reports the conditions that make this node a poor candidate for promotion. Python does not poll them.
    fn report_degraded_state(&mut self) {
        let is_disk_slow = self.server.is_disk_slow();
        let Server { replication, persistence, .. } = &mut self.server;
        let is_degraded = is_disk_slow
            || !persistence.saves.last_succeeded
            || persistence.aof.failure().is_some()
            || self.keyspace.search.is_backfilling();
        if std::mem::replace(&mut replication.was_degraded, is_degraded) || is_degraded {
            replication.queue_event(ReplicationEvent::Degraded);
        }
    }
}
