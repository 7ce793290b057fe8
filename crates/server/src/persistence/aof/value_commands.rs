//! Serializes a key as the commands that recreate it, as Redis does in an AOF rewrite, either at once or
//! incrementally.

use pycluster_resp::push_double;
use pycluster_store::collections::extension::Rewrite;
use pycluster_store::collections::list::End;
use pycluster_store::collections::list::packed::PackedList;
use pycluster_store::collections::sorted_set::{ScoredMember, packed};
use pycluster_store::collections::{Field, HashView, Object, SetEncoding, SetView};
use pycluster_store::keyspace::{Collection, EntryRef, Value, ValueType};
use pycluster_store::rdb::dump_payload;

use super::stream_commands::StreamWriter;
use crate::replication::{write_array_header, write_bulk, write_command};

/// Maximum number of members per command.
const MEMBERS_PER_COMMAND_MAX: usize = 64;
/// The number of members to write between checks of the output size.
pub(super) const MEMBERS_PER_STEP: usize = 512;
/// The number of batches of a hash table that hold about as many members.
const BATCHES_PER_STEP: usize = 16;
/// A command and a step also end with the member that takes them to this size.
pub(super) const BATCH_BYTES: usize = 256 << 10;

/// Writes the commands that recreate a key. They assume that the key does not exist yet.
#[derive(Debug, Default)]
pub(crate) struct KeyWriter {
    next: Phase,
    batch: MemberBatch,
    stream: StreamWriter,
}

/// The next phase to write for the current key.
#[derive(Debug)]
enum Phase {
    /// A string, or the members of a collection or parts of an extension value starting at this cursor.
    Members(u64),
    /// The rest of a stream.
    Stream,
    Expiry,
    End,
}

impl Default for Phase {
    fn default() -> Self {
        Self::Members(0)
    }
}

impl KeyWriter {
    /// Creates a writer for slot migration, which also transfers state that client commands cannot set.
    pub(crate) fn for_import() -> Self {
        Self { stream: StreamWriter::for_import(), ..Self::default() }
    }

    /// Writes a complete key.
    pub(crate) fn write(&mut self, out: &mut Vec<u8>, entry: EntryRef<'_>) {
        self.reset();
        while !self.step(out, entry, usize::MAX) {}
    }

    /// Resets the writer for the next key.
    pub(crate) fn reset(&mut self) {
        self.next = Phase::default();
        self.stream.reset();
    }

    /// Writes roughly `bytes_max` more bytes of the key. Returns true when the key is complete. The value
    /// must not change between calls, except that expired hash fields may be removed.
    pub(crate) fn step(&mut self, out: &mut Vec<u8>, entry: EntryRef<'_>, bytes_max: usize) -> bool {
        let end = out.len().saturating_add(bytes_max);
        loop {
            let part = std::mem::take(&mut self.next);
            self.next = match (part, entry.collection()) {
                (Phase::Members(_), _) if entry.value_type() == ValueType::String => {
                    write_string(out, entry);
                    Phase::End
                }
                (Phase::Members(_) | Phase::Stream, Collection::Object(Object::Stream(stream))) => {
                    if self.stream.step(out, entry.key(), stream) { Phase::Expiry } else { Phase::Stream }
                }
                (Phase::Members(from), _) if entry.value_type() == ValueType::Extension => {
                    write_extension(out, entry, from).map_or(Phase::Expiry, Phase::Members)
                }
                (Phase::Members(from), collection) => {
                    match self.batch.write_members(out, entry, collection, from) {
                        0 => Phase::Expiry,
                        next => Phase::Members(next),
                    }
                }
                (Phase::Expiry, _) => {
                    if let Some(expiry_ms) = entry.expiry_ms() {
                        append_command(out, &[b"PEXPIREAT", entry.key(), expiry_ms.to_string().as_bytes()]);
                    }
                    Phase::End
                }
                (Phase::Stream | Phase::End, _) => Phase::End,
            };
            if matches!(self.next, Phase::End) {
                return true;
            }
            if out.len() >= end {
                return false;
            }
        }
    }
}

