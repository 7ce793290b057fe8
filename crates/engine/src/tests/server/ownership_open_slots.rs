//! Tests of `cluster::ownership::open_slots` on a running node.

use pycluster_commands::testing::Node;
use pycluster_resp::slot::SLOT_COUNT;
use pycluster_server::clients::SessionFlags;
use pycluster_server::cluster::ownership::Topology;

const TRYAGAIN_REPLY: &str = "-TRYAGAIN Multiple keys request during rehashing of slot\r\n";
const MOVED_REPLY: &str = "-MOVED 15495 there:2\r\n";
const ASK_REPLY: &str = "-ASK 15495 there:2\r\n";

/// Returns a node that has the key `{a}here` in the open slot 15495.
fn node(is_import: bool) -> Node {
    let mut node = Node::cluster_member();
    let topology = |owner: u16| {
        let owners: Vec<u8> = (0..SLOT_COUNT).flat_map(|_| owner.to_le_bytes()).collect();
        let endpoints = vec![("here".to_owned(), 1), ("there".to_owned(), 2)];
        Topology::new(&owners, endpoints, Some(0), false, None).unwrap()
    };
    node.core.server.ownership.topology = topology(0);
    node.run("SET {a}here 1");
    node.core.server.ownership.topology =
        topology(u16::from(is_import)).with_open_slots(&[(15_495, 1, is_import)]).unwrap();
    node
}

#[test]
fn source_replies_ask_only_for_migrated_keys() {
    node(false).expect(&[
        ("GET {a}here", "$1\r\n1\r\n"),
        ("GET {a}gone", ASK_REPLY),
        ("SET {a}gone 1", ASK_REPLY),
        ("MGET {a}here {a}gone", TRYAGAIN_REPLY),
        ("MGET {a}gone {a}too", ASK_REPLY),
        ("MULTI", "+OK\r\n"),
        ("GET {a}gone", "+QUEUED\r\n"),
        ("EXEC", ASK_REPLY),
        ("MULTI", "+OK\r\n"),
        ("GET {a}gone", "+QUEUED\r\n"),
        ("GET {a}here", "+QUEUED\r\n"),
        ("EXEC", TRYAGAIN_REPLY),
        ("EXEC", "-ERR EXEC without MULTI\r\n"),
    ]);
}

#[test]
fn target_serves_only_clients_that_send_asking() {
    node(true).expect(&[
        ("GET {a}here", MOVED_REPLY),
        ("ASKING", "+OK\r\n"),
        ("GET {a}here", "$1\r\n1\r\n"),
        ("GET {a}here", MOVED_REPLY),
        ("ASKING", "+OK\r\n"),
        ("SET {a}new 1", "+OK\r\n"),
        ("ASKING", "+OK\r\n"),
        ("MGET {a}here {a}there", TRYAGAIN_REPLY),
        ("ASKING", "+OK\r\n"),
        ("MGET {a}here {a}new", "*2\r\n$1\r\n1\r\n$1\r\n1\r\n"),
    ]);
}

#[test]
fn asking_applies_to_one_command_or_one_transaction() {
    let mut node = node(true);
    node.expect(&[
        ("ASKING", "+OK\r\n"),
        ("MULTI", "+OK\r\n"),
        ("SET {a}here 2", "+QUEUED\r\n"),
        ("INCR {a}here", "+QUEUED\r\n"),
        ("EXEC", "*2\r\n+OK\r\n:3\r\n"),
        ("GET {a}here", MOVED_REPLY),
        ("ASKING", "+OK\r\n"),
        ("NOTHING", "-ERR unknown command 'NOTHING', with args beginning with: \r\n"),
        ("GET {a}here", MOVED_REPLY),
    ]);
    assert!(!node.session.flags.contains(SessionFlags::ASKING));
}
