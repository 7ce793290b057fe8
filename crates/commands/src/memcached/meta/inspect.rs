//! The meta commands `mn` (no-op) and `me` (human-readable metadata of a key).

use pycluster_resp::Args;

use super::{idle_s, seconds_left};
use crate::call::{Call, CommandResult};
use crate::memcached::{checked_key, reply_line};

/// mn
pub(in crate::memcached) fn no_operation(call: &mut Call<'_>, _extra_args: Args<'_>) -> CommandResult {
    reply_line(call, b"MN")
}

/// me key [b]
pub(in crate::memcached) fn inspect(call: &mut Call<'_>, extra_args: Args<'_>) -> CommandResult {
    let key = checked_key(call, 1)?;
    call.server.monitoring.stats.memcached.meta_debugs += 1;
    let Some(entry) = call.keys.find_unexpired(&key) else { return reply_line(call, b"EN") };
    let last_access = idle_s(&call.keys.keyspace.access_clock, &entry).map(|idle_s| format!(" la={idle_s}"));
    let line = format!(
        " exp={}{} cas={} fetch={} cls=1 size={}",
        seconds_left(entry.expiry_ms(), call.now),
        last_access.unwrap_or_default(),
        call.keys.keyspace.memcached_item(&entry).cas,
        if entry.is_fetched() { "yes" } else { "no" },
        entry.memory_bytes(),
    );
    reply_line(call, &[b"ME ", extra_args.get(0), line.as_bytes()].concat())
}
