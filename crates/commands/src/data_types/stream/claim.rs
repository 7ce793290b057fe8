//! XCLAIM and XAUTOCLAIM.

use pycluster_config::EventClass;
use pycluster_protocol::{CommandError, Flags, Group as CommandGroup, KeyFlags, KeySpec};
use pycluster_resp::{Reply, parse_i64};
use pycluster_store::collections::stream::{Claim, ConsumerKey, Group, PendingEntry, StreamId};
use pycluster_store::keyspace::HashedKey;

use super::access::{
    error_from_pieces, lookup_group, lookup_group_as_read, no_key_or_group_error, parse_interval_start,
    parse_strict_id, reply_entry, reply_id,
};
use super::replicate::{ConsumerNames, GroupChanges};
use crate::call::{Call, CommandResult};
use crate::{Command, Handler};

/// XAUTOCLAIM scans at most this many pending entries per entry requested.
const ATTEMPTS_PER_CLAIM: usize = 10;
/// The default COUNT of XAUTOCLAIM.
const COUNT_DEFAULT: usize = 100;
/// The largest COUNT allowed, because Redis multiplies it by 16.
const COUNT_MAX: i64 = i64::MAX / 16;

/// Parses argument `index` as an integer.
///
/// # Errors
/// Returns `message` if it is not an integer.
fn parse_integer(call: &Call<'_>, index: usize, message: &'static str) -> Result<i64, CommandError> {
    parse_i64(call.args.get(index)).ok_or(CommandError::from_static(message))
}

/// The parsed XCLAIM options.
struct Options {
    delivered_ms: i64,
    deliveries: Option<u64>,
    force: bool,
    just_id: bool,
    last_id: StreamId,
}

impl Options {
    /// Parses the options starting at argument `first`.
    fn parse(call: &Call<'_>, first: usize) -> Result<Self, CommandError> {
        let now_ms = call.now.unix_ms();
        let mut options = Self {
            delivered_ms: now_ms,
            deliveries: None,
            force: false,
            just_id: false,
            last_id: StreamId::MIN,
        };
        let mut index = first;
        while index < call.args.len() {
            let value = index + 1;
            let has_value = value < call.args.len();
            index += 2;
            if call.is_keyword(value - 1, "force") {
                options.force = true;
                index -= 1;
            } else if call.is_keyword(value - 1, "justid") {
                options.just_id = true;
                index -= 1;
            } else if has_value && call.is_keyword(value - 1, "idle") {
                let idle_ms = parse_integer(call, value, "ERR Invalid IDLE option argument for XCLAIM")?;
                options.delivered_ms = now_ms.wrapping_sub(idle_ms);
            } else if has_value && call.is_keyword(value - 1, "time") {
                options.delivered_ms =
                    parse_integer(call, value, "ERR Invalid TIME option argument for XCLAIM")?;
            } else if has_value && call.is_keyword(value - 1, "retrycount") {
                let count = parse_integer(call, value, "ERR Invalid RETRYCOUNT option argument for XCLAIM")?;
                options.deliveries = u64::try_from(count).ok();
            } else if has_value && call.is_keyword(value - 1, "lastid") {
                options.last_id = parse_strict_id(call.args.get(value), 0)?;
            } else {
                return Err(error_from_pieces(&[
                    b"ERR Unrecognized XCLAIM option '",
                    call.args.get(value - 1),
                    b"'",
                ]));
            }
        }
        // The client's clock may be skewed, so replace an impossible delivery time with the current time
        // instead of failing.
        let latest_ms = if call.keys.expires_by_own_clock() { now_ms } else { i64::MAX };
        if !(0..=latest_ms).contains(&options.delivered_ms) {
            options.delivered_ms = now_ms;
        }
        Ok(options)
    }
}

/// Finds or creates the consumer `name` and updates its seen time. Also returns whether it was created.
fn find_or_create_consumer(group: &mut Group, name: &[u8], now_ms: i64) -> (ConsumerKey, bool) {
    let existing = group.find_consumer(name);
    let consumer = existing.unwrap_or_else(|| group.add_consumer(name, now_ms));
    group.consumer_mut(consumer).seen_ms = now_ms;
    (consumer, existing.is_none())
}

/// Adds `changes` to the dirty counter and publishes an event if the consumer was created.
fn record_changes(call: &mut Call<'_>, key: &HashedKey<'_>, changes: u64, is_new: bool) {
    call.dirty += changes;
    if is_new {
        call.record_change_without_signal(EventClass::STREAM, "xgroup-createconsumer", key);
    }
}

