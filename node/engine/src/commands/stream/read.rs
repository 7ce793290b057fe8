//! XREAD and XREADGROUP.

use super::access::{log_and_group, reply_entries, reply_entry, reply_id, reply_id_and_fields, stream};
use super::read_request::{Request, Start, memo_of, start_of};
use super::replicate::{GroupChanges, Names};
use crate::clients::{WaitedFor, Waiting};
use crate::collections::stream::{Claim, ConsumerKey, Entry, Group, Log, Pending, Stream, StreamId};
use crate::command_table::{
    BeginSearch, CommandError, FindKeys, Flags, Group as CommandGroup, KeyFlags, KeySpec,
};
use crate::commands::Command;
use crate::commands::call::{Call, CommandResult};
use crate::config::EventClass;
use crate::keyspace::{HashedKey, ValueType};
use crate::resp::{Deferred, Protocol, Reply};

/// Minimum interval at which a client blocked with CLAIM checks for idle entries while the group has none
/// pending.
const LOOK_EVERY_MS: i64 = 100;

/// XREAD [COUNT count] [BLOCK milliseconds] STREAMS key [key ...] id [id ...]
fn xread(call: &mut Call<'_>) -> CommandResult {
    let request = Request::parse(call, false)?;
    read(call, &request)
}

/// XREADGROUP GROUP group consumer [COUNT count] [BLOCK milliseconds] [CLAIM min-idle-time] [NOACK] STREAMS key [key ...]
/// id [id ...]
fn xreadgroup(call: &mut Call<'_>) -> CommandResult {
    let request = Request::parse(call, true)?;
    read(call, &request)
}

fn read(call: &mut Call<'_>, request: &Request<'_>) -> CommandResult {
    let starts = (0..request.stream_count)
        .map(|stream| start_of(call, request, stream))
        .collect::<Result<Vec<_>, CommandError>>()?;
    let mut served = Served::default();
    for (stream, start) in starts.iter().enumerate() {
        let key = call.key(request.first_key + stream);
        match request.reader {
            Some((group, consumer)) => {
                read_for_group(call, &mut served, request, &key, (group, consumer), *start)?;
            }
            None => read_after(call, &mut served, request, &key, *start)?,
        }
    }
    if served.count > 0 {
        served.end(call.reply);
        return Ok(());
    }
    let Some(timeout) = request.timeout else {
        call.reply.null_array();
        return Ok(());
    };
    let keys = request.first_key..request.first_key + request.stream_count;
    let waited_for = WaitedFor { value_type: ValueType::Stream, or_gone: request.reader.is_some() };
    call.wait_for_keys(keys, waited_for, timeout, memo_of(&starts))?;
    if call.session.waiting == Waiting::Keys
        && let (Some(min_idle_ms), Some((group, _))) = (request.min_idle_ms, request.reader)
    {
        let due_ms = (0..request.stream_count).map(|stream| {
            let key = call.key(request.first_key + stream);
            idle_enough_ms(call, &key, group, min_idle_ms)
        });
        // An entry can become idle, or be delivered to another consumer, without a key change to wake this
        // client. Schedule a retry.
        let wait_ms = due_ms.min().map(|due_ms| due_ms.saturating_sub(call.now.unix_ms()).max(1) as u64);
        let due_us =
            wait_ms.map(|wait_ms| call.now.monotonic_us.saturating_add(wait_ms.saturating_mul(1_000)));
        call.server.blocking.look_again(call.session, due_us);
    }
    Ok(())
}

/// Returns the earliest Unix time in milliseconds at which a pending entry of `group` can have been idle for
/// `min_idle_ms`.
fn idle_enough_ms(call: &mut Call<'_>, key: &HashedKey<'_>, group: &[u8], min_idle_ms: i64) -> i64 {
    let found = log_and_group(&mut call.keys, key, group).ok().flatten();
    let first = found.and_then(|(log, group)| group.by_idleness().find(|(id, _)| log.contains(*id)));
    match first {
        Some((_, pending)) => pending.delivered_ms().saturating_add(min_idle_ms),
        // Nothing is pending, so the earliest candidate is an entry delivered to another consumer from now
        // on.
        None => call.now.unix_ms().saturating_add(min_idle_ms.max(LOOK_EVERY_MS)),
    }
}

/// The outer level of the reply, which lists the streams: an array of pairs in RESP2, a map in RESP3.
#[derive(Default)]
struct Served {
    begun: Option<Deferred>,
    count: usize,
}

