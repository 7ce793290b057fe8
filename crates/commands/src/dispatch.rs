//! The command dispatcher: takes a parsed request through all checks, runs it and finishes its reply.

mod digests;
mod disk_wait;
mod eviction;
mod held_keys;
mod job_queues;
mod memcached;
mod memcached_binary;
mod memcached_login;
mod once;
mod own_link;
mod prepared;
pub(crate) mod proxy_link;
mod queued;
mod reject;
mod replay;
mod resolve;
mod sampling;
mod segment;
mod slot_import;

pub use eviction::evict_for_input;
pub use memcached::{prepare_memcached, run_memcached};
pub use memcached_binary::{prepare_memcached_binary, run_memcached_binary};
pub use prepared::{PreparedRequest, prefetch_cells, prefetch_entry, prepare};
pub use replay::replay;
pub use sampling::{count_keys, count_memcached_keys};

use pycluster_protocol::proxy_link::{SHARED_BYTES_MAX, SKIPPED_REPLY};
use pycluster_protocol::{CommandError, CommandSpec, Entry, FirstKey, Flags};
use pycluster_resp::slot::SlotIndex;
use pycluster_resp::{Args, Mark, Reply};
use pycluster_server::Core;
use pycluster_server::clients::{Session, SessionFlags, WaitReason};
use pycluster_server::cluster::ownership::{check_transaction_slot, cluster_slot};
use pycluster_server::limits::memory as memory_limit;
use pycluster_server::scripts::script_command_flags;
use pycluster_server::server::clients::{AclRequest, needs_replication_check};
use pycluster_store::keyspace::ExpiryMode;

use crate::call::{Call, CommandResult};
use crate::once::run_and_record;
use crate::{Outcome, execute, execute_with, handler, registry};
use eviction::evict_if_needed;
use held_keys::writes_held_keys;
use once::run_with_token;
use queued::{is_never_queued, queue};
use reject::{depends_on_keys, redirect, reject, reject_oversized, reject_unresolved};
use resolve::resolve;
use slot_import::run_from_source;

/// Runs one client request.
#[inline]
pub fn run(
    core: &mut Core,
    session: &mut Session,
    reply: &mut Reply,
    args: Args<'_>,
    prepared: &PreparedRequest,
) -> Outcome {
    const SPECIAL_FLAGS: SessionFlags =
        SessionFlags::REPLY_SKIP_NEXT.union(SessionFlags::NO_DISK_WAIT).union(SessionFlags::SKIPS_SEGMENT);
    let start = ReplyStart::of(reply);
    if session.flags.intersects(SPECIAL_FLAGS) {
        if session.flags.contains(SessionFlags::REPLY_SKIP_NEXT) {
            session.flags.remove(SessionFlags::REPLY_SKIP_NEXT);
            session.flags.insert(SessionFlags::REPLY_SKIP);
        } else if segment::is_skipped(session, args) {
            reply.raw(SKIPPED_REPLY);
            return Outcome::Done;
        } else if session.flags.contains(SessionFlags::NO_DISK_WAIT)
            && disk_wait::may_wait(core, session, args, prepared)
        {
            return disk_wait::run_or_refuse(core, session, reply, args, prepared);
        }
    }
    let outcome = if prepared.has_token {
        run_with_token(core, session, reply, args, prepared)
    } else {
        run_plain(core, session, reply, args, prepared)
    };
    finish(core, session, reply, start, outcome, prepared);
    outcome
}

/// Runs a request that has no idempotency token.
#[inline(always)]
fn run_plain(
    core: &mut Core,
    session: &mut Session,
    reply: &mut Reply,
    args: Args<'_>,
    prepared: &PreparedRequest,
) -> Outcome {
    match resolve(core, session, args, prepared.entry) {
        Ok(entry) if prepared.is_truncated => {
            reject_oversized(core, session, reply, args, entry, prepared.first_key)
        }
        Ok(entry) => {
            let invocation =
                Invocation { args, entry, first_key: prepared.first_key, flags: entry.spec.flags };
            run_invocation(core, session, reply, invocation, |call| handler(entry.id)(call))
        }
        Err(_) if proxy_link::is_memcached_request(session, args) => {
            proxy_link::run_memcached(core, session, reply, args, None, prepared.is_truncated)
        }
        Err(_) if proxy_link::is_slots_request(core, session, args) => proxy_link::report_slots(core, reply),
        Err(_) if proxy_link::is_permission_request(session, args) => {
            proxy_link::check_permission(core, session, reply, args.skip(1))
        }
        Err(_) if own_link::is_request(session, args) => own_link::run(core, session, reply, args),
        Err(error) => {
            reject_unresolved(core, session, reply, args, prepared.entry, error);
            Outcome::Done
        }
    }
}

