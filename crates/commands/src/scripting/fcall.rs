//! FCALL and FCALL_RO, which call library functions.

use pycluster_protocol::{CommandError, Flags, Group, KeyFlags, KeySpec};

use super::run::{Source, parse_numkeys, resume, run};
use crate::Command;
use crate::call::{Call, CommandResult};

/// FCALL function numkeys [key ...] [arg ...]
fn fcall(call: &mut Call<'_>) -> CommandResult {
    call_function(call, false)
}

/// FCALL_RO function numkeys [key ...] [arg ...]
fn fcall_ro(call: &mut Call<'_>) -> CommandResult {
    call_function(call, true)
}

fn call_function(call: &mut Call<'_>, read_only: bool) -> CommandResult {
    if let Some(result) = resume(call) {
        return result;
    }
    let server = &mut *call.server;
    server.scripting.functions.sync_with(&server.scripting.libraries);
    if server.scripting.functions.find(call.args.get(1)).is_none() {
        return Err(CommandError::from_static("ERR Function not found"));
    }
    let keys = parse_numkeys(call, CommandError::from_static("ERR Bad number of keys provided"))?;
    run(call, Source::Function(call.args.get(1)), keys, read_only)
}

pub(super) const FLAGS: Flags =
    Flags::NOSCRIPT.union(Flags::STALE).union(Flags::SKIP_MONITOR).union(Flags::NO_MANDATORY_KEYS);
const WRITE_KEY_FLAGS: KeyFlags = KeyFlags::RW.union(KeyFlags::ACCESS).union(KeyFlags::UPDATE);

pub(super) const WRITE_KEYS: &[KeySpec] = &[KeySpec::with_numkeys(2, 1, WRITE_KEY_FLAGS)
    .notes("How a function uses its keys is unknown, so the widest access is assumed: RW and UPDATE")];
pub(super) const READ_KEYS: &[KeySpec] = &[KeySpec::with_numkeys(2, 1, KeyFlags::RO.union(KeyFlags::ACCESS))
    .notes("How a function uses its keys is unknown, so the widest read access is assumed: RO and ACCESS")];

pub(super) const TABLE: &[Command] = &[
    Command::new("fcall", -3, Group::Scripting, fcall)
        .flags(FLAGS)
        .keys(WRITE_KEYS)
        .usage("function numkeys [key [key ...]] [arg [arg ...]]")
        .with_docs("7.0.0", "Run a function."),
    Command::new("fcall_ro", -3, Group::Scripting, fcall_ro)
        .flags(FLAGS.union(Flags::READONLY))
        .keys(READ_KEYS)
        .usage("function numkeys [key [key ...]] [arg [arg ...]]")
        .with_docs("7.0.0", "Run a read-only function."),
];
