//! The node's side of a proxy's link. The protocol crate defines the link's extensions of RESP.

#[cfg(test)]
mod tests;

use pycluster_protocol::CommandError;
use pycluster_protocol::memcached::is_allowed_before_login;
use pycluster_protocol::proxy_link::{
    ALLOWED_NOTICE, BINARY, IS_LOGIN, LARGE_REPLY, MEMCACHED_COMMAND, OVERSIZED_BINARY, OVERSIZED_TEXT,
    PERMISSION_COMMAND, SLOTS_COMMAND, is_transient,
};
use pycluster_resp::memcached_binary::Header;
use pycluster_resp::{Args, HALT_BYTE, Mark, Protocol, Reply};
use pycluster_server::Core;
use pycluster_server::clients::{Session, SessionFlags, TokenRequest, WaitReason};
use pycluster_server::server::clients::AclRequest;

use super::memcached::{prepare_memcached, run_verb};
use super::memcached_binary::{prepare_memcached_binary, run_operation};
use super::memcached_login::is_login;
use super::prepared::PreparedRequest;
use super::reject::reject;
use super::resolve::resolve;
use super::segment::has_write_token;
use crate::Outcome;
use crate::memcached::find;

/// Returns whether the rejection of a command must close the session's link. `id` is `None` for an unknown
/// command.
pub(super) fn halts_link(session: &Session, name: &str, id: Option<usize>, error: &CommandError) -> bool {
    // The link's other subscriptions must continue while a shard channel moves.
    if session.subscriber_id.is_some() && error.code() == b"MOVED" {
        return false;
    }
    // Without MULTI, the commands of a transaction would run one by one. Without EXEC, which can be disabled,
    // the commands of other clients would be queued.
    let breaks_transaction = name == "multi" || (id.is_none() && session.flags.contains(SessionFlags::MULTI));
    session.flags.contains(SessionFlags::PROXY_LINK) && (is_transient(error.code()) || breaks_transaction)
}

/// Rejects a request and closes the link.
pub(super) fn halt_link(session: &mut Session, reply: &mut Reply, error: &CommandError) {
    session.flags.insert(SessionFlags::CLOSE_AFTER_REPLY);
    let mut line = Reply::default();
    line.error_bytes(error.as_bytes());
    reply.raw(&[HALT_BYTE]);
    reply.raw(&line.take_all()[1..]);
}

/// Replaces a large reply on a shared link, if the proxy can safely repeat the request.
#[cold]
pub(super) fn withhold_large_reply(
    session: &Session,
    reply: &mut Reply,
    start: Mark,
    prepared: &PreparedRequest,
) {
    // The proxy adds a token to every request that is unsafe to repeat.
    let is_complete = session.waiting == WaitReason::No && session.partial_reply.is_none();
    if session.flags.contains(SessionFlags::SHARED_LINK) && is_complete && !has_write_token(session, prepared)
    {
        reply.truncate(start);
        reply.raw(LARGE_REPLY);
    }
}

/// Returns whether a request that is not in the command table queries the shard's slots. The Python client uses this if
/// it may not run CLUSTER NODES. It needs no permission, because redirects reveal the slots too.
pub(super) fn is_slots_request(core: &Core, session: &Session, args: Args<'_>) -> bool {
    args.get(0) == SLOTS_COMMAND
        && (session.flags.contains(SessionFlags::PROXY_LINK)
            || (core.server.identity.cluster
                && !session.flags.contains(SessionFlags::MULTI)
                && core.server.check_authenticated(session, None).is_ok()))
}

/// Replies with the slots whose keys a command for the whole keyspace covers on this node.
#[cold]
pub(super) fn report_slots(core: &Core, reply: &mut Reply) -> Outcome {
    let topology = &core.server.ownership.topology;
    if topology.has_open_slots() {
        reply.null()
    } else {
        let mut report = topology.shard_slots().to_bitmap();
        report.extend(core.server.ownership.slots_version.to_le_bytes());
        reply.bulk(&report)
    }
    Outcome::Done
}

/// Returns whether a request that is not in the command table checks a command's permissions.
pub(super) fn is_permission_request(session: &Session, args: Args<'_>) -> bool {
    session.flags.contains(SessionFlags::PROXY_LINK) && args.get(0) == PERMISSION_COMMAND && args.len() > 1
}

/// Replies OK if the link's user may run the command `args`, without running it.
#[cold]
pub(super) fn check_permission(
    core: &mut Core,
    session: &mut Session,
    reply: &mut Reply,
    args: Args<'_>,
) -> Outcome {
    let found = core.server.commands.find(session, args.get(0));
    let permitted = resolve(core, session, args, found)
        .and_then(|entry| core.server.authorize(AclRequest { session, reply, entry, args }).map(|()| entry));
    match permitted {
        Ok(entry) => {
            if session.flags.contains(SessionFlags::SHARED_LINK) && session.user.allows_any_args(entry) {
                session.flags.insert(SessionFlags::SKIPS_PERMISSION_CHECKS);
                reply.raw(&[ALLOWED_NOTICE, entry.spec.name.as_bytes(), b"\r\n"].concat());
            }
            reply.ok();
        }
        Err(error) => reject(core, session, reply, "", found.map(|entry| entry.id), error),
    }
    Outcome::Done
}

/// Returns whether a request that is not in the command table wraps a memcached request.
pub(super) fn is_memcached_request(session: &Session, args: Args<'_>) -> bool {
    session.flags.contains(SessionFlags::PROXY_LINK) && args.get(0) == MEMCACHED_COMMAND && args.len() > 2
}

/// Runs a wrapped memcached request. The proxy handles logins, `quit` and `noreply`.
pub(super) fn run_memcached(
    core: &mut Core,
    session: &mut Session,
    reply: &mut Reply,
    wrapped: Args<'_>,
    token: Option<TokenRequest>,
    is_truncated: bool,
) -> Outcome {
    let (kind, args) = (wrapped.get(1), wrapped.skip(2));
    let needs_login = core.server.access.is_unauthenticated(session);
    if kind == IS_LOGIN {
        reply.integer(i64::from(needs_login || is_login(core, args)));
        return Outcome::Done;
    }
    let header = kind.starts_with(BINARY).then(|| Header::read(args.get(0)).unwrap_or_default());
    if needs_login && !header.as_ref().is_some_and(is_allowed_before_login) {
        reply.error_bytes(CommandError::NO_AUTH.as_bytes());
        return Outcome::Done;
    }
    let is_truncated = is_truncated || kind == OVERSIZED_TEXT || kind == OVERSIZED_BINARY;
    session.token_request = token.filter(|_| !is_truncated).map(Box::new);
    let (link_protocol, start, queued_bytes) = (reply.protocol, reply.mark(), reply.queue.len());
    let outcome = if let Some(header) = header {
        (reply.protocol, reply.request) = (Protocol::MemcachedBinary, header.id);
        let prepared = prepare_memcached_binary(core, session, args).with_truncated(is_truncated);
        run_operation(core, session, reply, &header, args, &prepared)
    } else {
        reply.protocol = Protocol::Memcached;
        let prepared = prepare_memcached(core, session, args).with_truncated(is_truncated);
        run_verb(core, session, reply, find(args.get(0)), args, &prepared)
    };
    reply.protocol = link_protocol;
    session.token_request = None;
    if outcome == Outcome::Done && !session.flags.contains(SessionFlags::CLOSE_AFTER_REPLY) {
        let length = reply.queue.len() - queued_bytes;
        reply.queue.insert(start, format!("${length}\r\n").into_bytes());
        reply.raw(b"\r\n");
    }
    outcome
}
