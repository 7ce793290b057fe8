//! Multi-key string commands: MGET, MSET, MSETNX and MSETEX.

use pycluster_protocol::{CommandError, Flags, Group, KeyFlags, KeySpec};
use pycluster_resp::parse_i64;
use pycluster_store::keyspace::{NewExpiry, ValueType};

use super::set::store;
use crate::Command;
use crate::call::{Call, CommandResult};
use crate::shared::options::{Condition, Options, OptionsCommand};
use crate::shared::string_value::reply_value;

/// Number of keys prefetched per batch, so that their CPU cache misses overlap.
const PREFETCH_KEYS: usize = 16;

/// MGET key [key ...]
fn mget(call: &mut Call<'_>) -> CommandResult {
    let count = call.args.len();
    call.reply.array(count - 1);
    let mut first = 1;
    while first < count {
        let keys = (count - first).min(PREFETCH_KEYS);
        let mut batch = [call.key(first); PREFETCH_KEYS];
        for (index, key) in batch.iter_mut().enumerate().take(keys).skip(1) {
            *key = call.key(first + index);
        }
        let batch = &batch[..keys];
        let database = call.keys.database();
        batch.iter().for_each(|key| database.prefetch(key));
        batch.iter().for_each(|key| _ = database.prefetch_entry(key));
        for key in batch {
            match call.keys.read(key).filter(|entry| entry.value_type() == ValueType::String) {
                Some(entry) => reply_value(call.reply, &entry)?,
                None => call.reply.null(),
            }
        }
        first += keys;
    }
    Ok(())
}

/// MSET key value [key value ...]
fn mset(call: &mut Call<'_>) -> CommandResult {
    check_pairs(call)?;
    for index in (1..call.args.len()).step_by(2) {
        store(call, index, index + 1, NewExpiry::None);
    }
    call.reply.ok();
    Ok(())
}

/// MSETNX key value [key value ...]
fn msetnx(call: &mut Call<'_>) -> CommandResult {
    check_pairs(call)?;
    let end = call.args.len();
    let none_exist = condition_holds_for_all(call, Condition::Missing, 1, end);
    if none_exist {
        for index in (1..end).step_by(2) {
            store(call, index, index + 1, NewExpiry::None);
        }
    }
    call.reply.integer(i64::from(none_exist));
    Ok(())
}

fn check_pairs(call: &Call<'_>) -> CommandResult {
    if call.args.len().is_multiple_of(2) { Err(CommandError::wrong_arity(call.spec.name)) } else { Ok(()) }
}

/// Returns whether the NX or XX condition holds for every key in the key-value pairs in arguments
/// `first..end`.
fn condition_holds_for_all(call: &mut Call<'_>, condition: Condition<'_>, first: usize, end: usize) -> bool {
    let must_exist = match condition {
        Condition::Missing => false,
        Condition::Exists => true,
        Condition::Always | Condition::Compares(_) => return true,
    };
    (first..end).step_by(2).all(|index| {
        let key = call.key(index);
        call.keys.read_for_write(&key).is_some() == must_exist
    })
}

/// MSETEX numkeys key value [key value ...] [NX | XX]
/// [EX seconds | PX milliseconds | EXAT unix-seconds | PXAT unix-milliseconds | KEEPTTL]
fn msetex(call: &mut Call<'_>) -> CommandResult {
    let end = end_of_pairs(call)?;
    let options = Options::parse(call.args, end, call.args.len(), OptionsCommand::MSetEx)?;
    let expiry = options.expiry.for_new_value(call)?;
    if !condition_holds_for_all(call, options.condition, 2, end) {
        call.reply.integer(0);
        return Ok(());
    }
    // Unlike SET, MSETEX stores the keys even if the expiry is in the past.
    for index in (2..end).step_by(2) {
        store(call, index, index + 1, expiry);
    }
    if call.is_replicated {
        replicate_stored(call, end, expiry);
    }
    call.reply.integer(1);
    Ok(())
}

/// Replicates MSETEX with commands that older servers also support. `end` is the index after the last
/// key-value pair.
fn replicate_stored(call: &mut Call<'_>, end: usize, expiry: NewExpiry) {
    let pairs: Vec<&[u8]> = call.args.iter_from(2).take(end - 2).collect();
    if expiry == NewExpiry::Keep {
        for pair in pairs.chunks(2) {
            call.replicate(&[b"SET", pair[0], pair[1], b"KEEPTTL"]);
        }
        return;
    }
    let args: Vec<&[u8]> = std::iter::once(&b"MSET"[..]).chain(pairs.iter().copied()).collect();
    call.replicate(&args);
    if let NewExpiry::At(deadline_ms) = expiry {
        for pair in pairs.chunks(2) {
            let key = call.keys.keyspace.hash_key(pair[0]);
            call.replicate_expiry(&key, deadline_ms);
        }
    }
}

