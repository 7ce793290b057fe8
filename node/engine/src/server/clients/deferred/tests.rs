use super::*;
use crate::clients::DeferredReplies;
use crate::testing::TestServer;

const ONE_REPLICA_CONDITION: ReleaseCondition =
    ReleaseCondition::Durable(Durability { replicas: 1, on_disk: false });

fn deferred_reply(start: u64, end: u64, offset: u64, deadline_us: Option<u64>) -> DeferredReply {
    DeferredReply {
        start,
        end,
        offset,
        condition: ONE_REPLICA_CONDITION,
        deadline_us,
        is_write: true,
        is_one_reply: true,
        request: Default::default(),
    }
}

#[test]
fn output_before_the_first_deferred_reply_is_sendable() {
    let mut deferred = DeferredReplies::default();
    assert_eq!(deferred.sendable_bytes(1_000, 7), 7);
    deferred.push(deferred_reply(1_010, 1_015, 50, Some(1)));
    deferred.push(deferred_reply(1_030, 1_035, 60, Some(2)));
    assert_eq!((deferred.sendable_bytes(1_000, 100), deferred.sendable_bytes(1_010, 90)), (10, 0));
    let acknowledged = |offset| ReachedOffsets::new(vec![offset], 0, 0);
    assert!(!deferred.release(&acknowledged(49)));
    assert!(deferred.release(&acknowledged(50)));
    assert_eq!(deferred.sendable_bytes(1_010, 90), 20);
    assert!(deferred.release(&acknowledged(60)) && deferred.is_empty());
    assert_eq!(deferred.sendable_bytes(1_010, 90), 90);
}

#[test]
fn adjacent_deferred_replies_without_a_deadline_are_merged() {
    let mut deferred = DeferredReplies::default();
    deferred.push(deferred_reply(0, 5, 50, None));
    deferred.push(deferred_reply(5, 10, 60, None));
    deferred.push(deferred_reply(12, 20, 70, None));
    assert_eq!(deferred.marks.len(), 2);
    assert_eq!(deferred.pop_expired(u64::MAX - 1).map(|mark| mark.start), None);
}

#[test]
fn write_transaction_reply_is_deferred_in_full() {
    let mut deferred = DeferredReplies::default();
    let subscription = DeferredReply::with_deadline(20, 1, ReleaseCondition::Announced, 9);
    deferred.push(subscription);
    deferred.push(subscription);
    deferred.push(deferred_reply(10, 30, 50, Some(9)));
    assert_eq!((deferred.marks.len(), deferred.sendable_bytes(0, 100)), (2, 10));
    assert!(!deferred.release(&ReachedOffsets::new(vec![50], 0, 0)));
    assert!(deferred.release(&ReachedOffsets::new(vec![], 0, 1)));
    assert_eq!(deferred.sendable_bytes(0, 100), 10);
    assert!(deferred.release(&ReachedOffsets::new(vec![50], 0, 1)) && deferred.is_empty());
}

#[test]
fn unconfirmed_write_times_out_with_noack_and_keeps_reply_order() {
    let mut host = TestServer::standalone();
    let mut wire = host.connect();
    host.core.server.config.replication.ack_timeout_ms = 5;
    assert_eq!(host.run(&mut wire, "CLIENT CONSISTENCY ACKNOWLEDGED 2\nPING"), "+OK\r\n+PONG\r\n");
    assert_eq!(host.run(&mut wire, "GET k\nSET k v\nGET k\nINCR n\nPING"), "$-1\r\n");
    let error = "-NOACK the write is confirmed by 0 of 2 replicas within 5 ms; it may still happen\r\n";
    let expected = format!("{error}$1\r\nv\r\n{error}+PONG\r\n");
    // The two errors may have different deadlines.
    let mut received = host.wait_for_output(&mut wire);
    if received.len() < expected.len() {
        received += &host.wait_for_output(&mut wire);
    }
    assert_eq!(received, expected);
    assert_eq!(host.run(&mut wire, "CLIENT CONSISTENCY EVENTUAL\nSET k w"), "+OK\r\n+OK\r\n");
}

#[test]
fn mass_timeouts_are_handled_in_bounded_steps() {
    let mut host = TestServer::standalone();
    let (mut wire, mut other) = (host.connect(), host.connect());
    host.run(&mut other, "SETRANGE large 40000 x");
    host.core.server.config.replication.ack_timeout_ms = 60_000;
    host.run(&mut wire, "CLIENT CONSISTENCY ACKNOWLEDGED 1");
    host.run_all(&mut wire, &"SET k v\nINCR n\nECHO between\n".repeat(1_000));
    host.run(&mut wire, "GET large\nSET k v\nECHO end");
    let server = &mut host.core.server;
    server.now.monotonic_us += 60_001_000;
    server.release_deferred_replies();
    let remaining = server.clients.others().next().map(|client| client.session.deferred.marks.len());
    assert_eq!(remaining, Some(2_001 - TIMEOUTS_PER_STEP_MAX));
    server.release_deferred_replies();
    server.release_deferred_replies();
    let mut received = host.wait_for_output(&mut wire);
    while !received.ends_with("\r\n$3\r\nend\r\n") {
        let more = host.wait_for_output(&mut wire);
        assert_ne!(more, "", "after {} bytes", received.len());
        received += &more;
    }
    let (error, large) = ("-NOACK ", format!("\r\n$40001\r\n{}x\r\n-NOACK ", "\0".repeat(40_000)));
    assert_eq!(
        (received.matches(error).count(), received.matches("\r\nbetween\r\n").count()),
        (2_001, 1_000)
    );
    assert!(received.contains(&large));
    assert_eq!(host.run(&mut wire, "PING"), "+PONG\r\n");
}
