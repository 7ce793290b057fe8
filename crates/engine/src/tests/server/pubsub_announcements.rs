//! Tests of `pubsub::announcements` on a running node.

use pycluster_resp::slot::SLOT_COUNT;

use crate::testing::TestServer;

/// Drains all announcements and formats them as `+name` and `-name`. `*` marks the start of a full list
/// and `.` its end.
fn drain_announcements(host: &mut TestServer) -> String {
    let mut words = Vec::new();
    while let Some(batch) = host.core.server.pubsub.announcements.take_batch() {
        words.extend(batch.begins.then(|| "*".to_owned()));
        for changes in &batch.changes {
            for (sign, names) in [('+', &changes.added), ('-', &changes.removed)] {
                words.extend(names.iter().map(|name| format!("{sign}{}", String::from_utf8_lossy(name))));
            }
        }
        words.extend(batch.completes.then(|| ".".to_owned()));
    }
    words.join(" ")
}

#[test]
fn subscriptions_are_announced_in_full_and_then_incrementally() {
    let mut host = TestServer::cluster_member(SLOT_COUNT);
    let (mut one, mut other) = (host.connect(), host.connect());
    host.run(&mut one, "SUBSCRIBE a");
    assert_eq!(drain_announcements(&mut host), "");
    host.core.server.pubsub.announcements.announce_all();
    assert_eq!(drain_announcements(&mut host), "* +a .");
    host.run(&mut other, "SUBSCRIBE a\nPSUBSCRIBE p*\nUNSUBSCRIBE a\nSSUBSCRIBE s");
    assert_eq!(drain_announcements(&mut host), "+p* +s");
    drop(one);
    host.run_until_idle();
    assert_eq!(drain_announcements(&mut host), "-a");
    host.core.server.pubsub.announcements.announce_all();
    assert_eq!(drain_announcements(&mut host), "* +p* +s .");
}

#[test]
fn subscription_is_confirmed_once_other_nodes_acknowledge_it() {
    let mut host = TestServer::cluster_member(SLOT_COUNT);
    let (mut one, mut other) = (host.connect(), host.connect());
    let count = |output: String| output.matches("subscribe").count();
    // Without a bus, the subscription is confirmed immediately.
    assert_eq!(count(host.run(&mut one, "SUBSCRIBE a")), 1);
    host.core.server.pubsub.announcements.announce_all();
    acknowledge_all(&mut host);
    assert_eq!(count(host.run(&mut other, "SUBSCRIBE a")), 1);
    assert_eq!(host.run(&mut one, "PING\nSUBSCRIBE b c\nPSUBSCRIBE p*\nPING").matches("pong").count(), 1);
    // A second subscriber to the channel also waits for the announcement of the first subscription.
    assert_eq!(host.run(&mut other, "SUBSCRIBE b"), "");
    let number = host.core.server.pubsub.announcements.take_batch().unwrap().number;
    assert_eq!(host.run(&mut other, "SSUBSCRIBE s"), "");
    host.core.server.pubsub.announcements.acknowledge(number);
    host.run_until_idle();
    let output = one.received();
    assert!(output.ends_with("*2\r\n$4\r\npong\r\n$0\r\n\r\n"), "{output}");
    assert_eq!((count(output), count(other.received())), (3, 1));
    assert_eq!(count(host.run(&mut one, "UNSUBSCRIBE b")), 1);
    // The other nodes get the announcements through a new bus.
    host.core.server.pubsub.announcements.on_bus_lost();
    host.run_until_idle();
    assert_eq!(count(other.received()), 0);
    host.core.server.pubsub.announcements.announce_all();
    acknowledge_all(&mut host);
    host.run_until_idle();
    assert_eq!(count(other.received()), 1);
}

/// Simulates all other nodes acknowledging every pending announcement.
fn acknowledge_all(host: &mut TestServer) {
    let announcements = &mut host.core.server.pubsub.announcements;
    while let Some(batch) = announcements.take_batch() {
        announcements.acknowledge(batch.number);
    }
}

#[test]
fn unacknowledged_subscription_is_confirmed_after_three_seconds() {
    let mut host = TestServer::cluster_member(SLOT_COUNT);
    let mut wire = host.connect();
    host.core.server.pubsub.announcements.announce_all();
    acknowledge_all(&mut host);
    assert_eq!(host.run(&mut wire, "SUBSCRIBE a"), "");
    host.core.server.now.monotonic_us += 3_000_000;
    host.core.server.release_deferred_replies();
    host.run_until_idle();
    assert_eq!(wire.received().matches("subscribe").count(), 1);
    // Later subscriptions do not wait until the unresponsive node has recovered.
    assert_eq!(host.run(&mut wire, "SUBSCRIBE b").matches("subscribe").count(), 1);
    acknowledge_all(&mut host);
    assert_eq!(host.run(&mut wire, "SUBSCRIBE c"), "");
}
