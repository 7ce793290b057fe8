//! Tests of `server::snapshots::full_sync` on a running node.

use pycluster_server::clients::ReplicaState;
use pycluster_store::rdb::opcode::CHECKSUM_BYTES;

use crate::testing::TestServer;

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
    assert!(sent[line..].starts_with(b"REDIS0") && sent.ends_with(&[0; CHECKSUM_BYTES]));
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
    assert!(sent.ends_with(&[&[0xff][..], &[0; CHECKSUM_BYTES], b"<closed>"].concat()));
}