/// Checks and runs a resolved command, on the path that its client needs.
#[inline(always)]
fn run_invocation(
    core: &mut Core,
    session: &mut Session,
    reply: &mut Reply,
    invocation: Invocation<'_>,
    run: impl FnOnce(&mut Call<'_>) -> CommandResult,
) -> Outcome {
    if session.flags.intersects(SessionFlags::SLOW_PATH) {
        run_slow_path(core, session, reply, invocation, run)
    } else {
        check_and_run::<false>(core, session, reply, invocation, run)
    }
}

/// Resumes a request that was suspended while running. It has already passed the checks.
#[cold]
pub fn resume(
    core: &mut Core,
    session: &mut Session,
    reply: &mut Reply,
    args: Args<'_>,
    prepared: &PreparedRequest,
) -> Outcome {
    let (args, inner) = if prepared.has_token { prepared.unwrap_token(args) } else { (args, *prepared) };
    let Ok(entry) = registry().resolve_and_check_arity(inner.entry, args) else { return Outcome::Done };
    let start = ReplyStart::of(reply);
    let request = session.token_request.take();
    let run = |call: &mut Call<'_>| match request {
        Some(request) => run_and_record(call, &request, handler(entry.id)),
        None => handler(entry.id)(call),
    };
    let Core { keyspace, server, .. } = core;
    let outcome = execute_with(keyspace, server, session, reply, args, entry, None, inner.first_key, run);
    finish(core, session, reply, start, outcome, prepared);
    outcome
}

/// The position in the client's output at which a request's reply starts.
#[derive(Clone, Copy)]
struct ReplyStart {
    mark: Mark,
    bytes: usize,
    /// An empty reply also conveys a result, as in the quiet mode of memcached's meta commands.
    empty_reply_is_result: bool,
}

impl ReplyStart {
    #[inline]
    fn of(reply: &Reply) -> Self {
        Self { mark: reply.mark(), bytes: reply.queue.len(), empty_reply_is_result: false }
    }
}

/// Finishes a request: handles ASKING and CLIENT REPLY, defers the reply if necessary, and appends pending
/// push messages.
#[inline(always)]
fn finish(
    core: &mut Core,
    session: &mut Session,
    reply: &mut Reply,
    start: ReplyStart,
    outcome: Outcome,
    prepared: &PreparedRequest,
) {
    const NO_REPLY_FLAGS: SessionFlags = SessionFlags::REPLY_SKIP.union(SessionFlags::REPLY_OFF);
    const LINK_FLAGS: SessionFlags = SessionFlags::SHARED_LINK.union(SessionFlags::DEDICATED_LINK);
    if session.flags.intersects(NO_REPLY_FLAGS | SessionFlags::ASKING | LINK_FLAGS) {
        if session.flags.contains(SessionFlags::DEDICATED_LINK) {
            own_link::frame_reply(session, reply, start, outcome, prepared);
        }
        if session.flags.contains(SessionFlags::ASKING) {
            clear_asking(session, outcome, prepared);
        }
        if reply.queue.len().saturating_sub(start.bytes) > SHARED_BYTES_MAX {
            proxy_link::withhold_large_reply(session, reply, start.mark, prepared);
        }
        if session.flags.intersects(NO_REPLY_FLAGS) {
            suppress_reply(session, reply, start.mark, outcome);
        }
    }
    // Do this before pushes are appended, because they must survive if an error replaces the reply.
    if session.revealed_offset > 0 {
        if outcome == Outcome::Done {
            let range = start.bytes..reply.queue.len();
            let range = (start.empty_reply_is_result || !range.is_empty()).then_some(range);
            core.server.defer_reply(session, range, reply.request);
        } else {
            core.server.retain_reply_dependencies(session);
        }
    }
    core.server.pubsub.deliver_pending(session, reply);
    session.write_offset = core.server.stream.log.end();
}

/// Clears the ASKING flag, which applies only to the next command or to the transaction that it starts.
#[cold]
fn clear_asking(session: &mut Session, outcome: Outcome, prepared: &PreparedRequest) {
    let is_asking_command = prepared.entry.is_some_and(|entry| entry.spec.name == "asking");
    if outcome == Outcome::Done && !is_asking_command && !session.flags.contains(SessionFlags::MULTI) {
        session.flags.remove(SessionFlags::ASKING);
    }
}

/// Suppresses a command's reply (CLIENT REPLY OFF or SKIP).
#[cold]
fn suppress_reply(session: &mut Session, reply: &mut Reply, mark: Mark, outcome: Outcome) {
    let skip = session.flags.contains(SessionFlags::REPLY_SKIP);
    session.flags.remove(SessionFlags::REPLY_SKIP);
    if outcome == Outcome::Postponed {
        session.flags.set(SessionFlags::REPLY_SKIP_NEXT, skip);
        return;
    }
    reply.truncate(mark);
    if matches!(session.waiting, WaitReason::Control(_) | WaitReason::Until(_)) {
        session.flags.set(SessionFlags::SKIP_CONTROL_REPLY, skip);
    }
}

