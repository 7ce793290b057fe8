//! The command dispatcher: takes a parsed request through all checks, runs it and finishes its reply.

mod counted;
mod held_keys;
mod imported;
mod memcached;
mod memcached_binary;
mod memcached_login;
mod prepared;
mod queued;
mod refusal;
mod replay;
mod resolve;
mod room;

pub use counted::{count_keys, count_memcached};
pub use memcached::{prepare_memcached, run_memcached};
pub use memcached_binary::{prepare_memcached_binary, run_memcached_binary};
pub use prepared::{Prepared, prefetch_cells, prefetch_entry, prepare};
pub use replay::replay;
pub use room::make_room_for_input;

use crate::clients::{Session, SessionFlags, Waiting};
use crate::command_table::{CommandError, CommandSpec, Entry, FirstKey, Flags};
use crate::commands::call::{Call, CommandResult};
use crate::commands::{Outcome, execute, execute_as, handler};
use crate::keyspace::ExpiryMode;
use crate::memory_limit;
use crate::ownership::{check_slots, cluster_slot};
use crate::resp::{Args, Mark, Reply};
use crate::scripts::flags_of_script;
use crate::server::Core;
use crate::server::clients::{Asked, is_guarded};
use crate::slot::SlotIndex;
use held_keys::changes_what_is_held;
use imported::from_source;
use queued::{is_never_queued, queue};
use refusal::{redirect, refuse, refuse_cut, refuse_unresolved};
use resolve::{resolve, well_formed};
use room::make_room;

/// Runs one client request.
#[inline]
pub fn run(
    core: &mut Core,
    session: &mut Session,
    reply: &mut Reply,
    args: Args<'_>,
    prepared: &Prepared,
) -> Outcome {
    let start = ReplyStart::of(reply);
    if session.flags.contains(SessionFlags::REPLY_SKIP_NEXT) {
        session.flags.remove(SessionFlags::REPLY_SKIP_NEXT);
        session.flags.insert(SessionFlags::REPLY_SKIP);
    }
    let outcome = match resolve(core, session, args, prepared.entry) {
        Ok(entry) if prepared.is_cut => refuse_cut(core, session, reply, args, entry, prepared.first_key),
        Ok(entry) => {
            let asking = Asking { args, entry, first_key: prepared.first_key, flags: entry.spec.flags };
            let run = |call: &mut Call<'_>| handler(entry.id)(call);
            if session.flags.intersects(SessionFlags::SPECIAL) {
                special(core, session, reply, asking, run)
            } else {
                checked::<false>(core, session, reply, asking, run)
            }
        }
        Err(error) => {
            refuse_unresolved(core, session, reply, args, prepared.entry, error);
            Outcome::Done
        }
    };
    finish(core, session, reply, start, outcome, prepared);
    outcome
}

/// Resumes a request that was suspended while running. It has already passed the checks.
#[cold]
pub fn go_on(
    core: &mut Core,
    session: &mut Session,
    reply: &mut Reply,
    args: Args<'_>,
    prepared: &Prepared,
) -> Outcome {
    let Ok(entry) = well_formed(prepared.entry, args) else { return Outcome::Done };
    let start = ReplyStart::of(reply);
    let Core { keyspace, server, .. } = core;
    let outcome = execute(keyspace, server, session, reply, args, entry, None, prepared.first_key);
    finish(core, session, reply, start, outcome, prepared);
    outcome
}

/// The position in the client's output at which a request's reply starts.
#[derive(Clone, Copy)]
struct ReplyStart {
    mark: Mark,
    bytes: usize,
    /// An empty reply also conveys a result, as in the quiet mode of memcached's meta commands.
    is_silence_an_answer: bool,
}

impl ReplyStart {
    #[inline]
    fn of(reply: &Reply) -> Self {
        Self { mark: reply.mark(), bytes: reply.queue.len(), is_silence_an_answer: false }
    }
}

