//! Tests that keys and hash fields expire at their deadline rather than at the next tick.

use std::time::{Duration, Instant};

use crate::testing::TestServer;

/// After the first tick, the next one is a second away.
const HZ: i64 = 1;
/// Deadlines have millisecond resolution, so a TTL of 150 ms may end up to 1 ms early.
const EARLIEST_EXPIRY: Duration = Duration::from_millis(149);

#[test]
fn expiry_notifications_are_sent_between_ticks() {
    let mut host = TestServer::standalone();
    host.core.server.config.hz = HZ;
    let (mut listener, mut client) = (host.connect(), host.connect());
    host.run(&mut client, "CONFIG SET notify-keyspace-events Exh");
    host.run(&mut listener, "PSUBSCRIBE __keyevent@*");
    let start = Instant::now();
    host.run(&mut client, "SET k v PX 150\nHSETEX h PX 150 FIELDS 1 f v\nSET later v PX 100000");
    let mut received = String::new();
    while !(received.contains(":expired") && received.contains(":hexpired")) {
        assert!(start.elapsed().as_secs() < 20, "{received}");
        host.wait();
        received += &listener.received();
    }
    let elapsed = start.elapsed();
    assert!(elapsed >= EARLIEST_EXPIRY && elapsed < Duration::from_millis(900), "{elapsed:?}");
    assert_eq!(host.core.keyspace.total_len(), 1);
}
