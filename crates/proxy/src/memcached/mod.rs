//! The memcached front end. The proxy parses each request, and a node runs it.

mod stats;

use std::ops::Range;

use pycluster_protocol::memcached::{
    self as verbs, is_allowed_before_login, is_noreply, parse_credentials, parse_sasl_plain,
    rejection_status, request_key, text_login_error,
};
use pycluster_protocol::proxy_link::{
    BINARY, IS_LOGIN, MEMCACHED_COMMAND, OVERSIZED_BINARY, OVERSIZED_TEXT, TEXT,
};
use pycluster_protocol::{CommandError, Entry, Flags};
use pycluster_resp::frames::{error_text, integer, string};
use pycluster_resp::memcached_binary::{self, Header, RequestId, Response, Status};
use pycluster_resp::slot::key_slot;
use pycluster_resp::{Args, KEY_BYTES_MAX, Protocol};

use super::backend::{Backend, Lane};
use super::client::{self, Access, Client, Encoding, Handled, Kind, Operation, write_memcached};
use super::redis::{Credentials, log_in, push_login};
use super::routes::Route;

/// The most keys in one retrieval command, each of which becomes an operation.
const KEYS_MAX: usize = 200_000;
/// The longest value that can be a login.
const LOGIN_BYTES_MAX: usize = 1 << 10;
const END: &[u8] = b"END\r\n";

/// The handler for the replies to a request.
pub(crate) enum Completion {
    /// Each reply holds the value of one key, if it exists.
    Values,
    /// All shards have run the request. The first failure or else the first reply is the response.
    AllShards(Encoding),
    Stats(RequestId),
    /// The reply shows whether the first request is a login.
    LoginCheck,
    /// The encoding is `Discarded` for a login with `noreply`.
    Login(Box<Credentials>, Encoding),
}

impl From<Completion> for client::Completion {
    fn from(completion: Completion) -> Self {
        Self::Memcached(completion)
    }
}

/// Handles one request. `is_oversized` means that the parser has discarded its value.
#[inline]
pub(crate) fn handle(
    client: &mut Client,
    backend: &mut Backend,
    args: Args<'_>,
    is_oversized: bool,
) -> Handled {
    if client.output.protocol == Protocol::MemcachedBinary {
        handle_binary(client, backend, args, is_oversized);
    } else if client.access != Access::Granted {
        handle_text_login(client, backend, args);
    } else if client.is_before_first_request
        && args.get(0) == b"set"
        && args.get(2).len() <= LOGIN_BYTES_MAX
        && parse_credentials(args).is_some()
    {
        // Only a node knows whether the value holds a user's password, which must not be stored.
        let first = client.batch.operations.len();
        push(client, Operation::new(Route::Any, Kind::Read), IS_LOGIN, args);
        client.batch.barrier_from(first, Completion::LoginCheck.into());
        return Handled::Postponed;
    } else {
        handle_text(client, backend, args, is_oversized);
    }
    Handled::Consumed
}

/// Writes the response to a request whose operations all have their replies.
pub(crate) fn complete(
    client: &mut Client,
    backend: &mut Backend,
    operations: Range<usize>,
    completion: Completion,
) {
    let replies =
        || operations.clone().map(|index| client.batch.reply(index)).filter(|reply| !reply.is_empty());
    let first = replies().next().unwrap_or_default();
    let out = &mut client.output;
    match completion {
        Completion::Values => match replies().find(|reply| values_of(reply).is_none()) {
            Some(failure) => write_memcached(out, failure),
            None => replies().filter_map(values_of).chain([END]).for_each(|values| out.raw(values)),
        },
        Completion::AllShards(Encoding::Memcached(request)) => {
            out.request = request;
            let has_failed =
                |reply: &&[u8]| string(reply).is_none_or(|response| is_failure(response, out.protocol));
            let reply = replies().find(has_failed).unwrap_or(first);
            if string(reply) == Some(b"RESET\r\n") {
                crate::redis::reports::reset_counters(&backend.shared);
            }
            write_memcached(out, reply);
        }
        Completion::AllShards(_) => {}
        Completion::Stats(request) => {
            out.request = request;
            let failure = replies().find(|reply| string(reply).is_none());
            if failure.is_some() || !stats::write_merged(replies().filter_map(string), backend, out) {
                write_memcached(out, failure.unwrap_or(first));
            }
        }
        Completion::LoginCheck if integer(first) == Some(1) => client.is_logging_in = true,
        Completion::LoginCheck => {}
        Completion::Login(credentials, encoding) => {
            let error = error_text(first);
            if let Encoding::Memcached(request) = encoding {
                out.request = request;
                match error {
                    Some(error) => out.error_bytes(error),
                    None if out.protocol == Protocol::Memcached => out.raw(b"STORED\r\n"),
                    None => Response::with_value(b"Authenticated").write(out),
                }
            }
            if error.is_none() {
                log_in(client, backend, *credentials);
            }
        }
    }
}

