//! Tests of `server::snapshots::full_sync` on a running node.

use pycluster_server::clients::ReplicaState;
use pycluster_store::rdb::crc64::Crc64;
use pycluster_store::rdb::opcode::CHECKSUM_BYTES;

use crate::testing::TestServer;

/// Returns the stored and the computed checksum of a snapshot that follows a header line.
fn checksums(sent: &[u8]) -> (u64, u64) {
    let start =
        sent.windows(6).position(|bytes| bytes == b"REDIS0").expect("a snapshot should have been sent");
    let (body, stored) = sent[start..].split_last_chunk::<CHECKSUM_BYTES>().unwrap();
    (u64::from_le_bytes(*stored), Crc64::of(body))
}

/// Returns the checksums of the snapshot for a client that sends `handshake`, with small and shared strings.
fn checksums_after(handshake: &str, settings: impl FnOnce(&mut TestServer)) -> (u64, u64) {
    let mut host = TestServer::standalone();
    settings(&mut host);
    let (mut client, mut tool) = (host.connect(), host.connect());
    host.run(&mut client, "SET small value\nSETRANGE first 3000000 x\nSETRANGE second 3000000 y");
    host.run(&mut tool, handshake);
    tool.send("SYNC");
    let mut sent = Vec::new();
    let is_complete = |sent: &[u8]| {
        let line = sent.iter().position(|byte| *byte == b'\r');
        line.is_some_and(|at| sent[1..at] == *(sent.len() - at - 2).to_string().as_bytes())
    };
    while !is_complete(sent.strip_suffix(b"<closed>").unwrap_or(&sent)) {
        host.run_until_idle();
        sent.extend(tool.received_bytes());
        // Keepalives precede a snapshot that takes longer than a second.
        sent.drain(..sent.len() - sent.trim_ascii_start().len());
    }
    checksums(sent.strip_suffix(b"<closed>").unwrap_or(&sent))
}

#[test]
fn snapshot_that_may_be_kept_as_a_file_has_a_checksum() {
    for handshake in
        ["REPLCONF rdb-only 1", "REPLCONF capa psync2", "REPLCONF capa pycluster-catalog-2 rdb-only 1"]
    {
        let (stored, computed) = checksums_after(handshake, |_| {});
        assert_eq!(stored, computed, "{handshake}");
    }
}

#[test]
fn snapshot_has_no_checksum_for_a_pycluster_replica_or_without_rdbchecksum() {
    assert_eq!(checksums_after("REPLCONF capa pycluster-catalog-2", |_| {}).0, 0);
    assert_eq!(
        checksums_after("REPLCONF rdb-only 1", |host| host.core.server.config.rdb_checksum = false).0,
        0
    );
}

#[test]
fn client_without_eof_capability_gets_a_length_prefixed_snapshot() {
    let mut host = TestServer::standalone();
    let [mut client, mut tool, mut replica] = [(); 3].map(|()| host.connect());
    host.run(&mut client, "CONFIG SET repl-diskless-sync-delay 60\nSET key value");
    // A replica waits for others to join the sync, but a tool does not.
    assert_eq!(host.run(&mut replica, "REPLCONF capa eof"), "+OK\r\n");
    assert_eq!(host.run(&mut replica, "PSYNC ? -1"), "");
    let mut sent = Vec::new();
    tool.send("SYNC");
    while sent.is_empty() {
        host.run_until_idle();
        sent = tool.received_bytes();
    }
    let line =
        sent.iter().position(|byte| *byte == b'\n').expect("the snapshot header should end with a newline")
            + 1;
    let length: usize = std::str::from_utf8(&sent[1..line - 2]).unwrap().parse().unwrap();
    assert_eq!((sent[0], sent.len()), (b'$', line + length));
    assert!(sent[line..].starts_with(b"REDIS0"));
    let (stored, computed) = checksums(&sent);
    assert_eq!(stored, computed);
    assert_eq!(replica.received(), "");
    host.run(&mut client, "SET key other");
    let received = tool.received();
    assert!(received.ends_with("*3\r\n$3\r\nSET\r\n$3\r\nkey\r\n$5\r\nother\r\n"), "{received}");
    let states: Vec<_> = host
        .core
        .server
        .replication
        .replicas(&host.core.server.clients)
        .map(|(_, link)| link.state)
        .collect();
    assert_eq!(states, [ReplicaState::Waiting, ReplicaState::Online]);
}

