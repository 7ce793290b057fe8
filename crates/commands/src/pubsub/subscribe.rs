//! SUBSCRIBE, UNSUBSCRIBE and their variants for patterns and shard channels.

use pycluster_protocol::{CommandError, Flags, KeyFlags, KeySpec, SubscriptionKind};
use pycluster_resp::Push;
use pycluster_server::clients::SessionFlags;
use pycluster_server::cluster::links::GAP_CHANNEL;
use pycluster_server::pubsub::{MOVE_MARKER, NAME_BYTES_MAX, NAMES_MAX};

use super::{FLAGS, row};
use crate::Command;
use crate::call::{Call, CommandResult};

/// SUBSCRIBE channel [channel ...]
fn subscribe(call: &mut Call<'_>) -> CommandResult {
    subscribe_to(call, SubscriptionKind::Channel)
}

/// PSUBSCRIBE pattern [pattern ...]
fn psubscribe(call: &mut Call<'_>) -> CommandResult {
    subscribe_to(call, SubscriptionKind::Pattern)
}

/// SSUBSCRIBE shardchannel [shardchannel ...]
fn ssubscribe(call: &mut Call<'_>) -> CommandResult {
    if call.session.flags.contains(SessionFlags::IN_EXEC) {
        return Err(CommandError::from_static("ERR SSUBSCRIBE isn't allowed for a DENY BLOCKING client"));
    }
    subscribe_to(call, SubscriptionKind::Shard)
}

fn subscribe_to(call: &mut Call<'_>, topic: SubscriptionKind) -> CommandResult {
    if call.server.identity.cluster && call.args.iter_from(1).any(|name| name.len() > NAME_BYTES_MAX) {
        return Err(CommandError::new(format!(
            "ERR a channel name or pattern in a cluster can have at most {NAME_BYTES_MAX} bytes"
        )));
    }
    if call.server.identity.cluster
        && call.args.iter_from(1).any(|name| name == MOVE_MARKER || name == GAP_CHANNEL)
    {
        return Err(CommandError::from_static(
            "ERR this channel name is reserved for the cluster; use another name",
        ));
    }
    if !call.server.pubsub.announcements.has_capacity_for(call.args.len() - 1) {
        return Err(CommandError::new(format!(
            "ERR a node in a cluster can have at most {NAMES_MAX} subscribed channels and patterns; use a pattern"
        )));
    }
    let (from_bytes, mut sequence) = (call.reply.queue.len(), 0);
    for name in call.args.iter_from(1) {
        call.server.pubsub.subscribe(call.session, topic, name);
        sequence = sequence.max(call.server.pubsub.announcements.sequence_of(topic, name));
        send_confirmation(call, topic.confirmation_types().0, topic, Some(name));
    }
    call.server.defer_until_announced(call.session, from_bytes, sequence);
    Ok(())
}

/// UNSUBSCRIBE [channel ...]
fn unsubscribe(call: &mut Call<'_>) -> CommandResult {
    unsubscribe_from(call, SubscriptionKind::Channel);
    Ok(())
}

/// PUNSUBSCRIBE [pattern ...]
fn punsubscribe(call: &mut Call<'_>) -> CommandResult {
    unsubscribe_from(call, SubscriptionKind::Pattern);
    Ok(())
}

/// SUNSUBSCRIBE [shardchannel ...]
fn sunsubscribe(call: &mut Call<'_>) -> CommandResult {
    unsubscribe_from(call, SubscriptionKind::Shard);
    Ok(())
}

fn unsubscribe_from(call: &mut Call<'_>, topic: SubscriptionKind) {
    let kind = topic.confirmation_types().1;
    for name in call.args.iter_from(1) {
        call.server.pubsub.unsubscribe(call.session, topic, name);
        send_confirmation(call, kind, topic, Some(name));
    }
    if call.args.len() > 1 {
        return;
    }
    let names = call.session.subscriptions.as_ref().map(|subscriptions| subscriptions.names(topic));
    let names = names.unwrap_or_default();
    for name in &names {
        call.server.pubsub.unsubscribe(call.session, topic, name);
        send_confirmation(call, kind, topic, Some(name));
    }
    if names.is_empty() {
        send_confirmation(call, kind, topic, None);
    }
}

/// Sends the confirmation of a subscribe or unsubscribe, even under CLIENT REPLY OFF or SKIP.
fn send_confirmation(call: &mut Call<'_>, kind: &str, topic: SubscriptionKind, name: Option<&[u8]>) {
    let subscriptions = call.session.subscriptions.as_ref();
    let count = subscriptions.map_or(0, |subscriptions| subscriptions.count_for_confirmation(topic));
    let push = Push::subscription(kind, name, count, call.reply.protocol);
    if call.session.flags.intersects(SessionFlags::REPLY_OFF | SessionFlags::REPLY_SKIP) {
        call.server.send_push(call.session.key, &push);
    } else {
        push.write(call.reply);
    }
}

const SUBSCRIBE_FLAGS: Flags = FLAGS.union(Flags::NOSCRIPT);
const SHARD_CHANNEL_KEYS: &[KeySpec] = &[KeySpec::range(1, -1, 1, KeyFlags::NOT_KEY)];

pub(super) const TABLE: &[Command] = &[
    row("subscribe", -2, subscribe, SUBSCRIBE_FLAGS)
        .usage("channel [channel ...]")
        .with_docs("2.0.0", "Subscribe to one or more channels."),
    row("unsubscribe", -1, unsubscribe, SUBSCRIBE_FLAGS)
        .usage("[channel [channel ...]]")
        .with_docs("2.0.0", "Unsubscribe from the given channels (all by default)."),
    row("psubscribe", -2, psubscribe, SUBSCRIBE_FLAGS)
        .usage("pattern [pattern ...]")
        .with_docs("2.0.0", "Subscribe to all channels that match the given patterns."),
    row("punsubscribe", -1, punsubscribe, SUBSCRIBE_FLAGS)
        .usage("[pattern [pattern ...]]")
        .with_docs("2.0.0", "Unsubscribe from the given patterns (all by default)."),
    row("ssubscribe", -2, ssubscribe, SUBSCRIBE_FLAGS)
        .usage("shardchannel [shardchannel ...]")
        .keys(SHARD_CHANNEL_KEYS)
        .with_docs("7.0.0", "Subscribe to one or more shard channels."),
    row("sunsubscribe", -1, sunsubscribe, SUBSCRIBE_FLAGS)
        .usage("[shardchannel [shardchannel ...]]")
        .keys(SHARD_CHANNEL_KEYS)
        .with_docs("7.0.0", "Unsubscribe from the given shard channels (all by default)."),
];