#[inline]
fn handle_text(client: &mut Client, backend: &mut Backend, args: Args<'_>, is_oversized: bool) {
    if std::mem::take(&mut client.is_logging_in) {
        return handle_text_login(client, backend, args);
    }
    let found = (backend.options.commands.text_verb)(args.get(0));
    let encoding =
        if is_noreply(found, args) { Encoding::Discarded } else { Encoding::Memcached(RequestId::default()) };
    let any_node = Operation { encoding, ..Operation::new(Route::Any, Kind::Read) };
    // A node words the error for an invalid request.
    let Some(verb) = found.filter(|verb| verb.accepts_arg_count(args.len())) else {
        return push(client, any_node, TEXT, args);
    };
    match verb.kind {
        verbs::Kind::MultiKey if args.len() > 2 => push_per_key(client, args, 1),
        verbs::Kind::TouchedKeys => push_per_key(client, args, 2),
        verbs::Kind::Keyless => match (verb.name, args.get(1)) {
            ("quit", _) => client.is_closing = true,
            ("mn", _) => client.respond(|reply| reply.raw(b"MN\r\n")),
            ("flush_all", _) | ("stats", b"reset") => {
                let kind = if verb.name == "stats" { Kind::Idempotent } else { Kind::Write };
                push_to_all_shards(client, backend, kind, TEXT, args, Completion::AllShards(encoding));
            }
            ("stats", b"" | b"items" | b"slabs" | b"settings") => {
                push_to_all_shards(
                    client,
                    backend,
                    Kind::Read,
                    TEXT,
                    args,
                    Completion::Stats(RequestId::default()),
                );
            }
            ("version" | "verbosity" | "stats" | "slabs" | "lru" | "watch", option)
                if !matches!(option, b"cachedump" | b"conns") =>
            {
                push(client, any_node, TEXT, args)
            }
            _ if encoding == Encoding::Discarded => {}
            (name, _) => client.respond(|reply| {
                reply.error(&format!(
                    "CLIENT_ERROR this form of {name} is not supported at a port for the whole cluster"
                ))
            }),
        },
        verbs::Kind::SingleKey | verbs::Kind::MultiKey | verbs::Kind::Meta => match request_key(args, verb) {
            Some(key) => {
                let operation = keyed_operation(&key, verb.equivalent_command(args), is_oversized, encoding);
                push(client, operation, if is_oversized { OVERSIZED_TEXT } else { TEXT }, args);
            }
            None => push(client, any_node, TEXT, args),
        },
    }
}

#[cold]
fn handle_text_login(client: &mut Client, backend: &mut Backend, args: Args<'_>) {
    let is_silent = is_noreply((backend.options.commands.text_verb)(args.get(0)), args);
    let encoding = if is_silent { Encoding::Discarded } else { Encoding::Memcached(RequestId::default()) };
    match parse_credentials(args) {
        Some(credentials) if args.get(0) == b"set" => {
            push_credentials(client, backend, credentials, encoding)
        }
        _ if is_silent => {}
        _ => refuse(client, text_login_error(args)),
    }
}

#[cold]
fn refuse(client: &mut Client, usual: CommandError) {
    let error = client.pool.refusal(usual);
    client.respond(|reply| reply.error_bytes(error.as_bytes()));
}

#[inline]
fn handle_binary(client: &mut Client, backend: &mut Backend, args: Args<'_>, is_oversized: bool) {
    use memcached_binary::Operation as Opcode;
    let header = Header::read(args.get(0)).unwrap_or_default();
    let (encoding, needs_login) = (Encoding::Memcached(header.id), client.access != Access::Granted);
    let respond = |client: &mut Client, response: Response<'_>| {
        client.output.request = header.id;
        client.respond(|reply| response.write(reply));
    };
    if args.len() == 1 || (needs_login && !is_allowed_before_login(&header)) {
        client.is_closing = true;
        client.output.request = header.id;
        return match rejection_status(&header, needs_login) {
            Some(Status::AuthFailure) => refuse(client, CommandError::NO_AUTH),
            status => status.map_or((), |status| respond(client, Response::from_status(status))),
        };
    }
    match (header.operation, header.operation.and_then(backend.options.commands.binary_verb)) {
        (Some(Opcode::SaslAuth | Opcode::SaslStep), _) => match parse_sasl_plain(&header, args) {
            Ok(credentials) => push_credentials(client, backend, credentials, encoding),
            Err(status) => respond(client, Response::from_status(status)),
        },
        (Some(opcode @ (Opcode::Quit | Opcode::Noop)), _) => {
            client.is_closing = opcode == Opcode::Quit;
            if !header.is_quiet {
                respond(client, Response::default());
            }
        }
        (Some(Opcode::Flush), _) => {
            push_to_all_shards(client, backend, Kind::Write, BINARY, args, Completion::AllShards(encoding))
        }
        (Some(Opcode::Stat), _) if args.get(1) == b"reset" => push_to_all_shards(
            client,
            backend,
            Kind::Idempotent,
            BINARY,
            args,
            Completion::AllShards(encoding),
        ),
        (Some(Opcode::Stat), _) => {
            push_to_all_shards(client, backend, Kind::Read, BINARY, args, Completion::Stats(header.id))
        }
        (_, Some(verb)) if verb.kind == verbs::Kind::SingleKey => {
            let operation =
                keyed_operation(args.get(1), verb.equivalent_command(args), is_oversized, encoding);
            push(client, operation, if is_oversized { OVERSIZED_BINARY } else { BINARY }, args);
        }
        _ => push(client, Operation { encoding, ..Operation::new(Route::Any, Kind::Read) }, BINARY, args),
    }
}

