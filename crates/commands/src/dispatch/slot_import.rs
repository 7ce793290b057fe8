//! Runs the commands of a node that is migrating slots to this node.

use pycluster_protocol::{CommandError, Entry, FirstKey};
use pycluster_resp::slot::SlotIndex;
use pycluster_resp::{Args, Reply};
use pycluster_server::Core;
use pycluster_server::clients::{Session, SessionFlags, WaitReason};
use pycluster_server::limits::{compression, memory as memory_limit};
use pycluster_store::keyspace::ExpiryMode;

use super::eviction::evict_if_needed;
use super::reject::reject;
use crate::{Outcome, execute};

/// The time for which the vectors of one imported document may delay other clients at once.
const INDEXING_SLICE_US: u64 = 20_000;

/// The error that ends a planned import before it causes evictions.
pub(super) const DOES_NOT_FIT: CommandError =
    CommandError::from_static("OOM the slots do not fit without evicting keys; raise its memory limit");

/// Runs a command from the source node of a slot migration. Slot ownership is not checked, and the source
/// controls key expiry. The source gets a reply only on failure or when it queries this node's progress.
pub(super) fn run_from_source(
    core: &mut Core,
    session: &mut Session,
    reply: &mut Reply,
    args: Args<'_>,
    entry: Entry,
    first_key: Option<FirstKey>,
) -> Outcome {
    let spec = entry.spec;
    let slot = first_key.map(|key| key.slot);
    if core.server.scripting.scripts.is_busy() {
        // A running script must not see the data change.
        core.server.persistence.snapshots.add_waiter(session.key);
        session.waiting = WaitReason::Snapshot;
        return Outcome::Postponed;
    }
    // The source waits for this link's last reply, so the slots move only after their documents are indexed.
    if !core.keyspace.search.insert_pending_vectors(INDEXING_SLICE_US) {
        core.keyspace.search.has_waiters = true;
        core.server.persistence.snapshots.add_waiter(session.key);
        session.waiting = WaitReason::Snapshot;
        return Outcome::Postponed;
    }
    if core.server.waiting.pauses.is_active() && core.server.is_paused_for(spec.flags, slot) {
        session.waiting = WaitReason::Pause;
        return Outcome::Postponed;
    }
    if core.server.ownership.lease.is_awaited() && core.server.pause_for_lease(session, spec, spec.flags) {
        return Outcome::Postponed;
    }
    let permitted = check_importing(core, session, slot)
        .and_then(|()| check_free_memory(core, session))
        .and_then(|()| evict_if_needed(core, session, reply, spec, args, spec.flags))
        .and_then(|()| core.server.check_node_state::<false>(session, reply.protocol, spec, spec.flags));
    if let Err(error) = permitted {
        reject(core, session, reply, spec.name, Some(entry.id), error);
        session.flags.insert(SessionFlags::CLOSE_AFTER_REPLY);
        return Outcome::Done;
    }
    let Core { keyspace, server, .. } = core;
    let mark = reply.mark();
    let failures = server.monitoring.stats.command(entry.id).failed;
    let (processed, db) = (server.monitoring.stats.commands_processed, session.db);
    let database_count = server.monitoring.stats.commands_by_database.get(db).copied();
    let creations_wanted = std::mem::replace(&mut keyspace.effects.track_creations, false);
    (keyspace.expiry_mode, keyspace.search.defers_vectors) = (ExpiryMode::Ignore, true);
    let outcome = execute(keyspace, server, session, reply, args, entry, None, first_key);
    (keyspace.expiry_mode, keyspace.search.defers_vectors) = (server.expiry_mode(), false);
    keyspace.effects.track_creations = creations_wanted;
    compression::keep_up_with_bulk_write(keyspace, server, args.wire_bytes() as usize);
    // Imported commands do not count as client load in the statistics.
    server.monitoring.stats.commands_processed = processed;
    if let (Some(count), Some(before)) =
        (server.monitoring.stats.commands_by_database.get_mut(db), database_count)
    {
        *count = before;
    }
    if outcome == Outcome::Done && spec.name != "cluster|importlink" {
        if server.monitoring.stats.command(entry.id).failed == failures || is_failure_tolerated(spec.name) {
            reply.truncate(mark);
        } else {
            session.flags.insert(SessionFlags::CLOSE_AFTER_REPLY);
        }
    }
    outcome
}

/// Checks that `slot` is being imported over this connection.
fn check_importing(core: &Core, session: &Session, slot: Option<SlotIndex>) -> Result<(), CommandError> {
    match slot {
        Some(slot) if !core.server.ownership.imports.is_importing_from(session.key, slot) => {
            Err(CommandError::new(format!("ERR slot {} is not being imported", slot.get())))
        }
        _ => Ok(()),
    }
}

/// Checks that a planned import has not used up the memory that it may fill.
fn check_free_memory(core: &Core, session: &Session) -> Result<(), CommandError> {
    if memory_limit::import_free_bytes(&core.keyspace, &core.server, session.key) == Some(0) {
        return Err(DOES_NOT_FIT);
    }
    Ok(())
}

/// Returns whether the command may fail without aborting the migration. This node may already have a function
/// library, or can do without it.
fn is_failure_tolerated(name: &str) -> bool {
    name == "function|load"
}
