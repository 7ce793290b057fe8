//! WATCH and UNWATCH.

use pycluster_protocol::{Flags, KeyFlags, KeySpec};

use super::{FAST_FLAGS, row};
use crate::Command;
use crate::call::{Call, CommandResult};

/// WATCH key [key ...]. The dispatcher has already rejected WATCH inside a transaction.
fn watch(call: &mut Call<'_>) -> CommandResult {
    // First remove expired keys and replicate their removal, so that they count as missing from the start of
    // the watch.
    for index in 1..call.args.len() {
        let key = call.key(index);
        call.keys.exists(&key);
    }
    call.server.dispatch_changes(call.keys.keyspace);
    for index in 1..call.args.len() {
        let key = call.key(index);
        let existed = call.keys.exists(&key);
        call.server.watch(call.session, call.keys.db, &key, existed);
    }
    call.keys.keyspace.effects.track_removals = true;
    call.reply.ok();
    Ok(())
}

/// UNWATCH
fn unwatch(call: &mut Call<'_>) -> CommandResult {
    if let Some(mut transaction) = call.session.transaction.take() {
        call.server.unwatch(&mut transaction);
        call.session.transaction = Some(transaction);
    }
    call.reply.ok();
    Ok(())
}

pub(super) const TABLE: &[Command] = &[
    row("watch", -2, watch, FAST_FLAGS.union(Flags::NO_MULTI))
        .usage("key [key ...]")
        .keys(&[KeySpec::range(1, -1, 1, KeyFlags::RO)])
        .with_docs("2.2.0", "Abort the next EXEC if any of these keys changes before then."),
    row("unwatch", 1, unwatch, FAST_FLAGS).with_docs("2.2.0", "Stop watching all keys."),
];