/// Finishes a request: handles ASKING and CLIENT REPLY, defers the reply if necessary, and appends pending
/// push messages.
#[inline]
fn finish(
    core: &mut Core,
    session: &mut Session,
    reply: &mut Reply,
    start: ReplyStart,
    outcome: Outcome,
    prepared: &Prepared,
) {
    const SILENT: SessionFlags = SessionFlags::REPLY_SKIP.union(SessionFlags::REPLY_OFF);
    if session.flags.intersects(SILENT | SessionFlags::ASKING) {
        end_asking(session, outcome, prepared);
        if session.flags.intersects(SILENT) {
            silence(session, reply, start.mark, outcome);
        }
    }
    // Do this before pushes are appended, because they must survive if an error replaces the reply.
    if session.reveals > 0 {
        if outcome == Outcome::Done {
            let range = start.bytes..reply.queue.len();
            let range = (start.is_silence_an_answer || !range.is_empty()).then_some(range);
            core.server.defer_reply(session, range, reply.request);
        } else {
            core.server.postpone_reply(session);
        }
    }
    core.server.pubsub.deliver_pending(session, reply);
    session.written_to = core.server.stream.log.end();
}

/// Clears the ASKING flag, which applies only to the next command or to the transaction that it starts.
#[cold]
fn end_asking(session: &mut Session, outcome: Outcome, prepared: &Prepared) {
    let is_it = prepared.entry.is_some_and(|entry| entry.spec.name == "asking");
    if outcome == Outcome::Done && !is_it && !session.flags.contains(SessionFlags::MULTI) {
        session.flags.remove(SessionFlags::ASKING);
    }
}

/// Suppresses a command's reply (CLIENT REPLY OFF or SKIP).
#[cold]
fn silence(session: &mut Session, reply: &mut Reply, mark: Mark, outcome: Outcome) {
    let skip = session.flags.contains(SessionFlags::REPLY_SKIP);
    session.flags.remove(SessionFlags::REPLY_SKIP);
    if outcome == Outcome::Postponed {
        session.flags.set(SessionFlags::REPLY_SKIP_NEXT, skip);
        return;
    }
    reply.truncate(mark);
    if matches!(session.waiting, Waiting::Control(_) | Waiting::Until(_)) {
        session.flags.set(SessionFlags::REPLY_SKIP_CONTROL, skip);
    }
}

/// A resolved command with its arguments, ready to be checked and run.
#[derive(Clone, Copy)]
struct Asking<'a> {
    args: Args<'a>,
    entry: Entry,
    first_key: Option<FirstKey>,
    /// The command's effective flags.
    flags: Flags,
}

