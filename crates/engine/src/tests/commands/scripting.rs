//! Tests of long-running scripts, scripts that write, and script replication.

use pycluster_commands::testing::take_replicated;
use pycluster_server::clients::WritePause;

use crate::testing::{TestClient, TestServer};

const BUSY_REPLY: &str =
    "-BUSY Valkey is busy running a script. You can only call SCRIPT KILL or SHUTDOWN NOSAVE.\r\n";
const INFINITE_LOOP_EVAL: &str = "EVAL \"while true do end\" 0";

/// Returns a node with a `busy-reply-threshold` of 0, and two clients of it.
fn host_with_zero_busy_threshold() -> (TestServer, TestClient, TestClient) {
    let mut host = TestServer::standalone();
    host.core.server.config.busy_reply_threshold = 0;
    let (first, second) = (host.connect(), host.connect());
    (host, first, second)
}

/// Sends a client's commands and runs one step of the event loop.
fn step(host: &mut TestServer, wire: &mut TestClient, lines: &str) -> String {
    wire.send(lines);
    host.step();
    wire.received()
}

#[test]
fn long_running_script_causes_busy_errors_until_killed() {
    let (mut host, mut first, mut second) = host_with_zero_busy_threshold();
    assert_eq!(step(&mut host, &mut first, INFINITE_LOOP_EVAL), "");
    let mut replies = step(&mut host, &mut second, "GET k\nSELECT 0\nFUNCTION KILL");
    // On a busy machine, the client's time slice can end after any of its commands.
    for _ in 0..2 {
        host.step();
        replies += &second.received();
    }
    assert_eq!(replies, format!("{BUSY_REPLY}+OK\r\n{BUSY_REPLY}"));
    assert_eq!(host.run(&mut second, "SCRIPT KILL"), "+OK\r\n");
    let killed = "-ERR Script killed by user with SCRIPT KILL. script: on @user_script:1.\r\n";
    assert_eq!(first.received(), killed);
    assert_eq!(
        host.run(&mut second, "GET k\nSCRIPT KILL"),
        "$-1\r\n-NOTBUSY No scripts in execution right now.\r\n"
    );
}

#[test]
fn script_that_has_written_is_unkillable_but_aborted_on_shutdown() {
    let (mut host, mut first, mut second) = host_with_zero_busy_threshold();
    step(&mut host, &mut first, "EVAL \"redis.call('SET', 'k', 1) while true do end\" 0");
    assert!(step(&mut host, &mut second, "SCRIPT KILL").starts_with("-UNKILLABLE "));
    host.terminate_script();
    assert!(first.received().starts_with("-ERR The script was ended"));
    assert_eq!(host.run(&mut second, "GET k"), "$1\r\n1\r\n");
}

#[test]
fn transaction_with_a_long_running_script_stays_atomic() {
    let (mut host, mut first, mut second) = host_with_zero_busy_threshold();
    host.core.server.set_stream_enabled(&mut host.core.keyspace, true);
    let script =
        "EVAL \"redis.call('INCR', 'k') for i = 1, 3000000 do end return redis.call('INCR', 'k')\" 0";
    let queued = host.run(&mut first, &format!("MULTI\nINCR k\n{script}\nINCR k"));
    assert_eq!(queued.matches("QUEUED").count(), 3);
    assert_eq!(step(&mut host, &mut first, "EXEC"), "");
    assert_eq!(
        (step(&mut host, &mut second, "GET k").as_str(), take_replicated(&mut host.core).as_str()),
        (BUSY_REPLY, "")
    );
    host.run_until_idle();
    assert_eq!(first.received(), "*3\r\n:1\r\n:3\r\n:4\r\n");
    assert_eq!(take_replicated(&mut host.core), "MULTI; SELECT 0; INCR k; INCR k; INCR k; INCR k; EXEC");
}

#[test]
fn client_killed_during_its_script_is_closed_after_the_script_finishes() {
    let (mut host, mut first, mut second) = host_with_zero_busy_threshold();
    step(&mut host, &mut first, "EVAL \"for i = 1, 3000000 do end redis.call('SET', 'k', 1)\" 0");
    let key = host.core.server.scripting.scripts.busy_client().unwrap();
    host.core.server.clients.kill(key);
    host.run_until_idle();
    assert!(first.received().ends_with("<closed>"));
    assert_eq!(host.run(&mut second, "GET k"), "$1\r\n1\r\n");
}

#[test]
fn script_continues_after_its_client_disconnects() {
    let (mut host, mut first, mut second) = host_with_zero_busy_threshold();
    step(&mut host, &mut first, "EVAL \"for i = 1, 3000000 do end redis.call('SET', 'k', 1)\" 0");
    drop(first);
    host.run_until_idle();
    assert_eq!(host.run(&mut second, "GET k"), "$1\r\n1\r\n");
    assert_eq!(host.core.server.clients.len(), 1);
}

#[test]
fn write_pause_blocks_scripts_unless_they_are_read_only() {
    let (mut host, mut first, mut second) = host_with_zero_busy_threshold();
    host.core.server.waiting.pauses.pause_writes(WritePause::SWITCHOVER, &mut host.core.keyspace);
    assert_eq!(host.run(&mut first, "EVAL \"return 1\" 0"), "");
    assert_eq!(host.run(&mut second, "EVAL_RO \"return 2\" 0"), ":2\r\n");
    host.core.server.waiting.pauses.resume_writes(
        WritePause::SWITCHOVER,
        &mut host.core.server.clients,
        &mut host.core.keyspace,
    );
    host.run_until_idle();
    assert_eq!(first.received(), ":1\r\n");
}

#[test]
fn cluster_script_can_only_access_local_keys() {
    let mut host = TestServer::cluster_member(8_192);
    let mut wire = host.connect();
    // `b` is in slot 3300. `a` is in slot 15495, which another node owns.
    let script = |key: &str| format!("EVAL \"return redis.call('SET', '{key}', 1)\" 0");
    assert_eq!(host.run(&mut wire, &script("b")), "+OK\r\n");
    let refused = "-ERR Attempted to access a non local key in a cluster node script: on @user_script:1.\r\n";
    assert_eq!(host.run(&mut wire, &script("a")), refused);
    assert_eq!(host.run(&mut wire, "EVAL \"return 1\" 1 a"), "-MOVED 15495 there:2\r\n");
}
