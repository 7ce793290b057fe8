//! Blocking commands. Each runs on a private link, with a timeout that shrinks when it is retried.

use std::ops::Range;

use pycluster_protocol::{CommandSpec, Timeout, for_each_key};
use pycluster_resp::Args;
use pycluster_resp::frames::{elements, error_text, integer, string};

use super::Completion;
use super::merge::{self, Merge};
use crate::backend::{Backend, Lane};
use crate::client::{Blocking, Client, Kind, Operation};
use crate::routes::Route;

/// A blocking XREAD that waits for the last entries of its streams.
pub(crate) struct StreamRead {
    operation: Operation,
    /// The argument index of each `$`.
    id_indexes: Vec<usize>,
}

/// Adds the operation of a command that has the `blocking` flag.
pub(super) fn push(
    client: &mut Client,
    backend: &Backend,
    spec: &CommandSpec,
    args: Args<'_>,
    mut operation: Operation,
) {
    let (timeout_index, is_in_seconds) = match spec.name {
        "blmpop" | "bzmpop" => (Some(1), true),
        "xread" | "xreadgroup" => (block_option_index(args), false),
        "wait" | "waitaof" => (Some(args.len() - 1), false),
        _ => (Some(args.len() - 1), true),
    };
    // A node rejects an invalid timeout, and knows which of several errors comes first.
    match timeout_index.and_then(|index| parse_timeout(backend, args, index, is_in_seconds)) {
        Some(blocking) => make_blocking(&mut operation, blocking),
        None => return client.batch.push_request(operation, args),
    }
    let batch = &mut client.batch;
    let first = batch.operations.len();
    // A retry with `$` would skip the entries that were added in between, so the proxy substitutes IDs.
    let mut keys = Vec::new();
    let _ = for_each_key(spec, args, |_, index| keys.push(index));
    let stream_count = keys.len();
    keys.retain(|key| spec.name == "xread" && args.get(key + stream_count) == b"$");
    if keys.is_empty() {
        batch.operations.push(operation);
        batch.is_closed = true;
        return client.register_consumer(backend);
    }
    for key in &keys {
        batch.push_command(
            Operation::new(operation.route, Kind::Read),
            &[b"XREVRANGE", args.get(*key), b"+", b"-", b"COUNT", b"1"],
        );
    }
    let read = StreamRead { operation, id_indexes: keys.iter().map(|key| key + stream_count).collect() };
    batch.barrier_from(first, Completion::LastIds(Box::new(read)).into());
}

pub(super) fn complete_last_ids(client: &mut Client, operations: Range<usize>, mut read: StreamRead) {
    let has_caching =
        client.batch.operations[operations.start].details.as_ref().is_some_and(|it| it.has_caching);
    if let Some(blocking) = &mut read.operation.details_mut().blocking {
        for (reply, index) in operations.map(|index| client.batch.reply(index)).zip(read.id_indexes) {
            // After an error, XREAD keeps its `$` and reports its own error, if it has one.
            if error_text(reply).is_none() {
                let last_id =
                    elements(reply).next().and_then(|entry| elements(entry).next()).and_then(string);
                blocking.args[index] = last_id.unwrap_or(b"0-0").to_vec();
            }
        }
    }
    read.operation.details_mut().has_caching = has_caching;
    client.batch.operations.push(read.operation);
}

/// Sends WAIT or WAITAOF to all shards.
pub(super) fn push_wait(client: &mut Client, backend: &Backend, args: Args<'_>) {
    let Some(blocking) = parse_timeout(backend, args, args.len() - 1, false) else {
        return client.batch.push_request(Operation::new(Route::Any, Kind::Read), args);
    };
    let batch = &mut client.batch;
    let (first, start) = (batch.operations.len(), batch.position());
    // The client's writes used another link. Any command makes this link wait for all earlier writes.
    batch.write_array(1);
    batch.write_arg(b"ONCE");
    for route in backend.routes.all_shards() {
        let mut operation = Operation {
            prefix: start..batch.position(),
            prefix_replies: 1,
            ..Operation::new(route, Kind::Idempotent)
        };
        make_blocking(&mut operation, blocking.clone());
        batch.operations.push(operation);
    }
    batch.barrier_from(first, Completion::Waited.into());
}

pub(super) fn complete_wait(client: &mut Client, backend: &mut Backend, operations: Range<usize>) {
    if !write_unconfirmed_wait(client, backend, operations.start) {
        merge::complete(client, backend, operations, &Merge::Minimum);
    }
}

/// Replaces the counts of WAIT or WAITAOF with 0 after a change of primaries, and returns whether it has. A new
/// primary would confirm its own history, which may lack the client's writes.
pub(super) fn write_unconfirmed_wait(client: &mut Client, backend: &Backend, index: usize) -> bool {
    let reply = client.batch.reply(index);
    let is_unconfirmed = client.first_write_epoch.take().is_some_and(|epoch| epoch != backend.routes.epoch);
    match integer(reply) {
        Some(_) if is_unconfirmed => client.output.integer(0),
        None if is_unconfirmed && reply.starts_with(b"*") => client.output.raw(b"*2\r\n:0\r\n:0\r\n"),
        _ => return false,
    }
    true
}

/// Returns `None` if the timeout is invalid.
fn parse_timeout(
    backend: &Backend,
    args: Args<'_>,
    timeout_index: usize,
    is_in_seconds: bool,
) -> Option<Blocking> {
    let parse = if is_in_seconds { Timeout::from_seconds } else { Timeout::from_milliseconds };
    let deadline_us = parse(args.get(timeout_index), backend.now).ok()?.deadline_us;
    Some(Blocking {
        args: args.to_vec(),
        timeout_index,
        is_in_seconds,
        deadline_us,
        sent_us: 0,
        is_shortened: false,
    })
}

fn make_blocking(operation: &mut Operation, blocking: Blocking) {
    (operation.lane, operation.arg_count) = (Lane::Private, blocking.args.len());
    operation.details_mut().blocking = Some(blocking);
}

/// Returns the index of the timeout of XREAD or XREADGROUP, if the command has the BLOCK option.
fn block_option_index(args: Args<'_>) -> Option<usize> {
    let (mut index, mut found) = (1, None);
    let is = |index, option: &str| args.get(index).eq_ignore_ascii_case(option.as_bytes());
    while index + 1 < args.len() && !is(index, "STREAMS") {
        if is(index, "BLOCK") {
            found = Some(index + 1);
        }
        // The values of the other options are numbers, which cannot be mistaken for an option.
        index += if is(index, "GROUP") { 3 } else { 1 };
    }
    found
}
