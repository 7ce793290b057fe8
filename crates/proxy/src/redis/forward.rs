//! The front end of a Redis port. Every request is forwarded, and the node alone decides whether it is valid. The
//! proxy only determines how it is retried, and whether a shared link may carry it.

use pycluster_protocol::proxy_link::{
    MEMCACHED_COMMAND, OWN_LINK_PREFIX, PERMISSION_COMMAND, READY_COMMAND, REJECT_COMMAND, SLOTS_COMMAND,
};
use pycluster_protocol::{CommandError, CommandSpec, Flags, Group, is_http_request};
use pycluster_resp::Args;
use pycluster_resp::frames::{error_text, string};

use super::keyed::{Placement, is_data_command, kind_of, operation_for};
use super::keyless::changes_users;
use super::merge::Merge;
use super::{blocking, client_list};
use crate::backend::{Backend, Lane, parse_digest};
use crate::client::{
    Access, Client, Encoding, Kind, Operation, Role, Scope, SessionState, changes_session,
    subscription_change,
};
use crate::routes::Route;
use crate::shared::lock;

/// The proxy could not track a command that a client has wrapped in its own token. The Python client recognises both
/// halves of this message: it sends no tokens, and relies on those of the proxy.
const TOKEN_ERROR: &[u8] =
    b"ERR unknown command 'ONCE': it is not supported at a Redis port, which adds its own tokens";

/// The state that a client will have if the node accepts the requests that have been parsed.
#[derive(Debug, Default)]
pub(crate) struct Forecast {
    /// The state is certain to be plain ([`SessionState::is_plain`]), so data commands need not be observed.
    is_plain: bool,
    /// The needs of the EXEC for the open transaction.
    transaction: Option<ExecNeeds>,
}

#[derive(Clone, Copy, Debug, Default)]
struct ExecNeeds {
    needs_token: bool,
    needs_round: bool,
    runs_script: bool,
    changes_session: bool,
}

impl Forecast {
    #[inline]
    pub(crate) fn is_plain(&self) -> bool {
        self.is_plain
    }

    /// Replaces the forecast with the actual state, after all requests have been answered.
    fn settle(&mut self, state: &SessionState) {
        self.is_plain = state.is_plain();
        // The forecast lacks the needs of a transaction that another process has begun.
        let unknown =
            ExecNeeds { needs_token: true, needs_round: true, runs_script: true, changes_session: true };
        self.transaction = state.transaction.as_ref().map(|_| self.transaction.unwrap_or(unknown));
    }
}

/// Handles one request.
#[inline]
pub(super) fn handle(client: &mut Client, backend: &mut Backend, args: Args<'_>) {
    let registry = backend.options.commands.registry;
    let entry = registry.find(args.get(0)).and_then(|entry| registry.resolve_subcommand(entry, args));
    let spec = entry.map(|entry| entry.spec);
    let Some(dedicated) = client.dedicated.as_deref_mut() else { return };
    if !dedicated.forecast.is_plain && client.batch.is_empty() {
        dedicated.forecast.settle(&dedicated.state);
    }
    let shareable = spec.filter(|spec| {
        dedicated.forecast.is_plain && client.access == Access::Granted && is_shareable(spec, args)
    });
    dedicated.count_request(shareable.is_some(), backend.now_us());
    match shareable {
        Some(spec) => {
            let mut operation = operation_for(backend, Placement::of(spec, args), kind_of(spec));
            operation.needs_round = backend.may_serve_disconnected(spec);
            client.batch.push_request(operation, args)
        }
        None => push_dedicated(client, backend, spec, args),
    }
}

/// Writes the reply to an operation if it differs from the node's, and returns whether it does.
pub(crate) fn write_adjusted_reply(
    client: &mut Client,
    backend: &mut Backend,
    index: usize,
    role: Role,
    name: &str,
) -> bool {
    let reply = client.batch.reply(index);
    match role {
        // A monitor's reply is followed by a line.
        Role::Info { has_proxy_section } if string(reply).is_some_and(|text| !text.ends_with(b"\"")) => {
            Merge::Info { has_proxy_section, needs_sums: false }.write(&[reply], backend, &mut client.output);
            true
        }
        Role::Session if name == "client|list" => {
            let Some(list) = string(reply).filter(|list| list.ends_with(b"\n")) else { return false };
            client.output.verbatim(&client_list::add_proxy_buffers(list, backend));
            true
        }
        Role::Wait if error_text(reply).is_none() => blocking::write_unconfirmed_wait(client, backend, index),
        _ => false,
    }
}

