//! Dispatches memcached text requests, which pass the same checks as the equivalent Redis commands.

use std::borrow::Cow;

use pycluster_protocol::memcached::{decoded_key, has_base64_key, is_noreply, request_key};

use pycluster_protocol::memcached::Kind;
use pycluster_protocol::{CommandError, Entry, FirstKey};
use pycluster_resp::{Args, Reply, TOO_LARGE_ERROR};
use pycluster_server::Core;
use pycluster_server::clients::{KeyListingState, Session, SessionFlags, WaitReason};
use pycluster_server::server::clients::AclRequest;
use pycluster_store::keyspace::ValueType;

use super::memcached_login::{is_login, log_in};
use super::prepared::PreparedRequest;
use super::{Invocation, ReplyStart, check_and_run, finish, reject, run_slow_path};
use crate::Outcome;
use crate::call::Call;
use crate::memcached::{Verb, find};
use crate::once::run_or_replay;

/// Looks up a request's command, hashes its first key, and prefetches the key's table.
#[inline]
pub fn prepare_memcached(core: &Core, session: &Session, args: Args<'_>) -> PreparedRequest {
    let verb = find(args.get(0)).filter(|verb| verb.accepts_arg_count(args.len()));
    let entry = verb.map(|verb| verb.equivalent_command(args));
    let has_key = |verb: &&Verb| match verb.kind {
        Kind::SingleKey | Kind::MultiKey => true,
        Kind::Meta => !has_base64_key(args, verb),
        Kind::TouchedKeys | Kind::Keyless => false,
    };
    let first_key = verb.filter(has_key).map(|_| {
        let key = core.keyspace.hash_key(args.get(1));
        core.keyspace.database(session.db).prefetch_table(key.slot);
        FirstKey { index: 1, slot: key.slot, hash: key.hash }
    });
    PreparedRequest { entry, first_key, is_truncated: false, has_token: false }
}

/// Runs one memcached text request.
#[inline]
pub fn run_memcached(
    core: &mut Core,
    session: &mut Session,
    reply: &mut Reply,
    args: Args<'_>,
    prepared: &PreparedRequest,
) -> Outcome {
    let verb = find(args.get(0));
    let is_silence_an_answer = verb.is_some_and(|verb| verb.kind == Kind::Meta);
    let start = ReplyStart { empty_reply_is_result: is_silence_an_answer, ..ReplyStart::of(reply) };
    let outcome = if core.server.access.is_unauthenticated(session)
        || (session.is_before_first_request && is_login(core, args))
    {
        log_in(core, session, reply, args)
    } else {
        run_verb(core, session, reply, verb, args, prepared)
    };
    session.is_before_first_request &= outcome == Outcome::Postponed;
    if is_noreply(verb.map(|verb| &verb.spec), args) && outcome == Outcome::Done {
        reply.truncate(start.mark);
        if matches!(session.waiting, WaitReason::Control(_)) {
            session.flags.insert(SessionFlags::SKIP_CONTROL_REPLY);
        }
    }
    finish(core, session, reply, start, outcome, prepared);
    if session.listing.is_some() && outcome == Outcome::Done { continue_listing(session) } else { outcome }
}

/// Runs the request of an authenticated client. `verb` is `None` for an unknown command.
#[inline(always)]
pub(super) fn run_verb(
    core: &mut Core,
    session: &mut Session,
    reply: &mut Reply,
    verb: Option<&'static Verb>,
    args: Args<'_>,
    prepared: &PreparedRequest,
) -> Outcome {
    match verb.filter(|_| prepared.entry.is_some()) {
        Some(verb) if prepared.is_truncated => reject_oversized(core, session, reply, args, verb),
        Some(verb) => match verb.kind {
            Kind::TouchedKeys => run_for_each_key(core, session, reply, args, verb),
            // The key is base64-encoded; otherwise it would have been hashed already.
            Kind::Meta if prepared.first_key.is_none() => {
                run_with_base64_key(core, session, reply, args, verb)
            }
            _ => {
                let extra_args = args.skip(if verb.kind == Kind::Meta { 1 } else { verb.args_len });
                let entry = prepared.entry.unwrap_or_else(|| verb.equivalent_command(args));
                let invocation =
                    build_invocation(verb, entry, args.first_n(verb.args_len), prepared.first_key);
                run(core, session, reply, verb, invocation, extra_args)
            }
        },
        None => reject_unknown(core, reply, args.get(0)),
    }
}

/// Schedules a listing request to run again once the client has read enough output, unless this attempt was
/// rejected.
#[cold]
fn continue_listing(session: &mut Session) -> Outcome {
    session.listing = session
        .listing
        .filter(|listing| listing.has_advanced)
        .map(|listing| KeyListingState { has_advanced: false, ..listing });
    if session.listing.is_none() {
        return Outcome::Done;
    }
    session.waiting = WaitReason::Output;
    Outcome::Postponed
}

/// Builds the dispatcher's request. `args` are the arguments of the equivalent Redis command.
#[inline]
pub(super) fn build_invocation<'a>(
    verb: &Verb,
    entry: Entry,
    args: Args<'a>,
    first_key: Option<FirstKey>,
) -> Invocation<'a> {
    Invocation { args, entry, first_key, flags: entry.spec.flags | verb.flags }
}

