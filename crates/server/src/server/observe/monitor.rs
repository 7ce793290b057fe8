//! MONITOR: streams one line per executed command to monitoring clients.

use std::io::Write;

use pycluster_protocol::{CommandSpec, Flags};
use pycluster_resp::{Args, Reply};

use crate::clients::{Session, SessionFlags};
use crate::observe::redaction;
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
    // A client of a Redis port has not sent its link's handshake.
    let is_handshake =
        spec.name == "auth" && args.len() > 3 && session.flags.contains(SessionFlags::PROXY_LINK);
    if !spec.flags.intersects(Flags::SKIP_MONITOR | Flags::ADMIN) && !is_handshake {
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
