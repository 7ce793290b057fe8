//! Tests of `renamed` on a running node.

use pycluster_commands::registry;
use pycluster_commands::testing::Node;

#[test]
fn renamed_command_replicates_under_its_original_name() {
    let mut node = Node::standalone();
    let renamed = node.core.server.commands.renamed.insert(Box::default());
    assert!(!renamed.rename(registry(), b"nosuch", b"x"));
    for (command, name) in [("flushall", ""), ("set", "put"), ("GET", "SET"), ("xgroup", "xg")] {
        assert!(renamed.rename(registry(), command.as_bytes(), name.as_bytes()));
    }
    node.expect(&[
        ("PUT a 1", "+OK\r\n"),
        ("set a", "$1\r\n1\r\n"),
        ("GET a", "-ERR unknown command 'GET', with args beginning with: 'a' \r\n"),
        ("FLUSHALL", "-ERR unknown command 'FLUSHALL', with args beginning with: \r\n"),
    ]);
    node.enable_replication();
    node.expect_replicated(&[
        ("PUT a 1", "SELECT 0; set a 1"),
        ("XG CREATE s g 0 MKSTREAM", "xgroup CREATE s g 0 MKSTREAM"),
        ("APPEND a 2", "append a 2"),
    ]);
}

#[test]
fn renamed_command_is_forwarded_to_python_under_its_original_name() {
    let mut node = Node::standalone();
    let renamed = node.core.server.commands.renamed.insert(Box::default());
    for (command, name) in [("shutdown", "halt"), ("config", "cfg"), ("replicaof", "SHUTDOWN")] {
        assert!(renamed.rename(registry(), command.as_bytes(), name.as_bytes()));
    }
    for (request, expected) in [
        ("Halt nosave", "SHUTDOWN nosave"),
        ("cfg rewrite", "CONFIG REWRITE"),
        ("shutdown no one", "REPLICAOF no one"),
    ] {
        node.run(request);
        let requests = node.core.server.waiting.control.take_unfetched_requests();
        assert_eq!(requests.len(), 1, "{request}");
        assert_eq!(String::from_utf8(requests[0].argv.join(&b' ')).unwrap(), expected);
    }
}
