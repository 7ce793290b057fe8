//! Tests of `server::replication::effects` on a running node.

use pycluster_commands::testing::{Node, take_replicated};
use pycluster_server::clients::SessionFlags;

use crate::testing::TestServer;

fn replicating_node() -> Node {
    let mut node = Node::standalone();
    node.enable_replication();
    node
}

#[test]
fn only_writes_that_change_data_are_replicated_verbatim() {
    replicating_node().expect_replicated(&[
        ("set k v", "SELECT 0; set k v"),
        ("GET k", ""),
        ("DEL nosuchkey", ""),
        ("LPUSH k x", ""),
        ("SELECT 3", ""),
        ("RPUSH l a b", "SELECT 3; RPUSH l a b"),
        ("FLUSHDB", "FLUSHDB"),
        ("SWAPDB 0 3", "SWAPDB 0 3"),
        ("FLUSHALL ASYNC", "FLUSHALL ASYNC"),
    ]);
    let mut node = Node::standalone();
    node.expect_replicated(&[("SET k v", "")]);
    node.enable_replication();
    node.expect_replicated(&[("SET k w", "SELECT 0; SET k w")]);
    let pycluster_server::Core { keyspace, server, .. } = &mut node.core;
    server.set_stream_enabled(keyspace, false);
    node.expect_replicated(&[("SET k v", "")]);
}

#[test]
fn transaction_with_several_writes_is_wrapped_in_multi_exec() {
    let mut node = replicating_node();
    node.expect_replicated(&[
        ("MULTI", ""),
        ("SET a 1", ""),
        ("GET a", ""),
        ("INCR a", ""),
        ("SELECT 2", ""),
        ("SET b 2", ""),
        ("EXEC", "MULTI; SELECT 0; SET a 1; INCR a; SELECT 2; SET b 2; EXEC"),
        ("MULTI", ""),
        ("SET a 1", ""),
        ("EXEC", "SET a 1"),
    ]);
}

#[test]
fn expiry_is_replicated_before_the_command_that_triggered_it() {
    let mut node = replicating_node();
    for line in ["SET a v PX 10", "SET b v PX 10", "HSETEX h PX 10 FIELDS 2 f 1 g 2", "SET c v PX 10"] {
        node.run(line);
    }
    node.take_replicated_commands();
    node.advance_ms(10);
    node.expect_replicated(&[("GET a", "UNLINK a"), ("SET d v", "SET d v")]);
    node.run("CONFIG SET lazyfree-lazy-expire no");
    node.expect_replicated(&[("APPEND b x", "MULTI; DEL b; APPEND b x; EXEC")]);
    node.core.tick();
    let replicated = node.take_replicated_commands();
    assert!(["DEL c; HDEL h f g", "DEL c; HDEL h g f"].contains(&replicated.as_str()), "{replicated}");
}

#[test]
fn eviction_is_replicated_before_the_write_that_caused_it() {
    let mut node = replicating_node();
    node.run("SET k v");
    node.run("CONFIG SET maxmemory-policy allkeys-lru maxmemory 1");
    node.take_replicated_commands();
    node.expect_replicated(&[("SET j v", "UNLINK k")]);
}

#[test]
fn unblocked_commands_are_replicated_after_the_write_that_woke_them() {
    let mut host = TestServer::standalone();
    host.core.server.set_stream_enabled(&mut host.core.keyspace, true);
    let (mut first, mut second, mut reader, mut writer) =
        (host.connect(), host.connect(), host.connect(), host.connect());
    host.run(&mut writer, "XGROUP CREATE s g 0 MKSTREAM");
    host.run(&mut first, "BLPOP k 0");
    host.run(&mut second, "BLMOVE k j LEFT RIGHT 0");
    host.run(&mut reader, "XREADGROUP GROUP g c BLOCK 0 STREAMS s >");
    assert_eq!(
        take_replicated(&mut host.core),
        "SELECT 0; XGROUP CREATE s g 0 MKSTREAM; XGROUP CREATECONSUMER s g c"
    );
    host.run(&mut writer, "MULTI\nRPUSH k a\nRPUSH k b\nEXEC\nXADD s 1-0 f v");
    let time = host.core.server.now.unix_ms();
    let expected = format!(
        "MULTI; RPUSH k a; RPUSH k b; EXEC; LPOP k; LMOVE k j LEFT RIGHT; XADD s 1-0 f v; MULTI; XCLAIM s g c 0 1-0 \
             TIME {time} RETRYCOUNT 1 FORCE JUSTID LASTID 1-0; XGROUP SETID s g 1-0 ENTRIESREAD 1; EXEC"
    );
    assert_eq!(take_replicated(&mut host.core), expected);
}

#[test]
fn commands_from_the_primary_are_not_replicated_again() {
    let mut node = replicating_node();
    node.session.flags.insert(SessionFlags::PRIMARY);
    node.expect_replicated(&[("SET k v", ""), ("MULTI", ""), ("SET k v", ""), ("EXEC", "")]);
}

#[test]
fn publish_is_replicated_only_on_a_standalone_node() {
    let mut node = replicating_node();
    node.expect_replicated(&[("PUBLISH c m", "SELECT 0; PUBLISH c m"), ("SPUBLISH c m", "SPUBLISH c m")]);
    node.core.server.stream.set_replicates_pubsub(false);
    node.expect_replicated(&[("PUBLISH c m", "")]);
    let mut member = Node::cluster_member();
    member.enable_replication();
    member.expect_replicated(&[("PUBLISH c m", "")]);
}

#[test]
fn inline_and_multibulk_requests_are_replicated_identically() {
    let mut host = TestServer::standalone();
    let mut wire = host.connect();
    let server = &mut host.core.server;
    server.set_stream_enabled(&mut host.core.keyspace, true);
    let large = "x".repeat(40_000);
    let expected = format!("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$40000\r\n{large}\r\n");
    let small = "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$2\r\nvw\r\n";
    for (sent, replicated) in [
        (small, small),
        ("SET k vw\r\n", small),
        ("SET      k      vw\r\n", small),
        ("SET  k   \"vw\"\r\n", small),
        (&expected, &expected),
        ("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$0\r\n\r\n", "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$0\r\n\r\n"),
    ] {
        host.run(&mut wire, "SET first 1");
        let start = host.core.server.stream.log.end();
        wire.send_bytes(sent.as_bytes());
        host.run_until_idle();
        let bytes = host.core.server.stream.log.chunks_from(start).collect::<Vec<_>>().concat();
        assert_eq!(String::from_utf8_lossy(&bytes), replicated, "{sent}");
    }
}