#[test]
fn empty_rdb_filter_gets_a_keyless_snapshot_then_the_stream() {
    let mut host = TestServer::standalone();
    let (mut client, mut tool) = (host.connect(), host.connect());
    // This is the handshake of `redis-cli --replica`.
    host.run(&mut client, "SET somekey value");
    assert_eq!(host.run(&mut tool, "REPLCONF capa eof\nREPLCONF rdb-filter-only \"\""), "+OK\r\n+OK\r\n");
    tool.send("SYNC");
    let snapshot = host.wait_for_output(&mut tool);
    assert!(snapshot.starts_with("$EOF:") && !snapshot.contains("somekey"), "{snapshot}");
    tool.send("REPLCONF ACK 0");
    host.run(&mut client, "SET other value");
    let streamed = host.wait_for_output(&mut tool);
    assert!(streamed.contains("*3\r\n$3\r\nSET\r\n$5\r\nother\r\n$5\r\nvalue\r\n"), "{streamed}");
}

#[test]
fn functions_filter_gets_a_snapshot_without_keys() {
    let mut host = TestServer::standalone();
    let mut tool = host.connect();
    host.run(&mut tool, "SET somekey value\nREPLCONF rdb-only 1 rdb-filter-only functions");
    tool.send("SYNC");
    let mut sent = Vec::new();
    while !sent.ends_with(b"<closed>") {
        host.run_until_idle();
        sent.extend(tool.received_bytes());
    }
    let contains = |needle: &[u8]| sent.windows(needle.len()).any(|bytes| bytes == needle);
    assert!(contains(b"REDIS0") && !contains(b"somekey"));
    let (stored, computed) = checksums(&sent[..sent.len() - b"<closed>".len()]);
    assert_eq!(stored, computed);
}

#[test]
fn writes_to_large_values_do_not_wait_for_a_replica_that_does_not_read() {
    // Each case has a command that adds the member N, and a write.
    let cases = [
        ("RPUSH list N", "RPUSH list after"),
        ("SADD set mN", "SADD set after"),
        ("HSET hash N v", "HSET hash after v"),
        ("ZADD zset N mN", "ZADD zset 0 after"),
        ("XADD stream * f aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaN", "XADD stream * after v"),
        ("JSON.ARRAPPEND json $ '\"aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa\"'", "JSON.ARRAPPEND json $ '\"after\"'"),
    ];
    let mut host = TestServer::standalone();
    let (mut client, mut replica) = (host.connect(), host.connect());
    host.run(&mut client, "JSON.SET json $ []\nSETRANGE ballast 8000000 x");
    for (add, _) in cases {
        let (name, rest) = add.split_once(' ').unwrap();
        let lines: Vec<_> =
            (0..2_500).map(|n| format!("{name} {}", rest.replace('N', &n.to_string()))).collect();
        host.run_all(&mut client, &lines.join("\n"));
    }
    // The old value of `ballast` fills the replica's queue before the walk has written a key.
    host.run(&mut client, "CONFIG SET rdb-key-save-delay 1000000000 repl-diskless-sync-delay 0");
    host.run(&mut replica, "REPLCONF capa eof rdb-only 1");
    replica.send("SYNC");
    while !host.core.keyspace.has_snapshot() {
        host.wait();
    }
    host.run(&mut client, "DEL ballast");
    host.run(&mut client, "CONFIG SET rdb-key-save-delay 0");
    for (_, write) in cases {
        let key = host.core.keyspace.hash_key(write.split(' ').nth(1).unwrap().as_bytes());
        assert!(host.core.keyspace.database(0).find(&key).unwrap().is_large(), "{write}");
        assert!(host.core.keyspace.has_snapshot());
        client.send(write);
        let reply = host.wait_for_output(&mut client);
        assert!(!reply.is_empty() && !reply.starts_with('-'), "{write}: {reply}");
    }
    let mut sent = Vec::new();
    while !sent.ends_with(b"<closed>") {
        host.run_until_idle();
        sent.extend(replica.received_bytes());
    }
    let sent = String::from_utf8_lossy(&sent);
    assert!(sent.contains("m2499") && !sent.contains("after"));
}

#[test]
fn backup_gets_its_own_snapshot_without_the_records_of_tokens() {
    let mut host = TestServer::standalone();
    host.core.set_now(pycluster_system::clock::Now::read());
    let [mut client, mut backup, mut replica] = [(); 3].map(|()| host.connect());
    let session = format!("{:012x}7000{:016x}", host.core.server.now.unix_ms(), 1);
    host.run(&mut client, &format!("SET kept value\nONCE {session} 1 1 INCR n"));
    host.run(&mut backup, "REPLCONF rdb-only 1");
    backup.send("SYNC");
    replica.send("SYNC");
    for (tool, has_records) in [(&mut backup, false), (&mut replica, true)] {
        let mut sent = String::new();
        while !sent.contains("kept") {
            host.run_until_idle();
            sent += &String::from_utf8_lossy(&tool.received_bytes());
        }
        assert_eq!(sent.contains("pycluster-once"), has_records);
    }
}
