//! Dispatches memcached binary requests, which pass the same checks as their text equivalents.

use pycluster_protocol::memcached::{Kind, is_allowed_before_login, parse_sasl_plain, rejection_status};
use pycluster_protocol::{CommandError, FirstKey};
use pycluster_resp::memcached_binary::{Header, Response, Status};
use pycluster_resp::{Args, Reply};
use pycluster_server::Core;
use pycluster_server::clients::{Session, SessionFlags};

use super::memcached::{build_invocation, reject_oversized, run};
use super::memcached_login::authenticate;
use super::prepared::PreparedRequest;
use super::{ReplyStart, finish};
use crate::Outcome;
use crate::memcached::binary::command;

/// Looks up a request's command, hashes its key, and prefetches the key's table.
#[inline]
pub fn prepare_memcached_binary(core: &Core, session: &Session, args: Args<'_>) -> PreparedRequest {
    let operation = Header::read(args.get(0)).and_then(|header| header.operation);
    let verb = operation.filter(|_| has_body(args)).and_then(command).map(|command| &command.verb);
    let first_key = verb.filter(|verb| verb.kind == Kind::SingleKey).map(|_| {
        let key = core.keyspace.hash_key(args.get(1));
        core.keyspace.database(session.db).prefetch_table(key.slot);
        FirstKey { index: 1, slot: key.slot, hash: key.hash }
    });
    PreparedRequest {
        entry: verb.map(|verb| verb.equivalent_command(args)),
        first_key,
        is_truncated: false,
        has_token: false,
    }
}

/// Returns whether the parser accepted the header and read the body.
#[inline]
fn has_body(args: Args<'_>) -> bool {
    args.len() > 1
}

/// Runs one memcached binary request.
#[inline]
pub fn run_memcached_binary(
    core: &mut Core,
    session: &mut Session,
    reply: &mut Reply,
    args: Args<'_>,
    prepared: &PreparedRequest,
) -> Outcome {
    let header = Header::read(args.get(0)).unwrap_or_default();
    reply.request = header.id;
    // If a quiet request gets no response, it was a miss or a success. The client infers this from the next
    // response.
    let start = ReplyStart { empty_reply_is_result: true, ..ReplyStart::of(reply) };
    let needs_login = core.server.access.is_unauthenticated(session);
    let outcome = if !has_body(args) || (needs_login && !is_allowed_before_login(&header)) {
        disconnect(core, session, reply, &header, needs_login)
    } else if header.operation.is_some() && prepared.entry.is_none() {
        log_in(core, session, reply, &header, args)
    } else {
        run_operation(core, session, reply, &header, args, prepared)
    };
    finish(core, session, reply, start, outcome, prepared);
    outcome
}

/// Runs a well-formed request other than a login.
#[inline(always)]
pub(super) fn run_operation(
    core: &mut Core,
    session: &mut Session,
    reply: &mut Reply,
    header: &Header,
    args: Args<'_>,
    prepared: &PreparedRequest,
) -> Outcome {
    let (Some(command), Some(entry)) = (header.operation.and_then(command), prepared.entry) else {
        return reject(core, reply, Status::UnknownCommand);
    };
    let (verb, named) = (&command.verb, args.with_name(&command.name));
    let named = args.with_args(&named);
    if prepared.is_truncated {
        return reject_oversized(core, session, reply, named, verb);
    }
    let invocation = build_invocation(verb, entry, named.first_n(verb.args_len), prepared.first_key);
    run(core, session, reply, verb, invocation, args)
}

/// Runs a SASL PLAIN exchange (RFC 4616). The authorization identity is ignored: the client becomes the user
/// that it authenticates as.
#[cold]
fn log_in(
    core: &mut Core,
    session: &mut Session,
    reply: &mut Reply,
    header: &Header,
    args: Args<'_>,
) -> Outcome {
    match parse_sasl_plain(header, args) {
        Ok(credentials) => authenticate(core, session, reply, credentials, |reply| {
            Response::with_value(b"Authenticated").write(reply);
        }),
        Err(Status::AuthContinue) => {
            Response::from_status(Status::AuthContinue).write(reply);
            Outcome::Done
        }
        Err(status) => reject(core, reply, status),
    }
}

/// Rejects a malformed or unauthenticated request and closes the connection, as memcached does.
#[cold]
fn disconnect(
    core: &mut Core,
    session: &mut Session,
    reply: &mut Reply,
    header: &Header,
    needs_login: bool,
) -> Outcome {
    session.flags.insert(SessionFlags::CLOSE_AFTER_REPLY);
    match rejection_status(header, needs_login) {
        Some(Status::AuthFailure) => {
            let error = core.server.access.refusal(session, CommandError::NO_AUTH);
            core.server.monitoring.stats.count_error(error.code());
            reply.error_bytes(error.as_bytes());
            Outcome::Done
        }
        status => status.map_or(Outcome::Done, |status| reject(core, reply, status)),
    }
}

/// Counts an error and responds with `status`.
#[cold]
fn reject(core: &mut Core, reply: &mut Reply, status: Status) -> Outcome {
    let error = if status == Status::AuthFailure {
        CommandError::NO_AUTH
    } else {
        CommandError::from_static("ERROR")
    };
    core.server.monitoring.stats.count_error(error.code());
    Response::from_status(status).write(reply);
    Outcome::Done
}
