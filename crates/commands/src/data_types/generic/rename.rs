//! RENAME and RENAMENX.

use pycluster_config::EventClass;
use pycluster_protocol::{CommandError, Flags, Group, KeyFlags, KeySpec};
use pycluster_store::keyspace::HashedKey;

use super::READ_AND_DELETE_KEY_FLAGS;
use crate::Command;
use crate::call::{Call, CommandResult};

/// RENAME key newkey
fn rename(call: &mut Call<'_>) -> CommandResult {
    let (from, to) = (call.key(1), call.key(2));
    if call.keys.read_for_write(&from).is_none() {
        return Err(CommandError::NO_SUCH_KEY);
    }
    if from.bytes != to.bytes {
        rename_and_notify(call, &from, &to);
    }
    call.reply.ok();
    Ok(())
}

/// RENAMENX key newkey
fn renamenx(call: &mut Call<'_>) -> CommandResult {
    let (from, to) = (call.key(1), call.key(2));
    if call.keys.read_for_write(&from).is_none() {
        return Err(CommandError::NO_SUCH_KEY);
    }
    let is_available = from.bytes != to.bytes && call.keys.read_for_write(&to).is_none();
    if is_available {
        rename_and_notify(call, &from, &to);
    }
    call.reply.integer(i64::from(is_available));
    Ok(())
}

fn rename_and_notify(call: &mut Call<'_>, from: &HashedKey<'_>, to: &HashedKey<'_>) {
    call.keys.rename(from, to);
    call.record_change(EventClass::GENERIC, "rename_from", from);
    call.record_extra_event(EventClass::GENERIC, "rename_to", to);
}

pub(super) const TABLE: &[Command] = &[
    Command::new("rename", 3, Group::Generic, rename)
        .flags(Flags::WRITE)
        .keys(&[
            KeySpec::one(1, READ_AND_DELETE_KEY_FLAGS),
            KeySpec::one(2, KeyFlags::OW.union(KeyFlags::UPDATE)),
        ])
        .usage("key newkey")
        .with_docs("1.0.0", "Rename a key, replacing any existing key with the new name."),
    Command::new("renamenx", 3, Group::Generic, renamenx)
        .flags(Flags::WRITE.union(Flags::FAST))
        .keys(&[
            KeySpec::one(1, READ_AND_DELETE_KEY_FLAGS),
            KeySpec::one(2, KeyFlags::OW.union(KeyFlags::INSERT)),
        ])
        .usage("key newkey")
        .with_docs("1.0.0", "Rename a key unless the new name is already taken."),
];

#[cfg(test)]
mod tests {
    use crate::testing::Node;

    #[test]
    fn rename_to_the_same_name_requires_the_key_to_exist() {
        Node::standalone().expect(&[
            ("RENAME a a", "-ERR no such key\r\n"),
            ("SET a v", "+OK\r\n"),
            ("RENAME a a", "+OK\r\n"),
            ("RENAMENX a a", ":0\r\n"),
            ("RENAMENX a b", ":1\r\n"),
            ("EXISTS a b b", ":2\r\n"),
        ]);
    }
}
