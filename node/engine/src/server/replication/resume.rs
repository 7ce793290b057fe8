//! Restores the replication state from the loaded files after a restart.

use crate::rdb::write::ReplicationInfo;
use crate::replication::{DataVersion, History, Log, new_replication_id};
use crate::server::Core;

/// The tail is appended in chunks of this size, because the log only frees whole blocks.
const CHUNK_BYTES: usize = 64 << 10;

impl Core {
    /// Adopts the replication history of the loaded data, so that nodes with the same history can use a
    /// partial resync.
    ///
    /// `position` is the exact position of the data, and `tail` is the known end of the stream up to that
    /// position. A replica requests the rest from its primary. A primary switches to a new replication id,
    /// because other nodes may have more of the old history than the files had. Those nodes must not continue
    /// from there. If the data never had a replica, no backlog is kept.
    pub fn restore_replication_history(&mut self, position: ReplicationInfo, tail: &[u8]) {
        let Self { keyspace, server, .. } = self;
        let Ok(offset) = u64::try_from(position.offset) else { return };
        server.stream.log = Log::starting_at(offset.saturating_sub(tail.len() as u64));
        tail.chunks(CHUNK_BYTES).for_each(|chunk| server.stream.log.append(chunk));
        server.stream.log.extended_commands.scan_unparsed(tail, offset);
        server.replication.is_from_files = true;
        server.mark_loaded_data_unconfirmed();
        let replication = &mut server.replication;
        replication.notified_offset = server.stream.log.end();
        replication.progress.reset();
        replication.history = History::new(position.id);
        let increments_version = !server.ownership.is_member && !replication.is_replica();
        replication.version = DataVersion::new(position.version + u64::from(increments_version));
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::Node;

    fn sample_position(db: Option<usize>) -> ReplicationInfo {
        ReplicationInfo { db, version: 7, ..ReplicationInfo::from_id_and_offset("a".repeat(40), 1_000) }
    }

    #[test]
    fn restarted_primary_allows_partial_resync_only_up_to_its_loaded_offset() {
        let mut node = Node::standalone();
        node.core.restore_replication_history(sample_position(None), b"0123456789");
        let replication = &node.core.server.replication;
        let (old, id) = ("a".repeat(40), replication.history.id.clone());
        assert_ne!(id, old);
        for (client, next, can_continue) in
            [(2, 991, true), (3, 1_001, true), (4, 1_002, false), (5, 990, false)]
        {
            node.run_as(client, "REPLCONF capa eof capa psync2");
            let reply = node.run_as(client, &format!("PSYNC {old} {next}"));
            let expected = if can_continue { format!("+CONTINUE {id}\r\n") } else { String::new() };
            assert_eq!(reply, expected, "{next}");
        }
    }

    #[test]
    fn restarted_replica_resumes_from_its_loaded_position() {
        let mut node = Node::standalone();
        node.core.set_primary("", 0);
        node.core.restore_replication_history(sample_position(Some(3)), b"");
        let server = &node.core.server;
        assert_eq!(server.replication.history, History::new("a".repeat(40)));
        assert_eq!((server.stream.log.end(), server.replication.upstream_db), (1_000, 3));
        assert_eq!(server.replication_info(&node.core.keyspace), sample_position(Some(3)));
    }

    #[test]
    fn offset_advances_without_a_backlog_when_there_are_no_replicas() {
        let mut node = Node::standalone();
        node.run("SET a 1");
        let before = node.core.server.replication_info(&node.core.keyspace);
        assert_eq!((before.offset, before.is_resumable), (1, false));
        node.core.restore_replication_history(
            ReplicationInfo { is_resumable: false, ..sample_position(None) },
            b"",
        );
        assert!(!node.core.server.replication.has_backlog && !node.core.server.stream.is_enabled());
        node.run("MSET a 2 b 3");
        let position = node.core.server.replication_info(&node.core.keyspace);
        assert_eq!((position.version, position.offset > 1_000), (8, true));
        // The stream for a new replica starts at that offset.
        node.run("SYNC");
        assert_eq!(node.core.server.stream.log.end(), position.offset as u64);
        let followed = node.core.server.replication_info(&node.core.keyspace);
        assert!(followed.is_resumable && followed.offset == position.offset && followed.id != position.id);
    }
}