/// Parses `numkeys` and returns the index after the last key-value pair.
fn end_of_pairs(call: &Call<'_>) -> Result<usize, CommandError> {
    let pairs = parse_i64(call.args.get(1))
        .and_then(|pairs| i32::try_from(pairs).ok())
        .filter(|pairs| *pairs > 0)
        .ok_or(CommandError::from_static("ERR invalid numkeys value or out of range"))?;
    let end = 2 + 2 * pairs as usize;
    if end > call.args.len() { Err(CommandError::SYNTAX) } else { Ok(end) }
}

const WRITE_FLAGS: Flags = Flags::WRITE.union(Flags::DENYOOM);
const UPDATE_KEY_FLAGS: KeyFlags = KeyFlags::OW.union(KeyFlags::UPDATE);
const MULTI_SHARD_TIPS: &[&str] = &["request_policy:multi_shard", "response_policy:all_succeeded"];

pub(super) const TABLE: &[Command] = &[
    Command::new("mget", -2, Group::String, mget)
        .flags(Flags::READONLY.union(Flags::FAST))
        .keys(&[KeySpec::range(1, -1, 1, KeyFlags::RO.union(KeyFlags::ACCESS))])
        .tips(&["request_policy:multi_shard"])
        .usage("key [key ...]")
        .with_docs("1.0.0", "Return the string values of several keys."),
    Command::new("mset", -3, Group::String, mset)
        .flags(WRITE_FLAGS)
        .keys(&[KeySpec::range(1, -1, 2, UPDATE_KEY_FLAGS)])
        .tips(MULTI_SHARD_TIPS)
        .usage("key value [key value ...]")
        .with_docs("1.0.1", "Set several keys to string values, overwriting any existing values."),
    Command::new("msetnx", -3, Group::String, msetnx)
        .flags(WRITE_FLAGS)
        .keys(&[KeySpec::range(1, -1, 2, KeyFlags::OW.union(KeyFlags::INSERT))])
        .usage("key value [key value ...]")
        .with_docs("1.0.1", "Set several keys to string values, only if none of them exists."),
    Command::new("msetex", -4, Group::String, msetex)
        .flags(WRITE_FLAGS)
        .keys(&[KeySpec::with_numkeys(1, 2, UPDATE_KEY_FLAGS)])
        .tips(MULTI_SHARD_TIPS)
        .usage(
            "numkeys key value [key value ...] [NX | XX] [EX seconds | PX milliseconds | EXAT \
             unix-time-seconds | PXAT unix-time-milliseconds | KEEPTTL]",
        )
        .with_docs(
            "9.1.0",
            "Set several keys to string values, with an optional shared expiry and condition.",
        ),
];

#[cfg(test)]
mod tests {
    use crate::testing::Node;

    #[test]
    fn msetex_sets_all_keys_or_none() {
        Node::standalone().expect(&[
            ("MSETEX 2 a 1 b 2 NX EX 50", ":1\r\n"),
            ("MSETEX 2 b 3 c 3 NX", ":0\r\n"),
            ("MSETEX 2 b 3 c 3 XX", ":0\r\n"),
            ("MSETEX 2 a 3 b 3 XX KEEPTTL", ":1\r\n"),
            ("MGET a b c", "*3\r\n$1\r\n3\r\n$1\r\n3\r\n$-1\r\n"),
            ("TTL a", ":50\r\n"),
            ("MSETEX 3 a 1 b 2", "-ERR syntax error\r\n"),
            ("MSETEX 0 a 1", "-ERR invalid numkeys value or out of range\r\n"),
            ("MSETEX 2 a 1 b 2 PXAT 1", ":1\r\n"),
            ("EXISTS a b", ":0\r\n"),
        ]);
    }

    #[test]
    fn mget_preserves_order_across_prefetch_batches() {
        let mut node = Node::standalone();
        let names: Vec<String> = (0..37).map(|number| format!("k{number}")).collect();
        let pairs: Vec<String> = names.iter().map(|name| format!("{name} {name}")).collect();
        node.run(&format!("MSET {}", pairs.join(" ")));
        let values: Vec<String> = names.iter().map(|name| format!("${}\r\n{name}\r\n", name.len())).collect();
        assert_eq!(node.run(&format!("MGET {}", names.join(" "))), format!("*37\r\n{}", values.concat()));
    }
}
