//! Validates an untrusted stream node before it is loaded.
//!
//! A node is a listpack. It starts with the master entry: the live and deleted entry counts, the number of
//! master fields, their names, and 0. Each entry then has its flags, its ID as two deltas from the master ID,
//! its data, and its element count. The data is only the values if the entry has the master fields, and
//! otherwise a pair count followed by the pairs.

use super::error::RdbErrorKind;
use super::listpack::Listpack;
use super::string::RdbString;
use crate::collections::stream::StreamId;

const FLAG_DELETED: i64 = 1;
const FLAG_SAME_FIELDS: i64 = 2;
const FLAGS_ALL: i64 = FLAG_DELETED | FLAG_SAME_FIELDS;

const TRUNCATED_ERROR: RdbErrorKind = RdbErrorKind::Malformed("stream node ends in the middle of an entry");
const NOT_AN_INTEGER_ERROR: RdbErrorKind =
    RdbErrorKind::Malformed("stream node has a string where an integer is expected");
const WRONG_COUNT_ERROR: RdbErrorKind =
    RdbErrorKind::Malformed("stream node's entry count does not match its entries");

/// The entry counts and last ID of a validated node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct BlockSummary {
    pub live: u64,
    pub deleted: u64,
    /// The ID of the last entry, even if it is deleted.
    pub last_id: StreamId,
}

/// Validates every element of a node.
///
/// # Errors
/// Returns the first violation of the format.
pub(crate) fn verify(listpack: &[u8], master_id: StreamId) -> Result<BlockSummary, RdbErrorKind> {
    let mut elements = Listpack::new(listpack)?;
    let live = read_count(&mut elements)?;
    let deleted = read_count(&mut elements)?;
    let master_fields = read_count(&mut elements)?;
    skip(&mut elements, master_fields)?;
    if read_count(&mut elements)? != 0 {
        return Err(RdbErrorKind::Malformed("stream node's master entry has no terminator"));
    }
    let mut summary = BlockSummary { live: 0, deleted: 0, last_id: master_id };
    loop {
        let start = elements.position();
        let Some(flags) = elements.next() else { break };
        // The flags are later updated in place, which requires them to be encoded in one byte.
        let RdbString::Int(flags @ 0..=FLAGS_ALL) = flags? else { return Err(NOT_AN_INTEGER_ERROR) };
        if i64::from(listpack[start]) != flags {
            return Err(RdbErrorKind::Malformed("stream entry flags are encoded in more than one byte"));
        }
        let (ms, seq) = (read_integer(&mut elements)?, read_integer(&mut elements)?);
        let id = StreamId::new(master_id.ms.wrapping_add(ms as u64), master_id.seq.wrapping_add(seq as u64));
        let is_first = summary.live + summary.deleted == 0;
        if if is_first { id < master_id } else { id <= summary.last_id } {
            return Err(RdbErrorKind::Malformed("stream node has IDs that are out of order"));
        }
        let count = if flags & FLAG_SAME_FIELDS != 0 {
            skip(&mut elements, master_fields)?;
            3 + master_fields
        } else {
            let pairs = read_count(&mut elements)?;
            let element_count = pairs.checked_mul(2).ok_or(TRUNCATED_ERROR)?;
            skip(&mut elements, element_count)?;
            element_count + 4
        };
        if read_count(&mut elements)? != count {
            return Err(RdbErrorKind::Malformed("stream entry's element count does not match its elements"));
        }
        summary.last_id = id;
        if flags & FLAG_DELETED != 0 {
            summary.deleted += 1;
        } else {
            summary.live += 1;
        }
    }
    if (summary.live, summary.deleted) != (live as u64, deleted as u64) {
        return Err(WRONG_COUNT_ERROR);
    }
    if live == 0 {
        return Err(RdbErrorKind::Malformed("stream node has no live entries"));
    }
    Ok(summary)
}

fn read_integer(elements: &mut Listpack<'_>) -> Result<i64, RdbErrorKind> {
    match elements.next().ok_or(TRUNCATED_ERROR)?? {
        RdbString::Int(value) => Ok(value),
        RdbString::Bytes(_) => Err(NOT_AN_INTEGER_ERROR),
    }
}

/// Reads a count, which must be below 2^32.
fn read_count(elements: &mut Listpack<'_>) -> Result<usize, RdbErrorKind> {
    let value = read_integer(elements)?;
    u32::try_from(value).map(|value| value as usize).map_err(|_| WRONG_COUNT_ERROR)
}

fn skip(elements: &mut Listpack<'_>, count: usize) -> Result<(), RdbErrorKind> {
    for _ in 0..count {
        elements.next().ok_or(TRUNCATED_ERROR)??;
    }
    Ok(())
}
