//! Tests of `server::observe::command_accounting` on a running node.

use pycluster_commands::testing::Node;
use pycluster_server::observe::LogKind;

fn log_entries(node: &Node, kind: LogKind) -> Vec<String> {
    let entries = node.core.server.monitoring.command_logs.get(kind).entries();
    entries.map(|entry| String::from_utf8(entry.args.join(&b' ')).unwrap()).collect()
}

#[test]
fn slow_log_keeps_commands_over_the_threshold_newest_first() {
    let mut node = Node::standalone();
    node.run("CONFIG SET slowlog-log-slower-than 0 slowlog-max-len 2");
    node.run("SET k 1");
    node.run("CLIENT SETNAME me");
    node.run("GET k");
    assert_eq!(log_entries(&node, LogKind::Slow), ["GET k", "CLIENT SETNAME me"]);
    let newest =
        node.core.server.monitoring.command_logs.get(LogKind::Slow).entries().next().unwrap().clone();
    assert_eq!((newest.id, newest.client_name), (3, b"me".to_vec()));
    node.run("CONFIG SET slowlog-log-slower-than -1");
    node.run("GET k");
    assert_eq!(log_entries(&node, LogKind::Slow), ["GET k", "CLIENT SETNAME me"]);
}

#[test]
fn large_requests_and_replies_are_logged_by_wire_size() {
    let mut node = Node::standalone();
    node.run("CONFIG SET commandlog-reply-larger-than 14 commandlog-request-larger-than 34");
    node.run("SET k 1234567");
    node.run("SET k 12345678");
    node.run("GET k");
    node.run("SET k 1");
    let settings = "CONFIG SET commandlog-reply-larger-than 14 commandlog-request-larger-than 34";
    assert_eq!(log_entries(&node, LogKind::LargeRequest), ["SET k 12345678", settings]);
    assert_eq!(log_entries(&node, LogKind::LargeReply), ["GET k"]);
    let request =
        node.core.server.monitoring.command_logs.get(LogKind::LargeRequest).entries().next().unwrap();
    assert_eq!(request.value, "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$8\r\n12345678\r\n".len() as u64);
}

#[test]
fn logged_arguments_are_truncated_and_redacted() {
    let mut node = Node::standalone();
    node.run("CONFIG SET slowlog-log-slower-than 0 primaryauth secret");
    node.run(&format!("SET k {}", "a".repeat(151)));
    node.run(&format!("EXISTS {}", "k ".repeat(40).trim_end()));
    node.run("AUTH user secret");
    let logged = log_entries(&node, LogKind::Slow);
    assert_eq!(logged[0], "AUTH (redacted) (redacted)");
    assert_eq!(logged[1], format!("EXISTS {}... (10 more arguments)", "k ".repeat(30)));
    assert_eq!(logged[2], format!("SET k {}... (23 more bytes)", "a".repeat(128)));
    assert_eq!(logged[3], "CONFIG SET slowlog-log-slower-than 0 primaryauth (redacted)");
}
