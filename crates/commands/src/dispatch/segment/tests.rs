//! Tests of the node's side of a segment.

use pycluster_protocol::proxy_link::SHARED_BYTES_MAX;
use pycluster_server::clients::{SessionFlags, WaitReason, WritePause};

use crate::testing::{Node, START_MS};

const OLD: &str = "$3\r\nold\r\n";
const CHANGED: &str = "-NOACK The value has changed";
const OK: &str = "+OK\r\n";
const SKIPPED: &str = "?TRYAGAIN skipped\r\n";

fn linked_node() -> Node {
    let mut node = Node::standalone();
    node.run("SET k old");
    node.enable_replication();
    node.session.flags.insert(SessionFlags::PROXY_LINK | SessionFlags::SHARED_LINK);
    node
}

fn once(sequence: usize, command: &str) -> String {
    format!("ONCE {START_MS:012x}7000{:016x} {sequence} 0 {command}", 1)
}

/// Runs the commands as a segment, each with a token, and returns their replies.
fn run_segment(node: &mut Node, commands: &[&str]) -> Vec<String> {
    assert_eq!(node.run("LINKSEGMENT BEGIN"), OK);
    let replies =
        commands.iter().enumerate().map(|(index, command)| node.run(&once(index, command))).collect();
    assert_eq!(node.run("LINKSEGMENT END"), OK);
    assert!(!node.session.flags.contains(SessionFlags::CLOSE_AFTER_REPLY));
    replies
}

#[test]
fn digest_of_a_read_accompanies_the_write_and_answers_a_retry_while_writes_are_refused() {
    let mut node = linked_node();
    assert_eq!(run_segment(&mut node, &["GET k", "EXPIRE k 100"]), [OLD, ":1\r\n"]);
    let stream = node.take_replicated_commands();
    assert!(stream.starts_with("MULTI") && stream.contains("-NOACK #") && !stream.contains(OLD), "{stream}");
    node.run("CONFIG SET min-replicas-to-write 1");
    node.core.server.waiting.pauses.pause_writes(WritePause::SWITCHOVER, &mut node.core.keyspace);
    assert_eq!(node.run(&once(0, "GET k")), OLD);
    assert_eq!(node.take_replicated_commands(), "");
}

#[test]
fn retry_of_a_recorded_read_fails_if_its_reply_has_changed() {
    for write in ["SET k new", "DEL k", "RENAME list k"] {
        let mut node = linked_node();
        node.run("RPUSH list old");
        run_segment(&mut node, &["GET k", write]);
        assert!(node.run(&once(0, "GET k")).starts_with(CHANGED), "{write}");
        assert!(!node.session.flags.contains(SessionFlags::CLOSE_AFTER_REPLY));
        assert_eq!(node.run(&once(2, "GET k")), node.run("GET k"), "a read without a record runs again");
    }
}

#[test]
fn retry_replays_nulls_and_short_numbers() {
    let mut node = linked_node();
    run_segment(&mut node, &["GET n", "INCR n", "GET n", "INCR n"]);
    assert_eq!([0, 2].map(|sequence| node.run(&once(sequence, "GET n"))), ["$-1\r\n", "$1\r\n1\r\n"]);
}

#[test]
fn retry_accepts_the_fields_of_a_hash_in_another_order() {
    let mut node = linked_node();
    node.run("HSET h a x b y");
    run_segment(&mut node, &["HGETALL h", "DEL h", "HSET h b y a x"]);
    assert_eq!(node.run(&once(0, "HGETALL h")), node.run("HGETALL h"));
    node.run("HSET h a y b x");
    assert!(node.run(&once(0, "HGETALL h")).starts_with(CHANGED));
}

#[test]
fn full_cache_records_reads() {
    let mut node = linked_node();
    node.run("CONFIG SET maxmemory 100kb");
    assert_eq!(run_segment(&mut node, &["GET k", "DEL k"]), [OLD, ":1\r\n"]);
}

