//! Tests of long-running scripts, scripts that write, and script replication.

use pycluster_server::clients::SessionFlags;

use crate::testing::Node;

#[test]
fn script_effects_are_replicated_as_one_transaction() {
    let mut node = Node::standalone();
    node.enable_replication();
    let run = |node: &mut Node, code: &str| {
        node.run_binary(&[b"EVAL", code.as_bytes(), b"0"]);
        node.take_replicated_commands()
    };
    assert_eq!(run(&mut node, "redis.call('TIME') redis.call('SET', 'a', 1)"), "SELECT 0; SET a 1");
    assert_eq!(
        run(&mut node, "redis.call('INCR', 'a') redis.call('GET', 'a') redis.call('INCR', 'a')"),
        "MULTI; INCR a; INCR a; EXEC"
    );
    assert_eq!(run(&mut node, "redis.call('INCR', 'a') error('x')"), "INCR a");
    assert_eq!(run(&mut node, "redis.call('SELECT', 2) redis.call('SET', 'b', 1)"), "SELECT 2; SET b 1");
    assert_eq!(run(&mut node, "redis.set_repl(redis.REPL_NONE) redis.call('SET', 'a', 7)"), "");
    assert_eq!(run(&mut node, "return redis.call('GET', 'a')"), "");
}

#[test]
fn script_memory_is_limited_by_script_memory_max() {
    let mut node = Node::standalone();
    let script = b"return #string.rep('x', tonumber(ARGV[1]))";
    let mut run = |setting: &str, bytes: &[u8]| {
        assert_eq!(node.run(&format!("CONFIG SET script-memory-max {setting}")), "+OK\r\n");
        String::from_utf8_lossy(&node.run_binary(&[b"EVAL", script, b"0", bytes])).into_owned()
    };
    assert!(run("1mb", b"2000000").contains("not enough memory"));
    assert_eq!(run("8mb", b"2000000"), ":2000000\r\n");
    assert_eq!(run("0", b"2000000"), ":2000000\r\n");
}

#[test]
fn scripts_on_a_replica_cannot_write() {
    let mut node = Node::standalone();
    node.run("SET k v");
    node.core.set_primary("there", 1);
    assert_eq!(node.run_binary(&[b"EVAL", b"return redis.call('GET', 'k')", b"0"]), b"$1\r\nv\r\n");
    let refused = node.run_binary(&[b"EVAL", b"return redis.call('SET', 'k', 1)", b"0"]);
    assert!(refused.starts_with(b"-READONLY "), "{}", String::from_utf8_lossy(&refused));
    assert!(node.run_binary(&[b"EVAL", b"#!lua\nreturn 1", b"0"]).starts_with(b"-READONLY "));
    assert_eq!(node.run_binary(&[b"EVAL", b"#!lua flags=no-writes\nreturn 1", b"0"]), b":1\r\n");
    assert!(!node.session.flags.contains(SessionFlags::IN_EXEC));
}
