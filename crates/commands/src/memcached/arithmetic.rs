//! `incr` and `decr` on unsigned 64-bit counters.

use pycluster_config::EventClass;
use pycluster_protocol::CommandError;
use pycluster_resp::{Args, NOT_A_NUMBER_ERROR, parse_i64, parse_u64};
use pycluster_server::observe::HitCounts;
use pycluster_store::keyspace::{EntryRef, HashedKey, Item, ItemState, NewExpiry, NewValue, Value};

use super::cas_token::{replicate_item, set_item};
use super::store::replace_value;
use super::{checked_key, reply_line};
use crate::call::{Call, CommandResult};
use crate::shared::string_value::string_value;

const INVALID_DELTA_ERROR: CommandError =
    CommandError::from_static("CLIENT_ERROR invalid numeric delta argument");
const NON_NUMERIC_VALUE_ERROR: CommandError = CommandError::from_static(NOT_A_NUMBER_ERROR);

/// incr key value [noreply]
pub(super) fn incr(call: &mut Call<'_>, _extra_args: Args<'_>) -> CommandResult {
    incr_or_decr(call, true)
}

/// decr key value [noreply]
pub(super) fn decr(call: &mut Call<'_>, _extra_args: Args<'_>) -> CommandResult {
    incr_or_decr(call, false)
}

fn incr_or_decr(call: &mut Call<'_>, is_increment: bool) -> CommandResult {
    let key = checked_key(call, 1)?;
    let delta = parse_u64(call.args.get(2)).ok_or(INVALID_DELTA_ERROR)?;
    match apply_delta(call, &key, delta, is_increment)? {
        Some(number) => reply_line(call, itoa::Buffer::new().format(number).as_bytes()),
        None => {
            hit_counters(call, is_increment).count(false);
            reply_line(call, b"NOT_FOUND")
        }
    }
}

/// Returns the hit and miss counters of `incr` or `decr`.
pub(super) fn hit_counters<'a>(call: &'a mut Call<'_>, is_increment: bool) -> &'a mut HitCounts {
    let stats = &mut call.server.monitoring.stats.memcached;
    if is_increment { &mut stats.incrs } else { &mut stats.decrs }
}

/// Increments a counter, wrapping around at 2^64, or decrements it, stopping at 0. Returns the new value, or
/// `None` if the key does not exist.
///
/// # Errors
/// The stored value is not a number.
pub(super) fn apply_delta(
    call: &mut Call<'_>,
    key: &HashedKey<'_>,
    delta: u64,
    is_increment: bool,
) -> Result<Option<u64>, CommandError> {
    let Some(entry) = call.keys.read_for_write(key) else { return Ok(None) };
    let (old, is_canonical) = parse_counter(&entry)?;
    let item = entry.memcached_item();
    hit_counters(call, is_increment).count(true);
    let new = if is_increment { old.wrapping_add(delta) } else { old.saturating_sub(delta) };
    let Ok(signed) = i64::try_from(new) else {
        replace_value(call, key, itoa::Buffer::new().format(new).as_bytes(), item.flags);
        restore_item_state(call, key, item);
        return Ok(Some(new));
    };
    let mut database = call.keys.database_mut();
    if !database.set_int_in_place(key, signed) {
        database.set_modified_value(key, NewValue::Int(signed), NewExpiry::Keep);
    }
    call.record_change(EventClass::STRING, "incrby", key);
    if call.is_replicated {
        // Replicate as INCRBY or DECRBY if that gives the same result; otherwise as SET.
        let (name, difference) =
            if is_increment { (b"INCRBY", new.wrapping_sub(old)) } else { (b"DECRBY", old - new) };
        let mut digits = itoa::Buffer::new();
        if is_canonical && i64::try_from(difference).is_ok() {
            call.replicate(&[name, key.bytes, digits.format(difference).as_bytes()]);
        } else {
            call.replicate(&[b"SET", key.bytes, digits.format(new).as_bytes(), b"KEEPTTL"]);
            replicate_item(call, key, Item::with_flags(item.flags));
        }
    }
    restore_item_state(call, key, item);
    Ok(Some(new))
}

/// Restores the stale and lease flags, which an increment or decrement must not clear.
fn restore_item_state(call: &mut Call<'_>, key: &HashedKey<'_>, item: Item) {
    if item.state.intersects(ItemState::STALE | ItemState::LEASED) {
        set_item(call, key, item.with_cas(0));
    }
}

/// Parses a value as a counter. Also returns whether Redis would accept it as an integer.
fn parse_counter(entry: &EntryRef<'_>) -> Result<(u64, bool), CommandError> {
    parse_counter_value(string_value(entry)?)
}

fn parse_counter_value(value: Value<'_>) -> Result<(u64, bool), CommandError> {
    match value {
        Value::Int(value) => {
            u64::try_from(value).map(|value| (value, true)).map_err(|_| NON_NUMERIC_VALUE_ERROR)
        }
        Value::Bytes { bytes, .. } => parse_leading_number(bytes)
            .map(|value| (value, parse_i64(bytes).is_some()))
            .ok_or(NON_NUMERIC_VALUE_ERROR),
        Value::Large(_) => Err(NON_NUMERIC_VALUE_ERROR),
        Value::Compressed(_) => value.with_uncompressed(parse_counter_value),
    }
}

/// Parses the number at the start of `text` as memcached does: leading whitespace is skipped, and anything
/// after trailing whitespace is ignored. memcached itself pads numbers with spaces when they get shorter.
fn parse_leading_number(text: &[u8]) -> Option<u64> {
    let text = text.trim_ascii_start();
    let text = text.strip_prefix(b"+").unwrap_or(text);
    parse_u64(text.split(u8::is_ascii_whitespace).next()?)
}
