//! `md`: the meta command that deletes a key or marks its value as stale.

use pycluster_resp::Args;
use pycluster_store::keyspace::{Item, ItemState};

use super::options::{INVALID_OR_DUPLICATE_FLAG_ERROR, Options};
use super::reply_status;
use crate::call::{Call, CommandResult};
use crate::memcached::cas_token::{item_metadata, set_cas_token, set_item};
use crate::memcached::checked_key;
use crate::memcached::exptime::exptime_to_expiry;
use crate::memcached::fetch::set_exptime;
use crate::memcached::remove::remove;
use crate::memcached::store::put_text;
use crate::shared::string_value::string_value;

/// md key flags*
pub(in crate::memcached) fn delete(call: &mut Call<'_>, extra_args: Args<'_>) -> CommandResult {
    let options = Options::parse(extra_args, 1).map_err(|_| INVALID_OR_DUPLICATE_FLAG_ERROR)?;
    let key = checked_key(call, 1)?;
    call.suppress_verbatim_replication();
    call.server.await_deletion(call.session);
    if options.remove_value || options.stale {
        call.server.monitoring.stats.memcached.sets_without_value += 1;
    }
    let Some(entry) = call.keys.peek(&key) else {
        call.server.monitoring.stats.memcached.deletes.count(false);
        return reply_status(call, extra_args, &options, b"NF");
    };
    let expiry_ms = entry.expiry_ms();
    if options.remove_value || options.stale {
        string_value(&entry)?;
    }
    let cas = item_metadata(call, &key).unwrap_or_default().cas;
    if options.compare_cas.is_some_and(|number| number != cas || number == 0) {
        call.server.monitoring.stats.memcached.deletes.count(false);
        return reply_status(call, extra_args, &options, b"EX");
    }
    if options.remove_value {
        let new_expiry = exptime_to_expiry(call, options.ttl.unwrap_or_default());
        put_text(call, &key, b"", new_expiry, Item::with_flags(options.client_flags));
    }
    if options.stale {
        if let Some(seconds) = options.ttl.filter(|_| !options.remove_value || expiry_ms.is_some()) {
            set_exptime(call, &key, seconds);
        }
        let flags = item_metadata(call, &key).unwrap_or_default().flags;
        let item = Item { flags, state: ItemState::STALE, ..Item::default() };
        let item = match options.new_cas {
            Some(number) => item.with_client_cas(number),
            None => item.with_cas(call.keys.keyspace.cas_generator.next(call.now.unix_ms())),
        };
        set_item(call, &key, item);
        call.record_change_without_event(&key);
    } else if options.remove_value {
        if let Some(number) = options.new_cas {
            set_cas_token(call, &key, number);
        }
    } else {
        let is_removed = remove(call, &key);
        call.server.monitoring.stats.memcached.deletes.count(is_removed);
    }
    if options.quiet { Ok(()) } else { reply_status(call, extra_args, &options, b"HD") }
}
