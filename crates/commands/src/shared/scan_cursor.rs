//! The cursors of SCAN, CLUSTERSCAN, HSCAN, SSCAN and ZSCAN.
//!
//! A position in a table is valid only in the process that produced it, because each process has its own hash
//! seed. A cursor therefore has a fingerprint of the process, and any other process restarts the table: the
//! collection, or the current slot. Cursors have at most 53 bits, for clients that parse them as doubles.

use pycluster_protocol::{CommandError, parse_cursor};
use pycluster_resp::slot::{SLOT_COUNT, SlotIndex};
use pycluster_store::keyspace::KeyPosition;

use crate::call::{Call, CommandResult};

const SLOT_BITS: u32 = SLOT_COUNT.ilog2();
const POSITION_BITS: u32 = u16::BITS;
const RESTART_BITS: u32 = 2;
const FINGERPRINT_BITS: u32 = f64::MANTISSA_DIGITS - SLOT_BITS - POSITION_BITS - RESTART_BITS;

/// Without a limit, a client that alternates between a primary and its replicas would never finish a table.
const RESTARTS_MAX: u8 = (1 << RESTART_BITS) - 1;
/// The largest table that is returned in one page if it cannot be paged.
pub(crate) const SINGLE_PAGE_LEN_MAX: usize = 100_000;

const TOO_MANY_RESTARTS_ERROR: CommandError = CommandError::from_static(
    "ERR the scan keeps moving between nodes and cannot finish: start it again, and send every page to the primary",
);
const NOT_SYNCED_ERROR: CommandError = CommandError::from_static(
    "MASTERDOWN this node has not received its shard's data yet, so the result would be incomplete",
);

/// Identifies the state in which a cursor is valid.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Fingerprint(u32);

impl Fingerprint {
    /// The fingerprint of a cursor that is valid everywhere.
    pub(crate) const NONE: Self = Self(0);

    /// Reduces a hash to a fingerprint other than [`NONE`](Self::NONE).
    pub(crate) fn from_hash(hash: u64) -> Self {
        Self((hash % ((1 << FINGERPRINT_BITS) - 1)) as u32 + 1)
    }

    pub(crate) fn of_process(call: &Call<'_>) -> Self {
        Self::from_hash(process_hash(call))
    }
}

/// Returns a number that identifies this process's hash seed.
pub(crate) fn process_hash(call: &Call<'_>) -> u64 {
    call.keys.hash_key(b"").hash
}

/// The progress of a scan in one table.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct TableCursor {
    pub position: u16,
    /// How often the scan has restarted this table.
    pub restarts: u8,
    pub(crate) fingerprint: Fingerprint,
}

impl TableCursor {
    pub(crate) fn decode(bits: u64) -> Self {
        Self {
            position: bits as u16,
            restarts: (bits >> POSITION_BITS) as u8 & RESTARTS_MAX,
            fingerprint: Fingerprint(
                ((bits >> (POSITION_BITS + RESTART_BITS)) % (1 << FINGERPRINT_BITS)) as u32,
            ),
        }
    }

    pub(crate) fn encode(self) -> u64 {
        u64::from(self.fingerprint.0) << (POSITION_BITS + RESTART_BITS)
            | u64::from(self.restarts) << POSITION_BITS
            | u64::from(self.position)
    }

    /// Returns the cursor and the page size with which the process `own` continues in a table of `len` elements.
    ///
    /// # Errors
    /// The table has been restarted too often, and is too large for a single page.
    pub(crate) fn resume(
        self,
        own: Fingerprint,
        len: usize,
        count: usize,
    ) -> Result<(Self, usize), CommandError> {
        let start = Self { position: 0, restarts: 0, fingerprint: own };
        if self.position == 0 {
            Ok((start, count))
        } else if self.fingerprint == own {
            Ok((self, count))
        } else if self.restarts < RESTARTS_MAX {
            Ok((Self { restarts: self.restarts + 1, ..start }, count))
        } else if len <= SINGLE_PAGE_LEN_MAX {
            Ok((start, count.max(len + 1)))
        } else {
            Err(TOO_MANY_RESTARTS_ERROR)
        }
    }
}