pub(super) fn append_command(out: &mut Vec<u8>, args: &[&[u8]]) {
    write_command(out, args.iter().copied());
}

fn write_string(out: &mut Vec<u8>, entry: EntryRef<'_>) {
    let mut digits = itoa::Buffer::new();
    let decompressed;
    let bytes = match entry.value() {
        Value::Int(value) => digits.format(value).as_bytes(),
        Value::Bytes { bytes, .. } => bytes,
        Value::Large(string) => string,
        Value::Compressed(frame) => {
            decompressed = frame.to_vec();
            &decompressed
        }
    };
    match entry.expiry_ms() {
        None => append_command(out, &[b"SET", entry.key(), bytes]),
        Some(expiry_ms) => {
            let mut digits = itoa::Buffer::new();
            append_command(out, &[b"SET", entry.key(), bytes, b"PXAT", digits.format(expiry_ms).as_bytes()]);
        }
    }
    write_memcached_metadata(out, entry);
}

/// Writes the commands for an extension value from cursor `from`. Returns the next cursor, or `None` at the
/// end.
fn write_extension(out: &mut Vec<u8>, entry: EntryRef<'_>, from: u64) -> Option<u64> {
    let mut emit = |args: &[&[u8]]| append_command(out, args);
    match entry.collection().with_extension(|value| value.rewrite_step(entry.key(), from, &mut emit)) {
        Rewrite::Restore => emit(&[b"RESTORE", entry.key(), b"0", &dump_payload(entry, false), b"REPLACE"]),
        Rewrite::Continue(next) => return Some(next),
        Rewrite::Done => {}
    }
    None
}

/// Writes a key's memcached metadata, if it has any. The metadata must follow the command that creates the
/// value.
pub(crate) fn write_memcached_metadata(out: &mut Vec<u8>, entry: EntryRef<'_>) {
    let item = entry.memcached_item();
    if !item.is_default() {
        append_command(out, &[b"ECHO", &item.encode_record(entry.key())]);
    }
}

/// Batches members into variadic commands such as `RPUSH` and `HSET`.
#[derive(Debug, Default)]
struct MemberBatch {
    /// The encoded arguments of the buffered members.
    args: Vec<u8>,
    members: usize,
}

impl MemberBatch {
    /// Buffers one member, which consists of one or two arguments.
    #[inline]
    fn add<const ARGS: usize>(&mut self, out: &mut Vec<u8>, head: [&[u8]; 2], args: [&[u8]; ARGS]) {
        args.iter().for_each(|arg| write_bulk(&mut self.args, arg));
        self.members += 1;
        if self.members == MEMBERS_PER_COMMAND_MAX || self.args.len() >= BATCH_BYTES {
            self.flush::<ARGS>(out, head);
        }
    }

    fn flush<const ARGS: usize>(&mut self, out: &mut Vec<u8>, head: [&[u8]; 2]) {
        if self.members > 0 {
            write_array_header(out, head.len() + ARGS * self.members);
            head.iter().for_each(|arg| write_bulk(out, arg));
            out.extend_from_slice(&self.args);
            self.args.clear();
            self.args.shrink_to(2 * BATCH_BYTES);
            self.members = 0;
        }
    }

    /// Writes a batch of members starting at cursor `from`. Returns the next cursor, or 0 at the end.
    fn write_members(
        &mut self,
        out: &mut Vec<u8>,
        entry: EntryRef<'_>,
        collection: Collection<'_>,
        from: u64,
    ) -> u64 {
        let key = entry.key();
        match entry.value_type() {
            ValueType::List => self.write_list(out, key, collection, from as usize) as u64,
            ValueType::Set => {
                let (head, mut digits) = ([b"SADD", key], itoa::Buffer::new());
                let next = match collection {
                    Collection::Object(Object::Set(set)) if set.encoding() == SetEncoding::HashTable => {
                        scan_step(out, from, |out, cursor| {
                            set.scan_batch(cursor, |member| self.add(out, head, [member]))
                        })
                    }
                    _ => {
                        let members = SetView::new(collection).members();
                        members.for_each(|member| self.add(out, head, [member.text(&mut digits)]));
                        0
                    }
                };
                self.flush::<1>(out, head);
                next
            }
            ValueType::SortedSet => self.write_sorted_set(out, key, collection, from),
            ValueType::Hash => self.write_hash(out, key, collection, from),
            ValueType::String | ValueType::Stream | ValueType::Extension => 0,
        }
    }

