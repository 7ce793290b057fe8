//! The meta commands `mn` (no-op) and `me` (human-readable metadata of a key).

use super::{idle_s, seconds_left};
use crate::commands::call::{Call, CommandResult};
use crate::commands::memcached::{answer, checked_key};
use crate::resp::Args;

/// mn
pub(in crate::commands::memcached) fn no_operation(call: &mut Call<'_>, _words: Args<'_>) -> CommandResult {
    answer(call, b"MN")
}

/// me key [b]
pub(in crate::commands::memcached) fn inspect(call: &mut Call<'_>, words: Args<'_>) -> CommandResult {
    let key = checked_key(call, 1)?;
    call.server.stats.memcached.inspections += 1;
    let Some(entry) = call.keys.glance(&key) else { return answer(call, b"EN") };
    let line = format!(
        " exp={} la={} cas={} fetch={} cls=1 size={}",
        seconds_left(entry.expiry_ms(), call.now),
        idle_s(&call.keys.keyspace.access_clock, &entry),
        call.keys.keyspace.item(&entry).cas,
        if entry.is_fetched() { "yes" } else { "no" },
        entry.memory_bytes(),
    );
    answer(call, &[b"ME ", words.get(0), line.as_bytes()].concat())
}
