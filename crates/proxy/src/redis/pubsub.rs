//! Subscriptions. The proxy keeps each client's subscriptions, so that it can repeat them (`resubscribe.rs`).
//!
//! Channels and patterns are subscribed on the home shard, which also receives every PUBLISH. Messages
//! therefore keep their order, and PUBLISH counts its receivers, as on a single server. Each node publishes its
//! keyspace events only to its own subscribers, so a subscription that can match them is made on all shards.

use std::collections::BTreeMap;
use std::ops::Range;

use indexmap::IndexSet;
use pycluster_protocol::proxy_link::{
    CONTINUE_COMMAND, CONTINUE_END, SHARED_BYTES_MAX, is_event_channel, receives_events,
};
use pycluster_protocol::{
    CommandError, CommandSpec, SubscriptionKind, is_allowed_while_subscribed, subscribed_mode_error,
};
use pycluster_resp::frames::{elements, error_text, string};
use pycluster_resp::slot::{SlotIndex, key_slot};
use pycluster_resp::{Args, Parser, Progress, RequestLimits};

use super::Completion;
use crate::backend::{Backend, Lane};
use crate::client::{self, Access, Batch, Client, Kind, Operation};
use crate::routes::Route;

pub(super) const KINDS: [SubscriptionKind; 3] =
    [SubscriptionKind::Channel, SubscriptionKind::Pattern, SubscriptionKind::Shard];

/// The limits for pipelined subscriptions that are sent together. A larger request waits for the earlier ones.
const PIPELINED_OPERATIONS_MAX: usize = 256;
const PIPELINED_REQUEST_BYTES_MAX: usize = 16 << 10;
/// A node announces its number of subscribers within this time by itself, even at the lowest `hz`.
const COUNT_DELAY_US_MAX: u64 = 2_000_000;

/// A client's confirmed subscriptions.
#[derive(Default)]
pub(crate) struct Subscriptions {
    pub(crate) names: [IndexSet<Vec<u8>>; 3],
    /// A link has closed or the routes have changed since the subscriptions were made.
    pub(crate) needs_restore: bool,
    /// The latest restore has failed, and is repeated at the next tick.
    pub(crate) has_failed_restore: bool,
    /// The ID of the shard on which the channels and patterns are subscribed. It is unknown after a handoff.
    pub(super) home_shard_id: Option<u64>,
    /// While a subscription awaits its confirmation, the messages that must follow it.
    early: Option<EarlyMessages>,
    /// While SUNSUBSCRIBE awaits its confirmation, the shard channels that the nodes have dropped for any reason.
    dropped: Option<Vec<Vec<u8>>>,
}

#[derive(Default)]
struct EarlyMessages {
    /// Each message, with the kind and name of its subscription.
    messages: Vec<(SubscriptionKind, Vec<u8>, Vec<u8>)>,
    bytes: usize,
}

impl Subscriptions {
    pub(super) fn names(&self, kind: SubscriptionKind) -> &IndexSet<Vec<u8>> {
        &self.names[kind as usize]
    }

    /// Returns the size of the messages that wait for a confirmation.
    #[inline]
    pub(crate) fn held_bytes(&self) -> usize {
        self.early.as_ref().map_or(0, |early| early.bytes)
    }

    /// Handles a node's `sunsubscribe`. Unless the client has requested it, the node has given up the channel's slot.
    fn handle_drop(&mut self, name: &[u8]) {
        match &mut self.dropped {
            Some(dropped) => dropped.push(name.to_vec()),
            None => self.needs_restore |= self.names[SubscriptionKind::Shard as usize].contains(name),
        }
    }

    /// Returns the count that a confirmation reports. Shard channels are counted separately.
    fn count(&self, kind: SubscriptionKind) -> usize {
        let is_counted = |other: &&SubscriptionKind| {
            (**other == SubscriptionKind::Shard) == (kind == SubscriptionKind::Shard)
        };
        KINDS.iter().filter(is_counted).map(|kind| self.names(*kind).len()).sum()
    }
}

