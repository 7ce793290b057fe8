//! SADD, SREM, SISMEMBER, SMISMEMBER, SCARD and SMEMBERS.

use pycluster_config::EventClass;
use pycluster_protocol::{Flags, Group, KeyFlags, KeySpec};

use super::edit::{SetEdit, read_set};
use super::{METADATA_KEY, READ_FLAGS, READ_KEY, WRITE_FLAGS, reply_member};
use crate::Command;
use crate::call::{Call, CommandResult};
use crate::shared::edit_outcome::finish_edit;

/// SADD key member [member ...]
fn sadd(call: &mut Call<'_>) -> CommandResult {
    let key = call.key(1);
    let members = call.args.iter_from(2);
    let mut set = SetEdit::begin(&mut call.keys, key, &call.server.config)?;
    set.prepare_for_members(call.args.get(2), members.len());
    let mut added = 0;
    for member in members {
        added += i64::from(set.add(member));
    }
    // Finish even if nothing was added, because the encoding may have changed.
    let edited = set.finish();
    finish_edit(call, &key, edited);
    if added > 0 {
        call.record_change(EventClass::SET, "sadd", &key);
    }
    call.reply.integer(added);
    Ok(())
}

/// SREM key member [member ...]
fn srem(call: &mut Call<'_>) -> CommandResult {
    let key = call.key(1);
    let mut set = SetEdit::begin(&mut call.keys, key, &call.server.config)?;
    let mut removed = 0;
    for member in call.args.iter_from(2) {
        removed += i64::from(set.remove(member));
    }
    if removed > 0 {
        let edited = set.finish();
        call.record_change(EventClass::SET, "srem", &key);
        finish_edit(call, &key, edited);
    }
    call.reply.integer(removed);
    Ok(())
}

/// SISMEMBER key member
fn sismember(call: &mut Call<'_>) -> CommandResult {
    let key = call.key(1);
    let found = read_set(&mut call.keys, &key)?.is_some_and(|set| set.contains(call.args.get(2)));
    call.reply.integer(i64::from(found));
    Ok(())
}

/// SMISMEMBER key member [member ...]
fn smismember(call: &mut Call<'_>) -> CommandResult {
    let key = call.key(1);
    let set = read_set(&mut call.keys, &key)?;
    let members = call.args.iter_from(2);
    call.reply.array(members.len());
    for member in members {
        call.reply.integer(i64::from(set.is_some_and(|set| set.contains(member))));
    }
    Ok(())
}

/// SCARD key
fn scard(call: &mut Call<'_>) -> CommandResult {
    let key = call.key(1);
    let length = read_set(&mut call.keys, &key)?.map_or(0, |set| set.len());
    call.reply.integer(length as i64);
    Ok(())
}

/// SMEMBERS key
fn smembers(call: &mut Call<'_>) -> CommandResult {
    let key = call.key(1);
    let Some(set) = read_set(&mut call.keys, &key)? else {
        call.reply.set(0);
        return Ok(());
    };
    call.reply.set(set.len());
    set.members().for_each(|member| reply_member(call.reply, member));
    Ok(())
}

pub(super) const TABLE: &[Command] = &[
    Command::new("sadd", -3, Group::Set, sadd)
        .flags(WRITE_FLAGS.union(Flags::DENYOOM))
        .keys(&[KeySpec::one(1, KeyFlags::RW.union(KeyFlags::INSERT))])
        .usage("key member [member ...]")
        .with_docs("1.0.0", "Add members to a set, creating the set if needed."),
    Command::new("srem", -3, Group::Set, srem)
        .flags(WRITE_FLAGS)
        .keys(&[KeySpec::one(1, KeyFlags::RW.union(KeyFlags::DELETE))])
        .usage("key member [member ...]")
        .with_docs("1.0.0", "Remove members from a set; removing the last member deletes the key."),
    Command::new("sismember", 3, Group::Set, sismember)
        .flags(READ_FLAGS)
        .keys(METADATA_KEY)
        .usage("key member")
        .with_docs("1.0.0", "Check whether a set contains a member."),
    Command::new("smismember", -3, Group::Set, smismember)
        .flags(READ_FLAGS)
        .keys(READ_KEY)
        .usage("key member [member ...]")
        .with_docs("6.2.0", "Check whether a set contains each of several members."),
    Command::new("scard", 2, Group::Set, scard)
        .flags(READ_FLAGS)
        .keys(METADATA_KEY)
        .usage("key")
        .with_docs("1.0.0", "Count the members in a set."),
    Command::new("smembers", 2, Group::Set, smembers)
        .flags(Flags::READONLY)
        .keys(READ_KEY)
        .tips(&["nondeterministic_output_order"])
        .usage("key")
        .with_docs("1.0.0", "Return every member of a set."),
];

#[cfg(test)]
mod tests {
    use crate::testing::Node;

    #[test]
    fn set_converts_from_intset_to_listpack_to_hashtable() {
        let mut node = Node::standalone();
        node.expect(&[
            ("SADD s 3 1 2 1", ":3\r\n"),
            ("OBJECT ENCODING s", "$6\r\nintset\r\n"),
            ("SMEMBERS s", "*3\r\n$1\r\n1\r\n$1\r\n2\r\n$1\r\n3\r\n"),
            ("SADD s 0x 01", ":2\r\n"),
            ("OBJECT ENCODING s", "$8\r\nlistpack\r\n"),
            ("SREM s 0x 01 7", ":2\r\n"),
            ("OBJECT ENCODING s", "$8\r\nlistpack\r\n"),
            ("SMISMEMBER s 1 4", "*2\r\n:1\r\n:0\r\n"),
            ("CONFIG SET set-max-listpack-entries 3", "+OK\r\n"),
            ("SADD s 4", ":1\r\n"),
            ("OBJECT ENCODING s", "$9\r\nhashtable\r\n"),
            ("SREM s 1 2 3 4", ":4\r\n"),
            ("EXISTS s", ":0\r\n"),
        ]);
    }
}
