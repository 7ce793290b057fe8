//! `delete` and `flush_all`.

use pycluster_config::EventClass;
use pycluster_protocol::CommandError;
use pycluster_resp::Args;
use pycluster_store::keyspace::{HashedKey, NewExpiry, encode_flush_record};

use super::exptime::{exptime_to_expiry, parse_exptime};
use super::{checked_key, reply_line};
use crate::admin::server::database::flushdb;
use crate::call::{Call, CommandResult};

const USAGE_ERROR: CommandError =
    CommandError::from_static("CLIENT_ERROR bad command line format.  Usage: delete <key> [noreply]");

/// delete key [0] [noreply]
pub(super) fn delete(call: &mut Call<'_>, extra_args: Args<'_>) -> CommandResult {
    // Some old clients send a time argument, which must be 0.
    let (first, second) = (extra_args.get(0), extra_args.get(1));
    match extra_args.len() {
        0 => {}
        1 if first == b"0" || first == b"noreply" => {}
        2 if first == b"0" && second == b"noreply" => {}
        _ => return Err(USAGE_ERROR),
    }
    let key = checked_key(call, 1)?;
    let is_removed = remove(call, &key);
    call.server.monitoring.stats.memcached.deletes.count(is_removed);
    reply_line(call, if is_removed { b"DELETED" } else { b"NOT_FOUND" })
}

/// Removes a key. Returns false if it does not exist.
pub(super) fn remove(call: &mut Call<'_>, key: &HashedKey<'_>) -> bool {
    call.server.await_deletion(call.session);
    let is_removed = call.keys.remove(key);
    if is_removed {
        call.record_change(EventClass::GENERIC, "del", key);
        call.replicate(&[b"DEL", key.bytes]);
    }
    is_removed
}

/// flush_all [delay] [noreply]
pub(super) fn flush_all(call: &mut Call<'_>, extra_args: Args<'_>) -> CommandResult {
    let delay = match extra_args.get(0) {
        b"" => 0,
        b"noreply" if extra_args.len() == 1 => 0,
        arg => {
            parse_exptime(arg).ok_or(CommandError::from_static("CLIENT_ERROR invalid exptime argument"))?
        }
    };
    flush_after(call, delay)?;
    reply_line(call, b"OK")
}

/// Flushes the database now, or at the expiration time `delay`.
pub(super) fn flush_after(call: &mut Call<'_>, delay: i64) -> CommandResult {
    call.server.monitoring.stats.memcached.flushes += 1;
    if let NewExpiry::At(end_ms) = exptime_to_expiry(call, delay) {
        // memcached's clock counts seconds, and memcached flushes the items stored before the last second of
        // the delay. A delay of one second therefore flushes immediately.
        let at_ms = end_ms - 1_000;
        if at_ms > call.now.unix_ms() {
            schedule_flush(call, Some(at_ms));
            call.server.await_deletion(call.session);
            return Ok(());
        }
    }
    let mark = call.reply.mark();
    flushdb(call)?;
    call.reply.truncate(mark);
    call.replicate(&[b"FLUSHDB"]);
    // Cancel any pending flush, so that items stored from now on are kept.
    schedule_flush(call, None);
    Ok(())
}

/// Schedules a flush of the database at a Unix time in milliseconds, replacing any pending one. `None`
/// cancels it.
fn schedule_flush(call: &mut Call<'_>, at_ms: Option<i64>) {
    let db = call.session.db;
    if call.keys.keyspace.scheduled_flushes.schedule(db, at_ms) || at_ms.is_some() {
        call.dirty += 1;
        call.replicate(&[b"ECHO", &encode_flush_record(db, at_ms)]);
    }
}
