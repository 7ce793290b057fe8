//! Queues the commands of a transaction until EXEC.

use pycluster_protocol::{CommandSpec, Entry, FirstKey};
use pycluster_resp::slot::SlotIndex;
use pycluster_resp::{Args, Reply, parse_i64};
use pycluster_server::Core;
use pycluster_server::clients::Session;

/// Returns whether the command runs immediately even inside MULTI.
pub(super) fn is_never_queued(spec: &CommandSpec) -> bool {
    matches!(spec.name, "exec" | "discard" | "reset" | "quit")
}

/// Queues a command for EXEC and replies QUEUED.
pub(super) fn queue(
    core: &mut Core,
    session: &mut Session,
    reply: &mut Reply,
    args: Args<'_>,
    entry: Entry,
    slot: Option<SlotIndex>,
    first_key: Option<FirstKey>,
) {
    let transaction = core.server.transactions.get_or_create(session);
    // An aborted transaction will never run, so do not store its commands.
    if !transaction.is_aborted {
        transaction.push(args, entry, slot, first_key);
        if entry.spec.name == "select"
            && let Some(db) = parse_i64(args.get(1)).and_then(|db| usize::try_from(db).ok())
        {
            transaction.select(db);
        }
    }
    session.last_command = Some(entry.spec);
    reply.simple("QUEUED");
}
