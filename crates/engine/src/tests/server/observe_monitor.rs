//! Tests of `server::observe::monitor` on a running node.

use pycluster_commands::testing::Node;
use pycluster_server::clients::SessionFlags;

/// Returns a node whose second client is a monitor, and a function that drains the monitor's output.
fn monitored_node() -> (Node, Vec<std::os::unix::net::UnixStream>, impl Fn(&mut Node) -> String) {
    let mut node = Node::standalone();
    let sockets = node.connect_extra_clients(1);
    let key = node.core.server.clients.keys()[0];
    node.core.server.monitoring.monitors.push(key);
    node.core.server.clients.get_mut(key).expect("the monitor should be connected").session.flags =
        SessionFlags::MONITOR;
    let drain_output = move |node: &mut Node| {
        let reply =
            &mut node.core.server.clients.get_mut(key).expect("the monitor should be connected").reply;
        let bytes: Vec<u8> = reply.queue.io_slices().iter().flat_map(|slice| slice.to_vec()).collect();
        reply.queue.clear();
        String::from_utf8(bytes).unwrap()
    };
    (node, sockets, drain_output)
}

#[test]
fn executed_commands_are_reported_with_quoted_arguments() {
    let (mut node, _sockets, drain_output) = monitored_node();
    node.run_binary(&[b"set", b"k", b"a \"b\"\\\r\n\t\x07\x08\x00\xff~"]);
    assert_eq!(
        drain_output(&mut node),
        "+1700000000.000000 [0 127.0.0.1:5000] \"set\" \"k\" \"a \\\"b\\\"\\\\\\r\\n\\t\\a\\b\\x00\\xff~\"\r\n"
    );
    node.run("SELECT 1");
    assert_eq!(drain_output(&mut node), "+1700000000.000000 [1 127.0.0.1:5000] \"SELECT\" \"1\"\r\n");
    for command in ["NOSUCH", "GET", "CLIENT LIST", "MONITOR"] {
        node.run(command);
    }
    assert_eq!(drain_output(&mut node), "");
}

#[test]
fn passwords_are_redacted() {
    let (mut node, _sockets, drain_output) = monitored_node();
    for command in
        ["AUTH secret", "AUTH user secret", "HELLO 2 SETNAME auth AUTH user secret", "HELLO 2 auth a"]
    {
        node.run(command);
        let line = drain_output(&mut node);
        assert!(line.contains("(redacted)") && !line.contains("secret") && !line.contains("user"), "{line}");
    }
    node.run("HELLO 2 AUTH user secret SETNAME me");
    assert!(
        drain_output(&mut node)
            .ends_with("\"HELLO\" \"2\" \"AUTH\" \"(redacted)\" \"(redacted)\" \"SETNAME\" \"me\"\r\n")
    );
}

#[test]
fn monitor_sees_its_own_commands_and_cannot_access_keys() {
    let mut node = Node::standalone();
    node.expect(&[
        ("MONITOR", "+OK\r\n"),
        ("PING", "+PONG\r\n+1700000000.000000 [0 127.0.0.1:5000] \"PING\"\r\n"),
        ("MONITOR", ""),
        ("GET k", "-ERR Replica can't interact with the keyspace\r\n"),
        ("RESET", "+RESET\r\n"),
        ("GET k", "$-1\r\n"),
    ]);
}

#[test]
fn monitor_that_never_reads_is_disconnected_at_its_output_limit() {
    let (mut node, _sockets, _) = monitored_node();
    let limit_bytes = node.core.server.config.output_limits.pubsub.hard_bytes as usize;
    let mut sent_bytes = 0;
    while node.core.server.clients.others().all(|client| !client.session.flags.contains(SessionFlags::KILLED))
    {
        node.run_binary(&[b"ECHO", &[b'x'; 1 << 20]]);
        sent_bytes += 1 << 20;
        assert!(sent_bytes <= limit_bytes + (2 << 20));
    }
    assert_eq!(node.core.server.monitoring.stats.output_buffer_limit_disconnections, 1);
    assert_eq!(node.core.server.clients.others().map(|client| client.reply.queue.len()).sum::<usize>(), 0);
}