/// XCLAIM key group consumer min-idle-time id [id ...] [IDLE milliseconds | TIME unix-milliseconds]
/// [RETRYCOUNT count] [FORCE] [JUSTID] [LASTID id]
fn xclaim(call: &mut Call<'_>) -> CommandResult {
    let (key, args, now_ms) = (call.key(1), call.args, call.now.unix_ms());
    let no_group = || no_key_or_group_error(key.bytes, args.get(2));
    lookup_group_as_read(&mut call.keys, &key, args.get(2))?.ok_or_else(no_group)?;
    let min_idle_ms = parse_integer(call, 4, "ERR Invalid min-idle-time argument for XCLAIM")?;
    let ids: Vec<StreamId> = args.iter_from(5).map_while(|text| parse_strict_id(text, 0).ok()).collect();
    let options = Options::parse(call, 5 + ids.len())?;

    let (log, group) = lookup_group(&mut call.keys, &key, args.get(2))?.ok_or_else(no_group)?;
    let (consumer, is_new) = find_or_create_consumer(group, args.get(3), now_ms);
    let mut changes = GroupChanges::begin(call.is_replicated, group, is_new);
    group.last_id = group.last_id.max(options.last_id);
    let claim = Claim {
        consumer,
        delivered_ms: options.delivered_ms,
        deliveries: options.deliveries,
        keep_delivery_count: options.just_id,
    };
    let reply = &mut *call.reply;
    let array_start = reply.begin_aggregate();
    let (mut claimed, mut dropped) = (0, 0);
    for id in ids {
        let Some(entry) = log.range(id, id).next() else {
            if group.acknowledge(id) {
                dropped += 1;
                changes.record_dropped(id);
            }
            continue;
        };
        match group.pending(id) {
            None if !options.force => continue,
            Some(pending) if !pending.is_idle(now_ms, min_idle_ms) => continue,
            _ => group.claim(id, claim),
        }
        changes.record_claimed(group, id);
        if options.just_id {
            reply_id(reply, id)
        } else {
            reply_entry(reply, entry)
        }
        claimed += 1;
    }
    if claimed > 0 {
        group.consumer_mut(consumer).active_ms = Some(now_ms);
    }
    reply.end_array(array_start, claimed);
    changes.end(group);
    changes.replicate(call, ConsumerNames { key: key.bytes, group: args.get(2), consumer: args.get(3) });
    record_changes(call, &key, claimed as u64 + dropped, is_new);
    Ok(())
}

/// XAUTOCLAIM key group consumer min-idle-time start [COUNT count] [JUSTID]
fn xautoclaim(call: &mut Call<'_>) -> CommandResult {
    let min_idle_ms = parse_integer(call, 4, "ERR Invalid min-idle-time argument for XAUTOCLAIM")?;
    let mut next = Some(parse_interval_start(call.args.get(5))?);
    let (mut count, mut just_id) = (COUNT_DEFAULT, false);
    let mut index = 6;
    while index < call.args.len() {
        if index + 1 < call.args.len() && call.is_keyword(index, "count") {
            let number = call.parse_integer(index + 1).ok().filter(|number| (1..=COUNT_MAX).contains(number));
            count = number.ok_or(CommandError::from_static("ERR COUNT must be > 0"))? as usize;
            index += 2;
        } else if call.is_keyword(index, "justid") {
            just_id = true;
            index += 1;
        } else {
            return Err(CommandError::SYNTAX);
        }
    }
    let (key, args, now_ms) = (call.key(1), call.args, call.now.unix_ms());
    let (log, group) = lookup_group_as_read(&mut call.keys, &key, args.get(2))?
        .ok_or_else(|| no_key_or_group_error(key.bytes, args.get(2)))?;
    let (consumer, is_new) = find_or_create_consumer(group, args.get(3), now_ms);
    let mut changes = GroupChanges::begin(call.is_replicated, group, is_new);
    let claim = Claim { consumer, delivered_ms: now_ms, deliveries: None, keep_delivery_count: just_id };

    let (mut claimed, mut deleted) = (Vec::new(), Vec::new());
    let mut attempts = count.saturating_mul(ATTEMPTS_PER_CLAIM);
    while attempts > 0 && claimed.len() + deleted.len() < count {
        let Some((id, pending)) = first_pending(group, next) else { break };
        attempts -= 1;
        next = id.next();
        if !log.contains(id) {
            group.acknowledge(id);
            changes.record_dropped(id);
            deleted.push(id);
        } else if pending.is_idle(now_ms, min_idle_ms) {
            group.claim(id, claim);
            changes.record_claimed(group, id);
            claimed.push(id);
        }
    }
    if !claimed.is_empty() {
        group.consumer_mut(consumer).active_ms = Some(now_ms);
    }
    call.reply.array(3);
    reply_id(call.reply, first_pending(group, next).map_or(StreamId::MIN, |(id, _)| id));
    if just_id {
        reply_ids(call.reply, &claimed);
    } else {
        call.reply.array(claimed.len());
        claimed.iter().flat_map(|id| log.range(*id, *id)).for_each(|entry| reply_entry(call.reply, entry));
    }
    reply_ids(call.reply, &deleted);
    changes.replicate(call, ConsumerNames { key: key.bytes, group: args.get(2), consumer: args.get(3) });
    record_changes(call, &key, (claimed.len() + deleted.len()) as u64, is_new);
    Ok(())
}

/// Returns the first pending entry with an ID of at least `start`.
fn first_pending(group: &Group, start: Option<StreamId>) -> Option<(StreamId, PendingEntry)> {
    group.pending_range(start?..).next().map(|(id, pending)| (id, *pending))
}

fn reply_ids(reply: &mut Reply, ids: &[StreamId]) {
    reply.array(ids.len());
    ids.iter().for_each(|id| reply_id(reply, *id));
}

const fn claim_command(name: &'static str, handler: Handler, key_flags: &'static [KeySpec]) -> Command {
    Command::new(name, -6, CommandGroup::Stream, handler)
        .flags(Flags::WRITE.union(Flags::FAST))
        .keys(key_flags)
        .tips(&["nondeterministic_output"])
}

pub(super) const TABLE: &[Command] = &[
    claim_command("xclaim", xclaim, &[KeySpec::one(1, KeyFlags::RW.union(KeyFlags::UPDATE))])
        .usage(
            "key group consumer min-idle-time id [id ...] [IDLE ms] [TIME \
             unix-time-milliseconds] [RETRYCOUNT count] [FORCE] [JUSTID] [LASTID lastid]",
        )
        .with_docs("5.0.0", "Transfer ownership of pending entries to a consumer."),
    claim_command("xautoclaim", xautoclaim, &[KeySpec::one(1, KeyFlags::RW.union(KeyFlags::DELETE))])
        .usage("key group consumer min-idle-time start [COUNT count] [JUSTID]")
        .with_docs("6.2.0", "Scan pending entries from a start ID and transfer the idle ones to a consumer."),
];
