//! Transactions: commands are queued and then run atomically, unless a watched key has changed.

mod exec;
#[cfg(test)]
mod tests;
mod watch;

use pycluster_protocol::{Flags, Group};

use crate::{Command, Handler};

const BASE_FLAGS: Flags = Flags::NOSCRIPT.union(Flags::LOADING).union(Flags::STALE);
const FAST_FLAGS: Flags = BASE_FLAGS.union(Flags::FAST).union(Flags::ALLOW_BUSY);

const fn row(name: &'static str, arity: i32, handler: Handler, flags: Flags) -> Command {
    Command::new(name, arity, Group::Transactions, handler).flags(flags)
}

pub(super) const TABLES: &[&[Command]] = &[exec::TABLE, watch::TABLE];
