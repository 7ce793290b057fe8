//! EXISTS, TOUCH and TYPE.

use pycluster_protocol::{Flags, Group, KeyFlags, KeySpec};

use super::MULTI_SHARD_SUM_TIPS;
use crate::Command;
use crate::call::{Call, CommandResult};

/// EXISTS key [key ...]
fn exists(call: &mut Call<'_>) -> CommandResult {
    // Count a keyspace hit or miss, but do not update the key's LRU/LFU data.
    call.keys.touch = false;
    count_existing(call)
}

/// TOUCH key [key ...]
fn touch(call: &mut Call<'_>) -> CommandResult {
    // TOUCH updates the LRU/LFU data even under CLIENT NO-TOUCH.
    call.keys.touch = true;
    count_existing(call)
}

fn count_existing(call: &mut Call<'_>) -> CommandResult {
    let mut found = 0;
    for index in 1..call.args.len() {
        let key = call.key(index);
        found += i64::from(call.keys.read(&key).is_some());
    }
    call.reply.integer(found);
    Ok(())
}

/// TYPE key
fn type_of(call: &mut Call<'_>) -> CommandResult {
    call.keys.touch = false;
    let key = call.key(1);
    let name = call.keys.read(&key).map_or("none", |entry| entry.type_name());
    call.reply.simple(name);
    Ok(())
}

pub(super) const TABLE: &[Command] = &[
    Command::new("exists", -2, Group::Generic, exists)
        .flags(Flags::READONLY.union(Flags::FAST))
        .keys(&[KeySpec::range(1, -1, 1, KeyFlags::RO)])
        .tips(MULTI_SHARD_SUM_TIPS)
        .usage("key [key ...]")
        .with_docs("1.0.0", "Count how many of the given keys exist."),
    Command::new("touch", -2, Group::Generic, touch)
        .flags(Flags::READONLY.union(Flags::FAST))
        .keys(&[KeySpec::range(1, -1, 1, KeyFlags::RO)])
        .tips(MULTI_SHARD_SUM_TIPS)
        .usage("key [key ...]")
        .with_docs("3.2.1", "Mark keys as recently used and count how many exist."),
    Command::new("type", 2, Group::Generic, type_of)
        .flags(Flags::READONLY.union(Flags::FAST))
        .keys(&[KeySpec::one(1, KeyFlags::RO)])
        .usage("key")
        .with_docs("1.0.0", "Return the data type of a key."),
];
