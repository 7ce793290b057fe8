//! HINCRBY and HINCRBYFLOAT.

use pycluster_config::EventClass;
use pycluster_protocol::{CommandError, Flags, Group, KeyFlags, KeySpec};
use pycluster_resp::long_double::LongDouble;
use pycluster_resp::parse_i64;
use pycluster_store::keyspace::NewExpiry;

use super::edit::HashEdit;
use crate::Command;
use crate::call::{Call, CommandResult};
use crate::shared::edit_outcome::finish_edit;

/// HINCRBY key field increment
fn hincrby(call: &mut Call<'_>) -> CommandResult {
    let increment = call.parse_integer(3)?;
    let mut new = 0;
    let updated = update_field(call, "hincrby", |old| {
        let old = match old {
            Some(value) => {
                parse_i64(value).ok_or(CommandError::from_static("ERR hash value is not an integer"))?
            }
            None => 0,
        };
        new = old.checked_add(increment).ok_or(CommandError::OVERFLOW)?;
        Ok(itoa::Buffer::new().format(new).as_bytes().to_vec())
    })?;
    if updated.replaced_expired {
        replicate_value(call, &updated);
    }
    call.reply.integer(new);
    Ok(())
}

/// HINCRBYFLOAT key field increment
fn hincrbyfloat(call: &mut Call<'_>) -> CommandResult {
    let increment = LongDouble::parse(call.args.get(3)).ok_or(CommandError::NOT_A_FLOAT)?;
    if !increment.is_finite() {
        return Err(CommandError::from_static("ERR value is NaN or Infinity"));
    }
    let updated = update_field(call, "hincrbyfloat", |old| {
        let old = match old {
            Some(value) => {
                LongDouble::parse(value).ok_or(CommandError::from_static("ERR hash value is not a float"))?
            }
            None => LongDouble::from(0),
        };
        let new = old
            .checked_add(increment)
            .ok_or(CommandError::from_static("ERR increment would produce NaN or Infinity"))?;
        let mut text = Vec::new();
        new.write_decimal(&mut text);
        Ok(text)
    })?;
    // Replicate the result, because floating-point addition may round differently on a replica.
    replicate_value(call, &updated);
    call.reply.bulk(&updated.value);
    Ok(())
}

/// Replicates the new value and the expiry of the field named by argument 2.
fn replicate_value(call: &mut Call<'_>, updated: &UpdatedField) {
    let (key, name, value) = (call.args.get(1), call.args.get(2), updated.value.as_slice());
    match updated.expiry_ms {
        None => call.replicate(&[b"HSET", key, name, value]),
        Some(expiry_ms) => {
            let mut digits = itoa::Buffer::new();
            let deadline = digits.format(expiry_ms).as_bytes();
            if key.eq_ignore_ascii_case(b"FIELDS") {
                // HSETEX would parse this key as the FIELDS keyword.
                call.replicate(&[b"HSET", key, name, value]);
                call.replicate(&[b"HPEXPIREAT", key, deadline, b"FIELDS", b"1", name]);
                return;
            }
            call.replicate(&[b"HSETEX", key, b"PXAT", deadline, b"FIELDS", b"1", name, value]);
        }
    }
}

/// The state of a field after an increment.
struct UpdatedField {
    value: Vec<u8>,
    expiry_ms: Option<i64>,
    /// True if an expired field was still stored and its value was ignored.
    replaced_expired: bool,
}

/// Replaces the value of the field named by argument 2 with `change(old)`, preserving its expiry.
fn update_field(
    call: &mut Call<'_>,
    event: &'static str,
    change: impl FnOnce(Option<&[u8]>) -> Result<Vec<u8>, CommandError>,
) -> Result<UpdatedField, CommandError> {
    let key = call.key(1);
    let name = call.args.get(2);
    let mut hash = HashEdit::begin(&mut call.keys, key, &call.server.config)?;
    let replaced_expired = hash.has_expired_field(name);
    let old = hash.field(name);
    let expiry_ms = old.and_then(|field| field.expiry_ms);
    let value = change(old.map(|field| field.value))?;
    hash.put(name, &value, NewExpiry::Keep);
    let edited = hash.finish();
    finish_edit(call, &key, edited);
    call.record_change(EventClass::HASH, event, &key);
    Ok(UpdatedField { value, expiry_ms, replaced_expired })
}

const WRITE_FLAGS: Flags = Flags::WRITE.union(Flags::DENYOOM).union(Flags::FAST);
const KEY: &[KeySpec] = &[KeySpec::one(1, KeyFlags::RW.union(KeyFlags::ACCESS).union(KeyFlags::UPDATE))];

pub(super) const TABLE: &[Command] = &[
    Command::new("hincrby", 4, Group::Hash, hincrby)
        .flags(WRITE_FLAGS)
        .keys(KEY)
        .usage("key field increment")
        .with_docs("2.0.0", "Increment a hash field by an integer; a missing field counts as 0."),
    Command::new("hincrbyfloat", 4, Group::Hash, hincrbyfloat)
        .flags(WRITE_FLAGS)
        .keys(KEY)
        .usage("key field increment")
        .with_docs(
            "2.6.0",
            "Increment a hash field by a floating-point number; a missing field counts as 0.",
        ),
];

#[cfg(test)]
mod tests {
    use crate::testing::Node;

    #[test]
    fn hincrby_updates_fields_and_rejects_non_numeric_values() {
        Node::standalone().expect(&[
            ("HINCRBY h n 5", ":5\r\n"),
            ("HINCRBY h n -7", ":-2\r\n"),
            ("HINCRBYFLOAT h n 2.5", "$3\r\n0.5\r\n"),
            ("HINCRBY h n 1", "-ERR hash value is not an integer\r\n"),
            ("HINCRBYFLOAT h n inf", "-ERR value is NaN or Infinity\r\n"),
            ("HSET h n 9223372036854775807 t x", ":1\r\n"),
            ("HINCRBY h n 1", "-ERR increment or decrement would overflow\r\n"),
            ("HINCRBYFLOAT h t 1", "-ERR hash value is not a float\r\n"),
            ("HGETALL h", "*4\r\n$1\r\nn\r\n$19\r\n9223372036854775807\r\n$1\r\nt\r\n$1\r\nx\r\n"),
        ]);
    }
}
