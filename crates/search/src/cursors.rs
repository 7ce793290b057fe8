//! The cursors of `FT.AGGREGATE ... WITHCURSOR`.

use std::collections::BTreeMap;

use crate::pipeline::{Meter, Table};
use crate::request::codec::{self, Reader};
use crate::request::replies;
use crate::{Arguments, Budget, Error, Protocol, Reply, Result};

/// The most open cursors on a node.
const CURSORS_MAX: usize = 4_096;
/// The most open cursors of one user on one index, so that one faulty client does not use up [`CURSORS_MAX`].
const CURSORS_PER_OWNER_MAX: usize = 128;
/// The most memory in the open cursors of a node.
const CURSOR_BYTES_MAX: usize = 256 << 20;
/// Cursors cannot be evicted, so they may use only the node's memory limit divided by this number.
const MEMORY_LIMIT_DIVISOR: usize = 8;
/// A batch ends after the row that exceeds this size, whatever its `COUNT`.
const BATCH_BYTES_MAX: usize = 16 << 20;
/// Ids stay below 2^53, for clients that parse them as doubles.
const ID_MASK: u64 = (1 << f64::MANTISSA_DIGITS) - 1;
const DEFAULT_BATCH_SIZE: usize = 1_000;
/// The default and the upper bound of `MAXIDLE`.
const IDLE_MS_MAX: i64 = 300_000;

/// The arguments of `WITHCURSOR`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CursorOptions {
    pub count: usize,
    pub max_idle_ms: i64,
}

impl CursorOptions {
    pub(crate) fn parse(args: &mut Arguments) -> Result<Self> {
        let mut options = Self { count: DEFAULT_BATCH_SIZE, max_idle_ms: IDLE_MS_MAX };
        loop {
            if args.eat("COUNT") {
                options.count = args.parse::<std::num::NonZeroUsize>("COUNT")?.get();
            } else if args.eat("MAXIDLE") {
                // redis-py sends a float.
                options.max_idle_ms = match args.parse::<f64>("MAXIDLE")? {
                    idle_ms if idle_ms >= 1.0 => (idle_ms as i64).min(IDLE_MS_MAX),
                    _ => return Err(Error::invalid("MAXIDLE must be at least 1 millisecond")),
                };
            } else {
                return Ok(options);
            }
        }
    }
}

/// The complete result of an aggregation, which a cursor returns in batches.
#[derive(Debug)]
pub struct CursorRows {
    options: CursorOptions,
    /// The protocol of the first batch.
    protocol: Protocol,
    total: usize,
    names: Vec<Vec<u8>>,
    /// The rows in one buffer, which is compact and takes constant time to free.
    encoded: Vec<u8>,
    offset: usize,
}

impl CursorRows {
    pub(crate) fn new(
        table: Table,
        names: Vec<Vec<u8>>,
        options: CursorOptions,
        protocol: Protocol,
        budget: &mut Budget,
    ) -> Result<Self> {
        let mut encoded = Vec::new();
        for mut row in table.rows {
            budget.charge(1 + row.values.len() + row.named.len())?;
            row.key.clear();
            codec::write_row(&mut encoded, &row);
        }
        encoded.shrink_to_fit();
        Ok(Self { options, protocol, total: table.total, names, encoded, offset: 0 })
    }

    fn next_batch(&mut self, protocol: Protocol) -> Result<Reply> {
        let mut budget = Budget::unlimited();
        let mut reader = Reader { rest: &self.encoded[self.offset..], meter: Meter::new(&mut budget) };
        let names_bytes = replies::names_bytes(&self.names);
        let (mut rows, mut bytes) = (Vec::new(), 0);
        while !reader.rest.is_empty() && rows.len() < self.options.count && bytes < BATCH_BYTES_MAX {
            let row = reader.row()?;
            bytes += row.memory_bytes() + names_bytes;
            rows.push(row);
        }
        self.offset = self.encoded.len() - reader.rest.len();
        Ok(replies::aggregate(self.total, &self.names, rows, protocol))
    }

    fn is_exhausted(&self) -> bool {
        self.offset == self.encoded.len()
    }
}

#[derive(Debug)]
struct Cursor {
    rows: CursorRows,
    index: Vec<u8>,
    user: Vec<u8>,
    expires_at_ms: i64,
}

impl Cursor {
    fn belongs_to(&self, index: &[u8], user: &[u8]) -> bool {
        self.index == index && self.user == user
    }

    fn memory_bytes(&self) -> usize {
        let names = replies::names_bytes(&self.rows.names) + self.index.len() + self.user.len();
        size_of::<Self>() + self.rows.encoded.len() + names
    }
}

/// The open cursors of a node. A cursor is visible only to the user and the index that opened it.
#[derive(Debug, Default)]
pub struct Cursors {
    open: BTreeMap<u64, Cursor>,
    memory_bytes: usize,
}

