//! Tests of ONCE on a complete engine. `tests/once/` covers files, replicas and failovers.

use pycluster_commands::testing::Node;
use pycluster_server::Core;
use pycluster_testing::TempDir;

use crate::testing::TestServer;
use crate::tests::server::export::NodePair;

/// Returns the start of an ONCE command: its name and the ID of session `number`, created now.
fn session(core: &Core, number: u64) -> String {
    format!("ONCE {:012x}7000{number:016x}", core.server.now.unix_ms())
}

/// Returns a server whose clock is already current.
fn server() -> TestServer {
    let mut host = TestServer::standalone();
    host.core.set_now(pycluster_system::clock::Now::read());
    host
}

#[track_caller]
fn assert_error(reply: &str, text: &str) {
    assert!(reply.starts_with('-') && reply.contains(text), "{reply}");
}

#[test]
fn retry_returns_the_stored_reply_until_it_is_acknowledged() {
    let mut node = Node::standalone();
    let once = session(&node.core, 1);
    for (request, reply) in [
        ("1 1 INCR n", ":1\r\n"),
        ("3 1 INCR n", ":2\r\n"),
        ("1 1 INCR n", ":1\r\n"),
        ("2 0 incr n", ":3\r\n"),
        ("4 3 GET n", "$1\r\n3\r\n"),
        ("5 3 DEL n", ":1\r\n"),
        ("4 3 GET n", "$1\r\n3\r\n"),
        ("3 3 INCR n", ":2\r\n"),
    ] {
        assert_eq!(node.run(&format!("{once} {request}")), reply, "{request}");
    }
    assert_error(&node.run(&format!("{once} 2 0 INCR n")), "TOKENEXPIRED");
    assert_error(&node.run(&format!("{once} 3 3 INCR other")), "another command");
    assert_eq!(node.run("EXISTS n other"), ":0\r\n");
}

#[test]
fn command_error_is_stored_but_a_rejection_is_not() {
    let mut node = Node::standalone();
    let once = session(&node.core, 1);
    node.run("SET k text");
    let error = node.run(&format!("{once} 1 1 INCR k"));
    node.run("DEL k");
    assert_eq!(node.run(&format!("{once} 1 1 INCR k")), error);
    node.run("CONFIG SET min-replicas-to-write 1");
    assert_error(&node.run(&format!("{once} 2 1 INCR k")), "NOREPLICAS");
    node.run("CONFIG SET min-replicas-to-write 0");
    assert_eq!(node.run(&format!("{once} 2 1 INCR k")), ":1\r\n");
}

#[test]
fn misuse_gets_a_clear_error_and_executes_nothing() {
    let mut node = Node::standalone();
    let once = session(&node.core, 1);
    for (request, text) in [
        ("ONCE a b".to_owned(), "wrong number of arguments"),
        ("ONCE name 1 1 INCR n".to_owned(), "version 7 UUID"),
        ("ONCE 0194f0a0-0000-4000-8000-000000000001 1 1 INCR n".to_owned(), "version 7 UUID"),
        ("ONCE 00000000-0001-7000-8000-000000000001 1 1 INCR n".to_owned(), "TOKENEXPIRED"),
        ("ONCE ffffffff-ffff-7000-8000-000000000001 1 1 INCR n".to_owned(), "TOKENEXPIRED"),
        (format!("{once} 1 2 INCR n"), "acknowledged <= sequence"),
        (format!("{once} -1 -1 INCR n"), "acknowledged <= sequence"),
        (format!("{once} 1 1 INCR"), "'incr'"),
        (format!("{once} 1 1 NOSUCH n"), "unknown command 'NOSUCH'"),
        (format!("{once} 1 1 SUBSCRIBE c"), "cannot be used with 'subscribe'"),
        (format!("{once} 1 1 MULTI"), "cannot be used with 'multi'"),
        (format!("{once} 1 1 EXEC"), "EXEC without MULTI"),
        (format!("{once} 1 1 {once} 2 1 INCR n"), "cannot be used with 'once'"),
    ] {
        assert_error(&node.run(&request), text);
    }
    node.run("MULTI");
    assert_error(&node.run(&format!("{once} 1 1 INCR n")), "inside a transaction");
    assert_error(&node.run("EXEC"), "EXECABORT");
    node.core.set_primary("there", 1);
    for read_only in ["yes", "no"] {
        node.run(&format!("CONFIG SET replica-read-only {read_only}"));
        for command in ["INCR n", "GET n", "EVAL_RO return 0"] {
            assert_error(&node.run(&format!("{once} 1 1 {command}")), "READONLY");
        }
    }
    assert_eq!((node.run("DBSIZE").as_str(), node.core.keyspace.once.sessions_len()), (":0\r\n", 0));
}

