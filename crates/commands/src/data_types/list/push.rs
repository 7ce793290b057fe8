//! LPUSH, RPUSH, LPUSHX and RPUSHX.

use pycluster_config::EventClass;
use pycluster_protocol::{Flags, Group, KeyFlags, KeySpec};
use pycluster_store::collections::list::End;
use pycluster_store::keyspace::HashedKey;

use super::edit::ListEdit;
use crate::Command;
use crate::call::{Call, CommandResult};

/// LPUSH key element [element ...]
fn lpush(call: &mut Call<'_>) -> CommandResult {
    push(call, End::Left, false)
}

/// RPUSH key element [element ...]
fn rpush(call: &mut Call<'_>) -> CommandResult {
    push(call, End::Right, false)
}

/// LPUSHX key element [element ...]
fn lpushx(call: &mut Call<'_>) -> CommandResult {
    push(call, End::Left, true)
}

/// RPUSHX key element [element ...]
fn rpushx(call: &mut Call<'_>) -> CommandResult {
    push(call, End::Right, true)
}

#[inline]
fn push(call: &mut Call<'_>, end: End, only_existing: bool) -> CommandResult {
    let key = call.key(1);
    let mut list = ListEdit::open(&mut call.keys, &call.server.config, &key)?;
    if only_existing && list.len() == 0 {
        call.reply.integer(0);
        return Ok(());
    }
    if call.args.len() == 3 {
        list.push(end, &[call.args.get(2)]);
    } else {
        let values: Vec<&[u8]> = call.args.iter_from(2).collect();
        list.push(end, &values);
    }
    let length = list.len();
    notify_pushed(call, end, &key);
    call.reply.integer(length as i64);
    Ok(())
}

/// Records a push onto `end` of a list.
fn notify_pushed(call: &mut Call<'_>, end: End, key: &HashedKey<'_>) {
    let event = if end == End::Left { "lpush" } else { "rpush" };
    call.record_change(EventClass::LIST, event, key);
}

const PUSH_FLAGS: Flags = Flags::WRITE.union(Flags::DENYOOM).union(Flags::FAST);
const INSERT_KEY: &[KeySpec] = &[KeySpec::one(1, KeyFlags::RW.union(KeyFlags::INSERT))];

pub(super) const TABLE: &[Command] = &[
    Command::new("lpush", -3, Group::List, lpush)
        .flags(PUSH_FLAGS)
        .keys(INSERT_KEY)
        .usage("key element [element ...]")
        .with_docs("1.0.0", "Push elements onto the head of a list."),
    Command::new("rpush", -3, Group::List, rpush)
        .flags(PUSH_FLAGS)
        .keys(INSERT_KEY)
        .usage("key element [element ...]")
        .with_docs("1.0.0", "Push elements onto the tail of a list."),
    Command::new("lpushx", -3, Group::List, lpushx)
        .flags(PUSH_FLAGS)
        .keys(INSERT_KEY)
        .usage("key element [element ...]")
        .with_docs("2.2.0", "Push elements onto the head of a list, only if the list exists."),
    Command::new("rpushx", -3, Group::List, rpushx)
        .flags(PUSH_FLAGS)
        .keys(INSERT_KEY)
        .usage("key element [element ...]")
        .with_docs("2.2.0", "Push elements onto the tail of a list, only if the list exists."),
];
