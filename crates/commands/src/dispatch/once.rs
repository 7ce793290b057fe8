//! `ONCE session sequence acknowledged command [arg ...]`: runs a command unless its token has been executed.

use pycluster_protocol::{CommandError, Entry, FirstKey, Flags, Group, for_each_key};
use pycluster_resp::slot::{SlotIndex, key_slot};
use pycluster_resp::{Args, Reply, parse_i64};
use pycluster_server::Core;
use pycluster_server::clients::{Session, SessionFlags, TokenRequest};
use pycluster_store::once::{SessionKey, Token, TokenState};
use twox_hash::XxHash3_64;

use super::prepared::PreparedRequest;
use super::reject::{reject, reject_oversized, reject_unresolved};
use super::resolve::resolve;
use super::{Invocation, check, digests, own_link, proxy_link, run_invocation, run_plain, segment};
use crate::call::Call;
use crate::once::{replay_reply, run_and_record};
use crate::{Outcome, execute_with, handler};

/// The flags of the commands that accept a token, besides EXEC and DISCARD.
const DATA_FLAGS: Flags = Flags::WRITE.union(Flags::READONLY).union(Flags::NO_MANDATORY_KEYS);

const INVALID_SESSION: CommandError =
    CommandError::from_static("ERR the session ID must be a version 7 UUID, as 16 bytes or as text");
const INVALID_NUMBERS: CommandError = CommandError::from_static(
    "ERR the sequence number and the acknowledged number must be integers with 0 <= acknowledged <= sequence",
);
const REUSED_TOKEN: CommandError = CommandError::from_static(
    "ERR the token has already been used for another command, database or protocol version",
);
const INSIDE_MULTI: CommandError =
    CommandError::from_static("ERR ONCE is not allowed inside a transaction; add the token to EXEC");

/// Runs a request that has a token.
#[inline(never)]
pub(super) fn run_with_token(
    core: &mut Core,
    session: &mut Session,
    reply: &mut Reply,
    wrapped: Args<'_>,
    prepared: &PreparedRequest,
) -> Outcome {
    let outcome = run_attempt(core, session, reply, wrapped, prepared);
    if outcome != Outcome::Postponed {
        session.flags.remove(SessionFlags::REROUTED_TOKEN | SessionFlags::RETRIED_TOKEN);
    }
    outcome
}

#[inline]
fn run_attempt(
    core: &mut Core,
    session: &mut Session,
    reply: &mut Reply,
    wrapped: Args<'_>,
    prepared: &PreparedRequest,
) -> Outcome {
    let (args, inner) = prepared.unwrap_token(wrapped);
    if session.flags.contains(SessionFlags::DEDICATED_LINK)
        && inner.entry.is_some_and(|entry| own_link::ignores_token(core, session, entry, args))
    {
        return run_plain(core, session, reply, args, &inner);
    }
    let entry = match resolve(core, session, args, inner.entry) {
        Ok(entry) if inner.is_truncated => {
            return reject_oversized(core, session, reply, args, entry, inner.first_key);
        }
        Ok(entry) => entry,
        Err(_) if proxy_link::is_memcached_request(session, args) => {
            return run_memcached_with_token(core, session, reply, wrapped, args, inner.is_truncated);
        }
        Err(error) => {
            reject_unresolved(core, session, reply, args, inner.entry, error);
            return Outcome::Done;
        }
    };
    if segment::is_read(session, entry.spec) {
        let invocation = Invocation { args, entry, first_key: inner.first_key, flags: entry.spec.flags };
        return segment::run_read(core, session, reply, wrapped, invocation);
    }
    // DISCARD resolves the token of an EXEC without executing it, so it passes the same checks.
    let is_discard = entry.spec.name == "discard" && session.flags.contains(SessionFlags::MULTI);
    let entry = is_discard.then(|| core.server.commands.registry.find(b"exec")).flatten().unwrap_or(entry);
    // Every token is recorded and replicated, so even a read needs a writable primary.
    let invocation =
        Invocation { args, entry, first_key: inner.first_key, flags: entry.spec.flags | Flags::WRITE };
    let error = match parse_request(core, session, reply, wrapped, invocation) {
        Ok(request) => match is_executed(core, session, &request) {
            Ok(true) => return replay(core, session, reply, invocation, &request),
            Ok(false) => return run_new(core, session, reply, invocation, request, is_discard),
            Err(error)
                if error.code() == b"TOKENEXPIRED"
                    && own_link::runs_with_expired_token(core, session, entry, request.token) =>
            {
                return run_new(core, session, reply, invocation, request, is_discard);
            }
            Err(error) => error,
        },
        Err(error) => error,
    };
    // The client must see the error itself rather than EXECABORT.
    if entry.spec.name == "exec" {
        core.server.discard_transaction(session);
    }
    reject(core, session, reply, "", Some(once_entry(core).id), error);
    end_blocking(core, session);
    Outcome::Done
}

