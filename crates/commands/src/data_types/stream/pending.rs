//! XPENDING.

use pycluster_protocol::{CommandError, Flags, Group as CommandGroup, KeyFlags, KeySpec};
use pycluster_resp::Reply;
use pycluster_store::collections::stream::{Group, PendingEntry, StreamId};

use super::access::{
    lookup_stream, no_key_or_group_error, parse_count, parse_interval_end, parse_interval_start, reply_id,
};
use crate::Command;
use crate::call::{Call, CommandResult};

/// The filter of the extended form of XPENDING.
struct Query<'a> {
    idle_ms: i64,
    start: StreamId,
    end: StreamId,
    count: usize,
    consumer: Option<&'a [u8]>,
}

impl<'a> Query<'a> {
    /// Parses `[IDLE min-idle-time] start end count [consumer]`.
    fn parse(call: &Call<'a>) -> Result<Self, CommandError> {
        let args = call.args;
        let (mut first, mut idle_ms) = (3, 0);
        if call.is_keyword(3, "idle") {
            idle_ms = call.parse_integer(4)?;
            if args.len() < 8 {
                return Err(CommandError::SYNTAX);
            }
            first = 5;
        }
        let count = parse_count(call, first + 2)?;
        let (start, end) = (parse_interval_start(args.get(first))?, parse_interval_end(args.get(first + 1))?);
        let consumer = (first + 3 < args.len()).then(|| args.get(first + 3));
        Ok(Self { idle_ms, start, end, count, consumer })
    }
}

/// XPENDING key group [[IDLE min-idle-time] start end count [consumer]]
fn xpending(call: &mut Call<'_>) -> CommandResult {
    if call.args.len() != 3 && !(6..=9).contains(&call.args.len()) {
        return Err(CommandError::SYNTAX);
    }
    let query = if call.args.len() == 3 { None } else { Some(Query::parse(call)?) };
    let (key, name) = (call.key(1), call.args.get(2));
    let found = lookup_stream(&mut call.keys, &key)?;
    let group = found
        .and_then(|stream| stream.groups.get(name))
        .ok_or_else(|| no_key_or_group_error(key.bytes, name))?;
    match query {
        None => reply_summary(call.reply, group),
        Some(query) => reply_pending_entries(call.reply, group, &query, call.now.unix_ms()),
    }
    Ok(())
}

/// Writes the summary form: the number of pending entries, their lowest and highest ID, and the count per
/// consumer.
fn reply_summary(reply: &mut Reply, group: &Group) {
    reply.array(4);
    reply.integer(group.pending_count() as i64);
    let mut ids = group.pending_range(..).map(|(id, _)| id);
    let Some(first) = ids.next() else {
        reply.null();
        reply.null();
        reply.null_array();
        return;
    };
    reply_id(reply, first);
    reply_id(reply, ids.next_back().unwrap_or(first));
    let array_start = reply.begin_aggregate();
    let mut count = 0;
    for consumer in group.consumers().filter(|consumer| consumer.pending_count() > 0) {
        reply.array(2);
        reply.bulk(consumer.name());
        reply.bulk_integer(consumer.pending_count() as i64);
        count += 1;
    }
    reply.end_array(array_start, count);
}

/// Writes the extended form: the pending entries that match `query`.
fn reply_pending_entries(reply: &mut Reply, group: &Group, query: &Query<'_>, now_ms: i64) {
    let Query { idle_ms, start, end, count, consumer } = *query;
    let is_idle = |pending: &PendingEntry| pending.is_idle(now_ms, idle_ms);
    let array_start = reply.begin_aggregate();
    let mut written = 0;
    let mut write = |id: StreamId, pending: &PendingEntry| {
        reply.array(4);
        reply_id(reply, id);
        match pending.consumer() {
            Some(consumer) => {
                reply.bulk(group.consumer(consumer).name());
                reply.integer(now_ms.wrapping_sub(pending.delivered_ms()).max(0));
            }
            None => {
                reply.bulk(b"");
                reply.integer(-1);
            }
        }
        reply.integer(pending.deliveries as i64);
        written += 1;
    };
    let is_empty = start > end || count == 0;
    match consumer.map(|name| group.find_consumer(name)) {
        _ if is_empty => {}
        Some(None) => {}
        Some(Some(consumer)) => group
            .consumer(consumer)
            .pending(start..=end)
            .filter_map(|id| Some((id, group.pending(id)?)))
            .filter(|(_, pending)| is_idle(pending))
            .take(count)
            .for_each(|(id, pending)| write(id, &pending)),
        None => group
            .pending_range(start..=end)
            .filter(|(_, pending)| is_idle(pending))
            .take(count)
            .for_each(|(id, pending)| write(id, pending)),
    }
    reply.end_array(array_start, written);
}

pub(super) const TABLE: &[Command] = &[Command::new("xpending", -3, CommandGroup::Stream, xpending)
    .flags(Flags::READONLY)
    .keys(&[KeySpec::one(1, KeyFlags::RO.union(KeyFlags::ACCESS))])
    .tips(&["nondeterministic_output"])
    .usage("key group [[IDLE min-idle-time] start end count [consumer]]")
    .with_docs("5.0.0", "List a consumer group's delivered but unacknowledged entries.")];
