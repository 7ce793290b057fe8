//! Conformance tests of replication and slot migration between two nodes.

use std::time::{Duration, Instant};

use pycluster_server::Core;
use pycluster_server::observe::Digest;
use pycluster_server::replication::Handshake;

use super::{for_each_type, modifications, populate, with_node};
use crate::testing::TestServer;
use crate::tests::server::export::NodePair;

const ROUNDS: usize = 20;

/// Calls `step` until it returns true.
fn repeat_until(mut step: impl FnMut() -> bool) {
    let start = Instant::now();
    while !step() {
        assert!(start.elapsed() < Duration::from_secs(60), "the condition was not reached");
        std::thread::yield_now();
    }
}

/// Returns true once the node has executed `SET {moved}end 1`, which follows all other writes.
fn has_end_marker(host: &TestServer) -> bool {
    let keyspace = &host.core.keyspace;
    keyspace.database(0).find(&keyspace.hash_key(b"{moved}end")).is_some()
}

#[test]
fn replica_converges_after_a_full_sync_under_writes() {
    for_each_type(|_, sample| {
        let (mut primary, mut replica) = (TestServer::standalone(), TestServer::standalone());
        with_node(&mut primary, |node| populate(node, sample));
        let (mut client, mut downstream) = (primary.connect(), primary.connect());
        downstream.send("PSYNC ? -1");
        let mut received = Vec::new();
        repeat_until(|| {
            primary.step();
            received.extend(downstream.received_bytes());
            received.contains(&b'\r')
        });
        let line_end = received.iter().position(|byte| *byte == b'\r').unwrap();
        let line = String::from_utf8(received.drain(..line_end).collect()).unwrap();
        let ["+FULLRESYNC", id, offset] = line.split_whitespace().collect::<Vec<_>>()[..] else {
            panic!("{line}")
        };
        let handshake = Handshake {
            replication_id: id.to_owned(),
            offset: offset.parse().unwrap(),
            full: true,
            data_version: None,
            version_since: Some(0),
        };
        let mut upstream = replica.attach_primary(handshake, b"");
        (0..ROUNDS).for_each(|round| client.send_bytes(&modifications(sample, round)));
        client.send("SET {moved}end 1");
        repeat_until(|| {
            primary.step();
            received.extend(downstream.received_bytes());
            let sent = upstream.send_some(&received);
            received.drain(..sent);
            replica.step();
            downstream.send_bytes(&upstream.received_bytes());
            has_end_marker(&replica)
        });
        assert_eq!(Digest::of_keyspace(&replica.core.keyspace), Digest::of_keyspace(&primary.core.keyspace));
    });
}

#[test]
fn slot_migrates_under_writes() {
    for_each_type(|_, sample| {
        let mut pair = NodePair::new();
        with_node(&mut pair.source, |node| populate(node, sample));
        let mut client = pair.source.connect();
        pair.begin_export();
        for round in 0..ROUNDS {
            // Send a small part, so that the writes find a partly sent slot.
            let Core { keyspace, server, .. } = &mut pair.source.core;
            server.write_exported_keys(keyspace, 10_000);
            client.send_bytes(&modifications(sample, round));
            pair.source.step();
        }
        client.send("SET {moved}end 1");
        repeat_until(|| {
            pair.run_until(|_| true);
            has_end_marker(&pair.source)
        });
        pair.pause_slots();
        assert_eq!(pair.run_until(|state| state.is_caught_up || state.error.is_some()).error, None);
        let expected = Digest::of_keyspace(&pair.source.core.keyspace);
        pair.transfer_ownership();
        assert_eq!(pair.target.core.keyspace.total_len(), 7);
        assert_eq!(Digest::of_keyspace(&pair.target.core.keyspace), expected);
    });
}
