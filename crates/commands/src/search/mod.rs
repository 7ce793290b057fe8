//! The `FT.*` commands. `local.rs` works on this node's keys, and `sharded.rs` involves the other shards.

mod definitions;
mod local;
mod queries;
mod redisearch;
mod shard_part;
mod sharded;

use pycluster_protocol::{Category, Flags, Group};

use super::call::{Call, CommandResult};
use super::{Command, Handler};

/// The command tables of all submodules.
pub(super) const TABLES: &[&[Command]] =
    &[definitions::TABLE, queries::TABLE, redisearch::TABLE, shard_part::TABLE];

const fn row(name: &'static str, arity: i32, flags: Flags, handler: Handler) -> Command {
    Command::new(name, arity, Group::Module, handler).flags(flags).with_categories(Category::SEARCH)
}

/// Runs `local_handler`, unless the command concerns other shards too.
fn route(call: &mut Call<'_>, local_handler: Handler) -> CommandResult {
    local::check_database(call)?;
    if sharded::is_needed(call) { sharded::coordinate(call) } else { local_handler(call) }
}