impl Served {
    /// Writes a stream's key. The caller writes its entries next.
    fn begin(&mut self, reply: &mut Reply, key: &[u8]) {
        if self.begun.is_none() {
            self.begun = Some(reply.begin());
        }
        self.count += 1;
        if reply.protocol == Protocol::Resp2 {
            reply.array(2);
        }
        reply.bulk(key);
    }

    /// Completes the outer array or map.
    fn end(self, reply: &mut Reply) {
        match self.begun {
            Some(begun) if reply.protocol == Protocol::Resp2 => reply.end_array(begun, self.count),
            Some(begun) => reply.end_map(begun, self.count),
            None => {}
        }
    }
}

/// Reads one stream for XREAD. A stream without matching entries is omitted from the reply.
fn read_after(
    call: &mut Call<'_>,
    served: &mut Served,
    request: &Request<'_>,
    key: &HashedKey<'_>,
    start: Start,
) -> CommandResult {
    let Start::After(after) = start else { return Ok(()) };
    let Some(start) = after.next() else { return Ok(()) };
    let Some(Stream { log, .. }) = stream(&mut call.keys, key)? else { return Ok(()) };
    let mut entries = log.range(start, StreamId::MAX).take(request.limit).peekable();
    if entries.peek().is_some() {
        served.begin(call.reply, key.bytes);
        reply_entries(call.reply, entries);
    }
    Ok(())
}

/// Reads one stream for XREADGROUP. With `>`, a stream without new entries is omitted. When reading the
/// consumer's history, the stream is included even if there are no entries.
fn read_for_group(
    call: &mut Call<'_>,
    served: &mut Served,
    request: &Request<'_>,
    key: &HashedKey<'_>,
    (group_name, consumer_name): (&[u8], &[u8]),
    start: Start,
) -> CommandResult {
    let now_ms = call.now.unix_ms();
    let Some((log, group)) = log_and_group(&mut call.keys, key, group_name)? else { return Ok(()) };
    let known = group.find(consumer_name);
    let consumer = known.unwrap_or_else(|| group.add_consumer(consumer_name, now_ms));
    group.consumer_mut(consumer).seen_ms = now_ms;
    let changes = GroupChanges::begin(call.is_replicated, group, known.is_none());
    let mut reader = Reader { log, group, consumer, now_ms, changes };
    let did_serve = match start {
        Start::New => reader.read_new(call.reply, served, request, key.bytes),
        Start::After(after) => {
            served.begin(call.reply, key.bytes);
            reader.read_again(call.reply, after, request.limit);
            true
        }
    };
    let Reader { group, mut changes, .. } = reader;
    changes.end(group);
    changes.replicate(call, Names { key: key.bytes, group: group_name, consumer: consumer_name });
    call.dirty += u64::from(did_serve);
    if known.is_none() {
        call.notified(EventClass::STREAM, "xgroup-createconsumer", key);
    }
    Ok(())
}

/// The state of one consumer's read from one stream.
struct Reader<'a> {
    log: &'a Log,
    group: &'a mut Group,
    consumer: ConsumerKey,
    now_ms: i64,
    changes: GroupChanges,
}

