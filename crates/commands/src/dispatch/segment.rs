//! Segments: the parts of a proxy's pipeline in which writes follow reads of the same keys without waiting for their
//! replies. `pycluster_protocol::proxy_link` defines them.
//!
//! A read with a token passes only the checks of a read, and its reply does not wait for its record. The record enters
//! the replication stream with the next write, so every node and file that has a later write has the record too.

#[cfg(test)]
mod tests;

use pycluster_protocol::proxy_link::{SEGMENT_BEGIN, SEGMENT_COMMAND, SHARED_BYTES_MAX};
use pycluster_protocol::{CommandError, CommandSpec, Flags};
use pycluster_resp::{Args, Reply};
use pycluster_server::Core;
use pycluster_server::clients::{Session, SessionFlags, TokenRequest, WaitReason};
use pycluster_server::server::clients::ExecutedCommand;
use pycluster_store::once::{Digest, StoredReply, TokenState};

use super::once::{end_blocking, is_executed, once_entry, parse_command_token};
use super::prepared::PreparedRequest;
use super::reject::reject;
use super::{Invocation, check, digests, run_invocation};
use crate::call::Call;
use crate::once::defer_record;
use crate::once::reads::{digest_of, may_have_digest};
use crate::{Outcome, execute_with, handler};

/// Begins or ends a segment.
pub(super) fn delimit(session: &mut Session, reply: &mut Reply, phase: &[u8]) {
    session.flags.remove(SessionFlags::SKIPS_SEGMENT);
    session.flags.set(SessionFlags::IN_SEGMENT, phase == SEGMENT_BEGIN);
    reply.ok();
}

/// Skips the remaining requests of the segment, if one has begun.
pub(super) fn interrupt(session: &mut Session) {
    session.flags.set(SessionFlags::SKIPS_SEGMENT, session.flags.contains(SessionFlags::IN_SEGMENT));
}

/// Returns whether a request belongs to the rest of an interrupted segment.
#[inline]
pub(super) fn is_skipped(session: &Session, args: Args<'_>) -> bool {
    session.flags.contains(SessionFlags::SKIPS_SEGMENT) && args.get(0) != SEGMENT_COMMAND
}

/// Returns whether the token of a command only protects a read from the later writes of a segment.
#[inline]
pub(super) fn is_read(session: &Session, spec: &CommandSpec) -> bool {
    spec.flags.contains(Flags::READONLY) && session.flags.contains(SessionFlags::PROXY_LINK)
}

/// Returns whether a request has a token because it may write.
#[inline]
pub(super) fn has_write_token(session: &Session, prepared: &PreparedRequest) -> bool {
    prepared.has_token && !prepared.entry.is_some_and(|entry| is_read(session, entry.spec))
}

/// Runs a command for which [`is_read`] is true. Its first attempt is in a segment, and its retries are not.
#[inline(never)]
pub(super) fn run_read(
    core: &mut Core,
    session: &mut Session,
    reply: &mut Reply,
    wrapped: Args<'_>,
    invocation: Invocation<'_>,
) -> Outcome {
    let result = parse_command_token(core, session, reply, wrapped, invocation).and_then(|request| {
        if session.flags.contains(SessionFlags::IN_SEGMENT) {
            Ok(run_and_record(core, session, reply, invocation, &request))
        } else {
            retry(core, session, reply, invocation, &request)
        }
    });
    result.unwrap_or_else(|error| {
        reject(core, session, reply, "", Some(once_entry(core).id), error);
        Outcome::Done
    })
}

/// Runs a read, and interrupts the segment unless its reply can be recorded.
fn run_and_record(
    core: &mut Core,
    session: &mut Session,
    reply: &mut Reply,
    invocation: Invocation<'_>,
    request: &TokenRequest,
) -> Outcome {
    let mut stored = None;
    let outcome = run_invocation(core, session, reply, invocation, |call| {
        let (mark, queued_bytes) = (call.reply.mark(), call.reply.queue.len());
        handler(invocation.entry.id)(call)?;
        let is_small = call.reply.queue.len().saturating_sub(queued_bytes) <= SHARED_BYTES_MAX;
        if is_small && call.session.waiting == WaitReason::No {
            let bytes = call.reply.queue.bytes_since(mark);
            let digest = digest_of(call.spec, request.token, &bytes).filter(|_| may_have_digest(call.spec));
            stored = Some(StoredReply::new(digest.as_ref().map_or(&bytes[..], Digest::as_bytes)));
        }
        Ok(())
    });
    match stored.filter(|_| may_record(core, session, reply, invocation.entry.spec, request)) {
        Some(stored) => record(core, session, request, stored),
        None if outcome == Outcome::Done => interrupt(session),
        None => {}
    }
    outcome
}

/// Returns whether the node would accept a write now, and can add a record without dropping another one.
fn may_record(
    core: &Core,
    session: &Session,
    reply: &Reply,
    spec: &CommandSpec,
    request: &TokenRequest,
) -> bool {
    let Core { keyspace, server, .. } = core;
    !server.replication.is_replica()
        && server.check_node_state::<false>(session, reply.protocol, spec, Flags::WRITE).is_ok()
        && !(server.waiting.pauses.is_active() && server.is_paused_for(Flags::WRITE, request.slot))
        && keyspace.once.is_half_empty(request.token.session, server.config.once_limits())
        && matches!(is_executed(core, session, request), Ok(false))
}

fn record(core: &mut Core, session: &mut Session, request: &TokenRequest, reply: StoredReply) {
    let (key, floor, record) = (request.token.session, request.acknowledged, request.record(reply));
    defer_record(&core.server, session, request);
    core.keyspace.once.update(key, floor, Some(record), core.server.config.once_limits());
}

/// Repeats the reply that the read's record stands for. Without a record, no later write has run, so any reply is valid.
///
/// # Errors
/// The record may have been dropped.
#[cold]
fn retry(
    core: &mut Core,
    session: &mut Session,
    reply: &mut Reply,
    invocation: Invocation<'_>,
    request: &TokenRequest,
) -> Result<Outcome, CommandError> {
    let Invocation { args, entry, first_key, .. } = invocation;
    if !is_executed(core, session, request)? {
        return Ok(run_invocation(core, session, reply, invocation, |call| handler(entry.id)(call)));
    }
    if let Err(outcome) = check::<true, true>(core, session, reply, invocation) {
        return Ok(outcome);
    }
    let once = once_entry(core);
    let Core { keyspace, server, .. } = core;
    // The stored reply may reveal a change that is still unconfirmed.
    if server.defers_read_replies() {
        server.record_access(
            session,
            ExecutedCommand { spec: entry.spec, args, first_key, has_written: false },
        );
    }
    let replay = |call: &mut Call<'_>| {
        let limits = call.server.config.once_limits();
        let state = call.keys.keyspace.once.state_of(request.token, call.now.unix_ms(), limits);
        let TokenState::Executed(record) = state else { unreachable!("the record has just been found") };
        call.reply.raw(record.reply.as_bytes());
        Ok(())
    };
    let start = reply.mark();
    execute_with(keyspace, server, session, reply, args, once, None, None, replay);
    let outcome = digests::resolve(core, session, reply, start, invocation, request.token);
    if outcome == Outcome::Done {
        end_blocking(core, session);
    }
    Ok(outcome)
}
