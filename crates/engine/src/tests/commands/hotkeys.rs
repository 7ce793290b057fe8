//! Tests of `admin::server::hotkeys` on a running node.

use crate::testing::TestServer;

#[test]
fn hotkeys_counts_only_the_selected_slots() {
    let mut host = TestServer::cluster_member(16_000);
    let mut wire = host.connect();
    let started = host.run(&mut wire, "HOTKEYS START METRICS 1 NET SLOTS 3 15495 2 1");
    assert_eq!(started, "+OK\r\n");
    // Slots 15495 and 12182.
    host.run(&mut wire, "SET a 1\nSET foo 1");
    let reply = host.run(&mut wire, "HOTKEYS GET");
    assert!(reply.contains("selected-slots\r\n*2\r\n*2\r\n:1\r\n:2\r\n*1\r\n:15495\r\n"), "{reply}");
    assert!(reply.contains("net-bytes-all-commands-selected-slots\r\n:32\r\n"), "{reply}");
    assert!(reply.contains("net-bytes-all-commands-all-slots\r\n:66\r\n"), "{reply}");
    assert!(reply.ends_with("by-net-bytes\r\n*2\r\n$1\r\na\r\n:32\r\n"), "{reply}");
}
