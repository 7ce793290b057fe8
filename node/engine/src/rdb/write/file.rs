//! What a file has besides values: header, databases, keys with expiry and use, the end.

use super::{Content, ValueWriter};
use crate::evict::{AccessClock, Policy};
use crate::keyspace::{Database, EntryRef, ITEM_FIELD, Item};
use crate::rdb::{Encoder, Format, opcode as op};
use crate::version::RDB_REDIS_VERSION;

/// The auxiliary field with the place of the data, which other servers pass over.
pub const PLACE_FIELD: &str = "pycluster-place";

/// Whether a text can name a history of data, as replication ids do.
pub fn is_history_id(text: &str) -> bool {
    text.len() == 40 && text.bytes().all(|byte| byte.is_ascii_alphanumeric())
}

/// What a file says of itself.
#[derive(Clone, Debug, Default)]
pub struct FileInfo {
    /// Unix time in seconds.
    pub created_s: i64,
    pub used_memory_bytes: u64,
    /// Whether it is the beginning of an append-only file.
    pub aof_base: bool,
    /// Where the data stands.
    pub replication: Option<ReplicationInfo>,
}

/// Where data stands: in the replication stream, and among the copies of its shard's data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicationInfo {
    /// The database that the stream has selected, if any.
    pub db: Option<usize>,
    /// The newest version of the shard's entry in which the data was the owner's; 0: unknown. Of a node alone: how often
    /// it has started on its data.
    pub version: u64,
    /// The shard whose entry that is: forty hexadecimal digits; empty: unknown, or there is no cluster.
    pub shard: String,
    /// The history that `offset` counts in: forty hexadecimal digits.
    pub id: String,
    pub offset: i64,
    /// Whether others may have followed the stream, and go on from here. If not, the place is there to be compared.
    pub is_followed: bool,
}

impl ReplicationInfo {
    /// A place of which only the stream is known, as other servers have it.
    pub fn of_history(id: String, offset: i64) -> Self {
        Self { db: None, version: 0, shard: String::new(), id, offset, is_followed: true }
    }

    /// The place as files say it: `VERSION:HISTORY:OFFSET:SHARD`.
    pub fn place_text(&self) -> String {
        format!("{}:{}:{}:{}", self.version, self.id, self.offset, self.shard)
    }

    /// Read the beginning of a text that [`Self::place_text`] has written; the rest, behind a colon, if there is one.
    pub fn read_place(text: &str) -> Option<(Self, Option<&str>)> {
        let mut parts = text.splitn(5, ':');
        let version = parts.next()?.parse().ok()?;
        let id = parts.next().filter(|id| is_history_id(id))?.to_owned();
        let offset = parts.next()?.parse().ok().filter(|offset| *offset >= 0)?;
        let shard = parts.next().filter(|shard| shard.is_empty() || is_history_id(shard))?.to_owned();
        Some((Self { db: None, version, shard, id, offset, is_followed: false }, parts.next()))
    }
}

/// Write the beginning of a file.
pub fn write_header(info: &FileInfo, out: &mut Encoder) {
    match out.format() {
        format @ (Format::Redis10 | Format::Redis12) => {
            out.raw(op::MAGIC);
            out.raw(format!("{:04}", format.version()).as_bytes());
        }
        Format::Valkey80 => {
            out.raw(op::VALKEY_MAGIC);
            out.raw(format!("{:03}", op::VALKEY_VERSION).as_bytes());
        }
    }
    write_aux("redis-ver", RDB_REDIS_VERSION.as_bytes(), out);
    write_aux_number("redis-bits", i64::from(usize::BITS), out);
    write_aux_number("ctime", info.created_s, out);
    write_aux_number("used-mem", info.used_memory_bytes as i64, out);
    if let Some(replication) = info.replication.as_ref().filter(|replication| replication.is_followed) {
        write_aux_number("repl-stream-db", replication.db.map_or(-1, |db| db as i64), out);
        write_aux("repl-id", replication.id.as_bytes(), out);
        write_aux_number("repl-offset", replication.offset, out);
    }
    write_aux_number("aof-base", i64::from(info.aof_base), out);
    if let Some(replication) = &info.replication {
        write_aux(PLACE_FIELD, replication.place_text().as_bytes(), out);
    }
}

/// Write a word about the image, which readers that don't know it pass over.
pub fn write_aux(name: &str, value: &[u8], out: &mut Encoder) {
    out.byte(op::OP_AUX);
    out.string(name.as_bytes());
    out.string(value);
}

fn write_aux_number(name: &str, value: i64, out: &mut Encoder) {
    write_aux(name, itoa::Buffer::new().format(value).as_bytes(), out);
}

/// Write a library of functions.
pub fn write_library(code: &[u8], out: &mut Encoder) {
    out.byte(op::OP_FUNCTION);
    out.string(code);
}

/// Write that the keys of a database follow, and how many there will be.
pub fn write_select_db(index: usize, database: &Database, out: &mut Encoder) {
    write_database(index, database.len(), database.volatile_len(), out);
}

/// Write that the keys of a database follow, and that there will be about so many, and so many with an expiry.
pub fn write_database(index: usize, keys: u64, volatile: u64, out: &mut Encoder) {
    out.byte(op::OP_SELECT_DB);
    out.length(index as u64);
    out.byte(op::OP_RESIZE_DB);
    out.length(keys);
    out.length(volatile);
}

/// Write an entry up to its value, which the returned writer writes.
///
/// If the eviction policy goes by it, how much the key is used is written too.
pub fn write_key(entry: EntryRef<'_>, policy: Policy, clock: &AccessClock, out: &mut Encoder) -> ValueWriter {
    write_item(entry.item(), out);
    if let Some(expiry_ms) = entry.expiry_ms() {
        out.byte(op::OP_EXPIRY_MS);
        out.i64(expiry_ms);
    }
    if policy.counts_uses() {
        out.byte(op::OP_FREQUENCY);
        out.byte(clock.frequency(entry.access()));
    } else if policy.is_by_time() {
        out.byte(op::OP_IDLE);
        out.length(clock.idle_ms(entry.access()) / 1_000);
    }
    let writer = ValueWriter::new(Content::of(entry), out.format());
    out.byte(writer.type_code());
    out.string(entry.key());
    writer
}

/// Write what memcached's protocol keeps beside a value, if that is anything unusual: in front of its key, or behind the value of a
/// payload.
pub fn write_item(item: Item, out: &mut Encoder) {
    if !item.is_usual() {
        let mut text = Vec::new();
        item.write_text(&mut text);
        write_aux(ITEM_FIELD, &text, out);
    }
}

/// Write that the file ends; [`Finisher::checksum_bytes`](crate::rdb::Finisher::checksum_bytes) go behind it.
pub fn write_eof(out: &mut Encoder) {
    out.byte(op::OP_EOF);
}
