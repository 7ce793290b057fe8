//! Minimal blocking commands, which are registered only in tests.

use pycluster_config::EventClass;
use pycluster_protocol::{CommandError, Flags, Group, KeyFlags, KeySpec, Timeout};
use pycluster_store::keyspace::{Value, ValueType};

use super::WakeCondition;
use crate::Command;
use crate::call::{Call, CommandResult};

/// WAITGETDEL key [key ...] timeout: GETDEL on the first existing key. Blocks until one of the keys exists.
fn wait_getdel(call: &mut Call<'_>) -> CommandResult {
    let last = call.args.len() - 1;
    let timeout = Timeout::from_seconds(call.args.get(last), call.now)?;
    for index in 1..last {
        let key = call.key(index);
        let Some(entry) = call.keys.read(&key) else { continue };
        let Value::Bytes { bytes, .. } = entry.value() else { return Err(CommandError::WRONG_TYPE) };
        call.reply.bulk(bytes);
        call.keys.remove(&key);
        call.record_change(EventClass::GENERIC, "del", &key);
        return Ok(());
    }
    let waited_for = WakeCondition { value_type: ValueType::String, wake_on_delete: false };
    call.block_on_keys(1..last, waited_for, timeout, [])
}

/// WAITGONE key timeout: blocks until the key no longer exists.
fn wait_gone(call: &mut Call<'_>) -> CommandResult {
    let timeout = Timeout::from_seconds(call.args.get(2), call.now)?;
    let key = call.key(1);
    if !call.keys.exists(&key) {
        let waited = i64::from(call.saved_blocking_state().is_some_and(|memo| memo == [7]));
        call.reply.integer(waited);
        return Ok(());
    }
    let waited_for = WakeCondition { value_type: ValueType::Stream, wake_on_delete: true };
    call.block_on_keys(1..2, waited_for, timeout, [7])
}

/// Test-only blocking commands.
pub(crate) const TABLE: &[Command] = &[
    Command::new("waitgetdel", -3, Group::String, wait_getdel)
        .flags(Flags::WRITE.union(Flags::BLOCKING))
        .keys(&[KeySpec::range(1, -2, 1, KeyFlags::RW)]),
    Command::new("waitgone", 3, Group::String, wait_gone)
        .flags(Flags::READONLY.union(Flags::BLOCKING))
        .keys(&[KeySpec::one(1, KeyFlags::RO)]),
];
