//! SLOWLOG and COMMANDLOG: logs of slow commands, large requests and large replies.

use pycluster_protocol::{CommandError, Flags, Group};
use pycluster_resp::parse_i64;
use pycluster_server::clients::SessionFlags;
use pycluster_server::observe::LogKind;

use crate::call::{Call, CommandResult};
use crate::shared::help;
use crate::{Command, Handler};

/// The number of entries that SLOWLOG GET returns by default.
const COUNT_DEFAULT: usize = 10;

/// SLOWLOG GET [count]
fn slowlog_get(call: &mut Call<'_>) -> CommandResult {
    let count = match call.args.len() {
        2 => COUNT_DEFAULT,
        3 => parse_count(call, 2)?,
        _ => return Err(CommandError::unknown_subcommand_or_arity("SLOWLOG", call.args.get(1))),
    };
    reply_entries(call, LogKind::Slow, count);
    Ok(())
}

/// SLOWLOG LEN
fn slowlog_len(call: &mut Call<'_>) -> CommandResult {
    reply_length(call, LogKind::Slow);
    Ok(())
}

/// SLOWLOG RESET
fn slowlog_reset(call: &mut Call<'_>) -> CommandResult {
    clear(call, LogKind::Slow);
    Ok(())
}

/// COMMANDLOG GET count <SLOW | LARGE-REQUEST | LARGE-REPLY>
fn get(call: &mut Call<'_>) -> CommandResult {
    // Redis validates the count first.
    let count = parse_count(call, 2)?;
    let kind = parse_log_kind(call, 3)?;
    reply_entries(call, kind, count);
    Ok(())
}

/// COMMANDLOG LEN <SLOW | LARGE-REQUEST | LARGE-REPLY>
fn len(call: &mut Call<'_>) -> CommandResult {
    let kind = parse_log_kind(call, 2)?;
    reply_length(call, kind);
    Ok(())
}

/// COMMANDLOG RESET <SLOW | LARGE-REQUEST | LARGE-REPLY>
fn reset(call: &mut Call<'_>) -> CommandResult {
    let kind = parse_log_kind(call, 2)?;
    clear(call, kind);
    Ok(())
}

/// Parses argument `index` as a number of entries. -1 means all.
fn parse_count(call: &Call<'_>, index: usize) -> Result<usize, CommandError> {
    match parse_i64(call.args.get(index)) {
        Some(-1) => Ok(usize::MAX),
        Some(count) if count >= 0 => Ok(count as usize),
        _ => Err(CommandError::from_static("ERR count should be greater than or equal to -1")),
    }
}

fn parse_log_kind(call: &Call<'_>, index: usize) -> Result<LogKind, CommandError> {
    LogKind::from_name(call.args.get(index)).ok_or(CommandError::from_static(
        "ERR type should be one of the following: slow, large-request, large-reply",
    ))
}

fn reply_entries(call: &mut Call<'_>, kind: LogKind, count: usize) {
    let log = call.server.monitoring.command_logs.get(kind);
    let is_merged = call.server.identity.cluster && call.session.flags.contains(SessionFlags::PROXY_LINK);
    call.reply.array(log.len().min(count));
    for entry in log.entries().take(count) {
        call.reply.array(6);
        call.reply.integer(if is_merged { entry.cluster_id } else { entry.id as i64 });
        call.reply.integer(entry.unix_s);
        call.reply.integer(entry.value as i64);
        call.reply.array(entry.args.len());
        entry.args.iter().for_each(|arg| call.reply.bulk(arg));
        call.reply.bulk(entry.address.as_bytes());
        call.reply.bulk(&entry.client_name);
    }
}

fn reply_length(call: &mut Call<'_>, kind: LogKind) {
    call.reply.integer(call.server.monitoring.command_logs.get(kind).len() as i64);
}

fn clear(call: &mut Call<'_>, kind: LogKind) {
    call.server.monitoring.command_logs.get_mut(kind).clear();
    call.reply.ok();
}

const ADMIN_FLAGS: Flags = Flags::ADMIN.union(Flags::LOADING).union(Flags::STALE);
const LOG_KIND_USAGE: &str = "<SLOW | LARGE-REQUEST | LARGE-REPLY>";

