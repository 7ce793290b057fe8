//! Storage commands: `set`, `add`, `replace`, `append`, `prepend` and `cas`.

use pycluster_config::EventClass;
use pycluster_protocol::CommandError;
use pycluster_resp::{self as resp, Args, parse_i64, parse_u64};
use pycluster_store::keyspace::{HashedKey, Item, NewExpiry, NewValue};

use super::cas_token::replicate_item;
use super::exptime::{exptime_to_expiry, parse_exptime};
use super::remove::remove;
use super::{BAD_FORMAT_ERROR, checked_key, reply_line};
use crate::call::{Call, CommandResult};
use crate::shared::expiry::remove_as_expired;
use crate::shared::string_value::{bytes_of, length_of, new_value, string_value};

pub(super) const VALUE_TOO_LARGE_ERROR: CommandError = CommandError::from_static(resp::TOO_LARGE_ERROR);

/// How a value is stored, and under which condition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mode {
    Set,
    /// Store only if the key does not exist.
    Add,
    /// Store only if the key exists.
    Replace,
    /// Append to the existing value.
    Append,
    /// Prepend to the existing value.
    Prepend,
    /// Store only if the existing value still has this CAS token.
    Cas(u64),
}

/// The result of a storage command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StoreResult {
    Stored,
    /// The condition was not met.
    NotStored,
    /// The CAS token does not match.
    CasMismatch,
    /// The key of a compare-and-swap does not exist.
    NotFound,
}

/// set key flags exptime bytes [noreply]
pub(super) fn set(call: &mut Call<'_>, extra_args: Args<'_>) -> CommandResult {
    run_storage_command(call, extra_args, Mode::Set)
}

/// add key flags exptime bytes [noreply]
pub(super) fn add(call: &mut Call<'_>, extra_args: Args<'_>) -> CommandResult {
    run_storage_command(call, extra_args, Mode::Add)
}

/// replace key flags exptime bytes [noreply]
pub(super) fn replace(call: &mut Call<'_>, extra_args: Args<'_>) -> CommandResult {
    run_storage_command(call, extra_args, Mode::Replace)
}

/// append key flags exptime bytes [noreply]
pub(super) fn append(call: &mut Call<'_>, extra_args: Args<'_>) -> CommandResult {
    run_storage_command(call, extra_args, Mode::Append)
}

/// prepend key flags exptime bytes [noreply]
pub(super) fn prepend(call: &mut Call<'_>, extra_args: Args<'_>) -> CommandResult {
    run_storage_command(call, extra_args, Mode::Prepend)
}

/// cas key flags exptime bytes cas-token [noreply]
pub(super) fn cas(call: &mut Call<'_>, extra_args: Args<'_>) -> CommandResult {
    let cas_token = parse_u64(extra_args.get(3)).ok_or(BAD_FORMAT_ERROR)?;
    run_storage_command(call, extra_args, Mode::Cas(cas_token))
}

fn run_storage_command(call: &mut Call<'_>, extra_args: Args<'_>, mode: Mode) -> CommandResult {
    let key = checked_key(call, 1)?;
    let flags =
        parse_u64(extra_args.get(0)).and_then(|flags| u32::try_from(flags).ok()).ok_or(BAD_FORMAT_ERROR)?;
    let seconds = parse_exptime(extra_args.get(1)).ok_or(BAD_FORMAT_ERROR)?;
    let expiry = exptime_to_expiry(call, seconds);
    let stored = store(call, &key, mode, expiry, Item::with_flags(flags))?;
    record_cas_stats(call, mode, stored);
    reply_line(
        call,
        match stored {
            StoreResult::Stored => b"STORED",
            StoreResult::NotStored => b"NOT_STORED",
            StoreResult::CasMismatch => b"EXISTS",
            StoreResult::NotFound => b"NOT_FOUND",
        },
    )
}

/// Updates the CAS statistics if the request was a compare-and-swap.
pub(super) fn record_cas_stats(call: &mut Call<'_>, mode: Mode, stored: StoreResult) {
    if let Mode::Cas(_) = mode {
        let stats = &mut call.server.monitoring.stats.memcached;
        match stored {
            StoreResult::CasMismatch => stats.cas_mismatches += 1,
            _ => stats.cas.count(stored == StoreResult::Stored),
        }
    }
}

