//! ONCE: stores, replicates and replays the replies of commands that have an idempotency token.
//! `dispatch/once.rs` decides which of these a request needs.
//!
//! The timeout of a blocking command is recorded only locally, because it changes no data and can occur while
//! writes are paused.

use pycluster_protocol::{CommandError, Flags, Group};
use pycluster_server::clients::{SessionFlags, TokenRequest, WaitReason};
use pycluster_store::once::{StoredReply, TokenState, message};

use super::Command;
use super::call::{Call, CommandResult};

/// Runs a command and records its reply. The record enters the replication stream in the same transaction as
/// the command's effects.
#[inline]
pub(crate) fn run_and_record(
    call: &mut Call<'_>,
    request: &TokenRequest,
    run: impl FnOnce(&mut Call<'_>) -> CommandResult,
) -> CommandResult {
    let (mark, queued_bytes) = (call.reply.mark(), call.reply.queue.len());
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
        _ => Some(StoredReply::new(&call.reply.queue.bytes_since(mark))),
    };
    store(call, request, reply);
    call.server.waiting.blocking.wake_other_attempts(request.token, call.session.id);
    result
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
    store(call, &request, Some(reply));
    Ok(())
}

/// Marks a token as executed. Without a `reply`, a retry gets an error.
#[inline]
fn store(call: &mut Call<'_>, request: &TokenRequest, reply: Option<StoredReply>) {
    let record = reply.map(|reply| request.record(reply));
    let floor = if record.is_some() { request.acknowledged } else { request.token.sequence + 1 };
    if call.is_replicated {
        let encode =
            |out: &mut Vec<u8>| message::encode_update(out, request.token.session, floor, record.as_ref());
        call.server.stream.add_echo(call.keys.db, encode);
    }
    call.keys.keyspace.once.update(request.token.session, floor, record, call.server.config.once_limits());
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
        return Err(CommandError::NO_AUTH);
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
