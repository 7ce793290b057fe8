//! XREAD and XREADGROUP.

use pycluster_config::EventClass;
use pycluster_protocol::{
    BeginSearch, CommandError, FindKeys, Flags, Group as CommandGroup, KeyFlags, KeySpec,
};
use pycluster_resp::{DeferredLength, Protocol, Reply};
use pycluster_server::clients::{WaitReason, WakeCondition};
use pycluster_store::collections::stream::{
    Claim, ConsumerKey, Entry, Group, Log, PendingEntry, Stream, StreamId,
};
use pycluster_store::keyspace::{HashedKey, ValueType};

use super::access::{lookup_group, lookup_stream, reply_entries, reply_entry, reply_id, reply_id_and_fields};
use super::read_request::{ReadRequest, ReadStart, encode_starts, resolve_start};
use super::replicate::{ConsumerNames, GroupChanges};
use crate::Command;
use crate::call::{Call, CommandResult};

/// Minimum interval between checks for idle entries by a client blocked with CLAIM. It applies while the
/// group has no pending entries.
const IDLE_POLL_INTERVAL_MS: i64 = 100;

/// XREAD [COUNT count] [BLOCK milliseconds] STREAMS key [key ...] id [id ...]
fn xread(call: &mut Call<'_>) -> CommandResult {
    let request = ReadRequest::parse(call, false)?;
    read(call, &request)
}

/// XREADGROUP GROUP group consumer [COUNT count] [BLOCK milliseconds] [CLAIM min-idle-time] [NOACK] STREAMS
/// key [key ...] id [id ...]
fn xreadgroup(call: &mut Call<'_>) -> CommandResult {
    let request = ReadRequest::parse(call, true)?;
    read(call, &request)
}

fn read(call: &mut Call<'_>, request: &ReadRequest<'_>) -> CommandResult {
    let starts = (0..request.stream_count)
        .map(|stream| resolve_start(call, request, stream))
        .collect::<Result<Vec<_>, CommandError>>()?;
    let mut streams_reply = StreamsReply::default();
    for (stream, start) in starts.iter().enumerate() {
        let key = call.key(request.first_key + stream);
        match request.group_and_consumer {
            Some((group, consumer)) => {
                read_for_group(call, &mut streams_reply, request, &key, (group, consumer), *start)?;
            }
            None => read_after(call, &mut streams_reply, request, &key, *start)?,
        }
    }
    if streams_reply.count > 0 {
        streams_reply.end(call.reply);
        return Ok(());
    }
    let Some(timeout) = request.timeout else {
        call.reply.null_array();
        return Ok(());
    };
    let keys = request.first_key..request.first_key + request.stream_count;
    let waited_for =
        WakeCondition { value_type: ValueType::Stream, wake_on_delete: request.group_and_consumer.is_some() };
    call.block_on_keys(keys, waited_for, timeout, encode_starts(&starts))?;
    if call.session.waiting == WaitReason::Keys
        && let (Some(min_idle_ms), Some((group, _))) = (request.min_idle_ms, request.group_and_consumer)
    {
        let due_ms = (0..request.stream_count).map(|stream| {
            let key = call.key(request.first_key + stream);
            earliest_claim_ms(call, &key, group, min_idle_ms)
        });
        // An entry can become idle, or be delivered to another consumer, without a key change to wake this
        // client. Schedule a retry.
        let wait_ms = due_ms.min().map(|due_ms| due_ms.saturating_sub(call.now.unix_ms()).max(1) as u64);
        let due_us =
            wait_ms.map(|wait_ms| call.now.monotonic_us.saturating_add(wait_ms.saturating_mul(1_000)));
        call.server.waiting.blocking.schedule_retry(call.session, due_us);
    }
    Ok(())
}