    fn write_list(&mut self, out: &mut Vec<u8>, key: &[u8], list: Collection<'_>, from: usize) -> usize {
        let head: [&[u8]; 2] = [b"RPUSH", key];
        let (elements, length) = match list {
            Collection::Packed { bytes, .. } => (PackedList::new(bytes).iter(0, End::Right), 0),
            Collection::Object(Object::List(list)) => (list.iter(from, End::Right), list.len()),
            Collection::Object(_) => return 0,
        };
        let part = if length == 0 { usize::MAX } else { MEMBERS_PER_STEP };
        let (mut next, end) = (from, out.len() + BATCH_BYTES);
        for element in elements.take(part) {
            element.with_bytes(|bytes| self.add(out, head, [bytes]));
            next += 1;
            if length > 0 && out.len() >= end {
                break;
            }
        }
        self.flush::<1>(out, head);
        if next < length { next } else { 0 }
    }

    fn write_sorted_set(&mut self, out: &mut Vec<u8>, key: &[u8], set: Collection<'_>, from: u64) -> u64 {
        let (head, mut score): ([&[u8]; 2], _) = ([b"ZADD", key], Vec::new());
        let mut add = |out: &mut Vec<u8>, member: ScoredMember<'_>| {
            score.clear();
            push_double(&mut score, member.score);
            self.add(out, head, [&score, member.member]);
        };
        let next = match set {
            Collection::Packed { bytes, .. } => {
                packed::members(bytes).for_each(|member| add(out, member.scored));
                0
            }
            Collection::Object(Object::SortedSet(set)) => {
                scan_step(out, from, |out, cursor| set.scan_batch(cursor, |member| add(out, member)))
            }
            Collection::Object(_) => 0,
        };
        self.flush::<2>(out, head);
        next
    }

    fn write_hash<'a>(&mut self, out: &mut Vec<u8>, key: &[u8], hash: Collection<'a>, from: u64) -> u64 {
        let head: [&[u8]; 2] = [b"HSET", key];
        let mut deadlines = Vec::new();
        let mut add = |out: &mut Vec<u8>, field: Field<'a>| {
            self.add(out, head, [field.name, field.value]);
            deadlines.extend(field.expiry_ms.map(|expiry_ms| (field.name, expiry_ms)));
        };
        let next = match hash {
            Collection::Object(Object::Hash(hash)) if !hash.has_listpack_encoding() => {
                scan_step(out, from, |out, cursor| hash.visit_batch(cursor, |field| add(out, field)))
            }
            _ => {
                // With the time set to `i64::MIN`, no field counts as expired.
                HashView::new(hash, i64::MIN).fields().for_each(|field| add(out, field));
                0
            }
        };
        self.flush::<2>(out, head);
        for (name, expiry_ms) in deadlines {
            let time = expiry_ms.to_string();
            append_command(out, &[b"HPEXPIREAT", key, time.as_bytes(), b"FIELDS", b"1", name]);
        }
        next
    }
}

/// Calls `write_batch` with a cursor until a step has enough bytes. Returns the next cursor, or 0 at the end.
fn scan_step(out: &mut Vec<u8>, from: u64, mut write_batch: impl FnMut(&mut Vec<u8>, u64) -> u64) -> u64 {
    let (mut cursor, end) = (from, out.len() + BATCH_BYTES);
    for _ in 0..BATCHES_PER_STEP {
        cursor = write_batch(out, cursor);
        if cursor == 0 || out.len() >= end {
            break;
        }
    }
    cursor
}
