//! SMOVE.

use pycluster_config::EventClass;
use pycluster_protocol::{CommandError, Group, KeyFlags, KeySpec};
use pycluster_store::keyspace::ValueType;

use super::WRITE_FLAGS;
use super::edit::SetEdit;
use crate::Command;
use crate::call::{Call, CommandResult};
use crate::shared::edit_outcome::finish_edit;

/// SMOVE source destination member
fn smove(call: &mut Call<'_>) -> CommandResult {
    let (from, to, member) = (call.key(1), call.key(2), call.args.get(3));
    let Some(entry) = call.keys.read_for_write(&from) else {
        call.reply.integer(0);
        return Ok(());
    };
    let is_set = entry.value_type() == ValueType::Set;
    if !is_set || call.keys.read_for_write(&to).is_some_and(|entry| entry.value_type() != ValueType::Set) {
        return Err(CommandError::WRONG_TYPE);
    }
    let mut source = SetEdit::begin(&mut call.keys, from, &call.server.config)?;
    if from.bytes == to.bytes {
        let found = source.contains(member);
        call.reply.integer(i64::from(found));
        return Ok(());
    }
    let removed = source.remove(member);
    if removed {
        let edited = source.finish();
        call.record_change(EventClass::SET, "srem", &from);
        finish_edit(call, &from, edited);
        let mut destination = SetEdit::begin(&mut call.keys, to, &call.server.config)?;
        destination.prepare_for_members(member, 1);
        if destination.add(member) {
            let edited = destination.finish();
            finish_edit(call, &to, edited);
            call.record_change(EventClass::SET, "sadd", &to);
        }
    }
    call.reply.integer(i64::from(removed));
    Ok(())
}

pub(super) const TABLE: &[Command] = &[Command::new("smove", 4, Group::Set, smove)
    .flags(WRITE_FLAGS)
    .keys(&[
        KeySpec::one(1, KeyFlags::RW.union(KeyFlags::ACCESS).union(KeyFlags::DELETE)),
        KeySpec::one(2, KeyFlags::RW.union(KeyFlags::INSERT)),
    ])
    .usage("source destination member")
    .with_docs("1.0.0", "Transfer a member between two sets.")];

#[cfg(test)]
mod tests {
    use crate::testing::Node;

    #[test]
    fn smove_moves_a_member_only_if_the_source_contains_it() {
        Node::standalone().expect(&[
            ("SADD a 1 x", ":2\r\n"),
            ("SMOVE a b 1", ":1\r\n"),
            ("SMOVE a b 1", ":0\r\n"),
            ("OBJECT ENCODING b", "$6\r\nintset\r\n"),
            ("SMOVE a a x", ":1\r\n"),
            ("SMOVE a b x", ":1\r\n"),
            ("EXISTS a", ":0\r\n"),
            ("SCARD b", ":2\r\n"),
            ("SET t 1", "+OK\r\n"),
            ("SMOVE b t x", "-WRONGTYPE Operation against a key holding the wrong kind of value\r\n"),
            ("SMOVE none t x", ":0\r\n"),
        ]);
    }
}
