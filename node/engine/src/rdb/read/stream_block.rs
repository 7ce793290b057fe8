//! Validates an untrusted stream node before it is loaded.
//!
//! A node is a listpack. It starts with the master entry: the live and deleted entry counts, the number of
//! master fields, their names, and 0. Each entry then has its flags, its ID as two deltas from the master ID,
//! its data, and its element count. The data is only the values if the entry has the master fields, and
//! otherwise a pair count followed by the pairs.

use super::error::Reason;
use super::listpack::Listpack;
use super::text::Text;
use crate::collections::stream::StreamId;

const FLAG_DELETED: i64 = 1;
const FLAG_SAME_NAMES: i64 = 2;
const FLAGS_ALL: i64 = FLAG_DELETED | FLAG_SAME_NAMES;

const CUT: Reason = Reason::Malformed("stream node ends in the middle of an entry");
const NO_NUMBER: Reason = Reason::Malformed("stream node has a string where an integer is expected");
const COUNT: Reason = Reason::Malformed("stream node's entry count does not match its entries");

/// The entry counts and last ID of a validated node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BlockSummary {
    pub live: u64,
    pub dead: u64,
    /// The ID of the last entry, even if it is deleted.
    pub last_id: StreamId,
}

/// Validates every element of a node.
///
/// # Errors
/// Returns the first violation of the format.
pub fn verify(listpack: &[u8], own_id: StreamId) -> Result<BlockSummary, Reason> {
    let mut elements = Listpack::new(listpack)?;
    let live = number(&mut elements)?;
    let dead = number(&mut elements)?;
    let names = number(&mut elements)?;
    skip(&mut elements, names)?;
    if number(&mut elements)? != 0 {
        return Err(Reason::Malformed("stream node's master entry has no terminator"));
    }
    let mut summary = BlockSummary { live: 0, dead: 0, last_id: own_id };
    loop {
        let start = elements.position();
        let Some(flags) = elements.next() else { break };
        // The flags are later updated in place, which requires them to be encoded in one byte.
        let Text::Int(flags @ 0..=FLAGS_ALL) = flags? else { return Err(NO_NUMBER) };
        if i64::from(listpack[start]) != flags {
            return Err(Reason::Malformed("stream entry flags are encoded in more than one byte"));
        }
        let (ms, seq) = (integer(&mut elements)?, integer(&mut elements)?);
        let id = StreamId::new(own_id.ms.wrapping_add(ms as u64), own_id.seq.wrapping_add(seq as u64));
        let is_first = summary.live + summary.dead == 0;
        if if is_first { id < own_id } else { id <= summary.last_id } {
            return Err(Reason::Malformed("stream node has IDs that are out of order"));
        }
        let count = if flags & FLAG_SAME_NAMES != 0 {
            skip(&mut elements, names)?;
            3 + names
        } else {
            let pairs = number(&mut elements)?;
            let words = pairs.checked_mul(2).ok_or(CUT)?;
            skip(&mut elements, words)?;
            words + 4
        };
        if number(&mut elements)? != count {
            return Err(Reason::Malformed("stream entry's element count does not match its elements"));
        }
        summary.last_id = id;
        if flags & FLAG_DELETED != 0 {
            summary.dead += 1;
        } else {
            summary.live += 1;
        }
    }
    if (summary.live, summary.dead) != (live as u64, dead as u64) {
        return Err(COUNT);
    }
    if live == 0 {
        return Err(Reason::Malformed("stream node has no live entries"));
    }
    Ok(summary)
}

fn integer(elements: &mut Listpack<'_>) -> Result<i64, Reason> {
    match elements.next().ok_or(CUT)?? {
        Text::Int(value) => Ok(value),
        Text::Bytes(_) => Err(NO_NUMBER),
    }
}

/// Reads a count, which must be below 2^32.
fn number(elements: &mut Listpack<'_>) -> Result<usize, Reason> {
    let value = integer(elements)?;
    u32::try_from(value).map(|value| value as usize).map_err(|_| COUNT)
}

fn skip(elements: &mut Listpack<'_>, count: usize) -> Result<(), Reason> {
    for _ in 0..count {
        elements.next().ok_or(CUT)??;
    }
    Ok(())
}