/// Runs a memcached request from a proxy that has a token. The handler's wrapper records or replays the reply.
fn run_memcached_with_token(
    core: &mut Core,
    session: &mut Session,
    reply: &mut Reply,
    wrapped: Args<'_>,
    args: Args<'_>,
    is_truncated: bool,
) -> Outcome {
    let fingerprint = args.iter_from(1).fold(session.db as u64, XxHash3_64::oneshot_with_seed) as u32;
    let request = parse_token(session, wrapped, fingerprint, None);
    match request.and_then(|request| is_executed(core, session, &request).map(|_| request)) {
        Ok(request) => proxy_link::run_memcached(core, session, reply, args, Some(request), is_truncated),
        Err(error) => {
            reject(core, session, reply, "", Some(once_entry(core).id), error);
            Outcome::Done
        }
    }
}

/// Returns the table entry of ONCE itself, under which replays and rejected tokens are counted.
#[cold]
pub(super) fn once_entry(core: &Core) -> Entry {
    core.server.commands.registry.find(b"once").expect("ONCE should be in the command table")
}

#[inline]
fn parse_request(
    core: &Core,
    session: &Session,
    reply: &Reply,
    wrapped: Args<'_>,
    invocation: Invocation<'_>,
) -> Result<TokenRequest, CommandError> {
    let spec = invocation.entry.spec;
    if spec.name != "exec" {
        if session.flags.contains(SessionFlags::MULTI) {
            return Err(INSIDE_MULTI);
        }
        // MIGRATE changes another server, which a record on this node cannot undo or repeat.
        if !spec.flags.intersects(DATA_FLAGS) || spec.name == "migrate" {
            return Err(CommandError::new(format!("ERR ONCE cannot be used with '{}'", spec.name)));
        }
    } else if let Some(name) = queued_connection_command(session) {
        return Err(CommandError::new(format!("ERR ONCE cannot be used with '{name}' in the transaction")));
    }
    // A read-only replica rejects the command later, with a redirect if it is part of a cluster.
    if core.server.replication.is_replica() && !core.server.config.replication.read_only
        || session.flags.intersects(SessionFlags::PRIMARY | SessionFlags::SLOT_IMPORT)
    {
        return Err(CommandError::READ_ONLY);
    }
    parse_command_token(core, session, reply, wrapped, invocation)
}

/// Returns the token of a command, with the command's fingerprint and slot.
#[inline]
pub(super) fn parse_command_token(
    core: &Core,
    session: &Session,
    reply: &Reply,
    wrapped: Args<'_>,
    invocation: Invocation<'_>,
) -> Result<TokenRequest, CommandError> {
    let slot = core.server.identity.cluster.then(|| slot_of(session, invocation)).flatten();
    parse_token(session, wrapped, fingerprint(session, reply, invocation), slot)
}

/// Parses the arguments of ONCE that precede the wrapped command.
#[inline]
fn parse_token(
    session: &Session,
    wrapped: Args<'_>,
    fingerprint: u32,
    slot: Option<SlotIndex>,
) -> Result<TokenRequest, CommandError> {
    let key = SessionKey::parse(wrapped.get(1), session.user.name()).ok_or(INVALID_SESSION)?;
    let number = |index| parse_i64(wrapped.get(index)).and_then(|number| u64::try_from(number).ok());
    let (sequence, acknowledged) =
        number(2).zip(number(3)).filter(|(sequence, below)| below <= sequence).ok_or(INVALID_NUMBERS)?;
    Ok(TokenRequest { token: Token { session: key, sequence }, acknowledged, fingerprint, slot })
}