impl Reader<'_> {
    /// Writes the entries claimed with CLAIM, then those not yet delivered to the group. Returns false if
    /// there are none.
    fn read_new(
        &mut self,
        reply: &mut Reply,
        served: &mut Served,
        request: &Request<'_>,
        key: &[u8],
    ) -> bool {
        let idle =
            request.min_idle_ms.map_or_else(Vec::new, |min_idle_ms| self.idle(min_idle_ms, request.limit));
        let start = self.group.last_id.next();
        let entries = start.into_iter().flat_map(|start| self.log.range(start, StreamId::MAX));
        let mut entries = entries.take(request.limit - idle.len()).peekable();
        if idle.is_empty() && entries.peek().is_none() {
            return false;
        }
        served.begin(reply, key);
        let begun = reply.begin();
        let mut count = idle.len();
        self.claim(reply, &idle);
        for entry in entries {
            self.group.note_read(self.log, entry.id);
            if !request.no_ack {
                self.group.deliver(entry.id, self.consumer, self.now_ms);
                self.changes.note_claimed(self.group, entry.id);
            }
            if request.min_idle_ms.is_some() {
                reply_delivered(reply, entry, 0, 0);
            } else {
                reply_entry(reply, entry);
            }
            count += 1;
        }
        reply.end_array(begun, count);
        if !request.no_ack || !idle.is_empty() {
            self.group.consumer_mut(self.consumer).active_ms = Some(self.now_ms);
        }
        true
    }

    /// Returns up to `limit` pending entries, of any consumer, that have been idle for at least
    /// `min_idle_ms`.
    fn idle(&mut self, min_idle_ms: i64, limit: usize) -> Vec<(StreamId, Pending)> {
        let pending = self.group.by_idleness();
        let idle = pending.take_while(|(_, pending)| pending.is_idle(self.now_ms, min_idle_ms));
        idle.filter(|(id, _)| self.log.contains(*id)).take(limit).collect()
    }

    /// Claims the `idle` entries for this consumer and writes them.
    fn claim(&mut self, reply: &mut Reply, idle: &[(StreamId, Pending)]) {
        let consumer = self.consumer;
        let claim = Claim { consumer, delivered_ms: self.now_ms, deliveries: None, silent: false };
        for (id, pending) in idle {
            let idle_ms = self.now_ms.wrapping_sub(pending.delivered_ms()).max(0);
            if let Some(entry) = self.log.range(*id, *id).next() {
                reply_delivered(reply, entry, idle_ms, pending.deliveries);
            }
            self.group.claim(*id, claim);
            self.changes.note_claimed(self.group, *id);
        }
    }

    /// Writes the consumer's own pending entries. Deleted entries have null fields.
    fn read_again(&mut self, reply: &mut Reply, after: StreamId, limit: usize) {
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
                    self.group.deliver_again(id, self.now_ms);
                    self.changes.note_claimed(self.group, id);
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

const fn keys_after_streams(from: i32) -> KeySpec {
    KeySpec {
        flags: KeyFlags::RO.union(KeyFlags::ACCESS),
        begin: BeginSearch::Keyword("STREAMS", from),
        find: FindKeys::Range { last: -1, step: 1, limit: 2 },
        notes: None,
    }
}

const READ: Flags = Flags::BLOCKING;

pub(super) const TABLE: &[Command] = &[
    Command::new("xread", -4, CommandGroup::Stream, xread)
        .flags(READ.union(Flags::READONLY))
        .keys(&[keys_after_streams(1)])
        .usage("[COUNT count] [BLOCK milliseconds] STREAMS key [key ...] id [id ...]")
        .about("5.0.0", "Read the entries after a given ID from each stream, optionally blocking until some arrive."),
    Command::new("xreadgroup", -7, CommandGroup::Stream, xreadgroup)
        .flags(READ.union(Flags::WRITE))
        .keys(&[keys_after_streams(4)])
        .usage(
            "GROUP group consumer [COUNT count] [BLOCK milliseconds] [CLAIM min-idle-time] [NOACK] STREAMS key \
             [key ...] id [id ...]",
        )
        .about(
            "5.0.0",
            "Read new entries as a member of a consumer group, or reread the consumer's pending \
                 entries.",
        ),
];

#[cfg(test)]
mod tests {
    use crate::testing::{Host, Node};

    fn node_with_group() -> Node {
        let mut node = Node::alone();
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
        node.wait_ms(500);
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

    #[test]
    fn blocked_xread_gets_all_entries_and_group_consumers_share_them() {
        let mut host = Host::alone();
        let [mut a, mut b, mut c, mut d, mut writer] = std::array::from_fn(|_| host.connect());
        host.run(&mut writer, "XADD s 1-1 f v\nXGROUP CREATE s g $");
        for (wire, command) in [
            (&mut a, "XREAD BLOCK 0 STREAMS s $"),
            (&mut b, "XREADGROUP GROUP g b COUNT 1 BLOCK 0 STREAMS s >"),
            (&mut c, "XREADGROUP GROUP g c COUNT 1 BLOCK 0 STREAMS s >"),
            (&mut d, "XREADGROUP GROUP g d COUNT 1 BLOCK 0 STREAMS s >"),
        ] {
            assert_eq!(host.run(wire, command), "");
        }
        host.run(&mut writer, "MULTI\nXADD s 2-1 f v\nXADD s 2-2 f v\nEXEC");
        let received = [&mut a, &mut b, &mut c, &mut d].map(|wire| wire.received());
        let ids = received.each_ref().map(|reply| ["2-1", "2-2"].map(|id| reply.contains(id)));
        assert_eq!(ids, [[true, true], [true, false], [false, true], [false, false]]);
        host.run(&mut writer, "XGROUP DESTROY s g");
        assert!(d.received().starts_with("-NOGROUP No such key 's' or consumer group 'g'"));
    }
}