impl Cursors {
    /// Returns the first batch and the cursor's id, which is 0 if no rows remain.
    ///
    /// The id is the first free positive 53-bit number from `id_seed` upwards. The seed must be random, so that a
    /// cursor that was lost in a failover is unknown to the new primary. `maxmemory` is the node's memory
    /// limit, if it has one.
    pub fn open(
        &mut self,
        mut rows: CursorRows,
        index: &[u8],
        user: &[u8],
        id_seed: u64,
        now_ms: i64,
        maxmemory: Option<usize>,
    ) -> Result<Reply> {
        let batch = rows.next_batch(rows.protocol)?;
        if rows.is_exhausted() {
            return Ok(with_id(batch, 0));
        }
        let expires_at_ms = now_ms.saturating_add(rows.options.max_idle_ms);
        let cursor = Cursor { rows, index: index.to_vec(), user: user.to_vec(), expires_at_ms };
        self.expire(now_ms);
        self.check_capacity(&cursor, maxmemory)?;
        let mut id = id_seed & ID_MASK;
        while id == 0 || self.open.contains_key(&id) {
            id = (id + 1) & ID_MASK;
        }
        self.memory_bytes += cursor.memory_bytes();
        self.open.insert(id, cursor);
        Ok(with_id(batch, id))
    }

    /// Returns the next batch and the cursor's id, or 0 after the last row. `count` also applies to later reads.
    pub fn read(
        &mut self,
        index: &[u8],
        user: &[u8],
        id: u64,
        count: Option<usize>,
        protocol: Protocol,
        now_ms: i64,
    ) -> Result<Reply> {
        let cursor = self.open.get_mut(&id).filter(|c| c.belongs_to(index, user) && now_ms < c.expires_at_ms);
        let cursor = cursor.ok_or_else(|| Error::invalid(format!("Cursor not found, id: {id}")))?;
        let options = &mut cursor.rows.options;
        options.count = count.filter(|&count| count > 0).unwrap_or(options.count);
        cursor.expires_at_ms = now_ms.saturating_add(options.max_idle_ms);
        let batch = cursor.rows.next_batch(protocol)?;
        if cursor.rows.is_exhausted() {
            self.delete(index, user, id)?;
            return Ok(with_id(batch, 0));
        }
        Ok(with_id(batch, id))
    }

    pub fn delete(&mut self, index: &[u8], user: &[u8], id: u64) -> Result<()> {
        let cursor = self.open.get(&id).filter(|cursor| cursor.belongs_to(index, user));
        self.memory_bytes -= cursor.ok_or(Error::invalid("Cursor does not exist"))?.memory_bytes();
        self.open.remove(&id);
        Ok(())
    }

    /// Deletes the cursors that have been idle for their `MAXIDLE`.
    pub fn expire(&mut self, now_ms: i64) {
        self.retain(|cursor| now_ms < cursor.expires_at_ms);
    }

    /// Deletes the cursors whose index name does not satisfy `exists`.
    pub fn retain_indexes(&mut self, exists: impl Fn(&[u8]) -> bool) {
        self.retain(|cursor| exists(&cursor.index));
    }

    fn retain(&mut self, keep: impl Fn(&Cursor) -> bool) {
        self.open.retain(|_, cursor| {
            let is_live = keep(cursor);
            self.memory_bytes -= if is_live { 0 } else { cursor.memory_bytes() };
            is_live
        });
    }

    pub fn is_empty(&self) -> bool {
        self.open.is_empty()
    }

    pub fn memory_bytes(&self) -> usize {
        self.memory_bytes
    }

    fn check_capacity(&self, new: &Cursor, maxmemory: Option<usize>) -> Result<()> {
        let bytes_max =
            maxmemory.map_or(CURSOR_BYTES_MAX, |bytes| CURSOR_BYTES_MAX.min(bytes / MEMORY_LIMIT_DIVISOR));
        if new.memory_bytes() > bytes_max {
            return Err(Error::invalid(format!(
                "The result is too large for a cursor (the limit is {bytes_max} bytes): load fewer fields or rows"
            )));
        }
        let owned = self.open.values().filter(|cursor| cursor.belongs_to(&new.index, &new.user)).count();
        let limit = if owned >= CURSORS_PER_OWNER_MAX {
            format!("{CURSORS_PER_OWNER_MAX} per user and index")
        } else if self.open.len() >= CURSORS_MAX {
            format!("{CURSORS_MAX} per node")
        } else if self.memory_bytes + new.memory_bytes() > bytes_max {
            format!("{bytes_max} bytes per node")
        } else {
            return Ok(());
        };
        Err(Error::invalid(format!(
            "Too many open cursors (the limit is {limit}): read them to the end, or use FT.CURSOR DEL"
        )))
    }
}

fn with_id(batch: Reply, id: u64) -> Reply {
    Reply::Array(vec![batch, Reply::Integer(id as i64)])
}
