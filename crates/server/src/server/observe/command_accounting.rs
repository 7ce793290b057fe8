//! Updates statistics and logs after a command has run.

use pycluster_protocol::{CommandSpec, Flags};
use pycluster_resp::Args;
use pycluster_system::clock::ticks_to_ns;

use crate::clients::{Session, WaitReason};
use crate::observe::{LatencyEvent, LogKind};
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
                server.now.unix_us,
                value,
                session,
                (server.commands.registry, command.spec),
                command.args,
            );
        }
    }
}
