//! Search commands in a cluster with several shards.

use crate::command_table::CommandError;
use crate::commands::call::{Call, CommandResult};

/// Returns whether the command concerns the keys of other nodes.
pub(super) fn is_needed(call: &Call<'_>) -> bool {
    call.server.identity.cluster && !call.keys.is_replaying()
}

/// Runs the command on all shards.
pub(super) fn coordinate(_call: &mut Call<'_>) -> CommandResult {
    Err(CommandError::from_static("ERR search is not supported in cluster mode"))
}
