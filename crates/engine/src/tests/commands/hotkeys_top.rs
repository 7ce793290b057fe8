//! Tests of `admin::server::hotkeys_top` on a running node.

use crate::testing::TestServer;

#[test]
fn hotkeys_top_lists_most_read_and_written_keys_with_stats() {
    let mut host = TestServer::standalone();
    let mut wire = host.connect();
    host.run(&mut wire, "SET hot v");
    host.run(&mut wire, &"GET hot\n".repeat(100));
    host.run(&mut wire, &"SET written v\n".repeat(20));
    host.run(&mut wire, &"GET missing\n".repeat(20));
    let reads = host.run(&mut wire, "HOTKEYS TOP READS");
    assert!(reads.starts_with("*2\r\n*12\r\n$3\r\nkey\r\n$3\r\nhot\r\n$2\r\ndb\r\n:0\r\n"), "{reads}");
    assert!(reads.contains("missing") && reads.ends_with("$5\r\nbytes\r\n:0\r\n"), "{reads}");
    let writes = host.run(&mut wire, "HOTKEYS TOP WRITES COUNT 1");
    assert!(writes.starts_with("*1\r\n*12\r\n$3\r\nkey\r\n$7\r\nwritten\r\n"), "{writes}");
}

#[test]
fn hotkeys_top_memory_lists_a_large_key_immediately() {
    let mut host = TestServer::standalone();
    let mut wire = host.connect();
    host.run(&mut wire, &format!("SET big {}", "x".repeat(40_000)));
    host.run(&mut wire, "SET small v");
    let memory = host.run(&mut wire, "HOTKEYS TOP MEMORY COUNT 1");
    assert!(memory.starts_with("*1\r\n*12\r\n$3\r\nkey\r\n$3\r\nbig\r\n"), "{memory}");
    host.run(&mut wire, "UNLINK big");
    assert!(!host.run(&mut wire, "HOTKEYS TOP MEMORY").contains("big"));
}

#[test]
fn hotkeys_top_lists_only_keys_that_the_user_may_read() {
    let mut host = TestServer::standalone();
    let mut wire = host.connect();
    host.run(&mut wire, &"GET a1\nGET b1\n".repeat(20));
    host.run(&mut wire, "ACL SETUSER ada on nopass +hotkeys|top ~a*\nAUTH ada x");
    let reads = host.run(&mut wire, "HOTKEYS TOP READS");
    assert!(reads.starts_with("*1\r\n") && reads.contains("a1"), "{reads}");
    assert!(host.run(&mut wire, "HOTKEYS GET").starts_with("-NOPERM"));
}
