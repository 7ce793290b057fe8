//! SAVE, BGSAVE and LASTSAVE.

use pycluster_protocol::{Category, CommandError, Flags, Group};
use pycluster_server::clients::{SessionFlags, WaitReason};
use pycluster_server::persistence::snapshot::{Purpose, SaveError};
use pycluster_server::server::snapshots::{begin_bgsave as begin_save, cancel_snapshot};

use crate::Command;
use crate::call::{Call, CommandResult};

const SAVE_IN_PROGRESS_ERROR: &str = "ERR Background save already in progress";
const SAVE_STARTED_REPLY: &str = "Background saving started";

/// SAVE
///
/// Only the calling client waits. Other clients are served meanwhile, and their changes are not included in
/// the snapshot.
fn save(call: &mut Call<'_>) -> CommandResult {
    match begin_save(call.keys.keyspace, call.server) {
        Ok(()) => {}
        Err(SaveError::Busy(Purpose::Save)) => return Err(CommandError::from_static(SAVE_IN_PROGRESS_ERROR)),
        // Another snapshot is in progress. The save starts when that snapshot has finished.
        Err(SaveError::Busy(_)) => call.server.persistence.saves.scheduled = true,
        Err(SaveError::Io(_)) => return Err(CommandError::from_static("ERR")),
    }
    call.server.persistence.saves.add_waiter(call.session.key);
    call.session.waiting = WaitReason::Save;
    Ok(())
}

/// BGSAVE [SCHEDULE | CANCEL]
fn bgsave(call: &mut Call<'_>) -> CommandResult {
    let schedule = match call.args.len() {
        1 => false,
        2 if call.is_keyword(1, "SCHEDULE") => true,
        2 if call.is_keyword(1, "CANCEL") => return cancel_save(call),
        _ => return Err(CommandError::SYNTAX),
    };
    if call.server.persistence.saves.is_running() {
        return Err(CommandError::from_static(SAVE_IN_PROGRESS_ERROR));
    }
    if call.session.flags.contains(SessionFlags::IN_EXEC) {
        call.server.persistence.saves.scheduled = true;
        call.reply.simple("Background saving scheduled");
        return Ok(());
    }
    match begin_save(call.keys.keyspace, call.server) {
        Ok(()) => call.reply.simple(SAVE_STARTED_REPLY),
        Err(SaveError::Busy(_)) if schedule => {
            call.server.persistence.saves.scheduled = true;
            call.reply.simple("Background saving scheduled");
        }
        Err(SaveError::Busy(_)) => {
            return Err(CommandError::from_static(
                "ERR Another child process is active (AOF?): can't BGSAVE right now. Use BGSAVE SCHEDULE in order to \
                 schedule a BGSAVE whenever possible.",
            ));
        }
        Err(SaveError::Io(_)) => return Err(CommandError::from_static("ERR")),
    }
    Ok(())
}

fn cancel_save(call: &mut Call<'_>) -> CommandResult {
    if cancel_snapshot(call.keys.keyspace, call.server, Purpose::Save) {
        call.reply.simple("Background saving cancelled");
    } else if std::mem::take(&mut call.server.persistence.saves.scheduled) {
        call.reply.simple("Scheduled background saving cancelled");
    } else {
        return Err(CommandError::from_static(
            "ERR Background saving is currently not in progress or scheduled",
        ));
    }
    Ok(())
}

/// LASTSAVE
fn lastsave(call: &mut Call<'_>) -> CommandResult {
    call.reply.integer(call.server.persistence.saves.last_saved_s());
    Ok(())
}

const SAVE_FLAGS: Flags = Flags::ADMIN.union(Flags::NOSCRIPT).union(Flags::NO_ASYNC_LOADING);

pub(super) const TABLE: &[Command] = &[
    Command::new("save", 1, Group::Server, save)
        .flags(SAVE_FLAGS.union(Flags::NO_MULTI))
        .with_docs("1.0.0", "Write a snapshot to disk and reply when it is complete."),
    Command::new("bgsave", -1, Group::Server, bgsave)
        .flags(SAVE_FLAGS)
        .usage("[SCHEDULE | CANCEL]")
        .with_docs("1.0.0", "Write a snapshot to disk in the background."),
    Command::new("lastsave", 1, Group::Server, lastsave)
        .flags(Flags::LOADING.union(Flags::STALE).union(Flags::FAST))
        .with_categories(Category::ADMIN.union(Category::DANGEROUS))
        .tips(&["nondeterministic_output"])
        .with_docs("1.0.0", "Return the Unix time of the last successful save."),
];
