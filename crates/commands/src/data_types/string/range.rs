//! Substring commands: APPEND, SETRANGE, GETRANGE and STRLEN.

use pycluster_config::EventClass;
use pycluster_protocol::{CommandError, Flags, Group, KeyFlags, KeySpec};
use pycluster_store::keyspace::NewExpiry;

use crate::Command;
use crate::call::{Call, CommandResult};
use crate::shared::string_value::{bytes_of, length_of, new_value, string_value};

/// APPEND key value
fn append(call: &mut Call<'_>) -> CommandResult {
    let key = call.key(1);
    let suffix = call.args.get(2);
    let length = match call.keys.read_for_write(&key) {
        Some(entry) => Some(length_of(string_value(&entry)?)),
        None => None,
    };
    let length = match length {
        Some(length) => {
            check_length(call, length as u64, suffix.len())?;
            call.check_memory((length + suffix.len()) as u64, suffix.len() as u64)?;
            call.keys.append(&key, suffix)
        }
        None => {
            call.keys.set(&key, new_value(call.args, 2), NewExpiry::None);
            suffix.len()
        }
    };
    call.record_change(EventClass::STRING, "append", &key);
    call.reply.integer(length as i64);
    Ok(())
}

/// SETRANGE key offset value
fn setrange(call: &mut Call<'_>) -> CommandResult {
    let offset = u64::try_from(call.parse_integer(2)?)
        .map_err(|_| CommandError::from_static("ERR offset is out of range"))?;
    let key = call.key(1);
    let bytes = call.args.get(3);
    let length = match call.keys.read_for_write(&key) {
        Some(entry) => length_of(string_value(&entry)?),
        None => 0,
    };
    if bytes.is_empty() {
        call.reply.integer(length as i64);
        return Ok(());
    }
    check_length(call, offset, bytes.len())?;
    let end = offset + bytes.len() as u64;
    call.check_memory(end, end.saturating_sub(length as u64))?;
    let length = call.keys.write_at(&key, offset as usize, bytes);
    call.record_change(EventClass::STRING, "setrange", &key);
    call.reply.integer(length as i64);
    Ok(())
}

/// Checks that a string of `length + more` bytes does not exceed `proto-max-bulk-len`.
fn check_length(call: &Call<'_>, length: u64, added: usize) -> CommandResult {
    let total = length.checked_add(added as u64);
    if total.is_some_and(|total| total <= call.server.config.string_bytes_max(call.keys.is_replaying())) {
        return Ok(());
    }
    Err(CommandError::STRING_TOO_LONG)
}

/// GETRANGE key start end
fn getrange(call: &mut Call<'_>) -> CommandResult {
    let (start, end) = (call.parse_integer(2)?, call.parse_integer(3)?);
    let key = call.key(1);
    match call.keys.read(&key) {
        Some(entry) => {
            let bytes = bytes_of(string_value(&entry)?);
            call.reply.bulk(slice(&bytes, start, end));
        }
        None => call.reply.bulk(b""),
    }
    Ok(())
}

/// Returns the bytes from `start` to `end`, inclusive. Negative indexes count from the end.
fn slice(bytes: &[u8], start: i64, end: i64) -> &[u8] {
    let length = bytes.len() as i64;
    if (start < 0 && end < 0 && start > end) || length == 0 {
        return &[];
    }
    let from_start = |index: i64| if index < 0 { (length + index).max(0) } else { index };
    let (start, end) = (from_start(start), from_start(end).min(length - 1));
    if start > end { &[] } else { &bytes[start as usize..=end as usize] }
}

/// STRLEN key
fn strlen(call: &mut Call<'_>) -> CommandResult {
    let key = call.key(1);
    let length = match call.keys.read(&key) {
        Some(entry) => length_of(string_value(&entry)?),
        None => 0,
    };
    call.reply.integer(length as i64);
    Ok(())
}

const WRITE_FLAGS: Flags = Flags::WRITE.union(Flags::DENYOOM);
const READ_KEY: &[KeySpec] = &[KeySpec::one(1, KeyFlags::RO.union(KeyFlags::ACCESS))];

pub(super) const TABLE: &[Command] = &[
    Command::new("append", 3, Group::String, append)
        .flags(WRITE_FLAGS.union(Flags::FAST))
        .keys(&[KeySpec::one(1, KeyFlags::RW.union(KeyFlags::INSERT))])
        .usage("key value")
        .with_docs("2.0.0", "Append bytes to a key's string value."),
    Command::new("setrange", 4, Group::String, setrange)
        .flags(WRITE_FLAGS)
        .keys(&[KeySpec::one(1, KeyFlags::RW.union(KeyFlags::UPDATE))])
        .usage("key offset value")
        .with_docs("2.2.0", "Overwrite a string starting at an offset, growing it if needed."),
    Command::new("getrange", 4, Group::String, getrange)
        .flags(Flags::READONLY)
        .keys(READ_KEY)
        .usage("key start end")
        .with_docs("2.4.0", "Return a byte range of a string."),
    Command::new("substr", 4, Group::String, getrange)
        .flags(Flags::READONLY)
        .keys(READ_KEY)
        .usage("key start end")
        .with_docs("1.0.0", "A legacy alias of GETRANGE."),
    Command::new("strlen", 2, Group::String, strlen)
        .flags(Flags::READONLY.union(Flags::FAST))
        .keys(&[KeySpec::one(1, KeyFlags::RO)])
        .usage("key")
        .with_docs("2.2.0", "Return the length of a string in bytes."),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn getrange_accepts_negative_indexes_and_clamps_to_the_string() {
        let text = b"hello";
        for (start, end, part) in [
            (0, -1, "hello"),
            (-3, -2, "ll"),
            (3, 100, "lo"),
            (-100, 1, "he"),
            (4, 3, ""),
            (-1, -3, ""),
            (5, 9, ""),
            (0, -100, "h"),
            (i64::MIN, i64::MAX, "hello"),
        ] {
            assert_eq!(slice(text, start, end), part.as_bytes(), "{start} {end}");
        }
        assert_eq!(slice(b"", 0, -1), b"");
    }
}