/// Handles a command that subscribes or unsubscribes.
pub(super) fn push(
    client: &mut Client,
    backend: &mut Backend,
    spec: &CommandSpec,
    args: Args<'_>,
) -> Result<(), CommandError> {
    let is_named = |kind: &SubscriptionKind| <[_; 2]>::from(kind.confirmation_types()).contains(&spec.name);
    let kind = KINDS.into_iter().find(is_named).ok_or_else(|| super::unsupported(spec.name))?;
    let subscribes = spec.name == kind.confirmation_types().0;
    let is_pipelined = awaits_confirmation(client);
    if !is_pipelined {
        backend.add_subscriber(client.key);
    }
    // Created now, so that a link that fails before the confirmation is noticed.
    let subscriptions = client.state_mut().subscriptions.get_or_insert_default();
    subscriptions.home_shard_id = subscriptions.home_shard_id.or_else(|| home_shard_id(backend));
    if !is_pipelined {
        subscriptions.early = subscribes.then(EarlyMessages::default);
        subscriptions.dropped = (!subscribes && kind == SubscriptionKind::Shard).then(Vec::new);
    }
    let names = if args.len() > 1 {
        args.skip(1).to_vec()
    } else {
        subscriptions.names(kind).iter().cloned().collect()
    };
    let first = client.batch.operations.len();
    for (route, names) in place(backend, kind, &names) {
        // A shard that is down has no subscription to remove.
        if subscribes || backend.is_available(route) {
            push_operation(&mut client.batch, route, spec.name, &names);
        }
    }
    let completion =
        if subscribes { Completion::Subscribed(kind, names) } else { Completion::Unsubscribed(kind, names) };
    if is_pipelined {
        client.batch.group_from(first, completion.into());
    } else {
        client.batch.barrier_from(first, completion.into());
    }
    Ok(())
}

impl Client {
    /// Makes the rounds wait until every shard counts this client as a receiver. A confirmation waits only until the
    /// other nodes know the name.
    pub(crate) fn await_counts(&self, backend: &mut Backend) {
        let now_us = backend.now_us();
        for key in self.state.iter().flat_map(|state| &state.links) {
            if backend.links.get(*key).is_some_and(|link| link.lane == Lane::Subscription)
                && let Some(link) = backend.link_for_writing(*key)
            {
                link.write_unanswered(&[CONTINUE_COMMAND, CONTINUE_END], now_us);
            }
        }
        backend.add_subscriber(self.key);
    }

    /// Returns whether `input` begins with a subscription that may join the subscriptions in the closed batch. They
    /// then share one wait for the other nodes.
    #[cold]
    pub(crate) fn can_pipeline_subscription(&self, input: &[u8]) -> bool {
        if !awaits_confirmation(self)
            || self.access != Access::Granted
            || self.batch.operations.len() >= PIPELINED_OPERATIONS_MAX
            || self.batch.position() >= SHARED_BYTES_MAX
        {
            return false;
        }
        let input = &input[..input.len().min(PIPELINED_REQUEST_BYTES_MAX)];
        let limits =
            RequestLimits { bulk_bytes_max: PIPELINED_REQUEST_BYTES_MAX as u64, ..RequestLimits::default() };
        let mut parser = Parser::default();
        if !matches!(parser.advance(input, &limits), Ok(Progress::Complete { .. })) {
            return false;
        }
        let args = parser.args(input);
        args.len() > 1
            && KINDS
                .iter()
                .any(|kind| args.get(0).eq_ignore_ascii_case(kind.confirmation_types().0.as_bytes()))
    }
}

/// Returns whether the client's latest request is an unconfirmed subscription.
fn awaits_confirmation(client: &Client) -> bool {
    let last = client.batch.groups.back();
    last.is_some_and(|group| {
        matches!(group.completion, client::Completion::Redis(Completion::Subscribed(..)))
    })
}

