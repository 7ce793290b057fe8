//! The node's side of the links that carry the state of one proxy client: dedicated links and tracking links. The
//! protocol crate defines their requests.

use pycluster_protocol::proxy_link::{
    CACHING_COMMAND, CLIENT_COMMAND, CONTINUE_BEGIN_HOME, CONTINUE_COMMAND, CONTINUE_END, DISCONNECTED_REPLY,
    OWN_LINK_PREFIX, PUSH_PREFIX, READY_COMMAND, REJECT_COMMAND, REPLACE_COMMAND, RETRIED_COMMAND,
    SCRIPT_COMMAND, SEGMENT_COMMAND, TRACKING_COMMAND, is_transient,
};
use pycluster_protocol::{CommandError, Entry, Flags, Group};
use pycluster_resp::{Args, Reply, parse_i64};
use pycluster_server::Core;
use pycluster_server::clients::{Session, SessionFlags, WaitReason};
use pycluster_server::scripts::script_command_flags;
use pycluster_store::once::Token;

use super::prepared::PreparedRequest;
use super::reject::reject;
use super::{Invocation, ReplyStart, proxy_link, segment};
use crate::{Outcome, execute, registry};

/// Returns whether a request that is not in the command table is one of this module's.
pub(super) fn is_request(session: &Session, args: Args<'_>) -> bool {
    session.flags.contains(SessionFlags::PROXY_LINK) && args.get(0).starts_with(OWN_LINK_PREFIX)
}

/// Runs a request for which [`is_request`] is true.
#[inline(never)]
pub(super) fn run(core: &mut Core, session: &mut Session, reply: &mut Reply, args: Args<'_>) -> Outcome {
    match (args.get(0), args.len()) {
        (SEGMENT_COMMAND, 2) => segment::delimit(session, reply, args.get(1)),
        (CLIENT_COMMAND, 9) if !session.flags.contains(SessionFlags::DEDICATED_LINK) => {
            dedicate(core, session, reply, args)
        }
        (TRACKING_COMMAND, 1) => {
            session
                .flags
                .insert(SessionFlags::TRACKING_LINK | SessionFlags::MARKS_PUSHES | SessionFlags::RESTORING);
            reply.ok();
        }
        (READY_COMMAND, 1) => end_restore(core, session, reply),
        (CACHING_COMMAND, 1) => {
            session.tracking.iter_mut().for_each(|tracking| tracking.caching = true);
            reply.ok();
        }
        (RETRIED_COMMAND, 1) => {
            session.flags.insert(SessionFlags::RETRIED_TOKEN);
            reply.ok();
        }
        (REPLACE_COMMAND, 1) => {
            core.server.expect_replacement_link(&mut core.keyspace, session);
            core.server.defer_subscribe_reply(session, reply.queue.len());
            reply.ok();
        }
        (CONTINUE_COMMAND, 2) => continue_subscriptions(core, session, reply, args.get(1)),
        (REJECT_COMMAND, 2) => reject(core, session, reply, "", None, CommandError::new(args.get(1))),
        (SCRIPT_COMMAND, 3) => load_script(core, session, reply, args),
        _ => halt(session, reply, &CommandError::SYNTAX),
    }
    Outcome::Done
}

/// Returns whether the rejection of a command must close a link that is dedicated or being restored.
pub(super) fn halts_link(core: &Core, session: &Session, error: &CommandError) -> bool {
    // A rejected command aborts a transaction, so the client learns of it.
    let loses_state = error.code() == b"BUSY" || !session.flags.contains(SessionFlags::MULTI);
    let is_retried = is_transient(error.code()) && !core.server.imports_for(session);
    is_retried || (session.flags.contains(SessionFlags::RESTORING) && loses_state)
}

