//! Writes everything in an RDB file except the values: the header, database selectors, key attributes and the
//! EOF opcode.

use pycluster_system::version::RDB_REDIS_VERSION;

use super::{Content, ValueWriter};
use crate::evict::{AccessClock, Policy};
use crate::keyspace::{Database, EntryRef, ITEM_AUX_FIELD, Item};
use crate::rdb::{Encoder, Format, opcode as op};

/// The auxiliary field that holds the replication position. Other servers ignore it.
pub const POSITION_FIELD: &str = "pycluster-place";

/// Returns true if `text` has the form of a replication ID: 40 alphanumeric characters.
pub fn is_replication_id(text: &str) -> bool {
    text.len() == 40 && text.bytes().all(|byte| byte.is_ascii_alphanumeric())
}

/// The metadata in an RDB file's header.
#[derive(Clone, Debug, Default)]
pub struct FileInfo {
    /// Unix time in seconds.
    pub created_s: i64,
    pub used_memory_bytes: u64,
    /// True if the file is the base of an AOF.
    pub aof_base: bool,
    /// The replication position of the data.
    pub replication: Option<ReplicationInfo>,
}

/// A replication position. It locates data in the replication stream and orders it relative to other copies
/// of the shard's data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicationInfo {
    /// The stream's currently selected database, if it is known.
    pub db: Option<usize>,
    /// The latest version of the shard's cluster map entry under which this data matched the primary's, or 0
    /// if unknown. For a standalone node, the number of times that it has started from its data.
    pub version: u64,
    /// The ID of that shard, as 40 hexadecimal digits. Empty if it is unknown or there is no cluster.
    pub shard: String,
    /// The replication ID that `offset` refers to, as 40 hexadecimal digits.
    pub id: String,
    pub offset: i64,
    /// True if replicas may have followed the stream, so a partial resync from here is possible. Otherwise
    /// the position is only used to compare recency.
    pub is_resumable: bool,
    /// False if the data may differ from the primary's at this position, so that a replica needs a full sync.
    /// Releases before 0.8.0, whose replicas expired loaded keys, do not record it.
    pub is_exact: bool,
}

impl ReplicationInfo {
    /// Creates a position from only a replication ID and an offset, as other servers record it.
    pub fn from_id_and_offset(id: String, offset: i64) -> Self {
        Self { db: None, version: 0, shard: String::new(), id, offset, is_resumable: true, is_exact: true }
    }

    /// Formats the position for files: `VERSION:HISTORY:OFFSET:SHARD`.
    pub fn position_text(&self) -> String {
        format!("{}:{}:{}:{}", self.version, self.id, self.offset, self.shard)
    }

    /// Parses the output of [`Self::position_text`] at the start of `text`. Also returns any text after a
    /// further colon.
    pub fn parse_position(text: &str) -> Option<(Self, Option<&str>)> {
        let mut parts = text.splitn(5, ':');
        let version = parts.next()?.parse().ok()?;
        let id = parts.next().filter(|id| is_replication_id(id))?.to_owned();
        let offset = parts.next()?.parse().ok().filter(|offset| *offset >= 0)?;
        let shard = parts.next().filter(|shard| shard.is_empty() || is_replication_id(shard))?.to_owned();
        Some((
            Self { db: None, version, shard, id, offset, is_resumable: false, is_exact: false },
            parts.next(),
        ))
    }
}

/// Writes the magic string, the version and the header's auxiliary fields.
pub fn write_header(info: &FileInfo, out: &mut Encoder) {
    match out.format() {
        format @ (Format::Redis10 | Format::Redis12) => {
            out.write_raw(op::MAGIC);
            out.write_raw(format!("{:04}", format.version()).as_bytes());
        }
        Format::Valkey80 => {
            out.write_raw(op::VALKEY_MAGIC);
            out.write_raw(format!("{:03}", op::VALKEY_VERSION).as_bytes());
        }
    }
    write_aux("redis-ver", RDB_REDIS_VERSION.as_bytes(), out);
    write_aux_number("redis-bits", i64::from(usize::BITS), out);
    write_aux_number("ctime", info.created_s, out);
    write_aux_number("used-mem", info.used_memory_bytes as i64, out);
    if let Some(replication) = info.replication.as_ref().filter(|replication| replication.is_resumable) {
        write_aux_number("repl-stream-db", replication.db.map_or(-1, |db| db as i64), out);
        write_aux("repl-id", replication.id.as_bytes(), out);
        write_aux_number("repl-offset", replication.offset, out);
    }
    write_aux_number("aof-base", i64::from(info.aof_base), out);
    if let Some(replication) = &info.replication {
        let text = format!("{}:{}", replication.position_text(), u8::from(replication.is_exact));
        write_aux(POSITION_FIELD, text.as_bytes(), out);
    }
}

/// Writes an auxiliary field. Readers ignore fields that they do not know.
pub fn write_aux(name: &str, value: &[u8], out: &mut Encoder) {
    out.write_byte(op::OP_AUX);
    out.write_string(name.as_bytes());
    out.write_string(value);
}

fn write_aux_number(name: &str, value: i64, out: &mut Encoder) {
    write_aux(name, itoa::Buffer::new().format(value).as_bytes(), out);
}

/// Writes a function library.
pub fn write_library(code: &[u8], out: &mut Encoder) {
    out.write_byte(op::OP_FUNCTION);
    out.write_string(code);
}

/// Writes the selector and size hints for `database`.
pub fn write_select_db(index: usize, database: &Database, out: &mut Encoder) {
    write_db_header(index, database.len(), database.volatile_len(), out);
}

/// Writes a database selector, with the approximate numbers of keys and of keys with an expiry.
pub(crate) fn write_db_header(index: usize, keys: u64, volatile: u64, out: &mut Encoder) {
    out.write_byte(op::OP_SELECT_DB);
    out.write_length(index as u64);
    out.write_byte(op::OP_RESIZE_DB);
    out.write_length(keys);
    out.write_length(volatile);
}

/// Writes an entry's attributes, type and key. Returns the writer for its value.
///
/// The idle time or LFU counter is included if the eviction policy uses it.
pub fn write_key(entry: EntryRef<'_>, policy: Policy, clock: &AccessClock, out: &mut Encoder) -> ValueWriter {
    write_memcached_metadata(entry.memcached_item(), out);
    if let Some(expiry_ms) = entry.expiry_ms() {
        out.write_byte(op::OP_EXPIRY_MS);
        out.write_i64(expiry_ms);
    }
    if policy.tracks_frequency() {
        out.write_byte(op::OP_FREQUENCY);
        out.write_byte(clock.frequency(entry.access_bits()));
    } else if policy.is_recency_based() {
        out.write_byte(op::OP_IDLE);
        out.write_length(clock.idle_ms(entry.access_bits()) / 1_000);
    }
    let writer = ValueWriter::new(Content::from_entry(entry), out.format());
    out.write_byte(writer.type_code());
    out.write_string(entry.key());
    writer
}

/// Writes memcached metadata unless it is the default. It precedes the key in a snapshot, and follows the
/// value in a `DUMP` payload.
pub fn write_memcached_metadata(item: Item, out: &mut Encoder) {
    if !item.is_default() {
        let mut text = Vec::new();
        item.write_text(&mut text);
        write_aux(ITEM_AUX_FIELD, &text, out);
    }
}

/// Writes the EOF opcode. [`OutputFinisher::checksum_bytes`](crate::rdb::OutputFinisher::checksum_bytes) must
/// follow it.
pub fn write_eof(out: &mut Encoder) {
    out.write_byte(op::OP_EOF);
}
