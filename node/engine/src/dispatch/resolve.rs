//! Resolves a request to its command table entry and validates its arity.

use crate::clients::{Session, SessionFlags};
use crate::command_table::{CommandError, Entry, Flags};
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
    let entry = core.server.commands.registry.resolve_and_check_arity(entry, args)?;
    if session.flags.contains(SessionFlags::MONITOR) && entry.spec.flags.intersects(KEYSPACE_FLAGS) {
        return Err(CommandError::from_static("ERR Replica can't interact with the keyspace"));
    }
    Ok(entry)
}
