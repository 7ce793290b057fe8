//! Pub/sub commands for channels, patterns and shard channels.

mod inspect;
mod publish;
mod subscribe;

use pycluster_protocol::{Flags, Group};

use crate::{Command, Handler};

const FLAGS: Flags = Flags::PUBSUB.union(Flags::LOADING).union(Flags::STALE);

const fn row(name: &'static str, arity: i32, handler: Handler, flags: Flags) -> Command {
    Command::new(name, arity, Group::PubSub, handler).flags(flags)
}

pub(super) const TABLES: &[&[Command]] = &[inspect::TABLE, publish::TABLE, subscribe::TABLE];