const fn row(name: &'static str, arity: i32, handler: Handler) -> Command {
    Command::new(name, arity, Group::Server, handler).flags(ADMIN_FLAGS)
}

const GET_TIPS: &[&str] = &["request_policy:all_nodes", "nondeterministic_output"];
const LEN_TIPS: &[&str] = &["request_policy:all_nodes", "response_policy:agg_sum", "nondeterministic_output"];
const RESET_TIPS: &[&str] = &["request_policy:all_nodes", "response_policy:all_succeeded"];

pub(super) const TABLE: &[Command] = &[
    Command::container(
        "slowlog",
        Group::Server,
        &[
            row("slowlog|get", -2, slowlog_get)
                .tips(GET_TIPS)
                .usage("[count]")
                .with_docs("2.2.12", "Return slow log entries, newest first. A count of -1 returns all."),
            help::row("slowlog|help", Group::Server, "6.2.0"),
            row("slowlog|len", 2, slowlog_len)
                .tips(LEN_TIPS)
                .with_docs("2.2.12", "Return the number of entries in the slow log."),
            row("slowlog|reset", 2, slowlog_reset)
                .tips(RESET_TIPS)
                .with_docs("2.2.12", "Clear the slow log."),
        ],
    )
    .with_docs("2.2.12", "Inspect and clear the slow log."),
    Command::container(
        "commandlog",
        Group::Server,
        &[
            row("commandlog|get", 4, get)
                .tips(GET_TIPS)
                .usage("count <SLOW | LARGE-REQUEST | LARGE-REPLY>")
                .with_docs(
                    "8.1.0",
                    "Return the entries of a command log, newest first. A count of -1 returns all.",
                ),
            help::row("commandlog|help", Group::Server, "8.1.0"),
            row("commandlog|len", 3, len)
                .tips(LEN_TIPS)
                .usage(LOG_KIND_USAGE)
                .with_docs("8.1.0", "Return the number of entries in a command log."),
            row("commandlog|reset", 3, reset)
                .tips(RESET_TIPS)
                .usage(LOG_KIND_USAGE)
                .with_docs("8.1.0", "Clear a command log."),
        ],
    )
    .with_docs("8.1.0", "Inspect and clear the logs of slow commands, large requests and large replies."),
];

#[cfg(test)]
mod tests {
    use crate::testing::Node;

    #[test]
    fn slowlog_lists_newest_first_and_can_be_reset() {
        let mut node = Node::standalone();
        node.run("CONFIG SET slowlog-log-slower-than 0");
        node.run("GET k");
        node.run("CONFIG SET slowlog-log-slower-than -1");
        node.expect(&[
            ("SLOWLOG LEN", ":2\r\n"),
            ("COMMANDLOG LEN slow", ":2\r\n"),
            ("SLOWLOG GET 0", "*0\r\n"),
            ("SLOWLOG GET -2", "-ERR count should be greater than or equal to -1\r\n"),
            (
                "SLOWLOG GET 1 2",
                "-ERR unknown subcommand or wrong number of arguments for 'GET'. Try SLOWLOG HELP.\r\n",
            ),
        ]);
        let reply = node.run("SLOWLOG GET -1");
        assert!(reply.starts_with("*2\r\n*6\r\n:1\r\n:1700000000\r\n:"), "{reply}");
        let second = "*2\r\n$3\r\nGET\r\n$1\r\nk\r\n$14\r\n127.0.0.1:5000\r\n$0\r\n\r\n*6\r\n:0\r\n";
        assert!(reply.contains(second), "{reply}");
        node.expect(&[("SLOWLOG RESET", "+OK\r\n"), ("SLOWLOG LEN", ":0\r\n")]);
    }

    #[test]
    fn commandlog_rejects_an_unknown_log_type() {
        let unknown = "-ERR type should be one of the following: slow, large-request, large-reply\r\n";
        Node::standalone().expect(&[
            ("COMMANDLOG GET 1 large-reply", "*0\r\n"),
            ("COMMANDLOG GET x junk", "-ERR count should be greater than or equal to -1\r\n"),
            ("COMMANDLOG GET 1 junk", unknown),
            ("COMMANDLOG LEN junk", unknown),
            ("COMMANDLOG RESET junk", unknown),
            ("COMMANDLOG RESET Large-Request", "+OK\r\n"),
        ]);
    }
}
