//! Commands that run and manage Lua scripts and function libraries.

mod eval;
mod fcall;
mod function;
mod proxy_scope;
mod run;
mod script;
mod script_calls;
#[cfg(test)]
mod tests;

use pycluster_protocol::{Flags, Group};

use crate::{Command, Handler};

/// Returns whether the argument is SYNC or ASYNC. The flush is immediate in both modes.
fn is_flush_mode(arg: &[u8]) -> bool {
    arg.eq_ignore_ascii_case(b"sync") || arg.eq_ignore_ascii_case(b"async")
}

const ALL_SHARDS_TIPS: &[&str] = &["request_policy:all_shards", "response_policy:all_succeeded"];
const ONE_SUCCEEDED_TIPS: &[&str] = &["request_policy:all_shards", "response_policy:one_succeeded"];
const WHILE_BUSY_FLAGS: Flags = Flags::NOSCRIPT.union(Flags::ALLOW_BUSY);

const fn row(name: &'static str, arity: i32, flags: Flags, handler: Handler) -> Command {
    Command::new(name, arity, Group::Scripting, handler).flags(flags)
}

pub(super) const TABLES: &[&[Command]] = &[eval::TABLE, fcall::TABLE, function::TABLE, script::TABLE];
