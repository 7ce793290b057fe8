//! Tests of `shared::blocking` on a running node.

use crate::testing::{TestClient, TestServer};

fn connect<const COUNT: usize>(host: &mut TestServer) -> [TestClient; COUNT] {
    std::array::from_fn(|_| host.connect())
}

#[test]
fn blocked_clients_are_served_in_fifo_order_before_the_next_command() {
    let mut host = TestServer::standalone();
    let [mut first, mut second, mut third, mut writer] = connect(&mut host);
    assert_eq!(host.run(&mut first, "WAITGETDEL other k 0\nPING"), "");
    assert_eq!(host.run(&mut second, "WAITGETDEL k 0"), "");
    assert_eq!(host.run(&mut third, "WAITGETDEL k k 0"), "");
    let reply = host.run(&mut writer, "SET k one\nEXISTS k\nSET k two\nSET k three\nSET k four\nGET k");
    assert_eq!(reply, "+OK\r\n:0\r\n+OK\r\n+OK\r\n+OK\r\n$4\r\nfour\r\n");
    let received = [&mut first, &mut second, &mut third].map(TestClient::received);
    assert_eq!(received, ["$3\r\none\r\n+PONG\r\n", "$3\r\ntwo\r\n", "$5\r\nthree\r\n"]);
    assert_eq!(
        (host.core.server.waiting.blocking.clients_len(), host.core.server.waiting.blocking.keys_len()),
        (0, 0)
    );
    assert!(!host.core.server.changes.has_consumers());
}

#[test]
fn blocked_clients_are_served_only_after_exec_completes() {
    let mut host = TestServer::standalone();
    let [mut waiting, mut writer] = connect(&mut host);
    host.run(&mut waiting, "WAITGETDEL a b 0");
    host.run(&mut writer, "MULTI\nSET a 1x\nDEL a\nEXEC");
    assert_eq!(waiting.received(), "");
    // The blocked command's argument order, not the write order, decides which key it takes.
    host.run(&mut writer, "MULTI\nSET b bb\nSET a aa\nEXEC");
    assert_eq!(waiting.received(), "$2\r\naa\r\n");
    assert_eq!(host.run(&mut writer, "GET b"), "$2\r\nbb\r\n");
    // Commands inside a transaction never block.
    assert_eq!(
        host.run(&mut waiting, "MULTI\nWAITGETDEL k 0\nPING\nEXEC"),
        "+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n*-1\r\n+PONG\r\n"
    );
}

#[test]
fn blocked_client_times_out_at_its_deadline_not_at_the_next_tick() {
    let mut host = TestServer::standalone();
    let [mut long, mut short] = connect(&mut host);
    host.run(&mut long, "WAITGETDEL k 60");
    let start_us = pycluster_system::clock::monotonic_us();
    host.run(&mut short, "WAITGETDEL k 0.01\nPING");
    assert_eq!(host.wait_for_output(&mut short), "*-1\r\n+PONG\r\n");
    let waited_us = pycluster_system::clock::monotonic_us() - start_us;
    assert!(waited_us >= 10_000, "{waited_us} us");
    assert_eq!((long.received(), host.core.server.waiting.blocking.clients_len()), (String::new(), 1));
}

#[test]
fn client_unblock_unblocks_a_client_only_once() {
    let mut host = TestServer::standalone();
    let [mut waiting, mut other] = connect(&mut host);
    for (mode, expected) in [
        ("", "*-1\r\n"),
        (" TIMEOUT", "*-1\r\n"),
        (" ERROR", "-UNBLOCKED client unblocked via CLIENT UNBLOCK\r\n"),
    ] {
        host.run(&mut waiting, "WAITGETDEL k 0");
        let twice = format!("MULTI\nCLIENT UNBLOCK 1{mode}\nCLIENT UNBLOCK 1{mode}\nEXEC\nCLIENT UNBLOCK 1");
        let reply = host.run(&mut other, &twice);
        assert!(reply.ends_with("*2\r\n:1\r\n:0\r\n:0\r\n"), "{reply}");
        assert_eq!(waiting.received(), expected);
        assert_eq!(host.run(&mut waiting, "PING"), "+PONG\r\n");
    }
    host.run(&mut waiting, "CLIENT REPLY SKIP\nWAITGETDEL k 0");
    host.run(&mut other, "CLIENT UNBLOCK 1");
    assert_eq!(host.run(&mut waiting, "ECHO x"), "$1\r\nx\r\n");
}

#[test]
fn key_removal_wakes_only_clients_that_wait_for_removal() {
    for end in ["DEL k", "FLUSHALL", "SWAPDB 0 1", "RENAME k j", "SET k v PX 1"] {
        let mut host = TestServer::standalone();
        let [mut gone, mut filled, mut writer] = connect(&mut host);
        host.run(&mut writer, "SET k 1");
        host.run(&mut gone, "WAITGONE k 0");
        host.run(&mut filled, "WAITGETDEL other 0");
        host.run(&mut writer, end);
        // Active expiry finds the expired key on the next tick.
        let answer = gone.received();
        let answer = if answer.is_empty() { host.wait_for_output(&mut gone) } else { answer };
        assert_eq!((answer.as_str(), filled.received().as_str()), (":1\r\n", ""), "{end}");
    }
}

