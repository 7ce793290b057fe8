//! Executes a command: calls its handler, then replicates its effects and updates the statistics.

use pycluster_protocol::{Entry, FirstKey};
use pycluster_resp::slot::SlotIndex;
use pycluster_resp::{Args, Reply};
use pycluster_server::Server;
use pycluster_server::clients::{Session, SessionFlags, WaitReason};
use pycluster_server::replication::UNASSIGNED_OFFSET;
use pycluster_server::server::clients::ExecutedCommand;
use pycluster_server::server::observe::{self, FinishedCommand};
use pycluster_store::keyspace::{Keys, Keyspace};
use pycluster_system::clock::ticks;

use crate::call::{Call, CommandResult};
use crate::handler;

/// The result of executing a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The request was executed. Its reply is written, or will be when the session's wait ends.
    Done,
    /// The request is blocked. It is executed again when the session's wait ends.
    Postponed,
}

/// Runs a command's handler and updates the statistics.
#[inline]
#[expect(clippy::too_many_arguments, reason = "both callers hold these as separate borrows")]
pub fn execute(
    keyspace: &mut Keyspace,
    server: &mut Server,
    session: &mut Session,
    reply: &mut Reply,
    args: Args<'_>,
    entry: Entry,
    slot: Option<SlotIndex>,
    first_key: Option<FirstKey>,
) -> Outcome {
    let run_handler = |call: &mut Call<'_>| handler(entry.id)(call);
    execute_with(keyspace, server, session, reply, args, entry, slot, first_key, run_handler)
}

/// Like [`execute`], but calls `run_handler` instead of the command's own handler.
#[inline]
#[expect(clippy::too_many_arguments, reason = "both callers hold these as separate borrows")]
pub(crate) fn execute_with(
    keyspace: &mut Keyspace,
    server: &mut Server,
    session: &mut Session,
    reply: &mut Reply,
    args: Args<'_>,
    entry: Entry,
    slot: Option<SlotIndex>,
    first_key: Option<FirstKey>,
    run_handler: impl FnOnce(&mut Call<'_>) -> CommandResult,
) -> Outcome {
    let spec = entry.spec;
    let is_monitored =
        !server.monitoring.monitors.is_empty() && !session.flags.contains(SessionFlags::RETRYING_BLOCKED);
    if is_monitored {
        observe::feed_monitors_before_script(server, session, reply, spec, args);
    }
    server.monitoring.heartbeat.begin_command(entry.id);
    let start = ticks();
    let now = server.now;
    let touch = !session.flags.contains(SessionFlags::NO_TOUCH);
    let is_replicated = server.stream.is_enabled()
        && !session.flags.intersects(SessionFlags::PRIMARY | SessionFlags::UNREPLICATED);
    let mut added_bytes = 0;
    if is_replicated {
        server.stream.begin_command();
        added_bytes = server.stream.added_bytes();
    }
    let mut call = Call {
        spec,
        args,
        keys: Keys::new(keyspace, session.db, now.unix_ms(), touch),
        reply,
        session,
        server,
        now,
        slot,
        first_key,
        dirty: 0,
        has_failed: false,
        is_replicated,
        has_custom_replication: false,
    };
    let mark = call.reply.mark();
    let queued_bytes = call.reply.queue.len();
    let result = run_handler(&mut call);
    let (dirty, failed) = (call.dirty, result.is_err() || call.has_failed);
    let mut has_written = false;
    if is_replicated {
        call.replicate_changes();
        has_written = server.stream.added_bytes() != added_bytes;
        if has_written {
            session.revealed_offset = UNASSIGNED_OFFSET;
        }
    }
    keyspace.stats.dirty += dirty;
    server.dispatch_changes(keyspace);
    server.monitoring.heartbeat.end_command();
    if server.defers_read_replies() {
        server.record_access(session, ExecutedCommand { spec, args, first_key, has_written });
    }
    session.last_command = Some(spec);
    if session.waiting == WaitReason::Keys {
        // MONITOR shows a blocked command when it arrives; the statistics count it when it completes.
        if is_monitored {
            observe::feed_monitors(server, session, reply, spec, args);
        }
        return Outcome::Postponed;
    }
    let end = ticks();
    server.monitoring.command_end_ticks = Some(end);
    let elapsed = end.wrapping_sub(start) + std::mem::take(&mut session.ticks_before_suspend);
    if matches!(session.waiting, WaitReason::Script | WaitReason::Snapshot) {
        session.ticks_before_suspend = elapsed;
        return Outcome::Postponed;
    }
    if let Err(error) = result {
        // Discard any partial reply that the handler wrote before it failed.
        reply.truncate(mark);
        reply.error_bytes(error.as_bytes());
        server.monitoring.stats.count_error(error.code());
        server.record_oom_error(keyspace, session, &error);
        server.record_unapplied(session, args, &error);
    }
    if is_monitored {
        observe::feed_monitors(server, session, reply, spec, args);
    }
    let reply_bytes = reply.queue.len().saturating_sub(queued_bytes) as u64;
    let finished = FinishedCommand { spec, id: entry.id, args, failed, ticks: elapsed, reply_bytes };
    observe::on_command_finished(server, session, &finished);
    Outcome::Done
}