#[test]
fn permissions_and_introspection_see_the_wrapped_command() {
    let mut host = server();
    let once = session(&host.core, 1);
    let (mut admin, mut user, mut monitor) = (host.connect(), host.connect(), host.connect());
    host.run(&mut admin, "ACL SETUSER u on >p +incr ~n");
    host.run(&mut user, "AUTH u p");
    host.run(&mut monitor, "MONITOR");
    assert_eq!(host.run(&mut admin, &format!("{once} 1 1 INCR n\n{once} 1 1 INCR n")), ":1\r\n:1\r\n");
    let shown = monitor.received();
    assert!(shown.ends_with("] \"INCR\" \"n\"\r\n") && shown.lines().count() == 1, "{shown}");
    // The same ID is a separate session for another user.
    assert_eq!(host.run(&mut user, &format!("{once} 1 1 INCR n")), ":2\r\n");
    assert_error(&host.run(&mut user, &format!("{once} 2 1 INCR other")), "NOPERM");
    host.run(&mut admin, "ACL SETUSER u -incr");
    assert_error(&host.run(&mut user, &format!("{once} 1 1 INCR n")), "NOPERM");
    assert_eq!(host.run(&mut admin, &format!("COMMAND GETKEYS {once} 1 1 INCR n")), "*1\r\n$1\r\nn\r\n");
    let stats = host.run(&mut admin, "INFO commandstats");
    assert!(stats.contains("cmdstat_incr:calls=2,") && stats.contains("cmdstat_once:calls=1,"), "{stats}");
    host.run(&mut admin, "CONFIG SET requirepass secret");
    let mut stranger = host.connect();
    for request in ["ONCE".to_owned(), format!("{once} 1 1 INCR n")] {
        assert_error(&host.run(&mut stranger, &request), "NOAUTH");
    }
}

#[test]
fn transaction_runs_once_and_discard_resolves_its_token() {
    let mut host = server();
    let (once, mut client) = (session(&host.core, 1), host.connect());
    let mut end = |last: &str| host.run(&mut client, &format!("MULTI\nINCR n\n{once} {last}"));
    for last in ["1 1 EXEC", "1 1 EXEC", "1 1 DISCARD"] {
        assert_eq!(end(last), "+OK\r\n+QUEUED\r\n*1\r\n:1\r\n");
    }
    for last in ["2 1 DISCARD", "2 1 EXEC"] {
        assert_eq!(end(last), "+OK\r\n+QUEUED\r\n*-1\r\n");
    }
    assert!(end("0 0 EXEC").contains("-TOKENEXPIRED"));
    for command in ["SELECT 2", "SUBSCRIBE c"] {
        let replies = host.run(&mut client, &format!("MULTI\n{command}\nINCR n\n{once} 3 1 EXEC"));
        assert!(replies.contains("-ERR ONCE cannot be used with"), "{replies}");
    }
    assert_eq!(host.run(&mut client, "GET n"), "$1\r\n1\r\n");
}

#[test]
fn suspended_script_is_recorded_when_it_finishes() {
    let mut host = server();
    let (once, mut client) = (session(&host.core, 1), host.connect());
    host.run(&mut client, "CONFIG SET busy-reply-threshold 1");
    let script = "EVAL \"for i = 1, 2e5 do end return redis.call('INCR', 'n')\" 0";
    for (request, reply) in [
        (format!("{once} 1 1 {script}"), ":1\r\n"),
        (format!("MULTI\n{script}\n{once} 2 1 EXEC"), "+OK\r\n+QUEUED\r\n*1\r\n:2\r\n"),
    ] {
        for _ in 0..2 {
            let mut received = host.run(&mut client, &request);
            while received.len() < reply.len() {
                received += &host.wait_for_output(&mut client);
            }
            assert_eq!(received, reply);
        }
    }
}

#[test]
fn blocked_attempts_with_one_token_share_one_element() {
    let mut host = server();
    let once = session(&host.core, 1);
    let (mut original, mut retry, mut writer) = (host.connect(), host.connect(), host.connect());
    host.run(&mut original, &format!("{once} 1 1 BLPOP q 0"));
    host.run(&mut retry, &format!("{once} 1 1 BLPOP q 100"));
    host.run(&mut writer, "RPUSH q a");
    for client in [&mut original, &mut retry] {
        assert_eq!(host.wait_for_output(client), "*2\r\n$1\r\nq\r\n$1\r\na\r\n");
    }
    // After a timeout, no other attempt may pop an element.
    host.run(&mut original, &format!("{once} 2 2 BLPOP q 0"));
    retry.send(&format!("{once} 2 2 BLPOP q 0.001"));
    for client in [&mut retry, &mut original] {
        assert_eq!(host.wait_for_output(client), "*-1\r\n");
    }
    // Neither may an attempt that its client has abandoned.
    host.run(&mut original, &format!("{once} 3 3 BLPOP q 0"));
    host.run(&mut retry, &format!("{once} 4 4 BLPOP q 0"));
    host.run(&mut writer, "RPUSH q b c");
    assert_error(&host.wait_for_output(&mut original), "TOKENEXPIRED");
    assert_eq!(host.wait_for_output(&mut retry), "*2\r\n$1\r\nq\r\n$1\r\nb\r\n");
    assert_eq!(host.run(&mut writer, "LLEN q"), ":1\r\n");
    assert_eq!(host.core.server.waiting.blocking.clients_len(), 0);
}

