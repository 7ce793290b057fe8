//! The Redis front end: turns each request into operations, or answers it locally.

mod blocking;
mod client_list;
mod forward;
mod keyed;
mod keyless;
mod merge;
mod permissions;
mod pubsub;
pub(crate) mod reports;
mod resubscribe;
mod search;
mod session;
mod tracking;
mod transaction;

pub(crate) use client_list::describe;
pub(crate) use forward::{Forecast, write_adjusted_reply};
pub(crate) use merge::Merge;
pub(crate) use permissions::check_last_request;
pub(crate) use pubsub::{Subscriptions, deliver_message, is_subscribing};
pub(crate) use resubscribe::{fail_restore, is_restoring, restore_subscriptions, retry_restore};
pub(crate) use session::push_login;
pub(crate) use session::{Credentials, log_in};
pub(crate) use transaction::{Transaction, Watch};

use std::ops::Range;

use pycluster_protocol::{CommandError, Entry, Flags, SubscriptionKind, is_http_request};
use pycluster_resp::Args;
use pycluster_resp::frames::error_text;
use pycluster_resp::slot::SlotIndex;
use pycluster_system::sockets::MAX_CLIENTS_ERROR;

use super::backend::Backend;
use super::client::{self, Client, Handled};

/// The handler for the replies to a request.
pub(crate) enum Completion {
    Merge(Merge),
    /// Clear the script cache if all nodes have flushed theirs.
    ScriptsFlushed,
    /// WAIT or WAITAOF.
    Waited,
    /// The replies hold the last entry of each stream, which replaces a `$` in these XREAD arguments.
    LastIds(Box<blocking::StreamRead>),
    Session(Box<session::Change>),
    Watched(Option<SlotIndex>),
    /// The replies show whether the user may run the request of the next group.
    Permissions {
        is_transaction: bool,
    },
    /// The replies are those of a transaction's parts.
    Executed(Vec<transaction::SplitCommand>),
    Subscribed(SubscriptionKind, Vec<Vec<u8>>),
    Unsubscribed(SubscriptionKind, Vec<Vec<u8>>),
    /// CLIENT TRACKING, with its arguments.
    Tracking(client::Command),
    /// The tracking links that BCAST needs are ready.
    TrackingEnabled,
    /// CLIENT LIST, with its number.
    ClientList(u64, client_list::Filter),
}

impl From<Completion> for client::Completion {
    fn from(completion: Completion) -> Self {
        Self::Redis(completion)
    }
}

/// Handles one request.
#[inline]
pub(crate) fn handle(client: &mut Client, backend: &mut Backend, args: Args<'_>) -> Handled {
    if args.is_empty() {
        return Handled::Consumed;
    }
    if client.dedicated.is_some() {
        forward::handle(client, backend, args);
    } else {
        let found = backend.options.commands.registry.find(args.get(0));
        if let Err(error) =
            resolve(client, backend, found, args).and_then(|entry| dispatch(client, backend, entry, args))
        {
            reject(client, backend, found, args, error);
        }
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
    // After a timeout, the later requests would run in another state than the client expects. A subscriber would wait
    // for messages forever, because libraries repeat their subscriptions only on a new connection.
    if matches!(
        completion,
        Completion::Session(_)
            | Completion::Subscribed(..)
            | Completion::Watched(_)
            | Completion::Tracking(_)
    ) {
        // At `maxclients`, a subscriber keeps its other subscriptions, because it might not be able to reconnect.
        let is_further_subscription = matches!(completion, Completion::Subscribed(..))
            && client.subscriptions_mut().is_some_and(|it| it.names.iter().any(|names| !names.is_empty()));
        let mut errors = operations.clone().filter_map(|index| error_text(client.batch.reply(index)));
        client.is_closing |= errors.any(|error| {
            error.starts_with(b"CLUSTERDOWN")
                || (error == MAX_CLIENTS_ERROR.as_bytes() && !is_further_subscription)
        });
    }
    match completion {
        Completion::Merge(merge) => merge::complete(client, backend, operations, &merge),
        Completion::ScriptsFlushed => keyless::complete_script_flush(client, backend, operations),
        Completion::Waited => blocking::complete_wait(client, backend, operations),
        Completion::LastIds(read) => blocking::complete_last_ids(client, operations, *read),
        Completion::Session(change) => session::complete(client, backend, operations, *change),
        Completion::Watched(slot) => transaction::complete_watch(client, operations.start, slot),
        Completion::Permissions { is_transaction } => {
            permissions::complete(client, operations, is_transaction)
        }
        Completion::Executed(commands) => transaction::complete_split(client, backend, operations, &commands),
        Completion::Subscribed(kind, names) => {
            pubsub::complete_subscribe(client, backend, operations, kind, names)
        }
        Completion::Unsubscribed(kind, names) => pubsub::complete_unsubscribe(client, backend, kind, &names),
        Completion::ClientList(number, filter) => {
            client_list::complete(client, backend, operations.start, number, &filter)
        }
        Completion::Tracking(command) => tracking::complete(client, backend, operations.start, &command),
        Completion::TrackingEnabled => tracking::complete_enabling(client),
    }
}

#[inline]
fn resolve(
    client: &Client,
    backend: &Backend,
    found: Option<Entry>,
    args: Args<'_>,
) -> Result<Entry, CommandError> {
    if client.access != client::Access::Granted
        && !found.is_some_and(|entry| entry.spec.flags.contains(Flags::NO_AUTH))
    {
        return Err(client.pool.refusal(CommandError::NO_AUTH));
    }
    backend.options.commands.registry.resolve_and_check_arity(found, args)
}

#[inline]
fn dispatch(
    client: &mut Client,
    backend: &mut Backend,
    entry: Entry,
    args: Args<'_>,
) -> Result<(), CommandError> {
    let spec = entry.spec;
    if let Some(state) = &client.state {
        if state.transaction.is_some()
            && !matches!(spec.name, "exec" | "discard" | "multi" | "quit" | "reset")
        {
            return transaction::queue(client, backend, entry, args);
        }
        if state.subscriptions.is_some()
            && !client.output.is_resp3()
            && pubsub::answer_in_subscribed_mode(client, spec, args)?
        {
            return Ok(());
        }
    }
    let first = client.batch.operations.len();
    let result = if keyed::is_data_command(spec) {
        keyed::push(client, backend, spec, args)
    } else {
        keyless::push(client, backend, spec, args)
    };
    tracking::apply_caching(client, spec, first);
    result
}

#[cold]
fn reject(
    client: &mut Client,
    backend: &mut Backend,
    found: Option<Entry>,
    args: Args<'_>,
    mut error: CommandError,
) {
    if found.is_none() && is_http_request(args) {
        return client.abort("it sent an HTTP request");
    }
    if found.is_some_and(|entry| entry.spec.name == "exec") {
        transaction::discard(client, backend);
        error = error.into_execabort();
    } else if let Some(transaction) = client.state.as_mut().and_then(|state| state.transaction.as_mut()) {
        transaction.is_aborted = true;
    }
    client.respond(|reply| reply.error_bytes(error.as_bytes()));
}

/// Returns the error for a command that only a node's own port accepts.
fn unsupported(name: &str) -> CommandError {
    CommandError::new(format!(
        "ERR '{name}' is not supported at a proxy port; connect to a node or to a plain port"
    ))
}