#[test]
fn reply_to_a_recorded_read_does_not_count_as_a_write() {
    let mut node = linked_node();
    let writes = node.session.unconfirmed_writes;
    assert_eq!(run_segment(&mut node, &["GET k"]), [OLD]);
    assert_eq!(node.session.unconfirmed_writes, writes);
}

#[test]
fn read_is_answered_without_a_record_if_the_node_cannot_write() {
    let obstacles: [fn(&mut Node); 6] = [
        |node| drop(node.run("CONFIG SET min-replicas-to-write 1")),
        |node| drop(node.run("CONFIG SET maxmemory 1")),
        |node| node.core.server.persistence.saves.last_succeeded = false,
        |node| node.core.server.waiting.pauses.pause_writes(WritePause::SWITCHOVER, &mut node.core.keyspace),
        |node| {
            node.session.flags.insert(SessionFlags::NO_DISK_WAIT);
            node.core.server.waiting.pauses.pause_writes(WritePause::DISK, &mut node.core.keyspace);
        },
        // The session has expired.
        |node| node.advance_ms(600_000),
    ];
    for (index, obstruct) in obstacles.into_iter().enumerate() {
        let mut node = linked_node();
        node.run_binary(&[b"CONFIG", b"SET", b"save", b"3600 1"]);
        obstruct(&mut node);
        let replies = run_segment(&mut node, &["GET k", "DEL k", "GET k"]);
        assert_eq!(replies, [OLD, SKIPPED, SKIPPED], "obstacle {index}");
        assert_eq!((&node.take_replicated_commands()[..], node.session.waiting), ("", WaitReason::No));
        assert_eq!(node.run("GET k"), OLD);
    }
}

#[test]
fn reply_that_the_proxy_may_request_again_interrupts_the_segment() {
    for (bytes, start, next) in
        [(200_000, "$200000\r\n", ":1\r\n"), (SHARED_BYTES_MAX, "?LARGE\r\n", SKIPPED)]
    {
        let mut node = linked_node();
        node.run_binary(&[b"SET", b"k", &vec![b'x'; bytes]]);
        let replies = run_segment(&mut node, &["GET k", "DEL k"]);
        assert!(replies[0].starts_with(start) && replies[1] == next, "{bytes}");
    }
}

#[test]
fn rejected_write_interrupts_the_segment() {
    let mut node = linked_node();
    node.run("ACL SETUSER reader on nopass ~* +get");
    node.run("AUTH reader password");
    let replies = run_segment(&mut node, &["GET k", "SET k new", "GET k"]);
    assert!(replies[0] == OLD && replies[1].starts_with("-NOPERM") && replies[2] == SKIPPED, "{replies:?}");
}

#[test]
fn replay_needs_the_permission_of_the_read() {
    let mut node = linked_node();
    node.run("ACL SETUSER ada on nopass ~* +@all");
    node.run("AUTH ada password");
    assert_eq!(run_segment(&mut node, &["GET k", "DEL k"])[0], OLD);
    node.run("ACL SETUSER ada -get");
    node.run("AUTH ada password");
    assert!(node.run(&once(0, "GET k")).starts_with("-NOPERM"));
}

#[test]
fn records_of_reads_never_displace_other_records() {
    let mut node = linked_node();
    node.run("CONFIG SET once-max-memory 64kb");
    let replies = run_segment(&mut node, &[&["INCR n"][..], &["GET k"; 500]].concat());
    assert_eq!(replies[500], SKIPPED);
    assert_eq!(node.run(&once(0, "INCR n")), ":1\r\n");
}

#[test]
fn retry_of_a_read_fails_if_its_record_may_have_been_dropped() {
    let mut node = linked_node();
    run_segment(&mut node, &["GET k", "SET k new"]);
    node.advance_ms(600_000);
    node.core.keyspace.once.expire(node.core.server.now.unix_ms(), node.core.server.config.once_limits(), 10);
    assert!(node.run(&once(0, "GET k")).starts_with("?TOKENEXPIRED"));
}
