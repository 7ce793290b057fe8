//! HSET, HMSET and HSETNX.

use pycluster_config::EventClass;
use pycluster_protocol::{CommandError, Flags, Group, KeyFlags, KeySpec};
use pycluster_store::keyspace::NewExpiry;

use super::edit::HashEdit;
use crate::Command;
use crate::call::{Call, CommandResult};
use crate::shared::edit_outcome::finish_edit;

/// HSET key field value [field value ...]
fn hset(call: &mut Call<'_>) -> CommandResult {
    let added = set_fields(call)?;
    call.reply.integer(added);
    Ok(())
}

/// HMSET key field value [field value ...]
fn hmset(call: &mut Call<'_>) -> CommandResult {
    set_fields(call)?;
    call.reply.ok();
    Ok(())
}

fn set_fields(call: &mut Call<'_>) -> Result<i64, CommandError> {
    let count = call.args.len();
    if !count.is_multiple_of(2) {
        return Err(CommandError::wrong_arity(call.spec.name));
    }
    let key = call.key(1);
    let mut hash = HashEdit::begin(&mut call.keys, key, &call.server.config)?;
    hash.prepare_for_fields((count - 2) / 2);
    let mut added = 0;
    for index in (2..count).step_by(2) {
        added += i64::from(hash.put(call.args.get(index), call.args.get(index + 1), NewExpiry::None));
    }
    let edited = hash.finish();
    finish_edit(call, &key, edited);
    call.record_change(EventClass::HASH, "hset", &key);
    Ok(added)
}

/// HSETNX key field value
fn hsetnx(call: &mut Call<'_>) -> CommandResult {
    let key = call.key(1);
    let name = call.args.get(2);
    let mut hash = HashEdit::begin(&mut call.keys, key, &call.server.config)?;
    let missing = hash.field(name).is_none();
    if missing {
        let had_expired_field = hash.has_expired_field(name);
        hash.prepare_for_fields(1);
        hash.put(name, call.args.get(3), NewExpiry::None);
        let edited = hash.finish();
        finish_edit(call, &key, edited);
        call.record_change(EventClass::HASH, "hset", &key);
        if had_expired_field {
            call.replicate(&[b"HSET", key.bytes, name, call.args.get(3)]);
        }
    }
    call.reply.integer(i64::from(missing));
    Ok(())
}

const WRITE_FLAGS: Flags = Flags::WRITE.union(Flags::DENYOOM).union(Flags::FAST);
const UPDATE_KEY: &[KeySpec] = &[KeySpec::one(1, KeyFlags::RW.union(KeyFlags::UPDATE))];

pub(super) const TABLE: &[Command] = &[
    Command::new("hset", -4, Group::Hash, hset)
        .flags(WRITE_FLAGS)
        .keys(UPDATE_KEY)
        .usage("key field value [field value ...]")
        .with_docs("2.0.0", "Set hash fields, creating the hash if needed."),
    Command::new("hmset", -4, Group::Hash, hmset)
        .flags(WRITE_FLAGS)
        .keys(UPDATE_KEY)
        .usage("key field value [field value ...]")
        .with_docs("2.0.0", "Set hash fields, like HSET, but reply OK instead of a count."),
    Command::new("hsetnx", 4, Group::Hash, hsetnx)
        .flags(WRITE_FLAGS)
        .keys(&[KeySpec::one(1, KeyFlags::RW.union(KeyFlags::INSERT))])
        .usage("key field value")
        .with_docs("2.0.0", "Set a hash field unless it already exists."),
];

#[cfg(test)]
mod tests {
    use crate::testing::Node;

    #[test]
    fn hash_converts_permanently_to_hashtable_above_listpack_limits() {
        let mut node = Node::standalone();
        node.expect(&[
            ("CONFIG SET hash-max-listpack-entries 2", "+OK\r\n"),
            ("HSET h a 1 b 2 a 3", ":2\r\n"),
            ("OBJECT ENCODING h", "$9\r\nhashtable\r\n"),
            ("DEL h", ":1\r\n"),
            ("HSET h a 1 b 2", ":2\r\n"),
            ("OBJECT ENCODING h", "$8\r\nlistpack\r\n"),
            ("HSETNX h a 2", ":0\r\n"),
            ("HSETNX h c 3", ":1\r\n"),
            ("OBJECT ENCODING h", "$9\r\nhashtable\r\n"),
            ("HDEL h a b x", ":2\r\n"),
            ("OBJECT ENCODING h", "$9\r\nhashtable\r\n"),
            ("HDEL h c", ":1\r\n"),
            ("EXISTS h", ":0\r\n"),
        ]);
        let long = "x".repeat(65);
        node.run(&format!("HSET h a {long}"));
        node.expect(&[("OBJECT ENCODING h", "$9\r\nhashtable\r\n"), ("HSTRLEN h a", ":65\r\n")]);
    }

    #[test]
    fn hash_that_outgrows_inline_storage_keeps_its_encoding_and_contents() {
        let mut node = Node::standalone();
        for field in 0..300 {
            assert_eq!(node.run(&format!("HSET h field:{field} value:{field}")), ":1\r\n");
        }
        node.expect(&[
            ("OBJECT ENCODING h", "$8\r\nlistpack\r\n"),
            ("HLEN h", ":300\r\n"),
            ("HMGET h field:7 field:300", "*2\r\n$7\r\nvalue:7\r\n$-1\r\n"),
            ("HEXISTS h field:299", ":1\r\n"),
            ("GET h", "-WRONGTYPE Operation against a key holding the wrong kind of value\r\n"),
            ("SET s 1", "+OK\r\n"),
            ("HSET s a 1", "-WRONGTYPE Operation against a key holding the wrong kind of value\r\n"),
            ("HSET s a 1 b", "-ERR wrong number of arguments for 'hset' command\r\n"),
        ]);
    }
}
