//! XDEL.

use pycluster_config::EventClass;
use pycluster_protocol::{Flags, Group, KeyFlags, KeySpec};

use super::access::{lookup_stream_mut, parse_strict_id};
use crate::Command;
use crate::call::{Call, CommandResult};

/// XDEL key id [id ...]
fn xdel(call: &mut Call<'_>) -> CommandResult {
    let key = call.key(1);
    let args = call.args;
    let Some(stream) = lookup_stream_mut(&mut call.keys, &key)? else {
        call.reply.integer(0);
        return Ok(());
    };
    // Validate all IDs first, so that an error leaves the stream unchanged.
    for text in args.iter_from(2) {
        parse_strict_id(text, 0)?;
    }
    let mut deleted = 0;
    for text in args.iter_from(2) {
        deleted += u64::from(stream.log.delete(parse_strict_id(text, 0)?));
    }
    if deleted > 0 {
        call.record_change(EventClass::STREAM, "xdel", &key);
        call.dirty += deleted - 1;
    }
    call.reply.integer(deleted as i64);
    Ok(())
}

pub(super) const TABLE: &[Command] = &[Command::new("xdel", -3, Group::Stream, xdel)
    .flags(Flags::WRITE.union(Flags::FAST))
    .keys(&[KeySpec::one(1, KeyFlags::RW.union(KeyFlags::DELETE))])
    .usage("key id [id ...]")
    .with_docs("5.0.0", "Delete stream entries by ID and return how many existed.")];