/// The cursor of a key scan. The slot is in the lowest bits, by which the proxy routes the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct KeyCursor {
    pub slot: SlotIndex,
    pub table: TableCursor,
}

impl KeyCursor {
    pub(crate) fn start_of(slot: SlotIndex) -> Self {
        Self { slot, table: TableCursor::default() }
    }

    pub(crate) fn decode(bits: u64) -> Self {
        Self { slot: SlotIndex::of_cursor(bits), table: TableCursor::decode(bits >> SLOT_BITS) }
    }

    pub(crate) fn encode(self) -> u64 {
        self.table.encode() << SLOT_BITS | u64::from(self.slot.get())
    }

    pub(crate) fn position(self) -> KeyPosition {
        KeyPosition { slot: self.slot, position: self.table.position }
    }

    /// Like [`TableCursor::resume`], for the table of the cursor's slot.
    pub(crate) fn resume(
        self,
        call: &Call<'_>,
        own: Fingerprint,
        count: usize,
    ) -> Result<(Self, usize), CommandError> {
        let (table, count) = self.table.resume(own, call.keys.database().slot_len(self.slot), count)?;
        Ok((Self { table, ..self }, count))
    }

    /// Returns the cursor after a page that began at this resumed cursor and ended at `next`.
    pub(crate) fn advance_to(self, next: KeyPosition) -> Self {
        if next.position == 0 {
            return Self::start_of(next.slot);
        }
        let restarts = if next.slot == self.slot { self.table.restarts } else { 0 };
        Self { slot: next.slot, table: TableCursor { position: next.position, restarts, ..self.table } }
    }
}

/// The cursor argument of HSCAN, SSCAN or ZSCAN.
#[derive(Clone, Copy)]
pub(crate) struct CollectionCursor {
    cursor: TableCursor,
    own: Fingerprint,
}

impl CollectionCursor {
    /// # Errors
    /// The argument is not a cursor, or this node has no data in which the scan could continue.
    pub(crate) fn parse(call: &Call<'_>) -> Result<Self, CommandError> {
        let bits = parse_cursor_arg(call, 2)?;
        if bits != 0 {
            check_is_synced(call)?;
        }
        Ok(Self { cursor: TableCursor::decode(bits), own: Fingerprint::of_process(call) })
    }

    /// Scans one page of a collection with `len` elements, and returns the next cursor. `scan` receives the
    /// position and the page size, and returns the next position, or 0 at the end.
    pub(crate) fn scan(
        self,
        len: usize,
        count: usize,
        scan: impl FnOnce(u64, usize) -> u64,
    ) -> Result<u64, CommandError> {
        let (cursor, count) = self.cursor.resume(self.own, len, count)?;
        Ok(match scan(u64::from(cursor.position), count) {
            0 => 0,
            next => TableCursor { position: next as u16, ..cursor }.encode(),
        })
    }
}

/// Parses argument `index` as a cursor.
///
/// # Errors
/// Redis's `invalid cursor`.
pub(crate) fn parse_cursor_arg(call: &Call<'_>, index: usize) -> Result<u64, CommandError> {
    parse_cursor(call.args.get(index)).ok_or(CommandError::INVALID_CURSOR)
}

/// Fails on a node that has neither synced nor been promoted since it started. It is empty or has outdated files,
/// so a listing of its keys would be incomplete.
pub(crate) fn check_is_synced(call: &Call<'_>) -> CommandResult {
    // A former primary also awaits its first sync, but it has the data.
    let may_lack_keys = call.server.replication.is_from_files || call.keys.database().is_empty();
    if call.server.awaits_first_sync() && may_lack_keys {
        return Err(NOT_SYNCED_ERROR);
    }
    Ok(())
}