/// Returns whether a command is too quick to appear in SLOWLOG, where a shared link has the proxy's address.
#[inline]
fn is_shareable(spec: &CommandSpec, args: Args<'_>) -> bool {
    (spec.flags.contains(Flags::FAST) || matches!(spec.name, "set" | "setex" | "psetex"))
        && is_data_command(spec)
        && !spec.flags.contains(Flags::BLOCKING)
        && spec.accepts_arg_count(args.len())
}

#[inline(never)]
fn push_dedicated(
    client: &mut Client,
    backend: &mut Backend,
    spec: Option<&'static CommandSpec>,
    args: Args<'_>,
) {
    let name = spec.map_or("", |spec| spec.name);
    if spec.is_none() && is_http_request(args) {
        return client.abort("it sent an HTTP request");
    }
    if client.access != Access::Granted && !matches!(name, "auth" | "hello" | "reset" | "quit") {
        let error = client.pool.refusal(CommandError::NO_AUTH);
        return client.respond(|reply| reply.error_bytes(error.as_bytes()));
    }
    let valid = spec.filter(|spec| spec.accepts_arg_count(args.len()));
    let mut operation = match valid {
        Some(spec) => classify(backend, spec, args),
        None => {
            Operation::new(Route::Home, if spec.is_some() { Kind::Idempotent } else { Kind::Unrepeatable })
        }
    };
    let mut role = role_of(name, args);
    let Some(forecast) = client.dedicated.as_deref_mut().map(|dedicated| &mut dedicated.forecast) else {
        return;
    };
    forecast.is_plain &= !matches!(role, Role::Session | Role::Subscription);
    let mut is_last = matches!(name, "discard" | "reset") || client.access != Access::Granted;
    let mut is_queued = false;
    match (name, &mut forecast.transaction) {
        ("multi", None) if valid.is_some() => forecast.transaction = Some(ExecNeeds::default()),
        ("exec", transaction) => {
            let needs = transaction.take().unwrap_or_default();
            operation.kind = if needs.needs_token { Kind::Write } else { Kind::Idempotent };
            if !needs.needs_token && !needs.changes_session {
                operation.kind = Kind::Read;
            }
            (operation.scope, is_last) = (Scope::All, needs.changes_session);
            (operation.needs_round, operation.runs_script) = (needs.needs_round, needs.runs_script);
            operation.needs_round |= needs.needs_token && backend.has_disconnected_consumer();
        }
        ("discard" | "reset" | "quit", _) | (_, None) => {}
        (_, Some(needs)) => {
            needs.needs_token |= !matches!(operation.kind, Kind::Read | Kind::Idempotent);
            needs.needs_round |= std::mem::take(&mut operation.needs_round);
            needs.runs_script |= std::mem::take(&mut operation.runs_script);
            needs.changes_session |= changes_session(name);
            // A write keeps its token, because it runs at once if the node has rejected MULTI.
            if operation.kind != Kind::Write {
                operation.kind = Kind::Idempotent;
            }
            (operation.scope, is_queued) = (Scope::None, true);
            role = if changes_session(name) { Role::Session } else { Role::Queued };
        }
    }
    let is_observed = role != Role::Plain || !forecast.is_plain || operation.details.is_some();
    operation.encoding = if is_observed { Encoding::Observed(role) } else { Encoding::Verbatim };
    operation.lane = Lane::Dedicated;
    client.batch.is_closed |= is_last || matches!(role, Role::Shutdown | Role::Sync);
    if role == Role::Subscription {
        backend.add_subscriber(client.key);
    }
    match valid.filter(|_| !is_queued) {
        _ if name == "once" => client.batch.push_command(operation, &[REJECT_COMMAND, TOKEN_ERROR]),
        Some(spec) => push_valid(client, backend, spec, args, operation),
        None if spec.is_none() && is_link_command(args.get(0)) => {
            let lowercase = args.get(0).to_ascii_lowercase();
            let command: Vec<&[u8]> = [lowercase.as_slice()].into_iter().chain(args.iter_from(1)).collect();
            client.batch.push_command(operation, &command);
        }
        None => client.batch.push_request(operation, args),
    }
}

