//! Updates statistics and logs after a command has run.

use crate::clients::{Session, WaitReason};
use crate::clock::ticks_to_ns;
use crate::command_table::{CommandSpec, Flags};
use crate::observe::{LatencyEvent, LogKind};
use crate::resp::Args;
use crate::server::Server;

/// After a command that took at least this long, the cached time is refreshed for the next client.
const TIME_REFRESH_THRESHOLD_NS: u64 = 1_000_000;

/// A command that has finished executing.
#[derive(Clone, Copy)]
pub struct FinishedCommand<'a> {
    pub spec: &'static CommandSpec,
    /// The command's index in the registry.
    pub id: usize,
    pub args: Args<'a>,
    pub failed: bool,
    /// The execution time in clock ticks.
    pub ticks: u64,
    pub reply_bytes: u64,
}

/// Updates the statistics for a command, and logs it if it exceeds a threshold.
#[inline(always)]
pub fn on_command_finished(server: &mut Server, session: &mut Session, command: &FinishedCommand<'_>) {
    session.last_command = Some(command.spec);
    session.commands_total += 1;
    server.monitoring.stats.commands_processed += 1;
    if let Some(count) = server.monitoring.stats.commands_by_database.get_mut(session.db) {
        *count += 1;
    }
    let mut ns = ticks_to_ns(command.ticks);
    if ns >= TIME_REFRESH_THRESHOLD_NS {
        server.is_time_stale = true;
    }
    if let WaitReason::Until(until_us) = session.waiting {
        // Count the time for which the client sleeps as execution time.
        ns = ns.saturating_add(until_us.saturating_sub(server.now.monotonic_us).saturating_mul(1_000));
    }
    let stats = server.monitoring.stats.command(command.id);
    stats.calls += 1;
    stats.ticks += command.ticks;
    stats.failed += u64::from(command.failed);
    if server.config.latency_tracking {
        stats.latency.get_or_insert_default().record(ns);
    }
    let (us, config) = (ns / 1_000, &server.config);
    // Cast to unsigned, a negative threshold is larger than any real value, which disables the log.
    if us >= config.slow_log.threshold as u64
        || command.reply_bytes >= config.large_reply_log.threshold as u64
        || command.args.may_reach_size(config.large_request_log.threshold as u64)
        || server.monitoring.inspects_all_commands
    {
        inspect_command(server, session, command, us);
    }
}

#[cold]
fn inspect_command(server: &mut Server, session: &Session, command: &FinishedCommand<'_>, us: u64) {
    let is_fast = command.spec.flags.contains(Flags::FAST);
    let event = if is_fast { LatencyEvent::FastCommand } else { LatencyEvent::Command };
    server.record_latency(event, us);
    server.record_keys(session, command);
    if command.spec.flags.contains(Flags::SKIP_COMMANDLOG) {
        return;
    }
    let unix_s = server.now.unix_ms() / 1_000;
    let may_be_large = command.args.may_reach_size(server.config.large_request_log.threshold as u64);
    let values = [
        (LogKind::Slow, us),
        (LogKind::LargeRequest, if may_be_large { command.args.wire_bytes() } else { 0 }),
        (LogKind::LargeReply, command.reply_bytes),
    ];
    for (kind, value) in values {
        let limits = kind.limits(&server.config);
        if value >= limits.threshold as u64 {
            let log = server.monitoring.command_logs.get_mut(kind);
            log.push(
                limits.max_len,
                unix_s,
                value,
                session,
                (server.commands.registry, command.spec),
                command.args,
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::observe::LogKind;
    use crate::testing::Node;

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
}
