//! Resolves a request to its command table entry and validates its arity.

use super::reject::unknown_command_error;
use crate::clients::{Session, SessionFlags};
use crate::command_table::{CommandError, Entry, Flags};
use crate::commands::resolve_subcommand;
use crate::resp::Args;
use crate::server::Core;

/// The flags of commands that read or write keys.
const KEYSPACE_FLAGS: Flags = Flags::READONLY.union(Flags::WRITE).union(Flags::MAY_REPLICATE);

/// Resolves the command, and checks its arity and that this client may send it.
#[inline(always)]
pub(super) fn resolve(
    core: &Core,
    session: &Session,
    args: Args<'_>,
    entry: Option<Entry>,
) -> Result<Entry, CommandError> {
    core.server.check_authenticated(session, entry)?;
    let entry = resolve_and_check_arity(entry, args)?;
    if session.flags.contains(SessionFlags::MONITOR) && entry.spec.flags.intersects(KEYSPACE_FLAGS) {
        return Err(CommandError::from_static("ERR Replica can't interact with the keyspace"));
    }
    Ok(entry)
}

/// Resolves the subcommand, if any, and checks the number of arguments.
///
/// # Errors
/// The command or subcommand is unknown, or has the wrong number of arguments.
#[inline(always)]
pub fn resolve_and_check_arity(entry: Option<Entry>, args: Args<'_>) -> Result<Entry, CommandError> {
    let Some(first) = entry else {
        return Err(unknown_command_error(args));
    };
    let entry = resolve_subcommand(first, args)
        .ok_or_else(|| CommandError::unknown_subcommand(first.spec.name, args.get(1)))?;
    if !entry.spec.accepts_arg_count(args.len()) {
        return Err(CommandError::wrong_arity(entry.spec.name));
    }
    Ok(entry)
}
