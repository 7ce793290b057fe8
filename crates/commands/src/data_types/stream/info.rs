//! XINFO.

use pycluster_protocol::{CommandError, Flags, Group as CommandGroup, KeyFlags, KeySpec};
use pycluster_resp::Reply;
use pycluster_store::collections::stream::{
    Consumer, Entry, Group, Log, Producers, Retention, Stream, StreamId,
};

use super::access::{lookup_stream, no_group_error, parse_count, reply_entries, reply_entry, reply_id};
use super::group::unknown_subcommand_error;
use crate::call::{Call, CommandResult};
use crate::shared::help;
use crate::{Command, Handler};

/// The default limit for FULL. It applies to the stream's entries and to the items in each pending entries
/// list.
const FULL_COUNT_DEFAULT: usize = 10;

/// XINFO STREAM key [FULL [COUNT count]]
fn stream_info(call: &mut Call<'_>) -> CommandResult {
    let key = call.key(2);
    lookup_stream(&mut call.keys, &key)?.ok_or(CommandError::NO_SUCH_KEY)?;
    let (limit, now_ms) = (parse_full_limit(call)?, call.now.unix_ms());
    let stream = lookup_stream(&mut call.keys, &key)?.ok_or(CommandError::NO_SUCH_KEY)?;
    let reply = &mut *call.reply;
    match limit {
        None => {
            reply.map(16);
            reply_common_fields(reply, stream, now_ms);
            reply.bulk(b"groups");
            reply.integer(stream.groups.len() as i64);
            reply.bulk(b"first-entry");
            reply_entry_or_null(reply, stream.log.range(StreamId::MIN, StreamId::MAX).next());
            reply.bulk(b"last-entry");
            reply_entry_or_null(reply, stream.log.range_backward(StreamId::MIN, StreamId::MAX).next());
        }
        Some(limit) => reply_full(reply, stream, limit, now_ms),
    }
    Ok(())
}

/// Parses `FULL [COUNT count]` and returns the limit, or `None` without FULL.
fn parse_full_limit(call: &Call<'_>) -> Result<Option<usize>, CommandError> {
    let count = call.args.len();
    if count == 3 {
        return Ok(None);
    }
    if !call.is_keyword(3, "full") || !(count == 4 || count == 6) {
        return Err(unknown_subcommand_error(call));
    }
    if count == 4 {
        return Ok(Some(FULL_COUNT_DEFAULT));
    }
    if !call.is_keyword(4, "count") {
        return Err(unknown_subcommand_error(call));
    }
    let limit = call.parse_integer(5)?;
    Ok(Some(match limit {
        ..0 => FULL_COUNT_DEFAULT,
        0 => usize::MAX,
        _ => parse_count(call, 5)?,
    }))
}

/// Writes the fields that XINFO STREAM starts with, with or without FULL.
fn reply_common_fields(reply: &mut Reply, stream: &Stream, now_ms: i64) {
    let log = &stream.log;
    let numbers = |reply: &mut Reply, numbers: &[(&str, u64)]| {
        for (name, value) in numbers {
            reply.bulk(name.as_bytes());
            reply.integer(*value as i64);
        }
    };
    let nodes = log.radix_node_count() as u64;
    let sizes =
        [("length", log.len()), ("radix-tree-keys", log.block_count() as u64), ("radix-tree-nodes", nodes)];
    numbers(reply, &sizes);
    reply.bulk(b"last-generated-id");
    reply_id(reply, log.last_id);
    reply.bulk(b"max-deleted-entry-id");
    reply_id(reply, log.max_deleted_id);
    reply.bulk(b"entries-added");
    reply.integer(log.entries_added as i64);
    reply.bulk(b"recorded-first-entry-id");
    reply_id(reply, log.first_id());
    let producers = stream.producers.as_deref();
    let retention = producers.map_or_else(Retention::default, |producers| producers.retention);
    let (entries, producer_count) =
        producers.map_or((0, 0), |producers| producers.tracked_counts(now_ms as u64));
    let count = |count: fn(&Producers) -> u64| producers.map_or(0, count);
    let idmp_stats = [
        ("idmp-duration", retention.duration_s),
        ("idmp-maxsize", retention.ids_max as u64),
        ("pids-tracked", producer_count as u64),
        ("iids-tracked", entries as u64),
        ("iids-added", count(|producers| producers.added)),
        ("iids-duplicates", count(|producers| producers.duplicates)),
    ];
    numbers(reply, &idmp_stats);
}

fn reply_entry_or_null(reply: &mut Reply, entry: Option<Entry<'_>>) {
    match entry {
        Some(entry) => reply_entry(reply, entry),
        None => reply.null(),
    }
}

