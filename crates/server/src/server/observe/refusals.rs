//! Records the latest refused write and connection, from which `status` derives what clients experience.

use pycluster_protocol::CommandError;
use pycluster_store::keyspace::Keyspace;

use super::MemoryUsage;
use crate::clients::{Session, SessionFlags};
use crate::observe::OomError;
use crate::server::Server;

/// The sessions of replication, slot migration and imports, which report their own failures.
const TRANSFERS: SessionFlags = SessionFlags::PRIMARY
    .union(SessionFlags::SLOT_IMPORT)
    .union(SessionFlags::INTERNAL)
    .union(SessionFlags::IMPORT_SOURCE);

impl Server {
    /// Records `error` if it refuses an application's command for lack of memory.
    #[cold]
    pub fn record_oom_error(&mut self, keyspace: &Keyspace, session: &Session, error: &CommandError) {
        if error.code() == CommandError::OUT_OF_MEMORY.code() && !session.flags.intersects(TRANSFERS) {
            self.monitoring.stats.last_oom_error = Some(OomError {
                at_us: self.now.monotonic_us,
                maxmemory: self.config.maxmemory,
                keys_count: keyspace.total_len(),
                dataset_bytes: None,
            });
        }
    }

    /// Measures the data once after an OOM error. That cannot be done at the refusal, because it is slow and would
    /// include the refused request. If keys have been deleted in the meantime, the size is recorded as 0: unknown.
    pub(crate) fn measure_after_oom_error(&mut self, keyspace: &Keyspace) {
        let Some(error) = self.monitoring.stats.last_oom_error.filter(|error| error.dataset_bytes.is_none())
        else {
            return;
        };
        let has_shrunk = keyspace.total_len() < error.keys_count;
        let dataset_bytes = Some(if has_shrunk { 0 } else { MemoryUsage::read(keyspace, self).dataset() });
        self.monitoring.stats.last_oom_error = Some(OomError { dataset_bytes, ..error });
    }

    /// Counts a connection that was refused at the limit of clients.
    #[cold]
    pub fn count_rejected_connection(&mut self) {
        self.monitoring.stats.connections_rejected += 1;
        self.monitoring.stats.last_rejection_us = Some(self.now.monotonic_us);
    }
}
