//! Connection commands: AUTH, HELLO, PING, ECHO, RESET, QUIT and SELECT.

mod hello;
mod ping;
mod reset;
mod select;

use pycluster_protocol::{Flags, Group};

use crate::Command;

const BASE_FLAGS: Flags = Flags::LOADING.union(Flags::STALE).union(Flags::FAST);

/// Flags of the commands that are allowed before authentication.
const BEFORE_AUTH_FLAGS: Flags =
    BASE_FLAGS.union(Flags::NOSCRIPT).union(Flags::NO_AUTH).union(Flags::ALLOW_BUSY);

const fn row(name: &'static str, arity: i32, handler: crate::Handler, flags: Flags) -> Command {
    Command::new(name, arity, Group::Connection, handler).flags(flags)
}

pub(crate) const TABLES: &[&[Command]] = &[hello::TABLE, ping::TABLE, reset::TABLE, select::TABLE];