/// Returns whether a client is changing its subscriptions, and a round can wait for the change without a deadlock.
pub(crate) fn is_subscribing(client: &Client) -> bool {
    if client.dedicated.is_some() {
        return client.awaits_dedicated_subscriptions();
    }
    let operations = &client.batch.operations[client.batch.head..];
    operations.last().is_some_and(|operation| operation.lane == Lane::Subscription)
        && !operations.iter().any(|operation| operation.needs_round)
}

/// Applies the restrictions of a subscribed RESP2 connection. Returns true if it has answered the command.
pub(super) fn answer_in_subscribed_mode(
    client: &mut Client,
    spec: &CommandSpec,
    args: Args<'_>,
) -> Result<bool, CommandError> {
    if !is_allowed_while_subscribed(spec) {
        return Err(subscribed_mode_error(spec));
    }
    if spec.name != "ping" {
        return Ok(false);
    }
    if args.len() > 2 {
        return Err(CommandError::wrong_arity(spec.name));
    }
    client.respond(|reply| {
        reply.array(2);
        reply.bulk(b"pong");
        reply.bulk(args.get(1));
    });
    Ok(true)
}

pub(super) fn complete_subscribe(
    client: &mut Client,
    backend: &mut Backend,
    operations: Range<usize>,
    kind: SubscriptionKind,
    names: Vec<Vec<u8>>,
) {
    if let Some(error) =
        operations.map(|index| client.batch.reply(index)).find(|reply| error_text(reply).is_some())
    {
        client.output.raw(error);
    } else {
        for name in names {
            confirm(client, kind, kind.confirmation_types().0, Some(&name), |names| {
                _ = names.insert(name.clone())
            });
        }
    }
    if awaits_confirmation(client) {
        return;
    }
    let early = client.subscriptions_mut().and_then(|subscriptions| subscriptions.early.take());
    for (kind, name, frame) in early.unwrap_or_default().messages {
        write_message(client, kind, &name, &frame);
    }
    close_if_unsubscribed(client, backend);
    if backend.options.is_sharded {
        let now_us = backend.now_us();
        while backend
            .uncounted
            .pop_front_if(|(_, since_us)| *since_us + COUNT_DELAY_US_MAX < now_us)
            .is_some()
        {}
        backend.uncounted.push_back((client.key, now_us));
    }
}

pub(super) fn complete_unsubscribe(
    client: &mut Client,
    backend: &mut Backend,
    kind: SubscriptionKind,
    names: &[Vec<u8>],
) {
    let message_type = kind.confirmation_types().1;
    if names.is_empty() {
        confirm(client, kind, message_type, None, |_| {});
    }
    for name in names {
        confirm(client, kind, message_type, Some(name), |names| _ = names.swap_remove(name));
    }
    if let Some(subscriptions) = client.subscriptions_mut() {
        subscriptions.dropped.take().into_iter().flatten().for_each(|name| subscriptions.handle_drop(&name));
    }
    close_if_unsubscribed(client, backend);
}

/// Passes a push from a subscription link on to the client, if it is a message that the client should get.
/// `is_published` means that the node has marked the message as not being a keyspace event.
pub(crate) fn deliver_message(client: &mut Client, frame: &[u8], is_from_home: bool, is_published: bool) {
    let mut fields = elements(frame).map(|field| string(field).unwrap_or_default());
    let (Some(message_type), Some(name), Some(subscriptions)) =
        (fields.next(), fields.next(), client.subscriptions_mut())
    else {
        return;
    };
    let (kind, channel) = match message_type {
        b"message" => (SubscriptionKind::Channel, name),
        b"pmessage" => (SubscriptionKind::Pattern, fields.next().unwrap_or_default()),
        b"smessage" => (SubscriptionKind::Shard, name),
        b"sunsubscribe" => return subscriptions.handle_drop(name),
        _ => return,
    };
    // A published message reaches every node that has a matching subscription.
    let is_only_copy =
        is_from_home || kind == SubscriptionKind::Shard || (is_event_channel(channel) && !is_published);
    if !is_only_copy {
        return;
    }
    let is_confirmed = subscriptions.names(kind).contains(name);
    match subscriptions.early.as_mut().filter(|early| !is_confirmed || early.bytes > 0) {
        Some(early) => {
            early.messages.push((kind, name.to_vec(), frame.to_vec()));
            early.bytes += frame.len();
        }
        None => write_message(client, kind, name, frame),
    }
}

