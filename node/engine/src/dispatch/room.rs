//! Memory for what a command adds.

use crate::command_table::{CommandError, Flags};
use crate::evict::weigh_newcomer;
use crate::memory_limit;
use crate::server::Core;

/// Evict until the memory limit is kept, before a command with these flags runs.
///
/// # Errors
/// There is nothing to evict, and the command may add something.
#[inline]
pub(super) fn make_room(core: &mut Core, flags: Flags) -> Result<(), CommandError> {
    weigh_newcomer(&mut core.keyspace);
    if memory_limit::is_exceeded(&core.keyspace, &core.server) && !core.server.loading.is_active() {
        evict(core, flags)?;
    }
    Ok(())
}

/// The same for what clients have sent that is no whole command yet.
#[inline]
pub fn make_room_for_input(core: &mut Core) {
    // It is refused when it is whole, if it has to be.
    let _ = make_room(core, Flags::empty());
}

#[cold]
fn evict(core: &mut Core, flags: Flags) -> Result<(), CommandError> {
    let Core { keyspace, server, evictor } = core;
    let result = memory_limit::make_room(keyspace, server, evictor.as_mut());
    server.settle(keyspace);
    match result {
        Ok(_) => Ok(()),
        Err(_) if !flags.contains(Flags::DENYOOM) => Ok(()),
        Err(_) => Err(CommandError::OUT_OF_MEMORY),
    }
}