/// Returns a queued command that changes the connection's state, which a replayed reply would not do.
fn queued_connection_command(session: &Session) -> Option<&'static str> {
    // A proxy applies such commands to the state of its client, and restores that state after a replay.
    let transaction =
        session.transaction.as_ref().filter(|_| !session.flags.contains(SessionFlags::DEDICATED_LINK));
    let mut specs = transaction?.commands().iter().map(|command| command.entry.spec);
    let found = specs.find(|spec| match spec.group {
        Group::Connection => !matches!(spec.name, "ping" | "echo"),
        Group::PubSub => spec.name.ends_with("subscribe"),
        _ => matches!(spec.name, "readonly" | "readwrite"),
    });
    found.map(|spec| spec.name)
}

/// Hashes everything that determines a command's reply, besides the data.
#[inline]
fn fingerprint(session: &Session, reply: &Reply, invocation: Invocation<'_>) -> u32 {
    let Invocation { args, entry, .. } = invocation;
    let add = |hash: u64, bytes: &[u8]| XxHash3_64::oneshot_with_seed(hash, bytes);
    let context = (session.db as u64) << 1 | u64::from(reply.is_resp3());
    let mut hash = add(context, entry.spec.name.as_bytes());
    if let ("exec", Some(transaction)) = (entry.spec.name, &session.transaction) {
        let queued = transaction.commands().iter();
        hash = queued.flat_map(|command| transaction.args(command).iter_from(0)).fold(hash, add);
    } else if entry.spec.flags.contains(Flags::BLOCKING) {
        // A retry may have a shorter timeout. Invalid arguments are reported when the command runs.
        let _ = for_each_key(entry.spec, args, |_, index| hash = add(hash, args.get(index)));
    } else {
        hash = args.iter_from(1).fold(hash, add);
    }
    hash as u32
}

/// Returns the slot of a command's keys, or of a transaction's.
#[inline]
fn slot_of(session: &Session, invocation: Invocation<'_>) -> Option<SlotIndex> {
    let Invocation { args, entry, first_key, .. } = invocation;
    if let Some(FirstKey { slot, .. }) = first_key {
        return Some(slot);
    }
    if let ("exec", Some(transaction)) = (entry.spec.name, &session.transaction) {
        return transaction.commands().iter().find_map(|command| command.slot);
    }
    let mut first = None;
    for_each_key(entry.spec, args, |_, index| first = first.or(Some(index))).ok()?;
    first.map(|index| key_slot(args.get(index)))
}

/// Returns whether the token has been executed, or an error if that is unknown.
#[inline]
pub(super) fn is_executed(
    core: &Core,
    session: &Session,
    request: &TokenRequest,
) -> Result<bool, CommandError> {
    let (table, now_ms) = (&core.keyspace.once, core.server.now.unix_ms());
    let is_waiting = || core.server.waiting.blocking.is_waiting(request.token, session.id);
    let cause = match table.state_of(request.token, now_ms, core.server.config.once_limits()) {
        TokenState::New if may_lack_records(core, session, request) && !is_waiting() => {
            "the slot was migrated key by key during the session"
        }
        TokenState::New => return Ok(false),
        // An aborted transaction has not kept its commands, so there is nothing to compare.
        TokenState::Executed(record) if record.fingerprint == request.fingerprint || is_aborted(session) => {
            return Ok(true);
        }
        TokenState::Executed(_) => return Err(REUSED_TOKEN),
        // The token was new when the command blocked, and no other attempt has been answered since.
        TokenState::SessionExpired if is_waiting() => return Ok(false),
        TokenState::SessionExpired => "the session is too old, or dated in the future",
        TokenState::Dropped => "the reply was acknowledged or dropped",
    };
    let time_ms = table.session_time_ms(now_ms);
    Err(CommandError::new(format!("TOKENEXPIRED {time_ms} {cause}; this attempt was not executed")))
}

