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

/// Returns an empty node that has received the records of `primary`.
fn node_with_records_of(primary: &Node) -> Node {
    let mut node = Node::standalone();
    let limits = node.core.server.config.once_limits();
    primary.core.keyspace.once.encode(None, |message| {
        assert_eq!(node.core.keyspace.once.apply(message, limits), Some(true));
    });
    node
}

fn run_transaction(node: &mut Node, commands: &[&str]) -> String {
    node.run("MULTI");
    commands.iter().for_each(|command| assert_eq!(node.run(command), "+QUEUED\r\n"));
    node.run(&once(1, 0, 0, "EXEC"))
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

#[test]
fn read_of_a_direct_client_is_replayed_by_its_node_and_verified_by_the_others() {
    let (mut primary, read) = (linked_node(), once(1, 0, 0, "GET text"));
    primary.session.flags.remove(SessionFlags::PROXY_LINK | SessionFlags::SHARED_LINK);
    let value = primary.run(&read);
    primary.run(&once(1, 1, 0, "DEL text"));
    assert_eq!(primary.run(&read), value);
    assert!(!primary.take_replicated_commands().contains("value"));

    let mut successor = node_with_records_of(&primary);
    assert!(successor.run(&read).starts_with("-NOACK The value has changed"));
    successor.run("SET text value");
    assert_eq!(successor.run(&read), value);
}

#[test]
fn reply_of_a_script_is_never_taken_for_a_digest() {
    let mut node = Node::standalone();
    let script = b"redis.call('incr', 'n') return {err='NOACK #00000000000'}";
    let prefix = once(1, 0, 0, "EVAL");
    let args: Vec<&[u8]> = prefix.split(' ').map(str::as_bytes).chain([&script[..], b"0"]).collect();
    assert_eq!(node.run_binary(&args), node.run_binary(&args));
    assert_eq!(node.run("GET n"), "$1\r\n1\r\n");
}

#[test]
fn getex_replicates_no_value_and_its_retry_sets_no_expiry() {
    let (mut primary, request) = (linked_node(), once(1, 0, 0, "GETEX text EX 100"));
    let value = primary.run(&request);
    assert!(!primary.take_replicated_commands().contains("value"));
    let mut successor = node_with_records_of(&primary);
    successor.run("SET text value");
    assert_eq!([successor.run(&request), successor.run("TTL text")], [value, ":-1\r\n".to_owned()]);
}

#[test]
fn reads_that_set_the_expiry_times_of_fields_replicate_no_value() {
    let (mut primary, request) = (linked_node(), once(2, 0, 0, "HGETEX hash EX 200 FIELDS 2 a b"));
    primary.run("HSET hash a value");
    primary.take_replicated_commands();
    let commands = ["HGET hash a", "HEXPIRE hash 100 FIELDS 1 a"];
    let replies = [run_transaction(&mut primary, &commands), primary.run(&request)];
    assert!(!primary.take_replicated_commands().contains("value"));
    let mut successor = node_with_records_of(&primary);
    let failed = successor.run(&request);
    assert!(failed.starts_with("-NOACK The value has changed"), "{failed} instead of {replies:?}");
    successor.run("HSET hash a value");
    assert_eq!([run_transaction(&mut successor, &commands), successor.run(&request)], replies);
    assert_eq!(successor.run("HTTL hash FIELDS 1 a"), "*1\r\n:-1\r\n");
}

#[test]
fn transaction_that_only_reads_and_sets_expiry_times_replicates_no_value() {
    let (mut primary, commands) = (linked_node(), ["GET text", "LLEN text", "EXPIRE text 100"]);
    let replies = run_transaction(&mut primary, &commands);
    assert!(!primary.take_replicated_commands().contains("$5\r\nvalue"));
    let mut successor = node_with_records_of(&primary);
    let failed = run_transaction(&mut successor, &commands);
    assert!(
        failed.starts_with("*3\r\n-NOACK The value has changed") && failed.ends_with(":1\r\n"),
        "{failed}"
    );
    successor.run("SET text value");
    assert_eq!(run_transaction(&mut successor, &commands), replies);
    assert_eq!(successor.run("TTL text"), ":-1\r\n");
}

#[test]
fn transaction_that_changes_a_value_replicates_its_whole_reply() {
    let (mut primary, commands) = (linked_node(), ["GET text", "DEL text"]);
    let replies = run_transaction(&mut primary, &commands);
    assert_eq!(run_transaction(&mut node_with_records_of(&primary), &commands), replies);
}
