//! SCANDUMP and LOADCHUNK, which copy a filter in chunks.
//!
//! The first chunk is the layout. The other chunks are consecutive parts of the sub-filters' arrays. The
//! iterator that accompanies a chunk is 1 plus the number of array bytes up to the chunk's end.

use std::sync::atomic::Ordering;

use pycluster_protocol::CommandError;
use pycluster_store::extension_types::filters::{FILTERS_LOADED, HEADER_ITERATOR, next_chunk};

use super::{Kind, NOT_FOUND, Stored, lookup, reserve};
use crate::call::{Call, CommandResult};

const DUMP_CHUNK_BYTES: usize = 1 << 20;

const BAD_HEADER: CommandError = CommandError::from_static("ERR received bad data");
const BAD_POSITION: CommandError =
    CommandError::from_static("ERR invalid offset: the chunk does not lie within a sub-filter");

/// BF.SCANDUMP and CF.SCANDUMP: key iterator
pub(super) fn scandump<L: Kind>(call: &mut Call<'_>) -> CommandResult {
    let (key, iterator) = (call.key(1), parse_iterator(call)?);
    let filter = lookup::<L>(&mut call.keys, &key)?.ok_or(NOT_FOUND)?;
    call.reply.array(2);
    match next_chunk(filter, iterator, DUMP_CHUNK_BYTES) {
        Some((next, chunk)) => {
            call.reply.integer(next as i64);
            call.reply.bulk(&chunk);
        }
        None => {
            call.reply.integer(0);
            L::reply_end_of_dump(call.reply);
        }
    }
    Ok(())
}

/// BF.LOADCHUNK and CF.LOADCHUNK: key iterator data
pub(super) fn loadchunk<L: Kind>(call: &mut Call<'_>) -> CommandResult {
    let (key, iterator, chunk) = (call.key(1), parse_iterator(call)?, call.args.get(3));
    if iterator == HEADER_ITERATOR {
        reserve(call, L::from_header(chunk).ok_or(BAD_HEADER)?)?;
        call.keys.edit_extension(&key, L::value_type(), Stored::<L>::mark_incomplete)?;
        FILTERS_LOADED.fetch_add(1, Ordering::Relaxed);
        return Ok(());
    }
    let position = iterator.checked_sub(HEADER_ITERATOR + chunk.len() as u64);
    let write = |filter: &mut Stored<L>| position.is_some_and(|position| filter.write_chunk(position, chunk));
    if !call.keys.edit_extension(&key, L::value_type(), write)?.ok_or(NOT_FOUND)? {
        return Err(BAD_POSITION);
    }
    // A data chunk can overwrite an existing filter, even if its header was refused.
    FILTERS_LOADED.fetch_add(1, Ordering::Relaxed);
    call.record_change_without_event(&key);
    call.reply.ok();
    Ok(())
}

fn parse_iterator(call: &Call<'_>) -> Result<u64, CommandError> {
    call.parse_integer(2)?.try_into().map_err(|_| CommandError::NOT_AN_INTEGER)
}
