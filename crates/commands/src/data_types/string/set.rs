//! SET, SETNX, SETEX, PSETEX and GETSET.

use pycluster_config::EventClass;
use pycluster_protocol::{CommandError, Flags, Group, InvalidKeysError, KeyFlags, KeySpec};
use pycluster_resp::Args;
use pycluster_store::keyspace::{HashedKey, NewExpiry};

use super::get::{get, reply_key_value};
use super::{READ_AND_UPDATE_KEY_FLAGS, WRITE_FLAGS};
use crate::Command;
use crate::call::{Call, CommandResult};
use crate::shared::expiry::{TimeFormat, parse_positive_deadline, remove_as_expired};
use crate::shared::options::{Condition, Options, OptionsCommand};
use crate::shared::string_value::{new_value, string_value};

/// SET key value [NX | XX | IFEQ value | IFNE value | IFDEQ digest | IFDNE digest] [GET]
/// [EX seconds | PX milliseconds | EXAT unix-seconds | PXAT unix-milliseconds | KEEPTTL]
fn set(call: &mut Call<'_>) -> CommandResult {
    if call.args.len() == 3 {
        store(call, 1, 2, NewExpiry::None);
        call.reply.ok();
        return Ok(());
    }
    let options = Options::parse(call.args, 3, call.args.len(), OptionsCommand::Set)?;
    let expiry = options.expiry.for_new_value(call)?;
    let key = call.key(1);
    if options.get {
        reply_key_value(call, &key)?;
    }
    if !condition_is_met(call, &key, options.condition)? {
        if !options.get {
            call.reply.null();
        }
        return Ok(());
    }
    match expiry {
        NewExpiry::At(deadline_ms) if call.keys.is_already_expired(deadline_ms) => {
            remove_as_expired(call, &key)
        }
        _ => {
            store(call, 1, 2, expiry);
            if options.condition == Condition::Missing && matches!(expiry, NewExpiry::At(_)) {
                call.keys.database_mut().mark_as_lock(&key, call.args.get(2));
            }
            // Drop conditions that some servers do not support, since any server may read the replication
            // stream or the AOF.
            let has_nonportable_condition = matches!(options.condition, Condition::Compares(_));
            if options.get || has_nonportable_condition || matches!(expiry, NewExpiry::At(_)) {
                replicate_set(call, 2, expiry, options.expiry.replicated_keyword(call.args));
            }
        }
    }
    if !options.get {
        call.reply.ok();
    }
    Ok(())
}

/// Returns the key of SET and its flags. The key needs read access only when the GET option is given.
fn find_set_key(args: Args<'_>) -> Result<Vec<(usize, KeyFlags)>, InvalidKeysError> {
    let reads = args.iter_from(3).any(|word| word.eq_ignore_ascii_case(b"GET"));
    Ok(vec![(1, if reads { READ_AND_UPDATE_KEY_FLAGS } else { KeyFlags::OW.union(KeyFlags::UPDATE) })])
}

/// Returns whether the SET condition is met.
fn condition_is_met(
    call: &mut Call<'_>,
    key: &HashedKey<'_>,
    condition: Condition<'_>,
) -> Result<bool, CommandError> {
    if condition == Condition::Always {
        return Ok(true);
    }
    let found = call.keys.read_for_write(key);
    Ok(match (condition, found) {
        (Condition::Always, _) | (Condition::Missing, None) | (Condition::Exists, Some(_)) => true,
        (Condition::Missing, Some(_)) | (Condition::Exists, None) => false,
        (Condition::Compares(comparison), None) => comparison.holds_for_missing(),
        (Condition::Compares(comparison), Some(entry)) => comparison.holds_for(string_value(&entry)?)?,
    })
}

/// Stores argument `value` at the key in argument `key`.
#[inline]
pub(super) fn store(call: &mut Call<'_>, key: usize, value: usize, expiry: NewExpiry) {
    let key = call.key(key);
    call.keys.set(&key, new_value(call.args, value), expiry);
    call.record_change(EventClass::STRING, "set", &key);
    if let NewExpiry::At(_) = expiry {
        call.record_extra_event(EventClass::GENERIC, "expire", &key);
    }
}

/// Replicates argument `value` as a plain SET of the key in argument 1: with an absolute expiry, and without
/// conditions or GET. `keyword` is the keyword that precedes the deadline.
pub(super) fn replicate_set(call: &mut Call<'_>, value: usize, expiry: NewExpiry, keyword: &[u8]) {
    if !call.is_replicated {
        return;
    }
    let (key, value) = (call.args.get(1), call.args.get(value));
    match expiry {
        NewExpiry::None => call.replicate(&[b"SET", key, value]),
        NewExpiry::Keep => call.replicate(&[b"SET", key, value, b"KEEPTTL"]),
        NewExpiry::At(deadline_ms) => {
            let mut digits = itoa::Buffer::new();
            call.replicate(&[b"SET", key, value, keyword, digits.format(deadline_ms).as_bytes()]);
        }
    }
}

/// SETNX key value
fn setnx(call: &mut Call<'_>) -> CommandResult {
    let key = call.key(1);
    let stored = call.keys.read_for_write(&key).is_none();
    if stored {
        store(call, 1, 2, NewExpiry::None);
    }
    call.reply.integer(i64::from(stored));
    Ok(())
}

/// SETEX key seconds value
fn setex(call: &mut Call<'_>) -> CommandResult {
    set_with_deadline(call, TimeFormat::SECONDS)
}

