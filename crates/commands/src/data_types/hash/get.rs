//! HGET, HMGET, HLEN, HSTRLEN and HEXISTS.

use pycluster_protocol::{Flags, Group, KeyFlags, KeySpec};

use super::edit::read_hash;
use crate::Command;
use crate::call::{Call, CommandResult};

/// HGET key field
fn hget(call: &mut Call<'_>) -> CommandResult {
    let key = call.key(1);
    match read_hash(&mut call.keys, &key)?.and_then(|hash| hash.value(call.args.get(2))) {
        Some(value) => call.reply.bulk(value),
        None => call.reply.null(),
    }
    Ok(())
}

/// HMGET key field [field ...]
fn hmget(call: &mut Call<'_>) -> CommandResult {
    let key = call.key(1);
    let hash = read_hash(&mut call.keys, &key)?;
    let names = call.args.iter_from(2);
    call.reply.array(names.len());
    for name in names {
        match hash.and_then(|hash| hash.value(name)) {
            Some(value) => call.reply.bulk(value),
            None => call.reply.null(),
        }
    }
    Ok(())
}

/// HLEN key
fn hlen(call: &mut Call<'_>) -> CommandResult {
    let key = call.key(1);
    let length = read_hash(&mut call.keys, &key)?.map_or(0, |hash| hash.len());
    call.reply.integer(length as i64);
    Ok(())
}

/// HSTRLEN key field
fn hstrlen(call: &mut Call<'_>) -> CommandResult {
    let key = call.key(1);
    let value = read_hash(&mut call.keys, &key)?.and_then(|hash| hash.value(call.args.get(2)));
    call.reply.integer(value.map_or(0, <[u8]>::len) as i64);
    Ok(())
}

/// HEXISTS key field
fn hexists(call: &mut Call<'_>) -> CommandResult {
    let key = call.key(1);
    let value = read_hash(&mut call.keys, &key)?.and_then(|hash| hash.value(call.args.get(2)));
    call.reply.integer(i64::from(value.is_some()));
    Ok(())
}

const READ_FLAGS: Flags = Flags::READONLY.union(Flags::FAST);
const METADATA_KEY: &[KeySpec] = &[KeySpec::one(1, KeyFlags::RO)];
const READ_KEY: &[KeySpec] = &[KeySpec::one(1, KeyFlags::RO.union(KeyFlags::ACCESS))];

pub(super) const TABLE: &[Command] = &[
    Command::new("hget", 3, Group::Hash, hget)
        .flags(READ_FLAGS)
        .keys(READ_KEY)
        .usage("key field")
        .with_docs("2.0.0", "Return one field's value from a hash."),
    Command::new("hmget", -3, Group::Hash, hmget)
        .flags(READ_FLAGS)
        .keys(READ_KEY)
        .usage("key field [field ...]")
        .with_docs("2.0.0", "Return the values of several hash fields."),
    Command::new("hlen", 2, Group::Hash, hlen)
        .flags(READ_FLAGS)
        .keys(METADATA_KEY)
        .usage("key")
        .with_docs("2.0.0", "Count the fields in a hash."),
    Command::new("hstrlen", 3, Group::Hash, hstrlen)
        .flags(READ_FLAGS)
        .keys(METADATA_KEY)
        .usage("key field")
        .with_docs("3.2.0", "Return the length in bytes of a hash field's value."),
    Command::new("hexists", 3, Group::Hash, hexists)
        .flags(READ_FLAGS)
        .keys(METADATA_KEY)
        .usage("key field")
        .with_docs("2.0.0", "Check whether a hash contains a field."),
];
