//! PUBLISH and SPUBLISH.

use pycluster_protocol::{CommandError, Flags, KeyFlags, KeySpec, SubscriptionKind};
use pycluster_server::clients::SessionFlags;
use pycluster_server::cluster::links::FRAME_BYTES_MAX;

use super::{FLAGS, row};
use crate::Command;
use crate::call::{Call, CommandResult};

/// PUBLISH channel message
fn publish(call: &mut Call<'_>) -> CommandResult {
    let (channel, message) = (call.args.get(1), call.args.get(2));
    check_size(call, SubscriptionKind::Channel)?;
    if may_be_duplicate(call) {
        call.reply.integer(0);
        return Ok(());
    }
    let mut count = call.server.publish(channel, message);
    // A proxy sends scripts and transactions to the shard of their keys, but its subscribers are on the home shard.
    // A subscription to keyspace events is on every shard, so a sum could count it twice.
    let flags = call.session.flags;
    if flags.contains(SessionFlags::PROXY_SCRIPT)
        || flags.contains(SessionFlags::PROXY_LINK | SessionFlags::IN_EXEC)
    {
        count = count.max(call.server.peers.receivers_max(channel));
    }
    call.server.peers.publish(SubscriptionKind::Channel, channel, message);
    call.server.monitoring.stats.messages_published += 1;
    call.replicate_message();
    call.reply.integer(count as i64);
    Ok(())
}

/// SPUBLISH shardchannel message
fn spublish(call: &mut Call<'_>) -> CommandResult {
    let (channel, message) = (call.args.get(1), call.args.get(2));
    check_size(call, SubscriptionKind::Shard)?;
    if may_be_duplicate(call) {
        call.reply.integer(0);
        return Ok(());
    }
    let count = call.server.publish_in_shard(channel, message);
    call.server.peers.publish(SubscriptionKind::Shard, channel, message);
    call.server.monitoring.stats.messages_published += 1;
    call.replicate_message();
    call.reply.integer(count as i64);
    Ok(())
}

/// Returns whether an earlier attempt of the running script may have published the message. A failover undoes
/// the writes of that attempt, but not its messages.
fn may_be_duplicate(call: &Call<'_>) -> bool {
    call.session.is_script && call.session.flags.contains(SessionFlags::RETRIED_TOKEN)
}

/// Rejects a message that subscribers on other nodes could not receive.
fn check_size(call: &Call<'_>, topic: SubscriptionKind) -> CommandResult {
    let (channel, message) = (call.args.get(1), call.args.get(2));
    if channel.len() + message.len() > FRAME_BYTES_MAX && call.server.peers.has_subscribers(topic, channel) {
        return Err(CommandError::from_static(
            "ERR The channel has subscribers on other nodes, which cannot receive a message above 32 MiB",
        ));
    }
    Ok(())
}

/// Messages are also replicated.
const PUBLISH_FLAGS: Flags = FLAGS.union(Flags::FAST).union(Flags::MAY_REPLICATE);

pub(super) const TABLE: &[Command] = &[
    row("publish", 3, publish, PUBLISH_FLAGS)
        .usage("channel message")
        .with_docs("2.0.0", "Send a message to a channel."),
    row("spublish", 3, spublish, PUBLISH_FLAGS)
        .usage("shardchannel message")
        .keys(&[KeySpec::one(1, KeyFlags::NOT_KEY)])
        .with_docs("7.0.0", "Send a message to a shard channel."),
];
