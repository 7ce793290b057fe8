//! `ms`: the meta command that stores a value.

use pycluster_protocol::CommandError;
use pycluster_resp::Args;
use pycluster_store::keyspace::{HashedKey, Item, ItemState, NewExpiry};

use super::options::Options;
use super::{append_cas_flag, append_flag, echo_flag};
use crate::call::{Call, CommandResult};
use crate::memcached::cas_token::{set_cas_token, set_item};
use crate::memcached::exptime::exptime_to_expiry;
use crate::memcached::store::{Mode, StoreResult, record_cas_stats, store};
use crate::memcached::{BAD_FORMAT_ERROR, checked_key};
use crate::shared::string_value::length_of;

/// Index of the first flag, after the key, the value and the length.
const FIRST_FLAG_INDEX: usize = 3;
const BAD_MODE_ERROR: CommandError = CommandError::from_static("CLIENT_ERROR invalid mode for ms M token");

/// ms key length flags*, followed by the value
pub(in crate::memcached) fn set(call: &mut Call<'_>, extra_args: Args<'_>) -> CommandResult {
    let options = Options::parse(extra_args, FIRST_FLAG_INDEX)?;
    let key = checked_key(call, 1)?;
    if key.bytes.is_empty() {
        return Err(BAD_FORMAT_ERROR);
    }
    let mut mode = match options.mode {
        None | Some(b'S' | b's') => Mode::Set,
        Some(b'E' | b'e') => Mode::Add,
        Some(b'A' | b'a') => Mode::Append,
        Some(b'P' | b'p') => Mode::Prepend,
        Some(b'R' | b'r') => Mode::Replace,
        Some(_) => return Err(BAD_MODE_ERROR),
    };
    let mut exptime = options.ttl.unwrap_or_default();
    let needs_old_item = options.compare_cas.is_some() || options.vivify.is_some();
    let found = if needs_old_item { call.keys.find_unexpired(&key) } else { None };
    let found = found.map(|entry| (call.keys.keyspace.memcached_item(&entry), entry.expiry_ms()));
    let stored = match (options.compare_cas, found, mode) {
        (Some(cas), _, Mode::Set | Mode::Replace) => {
            mode = Mode::Cas(cas);
            None
        }
        (Some(cas), Some((item, _)), Mode::Append | Mode::Prepend) if item.cas != cas || cas == 0 => {
            Some(StoreResult::CasMismatch)
        }
        (None, None, Mode::Append | Mode::Prepend) if options.vivify.is_some() => {
            (mode, exptime) = (Mode::Set, options.vivify.unwrap_or_default());
            None
        }
        _ => None,
    };
    let expiry = exptime_to_expiry(call, exptime);
    let stored = match (stored, mode, found) {
        (Some(stored), ..) => stored,
        (None, Mode::Cas(cas), Some((item, expiry_ms)))
            if options.stale && is_cas_token_older(call, cas, item) =>
        {
            store_stale(call, &key, &options, item, expiry_ms)?
        }
        _ => store(call, &key, mode, expiry, Item::with_flags(options.client_flags))?,
    };
    record_cas_stats(call, mode, stored);
    if let (StoreResult::Stored, Some(cas)) = (stored, options.new_cas) {
        set_cas_token(call, &key, cas);
    }
    if stored == StoreResult::Stored && options.quiet {
        return Ok(());
    }
    call.reply.raw(match stored {
        StoreResult::Stored => b"HD",
        StoreResult::NotStored => b"NS",
        StoreResult::CasMismatch => b"EX",
        StoreResult::NotFound => b"NF",
    });
    for flag in extra_args.iter_from(FIRST_FLAG_INDEX) {
        match flag.first() {
            Some(b'c') if stored == StoreResult::Stored && call.keys.exists(&key) => {
                append_cas_flag(call, &key)?
            }
            Some(b'c') => append_flag(call.reply, b'c', 0),
            Some(b's') => {
                let length = call.keys.find_unexpired(&key).map(|entry| length_of(entry.value()));
                let length =
                    length.filter(|_| stored == StoreResult::Stored).unwrap_or(call.args.get(2).len());
                append_flag(call.reply, b's', length);
            }
            _ => echo_flag(call.reply, extra_args, &options, flag)?,
        }
    }
    call.reply.raw(b"\r\n");
    Ok(())
}

/// Returns whether the given CAS token is older than the item's token. An item without a token is compared as
/// if it were assigned a token now.
fn is_cas_token_older(call: &mut Call<'_>, cas: u64, item: Item) -> bool {
    let current_cas =
        if item.cas == 0 { call.keys.keyspace.cas_generator.next(call.now.unix_ms()) } else { item.cas };
    0 < cas && cas < current_cas
}

/// Stores a value that was computed while the previous value was being invalidated. The new value is marked
/// as stale too.
fn store_stale(
    call: &mut Call<'_>,
    key: &HashedKey<'_>,
    options: &Options,
    old: Item,
    expiry_ms: Option<i64>,
) -> Result<StoreResult, CommandError> {
    let expiry = expiry_ms.map_or(NewExpiry::None, NewExpiry::At);
    let stored = store(call, key, Mode::Set, expiry, Item::with_flags(options.client_flags))?;
    let state = old.state & ItemState::LEASED | ItemState::STALE;
    set_item(call, key, Item { cas: 0, flags: options.client_flags, state });
    Ok(stored)
}
