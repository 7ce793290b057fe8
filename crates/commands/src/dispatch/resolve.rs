//! Resolves a request to its command table entry and validates its arity.

use pycluster_protocol::{CommandError, Entry, Flags};
use pycluster_resp::Args;
use pycluster_server::Core;
use pycluster_server::clients::{Session, SessionFlags};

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