#[test]
fn expired_or_displaced_token_never_runs_again() {
    let mut node = Node::standalone();
    node.run("CONFIG SET once-max-memory 64kb once-ttl 10");
    let first = session(&node.core, 0);
    node.run(&format!("SET big {}", "x".repeat(20_000)));
    assert!(node.run(&format!("{first} 1 1 GETDEL big")).len() > 20_000);
    assert_error(&node.run(&format!("{first} 1 1 GETDEL big")), "TOKENEXPIRED");
    let mut requests = Vec::new();
    for number in 0..2_000 {
        node.advance_ms(1);
        requests.push(format!("{} 1 1 INCR n", session(&node.core, number)));
        requests.push(format!("{first} {} 0 INCR n", number + 2));
        requests[requests.len() - 2..].iter().for_each(|request| drop(node.run(request)));
        assert!(node.core.keyspace.once.used_bytes() <= 64 << 10);
    }
    let count = node.run("GET n");
    for _ in 0..2 {
        requests.iter().for_each(|request| drop(node.run(request)));
        assert_eq!(node.run("GET n"), count);
        node.advance_ms(10_000);
        node.core.tick();
        assert_eq!(node.core.keyspace.once.used_bytes(), 0);
        node.run("CONFIG SET once-ttl 1000");
    }
}

#[test]
fn sessions_from_the_future_cannot_keep_advancing_the_session_time() {
    let mut node = Node::standalone();
    node.run("CONFIG SET once-max-memory 64kb");
    let now_ms = node.core.server.now.unix_ms();
    for number in 0..2_000 {
        let created_ms = node.core.keyspace.once.session_time_ms(now_ms) + 59_000;
        node.run(&format!("ONCE {created_ms:012x}7000{number:016x} 1 1 INCR n"));
    }
    assert!(node.core.keyspace.once.session_time_ms(now_ms) <= now_ms + 60_000);
}

#[test]
fn reloading_an_older_dump_drops_the_records_of_the_lost_writes() {
    let (directory, mut node) = (TempDir::new(), Node::standalone());
    node.core.server.config.enable_debug_command = pycluster_config::DebugAccess::Enabled;
    node.core.server.config.dir = directory.path().display().to_string();
    let once = session(&node.core, 1);
    node.run(&format!("{once} 1 1 INCR n"));
    assert_eq!(node.run("DEBUG RELOAD"), "+OK\r\n");
    node.run(&format!("{once} 2 1 INCR n"));
    node.run("DEBUG RELOAD NOSAVE");
    for (request, reply) in [("1 1 INCR n", ":1\r\n"), ("2 1 INCR n", ":2\r\n"), ("3 1 INCR n", ":3\r\n")] {
        assert_eq!(node.run(&format!("{once} {request}")), reply);
    }
}

#[test]
fn records_migrate_with_their_slot() {
    let mut pair = NodePair::new();
    let once = session(&pair.source.core, 1);
    let (mut source, mut target) = (pair.source.connect(), pair.target.connect());
    pair.source.run(&mut source, &format!("{once} 1 1 INCR {{moved}}\n{once} 2 2 INCR {{moved}}"));
    pair.begin_export();
    pair.source.run(&mut source, &format!("MULTI\nINCR {{moved}}\n{once} 3 2 EXEC"));
    pair.run_until(|state| state.bytes_behind == 0);
    pair.pause_slots();
    assert_eq!(pair.run_until(|state| state.is_caught_up || state.error.is_some()).error, None);
    pair.transfer_ownership();
    assert_error(&pair.target.run(&mut target, &format!("{once} 1 1 INCR {{moved}}")), "TOKENEXPIRED");
    assert_eq!(pair.target.run(&mut target, &format!("{once} 2 2 INCR {{moved}}")), ":2\r\n");
    let retry = format!("MULTI\nINCR {{moved}}\n{once} 3 2 EXEC\nGET {{moved}}");
    assert_eq!(pair.target.run(&mut target, &retry), "+OK\r\n+QUEUED\r\n*1\r\n:3\r\n$1\r\n3\r\n");
}
