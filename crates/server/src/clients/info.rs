//! Formats a client as a line of CLIENT LIST.

use std::io::Write;

use pycluster_protocol::{CommandSpec, SubscriptionKind};
use pycluster_resp::{Args, Protocol, Reply, truncate_at_nul};
use pycluster_system::clock::Now;

use super::{Client, Interest, Session, SessionFlags};

/// The size of a Redis client's fixed reply buffer (`obl`). Further output counts as `omem`.
const FIXED_OUTPUT_BYTES_MAX: usize = 16 << 10;

/// The data for one line of CLIENT LIST: the session plus buffer and socket state.
pub struct ClientInfo<'a> {
    pub session: &'a Session,
    command: Option<&'static CommandSpec>,
    protocol: Protocol,
    input_bytes: usize,
    input_free_bytes: usize,
    args_bytes: usize,
    reply: &'a Reply,
    interest: Interest,
    total_bytes: usize,
}

impl<'a> ClientInfo<'a> {
    /// Describes the client whose command is running.
    pub fn for_running_client(
        session: &'a Session,
        spec: &'static CommandSpec,
        args: Args<'_>,
        reply: &'a Reply,
    ) -> Self {
        let args_bytes = args.iter_from(0).map(<[u8]>::len).sum();
        Self {
            session,
            command: Some(spec),
            protocol: reply.protocol,
            input_bytes: 0,
            input_free_bytes: 0,
            args_bytes,
            reply,
            interest: Interest { read: true, write: false },
            total_bytes: size_of::<Client>() + args_bytes + reply.queue.memory_bytes(),
        }
    }

    /// Describes a client other than the running one.
    pub fn for_other_client(client: &'a Client) -> Self {
        Self {
            session: &client.session,
            command: client.session.last_command,
            protocol: client.reply.protocol,
            input_bytes: client.input_bytes(),
            input_free_bytes: client.input.capacity() - client.input.len(),
            args_bytes: client.parser.memory_bytes(),
            reply: &client.reply,
            interest: client.interest,
            total_bytes: client.memory_bytes(),
        }
    }

    /// Appends the line to `out`, with the fields in Valkey's order.
    pub fn write(&self, now: Now, out: &mut Vec<u8>) {
        let session = self.session;
        let seconds_since = |then_us: u64| now.monotonic_us.saturating_sub(then_us) / 1_000_000;
        let queue = &self.reply.queue;
        let mut field = |name: &str, value: &dyn std::fmt::Display| {
            // Writing to a Vec can't fail.
            let _ = write!(out, "{name}={value} ");
        };
        field("id", &session.id);
        field("addr", &session.address);
        field("laddr", &session.local_address);
        field("fd", &session.fd);
        field("name", &display_text(&session.name));
        field("age", &seconds_since(session.created.monotonic_us));
        field("idle", &seconds_since(session.last_used_us));
        field("flags", &session.flag_letters());
        field("capa", &if session.flags.contains(SessionFlags::CAPA_REDIRECT) { "r" } else { "" });
        field("db", &session.db);
        for (name, topic) in [
            ("sub", SubscriptionKind::Channel),
            ("psub", SubscriptionKind::Pattern),
            ("ssub", SubscriptionKind::Shard),
        ] {
            field(name, &session.subscriptions_len(topic));
        }
        let transaction = session.transaction.as_deref();
        let queued = transaction.filter(|_| session.flags.contains(SessionFlags::MULTI));
        field("multi", &queued.map_or(-1, |transaction| transaction.commands().len() as i64));
        field("watch", &transaction.map_or(0, |transaction| transaction.watches_len()));
        field("qbuf", &self.input_bytes);
        field("qbuf-free", &self.input_free_bytes);
        field("argv-mem", &self.args_bytes);
        field("multi-mem", &transaction.map_or(0, |transaction| transaction.len_bytes()));
        field("rbs", &queue.tail_capacity());
        field("rbp", &queue.tail_capacity());
        // Saturate, because some of the chunks may already have been sent.
        let fixed_bytes = queue.len().saturating_sub(queue.chunk_bytes()).min(FIXED_OUTPUT_BYTES_MAX);
        field("obl", &fixed_bytes);
        field("oll", &queue.chunk_count());
        field("omem", &(queue.len() - fixed_bytes));
        field("tot-mem", &self.total_bytes);
        field(
            "events",
            &match (self.interest.read, self.interest.write) {
                (true, true) => "rw",
                (true, false) => "r",
                (false, true) => "w",
                (false, false) => "",
            },
        );
        field("cmd", &self.command.map_or("NULL", |spec| spec.name));
        field("user", &String::from_utf8_lossy(session.user.name()));
        let redirection = session.tracking.as_ref().map(|tracking| tracking.redirection);
        field("redir", &redirection.map_or(-1, |to| to.map_or(0, |to| to.id as i64)));
        field("resp", &if self.protocol == Protocol::Resp3 { 3 } else { 2 });
        field("lib-name", &display_text(&session.lib_name));
        field("lib-ver", &display_text(&session.lib_version));
        field("tot-net-in", &session.bytes_in);
        field("tot-net-out", &session.bytes_out);
        field("tot-cmds", &session.commands_total);
        out.pop();
        out.push(b'\n');
    }
}

/// Converts a client-supplied name for display. It has been validated as printable up to its first NUL.
fn display_text(text: &[u8]) -> std::borrow::Cow<'_, str> {
    String::from_utf8_lossy(truncate_at_nul(text))
}
