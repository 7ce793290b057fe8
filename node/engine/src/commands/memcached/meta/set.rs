//! `ms`: the meta command that stores a value.

use super::options::Options;
use super::{add, add_number, echo};
use crate::command_table::CommandError;
use crate::commands::call::{Call, CommandResult};
use crate::commands::memcached::lifetime::expiry;
use crate::commands::memcached::number::{renumber, set_item};
use crate::commands::memcached::store::{Mode, Stored, count_cas, store};
use crate::commands::memcached::{BAD_FORMAT, checked_key};
use crate::commands::text::length_of;
use crate::keyspace::{HashedKey, Item, ItemState, NewExpiry};
use crate::resp::Args;

/// Index of the first flag, after the key, the value and the length.
const FLAGS: usize = 3;
const BAD_MODE: CommandError = CommandError::text("CLIENT_ERROR invalid mode for ms M token");

/// ms key length flags*, followed by the value
pub(in crate::commands::memcached) fn set(call: &mut Call<'_>, words: Args<'_>) -> CommandResult {
    let options = Options::parse(words, FLAGS)?;
    let key = checked_key(call, 1)?;
    if key.bytes.is_empty() {
        return Err(BAD_FORMAT);
    }
    let mut mode = match options.mode {
        None | Some(b'S' | b's') => Mode::Set,
        Some(b'E' | b'e') => Mode::Add,
        Some(b'A' | b'a') => Mode::Append,
        Some(b'P' | b'p') => Mode::Prepend,
        Some(b'R' | b'r') => Mode::Replace,
        Some(_) => return Err(BAD_MODE),
    };
    let mut lives = options.ttl.unwrap_or_default();
    let is_old_asked_for = options.number.is_some() || options.vivify.is_some();
    let found = if is_old_asked_for { call.keys.glance(&key) } else { None };
    let found = found.map(|entry| (call.keys.keyspace.item(&entry), entry.expiry_ms()));
    let stored = match (options.number, found, mode) {
        (Some(number), _, Mode::Set | Mode::Replace) => {
            mode = Mode::Cas(number);
            None
        }
        (Some(number), Some((item, _)), Mode::Append | Mode::Prepend)
            if item.cas != number || number == 0 =>
        {
            Some(Stored::Changed)
        }
        (None, None, Mode::Append | Mode::Prepend) if options.vivify.is_some() => {
            (mode, lives) = (Mode::Set, options.vivify.unwrap_or_default());
            None
        }
        _ => None,
    };
    let expiry = expiry(call, lives);
    let stored = match (stored, mode, found) {
        (Some(stored), ..) => stored,
        (None, Mode::Cas(number), Some((item, expiry_ms)))
            if options.stale && is_older(call, number, item) =>
        {
            store_stale(call, &key, &options, item, expiry_ms)?
        }
        _ => store(call, &key, mode, expiry, Item::with_flags(options.client_flags))?,
    };
    count_cas(call, mode, stored);
    if let (Stored::Yes, Some(number)) = (stored, options.new_number) {
        renumber(call, &key, number);
    }
    if stored == Stored::Yes && options.quiet {
        return Ok(());
    }
    call.reply.raw(match stored {
        Stored::Yes => b"HD",
        Stored::No => b"NS",
        Stored::Changed => b"EX",
        Stored::Missing => b"NF",
    });
    for word in words.iter_from(FLAGS) {
        match word.first() {
            Some(b'c') if stored == Stored::Yes && call.keys.exists(&key) => add_number(call, &key)?,
            Some(b'c') => add(call.reply, b'c', 0),
            Some(b's') => {
                let length = call.keys.glance(&key).map(|entry| length_of(entry.value()));
                let length = length.filter(|_| stored == Stored::Yes).unwrap_or(call.args.get(2).len());
                add(call.reply, b's', length);
            }
            _ => echo(call.reply, words, &options, word)?,
        }
    }
    call.reply.raw(b"\r\n");
    Ok(())
}

/// Returns whether the given CAS token is older than the item's. An item without a token is compared as if it
/// got one now.
fn is_older(call: &mut Call<'_>, number: u64, item: Item) -> bool {
    let own = if item.cas == 0 { call.keys.keyspace.cas_clock.next(call.now.unix_ms()) } else { item.cas };
    0 < number && number < own
}

/// Stores a value that was computed while the previous value was being invalidated. The new value is marked
/// as stale too.
fn store_stale(
    call: &mut Call<'_>,
    key: &HashedKey<'_>,
    options: &Options,
    old: Item,
    expiry_ms: Option<i64>,
) -> Result<Stored, CommandError> {
    let expiry = expiry_ms.map_or(NewExpiry::None, NewExpiry::At);
    let stored = store(call, key, Mode::Set, expiry, Item::with_flags(options.client_flags))?;
    let state = old.state & ItemState::LEASED | ItemState::STALE;
    set_item(call, key, Item { cas: 0, flags: options.client_flags, state });
    Ok(stored)
}