/// Returns whether a command on a dedicated link must run as if the proxy had added no token.
#[inline]
pub(super) fn ignores_token(core: &Core, session: &Session, entry: Entry, args: Args<'_>) -> bool {
    let (spec, server) = (entry.spec, &core.server);
    // The proxy adds tokens before it knows whether a pipelined MULTI has succeeded.
    if session.flags.contains(SessionFlags::MULTI) && !matches!(spec.name, "exec" | "discard") {
        return true;
    }
    // A token's record is a write, so it would make a read-only script wait for the end of CLIENT PAUSE WRITE,
    // or for the disk.
    let is_paused = server.waiting.pauses.client.is_some() || server.waits_for_disk(Flags::WRITE);
    if !is_paused || !spec.accepts_arg_count(args.len()) {
        return false;
    }
    let flags = match &session.transaction {
        Some(transaction) if spec.name == "exec" && !transaction.is_aborted => transaction.flags(),
        _ if spec.flags.contains(Flags::NO_MANDATORY_KEYS) => {
            script_command_flags(&server.scripting.scripts, &server.scripting.functions, spec, args)
        }
        _ => return false,
    };
    !flags.intersects(Flags::WRITE | Flags::MAY_REPLICATE)
}

/// Returns whether a command runs although the node has dropped its token's session or later records. A first attempt
/// is safe without them. Rejecting it makes the proxy renew its session, but also replace the link, so that is reserved
/// for links without watched keys, queued commands, pushes or an outdated login, and for proxies that must correct
/// their clock.
#[cold]
pub(super) fn runs_with_expired_token(core: &Core, session: &Session, entry: Entry, token: Token) -> bool {
    const IRREPLACEABLE: SessionFlags =
        SessionFlags::SUBSCRIBED.union(SessionFlags::TRACKING).union(SessionFlags::OUTDATED_LOGIN);
    let age_ms = core.server.now.unix_ms() - token.session.created_ms();
    session.flags.contains(SessionFlags::DEDICATED_LINK)
        && !session.flags.contains(SessionFlags::RETRIED_TOKEN)
        && !entry.spec.flags.contains(Flags::BLOCKING)
        && (session.transaction.is_some() || session.flags.intersects(IRREPLACEABLE))
        && age_ms.abs() <= core.server.config.once_limits().ttl_ms / 5
}

/// Returns whether NOREPLICAS is the only obstacle for a script that counts as a write only because the proxy has
/// added a token. The script's own writes are still checked.
#[cold]
pub(super) fn is_rejected_for_token(
    core: &Core,
    session: &Session,
    reply: &Reply,
    invocation: Invocation<'_>,
    error: &CommandError,
) -> bool {
    let (spec, server) = (invocation.entry.spec, &core.server);
    if !session.flags.contains(SessionFlags::DEDICATED_LINK)
        || !spec.flags.contains(Flags::NO_MANDATORY_KEYS)
        || error.code() != b"NOREPLICAS"
    {
        return false;
    }
    let flags =
        script_command_flags(&server.scripting.scripts, &server.scripting.functions, spec, invocation.args);
    server.check_node_state::<true>(session, reply.protocol, spec, flags).is_ok()
}

/// Rejects a request and closes the link. The proxy may restore the client on another link.
pub(super) fn halt(session: &mut Session, reply: &mut Reply, error: &CommandError) {
    session.flags.insert(SessionFlags::INTERRUPTED);
    proxy_link::halt_link(session, reply, error);
}

/// Wraps the output of a request on a dedicated link in an envelope, unless it is certain to be one frame.
#[inline]
pub(super) fn frame_reply(
    session: &Session,
    reply: &mut Reply,
    start: ReplyStart,
    outcome: Outcome,
    prepared: &PreparedRequest,
) {
    let is_irregular = prepared.entry.is_some_and(|entry| {
        entry.spec.group == Group::PubSub
            || matches!(entry.spec.name, "exec" | "monitor" | "replconf" | "debug")
    });
    if (!is_irregular && !session.flags.contains(SessionFlags::MONITOR))
        || session.flags.intersects(SessionFlags::INTERRUPTED | SessionFlags::REPLICA | SessionFlags::KILLED)
        || session.partial_reply.is_some()
    {
        return;
    }
    let length = reply.queue.len().saturating_sub(start.bytes);
    if outcome == Outcome::Done && session.waiting == WaitReason::No {
        reply.queue.insert(start.mark, format!("!{length}\r\n").into_bytes());
        reply.raw(b"\r\n");
    } else if length > 0 && session.flags.contains(SessionFlags::MONITOR) {
        // A monitor has received the line for its own command, whose reply follows later.
        reply.queue.insert(start.mark, PUSH_PREFIX.to_vec());
    }
}