/// Checks and runs a known memcached command.
#[inline]
pub(super) fn run(
    core: &mut Core,
    session: &mut Session,
    reply: &mut Reply,
    verb: &'static Verb,
    invocation: Invocation<'_>,
    extra_args: Args<'_>,
) -> Outcome {
    // Only a proxy's requests have tokens.
    let run = |call: &mut Call<'_>| match call.session.token_request.take() {
        None => verb.run(call, extra_args),
        Some(request) => run_or_replay(call, &request, |call| verb.run(call, extra_args)),
    };
    if session.flags.intersects(SessionFlags::SLOW_PATH) {
        if let Err(error) = check_extra_permissions(core, session, reply, verb, invocation.args, extra_args) {
            reject::reject(
                core,
                session,
                reply,
                invocation.entry.spec.name,
                Some(invocation.entry.id),
                error,
            );
            return Outcome::Done;
        }
        run_slow_path(core, session, reply, invocation, run)
    } else {
        check_and_run::<false>(core, session, reply, invocation, run)
    }
}

/// Checks the user's permissions for a request that does the work of several Redis commands.
#[inline(never)]
fn check_extra_permissions(
    core: &mut Core,
    session: &Session,
    reply: &Reply,
    verb: &Verb,
    args: Args<'_>,
    extra_args: Args<'_>,
) -> Result<(), CommandError> {
    verb.extra_permissions(extra_args)
        .try_for_each(|entry| core.server.authorize(AclRequest { session, reply, entry, args }))
}

/// Runs a request whose key is base64-encoded.
#[cold]
fn run_with_base64_key(
    core: &mut Core,
    session: &mut Session,
    reply: &mut Reply,
    args: Args<'_>,
    verb: &'static Verb,
) -> Outcome {
    let Some(key) = decoded_key(args) else {
        return reject_unknown(core, reply, b"error decoding key");
    };
    let decoded = args.with_key(key, verb.args_len);
    let invocation = build_invocation(verb, verb.equivalent_command(args), args.with_args(&decoded), None);
    run(core, session, reply, verb, invocation, args.skip(1))
}

/// Runs a request once per key; the keys start at index 2. The first error replaces the entire reply.
#[cold]
fn run_for_each_key(
    core: &mut Core,
    session: &mut Session,
    reply: &mut Reply,
    args: Args<'_>,
    verb: &'static Verb,
) -> Outcome {
    let begin = reply.mark();
    for index in 2..args.len() {
        let (mark, errors) = (reply.mark(), core.server.monitoring.stats.errors);
        let one = args.name_and_arg(index);
        let invocation = build_invocation(verb, verb.equivalent_command(args), args.with_args(&one), None);
        let outcome = run(core, session, reply, verb, invocation, args.skip(1).first_n(1));
        if outcome == Outcome::Postponed {
            reply.truncate(begin);
            return outcome;
        }
        if core.server.monitoring.stats.errors != errors {
            let error = reply.take_since(mark);
            reply.truncate(begin);
            reply.raw(&error);
            return outcome;
        }
    }
    reply.raw(b"END\r\n");
    Outcome::Done
}

/// Rejects an unknown or malformed command. A `name` that contains a space cannot come from a client, and is
/// an error message.
#[cold]
fn reject_unknown(core: &mut Core, reply: &mut Reply, name: &[u8]) -> Outcome {
    let error = if name.contains(&b' ') {
        CommandError::new([b"CLIENT_ERROR ", name].concat())
    } else {
        CommandError::from_static("ERROR")
    };
    core.server.monitoring.stats.count_error(error.code());
    reply.error_bytes(error.as_bytes());
    Outcome::Done
}

/// Rejects a request whose value was too large to buffer. For `set` and `ms`, an old string value is deleted
/// because it would have been replaced; memcached does so for every `ms`. Values of other types are kept.
#[cold]
pub(super) fn reject_oversized(
    core: &mut Core,
    session: &mut Session,
    reply: &mut Reply,
    args: Args<'_>,
    verb: &'static Verb,
) -> Outcome {
    let mark = reply.mark();
    let key = request_key(args, verb).map(Cow::into_owned);
    if let (b"set" | b"ms", Some(key)) = (args.get(0), key)
        && is_replaceable(core, session.db, &key)
    {
        let removal = find(b"delete").unwrap_or(verb);
        let extra_args = args.with_key(key, 2);
        let invocation =
            build_invocation(removal, removal.equivalent_command(args), args.with_args(&extra_args), None);
        let counted = core.server.monitoring.stats.memcached.deletes;
        if run(core, session, reply, removal, invocation, args.first_n(0)) == Outcome::Postponed {
            return Outcome::Postponed;
        }
        core.server.monitoring.stats.memcached.deletes = counted;
        reply.truncate(mark);
    }
    core.server.monitoring.stats.memcached.too_large += 1;
    let error = CommandError::from_static(TOO_LARGE_ERROR);
    core.server.monitoring.stats.count_error(error.code());
    reply.error_bytes(error.as_bytes());
    Outcome::Done
}

/// Returns whether `set` may overwrite the key, which must be missing or hold a string.
fn is_replaceable(core: &Core, db: usize, key: &[u8]) -> bool {
    let key = core.keyspace.hash_key(key);
    let found = core.keyspace.find_unexpired(db, &key, core.server.now.unix_ms());
    found.is_none_or(|entry| entry.value_type() == ValueType::String)
}