/// PSETEX key milliseconds value
fn psetex(call: &mut Call<'_>) -> CommandResult {
    set_with_deadline(call, TimeFormat::MILLISECONDS)
}

fn set_with_deadline(call: &mut Call<'_>, form: TimeFormat) -> CommandResult {
    let deadline_ms = parse_positive_deadline(call, 2, form)?;
    store(call, 1, 3, NewExpiry::At(deadline_ms));
    replicate_set(call, 3, NewExpiry::At(deadline_ms), b"PXAT");
    call.reply.ok();
    Ok(())
}

/// GETSET key value
fn getset(call: &mut Call<'_>) -> CommandResult {
    get(call)?;
    store(call, 1, 2, NewExpiry::None);
    replicate_set(call, 2, NewExpiry::None, b"PXAT");
    Ok(())
}

const STORE_KEY: &[KeySpec] = &[KeySpec::one(1, KeyFlags::OW.union(KeyFlags::UPDATE))];

pub(super) const TABLE: &[Command] = &[
    Command::new("set", -3, Group::String, set)
        .flags(WRITE_FLAGS)
        .keys(&[KeySpec::one(1, READ_AND_UPDATE_KEY_FLAGS.union(KeyFlags::VARIABLE_FLAGS))
            .notes("With the GET option, the key is also read.")])
        .with_key_finder(find_set_key)
        .usage(
            "key value [NX | XX | IFEQ comparison-value | IFNE comparison-value | IFDEQ comparison-digest | \
             IFDNE comparison-digest] [GET] [EX seconds | PX milliseconds | \
             EXAT unix-time-seconds | PXAT unix-time-milliseconds | KEEPTTL]",
        )
        .with_docs(
            "1.0.0",
            "Set a key to a string value, replacing any existing value; optionally with a condition \
                 and an expiry.",
        ),
    Command::new("setnx", 3, Group::String, setnx)
        .flags(WRITE_FLAGS.union(Flags::FAST))
        .keys(&[KeySpec::one(1, KeyFlags::OW.union(KeyFlags::INSERT))])
        .usage("key value")
        .with_docs("1.0.0", "Set a key to a string value unless the key already exists."),
    Command::new("setex", 4, Group::String, setex)
        .flags(WRITE_FLAGS)
        .keys(STORE_KEY)
        .usage("key seconds value")
        .with_docs("2.0.0", "Set a key to a string value with a time to live in seconds."),
    Command::new("psetex", 4, Group::String, psetex)
        .flags(WRITE_FLAGS)
        .keys(STORE_KEY)
        .usage("key milliseconds value")
        .with_docs("2.6.0", "Set a key to a string value with a time to live in milliseconds."),
    Command::new("getset", 3, Group::String, getset)
        .flags(WRITE_FLAGS.union(Flags::FAST))
        .keys(&[KeySpec::one(1, READ_AND_UPDATE_KEY_FLAGS)])
        .usage("key value")
        .with_docs("1.0.0", "Set a key to a string value and return the previous value."),
];

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use pycluster_resp::{Arg, Args};
    use pycluster_store::keyspace::Value;

    use crate::testing::Node;

    #[test]
    fn set_preserves_or_replaces_the_ttl_according_to_its_options() {
        let mut node = Node::standalone();
        node.expect(&[
            ("SET k v EX 10", "+OK\r\n"),
            ("SET k w KEEPTTL", "+OK\r\n"),
            ("TTL k", ":10\r\n"),
            ("SET k x", "+OK\r\n"),
            ("TTL k", ":-1\r\n"),
            ("SET k y PX 9223372036854775807", "-ERR invalid expire time in 'set' command\r\n"),
            ("SET k y EX 0", "-ERR invalid expire time in 'set' command\r\n"),
            ("SET k y EX 5 PX 5", "-ERR syntax error\r\n"),
            ("SET k y EX NX", "-ERR value is not an integer or out of range\r\n"),
            ("SET k y EXAT 1 GET", "$1\r\nx\r\n"),
            ("EXISTS k", ":0\r\n"),
        ]);
        assert_eq!(node.core.keyspace.stats.expired, 1);
    }

    #[test]
    fn set_stores_only_if_its_condition_is_met() {
        Node::standalone().expect(&[
            ("SET k 1 XX", "$-1\r\n"),
            ("SET k 1 IFEQ 0", "$-1\r\n"),
            ("SET k 1 NX GET", "$-1\r\n"),
            ("SET k 2 NX GET", "$1\r\n1\r\n"),
            ("SET k 2 IFEQ 01", "$-1\r\n"),
            ("SET k 2 IFEQ 1", "+OK\r\n"),
            ("SET k 3 NX IFEQ 2", "-ERR syntax error\r\n"),
            ("GETSET k 3", "$1\r\n2\r\n"),
            ("DELIFEQ k 2", ":0\r\n"),
            ("DELIFEQ k 3", ":1\r\n"),
        ]);
    }

    #[test]
    fn large_value_is_stored_without_copying() {
        let mut node = Node::standalone();
        let args: Vec<Arg> = [b"SET".to_vec(), b"k".to_vec(), vec![b'x'; 100_000]].map(Arg::from).into();
        let args = Args::from_owned(&args);
        node.run_args(args);
        let key = node.core.keyspace.hash_key(b"k");
        match node.core.keyspace.database(0).find(&key).unwrap().value() {
            Value::Large(stored) => assert!(Arc::ptr_eq(stored, args.large_arg(2).unwrap())),
            other => panic!("stored as {other:?}"),
        }
        assert_eq!(node.run("STRLEN k"), ":100000\r\n");
    }
}