#[inline]
fn keyed_operation(key: &[u8], equivalent: Entry, is_oversized: bool, encoding: Encoding) -> Operation {
    let kind = match equivalent.spec {
        // An oversized `set` only deletes the old value.
        _ if is_oversized => Kind::Idempotent,
        // Extending an expiry twice does no harm, and a token would make the node store and replicate the value.
        spec if spec.flags.contains(Flags::WRITE) && spec.name != "getex" => Kind::Write,
        _ => Kind::Read,
    };
    Operation { encoding, ..Operation::new(Route::Slot(key_slot(key)), kind) }
}

/// Writes the arguments that wrap a request, and returns their offset.
#[inline]
fn begin_request(client: &mut Client, request_kind: &[u8]) -> usize {
    let start = client.batch.position();
    client.batch.write_arg(MEMCACHED_COMMAND);
    client.batch.write_arg(request_kind);
    start
}

#[inline]
fn push(client: &mut Client, operation: Operation, request_kind: &[u8], args: Args<'_>) {
    let start = begin_request(client, request_kind);
    client.batch.copy_args(args);
    client.batch.push(operation, start, 2 + args.len());
}

/// Splits a retrieval command whose keys start at index `first_key`.
fn push_per_key(client: &mut Client, args: Args<'_>, first_key: usize) {
    if args.len() - first_key > KEYS_MAX {
        return client.respond(|reply| reply.error(&format!("CLIENT_ERROR more than {KEYS_MAX} keys")));
    }
    // The expiry time of `gat` is repeated for each key.
    if args.get(1).len() > KEY_BYTES_MAX {
        return client.respond(|reply| reply.error("CLIENT_ERROR bad command line format"));
    }
    let first = client.batch.operations.len();
    for key in args.iter_from(first_key) {
        let start = begin_request(client, TEXT);
        client.batch.copy_args(args.first_n(first_key));
        client.batch.write_arg(key);
        client.batch.push(Operation::new(Route::Slot(key_slot(key)), Kind::Read), start, 3 + first_key);
    }
    client.batch.group_from(first, Completion::Values.into());
}

fn push_to_all_shards(
    client: &mut Client,
    backend: &Backend,
    kind: Kind,
    request_kind: &[u8],
    args: Args<'_>,
    completion: Completion,
) {
    // The only write is a flush, which must cover every key.
    if kind == Kind::Write && backend.options.is_sharded {
        let start = begin_request(client, request_kind);
        client.batch.copy_args(args);
        return client.push_fan_out(
            backend,
            (start, 2 + args.len()),
            (kind, Lane::Shared),
            completion.into(),
        );
    }
    let first = client.batch.operations.len();
    for route in backend.routes.all_shards() {
        push(client, Operation::new(route, kind), request_kind, args);
    }
    client.batch.barrier_from(first, completion.into());
}

fn push_credentials(
    client: &mut Client,
    backend: &mut Backend,
    (user, password): (&[u8], &[u8]),
    encoding: Encoding,
) {
    let first = client.batch.operations.len();
    push_login(client, backend, &[b"AUTH", user, password]);
    client.batch.barrier_from(
        first,
        Completion::Login(Box::new((user.to_vec(), password.to_vec())), encoding).into(),
    );
}

/// Returns the values in a successful response to a retrieval command.
pub(crate) fn values_of(reply: &[u8]) -> Option<&[u8]> {
    string(reply)?.strip_suffix(END).filter(|values| values.is_empty() || values.starts_with(b"VALUE "))
}

fn is_failure(response: &[u8], protocol: Protocol) -> bool {
    match protocol {
        Protocol::MemcachedBinary => response.get(6..8).is_some_and(|status| status != [0, 0]),
        _ => !matches!(response, b"OK\r\n" | b"RESET\r\n"),
    }
}
