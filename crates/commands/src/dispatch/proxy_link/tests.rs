//! Tests of the node's side of a proxy's link. `tests/proxy/` covers the proxy itself.

use std::collections::BTreeSet;

use pycluster_protocol::proxy_link::SHARED_BYTES_MAX;
use pycluster_protocol::proxy_token;
use pycluster_server::clients::{SessionFlags, WaitReason, WritePause};

use crate::testing::Node;

fn handshake(node: &mut Node, token: &str, certificate_users: &str, login: &[&str]) -> String {
    node.core.server.access.internal_secret = b"secret".to_vec();
    let command =
        [&["AUTH", "internal connection", "PROXY", token, certificate_users, "0", "resp2 shared"], login]
            .concat();
    let command: Vec<_> = command.into_iter().map(str::as_bytes).collect();
    String::from_utf8(node.run_binary(&command)).unwrap()
}

fn token(certificate_users: &str) -> String {
    proxy_token(b"secret", &"b".repeat(40), certificate_users.as_bytes())
}

fn linked_node() -> Node {
    let mut node = Node::standalone();
    assert_eq!(handshake(&mut node, &token(""), "", &[]), "$7\r\ndefault\r\n");
    node
}

fn is_closed(node: &Node) -> bool {
    node.session.flags.contains(SessionFlags::CLOSE_AFTER_REPLY)
}

#[test]
fn handshake_needs_a_token_for_the_same_certificate_users_and_a_valid_login() {
    for (token, users, login, expected) in [
        (token("ada"), "ada", &[][..], "$3\r\nada"),
        (token(""), "", &["ada", "password"], "$3\r\nada"),
        (token(""), "ada", &[], "-TRYAGAIN"),
        (String::new(), "", &[], "-TRYAGAIN"),
        (token(""), "", &["ada", "wrong"], "-WRONGPASS"),
    ] {
        let mut node = Node::standalone();
        node.run("ACL SETUSER ada on >password +@all");
        let reply = handshake(&mut node, &token, users, login);
        assert!(reply.starts_with(expected), "{reply}");
        assert_eq!(is_closed(&node), expected.starts_with('-'));
    }
}

#[test]
fn password_that_is_set_later_applies_to_an_anonymous_link() {
    let mut node = linked_node();
    node.run("CONFIG SET requirepass password");
    for command in ["GET k", "MEMCACHED text get k"] {
        assert_eq!(node.run(command), "-NOAUTH Authentication required.\r\n");
    }
    let login = ["MEMCACHED", "text", "set", "login", "default password", "0", "0", "16"];
    assert!(node.run_binary(&login.map(str::as_bytes)).starts_with(b"-NOAUTH"));
    assert!(node.run("GET k").starts_with("-NOAUTH"));
}

#[test]
fn only_a_rejection_that_the_proxy_retries_closes_the_link() {
    let mut node = linked_node();
    node.run("CONFIG SET min-replicas-to-write 1");
    assert!(node.run("SET k v").starts_with("-NOREPLICAS"));
    assert_eq!(
        node.run_binary(&[b"EVAL", b"return redis.error_reply('MOVED 1 a:1')", b"0"]),
        b"-MOVED 1 a:1\r\n"
    );
    assert!(!is_closed(&node));
    node.core.set_primary("there", 1);
    assert!(node.run("GET k").starts_with("?READONLY"));
    assert!(is_closed(&node));
}

#[test]
fn large_reply_is_withheld_unless_its_request_has_a_token() {
    let mut node = linked_node();
    node.run_binary(&[b"SET", b"k", &vec![b'x'; SHARED_BYTES_MAX]]);
    node.expect(&[("GET k", "?LARGE\r\n"), ("MEMCACHED text get k", "?LARGE\r\n")]);
    let once = format!("ONCE {:012x}7000{:016x} 0 0", node.core.server.now.unix_ms(), 1);
    assert!(node.run(&format!("{once} GETDEL k")).len() > SHARED_BYTES_MAX);
    assert!(!is_closed(&node));
}

#[test]
fn memcached_request_with_a_token_runs_once() {
    let mut node = linked_node();
    node.run("SET n 1");
    let once = format!("ONCE {:012x}7000{:016x}", node.core.server.now.unix_ms(), 1);
    for (sequence, response) in [(0, "6"), (0, "6"), (1, "11")] {
        let expected = format!("${}\r\n{response}\r\n\r\n", response.len() + 2);
        assert_eq!(node.run(&format!("{once} {sequence} 0 MEMCACHED text incr n 5")), expected);
    }
    assert!(Node::standalone().run("MEMCACHED text get n").starts_with("-ERR unknown command"));
}

#[test]
fn scan_returns_each_key_once_and_restarts_a_slot_for_a_foreign_cursor() {
    let mut node = linked_node();
    for number in 0..3_000 {
        node.run(&format!("SET {{{}}}{number} v", number % 2));
    }
    let mut scan = |cursor: u64| {
        let reply = node.run(&format!("SCAN {cursor} COUNT 10"));
        let keys: Vec<_> = reply.lines().filter(|line| line.starts_with('{')).map(str::to_owned).collect();
        (reply.lines().nth(2).unwrap().parse::<u64>().unwrap(), keys)
    };
    let (mut cursors, mut found) = (vec![0], Vec::new());
    loop {
        let (cursor, keys) = scan(cursors[cursors.len() - 1]);
        found.extend(keys);
        if cursor == 0 {
            break;
        }
        cursors.push(cursor);
    }
    assert_eq!((found.len(), found.iter().collect::<BTreeSet<_>>().len()), (3_000, 3_000));
    assert!(cursors.len() > 20 && cursors.iter().all(|cursor| *cursor < 1 << 53));
    let within_slot = *cursors.iter().rfind(|cursor| **cursor >= 1 << 30).unwrap();
    assert_eq!(scan(within_slot ^ 1 << 40).1, scan(within_slot % (1 << 14)).1);
}

#[test]
fn request_that_would_wait_for_the_disk_is_refused() {
    const REJECTION: &str = "?DISKWAIT its primary waits for the disk\r\n";
    for (request, reply) in [
        ("GET k", "$1\r\nv\r\n"),
        ("MEMCACHED text gat 0 k", "?DISKREAD\r\n"),
        ("SET k w", REJECTION),
        ("PUBLISH c m", ":0\r\n"),
        ("ONCE session 0 0 MEMCACHED text incr k 1", REJECTION),
    ] {
        let mut node = linked_node();
        node.run("SET k v");
        node.session.flags.insert(SessionFlags::NO_DISK_WAIT);
        node.core.server.waiting.pauses.pause_writes(WritePause::DISK, &mut node.core.keyspace);
        assert_eq!(node.run(request), reply, "{request}");
        assert_eq!((is_closed(&node), node.session.waiting), (reply == REJECTION, WaitReason::No));
    }
}

#[test]
fn link_without_the_handshake_option_waits_for_the_disk() {
    let mut node = linked_node();
    node.core.server.waiting.pauses.pause_writes(WritePause::DISK, &mut node.core.keyspace);
    assert_eq!((&node.run("SET k v")[..], node.session.waiting), ("", WaitReason::Pause));
}
