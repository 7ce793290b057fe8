//! Tests of `server::replication::resume` on a running node.

use pycluster_commands::testing::Node;
use pycluster_server::replication::{Handshake, History};
use pycluster_store::rdb::write::ReplicationInfo;

use crate::testing::TestServer;

fn sample_position(db: Option<usize>) -> ReplicationInfo {
    ReplicationInfo { db, version: 7, ..ReplicationInfo::from_id_and_offset("a".repeat(40), 1_000) }
}

#[test]
fn restarted_primary_allows_partial_resync_only_up_to_its_loaded_offset() {
    let mut node = Node::standalone();
    node.core.restore_replication_history(sample_position(None), vec![b"0123".to_vec(), b"456789".to_vec()]);
    let replication = &node.core.server.replication;
    let (old, id) = ("a".repeat(40), replication.history.id.clone());
    assert_ne!(id, old);
    for (client, next, can_continue) in [(2, 991, true), (3, 1_001, true), (4, 1_002, false), (5, 990, false)]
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
    node.core.restore_replication_history(sample_position(Some(3)), Vec::new());
    let server = &node.core.server;
    assert_eq!(server.replication.history, History::new("a".repeat(40)));
    assert_eq!((server.stream.log.end(), server.replication.upstream_db), (1_000, 3));
    assert_eq!(server.replication_info(&node.core.keyspace), sample_position(Some(3)));
}

#[test]
fn replica_needs_a_full_sync_if_its_file_lacks_the_streams_database() {
    for db in [None, Some(0)] {
        let mut node = Node::standalone();
        node.core.set_primary("", 0);
        node.core.restore_replication_history(sample_position(db), Vec::new());
        assert_eq!(node.core.server.replication.needs_full_sync, db.is_none());
    }
}

#[test]
fn replica_adopts_the_primarys_history_exactly_at_the_promotion_offset() {
    let (inherited, own) = ("MULTI\r\nINCR n\r\nEXEC\r\nSELECT 3\r\n", "INCR n\r\n");
    let stream = [inherited, own].concat();
    let since = 1_000 + inherited.len() as u64;
    for split in 0..stream.len() {
        let mut host = TestServer::standalone();
        host.core.set_primary("", 0);
        host.core.restore_replication_history(sample_position(Some(0)), Vec::new());
        let (replication_id, data_version, version_since) = ("b".repeat(40), Some(8), Some(since));
        let handshake = Handshake { replication_id, offset: 0, full: false, data_version, version_since };
        let mut primary = host.attach_primary(handshake, &stream.as_bytes()[..split]);
        host.core.set_data_version(9, "");
        let position = host.core.server.replication_info(&host.core.keyspace);
        let (id, version) = if split < inherited.len() { ("a", 7) } else { ("b", 9) };
        assert_eq!((position.id, position.version), (id.repeat(40), version), "{split}");
        primary.send_bytes(&stream.as_bytes()[split..]);
        host.run_until_idle();
        let position = host.core.server.replication_info(&host.core.keyspace);
        assert_eq!((position.id, position.version, position.db), ("b".repeat(40), 9, Some(3)), "{split}");
        assert_eq!(host.core.server.replication.history.start_offset(), since, "{split}");
    }
}

#[test]
fn promotion_closes_a_handshake_that_has_received_the_previous_version() {
    let mut host = TestServer::standalone();
    host.core.set_primary("", 0);
    let (mut replica, mut other) = (host.connect(), host.connect());
    host.run(&mut replica, "REPLCONF pycluster-run abc");
    host.core.become_primary();
    assert_eq!(host.run(&mut other, "PING"), "+PONG\r\n");
    assert_eq!(host.core.server.clients.len(), 1);
}

#[test]
fn offset_advances_without_a_backlog_when_there_are_no_replicas() {
    let mut node = Node::standalone();
    node.run("SET a 1");
    let before = node.core.server.replication_info(&node.core.keyspace);
    assert_eq!((before.offset, before.is_resumable), (1, false));
    node.core.restore_replication_history(
        ReplicationInfo { is_resumable: false, ..sample_position(None) },
        Vec::new(),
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