/// Adds the operations of a command that is expected to run at once.
fn push_valid(
    client: &mut Client,
    backend: &Backend,
    spec: &CommandSpec,
    args: Args<'_>,
    mut operation: Operation,
) {
    let batch = &mut client.batch;
    match spec.name {
        "quit" => {
            batch.operations.push(operation);
            batch.complete(batch.operations.len() - 1, b"+OK\r\n");
            client.is_closing = true;
        }
        // The node refuses these commands while it has unsent replies, such as those to the link's setup.
        "sync" | "psync" => {
            let wait =
                Operation { encoding: Encoding::Discarded, ..Operation::new(Route::Home, Kind::Idempotent) };
            batch.push_command(wait, &[READY_COMMAND]);
            operation.is_barrier = true;
            batch.push_request(operation, args);
        }
        "wait" | "waitaof" => {
            // The client's writes may have used a shared link. Any request makes this link wait for them.
            let start = batch.position();
            batch.write_array(1);
            batch.write_arg(READY_COMMAND);
            (operation.prefix, operation.prefix_replies) = (start..batch.position(), 1);
            blocking::push(client, backend, spec, args, operation);
        }
        _ if spec.flags.contains(Flags::BLOCKING) => blocking::push(client, backend, spec, args, operation),
        _ => batch.push_request(operation, args),
    }
}

/// Creates the operation for a command with a valid number of arguments.
fn classify(backend: &Backend, spec: &CommandSpec, args: Args<'_>) -> Operation {
    let kind = match spec.name {
        "publish" | "spublish" => Kind::Publish,
        "migrate" | "shutdown" | "debug" | "failover" | "replicaof" | "slaveof" | "client|kill" => {
            Kind::Unrepeatable
        }
        _ if changes_users(spec) => Kind::Unrepeatable,
        _ if spec.flags.intersects(Flags::WRITE | Flags::READONLY | Flags::NO_MANDATORY_KEYS) => {
            kind_of(spec)
        }
        _ => Kind::Idempotent,
    };
    let has_only_named_keys =
        is_data_command(spec) && spec.key_finder.is_none() && !spec.flags.contains(Flags::NO_MANDATORY_KEYS);
    let mut operation = Operation::new(Route::Home, kind);
    if has_only_named_keys {
        operation = operation_for(backend, Placement::of(spec, args), kind);
    } else if !matches!(kind, Kind::Publish | Kind::Idempotent) {
        operation.scope = Scope::All;
    }
    if spec.group == Group::Scripting {
        track_script(backend, spec, args, &mut operation);
    }
    operation.needs_round |= backend.may_serve_disconnected(spec);
    // MIGRATE deletes keys without a token, so the node would not log the records of the requests before it.
    operation.is_barrier |= spec.name == "migrate";
    operation
}

/// Remembers a script, so that a later primary can load it once this one has accepted it.
fn track_script(backend: &Backend, spec: &CommandSpec, args: Args<'_>, operation: &mut Operation) {
    let mut scripts = lock(&backend.shared.scripts);
    let digest = match spec.name {
        "eval" | "eval_ro" => scripts.remember(args.get(1)),
        "evalsha" | "evalsha_ro" => parse_digest(args.get(1)),
        "script|load" => scripts.remember(args.get(2)),
        _ => None,
    };
    operation.runs_script = spec.flags.contains(Flags::NO_MANDATORY_KEYS);
    operation.needs_round = operation.runs_script && digest.is_none_or(|digest| scripts.may_publish(&digest));
    if let Some(digest) = digest {
        operation.details_mut().scripts.push(digest);
    }
}

fn role_of(name: &str, args: Args<'_>) -> Role {
    match name {
        "info" => {
            let has_proxy_section =
                matches!(Merge::for_info(args), Merge::Info { has_proxy_section: true, .. });
            Role::Info { has_proxy_section }
        }
        "wait" | "waitaof" => Role::Wait,
        "sync" | "psync" => Role::Sync,
        "shutdown" => Role::Shutdown,
        _ if subscription_change(name).is_some() => Role::Subscription,
        _ if changes_session(name) => Role::Session,
        _ => Role::Plain,
    }
}

/// Returns whether a node would take an unknown command for one of the proxy's own requests.
fn is_link_command(name: &[u8]) -> bool {
    name.starts_with(OWN_LINK_PREFIX)
        || [MEMCACHED_COMMAND, PERMISSION_COMMAND, SLOTS_COMMAND].contains(&name)
}