/// Stores argument 2 as the value, if `mode` allows it.
///
/// # Errors
/// The value is too large, or the key holds another type.
pub(super) fn store(
    call: &mut Call<'_>,
    key: &HashedKey<'_>,
    mode: Mode,
    expiry: NewExpiry,
    item: Item,
) -> Result<StoreResult, CommandError> {
    if mode == Mode::Set
        && let Some(entry) = call.keys.find_unexpired(key)
    {
        // Clients see a key of another type as a miss and then store a value. That must not overwrite a list,
        // for example.
        string_value(&entry)?;
    }
    let length_max = call.server.config.item_size_max;
    if call.args.get(2).len() as u64 > length_max {
        if mode == Mode::Set {
            // The old value would have been replaced, so it is now stale.
            remove(call, key);
        }
        call.server.monitoring.stats.memcached.too_large += 1;
        return Err(VALUE_TOO_LARGE_ERROR);
    }
    let clock = call.keys.keyspace.cas_generator;
    let found = if mode == Mode::Set { None } else { call.keys.read_for_write(key) };
    if let Some(entry) = &found {
        string_value(entry)?;
    }
    match (mode, found) {
        (Mode::Add, Some(_)) | (Mode::Replace | Mode::Append | Mode::Prepend, None) => {
            return Ok(StoreResult::NotStored);
        }
        (Mode::Cas(_), None) => return Ok(StoreResult::NotFound),
        (Mode::Cas(cas_token), Some(entry))
            if cas_token == 0 || clock.clear_invalid_cas(entry.memcached_item()).cas != cas_token =>
        {
            return Ok(StoreResult::CasMismatch);
        }
        (Mode::Append | Mode::Prepend, Some(entry)) => {
            let (old, flags, addition) =
                (string_value(&entry)?, entry.memcached_item().flags, call.args.get(2));
            if (length_of(old) + addition.len()) as u64 > length_max {
                call.server.monitoring.stats.memcached.too_large += 1;
                return Ok(StoreResult::NotStored);
            }
            if mode == Mode::Append {
                // Redis's APPEND has the same effect, regardless of the item metadata.
                call.keys.append(key, addition);
                call.record_change(EventClass::STRING, "append", key);
                call.replicate(&[b"APPEND", key.bytes, addition]);
            } else {
                let combined = [addition, &bytes_of(old)].concat();
                replace_value(call, key, &combined, flags);
            }
            return Ok(StoreResult::Stored);
        }
        _ => {}
    }
    match expiry {
        // The value is already expired, so no client could read it.
        NewExpiry::At(deadline_ms) if call.keys.is_already_expired(deadline_ms) => {
            remove_as_expired(call, key)
        }
        _ => {
            put(call, key, (new_value(call.args, 2), call.args.get(2)), expiry, item);
            if mode == Mode::Add && matches!(expiry, NewExpiry::At(_)) {
                call.keys.database_mut().mark_as_lock(key, call.args.get(2));
            }
        }
    }
    Ok(StoreResult::Stored)
}

/// Stores `text`, encoded as an integer if possible.
pub(super) fn put_text(call: &mut Call<'_>, key: &HashedKey<'_>, text: &[u8], expiry: NewExpiry, item: Item) {
    put(call, key, (parse_i64(text).map_or(NewValue::Bytes(text), NewValue::Int), text), expiry, item);
}

/// Stores a value. `bytes` is its string form, for replication.
#[inline]
fn put(
    call: &mut Call<'_>,
    key: &HashedKey<'_>,
    (value, bytes): (NewValue<'_>, &[u8]),
    expiry: NewExpiry,
    item: Item,
) {
    if item.is_default() {
        call.keys.set(key, value, expiry);
    } else {
        call.keys.set_with_item(key, value, expiry, item);
    }
    call.record_change(EventClass::STRING, "set", key);
    if let NewExpiry::At(_) = expiry {
        call.record_extra_event(EventClass::GENERIC, "expire", key);
    }
    if !call.is_replicated || (item.is_default() && expiry == NewExpiry::None && call.args.get(0) == b"set") {
        return;
    }
    let mut digits = itoa::Buffer::new();
    match expiry {
        NewExpiry::At(deadline_ms) => {
            call.replicate(&[b"SET", key.bytes, bytes, b"PXAT", digits.format(deadline_ms).as_bytes()]);
        }
        NewExpiry::None | NewExpiry::Keep => call.replicate(&[b"SET", key.bytes, bytes]),
    }
    replicate_item(call, key, item);
}

/// Replaces a value with a value derived from the old one. The expiry and flags are kept.
pub(super) fn replace_value(call: &mut Call<'_>, key: &HashedKey<'_>, value: &[u8], flags: u32) {
    let item = Item::with_flags(flags);
    call.keys.set_with_item(key, NewValue::Bytes(value), NewExpiry::Keep, item);
    call.record_change(EventClass::STRING, "set", key);
    call.replicate(&[b"SET", key.bytes, value, b"KEEPTTL"]);
    replicate_item(call, key, item);
}
