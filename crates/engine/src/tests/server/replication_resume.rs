//! Tests of `server::replication::resume` on a running node.

use pycluster_commands::testing::Node;
use pycluster_server::replication::History;
use pycluster_store::rdb::write::ReplicationInfo;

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
    node.core
        .restore_replication_history(ReplicationInfo { is_resumable: false, ..sample_position(None) }, b"");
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
