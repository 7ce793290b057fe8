//! Delayed database flushes (memcached's `flush_all <delay>`).

use pycluster_store::keyspace::encode_flush_record;

use super::Core;
use crate::changes::Change;

impl Core {
    /// Runs the delayed flushes that are due. Must be called before clients are served, so that their later
    /// writes survive even if the flush fell due while the shard had no primary.
    #[inline]
    pub fn run_due_flushes(&mut self) {
        while let Some(db) = self.keyspace.scheduled_flushes.next_due_database(self.server.now.unix_ms()) {
            let server = &self.server;
            let owns_data = !server.ownership.is_member || server.listeners.serves_plain_port;
            if !owns_data || !self.may_expire() || server.ownership.lease.is_expired() {
                return;
            }
            self.run_delayed_flush(db);
        }
    }

    #[cold]
    fn run_delayed_flush(&mut self, db: usize) {
        let Self { keyspace, server, .. } = self;
        server.dispatch_changes(keyspace);
        keyspace.scheduled_flushes.schedule(db, None);
        keyspace.stats.dirty += keyspace.database(db).len() + 1;
        keyspace.clear_lazily(db);
        if server.changes.has_consumers() {
            server.changes.record_database_event(Change::Flushed { db });
        }
        if server.stream.is_enabled() {
            server.stream.begin_command();
            server.stream.add(db, [&b"FLUSHDB"[..]].into_iter());
            server.stream.add(db, [b"ECHO".as_slice(), &encode_flush_record(db, None)].into_iter());
            server.stream.end_command();
            server.record_change(|| None);
        }
        server.dispatch_changes(keyspace);
    }
}
