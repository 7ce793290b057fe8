//! Retrieval and touch commands: `get`, `gets`, `gat`, `gats` and `touch`.

use pycluster_config::EventClass;
use pycluster_protocol::CommandError;
use pycluster_resp::{Args, Reply};
use pycluster_store::keyspace::{EntryRef, HashedKey, Item, NewExpiry, Value, ValueType};

use super::cas_token::ensure_cas_token;
use super::exptime::{exptime_to_expiry, parse_exptime};
use super::{checked_key, reply_line};
use crate::call::{Call, CommandResult};
use crate::shared::expiry::remove_as_expired;
use crate::shared::string_value::{length_of, string_value};

/// The number of keys prefetched together, so that their CPU cache misses overlap.
const PREFETCH_KEYS: usize = 16;
const BAD_EXPTIME_ERROR: CommandError = CommandError::from_static("CLIENT_ERROR invalid exptime argument");

/// get key [key ...]
pub(super) fn get(call: &mut Call<'_>, _extra_args: Args<'_>) -> CommandResult {
    get_all::<false>(call)
}

/// gets key [key ...]
pub(super) fn gets(call: &mut Call<'_>, _extra_args: Args<'_>) -> CommandResult {
    get_all::<true>(call)
}

fn get_all<const WITH_CAS: bool>(call: &mut Call<'_>) -> CommandResult {
    let count = call.args.len();
    for first in (1..count).step_by(PREFETCH_KEYS) {
        let end = count.min(first + PREFETCH_KEYS);
        if count > 2 {
            let database = call.keys.database();
            (first..end).for_each(|index| database.prefetch(&call.key(index)));
            (first..end).for_each(|index| _ = database.prefetch_entry(&call.key(index)));
        }
        for index in first..end {
            let key = checked_key(call, index)?;
            get_one::<WITH_CAS>(call, &key)?;
        }
    }
    reply_line(call, b"END")
}

/// Writes a key's value, or returns false on a miss. A key of another type is a miss, as in MGET: an error
/// would fail all keys of the request, and clients would treat it as a server failure.
#[inline]
fn get_one<const WITH_CAS: bool>(call: &mut Call<'_>, key: &HashedKey<'_>) -> Result<bool, CommandError> {
    let Some(entry) = call.keys.read_and_mark_fetched(key).filter(is_string) else { return Ok(false) };
    if !WITH_CAS {
        write_value(call.reply, &entry, None);
        return Ok(true);
    }
    let cas = ensure_cas_token(call, key)?;
    let found = call.keys.find_unexpired(key);
    if let Some(entry) = &found {
        write_value(call.reply, entry, Some(cas));
    }
    Ok(found.is_some())
}

/// Returns whether the entry is a string, the only type that memcached clients can read.
#[inline]
pub(super) fn is_string(entry: &EntryRef<'_>) -> bool {
    entry.value_type() == ValueType::String
}

/// Writes `VALUE key flags length [cas]` and the value.
#[inline]
fn write_value(reply: &mut Reply, entry: &EntryRef<'_>, number: Option<u64>) {
    let value = entry.value();
    let out = reply.raw_buffer();
    out.extend_from_slice(b"VALUE ");
    out.extend_from_slice(entry.key());
    let mut digits = itoa::Buffer::new();
    for number in [Some(entry.memcached_item().flags.into()), Some(length_of(value) as u64), number]
        .into_iter()
        .flatten()
    {
        out.push(b' ');
        out.extend_from_slice(digits.format(number).as_bytes());
    }
    out.extend_from_slice(b"\r\n");
    write_data_line(reply, value);
}

/// Writes a value followed by CRLF.
#[inline]
pub(super) fn write_data_line(reply: &mut Reply, value: Value<'_>) {
    write_data(reply, value);
    reply.raw(b"\r\n");
}

/// Writes the raw bytes of a value.
#[inline]
pub(super) fn write_data(reply: &mut Reply, value: Value<'_>) {
    match value {
        Value::Bytes { bytes, .. } => reply.raw(bytes),
        Value::Int(value) => reply.raw(itoa::Buffer::new().format(value).as_bytes()),
        Value::Large(value) => reply.raw_shared(value),
        Value::Compressed(frame) => frame.with_value(|bytes| reply.raw(bytes)),
    }
}

/// gat exptime key [key ...]. Called once per key.
pub(super) fn gat(call: &mut Call<'_>, extra_args: Args<'_>) -> CommandResult {
    get_and_touch::<false>(call, extra_args)
}

/// gats exptime key [key ...]. Called once per key.
pub(super) fn gats(call: &mut Call<'_>, extra_args: Args<'_>) -> CommandResult {
    get_and_touch::<true>(call, extra_args)
}

fn get_and_touch<const WITH_CAS: bool>(call: &mut Call<'_>, extra_args: Args<'_>) -> CommandResult {
    let seconds = parse_exptime(extra_args.get(0)).ok_or(BAD_EXPTIME_ERROR)?;
    let key = checked_key(call, 1)?;
    call.suppress_verbatim_replication();
    let is_found = get_one::<WITH_CAS>(call, &key)?;
    call.server.monitoring.stats.memcached.count_get_and_touch(is_found);
    if is_found {
        set_exptime(call, &key, seconds);
    }
    Ok(())
}

/// touch key exptime [noreply]
pub(super) fn touch(call: &mut Call<'_>, extra_args: Args<'_>) -> CommandResult {
    let key = checked_key(call, 1)?;
    let seconds = parse_exptime(extra_args.get(0)).ok_or(BAD_EXPTIME_ERROR)?;
    if find_for_touch(call, &key)?.is_none() {
        return reply_line(call, b"NOT_FOUND");
    }
    set_exptime(call, &key, seconds);
    reply_line(call, b"TOUCHED")
}

/// Looks up the item whose expiry is about to change, and counts the hit or miss.
///
/// # Errors
/// The key holds another type.
pub(super) fn find_for_touch(call: &mut Call<'_>, key: &HashedKey<'_>) -> Result<Option<Item>, CommandError> {
    call.suppress_verbatim_replication();
    let found = call.keys.read_for_touch(key);
    found.as_ref().map(string_value).transpose()?;
    let item = found.map(|entry| entry.memcached_item());
    call.server.monitoring.stats.memcached.touches.count(item.is_some());
    Ok(item)
}

/// Applies a memcached expiration time to a key, if it exists.
pub(super) fn set_exptime(call: &mut Call<'_>, key: &HashedKey<'_>, seconds: i64) {
    let Some(old_ms) = call.keys.find_unexpired(key).map(|entry| entry.expiry_ms()) else { return };
    match exptime_to_expiry(call, seconds) {
        NewExpiry::At(deadline_ms) if call.keys.is_already_expired(deadline_ms) => {
            remove_as_expired(call, key)
        }
        NewExpiry::At(deadline_ms) => {
            call.keys.set_expiry(key, Some(deadline_ms));
            call.record_change(EventClass::GENERIC, "expire", key);
            call.replicate_expiry(key, deadline_ms);
        }
        NewExpiry::None | NewExpiry::Keep if old_ms.is_some() => {
            call.keys.set_expiry(key, None);
            call.record_change(EventClass::GENERIC, "persist", key);
            call.replicate(&[b"PERSIST", key.bytes]);
        }
        NewExpiry::None | NewExpiry::Keep => {}
    }
}
