//! `md`: the meta command that deletes a key or marks its value as stale.

use super::answer_status;
use super::options::{BAD_FLAG, Options};
use crate::commands::call::{Call, CommandResult};
use crate::commands::memcached::checked_key;
use crate::commands::memcached::fetch::live_for;
use crate::commands::memcached::lifetime::expiry;
use crate::commands::memcached::number::{item_of, renumber, set_item};
use crate::commands::memcached::remove::remove;
use crate::commands::memcached::store::put_text;
use crate::commands::text::string_value;
use crate::keyspace::{Item, ItemState};
use crate::resp::Args;

/// md key flags*
pub(in crate::commands::memcached) fn delete(call: &mut Call<'_>, words: Args<'_>) -> CommandResult {
    let options = Options::parse(words, 1).map_err(|_| BAD_FLAG)?;
    let key = checked_key(call, 1)?;
    call.replicate_nothing();
    if options.without_value || options.stale {
        call.server.stats.memcached.sets_without_value += 1;
    }
    let Some(entry) = call.keys.peek(&key) else {
        call.server.stats.memcached.deletes.count(false);
        return answer_status(call, words, &options, b"NF");
    };
    let expiry_ms = entry.expiry_ms();
    if options.without_value || options.stale {
        string_value(&entry)?;
    }
    let cas = item_of(call, &key).unwrap_or_default().cas;
    if options.number.is_some_and(|number| number != cas || number == 0) {
        call.server.stats.memcached.deletes.count(false);
        return answer_status(call, words, &options, b"EX");
    }
    if options.without_value {
        let lives = expiry(call, options.ttl.unwrap_or_default());
        put_text(call, &key, b"", lives, Item::with_flags(options.client_flags));
    }
    if options.stale {
        if let Some(seconds) = options.ttl.filter(|_| !options.without_value || expiry_ms.is_some()) {
            live_for(call, &key, seconds);
        }
        let flags = item_of(call, &key).unwrap_or_default().flags;
        let item = Item { flags, state: ItemState::STALE, ..Item::default() };
        let item = match options.new_number {
            Some(number) => item.with_chosen_number(number),
            None => item.with_number(call.keys.keyspace.cas_clock.next(call.now.unix_ms())),
        };
        set_item(call, &key, item);
        call.altered(&key);
    } else if options.without_value {
        if let Some(number) = options.new_number {
            renumber(call, &key, number);
        }
    } else {
        let is_removed = remove(call, &key);
        call.server.stats.memcached.deletes.count(is_removed);
    }
    if options.quiet { Ok(()) } else { answer_status(call, words, &options, b"HD") }
}
