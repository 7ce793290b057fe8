//! Helpers for reading, creating and replying with string values.

use std::borrow::Cow;

use pycluster_protocol::CommandError;
use pycluster_resp::{Args, Reply, parse_i64};
use pycluster_store::keyspace::{EntryRef, NewValue, Value, ValueType};

use crate::call::CommandResult;

/// Maximum length of a 64-bit integer in decimal, including the sign.
const INTEGER_BYTES_MAX: usize = 20;

/// Returns the string value of an entry.
///
/// # Errors
/// WRONGTYPE if the key holds another type.
#[inline]
pub(crate) fn string_value<'a>(entry: &EntryRef<'a>) -> Result<Value<'a>, CommandError> {
    if entry.value_type() == ValueType::String { Ok(entry.value()) } else { Err(CommandError::WRONG_TYPE) }
}

/// Writes an entry's string value as a bulk string.
#[inline]
pub(crate) fn reply_value(reply: &mut Reply, entry: &EntryRef<'_>) -> CommandResult {
    reply_string(reply, string_value(entry)?);
    Ok(())
}

/// Writes a value as a bulk string.
#[inline]
pub(crate) fn reply_string(reply: &mut Reply, value: Value<'_>) {
    match value {
        Value::Bytes { bytes, .. } => reply.bulk(bytes),
        Value::Int(value) => reply.bulk_integer(value),
        Value::Large(value) => reply.bulk_shared(value),
        Value::Compressed(frame) => frame.with_value(|bytes| reply.bulk(bytes)),
    }
}

/// Converts an argument to a value for storing. A canonical integer is stored as an integer, and a large
/// argument is not copied.
#[inline]
pub(crate) fn new_value(args: Args<'_>, index: usize) -> NewValue<'_> {
    let bytes = args.get(index);
    if bytes.len() <= INTEGER_BYTES_MAX
        && let Some(value) = parse_i64(bytes)
    {
        return NewValue::Int(value);
    }
    match args.large_arg(index) {
        Some(large) => NewValue::Large(large.clone()),
        None => NewValue::Bytes(bytes),
    }
}

/// Returns the length of a string in bytes, as STRLEN does.
#[inline]
pub(crate) fn length_of(value: Value<'_>) -> usize {
    match value {
        Value::Int(value) => itoa::Buffer::new().format(value).len(),
        Value::Bytes { bytes, .. } => bytes.len(),
        Value::Large(bytes) => bytes.len(),
        Value::Compressed(frame) => frame.value_len(),
    }
}

/// Returns the bytes of a string.
pub(crate) fn bytes_of(value: Value<'_>) -> Cow<'_, [u8]> {
    match value {
        Value::Int(value) => Cow::Owned(itoa::Buffer::new().format(value).as_bytes().to_vec()),
        Value::Bytes { bytes, .. } => Cow::Borrowed(bytes),
        Value::Large(bytes) => Cow::Borrowed(bytes.as_slice()),
        Value::Compressed(frame) => Cow::Owned(frame.to_vec()),
    }
}

/// Returns a string as an integer, if the string is an integer in canonical form.
#[inline]
pub(crate) fn integer_of(value: Value<'_>) -> Option<i64> {
    match value {
        Value::Int(value) => Some(value),
        Value::Bytes { bytes, .. } => parse_i64(bytes),
        Value::Large(_) | Value::Compressed(_) => None,
    }
}
