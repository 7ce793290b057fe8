//! Tests of which records of a proxy's link enter the replication stream.

use pycluster_server::clients::SessionFlags;

use crate::testing::{Node, START_MS};

fn linked_node() -> Node {
    let mut node = Node::standalone();
    node.run("SET text value");
    node.enable_replication();
    node.session.flags.insert(SessionFlags::PROXY_LINK | SessionFlags::SHARED_LINK);
    node
}

fn once(session: u8, sequence: u64, acknowledged: u64, command: &str) -> String {
    format!("ONCE {START_MS:012x}7000{session:016x} {sequence} {acknowledged} {command}")
}

fn take_records_count(node: &mut Node) -> usize {
    node.take_replicated_commands().matches("ECHO pycluster-once").count()
}

#[test]
fn request_that_changes_nothing_replicates_nothing() {
    let mut node = linked_node();
    let commands = ["RPOP jobs", "DEL k", "SETNX text other", "INCR text", "EVAL return(1) 0"];
    for (sequence, command) in (0..).zip(commands) {
        node.run(&once(1, sequence, 0, command));
        assert_eq!(node.take_replicated_commands(), "", "{command}");
    }
    for command in ["LINKSEGMENT BEGIN", &once(1, 8, 0, "GET k"), &once(1, 9, 0, "DEL k"), "LINKSEGMENT END"]
    {
        node.run(command);
    }
    assert_eq!(node.take_replicated_commands(), "");
}

#[test]
fn write_replicates_the_earlier_records_that_it_does_not_acknowledge() {
    for (session, acknowledged, records_count) in [(1, 0, 3), (1, 1, 2), (1, 2, 1), (2, 2, 3)] {
        let mut node = linked_node();
        node.run(&once(1, 0, 0, "DEL k"));
        node.run(&once(1, 1, 0, "RPOP jobs"));
        node.run(&once(session, 2, acknowledged, "SET k v"));
        assert_eq!(take_records_count(&mut node), records_count, "{session} {acknowledged}");
        node.run(&once(session, 3, acknowledged, "SET k w"));
        assert_eq!(take_records_count(&mut node), 1);
    }
}

#[test]
fn write_replicates_that_an_earlier_reply_was_too_large_to_record() {
    let mut node = linked_node();
    node.run("CONFIG SET once-max-memory 64kb");
    node.run(&once(1, 0, 0, "EVAL return(('x'):rep(20000)) 0"));
    assert_eq!(take_records_count(&mut node), 0);
    node.run(&once(1, 1, 0, "SET k v"));
    assert_eq!(take_records_count(&mut node), 2);
}

#[test]
fn retry_gets_the_unreplicated_record_and_replicates_it() {
    let mut node = linked_node();
    assert_eq!(node.run(&once(1, 0, 0, "DEL k")), ":0\r\n");
    node.run("SET k v");
    // The retry arrives on a new link.
    node.session.unlogged_tokens = None;
    assert_eq!(node.run(&once(1, 0, 0, "DEL k")), ":0\r\n");
    assert_eq!(take_records_count(&mut node), 1);
}

#[test]
fn published_message_counts_as_a_change_even_if_it_is_not_replicated() {
    let mut node = linked_node();
    node.core.server.stream.set_replicates_pubsub(false);
    for command in ["MULTI", "PUBLISH channel message", &once(1, 0, 0, "EXEC")] {
        node.run(command);
    }
    assert_eq!(take_records_count(&mut node), 1);
}

#[test]
fn record_of_a_client_that_sends_its_own_tokens_is_always_replicated() {
    let mut node = Node::standalone();
    node.enable_replication();
    node.run(&once(1, 0, 0, "DEL k"));
    assert_eq!(take_records_count(&mut node), 1);
}
