//! Periodic replication work.

use crate::server::{Core, Server};

const SECOND_US: u64 = 1_000_000;

impl Core {
    /// Runs replication's part of a timer tick.
    pub fn replication_tick(&mut self) {
        let Server { replication, clients, stream, life, config, now, .. } = &mut self.server;
        let now_us = now.monotonic_us;
        replication.note_progress(clients, &stream.log, config.hz, now_us);
        life.note_counted_end(replication.progress.needed());
        if replication.version.reach(stream.log.end()) {
            self.server.place_changed(&mut self.keyspace);
        }
        if now_us.saturating_sub(self.server.replication.second_us) < SECOND_US {
            return;
        }
        self.server.replication.second_us = now_us;
        self.server.upstream_second();
        self.server.replicas_second(&mut self.keyspace);
        // Force a re-check, so that a replica that died unnoticed is not counted forever.
        self.server.replication.acknowledged = true;
    }
}