fn dedicate(core: &mut Core, session: &mut Session, reply: &mut Reply, args: Args<'_>) {
    let number = |index| parse_i64(args.get(index)).unwrap_or(0).unsigned_abs();
    let text = |index| String::from_utf8_lossy(args.get(index)).into_owned();
    let (server, id) = (&mut core.server, Some(number(1)).filter(|id| *id > 0));
    (session.address, session.local_address) = (text(2), text(3));
    if !server.dedicate_link(session, id, number(4)) {
        session.flags.insert(SessionFlags::CLOSE_AFTER_REPLY);
        return reply.raw(DISCONNECTED_REPLY);
    }
    session.created.monotonic_us = session.created.monotonic_us.saturating_sub(number(4));
    [session.name, session.lib_name, session.lib_version] = [5, 6, 7].map(|index| args.get(index).to_vec());
    (session.last_command, session.commands_total) = (None, 0);
    session.flags.set(SessionFlags::RESTORING, id.is_some());
    session.flags.set(SessionFlags::UNIX_SOCKET, session.address.starts_with('/'));
    // As on any other connection, a password that is set later does not apply.
    if !server.access.is_unauthenticated(session) {
        session.flags.remove(SessionFlags::UNAUTHENTICATED);
    }
    if number(8) == 1 {
        server.transactions.get_or_create(session).has_lost_watches = true;
    }
    reply.integer(session.id as i64);
}

/// Begins or ends the check that restored subscriptions have missed no message. The end also waits until the other
/// nodes have counted this node's subscribers.
fn continue_subscriptions(core: &mut Core, session: &mut Session, reply: &mut Reply, phase: &[u8]) {
    if core.server.persistence.loading.is_active() && !core.server.imports_for(session) {
        // The snapshot that is being loaded may list these subscriptions, so the check must wait.
        return halt(session, reply, &CommandError::from_static("TRYAGAIN the node is loading its data"));
    }
    if session.flags.contains(SessionFlags::HAS_MESSAGE_GAP) {
        return halt(
            session,
            reply,
            &CommandError::from_static("ERR the subscriber may have missed messages"),
        );
    }
    session.flags.set(SessionFlags::CONTINUING, phase != CONTINUE_END);
    session.flags.set(SessionFlags::BECOMES_HOME, phase == CONTINUE_BEGIN_HOME);
    if phase == CONTINUE_END {
        core.server.defer_subscribe_reply(session, reply.queue.len());
    }
    reply.ok();
}

fn end_restore(core: &mut Core, session: &mut Session, reply: &mut Reply) {
    if session.flags.contains(SessionFlags::RESTORING | SessionFlags::DEDICATED_LINK) {
        core.server.invalidate_after_restore(session, reply.protocol);
    }
    session.flags.remove(SessionFlags::RESTORING);
    if core.server.access.is_unauthenticated(session) {
        reply.error_bytes(core.server.access.refusal(session, CommandError::NO_AUTH).as_bytes());
    } else {
        reply.bulk(session.user.name());
    }
}

/// Loads a script that an earlier primary has accepted. Unlike SCRIPT LOAD, this also works inside MULTI.
fn load_script(core: &mut Core, session: &mut Session, reply: &mut Reply, args: Args<'_>) {
    if core.server.scripting.scripts.is_busy() {
        return halt(session, reply, &CommandError::from_static("TRYAGAIN a script is running"));
    }
    let entry =
        registry().find_by_full_name(b"script|load").expect("SCRIPT LOAD should be in the command table");
    execute(&mut core.keyspace, &mut core.server, session, reply, args, entry, None, None);
}
