//! Rejects requests with an error before they run.

use pycluster_protocol::{CommandError, Entry, FirstKey, is_http_request};
use pycluster_resp::{Args, Reply};
use pycluster_server::Core;
use pycluster_server::clients::{Session, SessionFlags};
use pycluster_server::cluster::ownership::cluster_slot;
use pycluster_server::limits::memory::out_of_memory_error;

use super::{own_link, proxy_link, segment, slot_import};
use crate::{Outcome, registry};

/// Rejects a command without running it. `id` is its command table id, if it is known.
///
/// Inside MULTI this marks the transaction as aborted. A rejected EXEC discards the transaction immediately.
#[cold]
pub(super) fn reject(
    core: &mut Core,
    session: &mut Session,
    reply: &mut Reply,
    name: &str,
    id: Option<usize>,
    mut error: CommandError,
) {
    let halts = if session.flags.intersects(SessionFlags::DEDICATED_LINK | SessionFlags::RESTORING) {
        own_link::halts_link(core, session, &error)
    } else {
        proxy_link::halts_link(session, name, id, &error)
    };
    core.server.record_oom_error(&core.keyspace, session, &error);
    if name == "exec" && !halts {
        core.server.discard_transaction(session);
        error = error.into_execabort();
    } else if session.flags.contains(SessionFlags::MULTI) {
        core.server.transactions.get_or_create(session).abort();
    }
    // A rejected write leaves no record, so its retry could run after the later requests of its segment.
    segment::interrupt(session);
    session.revealed_offset = 0;
    if depends_on_keys(&error) {
        core.server.add_reply_dependency(session, None);
    }
    core.server.monitoring.stats.count_error(error.code());
    if let Some(id) = id {
        core.server.monitoring.stats.command(id).rejected += 1;
    }
    if halts { own_link::halt(session, reply, &error) } else { reply.error_bytes(error.as_bytes()) }
}

/// Returns whether a rejection reveals that keys of an open slot are missing. No other rejection depends on the
/// data.
pub(super) fn depends_on_keys(error: &CommandError) -> bool {
    matches!(error.code(), b"ASK" | b"TRYAGAIN")
}

/// Rejects a request that could not be resolved to a command. HTTP requests are disconnected instead, to
/// prevent cross-protocol attacks from a browser.
#[cold]
pub(super) fn reject_unresolved(
    core: &mut Core,
    session: &mut Session,
    reply: &mut Reply,
    args: Args<'_>,
    entry: Option<Entry>,
    error: CommandError,
) {
    if is_http_request(args) {
        session.flags.insert(SessionFlags::KILLED);
        reply.queue.clear();
    } else {
        core.server.record_unapplied(session, args, &error);
        let name = entry.map_or("", |entry| entry.spec.name);
        // Statistics are kept per subcommand; an unknown subcommand is not counted.
        let counted = entry.and_then(|entry| registry().resolve_subcommand(entry, args));
        reject(core, session, reply, name, counted.map(|entry| entry.id), error);
    }
}

/// Rejects a request that was too large to buffer, with the redirect or OOM error that the request would have
/// produced if it had run. Only its first key may be known.
#[cold]
pub(super) fn reject_oversized(
    core: &mut Core,
    session: &mut Session,
    reply: &mut Reply,
    args: Args<'_>,
    entry: Entry,
    first_key: Option<FirstKey>,
) -> Outcome {
    if session.flags.contains(SessionFlags::SLOT_IMPORT) {
        reject(core, session, reply, entry.spec.name, Some(entry.id), slot_import::DOES_NOT_FIT);
        session.flags.insert(SessionFlags::CLOSE_AFTER_REPLY);
        return Outcome::Done;
    }
    if core.server.identity.cluster
        && let Some(key) = first_key.filter(|key| !args.get(key.index).is_empty())
        && let Err(error) = cluster_slot(
            &core.server.ownership.topology,
            core.server.now,
            &core.keyspace,
            session,
            entry.spec,
            args.first_n(key.index + 1),
            first_key,
        )
    {
        return redirect(core, session, reply, entry, error);
    }
    let error = out_of_memory_error(&core.server);
    reject(core, session, reply, entry.spec.name, Some(entry.id), error);
    Outcome::Done
}

/// Replies with a cluster routing error: the keys are served elsewhere or are in different slots.
#[cold]
pub(super) fn redirect(
    core: &mut Core,
    session: &mut Session,
    reply: &mut Reply,
    entry: Entry,
    error: CommandError,
) -> Outcome {
    // Without a lease the cluster map may be stale, and the redirect target may no longer exist.
    let error = if core.server.ownership.lease.is_lost() && matches!(error.code(), b"MOVED" | b"ASK") {
        core.server.ownership.lease.error()
    } else {
        error
    };
    if entry.spec.name == "exec" {
        core.server.discard_transaction(session);
    }
    // Do not pass the name "exec": the client must see the error itself rather than EXECABORT.
    reject(core, session, reply, "", Some(entry.id), error);
    Outcome::Done
}
