//! SAVE, BGSAVE and LASTSAVE.

use crate::clients::{SessionFlags, Waiting};
use crate::command_table::{Category, CommandError, Flags, Group};
use crate::commands::Command;
use crate::commands::call::{Call, CommandResult};
use crate::server::snapshots::{begin as begin_save, cancel};
use crate::snapshot::{Purpose, SaveError};

const IN_PROGRESS: &str = "ERR Background save already in progress";
const STARTED: &str = "Background saving started";

/// SAVE
///
/// Only the calling client waits. Other clients are served meanwhile, and their changes are not included in
/// the snapshot.
fn save(call: &mut Call<'_>) -> CommandResult {
    match begin_save(call.keys.keyspace, call.server) {
        Ok(()) => {}
        Err(SaveError::Busy(Purpose::Save)) => return Err(CommandError::from_static(IN_PROGRESS)),
        // Another snapshot is in progress. The save starts when that one has finished.
        Err(SaveError::Busy(_)) => call.server.saves.scheduled = true,
        Err(SaveError::Io(_)) => return Err(CommandError::from_static("ERR")),
    }
    call.server.saves.wait(call.session.key);
    call.session.waiting = Waiting::Save;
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
    if call.server.saves.is_running() {
        return Err(CommandError::from_static(IN_PROGRESS));
    }
    if call.session.flags.contains(SessionFlags::IN_EXEC) {
        call.server.saves.scheduled = true;
        call.reply.simple("Background saving scheduled");
        return Ok(());
    }
    match begin_save(call.keys.keyspace, call.server) {
        Ok(()) => call.reply.simple(STARTED),
        Err(SaveError::Busy(_)) if schedule => {
            call.server.saves.scheduled = true;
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
    if cancel(call.keys.keyspace, call.server, Purpose::Save) {
        call.reply.simple("Background saving cancelled");
    } else if std::mem::take(&mut call.server.saves.scheduled) {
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
    call.reply.integer(call.server.saves.last_saved_s());
    Ok(())
}

const SAVING: Flags = Flags::ADMIN.union(Flags::NOSCRIPT).union(Flags::NO_ASYNC_LOADING);

pub(super) const TABLE: &[Command] = &[
    Command::new("save", 1, Group::Server, save)
        .flags(SAVING.union(Flags::NO_MULTI))
        .about("1.0.0", "Write a snapshot to disk and reply when it is complete."),
    Command::new("bgsave", -1, Group::Server, bgsave)
        .flags(SAVING)
        .usage("[SCHEDULE | CANCEL]")
        .about("1.0.0", "Write a snapshot to disk in the background."),
    Command::new("lastsave", 1, Group::Server, lastsave)
        .flags(Flags::LOADING.union(Flags::STALE).union(Flags::FAST))
        .with_categories(Category::ADMIN.union(Category::DANGEROUS))
        .tips(&["nondeterministic_output"])
        .about("1.0.0", "Return the Unix time of the last successful save."),
];
