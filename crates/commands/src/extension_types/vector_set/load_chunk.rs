//! VLOADCHUNK, which recreates a large vector set in parts.

use pycluster_protocol::{CommandError, Flags};
use pycluster_store::keyspace::NewExpiry;
use pycluster_vector::set::{Malformed, VectorSet};

use super::{TYPE, command};
use crate::Command;
use crate::call::{Call, CommandResult};

const WRONG_POSITION: Malformed = "the position must equal the number of elements in the set";

pub(crate) const TABLE: &[Command] =
    &[command("vloadchunk", 4, Flags::WRITE.union(Flags::DENYOOM), vloadchunk)
        .usage("key position data")
        .with_docs("8.0.0", "Recreate a part of a vector set. Internal.")];

fn vloadchunk(call: &mut Call<'_>) -> CommandResult {
    let (key, position, chunk) = (call.key(1), call.parse_integer(2)?, call.args.get(3));
    call.check_allocation(chunk.len() as u64, chunk.len() as u64)?;
    let appended = call.keys.edit_extension(&key, &TYPE, |set: &mut VectorSet| {
        if set.len() as i64 == position { set.load_chunk(chunk) } else { Err(WRONG_POSITION) }
    })?;
    let result = match appended {
        Some(result) => result,
        None if position != 0 => Err(WRONG_POSITION),
        None => VectorSet::from_first_chunk(chunk)
            .map(|set| _ = call.keys.set_extension(&key, set, NewExpiry::None)),
    };
    result.map_err(|reason| CommandError::new(format!("ERR invalid chunk: {reason}")))?;
    call.record_change_without_event(&key);
    call.replicate_extended_command();
    call.reply.ok();
    Ok(())
}