/// A resolved command with its arguments, ready to be checked and run.
#[derive(Clone, Copy)]
struct Invocation<'a> {
    args: Args<'a>,
    entry: Entry,
    first_key: Option<FirstKey>,
    /// The command's effective flags.
    flags: Flags,
}

/// Runs a command on the slow path, for a client that has any of the `SessionFlags::SLOW_PATH` flags.
#[inline(never)]
fn run_slow_path(
    core: &mut Core,
    session: &mut Session,
    reply: &mut Reply,
    invocation: Invocation<'_>,
    run: impl FnOnce(&mut Call<'_>) -> CommandResult,
) -> Outcome {
    let Invocation { args, entry, first_key, .. } = invocation;
    if session.flags.contains(SessionFlags::PRIMARY) {
        return run_from_primary(core, session, reply, args, entry, first_key);
    }
    if session.flags.contains(SessionFlags::SLOT_IMPORT) {
        return run_from_source(core, session, reply, args, entry, first_key);
    }
    let mode = core.keyspace.expiry_mode;
    if core.server.config.import_mode && session.flags.contains(SessionFlags::IMPORT_SOURCE) {
        core.keyspace.expiry_mode = ExpiryMode::Ignore;
    }
    let tracks = session.flags.intersects(SessionFlags::TRACKING | SessionFlags::TRACKING_TARGET);
    if tracks {
        core.server.tracking.begin_command(session, reply.protocol);
    }
    let outcome = check_and_run::<true>(core, session, reply, invocation, run);
    if tracks {
        core.server.tracking.end_command(session, entry.spec);
    }
    if mode != ExpiryMode::Ignore {
        core.keyspace.expiry_mode = core.server.expiry_mode();
    }
    if outcome == Outcome::Done && session.flags.contains(SessionFlags::RETRYING_BLOCKED) {
        core.server.waiting.blocking.unblock(&mut core.server.changes, session);
    }
    outcome
}

/// Runs a command from the primary's replication stream, without any checks.
fn run_from_primary(
    core: &mut Core,
    session: &mut Session,
    reply: &mut Reply,
    args: Args<'_>,
    entry: Entry,
    first_key: Option<FirstKey>,
) -> Outcome {
    if session.flags.contains(SessionFlags::MULTI) && !is_never_queued(entry.spec) {
        queue(core, session, reply, args, entry, None, first_key);
        return Outcome::Done;
    }
    let Core { keyspace, server, .. } = core;
    execute(keyspace, server, session, reply, args, entry, None, first_key)
}

/// For EXEC, returns the slot shared by all keys that the transaction uses and watches, if there is one.
#[cold]
fn slot_of_exec(spec: &CommandSpec, session: &Session) -> Option<SlotIndex> {
    let transaction = session.transaction.as_deref().filter(|_| spec.name == "exec")?;
    let slot = transaction.commands().iter().find_map(|command| command.slot)?;
    transaction.watches().all(|watch| watch.name.slot == slot).then_some(slot)
}

/// Checks that the command may run on this node now, and runs it. If `SLOW_PATH` is false, the client has
/// none of the `SessionFlags::SLOW_PATH` flags and their checks are compiled out.
#[inline]
fn check_and_run<const SLOW_PATH: bool>(
    core: &mut Core,
    session: &mut Session,
    reply: &mut Reply,
    invocation: Invocation<'_>,
    run: impl FnOnce(&mut Call<'_>) -> CommandResult,
) -> Outcome {
    let slot = match check::<SLOW_PATH, false>(core, session, reply, invocation) {
        Ok(slot) => slot,
        Err(outcome) => return outcome,
    };
    let Invocation { args, entry, first_key, .. } = invocation;
    let Core { keyspace, server, .. } = core;
    let outcome = execute_with(keyspace, server, session, reply, args, entry, slot, first_key, run);
    if SLOW_PATH && session.flags.contains(SessionFlags::TRACKING) && outcome == Outcome::Done {
        server.tracking.track_reads(session, keyspace, entry.spec, args, first_key);
        server.limit_tracked_keys();
    }
    outcome
}

/// Returns the slot of a command that may run now. Otherwise the command is rejected, queued or postponed.
/// `IS_REPLAY` means that the request gets a stored reply, for which its keys need not be on this node.
///
/// Any condition that rejects or postpones a write here must also prevent GETORLOCK from storing its lock.
#[inline(always)]
fn check<const SLOW_PATH: bool, const IS_REPLAY: bool>(
    core: &mut Core,
    session: &mut Session,
    reply: &mut Reply,
    invocation: Invocation<'_>,
) -> Result<Option<SlotIndex>, Outcome> {
    let Invocation { args, entry, first_key, mut flags } = invocation;
    let spec = entry.spec;
    let mut slot = None;
    if flags.contains(Flags::NO_MANDATORY_KEYS) {
        flags = script_command_flags(
            &core.server.scripting.scripts,
            &core.server.scripting.functions,
            spec,
            args,
        ) | (flags & Flags::WRITE);
    }
    if SLOW_PATH && session.flags.contains(SessionFlags::MULTI) && flags.contains(Flags::NO_MULTI) {
        let error =
            CommandError::new(format!("ERR Command '{}' not allowed inside a transaction", spec.name));
        reject(core, session, reply, spec.name, Some(entry.id), error);
        return Err(Outcome::Done);
    }
    if SLOW_PATH
        && session.flags.contains(SessionFlags::ACL_RESTRICTED)
        && let Err(error) = core.server.authorize(AclRequest { session, reply, entry, args })
    {
        reject(core, session, reply, spec.name, Some(entry.id), error);
        return Err(Outcome::Done);
    }
    if SLOW_PATH
        && session.flags.contains(SessionFlags::MULTI)
        && let ("exec", Some(transaction)) = (spec.name, &session.transaction)
    {
        flags |= transaction.flags();
        if transaction.watches_len() > 0 {
            flags |= Flags::READS_DATA;
        }
        // EXEC itself is allowed on stale data, but only if all of its queued commands are allowed too.
        if needs_replication_check(&core.server) && !transaction.allows_stale_data() {
            flags.remove(Flags::STALE);
        }
        if core.server.identity.cluster
            && let Err(error) = check_transaction_slot(
                &core.server.ownership.topology,
                core.server.now,
                &core.keyspace,
                session,
                transaction,
            )
            && !(IS_REPLAY && depends_on_keys(&error))
        {
            return Err(redirect(core, session, reply, entry, error));
        }
    }
    if core.server.identity.cluster && !spec.key_specs.is_empty() {
        match cluster_slot(
            &core.server.ownership.topology,
            core.server.now,
            &core.keyspace,
            session,
            spec,
            args,
            first_key,
        ) {
            Ok(found) => slot = found,
            Err(error) if IS_REPLAY && depends_on_keys(&error) => {}
            Err(error) => return Err(redirect(core, session, reply, entry, error)),
        }
    }
    if core.server.ownership.lease.is_awaited() && core.server.pause_for_lease(session, spec, flags) {
        return Err(Outcome::Postponed);
    }
    let memory_flags = if IS_REPLAY { Flags::empty() } else { flags };
    let permitted = evict_if_needed(core, session, reply, spec, args, memory_flags)
        .and_then(|()| core.server.check_node_state::<SLOW_PATH>(session, reply.protocol, spec, flags));
    if let Err(error) = permitted
        && !own_link::is_rejected_for_token(core, session, reply, invocation, &error)
    {
        if core.server.scripting.scripts.has_control_request() {
            session.waiting = WaitReason::Turn;
            return Err(Outcome::Postponed);
        }
        reject(core, session, reply, spec.name, Some(entry.id), error);
        return Err(Outcome::Done);
    }
    if core.server.waiting.pauses.is_active()
        && (core.server.is_paused_for(flags, slot.or_else(|| slot_of_exec(spec, session)))
            || core.server.waits_for_subscription_move(session, flags, slot))
    {
        session.waiting = WaitReason::Pause;
        return Err(Outcome::Postponed);
    }
    if SLOW_PATH && session.flags.contains(SessionFlags::MULTI) && !is_never_queued(spec) {
        let added_bytes: usize = args.iter_from(0).map(<[u8]>::len).sum();
        let queued_bytes = (session.state_bytes() + added_bytes) as u64;
        if !memory_limit::may_queue(&core.keyspace, &core.server, queued_bytes) {
            reject(core, session, reply, spec.name, Some(entry.id), CommandError::OUT_OF_MEMORY);
            return Err(Outcome::Done);
        }
        queue(core, session, reply, args, entry, slot, first_key);
        core.server.transactions.get_or_create(session).add_flags(flags);
        return Err(Outcome::Done);
    }
    if flags.intersects(Flags::WRITE | Flags::MAY_REPLICATE)
        && (core.keyspace.has_snapshot() || core.server.ownership.migrations.may_block_writes())
        && writes_held_keys(core, session, spec, args, first_key)
    {
        session.waiting = WaitReason::Snapshot;
        return Err(Outcome::Postponed);
    }
    Ok(slot)
}
