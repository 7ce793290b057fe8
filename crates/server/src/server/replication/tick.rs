//! Periodic replication work.

use crate::server::{Core, Server};

const SECOND_US: u64 = 1_000_000;

impl Core {
    /// Runs replication's part of a timer tick.
    pub fn replication_tick(&mut self) {
        let Server { replication, clients, stream, monitoring, config, now, .. } = &mut self.server;
        let now_us = now.monotonic_us;
        replication.update_progress(clients, &stream.log, config.hz, now_us);
        monitoring.heartbeat.set_up_to_date_offset(replication.progress.required_offset());
        if replication.version.advance(stream.log.end()) {
            self.server.on_position_changed(&mut self.keyspace);
        }
        if now_us.saturating_sub(self.server.replication.last_second_tick_us) < SECOND_US {
            return;
        }
        self.server.replication.last_second_tick_us = now_us;
        self.server.check_upstream();
        self.server.check_replicas(&mut self.keyspace);
        // Force a re-check, so that a replica that died unnoticed is not counted forever.
        self.server.replication.acks_changed = true;
    }
}