/// Runs a command on the slow path, for a client that has any of the `SessionFlags::SPECIAL` flags.
#[inline(never)]
fn special(
    core: &mut Core,
    session: &mut Session,
    reply: &mut Reply,
    asking: Asking<'_>,
    run: impl FnOnce(&mut Call<'_>) -> CommandResult,
) -> Outcome {
    let Asking { args, entry, first_key, .. } = asking;
    if session.flags.contains(SessionFlags::PRIMARY) {
        return from_primary(core, session, reply, args, entry, first_key);
    }
    if session.flags.contains(SessionFlags::SLOT_IMPORT) {
        return from_source(core, session, reply, args, entry, first_key);
    }
    let mode = core.keyspace.expiry_mode;
    if core.server.config.import_mode && session.flags.contains(SessionFlags::IMPORT_SOURCE) {
        core.keyspace.expiry_mode = ExpiryMode::Ignore;
    }
    let tracks = session.flags.intersects(SessionFlags::TRACKING | SessionFlags::TRACKING_TARGET);
    if tracks {
        core.server.tracking.begin_command(session, reply.protocol);
    }
    let outcome = checked::<true>(core, session, reply, asking, run);
    if tracks {
        core.server.tracking.end_command(session, entry.spec);
    }
    if mode != ExpiryMode::Ignore {
        core.keyspace.expiry_mode = core.server.expiry_mode();
    }
    if outcome == Outcome::Done && session.flags.contains(SessionFlags::WAITED) {
        core.server.blocking.end(&mut core.server.changes, session);
    }
    outcome
}

/// Runs a command from the primary's replication stream, without any checks.
fn from_primary(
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
    let local = std::mem::replace(&mut keyspace.effects.deadlines_are_local, false);
    let outcome = execute(keyspace, server, session, reply, args, entry, None, first_key);
    keyspace.effects.deadlines_are_local = local;
    outcome
}

/// For EXEC, returns the slot shared by all keys that the transaction uses and watches, if there is one.
#[cold]
fn slot_of_exec(spec: &CommandSpec, session: &Session) -> Option<SlotIndex> {
    let transaction = session.transaction.as_deref().filter(|_| spec.name == "exec")?;
    let slot = transaction.commands().iter().find_map(|command| command.slot)?;
    transaction.watches().all(|watch| watch.name.slot == slot).then_some(slot)
}

/// Checks that the command may run on this node now, and runs it. If `SPECIAL` is false, the client has none
/// of the `SessionFlags::SPECIAL` flags and their checks are compiled out.
///
/// Any condition that rejects or postpones a write here must also prevent GETORLOCK from storing its lock.
#[inline]
fn checked<const SPECIAL: bool>(
    core: &mut Core,
    session: &mut Session,
    reply: &mut Reply,
    asking: Asking<'_>,
    run: impl FnOnce(&mut Call<'_>) -> CommandResult,
) -> Outcome {
    let Asking { args, entry, first_key, mut flags } = asking;
    let spec = entry.spec;
    let mut slot = None;
    if flags.contains(Flags::NO_MANDATORY_KEYS) {
        flags = flags_of_script(&core.server.scripts, &core.server.functions, spec, args);
    }
    if SPECIAL && session.flags.contains(SessionFlags::MULTI) && flags.contains(Flags::NO_MULTI) {
        let error =
            CommandError::new(format!("ERR Command '{}' not allowed inside a transaction", spec.name));
        refuse(core, session, reply, spec.name, Some(entry.id), error);
        return Outcome::Done;
    }
    if SPECIAL
        && session.flags.contains(SessionFlags::RESTRICTED)
        && let Err(error) = core.server.permit_user(Asked { session, reply, entry, args })
    {
        refuse(core, session, reply, spec.name, Some(entry.id), error);
        return Outcome::Done;
    }
    if SPECIAL
        && session.flags.contains(SessionFlags::MULTI)
        && let ("exec", Some(transaction)) = (spec.name, &session.transaction)
    {
        flags |= transaction.flags();
        if transaction.watches_len() > 0 {
            flags |= Flags::READS_DATA;
        }
        // EXEC itself is allowed on stale data, but only if all of its queued commands are.
        if is_guarded(&core.server) && !transaction.may_be_stale() {
            flags.remove(Flags::STALE);
        }
        if core.server.identity.cluster
            && let Err(error) =
                check_slots(&core.server.topology, core.server.now, &core.keyspace, session, transaction)
        {
            return redirect(core, session, reply, entry, error);
        }
    }
    if core.server.identity.cluster && !spec.key_specs.is_empty() {
        match cluster_slot(
            &core.server.topology,
            core.server.now,
            &core.keyspace,
            session,
            spec,
            args,
            first_key,
        ) {
            Ok(found) => slot = found,
            Err(error) => return redirect(core, session, reply, entry, error),
        }
    }
    let permitted = make_room(core, session, reply, args, flags)
        .and_then(|()| core.server.permit_now::<SPECIAL>(session, reply.protocol, spec, flags));
    if let Err(error) = permitted {
        if core.server.scripts.are_asking() {
            session.waiting = Waiting::Turn;
            return Outcome::Postponed;
        }
        refuse(core, session, reply, spec.name, Some(entry.id), error);
        return Outcome::Done;
    }
    if core.server.pauses.are_any()
        && core.server.is_paused_for(flags, slot.or_else(|| slot_of_exec(spec, session)))
    {
        session.waiting = Waiting::Pause;
        return Outcome::Postponed;
    }
    if SPECIAL && session.flags.contains(SessionFlags::MULTI) && !is_never_queued(spec) {
        let added_bytes: usize = args.iter_from(0).map(<[u8]>::len).sum();
        let queued_bytes = (session.kept_bytes() + added_bytes) as u64;
        if !memory_limit::may_queue(&core.keyspace, &core.server, queued_bytes) {
            refuse(core, session, reply, spec.name, Some(entry.id), CommandError::OUT_OF_MEMORY);
            return Outcome::Done;
        }
        queue(core, session, reply, args, entry, slot, first_key);
        core.server.transaction(session).add_flags(flags);
        return Outcome::Done;
    }
    if flags.contains(Flags::WRITE)
        && (core.keyspace.has_image() || core.server.migrations.may_hold())
        && changes_what_is_held(core, session, spec, args, first_key)
    {
        session.waiting = Waiting::Image;
        return Outcome::Postponed;
    }
    let Core { keyspace, server, .. } = core;
    let outcome = execute_as(keyspace, server, session, reply, args, entry, slot, first_key, run);
    if SPECIAL && session.flags.contains(SessionFlags::TRACKING) && outcome == Outcome::Done {
        server.tracking.remember_read(session, keyspace, spec, args, first_key);
        server.limit_tracked_keys();
    }
    outcome
}
