//! CLIENT INFO and CLIENT LIST, which describe the port's own clients. Each worker lists its clients during a round
//! (`worker/rounds.rs`).

use std::collections::HashMap;
use std::sync::atomic::Ordering;

use pycluster_protocol::{CommandError, DEFAULT_USER, SubscriptionKind};
use pycluster_resp::frames::error_text;
use pycluster_resp::{Args, parse_i64};
use pycluster_system::sockets::{format_address, unknown_address};

use super::Completion;
use crate::backend::Backend;
use crate::client::{Client, Kind, Operation};
use crate::ledger;
use crate::routes::Route;
use crate::shared::{ClientLine, lock};

const FILTER_ERROR: CommandError = CommandError::from_static(
    "ERR CLIENT LIST at this port supports only the filters 'TYPE type' and 'ID id [id ...]'",
);

/// The clients that CLIENT LIST selects.
pub(crate) enum Filter {
    All,
    Subscribed(bool),
    Ids(Vec<i64>),
}

/// Handles CLIENT LIST.
pub(super) fn push(client: &mut Client, backend: &Backend, args: Args<'_>) -> Result<(), CommandError> {
    let filter =
        match (&args.get(2).to_ascii_lowercase()[..], &args.get(3).to_ascii_lowercase()[..], args.len()) {
            (_, _, 2) => Filter::All,
            (b"type", b"normal", 4) => Filter::Subscribed(false),
            (b"type", b"pubsub", 4) => Filter::Subscribed(true),
            (b"type", b"master" | b"primary" | b"replica" | b"slave", 4) => Filter::Ids(Vec::new()),
            (b"id", _, 4..) => {
                Filter::Ids(args.iter_from(3).map(parse_i64).collect::<Option<_>>().ok_or(FILTER_ERROR)?)
            }
            _ => return Err(FILTER_ERROR),
        };
    let number = backend.shared.client_lists_requested.fetch_add(1, Ordering::SeqCst) + 1;
    let first = client.batch.operations.len();
    // A node checks the user's permission.
    let check = Operation { needs_round: true, ..Operation::new(Route::Any, Kind::Idempotent) };
    client.batch.push_command(check, &[b"CLIENT", b"LIST", b"TYPE", b"master"]);
    client.batch.barrier_from(first, Completion::ClientList(number, filter).into());
    Ok(())
}

/// Writes the response to the CLIENT LIST with this `number`.
pub(super) fn complete(client: &mut Client, backend: &Backend, index: usize, number: u64, filter: &Filter) {
    if let Some(error) = error_text(client.batch.reply(index)) {
        return client.output.error_bytes(error);
    }
    // A worker without clients takes no part in a round, and its list is outdated.
    let lists = backend.shared.workers.iter().map(|worker| lock(&worker.client_list));
    let mut lines: Vec<_> = lists.filter(|list| list.0 >= number).flat_map(|list| list.1.clone()).collect();
    lines.retain(|line| match filter {
        Filter::All => true,
        Filter::Subscribed(is_subscribed) => line.is_subscribed == *is_subscribed,
        Filter::Ids(ids) => ids.contains(&(line.id as i64)),
    });
    lines.sort_unstable_by_key(|line| line.id);
    client.output.verbatim(lines.into_iter().map(|line| line.text).collect::<String>().as_bytes());
}

/// Adds the proxy's large buffers to `omem` and `tot-mem` in a node's list of the clients of a Redis port.
pub(super) fn add_proxy_buffers(list: &[u8], backend: &Backend) -> Vec<u8> {
    let usages: HashMap<_, _> = ledger::usages(&backend.shared).into_iter().collect();
    let number = |field: &[u8], name: &str| parse_i64(field.strip_prefix(name.as_bytes())?.trim_ascii_end());
    let mut adjusted = Vec::with_capacity(list.len());
    for line in list.split_inclusive(|byte| *byte == b'\n') {
        let mut fields = line.split_inclusive(|byte| *byte == b' ').peekable();
        let usage = fields.peek().and_then(|field| usages.get(&number(field, "id=")?.unsigned_abs()));
        for field in fields {
            let plus = |name, bytes: usize| Some(format!("{name}{} ", number(field, name)? + bytes as i64));
            let sum = usage.and_then(|usage| {
                plus("omem=", usage.output_bytes).or_else(|| plus("tot-mem=", usage.total_bytes()))
            });
            adjusted.extend_from_slice(sum.as_ref().map_or(field, String::as_bytes));
        }
    }
    adjusted
}

/// Returns a client's line, with the fields that the proxy knows.
pub(crate) fn describe(client: &Client, backend: &Backend) -> ClientLine {
    describe_with_command(client, backend, "NULL")
}

/// Like [`describe`], for a client whose current command is known.
pub(super) fn describe_with_command(client: &Client, backend: &Backend, command: &str) -> ClientLine {
    let local = rustix::net::getsockname(&client.connection.socket)
        .map_or_else(|_| unknown_address(), format_address);
    let [age_s, idle_s] =
        [client.created_us, client.active_us].map(|at_us| (backend.now_us() - at_us) / 1_000_000);
    let profile = &client.pool.profile;
    let user =
        profile.credentials.clone().map(|(user, _)| user).or_else(|| client.pool.user.borrow().clone());
    let unused = Default::default();
    let (id, address, state) = (client.id, client.peer_address(), client.state.as_deref().unwrap_or(&unused));
    let count =
        |kind| state.subscriptions.as_ref().map_or(0, |subscriptions| subscriptions.names(kind).len());
    let is_subscribed = state.subscriptions.is_some();
    let flags = match (is_subscribed, client.is_blocked()) {
        (true, _) => "P",
        (false, true) => "b",
        (false, false) => "N",
    };
    let (usage, text) = (client.buffer_usage(backend), String::from_utf8_lossy);
    let text = format!(
        "id={id} addr={address} laddr={local} name={} age={age_s} idle={idle_s} flags={flags} db={} sub={} psub={} \
         ssub={} multi=-1 qbuf={} omem={} tot-mem={} cmd={command} user={} resp={} lib-name={} lib-ver={}\n",
        text(&state.name),
        profile.database,
        count(SubscriptionKind::Channel),
        count(SubscriptionKind::Pattern),
        count(SubscriptionKind::Shard),
        usage.input_bytes,
        usage.output_bytes,
        size_of::<Client>() + usage.total_bytes(),
        text(user.as_deref().unwrap_or(DEFAULT_USER)),
        if profile.is_resp3 { 3 } else { 2 },
        text(&state.library_name),
        text(&state.library_version),
    );
    ClientLine { id, is_subscribed, text }
}