/// Returns whether the token may have been executed on the other node of a key-by-key migration.
#[inline]
fn may_lack_records(core: &Core, session: &Session, request: &TokenRequest) -> bool {
    let (horizons, topology) = (&core.keyspace.once.slot_horizons, &core.server.ownership.topology);
    // A slot that arrives while writes are paused gets its horizon shortly after the pause.
    let awaits_horizon = |slot: &SlotIndex| {
        topology.owns(*slot)
            && topology.open_slot(*slot).is_none_or(|open| open.is_import)
            && request.slot.is_none_or(|own| own == *slot)
    };
    // A former source redirects the request, because the new owner may have the record.
    let is_local = |slot: SlotIndex| topology.is_owned_by_shard(slot) || topology.open_slot(slot).is_some();
    // A session from a fast clock is dated after the horizon, so a rerouted token counts as older than any horizon.
    let is_rerouted = session.flags.contains(SessionFlags::REROUTED_TOKEN);
    let created_ms = if is_rerouted { 1 } else { request.token.session.created_ms() };
    (horizons.may_lack_records(request.slot, created_ms) && request.slot.is_none_or(is_local))
        || horizons.importing().iter().any(awaits_horizon)
}

fn is_aborted(session: &Session) -> bool {
    session.transaction.as_ref().is_some_and(|transaction| transaction.is_aborted)
}

#[inline]
fn run_new(
    core: &mut Core,
    session: &mut Session,
    reply: &mut Reply,
    invocation: Invocation<'_>,
    request: TokenRequest,
    is_discard: bool,
) -> Outcome {
    let run_command = handler(invocation.entry.id);
    // A transaction that does not run leaves its token unused, like any other rejected command.
    let is_rejected = invocation.entry.spec.name == "exec"
        && (is_aborted(session) || !session.flags.contains(SessionFlags::MULTI));
    run_invocation(core, session, reply, invocation, |call| {
        if is_rejected {
            return run_command(call);
        }
        run_and_record(call, &request, |call| {
            if !is_discard {
                return run_command(call);
            }
            call.server.discard_transaction(call.session);
            call.reply.null_array();
            Ok(())
        })
    })
}

/// Replies with a token's stored reply. The request passes the checks of its command, except for the memory
/// limit and the presence of its keys, and counts as a call of ONCE.
#[cold]
fn replay(
    core: &mut Core,
    session: &mut Session,
    reply: &mut Reply,
    invocation: Invocation<'_>,
    request: &TokenRequest,
) -> Outcome {
    let flags = invocation.flags - Flags::DENYOOM - Flags::NO_MANDATORY_KEYS;
    let outcome = match check::<true, true>(core, session, reply, Invocation { flags, ..invocation }) {
        Ok(_) => {
            let (is_exec, start) = (invocation.entry.spec.name == "exec", reply.mark());
            if !is_exec
                && session.flags.contains(SessionFlags::DEDICATED_LINK)
                && let Some(transaction) = session.transaction.as_mut().filter(|it| it.watches_len() > 0)
            {
                // The proxy has repeated an earlier WATCH too, which has missed this write and all changes since.
                transaction.has_lost_watches = true;
            }
            let once = once_entry(core);
            let Core { keyspace, server, .. } = core;
            let run = |call: &mut Call<'_>| {
                // The record does not show whether the script has called `server.await_replica`.
                if invocation.entry.spec.flags.contains(Flags::NO_MANDATORY_KEYS) {
                    call.server.await_remote_replica(call.session);
                }
                replay_reply(call, request)
            };
            execute_with(keyspace, server, session, reply, invocation.args, once, None, None, run);
            let outcome = digests::resolve(core, session, reply, start, invocation, request.token);
            if is_exec {
                core.server.discard_transaction(session);
            }
            outcome
        }
        Err(outcome) => outcome,
    };
    if outcome == Outcome::Done {
        end_blocking(core, session);
    }
    outcome
}

/// Unblocks a client whose command was blocked while another attempt with the same token was answered.
pub(super) fn end_blocking(core: &mut Core, session: &mut Session) {
    core.server.waiting.blocking.unblock(&mut core.server.changes, session);
}
