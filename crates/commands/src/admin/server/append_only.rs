//! BGREWRITEAOF.

use pycluster_protocol::{Category, CommandError, Flags, Group};
use pycluster_server::clients::SessionFlags;

use crate::Command;
use crate::call::{Call, CommandResult};

/// BGREWRITEAOF
fn bgrewriteaof(call: &mut Call<'_>) -> CommandResult {
    let in_transaction = call.session.flags.contains(SessionFlags::IN_EXEC);
    let is_deferred = in_transaction || call.server.persistence.snapshots.running.is_some();
    let aof = &mut call.server.persistence.aof;
    if aof.rewrites.is_running() {
        return Err(CommandError::from_static(
            "ERR Background append only file rewriting already in progress",
        ));
    }
    aof.rewrites.scheduled = true;
    call.reply.simple(if is_deferred {
        "Background append only file rewriting scheduled"
    } else {
        "Background append only file rewriting started"
    });
    Ok(())
}

pub(super) const TABLE: &[Command] = &[Command::new("bgrewriteaof", 1, Group::Server, bgrewriteaof)
    .flags(Flags::ADMIN.union(Flags::NOSCRIPT).union(Flags::NO_ASYNC_LOADING))
    .with_categories(Category::ADMIN.union(Category::DANGEROUS))
    .with_docs("1.0.0", "Compact the append-only file in the background.")];