#[test]
fn expired_key_does_not_wake_blocked_clients() {
    let mut host = TestServer::standalone();
    host.core.server.config.enable_debug_command = pycluster_config::DebugAccess::Enabled;
    host.core.server.housekeeping.active_expiry = false;
    let [mut waiting, mut writer] = connect(&mut host);
    host.run(&mut waiting, "WAITGETDEL k 0");
    let reply = host.run(&mut writer, "MULTI\nSET k v PX 1\nDEBUG SLEEP 0.003\nGET k\nEXEC");
    // The clock is frozen during the transaction.
    assert!(reply.ends_with("+OK\r\n$1\r\nv\r\n"), "{reply}");
    assert_eq!((waiting.received(), host.core.keyspace.total_len()), (String::new(), 1));
    assert_eq!(host.run(&mut writer, "EXISTS k\nSET k new"), ":0\r\n+OK\r\n");
    assert_eq!(waiting.received(), "$3\r\nnew\r\n");
}

#[test]
fn blocking_command_delayed_by_client_pause_still_times_out() {
    let mut host = TestServer::standalone();
    let [mut waiting, mut other] = connect(&mut host);
    host.run(&mut other, "CLIENT PAUSE 100000 WRITE");
    host.run(&mut waiting, "WAITGETDEL k 0.001");
    assert!(host.run(&mut other, "INFO clients").contains("\r\nblocked_clients:1\r\n"));
    host.run(&mut other, "CLIENT UNPAUSE");
    assert_eq!(host.wait_for_output(&mut waiting), "*-1\r\n");
}

#[test]
fn killed_or_disconnected_clients_are_no_longer_blocked() {
    let mut host = TestServer::standalone();
    let mut waiting: Vec<TestClient> = (0..100).map(|_| host.connect()).collect();
    let mut killer = host.connect();
    for wire in &mut waiting {
        wire.send("WAITGETDEL k 0");
    }
    host.run_until_idle();
    assert_eq!(host.core.server.waiting.blocking.clients_len(), 100);
    waiting.truncate(50);
    host.run_until_idle();
    assert_eq!(host.core.server.waiting.blocking.clients_len(), 50);
    assert_eq!(
        host.run(&mut killer, "CLIENT KILL TYPE normal SKIPME yes\nSET k v\nGET k"),
        ":50\r\n+OK\r\n$1\r\nv\r\n"
    );
    assert!(waiting.iter_mut().all(|wire| wire.received() == "<closed>"));
    assert_eq!((host.core.server.waiting.blocking.clients_len(), host.core.server.clients.len()), (0, 1));
}

#[test]
fn mass_client_kill_closes_connections_in_batches() {
    const BLOCKED_CLIENT_COUNT: usize = 400;
    let mut host = TestServer::standalone();
    let mut waiting: Vec<TestClient> = (0..BLOCKED_CLIENT_COUNT).map(|_| host.connect()).collect();
    let mut killer = host.connect();
    for wire in &mut waiting {
        wire.send("WAITGETDEL k 0");
    }
    while host.core.server.waiting.blocking.clients_len() < BLOCKED_CLIENT_COUNT {
        host.run_until_idle();
    }
    // Run each command in a separate event-loop step.
    let mut run = |host: &mut TestServer, line: &str| {
        killer.send(line);
        host.step();
        killer.received()
    };
    let killed = run(&mut host, "CLIENT KILL TYPE normal SKIPME yes");
    assert_eq!(killed, format!(":{BLOCKED_CLIENT_COUNT}\r\n"));
    assert_eq!(run(&mut host, "SET k v"), "+OK\r\n");
    // Killed clients consume no keys and do not delay other clients. Their remaining commands are not
    // executed.
    let mut remaining = host.core.server.clients.len();
    assert!(remaining > BLOCKED_CLIENT_COUNT / 2, "only {remaining} clients are still open");
    assert_eq!(host.core.server.waiting.blocking.clients_len(), 0);
    for wire in waiting.iter_mut().rev().take(10) {
        wire.send("SET k w");
    }
    while remaining > 1 {
        assert_eq!(run(&mut host, "GET k"), "$1\r\nv\r\n");
        let closed = remaining - host.core.server.clients.len();
        assert!((1..=100).contains(&closed), "{closed} clients were closed in one step");
        remaining -= closed;
    }
    assert!(waiting.iter_mut().all(|wire| wire.received() == "<closed>"));
    assert!(host.core.server.clients.closing.is_empty());
}

#[test]
fn client_blocked_on_a_migrated_slot_gets_moved_redirect() {
    let mut host = TestServer::cluster_member(16_384);
    let [mut moved, mut stays] = connect(&mut host);
    // Key `c` is in slot 7365 and key `b` is in slot 3300.
    host.run(&mut moved, "WAITGETDEL c 0\nPING");
    host.run(&mut stays, "WAITGETDEL b 0");
    host.serve_slots_below(5_000);
    assert_eq!(
        (moved.received().as_str(), stays.received().as_str()),
        ("-MOVED 7365 there:2\r\n+PONG\r\n", "")
    );
    assert_eq!(host.core.server.waiting.blocking.clients_len(), 1);
}
