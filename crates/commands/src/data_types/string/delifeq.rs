//! DELIFEQ: deletes a key if its value equals the given string.

use pycluster_config::EventClass;
use pycluster_protocol::{Flags, Group, KeyFlags, KeySpec};

use crate::Command;
use crate::call::{Call, CommandResult};
use crate::shared::string_value::{bytes_of, string_value};

/// DELIFEQ key value
fn delifeq(call: &mut Call<'_>) -> CommandResult {
    let key = call.key(1);
    let equal = match call.keys.read_for_write(&key) {
        Some(entry) => *bytes_of(string_value(&entry)?) == *call.args.get(2),
        None => false,
    };
    let removed = equal && call.keys.remove(&key);
    if removed {
        call.record_change(EventClass::GENERIC, "del", &key);
        call.replicate(&[b"DEL", key.bytes]);
    }
    call.reply.integer(i64::from(removed));
    Ok(())
}

pub(super) const TABLE: &[Command] = &[Command::new("delifeq", 3, Group::String, delifeq)
    .flags(Flags::WRITE.union(Flags::FAST))
    .keys(&[KeySpec::one(1, KeyFlags::RM.union(KeyFlags::DELETE))])
    .usage("key value")
    .with_docs("9.0.0", "Delete a key only if its value equals the given string.")];
