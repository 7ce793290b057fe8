//! Tests of `clients::memory` on a running node.

use crate::testing::{TestClient, TestServer};

/// Sends an incomplete request: the first `len` bytes of a much longer argument.
fn send_partial_request(host: &mut TestServer, wire: &mut TestClient, len: usize) {
    wire.send_bytes(b"*1\r\n$9000000\r\n");
    for _ in 0..len / 50_000 {
        wire.send_bytes(&[b'x'; 50_000]);
        host.run_until_idle();
    }
}

fn evicted_clients_stat(host: &mut TestServer) -> String {
    let mut admin = host.connect();
    let text = host.run(&mut admin, "INFO stats");
    let line = text.lines().find_map(|line| line.strip_prefix("evicted_clients:"));
    line.unwrap_or_default().to_owned()
}

#[test]
fn client_memory_total_is_correct_after_toggling_the_limit() {
    let mut host = TestServer::standalone();
    let (mut admin, mut large) = (host.connect(), host.connect());
    send_partial_request(&mut host, &mut large, 100_000);
    for setting in ["8mb", "0", "8mb"] {
        host.run(&mut admin, &format!("CONFIG SET maxmemory-clients {setting}"));
        host.run(&mut admin, "PING");
    }
    let server = &host.core.server;
    let sum: u64 = server.clients.others().map(|client| client.counted_bytes).sum();
    let taken: u64 = server.clients.others().map(|client| client.memory_bytes() as u64).sum();
    assert_eq!((server.memory.clients.total_bytes, taken), (sum, sum));
    assert!(sum > 100_000, "{sum}");
}

#[test]
fn largest_client_is_evicted_when_the_limit_is_exceeded() {
    let mut host = TestServer::standalone();
    let (mut small, mut large) = (host.connect(), host.connect());
    assert_eq!(host.run(&mut small, "CONFIG SET maxmemory-clients 1mb"), "+OK\r\n");
    send_partial_request(&mut host, &mut large, 500_000);
    assert_eq!(large.received(), "");
    large.send_bytes(&[b'x'; 100_000]);
    host.run_until_idle();
    assert_eq!(host.run(&mut small, "CONFIG SET maxmemory-clients 300kb"), "+OK\r\n");
    assert_eq!(large.received(), "<closed>");
    assert_eq!(host.run(&mut small, "PING"), "+PONG\r\n");
    assert_eq!(evicted_clients_stat(&mut host), "1");
}

#[test]
fn unread_replies_and_queued_commands_count_towards_the_limit() {
    let mut host = TestServer::standalone();
    let (mut control, mut writer, mut reader) = (host.connect(), host.connect(), host.connect());
    host.run(&mut control, "CONFIG SET maxmemory-clients 1mb");
    host.run(&mut control, "SETRANGE k 400000 x");
    for _ in 0..3 {
        reader.send("GET k");
        host.run_until_idle();
    }
    assert!(reader.received().ends_with("<closed>"));
    host.run(&mut writer, "MULTI");
    let set = format!("SET k {}", "x".repeat(50_000));
    let closed = (0..30).any(|_| {
        let received = host.run(&mut writer, &set);
        // An oversized client is closed in the next event-loop iteration.
        host.run_until_idle();
        (received + &writer.received()).ends_with("<closed>")
    });
    assert!(closed);
    assert_eq!(evicted_clients_stat(&mut host), "2");
}

#[test]
fn no_evict_client_is_neither_evicted_nor_counted() {
    let mut host = TestServer::standalone();
    let (mut control, mut large) = (host.connect(), host.connect());
    host.run(&mut large, "CLIENT NO-EVICT ON");
    host.run(&mut control, "CONFIG SET maxmemory-clients 200kb");
    send_partial_request(&mut host, &mut large, 500_000);
    assert_eq!(large.received(), "");
    assert_eq!(evicted_clients_stat(&mut host), "0");
}