/// Returns the earliest Unix time in milliseconds at which a pending entry of `group` can have been idle for
/// `min_idle_ms`.
fn earliest_claim_ms(call: &mut Call<'_>, key: &HashedKey<'_>, group: &[u8], min_idle_ms: i64) -> i64 {
    let found = lookup_group(&mut call.keys, key, group).ok().flatten();
    let first =
        found.and_then(|(log, group)| group.pending_in_claim_order().find(|(id, _)| log.contains(*id)));
    match first {
        Some((_, pending)) => pending.delivered_ms().saturating_add(min_idle_ms),
        // Nothing is pending, so the earliest candidate is an entry delivered to another consumer from now
        // on.
        None => call.now.unix_ms().saturating_add(min_idle_ms.max(IDLE_POLL_INTERVAL_MS)),
    }
}

/// The outer level of the reply, which lists the streams: an array of pairs in RESP2, a map in RESP3.
#[derive(Default)]
struct StreamsReply {
    header: Option<DeferredLength>,
    count: usize,
}

impl StreamsReply {
    /// Writes a stream's key. The caller writes its entries next.
    fn begin(&mut self, reply: &mut Reply, key: &[u8]) {
        if self.header.is_none() {
            self.header = Some(reply.begin_aggregate());
        }
        self.count += 1;
        if reply.protocol == Protocol::Resp2 {
            reply.array(2);
        }
        reply.bulk(key);
    }

    /// Completes the outer array or map.
    fn end(self, reply: &mut Reply) {
        match self.header {
            Some(header) if reply.protocol == Protocol::Resp2 => reply.end_array(header, self.count),
            Some(header) => reply.end_map(header, self.count),
            None => {}
        }
    }
}

/// Reads one stream for XREAD. A stream without matching entries is omitted from the reply.
fn read_after(
    call: &mut Call<'_>,
    streams_reply: &mut StreamsReply,
    request: &ReadRequest<'_>,
    key: &HashedKey<'_>,
    start: ReadStart,
) -> CommandResult {
    let ReadStart::After(after) = start else { return Ok(()) };
    let Some(start) = after.next() else { return Ok(()) };
    let Some(Stream { log, .. }) = lookup_stream(&mut call.keys, key)? else { return Ok(()) };
    let mut entries = log.range(start, StreamId::MAX).take(request.limit).peekable();
    if entries.peek().is_some() {
        streams_reply.begin(call.reply, key.bytes);
        reply_entries(call.reply, entries);
    }
    Ok(())
}

/// Reads one stream for XREADGROUP. With `>`, a stream without new entries is omitted. When reading the
/// consumer's history, the stream is included even if there are no entries.
fn read_for_group(
    call: &mut Call<'_>,
    streams_reply: &mut StreamsReply,
    request: &ReadRequest<'_>,
    key: &HashedKey<'_>,
    (group_name, consumer_name): (&[u8], &[u8]),
    start: ReadStart,
) -> CommandResult {
    let now_ms = call.now.unix_ms();
    let Some((log, group)) = lookup_group(&mut call.keys, key, group_name)? else { return Ok(()) };
    let existing = group.find_consumer(consumer_name);
    let consumer = existing.unwrap_or_else(|| group.add_consumer(consumer_name, now_ms));
    group.consumer_mut(consumer).seen_ms = now_ms;
    let changes = GroupChanges::begin(call.is_replicated, group, existing.is_none());
    let mut reader = GroupReader { log, group, consumer, now_ms, changes };
    let did_serve = match start {
        ReadStart::New => reader.read_new(call.reply, streams_reply, request, key.bytes),
        ReadStart::After(after) => {
            streams_reply.begin(call.reply, key.bytes);
            reader.read_history(call.reply, after, request.limit);
            true
        }
    };
    let GroupReader { group, mut changes, .. } = reader;
    changes.end(group);
    changes.replicate(call, ConsumerNames { key: key.bytes, group: group_name, consumer: consumer_name });
    call.dirty += u64::from(did_serve);
    if existing.is_none() {
        call.record_change_without_signal(EventClass::STREAM, "xgroup-createconsumer", key);
    }
    Ok(())
}

/// The state of one consumer's read from one stream.
struct GroupReader<'a> {
    log: &'a Log,
    group: &'a mut Group,
    consumer: ConsumerKey,
    now_ms: i64,
    changes: GroupChanges,
}

