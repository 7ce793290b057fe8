use pycluster_resp::Protocol;
use pycluster_server::clients::SessionFlags;
use pycluster_server::cluster::ownership::Topology;

use crate::testing::Node;

const QUEUED_REPLY: &str = "+QUEUED\r\n";
const EXECABORT_REPLY: &str = "-EXECABORT Transaction discarded because of previous errors.\r\n";

#[test]
fn exec_runs_all_queued_commands_even_if_one_fails() {
    let mut node = Node::standalone();
    node.expect(&[
        ("EXEC", "-ERR EXEC without MULTI\r\n"),
        ("DISCARD", "-ERR DISCARD without MULTI\r\n"),
        ("MULTI", "+OK\r\n"),
        ("SET k v", QUEUED_REPLY),
        ("INCR k", QUEUED_REPLY),
        ("SELECT 3", QUEUED_REPLY),
        ("SET k 1", QUEUED_REPLY),
        ("GET k", QUEUED_REPLY),
    ]);
    assert_eq!(node.run_as(2, "EXISTS k"), ":0\r\n");
    node.expect(&[
        ("EXEC", "*5\r\n+OK\r\n-ERR value is not an integer or out of range\r\n+OK\r\n+OK\r\n$1\r\n1\r\n"),
        ("GET k", "$1\r\n1\r\n"),
        ("SELECT 0", "+OK\r\n"),
        ("GET k", "$1\r\nv\r\n"),
        ("MULTI", "+OK\r\n"),
        ("EXEC", "*0\r\n"),
    ]);
    assert_eq!((node.session.flags, node.session.transaction.is_none()), (SessionFlags::empty(), true));
}

#[test]
fn queueing_error_aborts_the_transaction() {
    for (command, error) in [
        ("NOSUCH x", "-ERR unknown command 'NOSUCH', with args beginning with: 'x' \r\n"),
        ("GET", "-ERR wrong number of arguments for 'get' command\r\n"),
        ("MULTI", "-ERR Command 'multi' not allowed inside a transaction\r\n"),
        ("WATCH k", "-ERR Command 'watch' not allowed inside a transaction\r\n"),
        ("CLIENT REPLY OFF", "-ERR Command 'client|reply' not allowed inside a transaction\r\n"),
    ] {
        let mut node = Node::standalone();
        node.expect(&[
            ("MULTI", "+OK\r\n"),
            (command, error),
            ("SET k v", QUEUED_REPLY),
            ("EXEC", EXECABORT_REPLY),
            ("EXISTS k", ":0\r\n"),
            ("MULTI", "+OK\r\n"),
            (command, error),
            ("DISCARD", "+OK\r\n"),
            ("PING", "+PONG\r\n"),
        ]);
    }
    Node::standalone().expect(&[
        ("MULTI", "+OK\r\n"),
        (
            "EXEC now",
            "-EXECABORT Transaction discarded because of: wrong number of arguments for 'exec' command\r\n",
        ),
        ("EXEC", "-ERR EXEC without MULTI\r\n"),
    ]);
}

#[test]
fn reset_and_quit_are_not_queued() {
    let mut node = Node::standalone();
    node.expect(&[("MULTI", "+OK\r\n"), ("RESET", "+RESET\r\n"), ("EXEC", "-ERR EXEC without MULTI\r\n")]);
    node.expect(&[("MULTI", "+OK\r\n"), ("QUIT", "+OK\r\n")]);
    assert!(node.session.flags.contains(SessionFlags::CLOSE_AFTER_REPLY));
}

#[test]
fn change_to_a_watched_key_aborts_exec() {
    for (change, fails) in [
        ("SET k 1", true),
        ("DEL k", true),
        ("EXPIRE k 100", true),
        ("FLUSHALL", true),
        ("RENAME k other", true),
        ("SWAPDB 0 1", true),
        ("GET k", false),
        ("SET other 1", false),
        ("SELECT 1", false),
        ("FLUSHDB", true),
        ("SWAPDB 2 1", false),
        ("SETNX k 2", false),
    ] {
        let mut node = Node::standalone();
        node.expect(&[("SET k v", "+OK\r\n"), ("WATCH k", "+OK\r\n")]);
        node.run_as(2, change);
        node.expect(&[("MULTI", "+OK\r\n"), ("PING", QUEUED_REPLY)]);
        assert_eq!(node.run("EXEC"), if fails { "*-1\r\n" } else { "*1\r\n+PONG\r\n" }, "{change}");
        node.expect(&[("MULTI", "+OK\r\n"), ("PING", QUEUED_REPLY), ("EXEC", "*1\r\n+PONG\r\n")]);
        assert!(
            node.core.server.transactions.watches.is_empty() && !node.core.server.changes.has_consumers()
        );
    }
}

