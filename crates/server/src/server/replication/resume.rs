//! Restores the replication state from the loaded files after a restart.

use pycluster_store::rdb::write::ReplicationInfo;

use crate::replication::{History, Log, new_replication_id};
use crate::server::Core;

/// The scans of consecutive chunks overlap by more than the length of any command's name.
const SCAN_OVERLAP_BYTES: usize = 64;

impl Core {
    /// Adopts the replication history of the loaded data, so that nodes with the same history can use a
    /// partial resync.
    ///
    /// `position` is the exact position of the data, and `tail` is the known end of the stream up to that
    /// position, in chunks that are freed one by one. A replica requests the rest from its primary. A primary switches to a new replication id,
    /// because other nodes may have more of the old history than the files had. Those nodes must not continue
    /// from there. If the data never had a replica, no backlog is kept.
    pub fn restore_replication_history(&mut self, position: ReplicationInfo, tail: Vec<Vec<u8>>) {
        let Self { keyspace, server, .. } = self;
        let Ok(offset) = u64::try_from(position.offset) else { return };
        let (log, mut scanned) = (&mut server.stream.log, Vec::new());
        *log = Log::starting_at(offset.saturating_sub(tail.iter().map(|chunk| chunk.len() as u64).sum()));
        for chunk in tail {
            log.append(&chunk);
            scanned.drain(..scanned.len().saturating_sub(SCAN_OVERLAP_BYTES));
            scanned.extend(chunk);
            log.extended_commands.scan_unparsed(&scanned, offset);
        }
        server.replication.is_from_files = true;
        server.mark_loaded_data_unconfirmed();
        let replication = &mut server.replication;
        replication.notified_offset = server.stream.log.end();
        replication.progress.reset();
        // Primaries before 0.9.0 did not record the database in which the stream continues.
        let is_db_unknown = position.is_resumable && position.db.is_none() && keyspace.database_count() > 1;
        replication.needs_full_sync |= replication.is_replica() && (!position.is_exact || is_db_unknown);
        replication.history = History::new(position.id);
        let increments_version = !server.ownership.is_member && !replication.is_replica();
        replication.version = position.version + u64::from(increments_version);
        replication.data_shard = position.shard;
        replication.streamless_since_changes =
            replication.streamless_since_changes.map(|_| keyspace.stats.dirty);
        // The stream can't be resumed if its selected database no longer exists.
        let is_db_missing = position.db.is_some_and(|db| db >= keyspace.database_count());
        if is_db_missing || (!position.is_resumable && !replication.is_replica()) {
            replication.history = History::new(new_replication_id(&mut server.rng));
            return;
        }
        replication.has_backlog = true;
        replication.no_replicas_since_us = server.now.monotonic_us;
        if replication.is_replica() {
            replication.upstream_db = position.db.unwrap_or(0);
        } else {
            replication.history.shift_replication_id(new_replication_id(&mut server.rng), offset);
        }
        server.update_stream_enabled(keyspace);
    }
}
