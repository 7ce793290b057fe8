//! DEL and UNLINK.

use pycluster_config::EventClass;
use pycluster_protocol::{Flags, Group, KeyFlags, KeySpec};

use super::MULTI_SHARD_SUM_TIPS;
use crate::Command;
use crate::call::{Call, CommandResult};

/// DEL key [key ...]. UNLINK shares this handler, because freeing a value never blocks for long.
fn del(call: &mut Call<'_>) -> CommandResult {
    let mut removed = 0;
    for index in 1..call.args.len() {
        let key = call.key(index);
        if call.keys.remove(&key) {
            removed += 1;
            call.record_change(EventClass::GENERIC, "del", &key);
        }
    }
    call.server.await_deletion(call.session);
    call.reply.integer(removed);
    Ok(())
}

const DELETE_KEYS: &[KeySpec] = &[KeySpec::range(1, -1, 1, KeyFlags::RM.union(KeyFlags::DELETE))];

pub(super) const TABLE: &[Command] = &[
    Command::new("del", -2, Group::Generic, del)
        .flags(Flags::WRITE)
        .keys(DELETE_KEYS)
        .tips(MULTI_SHARD_SUM_TIPS)
        .usage("key [key ...]")
        .with_docs("1.0.0", "Delete the given keys."),
    Command::new("unlink", -2, Group::Generic, del)
        .flags(Flags::WRITE.union(Flags::FAST))
        .keys(DELETE_KEYS)
        .tips(MULTI_SHARD_SUM_TIPS)
        .usage("key [key ...]")
        .with_docs("4.0.0", "Delete the given keys and free their memory in the background."),
];
