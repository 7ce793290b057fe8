//! XSETID.

use pycluster_config::EventClass;
use pycluster_protocol::{CommandError, Group, KeySpec};
use pycluster_store::collections::stream::{Log, Stream, StreamId};

use super::access::{lookup_stream_mut, parse_strict_id};
use super::{STORE_FLAGS, UPDATE_KEY_FLAGS};
use crate::Command;
use crate::call::{Call, CommandResult};

/// XSETID key last-id [ENTRIESADDED entries-added] [MAXDELETEDID max-deleted-id]
fn xsetid(call: &mut Call<'_>) -> CommandResult {
    let id = parse_strict_id(call.args.get(2), 0)?;
    let (mut entries_added, mut max_deleted_id) = (None, None);
    let mut index = 3;
    while index < call.args.len() {
        let has_more = index + 1 < call.args.len();
        if has_more && call.is_keyword(index, "entriesadded") {
            let count = u64::try_from(call.parse_integer(index + 1)?);
            let count = count.map_err(|_| CommandError::from_static("ERR entries_added must be positive"))?;
            entries_added = Some(count);
        } else if has_more && call.is_keyword(index, "maxdeletedid") {
            let deleted = parse_strict_id(call.args.get(index + 1), 0)?;
            max_deleted_id = Some(deleted);
            if id < deleted {
                return Err(CommandError::from_static(
                    "ERR The ID specified in XSETID is smaller than the provided max_deleted_entry_id",
                ));
            }
        } else {
            return Err(CommandError::SYNTAX);
        }
        index += 2;
    }
    // From a client, 0-0 means "leave unchanged". From the primary or the AOF, it means that nothing has been
    // deleted.
    let is_replay = call.keys.is_replaying();
    let max_deleted_id = max_deleted_id.filter(|id| is_replay || *id != StreamId::MIN);
    let key = call.key(1);
    let Stream { log, .. } = lookup_stream_mut(&mut call.keys, &key)?.ok_or(CommandError::NO_SUCH_KEY)?;
    check_new_last_id(log, id, entries_added)?;
    log.last_id = id;
    log.entries_added = entries_added.unwrap_or(log.entries_added);
    log.max_deleted_id = max_deleted_id.unwrap_or(log.max_deleted_id);
    call.record_change_without_signal(EventClass::STREAM, "xsetid", &key);
    call.reply.ok();
    Ok(())
}

/// Checks that `id` is a valid last ID for the stream, and `entries_added` a valid count of all entries ever
/// added.
fn check_new_last_id(log: &Log, id: StreamId, entries_added: Option<u64>) -> CommandResult {
    if id < log.max_deleted_id {
        return Err(CommandError::from_static(
            "ERR The ID specified in XSETID is smaller than current max_deleted_entry_id",
        ));
    }
    let Some(last) = log.range_backward(StreamId::MIN, StreamId::MAX).next() else { return Ok(()) };
    if id < last.id {
        return Err(CommandError::from_static(
            "ERR The ID specified in XSETID is smaller than the target stream top item",
        ));
    }
    if entries_added.is_some_and(|added| added < log.len()) {
        return Err(CommandError::from_static(
            "ERR The entries_added specified in XSETID is smaller than the target stream length",
        ));
    }
    Ok(())
}

pub(super) const TABLE: &[Command] = &[Command::new("xsetid", -3, Group::Stream, xsetid)
    .flags(STORE_FLAGS)
    .keys(&[KeySpec::one(1, UPDATE_KEY_FLAGS)])
    .usage("key last-id [ENTRIESADDED entries-added] [MAXDELETEDID max-deleted-id]")
    .with_docs("5.0.0", "Set a stream's last ID and counters; used for replication.")];
