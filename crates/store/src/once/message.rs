//! The encoding in which records reach replicas, files and the targets of slot migrations.
//!
//! A *message* is [`PREFIX`] followed by entries. It is the argument of an `ECHO` in a command stream, and the
//! value of an auxiliary field in an RDB file, so other servers and earlier releases ignore it. Numbers are
//! little-endian.
//!
//! | Entry | Fields | Meaning |
//! |---|---|---|
//! | `H` | time (8 bytes) | Raises the horizon |
//! | `S` | key (24), floor (8) | Selects a session and raises its floor, or holds a [`SlotImport`] |
//! | `R` | sequence (8), fingerprint (4), slot (2), length (8), reply | Adds a record to that session |
//! | `U` | bitmap (2,048) | Removes the records of these slots, which an earlier migration may have left |
//!
//! A token adds about 120 bytes, plus its reply or a read's digest, to the replication stream and the AOF. A script
//! that withholds its effects with `redis.set_repl` still replicates its record.

use pycluster_resp::slot::{SLOT_BITMAP_BYTES, SlotIndex, SlotSet};

use super::session::{Record, StoredReply};
use super::slot_horizons::SlotImport;
use super::table::{OnceLimits, OnceTable};
use super::token::SessionKey;

/// The name of the auxiliary field in RDB files.
pub const AUX_FIELD: &str = "pycluster-once";
const PREFIX: &[u8] = b"pycluster-once ";
/// A table is encoded as messages of about this size.
const MESSAGE_BYTES: usize = 64 << 10;
const NO_SLOT: u16 = u16::MAX;

/// Replaces `out` with the message for one [`OnceTable::update`].
#[inline]
pub fn encode_update(out: &mut Vec<u8>, key: SessionKey, floor: u64, record: Option<&Record>) {
    out.clear();
    out.extend_from_slice(PREFIX);
    write_session(out, key, floor);
    record.inspect(|record| write_record(out, record));
}

/// Replaces `out` with the message for one step of a key-by-key migration.
pub fn encode_slot_import(out: &mut Vec<u8>, step: SlotImport) {
    encode_update(out, step.to_key(), 0, None);
}

#[inline]
fn write_session(out: &mut Vec<u8>, key: SessionKey, floor: u64) {
    out.push(b'S');
    key.0.iter().chain([&floor]).for_each(|number| out.extend_from_slice(&number.to_le_bytes()));
}

#[inline]
fn write_record(out: &mut Vec<u8>, record: &Record) {
    let reply = record.reply.exported_bytes();
    out.push(b'R');
    out.extend_from_slice(&record.sequence.to_le_bytes());
    out.extend_from_slice(&record.fingerprint.to_le_bytes());
    out.extend_from_slice(&record.slot.map_or(NO_SLOT, SlotIndex::get).to_le_bytes());
    out.extend_from_slice(&(reply.len() as u64).to_le_bytes());
    out.extend_from_slice(reply);
}

/// Returns whether the target of a migration of `slots` needs this message from the source's stream.
pub fn is_update_for(message: &[u8], slots: &SlotSet) -> bool {
    let Some(mut rest) = message.strip_prefix(PREFIX) else { return false };
    match read_entry(&mut rest) {
        Some(Entry::Session(..)) => {}
        Some(Entry::SlotImport(step)) => return rest.is_empty() && slots.contains(step.slot()),
        _ => return false,
    }
    match read_entry(&mut rest) {
        // A longer message is part of a table that the source is itself importing.
        Some(Entry::Record(record)) => {
            rest.is_empty() && record.slot.is_some_and(|slot| slots.contains(slot))
        }
        _ => rest.is_empty(),
    }
}

impl OnceTable {
    /// Encodes the table as messages. With `slots`, it includes only the records of those slots, which then
    /// replace the receiver's. An unused table yields nothing for a snapshot.
    pub fn encode(&self, slots: Option<&SlotSet>, mut emit: impl FnMut(&[u8])) {
        let mut out = PREFIX.to_vec();
        if let Some(slots) = slots {
            out.push(b'U');
            out.extend(slots.to_bitmap());
        }
        if self.horizon_ms > 0 {
            out.push(b'H');
            out.extend(self.horizon_ms.to_le_bytes());
        }
        for step in self.slot_horizons.steps() {
            if slots.is_none_or(|slots| slots.contains(step.slot())) {
                write_session(&mut out, step.to_key(), 0);
            }
        }
        let is_wanted =
            |record: &&Record| slots.is_none_or(|slots| record.slot.is_some_and(|slot| slots.contains(slot)));
        for (key, session) in &self.sessions {
            write_session(&mut out, *key, session.floor());
            let mut flush_if_full = |out: &mut Vec<u8>| {
                if out.len() >= MESSAGE_BYTES {
                    emit(out);
                    encode_update(out, *key, session.floor(), None);
                }
            };
            for record in session.records().filter(is_wanted) {
                write_record(&mut out, record);
                flush_if_full(&mut out);
            }
            flush_if_full(&mut out);
        }
        if out.len() > PREFIX.len() {
            emit(&out);
        }
    }

    /// Applies a message. Returns whether it may have changed the table, or `None` if it is not a valid
    /// message.
    pub fn apply(&mut self, message: &[u8], limits: OnceLimits) -> Option<bool> {
        let mut rest = message.strip_prefix(PREFIX)?;
        let (mut selected, mut has_changed) = (None, false);
        while !rest.is_empty() {
            match read_entry(&mut rest)? {
                Entry::Undo(slots) => {
                    has_changed |= self.undo_slots(&slots);
                    continue;
                }
                Entry::Horizon(time_ms) => self.horizon_ms = self.horizon_ms.max(time_ms),
                Entry::Session(key, floor) => {
                    self.update(key, floor, None, limits);
                    selected = Some(key);
                }
                Entry::SlotImport(step) => self.slot_horizons.record(step),
                Entry::Record(record) => self.update(selected?, 0, Some(record), limits),
            }
            has_changed = true;
        }
        Some(has_changed)
    }
}

enum Entry {
    Horizon(i64),
    Session(SessionKey, u64),
    SlotImport(SlotImport),
    Record(Record),
    Undo(SlotSet),
}

fn read_entry(rest: &mut &[u8]) -> Option<Entry> {
    let number = |rest: &mut &[u8]| read_array(rest).map(u64::from_le_bytes);
    Some(match read_array(rest)? {
        [b'H'] => Entry::Horizon(i64::from_le_bytes(read_array(rest)?)),
        [b'S'] => {
            let key = SessionKey([number(rest)?, number(rest)?, number(rest)?]);
            // `OnceTable::trim` starts its rounds after the default key.
            let (key, floor) = (Some(key).filter(|key| *key != SessionKey::default())?, number(rest)?);
            SlotImport::from_key(key).map_or(Entry::Session(key, floor), Entry::SlotImport)
        }
        [b'R'] => {
            let sequence = number(rest).filter(|sequence| *sequence < u64::MAX)?;
            let fingerprint = u32::from_le_bytes(read_array(rest)?);
            let slot = SlotIndex::new(u16::from_le_bytes(read_array(rest)?));
            let length = usize::try_from(number(rest)?).ok()?;
            let reply = StoredReply::new(rest.split_off(..length)?);
            Entry::Record(Record { sequence, fingerprint, slot, reply })
        }
        [b'U'] => Entry::Undo(SlotSet::from_bitmap(rest.split_off(..SLOT_BITMAP_BYTES)?)?),
        _ => return None,
    })
}

fn read_array<const N: usize>(rest: &mut &[u8]) -> Option<[u8; N]> {
    rest.split_off(..N)?.try_into().ok()
}