impl GroupReader<'_> {
    /// Writes the entries claimed with CLAIM, then those not yet delivered to the group. Returns false if
    /// there are none.
    fn read_new(
        &mut self,
        reply: &mut Reply,
        streams_reply: &mut StreamsReply,
        request: &ReadRequest<'_>,
        key: &[u8],
    ) -> bool {
        let idle = request
            .min_idle_ms
            .map_or_else(Vec::new, |min_idle_ms| self.idle_entries(min_idle_ms, request.limit));
        let start = self.group.last_id.next();
        let entries = start.into_iter().flat_map(|start| self.log.range(start, StreamId::MAX));
        let mut entries = entries.take(request.limit - idle.len()).peekable();
        if idle.is_empty() && entries.peek().is_none() {
            return false;
        }
        streams_reply.begin(reply, key);
        let header = reply.begin_aggregate();
        let mut count = idle.len();
        self.claim(reply, &idle);
        for entry in entries {
            self.group.record_read(self.log, entry.id);
            if !request.no_ack {
                self.group.deliver(entry.id, self.consumer, self.now_ms);
                self.changes.record_claimed(self.group, entry.id);
            }
            if request.min_idle_ms.is_some() {
                reply_delivered(reply, entry, 0, 0);
            } else {
                reply_entry(reply, entry);
            }
            count += 1;
        }
        reply.end_array(header, count);
        if !request.no_ack || !idle.is_empty() {
            self.group.consumer_mut(self.consumer).active_ms = Some(self.now_ms);
        }
        true
    }

    /// Returns up to `limit` pending entries, of any consumer, that have been idle for at least
    /// `min_idle_ms`.
    fn idle_entries(&mut self, min_idle_ms: i64, limit: usize) -> Vec<(StreamId, PendingEntry)> {
        let pending = self.group.pending_in_claim_order();
        let idle = pending.take_while(|(_, pending)| pending.is_idle(self.now_ms, min_idle_ms));
        idle.filter(|(id, _)| self.log.contains(*id)).take(limit).collect()
    }

    /// Claims the `idle` entries for this consumer and writes them.
    fn claim(&mut self, reply: &mut Reply, idle: &[(StreamId, PendingEntry)]) {
        let consumer = self.consumer;
        let claim =
            Claim { consumer, delivered_ms: self.now_ms, deliveries: None, keep_delivery_count: false };
        for (id, pending) in idle {
            let idle_ms = self.now_ms.wrapping_sub(pending.delivered_ms()).max(0);
            if let Some(entry) = self.log.range(*id, *id).next() {
                reply_delivered(reply, entry, idle_ms, pending.deliveries);
            }
            self.group.claim(*id, claim);
            self.changes.record_claimed(self.group, *id);
        }
    }

    /// Writes the consumer's own pending entries. Deleted entries have null fields.
    fn read_history(&mut self, reply: &mut Reply, after: StreamId, limit: usize) {
        let Some(start) = after.next() else {
            reply.array(0);
            return;
        };
        let ids: Vec<StreamId> = self.group.consumer(self.consumer).pending(start..).take(limit).collect();
        reply.array(ids.len());
        for id in ids {
            match self.log.range(id, id).next() {
                Some(entry) => {
                    reply_entry(reply, entry);
                    self.group.redeliver(id, self.now_ms);
                    self.changes.record_claimed(self.group, id);
                }
                None => {
                    reply.array(2);
                    reply_id(reply, id);
                    reply.null_array();
                }
            }
        }
    }
}

/// Writes an entry with its idle time and its previous delivery count.
fn reply_delivered(reply: &mut Reply, entry: Entry<'_>, idle_ms: i64, deliveries: u64) {
    reply.array(4);
    reply_id_and_fields(reply, entry);
    reply.integer(idle_ms);
    reply.integer(deliveries as i64);
}

