//! MONITOR: streams one line per executed command to monitoring clients.

use std::io::Write;

use crate::clients::{Session, SessionFlags};
use crate::command_table::{CommandSpec, Flags};
use crate::observe::redaction;
use crate::resp::{Args, Reply};
use crate::server::Server;

/// Sends a script invocation to the monitors before the script runs, so that the invocation precedes the
/// script's commands. Takes the same arguments as [`feed_monitors`].
#[cold]
pub fn feed_monitors_before_script(
    server: &mut Server,
    session: &Session,
    reply: &mut Reply,
    spec: &CommandSpec,
    args: Args<'_>,
) {
    // A suspended script that resumes was already reported when it started.
    if spec.flags.contains(Flags::SKIP_MONITOR | Flags::NO_MANDATORY_KEYS)
        && !server.scripting.scripts.is_busy()
    {
        feed(server, session, reply, spec, args);
    }
}

/// Sends an executed command to the monitors. `session` and `reply` belong to the client that ran it.
pub fn feed_monitors(
    server: &mut Server,
    session: &Session,
    reply: &mut Reply,
    spec: &CommandSpec,
    args: Args<'_>,
) {
    if !spec.flags.intersects(Flags::SKIP_MONITOR | Flags::ADMIN) {
        feed(server, session, reply, spec, args);
    }
}

fn feed(server: &mut Server, session: &Session, reply: &mut Reply, spec: &CommandSpec, args: Args<'_>) {
    let line = format_monitor_line(server, session, spec, args);
    if session.flags.contains(SessionFlags::MONITOR) {
        reply.raw(&line);
    }
    let monitors = std::mem::take(&mut server.monitoring.monitors);
    for key in &monitors {
        server.send_unsolicited(*key, &line);
    }
    server.monitoring.monitors = monitors;
}

/// Formats `+<Unix time> [<database> <address>] "<arg>"
/// ...`. Commands run by a script have the address `lua`.
fn format_monitor_line(server: &Server, session: &Session, spec: &CommandSpec, args: Args<'_>) -> Vec<u8> {
    let now = server.now;
    let (seconds, microseconds) = (now.unix_us / 1_000_000, now.unix_us % 1_000_000);
    let mut line = Vec::with_capacity(128);
    // Writing to a Vec can't fail.
    let address = if session.is_script { "lua" } else { &session.address };
    let _ = write!(line, "+{seconds}.{microseconds:06} [{} {address}]", session.db);
    for arg in redaction::redacted_args(server.commands.registry, spec, args) {
        line.push(b' ');
        push_quoted(&mut line, arg);
    }
    line.extend_from_slice(b"\r\n");
    line
}

/// Appends an argument in quotes, escaping everything except printable ASCII.
fn push_quoted(out: &mut Vec<u8>, arg: &[u8]) {
    out.push(b'"');
    for byte in arg {
        match byte {
            b'"' | b'\\' => out.extend_from_slice(&[b'\\', *byte]),
            b'\n' => out.extend_from_slice(b"\\n"),
            b'\r' => out.extend_from_slice(b"\\r"),
            b'\t' => out.extend_from_slice(b"\\t"),
            0x07 => out.extend_from_slice(b"\\a"),
            0x08 => out.extend_from_slice(b"\\b"),
            b' '..=b'~' => out.push(*byte),
            _ => {
                let _ = write!(out, "\\x{byte:02x}");
            }
        }
    }
    out.push(b'"');
}

#[cfg(test)]
mod tests {
    use crate::clients::SessionFlags;
    use crate::testing::Node;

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
            assert!(
                line.contains("(redacted)") && !line.contains("secret") && !line.contains("user"),
                "{line}"
            );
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
        while node
            .core
            .server
            .clients
            .others()
            .all(|client| !client.session.flags.contains(SessionFlags::KILLED))
        {
            node.run_binary(&[b"ECHO", &[b'x'; 1 << 20]]);
            sent_bytes += 1 << 20;
            assert!(sent_bytes <= limit_bytes + (2 << 20));
        }
        assert_eq!(node.core.server.monitoring.stats.output_buffer_limit_disconnections, 1);
        assert_eq!(
            node.core.server.clients.others().map(|client| client.reply.queue.len()).sum::<usize>(),
            0
        );
    }
}