#[test]
fn unwatch_discard_exec_and_reset_clear_watches() {
    for end in [&["UNWATCH"][..], &["MULTI", "DISCARD"], &["MULTI", "EXEC"], &["RESET"]] {
        let mut node = Node::standalone();
        node.run("WATCH a b a");
        assert_eq!(
            (
                node.core.server.transactions.watches.len(),
                node.core.server.transactions.watches.clients_count
            ),
            (2, 1)
        );
        for command in end {
            node.run(command);
        }
        assert_eq!(
            (
                node.core.server.transactions.watches.len(),
                node.core.server.transactions.watches.clients_count
            ),
            (0, 0)
        );
        assert!(!node.core.server.changes.has_consumers());
        node.run_as(2, "SET a 1");
        node.expect(&[("MULTI", "+OK\r\n"), ("EXEC", "*0\r\n")]);
    }
}

#[test]
fn expiry_of_a_watched_key_counts_as_a_change() {
    let mut node = Node::standalone();
    node.run("SET k v PX 10");
    node.run("WATCH k");
    node.advance_ms(20);
    node.expect(&[("MULTI", "+OK\r\n"), ("EXEC", "*-1\r\n")]);
    // The same applies if the expired key is removed before EXEC, here by another client's read.
    node.run("SET k v PX 10");
    node.run("WATCH k");
    node.advance_ms(20);
    assert_eq!(node.run_as(2, "GET k"), "$-1\r\n");
    node.expect(&[("MULTI", "+OK\r\n"), ("EXEC", "*-1\r\n")]);
    // The key expired before WATCH, so its removal is not a change.
    node.run("SET k v PX 10");
    node.advance_ms(20);
    node.run("WATCH k");
    assert_eq!(node.run_as(2, "GET k"), "$-1\r\n");
    node.expect(&[("MULTI", "+OK\r\n"), ("EXEC", "*0\r\n")]);
    // Flushing or swapping a database does not change a key that was already missing.
    node.run("WATCH k");
    node.run_as(2, "FLUSHALL");
    node.run_as(2, "SWAPDB 0 1");
    node.expect(&[("MULTI", "+OK\r\n"), ("EXEC", "*0\r\n")]);
}

#[test]
fn aborted_exec_returns_null_in_resp3() {
    let mut node = Node::standalone();
    node.protocol = Protocol::Resp3;
    node.run("WATCH k");
    node.run_as(2, "SET k 1");
    node.expect(&[("MULTI", "+OK\r\n"), ("EXEC", "_\r\n")]);
}

fn node_serving_slots(served: std::ops::Range<u16>) -> Node {
    let mut node = Node::cluster_member();
    let owners: Vec<u8> =
        (0..16_384).flat_map(|slot| u16::to_le_bytes(u16::from(!served.contains(&slot)))).collect();
    let endpoints = vec![("here".to_owned(), 1), ("there".to_owned(), 2)];
    node.core.server.ownership.topology = Topology::new(&owners, endpoints, Some(0), false, None).unwrap();
    node
}

#[test]
fn cluster_transaction_keys_must_share_one_slot() {
    const CROSS_SLOT_REPLY: &str = "-CROSSSLOT Keys in request don't hash to the same slot\r\n";
    node_serving_slots(0..16_384).expect(&[
        ("MULTI", "+OK\r\n"),
        ("SET {a}1 1", QUEUED_REPLY),
        ("PING", QUEUED_REPLY),
        ("MSET {a}2 2 {a}3 3", QUEUED_REPLY),
        ("EXEC", "*3\r\n+OK\r\n+PONG\r\n+OK\r\n"),
        ("MULTI", "+OK\r\n"),
        ("SET a 1", QUEUED_REPLY),
        ("SET b 1", QUEUED_REPLY),
        ("EXEC", CROSS_SLOT_REPLY),
        ("EXEC", "-ERR EXEC without MULTI\r\n"),
        ("MULTI", "+OK\r\n"),
        ("MSET a 1 b 1", CROSS_SLOT_REPLY),
        ("EXEC", EXECABORT_REPLY),
    ]);
}

#[test]
fn moved_is_checked_both_when_queueing_and_at_exec() {
    // Slot 15495.
    let moved = "-MOVED 15495 there:2\r\n";
    node_serving_slots(0..100).expect(&[("MULTI", "+OK\r\n"), ("SET a 1", moved), ("EXEC", EXECABORT_REPLY)]);
    let mut node = node_serving_slots(0..16_384);
    node.expect(&[("MULTI", "+OK\r\n"), ("SET a 1", QUEUED_REPLY)]);
    node.core.server.ownership.topology = node_serving_slots(0..100).core.server.ownership.topology;
    node.expect(&[("EXEC", moved), ("EXEC", "-ERR EXEC without MULTI\r\n")]);
}

#[test]
fn client_reply_skip_suppresses_only_the_multi_reply() {
    Node::standalone().expect(&[
        ("MULTI", "+OK\r\n"),
        ("PING", QUEUED_REPLY),
        ("EXEC", "*1\r\n+PONG\r\n"),
        ("CLIENT REPLY SKIP", ""),
        ("MULTI", ""),
        ("PING", QUEUED_REPLY),
        ("EXEC", "*1\r\n+PONG\r\n"),
    ]);
}