const fn streams_key_spec(from: i32) -> KeySpec {
    KeySpec {
        flags: KeyFlags::RO.union(KeyFlags::ACCESS),
        begin: BeginSearch::Keyword("STREAMS", from),
        find: FindKeys::Range { last: -1, step: 1, limit: 2 },
        notes: None,
    }
}

const BLOCKING_FLAGS: Flags = Flags::BLOCKING;

pub(super) const TABLE: &[Command] = &[
    Command::new("xread", -4, CommandGroup::Stream, xread)
        .flags(BLOCKING_FLAGS.union(Flags::READONLY))
        .keys(&[streams_key_spec(1)])
        .usage("[COUNT count] [BLOCK milliseconds] STREAMS key [key ...] id [id ...]")
        .with_docs("5.0.0", "Read the entries after a given ID from each stream, optionally blocking until some arrive."),
    Command::new("xreadgroup", -7, CommandGroup::Stream, xreadgroup)
        .flags(BLOCKING_FLAGS.union(Flags::WRITE))
        .keys(&[streams_key_spec(4)])
        .usage(
            "GROUP group consumer [COUNT count] [BLOCK milliseconds] [CLAIM min-idle-time] [NOACK] STREAMS key \
             [key ...] id [id ...]",
        )
        .with_docs(
            "5.0.0",
            "Read new entries as a member of a consumer group, or reread the consumer's pending \
                 entries.",
        ),
];

#[cfg(test)]
mod tests {
    use crate::testing::Node;

    fn node_with_group() -> Node {
        let mut node = Node::standalone();
        node.expect(&[
            ("XADD s 1-1 f v", "$3\r\n1-1\r\n"),
            ("XADD s 1-2 f v", "$3\r\n1-2\r\n"),
            ("XGROUP CREATE s g 0", "+OK\r\n"),
        ]);
        node
    }

    #[test]
    fn consumer_can_reread_an_entry_until_it_is_acknowledged() {
        let mut node = node_with_group();
        let first = "*1\r\n*2\r\n$1\r\ns\r\n*1\r\n*2\r\n$3\r\n1-1\r\n*2\r\n$1\r\nf\r\n$1\r\nv\r\n";
        node.expect(&[
            ("XREADGROUP GROUP g a COUNT 1 STREAMS s >", first),
            ("XREADGROUP GROUP g a STREAMS s 0", first),
            ("XDEL s 1-1", ":1\r\n"),
            ("XREADGROUP GROUP g a STREAMS s 0", "*1\r\n*2\r\n$1\r\ns\r\n*1\r\n*2\r\n$3\r\n1-1\r\n*-1\r\n"),
            ("XACK s g 1-1 1-2", ":1\r\n"),
            ("XREADGROUP GROUP g a STREAMS s 0", "*1\r\n*2\r\n$1\r\ns\r\n*0\r\n"),
        ]);
    }

    #[test]
    fn xclaim_takes_only_entries_idle_for_min_idle_time() {
        let mut node = node_with_group();
        node.run("XREADGROUP GROUP g a STREAMS s >");
        node.advance_ms(500);
        node.expect(&[
            ("XCLAIM s g b 501 1-1 JUSTID", "*0\r\n"),
            ("XCLAIM s g b 500 1-1 JUSTID", "*1\r\n$3\r\n1-1\r\n"),
            ("XAUTOCLAIM s g c 1 0 JUSTID", "*3\r\n$3\r\n0-0\r\n*1\r\n$3\r\n1-2\r\n*0\r\n"),
            ("XPENDING s g - + 9 a", "*0\r\n"),
            ("XPENDING s g - + 9 b", "*1\r\n*4\r\n$3\r\n1-1\r\n$1\r\nb\r\n:0\r\n:1\r\n"),
            ("XGROUP DELCONSUMER s g b", ":1\r\n"),
            ("XPENDING s g", "*4\r\n:1\r\n$3\r\n1-2\r\n$3\r\n1-2\r\n*1\r\n*2\r\n$1\r\nc\r\n$1\r\n1\r\n"),
        ]);
    }
}
