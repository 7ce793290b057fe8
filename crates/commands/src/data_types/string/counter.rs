//! INCR, DECR, INCRBY, DECRBY and INCRBYFLOAT.

use pycluster_config::EventClass;
use pycluster_protocol::{CommandError, Flags, Group, KeyFlags, KeySpec};
use pycluster_resp::long_double::LongDouble;
use pycluster_store::keyspace::{NewExpiry, NewValue, Value};

use crate::Command;
use crate::call::{Call, CommandResult};
use crate::shared::string_value::{integer_of, string_value};

/// INCR key
fn incr(call: &mut Call<'_>) -> CommandResult {
    increment_by(call, 1)
}

/// DECR key
fn decr(call: &mut Call<'_>) -> CommandResult {
    increment_by(call, -1)
}

/// INCRBY key increment
fn incrby(call: &mut Call<'_>) -> CommandResult {
    let increment = call.parse_integer(2)?;
    increment_by(call, increment)
}

/// DECRBY key decrement
fn decrby(call: &mut Call<'_>) -> CommandResult {
    let increment = call
        .parse_integer(2)?
        .checked_neg()
        .ok_or(CommandError::from_static("ERR decrement would overflow"))?;
    increment_by(call, increment)
}

#[inline]
fn increment_by(call: &mut Call<'_>, increment: i64) -> CommandResult {
    let key = call.key(1);
    let (old, expiry) = match call.keys.read_for_write(&key) {
        Some(entry) => {
            let value = integer_of(string_value(&entry)?).ok_or(CommandError::NOT_AN_INTEGER)?;
            (value, NewExpiry::Keep)
        }
        None => (0, NewExpiry::None),
    };
    let new = old.checked_add(increment).ok_or(CommandError::OVERFLOW)?;
    // The lookup above has already removed the key if it had expired.
    let mut database = call.keys.database_mut();
    if expiry == NewExpiry::None || !database.set_int_in_place(&key, new) {
        database.set_modified_value(&key, NewValue::Int(new), expiry);
    }
    call.record_change(EventClass::STRING, "incrby", &key);
    call.reply.integer(new);
    Ok(())
}

/// INCRBYFLOAT key increment
fn incrbyfloat(call: &mut Call<'_>) -> CommandResult {
    let key = call.key(1);
    let (old, expiry) = match call.keys.read_for_write(&key) {
        Some(entry) => (parse_float_value(string_value(&entry)?)?, NewExpiry::Keep),
        None => (LongDouble::from(0), NewExpiry::None),
    };
    let increment = LongDouble::parse(call.args.get(2)).ok_or(CommandError::NOT_A_FLOAT)?;
    let new = old
        .checked_add(increment)
        .ok_or(CommandError::from_static("ERR increment would produce NaN or Infinity"))?;
    let mut text = Vec::new();
    new.write_decimal(&mut text);
    // As in Redis, store the result as text even if it is an integer, so that OBJECT ENCODING matches.
    call.keys.database_mut().set(&key, NewValue::Bytes(&text), expiry);
    call.record_change(EventClass::STRING, "incrbyfloat", &key);
    // Replicate the result, because floating-point addition may round differently on a replica.
    call.replicate(&[b"SET", key.bytes, &text, b"KEEPTTL"]);
    call.reply.bulk(&text);
    Ok(())
}

fn parse_float_value(value: Value<'_>) -> Result<LongDouble, CommandError> {
    match value {
        Value::Int(value) => Ok(LongDouble::from(value)),
        Value::Bytes { bytes, .. } => LongDouble::parse(bytes).ok_or(CommandError::NOT_A_FLOAT),
        Value::Large(_) => Err(CommandError::NOT_A_FLOAT),
        Value::Compressed(_) => value.with_uncompressed(parse_float_value),
    }
}

const WRITE_FLAGS: Flags = Flags::WRITE.union(Flags::DENYOOM).union(Flags::FAST);
const KEY: &[KeySpec] = &[KeySpec::one(1, KeyFlags::RW.union(KeyFlags::ACCESS).union(KeyFlags::UPDATE))];

pub(super) const TABLE: &[Command] = &[
    Command::new("incr", 2, Group::String, incr)
        .flags(WRITE_FLAGS)
        .keys(KEY)
        .usage("key")
        .with_docs("1.0.0", "Increment an integer by one; a missing key counts as 0."),
    Command::new("decr", 2, Group::String, decr)
        .flags(WRITE_FLAGS)
        .keys(KEY)
        .usage("key")
        .with_docs("1.0.0", "Decrement an integer by one; a missing key counts as 0."),
    Command::new("incrby", 3, Group::String, incrby)
        .flags(WRITE_FLAGS)
        .keys(KEY)
        .usage("key increment")
        .with_docs("1.0.0", "Increment an integer by a given amount; a missing key counts as 0."),
    Command::new("decrby", 3, Group::String, decrby)
        .flags(WRITE_FLAGS)
        .keys(KEY)
        .usage("key decrement")
        .with_docs("1.0.0", "Decrement an integer by a given amount; a missing key counts as 0."),
    Command::new("incrbyfloat", 3, Group::String, incrbyfloat)
        .flags(WRITE_FLAGS)
        .keys(KEY)
        .usage("key increment")
        .with_docs("2.6.0", "Increment a number by a floating-point amount; a missing key counts as 0."),
];

#[cfg(test)]
mod tests {
    use crate::testing::Node;

    #[test]
    fn incr_preserves_the_ttl_and_rejects_overflow() {
        Node::standalone().expect(&[
            ("SET n 9223372036854775806 EX 100", "+OK\r\n"),
            ("INCR n", ":9223372036854775807\r\n"),
            ("INCR n", "-ERR increment or decrement would overflow\r\n"),
            ("TTL n", ":100\r\n"),
            ("DECRBY n -9223372036854775808", "-ERR decrement would overflow\r\n"),
            ("DECR new", ":-1\r\n"),
            ("INCRBY new 65537", ":65536\r\n"),
            ("SET text 01", "+OK\r\n"),
            ("INCR text", "-ERR value is not an integer or out of range\r\n"),
        ]);
    }

    #[test]
    fn incr_accepts_an_integer_produced_by_incrbyfloat() {
        Node::standalone().expect(&[
            ("SET n 1.5", "+OK\r\n"),
            ("INCRBYFLOAT n 1.5", "$1\r\n3\r\n"),
            ("OBJECT ENCODING n", "$6\r\nembstr\r\n"),
            ("INCR n", ":4\r\n"),
            ("OBJECT ENCODING n", "$3\r\nint\r\n"),
            ("INCRBYFLOAT n inf", "-ERR increment would produce NaN or Infinity\r\n"),
            ("INCRBYFLOAT n 1e5000", "-ERR value is not a valid float\r\n"),
        ]);
    }
}
