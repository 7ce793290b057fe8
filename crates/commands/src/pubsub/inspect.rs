//! PUBSUB: lists active channels and counts their subscribers.

use pycluster_protocol::{Category, CommandError, Group, SubscriptionKind};
use pycluster_resp::glob;

use super::{FLAGS, row};
use crate::Command;
use crate::call::{Call, CommandResult};
use crate::shared::help;

/// PUBSUB CHANNELS [pattern]
fn channels(call: &mut Call<'_>) -> CommandResult {
    reply_channels(call, SubscriptionKind::Channel)
}

/// PUBSUB SHARDCHANNELS [pattern]
fn shardchannels(call: &mut Call<'_>) -> CommandResult {
    reply_channels(call, SubscriptionKind::Shard)
}

fn reply_channels(call: &mut Call<'_>, topic: SubscriptionKind) -> CommandResult {
    if call.args.len() > 3 {
        let subcommand = call.args.get(1);
        return Err(CommandError::with_quoted_input(
            "ERR unknown subcommand or wrong number of arguments for '",
            subcommand,
            "'. Try PUBSUB HELP.",
        ));
    }
    let pattern = (call.args.len() == 3).then(|| call.args.get(2));
    let header = call.reply.begin_aggregate();
    let mut count = 0;
    for name in call.server.pubsub.names(topic) {
        if pattern.is_none_or(|pattern| glob::matches(pattern, name, false)) {
            call.reply.bulk(name);
            count += 1;
        }
    }
    call.reply.end_array(header, count);
    Ok(())
}

/// PUBSUB NUMSUB [channel ...]
fn numsub(call: &mut Call<'_>) -> CommandResult {
    reply_subscriber_counts(call, SubscriptionKind::Channel)
}

/// PUBSUB SHARDNUMSUB [shardchannel ...]
fn shardnumsub(call: &mut Call<'_>) -> CommandResult {
    reply_subscriber_counts(call, SubscriptionKind::Shard)
}

fn reply_subscriber_counts(call: &mut Call<'_>, topic: SubscriptionKind) -> CommandResult {
    call.reply.array(2 * (call.args.len() - 2));
    for name in call.args.iter_from(2) {
        call.reply.bulk(name);
        call.reply.integer(call.server.pubsub.subscriber_count(topic, name) as i64);
    }
    Ok(())
}

/// PUBSUB NUMPAT
fn numpat(call: &mut Call<'_>) -> CommandResult {
    call.reply.integer(call.server.pubsub.subscribed_name_count(SubscriptionKind::Pattern) as i64);
    Ok(())
}

pub(super) const TABLE: &[Command] = &[Command::container(
    "pubsub",
    Group::PubSub,
    &[
        row("pubsub|channels", -2, channels, FLAGS)
            .usage("[pattern]")
            .with_docs("2.8.0", "List the channels that have subscribers."),
        help::row("pubsub|help", Group::PubSub, "6.2.0").with_categories(Category::empty()),
        row("pubsub|numpat", 2, numpat, FLAGS)
            .with_docs("2.8.0", "Count the patterns that have subscribers."),
        row("pubsub|numsub", -2, numsub, FLAGS)
            .usage("[channel [channel ...]]")
            .with_docs("2.8.0", "Count the subscribers of channels, excluding pattern subscribers."),
        row("pubsub|shardchannels", -2, shardchannels, FLAGS)
            .usage("[pattern]")
            .with_docs("7.0.0", "List the shard channels that have subscribers."),
        row("pubsub|shardnumsub", -2, shardnumsub, FLAGS)
            .usage("[shardchannel [shardchannel ...]]")
            .with_docs("7.0.0", "Count the subscribers of shard channels."),
    ],
)
.with_docs("2.8.0", "Inspect channels and their subscribers.")];
