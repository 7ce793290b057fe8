//! DELEX (compare-and-delete) and DIGEST, which lets clients compare a hash instead of a long value.

use pycluster_config::EventClass;
use pycluster_protocol::{CommandError, Flags, Group, KeyFlags, KeySpec};
use pycluster_store::keyspace::ValueType;

use crate::Command;
use crate::call::{Call, CommandResult};
use crate::shared::comparison::{Comparison, digest};
use crate::shared::string_value::string_value;

const INVALID_CONDITION_ERROR: CommandError =
    CommandError::from_static("ERR Invalid condition. Use IFEQ, IFNE, IFDEQ, or IFDNE");
const NOT_A_STRING_ERROR: CommandError =
    CommandError::from_static("ERR Key should be of string type if conditions are specified");

/// DELEX key [IFEQ value | IFNE value | IFDEQ digest | IFDNE digest]
fn delex(call: &mut Call<'_>) -> CommandResult {
    let key = call.key(1);
    let args = call.args;
    if args.len() != 2 && args.len() != 4 {
        return Err(CommandError::wrong_arity(call.spec.name));
    }
    // With a condition, the command may release a lock.
    if args.len() == 2 {
        call.server.await_deletion(call.session);
    }
    // As in Redis, the condition is validated last.
    let condition_met = match call.keys.read_for_write(&key) {
        None => false,
        Some(_) if args.len() == 2 => true,
        Some(entry) if entry.value_type() != ValueType::String => return Err(NOT_A_STRING_ERROR),
        Some(entry) => {
            let condition = Comparison::parse(args.get(2), args.get(3)).ok_or(INVALID_CONDITION_ERROR)?;
            condition.holds_for(entry.value())?
        }
    };
    if condition_met && call.keys.remove(&key) {
        call.record_change(EventClass::GENERIC, "del", &key);
        call.replicate(&[b"DEL", key.bytes]);
    }
    call.reply.integer(i64::from(condition_met));
    Ok(())
}

/// DIGEST key
fn digest_of(call: &mut Call<'_>) -> CommandResult {
    let key = call.key(1);
    match call.keys.read(&key) {
        Some(entry) => call.reply.bulk(digest(string_value(&entry)?).as_bytes()),
        None => call.reply.null(),
    }
    Ok(())
}

pub(super) const TABLE: &[Command] = &[
    Command::new("delex", -2, Group::String, delex)
        .flags(Flags::WRITE.union(Flags::FAST))
        .keys(&[KeySpec::one(1, KeyFlags::RW.union(KeyFlags::ACCESS).union(KeyFlags::DELETE))])
        .usage("key [IFEQ ifeq-value | IFNE ifne-value | IFDEQ ifdeq-digest | IFDNE ifdne-digest]")
        .with_docs(
            "8.4.0",
            "Delete a key, optionally only if its value or digest equals, or differs from, the given \
                 one.",
        ),
    Command::new("digest", 2, Group::String, digest_of)
        .flags(Flags::READONLY.union(Flags::FAST))
        .keys(&[KeySpec::one(1, KeyFlags::RO.union(KeyFlags::ACCESS))])
        .usage("key")
        .with_docs("8.4.0", "Return the XXH3 digest of a string value, for use with IFDEQ and IFDNE."),
];

#[cfg(test)]
mod tests {
    use crate::testing::Node;

    #[test]
    fn set_and_delex_honour_value_and_digest_conditions() {
        Node::standalone().expect(&[
            ("SET k 1 IFDEQ 2d06800538d394c2", "$-1\r\n"),
            ("SET k 12345 IFNE x", "+OK\r\n"),
            ("SET k 2 IFNE 12345", "$-1\r\n"),
            ("DIGEST k", "$16\r\nf34099ede96b5581\r\n"),
            ("SET k 2 IFDNE f34099ede96b5581", "$-1\r\n"),
            ("SET k 2 IFDEQ ab", "-ERR must be exactly 16 hexadecimal characters\r\n"),
            ("SET k v IFDEQ f34099ede96b5581 GET", "$5\r\n12345\r\n"),
            ("SET k v IFNE a IFEQ b", "-ERR syntax error\r\n"),
            ("SET k v IFDNE", "-ERR syntax error\r\n"),
            ("DELEX k IFNE v", ":0\r\n"),
            ("DELEX k IFDEQ f34099ede96b5581", ":0\r\n"),
            ("DELEX k IFDNE f34099ede96b5581", ":1\r\n"),
            ("DELEX k IFNE v", ":0\r\n"),
            ("DIGEST k", "$-1\r\n"),
        ]);
    }

    #[test]
    fn unconditional_delex_deletes_keys_of_any_type() {
        Node::standalone().expect(&[
            ("RPUSH l a", ":1\r\n"),
            ("DELEX l IFEQ a", "-ERR Key should be of string type if conditions are specified\r\n"),
            ("DELEX l IFOO a", "-ERR Key should be of string type if conditions are specified\r\n"),
            ("DELEX missing IFOO a", ":0\r\n"),
            ("SET s a", "+OK\r\n"),
            ("DELEX s IFOO a", "-ERR Invalid condition. Use IFEQ, IFNE, IFDEQ, or IFDNE\r\n"),
            ("DELEX l IFEQ", "-ERR wrong number of arguments for 'delex' command\r\n"),
            ("DIGEST l", "-WRONGTYPE Operation against a key holding the wrong kind of value\r\n"),
            ("DELEX l", ":1\r\n"),
            ("DELEX l", ":0\r\n"),
        ]);
    }
}
