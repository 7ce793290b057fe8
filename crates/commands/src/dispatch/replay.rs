//! Replays commands from the AOF. They were already checked when they first ran.

use pycluster_protocol::CommandError;
use pycluster_resp::{Args, Reply};
use pycluster_server::Core;
use pycluster_server::clients::{Session, WaitReason};
use pycluster_store::keyspace::Keys;

use crate::call::Call;
use crate::{handler, registry};

/// Runs a command from the AOF without checks, statistics or replication. `reply` is left unchanged.
///
/// # Errors
/// Fails if the command is unknown or returns an error.
pub fn replay(
    core: &mut Core,
    session: &mut Session,
    reply: &mut Reply,
    args: Args<'_>,
) -> Result<(), CommandError> {
    let entry = registry().resolve_and_check_arity(core.server.commands.find_stored(args.get(0)), args)?;
    let Core { keyspace, server, .. } = core;
    // Otherwise the bus would count a slow command as background work, which has a time limit.
    server.monitoring.heartbeat.begin_command(entry.id);
    let now = server.now;
    let mark = reply.mark();
    let mut call = Call {
        spec: entry.spec,
        args,
        keys: Keys::new(keyspace, session.db, now.unix_ms(), false),
        reply,
        session,
        server,
        now,
        slot: None,
        first_key: None,
        dirty: 0,
        has_failed: false,
        is_replicated: false,
        has_custom_replication: false,
    };
    let result = handler(entry.id)(&mut call);
    reply.truncate(mark);
    if session.waiting == WaitReason::Keys {
        server.waiting.blocking.unblock(&mut server.changes, session);
    }
    session.waiting = WaitReason::No;
    server.dispatch_changes(keyspace);
    server.monitoring.heartbeat.end_command();
    result
}