/// Writes a message if the client has its subscription.
fn write_message(client: &mut Client, kind: SubscriptionKind, name: &[u8], frame: &[u8]) {
    if client.subscriptions_mut().is_some_and(|subscriptions| subscriptions.names(kind).contains(name)) {
        client.write_message_part(if client.output.is_resp3() { b">" } else { b"*" });
        client.write_message_part(&frame[1..]);
    }
}

pub(super) fn home_shard_id(backend: &Backend) -> Option<u64> {
    backend.routes.home(backend.now_us()).map(|index| backend.routes.nodes[index].shard_id)
}

/// Groups names by the routes on which they are subscribed.
pub(super) fn place<'a>(
    backend: &Backend,
    kind: SubscriptionKind,
    names: impl IntoIterator<Item = &'a Vec<u8>>,
) -> Vec<(Route, Vec<&'a [u8]>)> {
    let names: Vec<&[u8]> = names.into_iter().map(Vec::as_slice).collect();
    if kind == SubscriptionKind::Shard {
        let mut by_slot: BTreeMap<u16, Vec<&[u8]>> = BTreeMap::new();
        names.into_iter().for_each(|name| by_slot.entry(key_slot(name).get()).or_default().push(name));
        return by_slot
            .into_iter()
            .filter_map(|(slot, names)| Some((Route::Slot(SlotIndex::new(slot)?), names)))
            .collect();
    }
    let events: Vec<&[u8]> = names.iter().copied().filter(|name| receives_events(kind, name)).collect();
    let shards = backend
        .routes
        .all_shards()
        .into_iter()
        .filter(|route| !events.is_empty() && backend.is_available(*route));
    let mut placed: Vec<_> = shards.map(|route| (route, events.clone())).collect();
    placed.extend((!names.is_empty()).then_some((Route::Home, names)));
    placed
}

/// Adds an operation that subscribes or unsubscribes. Such a command has no reply, so ONCE marks its end.
fn push_operation(batch: &mut Batch, route: Route, command: &str, names: &[&[u8]]) {
    let start = batch.position();
    batch.write_array(1 + names.len());
    batch.write_arg(command.as_bytes());
    names.iter().for_each(|name| batch.write_arg(name));
    let operation = Operation {
        prefix: start..batch.position(),
        lane: Lane::Subscription,
        ..Operation::new(route, Kind::Idempotent)
    };
    batch.push_command(operation, &[b"ONCE"]);
}

/// Applies a change to the client's subscriptions and writes its confirmation.
fn confirm(
    client: &mut Client,
    kind: SubscriptionKind,
    message_type: &str,
    name: Option<&[u8]>,
    change: impl FnOnce(&mut IndexSet<Vec<u8>>),
) {
    let subscriptions = client.state_mut().subscriptions.get_or_insert_default();
    change(&mut subscriptions.names[kind as usize]);
    let count = subscriptions.count(kind);
    let out = &mut client.output;
    out.push(3);
    out.bulk(message_type.as_bytes());
    match name {
        Some(name) => out.bulk(name),
        None => out.null(),
    }
    out.integer(count as i64);
}

fn close_if_unsubscribed(client: &mut Client, backend: &mut Backend) {
    let state = client.state_mut();
    if state
        .subscriptions
        .take_if(|subscriptions| subscriptions.names.iter().all(IndexSet::is_empty))
        .is_some()
    {
        client.close_links(backend, |lane| lane == Lane::Subscription);
    }
}