/// Writes the XINFO STREAM FULL reply, with at most `limit` entries and at most `limit` items per pending
/// entries list.
fn reply_full(reply: &mut Reply, stream: &Stream, limit: usize, now_ms: i64) {
    let Stream { log, groups, .. } = stream;
    reply.map(15);
    reply_common_fields(reply, stream, now_ms);
    reply.bulk(b"entries");
    reply_entries(reply, log.range(StreamId::MIN, StreamId::MAX).take(limit));
    reply.bulk(b"groups");
    reply.array(groups.len());
    for (name, group) in groups.iter() {
        reply.map(8);
        reply.bulk(b"name");
        reply.bulk(name);
        reply_group_progress(reply, group, log);
        reply.bulk(b"pel-count");
        reply.integer(group.pending_count() as i64);
        reply.bulk(b"nacked-count");
        reply.integer(group.released_count() as i64);
        reply.bulk(b"pending");
        reply.array(group.pending_count().min(limit));
        for (id, pending) in group.pending_range(..).take(limit) {
            reply.array(4);
            reply_id(reply, id);
            reply.bulk(pending.consumer().map_or(b"", |consumer| group.consumer(consumer).name()));
            reply.integer(pending.delivered_ms());
            reply.integer(pending.deliveries as i64);
        }
        reply.bulk(b"consumers");
        reply.array(group.consumers().len());
        group.consumers().for_each(|consumer| reply_full_consumer(reply, group, consumer, limit));
    }
}

/// Writes a group's `last-delivered-id`, `entries-read` and `lag`.
fn reply_group_progress(reply: &mut Reply, group: &Group, log: &Log) {
    reply.bulk(b"last-delivered-id");
    reply_id(reply, group.last_id);
    for (name, value) in [("entries-read", group.entries_read), ("lag", group.lag(log))] {
        reply.bulk(name.as_bytes());
        match value {
            Some(value) => reply.integer(value as i64),
            None => reply.null(),
        }
    }
}

fn reply_full_consumer(reply: &mut Reply, group: &Group, consumer: &Consumer, limit: usize) {
    reply.map(5);
    reply.bulk(b"name");
    reply.bulk(consumer.name());
    reply.bulk(b"seen-time");
    reply.integer(consumer.seen_ms);
    reply.bulk(b"active-time");
    reply.integer(consumer.active_ms.unwrap_or(-1));
    reply.bulk(b"pel-count");
    reply.integer(consumer.pending_count() as i64);
    reply.bulk(b"pending");
    reply.array(consumer.pending_count().min(limit));
    let pending = consumer.pending(..).filter_map(|id| Some((id, group.pending(id)?)));
    for (id, pending) in pending.take(limit) {
        reply.array(3);
        reply_id(reply, id);
        reply.integer(pending.delivered_ms());
        reply.integer(pending.deliveries as i64);
    }
}

/// XINFO GROUPS key
fn groups(call: &mut Call<'_>) -> CommandResult {
    let key = call.key(2);
    let Stream { log, groups, .. } = lookup_stream(&mut call.keys, &key)?.ok_or(CommandError::NO_SUCH_KEY)?;
    let reply = &mut *call.reply;
    reply.array(groups.len());
    for (name, group) in groups.iter() {
        reply.map(6);
        reply.bulk(b"name");
        reply.bulk(name);
        reply.bulk(b"consumers");
        reply.integer(group.consumers().len() as i64);
        reply.bulk(b"pending");
        reply.integer(group.pending_count() as i64);
        reply_group_progress(reply, group, log);
    }
    Ok(())
}

/// XINFO CONSUMERS key group
fn consumers(call: &mut Call<'_>) -> CommandResult {
    let (key, name, now_ms) = (call.key(2), call.args.get(3), call.now.unix_ms());
    let Stream { groups, .. } = lookup_stream(&mut call.keys, &key)?.ok_or(CommandError::NO_SUCH_KEY)?;
    let group = groups.get(name).ok_or_else(|| no_group_error(key.bytes, name))?;
    let reply = &mut *call.reply;
    reply.array(group.consumers().len());
    for consumer in group.consumers() {
        let since_ms = |time_ms: i64| now_ms.wrapping_sub(time_ms).max(0);
        reply.map(4);
        reply.bulk(b"name");
        reply.bulk(consumer.name());
        reply.bulk(b"pending");
        reply.integer(consumer.pending_count() as i64);
        reply.bulk(b"idle");
        reply.integer(since_ms(consumer.seen_ms));
        reply.bulk(b"inactive");
        reply.integer(consumer.active_ms.map_or(-1, since_ms));
    }
    Ok(())
}

const fn subcommand(name: &'static str, arity: i32, handler: Handler) -> Command {
    Command::new(name, arity, CommandGroup::Stream, handler).flags(Flags::READONLY).keys(KEY)
}

const KEY: &[KeySpec] = &[KeySpec::one(2, KeyFlags::RO.union(KeyFlags::ACCESS))];

pub(super) const TABLE: &[Command] = &[Command::container(
    "xinfo",
    CommandGroup::Stream,
    &[
        subcommand("xinfo|consumers", 4, consumers)
            .tips(&["nondeterministic_output"])
            .usage("key group")
            .with_docs("5.0.0", "List the consumers in a consumer group."),
        subcommand("xinfo|groups", 3, groups)
            .usage("key")
            .with_docs("5.0.0", "List the consumer groups of a stream."),
        help::row("xinfo|help", CommandGroup::Stream, "5.0.0"),
        subcommand("xinfo|stream", -3, stream_info)
            .usage("key [FULL [COUNT count]]")
            .with_docs("5.0.0", "Describe a stream; FULL includes its entries and consumer groups."),
    ],
)
.with_docs("5.0.0", "Inspect streams, consumer groups and consumers.")];
