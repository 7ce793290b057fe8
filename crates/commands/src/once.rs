//! ONCE: stores, replicates and replays the replies of commands that have an idempotency token.
//! `dispatch/once.rs` decides which of these a request needs.
//!
//! The timeout of a blocking command is recorded only locally, because it changes no data and can occur while
//! writes are paused.
//!
//! The record of a proxy's request that changed nothing stays out of the replication stream, because running that request
//! again is as good as running it late. That ends with the link's next write, unless the proxy has acknowledged the reply
//! by then: without the record, a retry of `DEL k`, `SET k v` would delete the value. A client's requests in flight all
//! use one link.

pub(crate) mod reads;
#[cfg(test)]
mod tests;

use pycluster_protocol::{CommandError, Flags, Group};
use pycluster_server::Server;
use pycluster_server::clients::{Session, SessionFlags, TokenRequest, WaitReason};
use pycluster_store::once::{StoredReply, TokenState, message};

use super::Command;
use super::call::{Call, CommandResult};
use reads::Reads;

/// Runs a command and records its reply. The record enters the replication stream in the same transaction as
/// the command's effects.
#[inline]
pub(crate) fn run_and_record(
    call: &mut Call<'_>,
    request: &TokenRequest,
    run: impl FnOnce(&mut Call<'_>) -> CommandResult,
) -> CommandResult {
    let (mark, queued_bytes) = (call.reply.mark(), call.reply.queue.len());
    let may_be_read =
        call.session.flags.contains(SessionFlags::PROXY_LINK) && !has_uncounted_effects(call.session);
    let effects_before = may_be_read.then(|| count_effects(call));
    let reads = Reads::of(call);
    let result = run(call);
    let limits = call.server.config.once_limits();
    let reply = match (call.session.waiting, &result) {
        (WaitReason::Keys, _) => {
            call.keys.keyspace.once.update(request.token.session, request.acknowledged, None, limits);
            call.server.waiting.blocking.set_token(call.session, *request);
            return result;
        }
        (WaitReason::Script, _) => {
            call.session.token_request = Some(Box::new(*request));
            return result;
        }
        (WaitReason::Snapshot, _) => return result,
        // Python has yet to supply a part of the reply.
        (WaitReason::Control(_), _) => None,
        (_, Err(error)) => {
            call.reply.truncate(mark);
            call.reply.error_bytes(error.as_bytes());
            Some(StoredReply::new(&call.reply.take_since(mark)))
        }
        _ if call.reply.queue.len().saturating_sub(queued_bytes) > limits.session_bytes_max() => None,
        _ => Some(reads.store(request.token, &call.reply.queue.bytes_since(mark))),
    };
    let is_read = effects_before.is_some_and(|before| before == count_effects(call))
        && !matches!(call.session.waiting, WaitReason::Control(_));
    store(call, request, reply, is_read);
    call.server.waiting.blocking.wake_other_attempts(request.token, call.session.id);
    result
}

/// Returns the counters of the changes to the data, of the stream, and of the published messages.
#[inline]
fn count_effects(call: &Call<'_>) -> [u64; 3] {
    let changes = call.dirty + call.keys.keyspace.stats.dirty;
    [changes, call.server.stream.added_bytes(), call.server.monitoring.stats.messages_published]
}

/// Returns whether the running request has been suspended before, or is a transaction that administers the node.
#[inline]
fn has_uncounted_effects(session: &Session) -> bool {
    session.ticks_before_suspend > 0
        || session.transaction.as_ref().is_some_and(|transaction| transaction.flags().contains(Flags::ADMIN))
}

/// Replays the reply of `request` if its token has been executed, and otherwise runs the command and records its reply.
pub(crate) fn run_or_replay(
    call: &mut Call<'_>,
    request: &TokenRequest,
    run: impl FnOnce(&mut Call<'_>) -> CommandResult,
) -> CommandResult {
    let limits = call.server.config.once_limits();
    match call.keys.keyspace.once.state_of(request.token, call.now.unix_ms(), limits) {
        TokenState::Executed(_) => replay_reply(call, request),
        _ => run_and_record(call, &TokenRequest { slot: call.slot, ..*request }, run),
    }
}

/// Writes the stored reply of an executed token.
pub(crate) fn replay_reply(call: &mut Call<'_>, request: &TokenRequest) -> CommandResult {
    let limits = call.server.config.once_limits();
    let state = call.keys.keyspace.once.state_of(request.token, call.now.unix_ms(), limits);
    let TokenState::Executed(record) = state else { unreachable!("the dispatcher has found the record") };
    let (request, reply) = (
        TokenRequest { fingerprint: record.fingerprint, slot: record.slot, ..*request },
        record.reply.clone(),
    );
    call.reply.raw(reply.as_bytes());
    // Replicating the record again makes the reply wait for replicas and for the disk, as the original did.
    store(call, &request, Some(reply), false);
    // The record does not show whether the request has deleted a key.
    call.server.await_deletion(call.session);
    Ok(())
}

/// Marks a token as executed. Without a `reply`, a retry gets an error. With `is_read`, the record is replicated only
/// together with a later write.
#[inline]
fn store(call: &mut Call<'_>, request: &TokenRequest, reply: Option<StoredReply>, is_read: bool) {
    let record = reply.map(|reply| request.record(reply));
    let floor = if record.is_some() { request.acknowledged } else { request.token.sequence + 1 };
    if is_read {
        defer_record(call.server, call.session, request);
    } else if call.is_replicated {
        if call.session.unlogged_tokens.is_some() {
            replicate_deferred_records(call, request);
        }
        let encode =
            |out: &mut Vec<u8>| message::encode_update(out, request.token.session, floor, record.as_ref());
        call.server.stream.add_echo(call.keys.db, encode);
    }
    call.keys.keyspace.once.update(request.token.session, floor, record, call.server.config.once_limits());
}

/// Notes that the link's next write must replicate the record of `request`.
#[inline]
pub(crate) fn defer_record(server: &Server, session: &mut Session, request: &TokenRequest) {
    // A stream starts with a snapshot, which has all records.
    if server.stream.is_enabled() {
        let expired_ms = server.now.unix_ms() - server.config.once_limits().ttl_ms;
        session.unlogged_tokens.get_or_insert_default().add(request, expired_ms);
    }
}

/// Replicates the link's records that the proxy had not acknowledged when it sent `write`, in the transaction of that write.
fn replicate_deferred_records(call: &mut Call<'_>, write: &TokenRequest) {
    let Some(tokens) = call.session.unlogged_tokens.take() else { return };
    let (now_ms, limits) = (call.now.unix_ms(), call.server.config.once_limits());
    for token in tokens.into_unacknowledged(write) {
        let (floor, record) = match call.keys.keyspace.once.state_of(token, now_ms, limits) {
            TokenState::Executed(record) => (0, Some(record)),
            // A retry must fail on the replicas, as it would here.
            TokenState::Dropped | TokenState::SessionExpired => (token.sequence + 1, None),
            // A full sync has replaced the records.
            TokenState::New => continue,
        };
        let encode = |out: &mut Vec<u8>| message::encode_update(out, token.session, floor, record);
        call.server.stream.add_echo(call.keys.db, encode);
    }
}

/// Applies the argument of an ECHO from a primary, a file or the source of a migration. Returns false if it
/// is not a message about tokens.
pub(super) fn apply_message(call: &mut Call<'_>, message: &[u8]) -> bool {
    let applied = call.keys.keyspace.once.apply(message, call.server.config.once_limits());
    if applied == Some(true) {
        call.replicate(&[b"ECHO", message]);
    }
    applied.is_some()
}

/// ONCE without arguments: replies with the time for new session IDs and the lifetime of a session, both in
/// milliseconds.
///
/// ONCE REROUTED: declares that the connection's next token may have been executed on another shard.
///
/// ONCE RETRIED: declares that it may have been executed by a primary whose writes were lost.
fn once(call: &mut Call<'_>) -> CommandResult {
    if call.is_unauthenticated() {
        return Err(call.server.access.refusal(call.session, CommandError::NO_AUTH));
    }
    let notices = [("REROUTED", SessionFlags::REROUTED_TOKEN), ("RETRIED", SessionFlags::RETRIED_TOKEN)];
    if let Some((_, flag)) =
        notices.into_iter().find(|(name, _)| call.args.len() == 2 && call.is_keyword(1, name))
    {
        call.session.flags.insert(flag);
        call.reply.ok();
        return Ok(());
    }
    if call.args.len() > 1 {
        return Err(CommandError::wrong_arity(call.spec.name));
    }
    call.reply.array(2);
    call.reply.integer(call.keys.keyspace.once.session_time_ms(call.now.unix_ms()));
    call.reply.integer(call.server.config.once_limits().ttl_ms);
    Ok(())
}

/// ONCE itself needs no permission, because the wrapped command is authenticated and authorized.
const FLAGS: Flags = Flags::NO_AUTH
    .union(Flags::NOSCRIPT)
    .union(Flags::NO_MULTI)
    .union(Flags::LOADING)
    .union(Flags::STALE)
    .union(Flags::ALLOW_BUSY)
    .union(Flags::MOVABLEKEYS)
    .union(Flags::SKIP_MONITOR)
    .union(Flags::SKIP_COMMANDLOG);

pub(super) const TABLE: &[Command] = &[Command::new("once", -1, Group::Generic, once)
    .flags(FLAGS)
    .usage("[session sequence acknowledged command [arg [arg ...]]]")
    .with_docs("7.2.0", "Run a command at most once. A retry with the same token returns the stored reply.")];
