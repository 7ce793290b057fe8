//! Blocking sorted set commands: BZPOPMIN, BZPOPMAX and BZMPOP.

use pycluster_protocol::{Flags, Group, KeyFlags, KeySpec, Timeout};
use pycluster_server::clients::WakeCondition;
use pycluster_store::collections::sorted_set::Direction;
use pycluster_store::keyspace::ValueType;

use super::edit::ZsetEdit;
use super::remove::{notify_popped, parse_min_or_max, pop_command_name, pop_from, pop_members};
use super::value::ZsetRef;
use crate::Command;
use crate::call::{Call, CommandResult};
use crate::shared::multi_pop::MultiPop;

const WAIT_FOR_SORTED_SET: WakeCondition =
    WakeCondition { value_type: ValueType::SortedSet, wake_on_delete: false };

/// BZPOPMIN key [key ...] timeout
fn bzpopmin(call: &mut Call<'_>) -> CommandResult {
    pop_or_block(call, Direction::Ascending)
}

/// BZPOPMAX key [key ...] timeout
fn bzpopmax(call: &mut Call<'_>) -> CommandResult {
    pop_or_block(call, Direction::Descending)
}

fn pop_or_block(call: &mut Call<'_>, from: Direction) -> CommandResult {
    let last = call.args.len() - 1;
    let timeout = Timeout::from_seconds(call.args.get(last), call.now)?;
    for index in 1..last {
        let key = call.key(index);
        let mut set = ZsetEdit::open(&mut call.keys, &call.server.config, &key)?;
        let length = set.get().map_or(0, ZsetRef::len);
        if length == 0 {
            continue;
        }
        call.reply.array(3);
        call.reply.bulk(key.bytes);
        pop_members(&mut set, length, from, 1, |found| {
            call.reply.bulk(found.member);
            call.reply.double(found.score);
        });
        let key_deleted = set.delete_if_empty();
        notify_popped(call, from, &key, key_deleted);
        call.replicate(&[pop_command_name(from), key.bytes]);
        return Ok(());
    }
    call.block_on_keys(1..last, WAIT_FOR_SORTED_SET, timeout, [])
}

/// BZMPOP timeout numkeys key [key ...] MIN | MAX [COUNT count]
fn bzmpop(call: &mut Call<'_>) -> CommandResult {
    let pop = MultiPop::parse(call, 2, parse_min_or_max)?;
    let timeout = Timeout::from_seconds(call.args.get(1), call.now)?;
    if pop.pop(call, pop_from)? {
        return Ok(());
    }
    call.block_on_keys(pop.keys, WAIT_FOR_SORTED_SET, timeout, [])
}

const FLAGS: Flags = Flags::WRITE.union(Flags::BLOCKING);
const POP_KEY_FLAGS: KeyFlags = KeyFlags::RW.union(KeyFlags::ACCESS).union(KeyFlags::DELETE);

pub(super) const TABLE: &[Command] = &[
    Command::new("bzpopmin", -3, Group::SortedSet, bzpopmin)
        .flags(FLAGS.union(Flags::FAST))
        .keys(&[KeySpec::range(1, -2, 1, POP_KEY_FLAGS)])
        .usage("key [key ...] timeout")
        .with_docs(
            "5.0.0",
            "Pop the lowest-scoring member of the first non-empty sorted set, blocking while all are \
             empty.",
        ),
    Command::new("bzpopmax", -3, Group::SortedSet, bzpopmax)
        .flags(FLAGS.union(Flags::FAST))
        .keys(&[KeySpec::range(1, -2, 1, POP_KEY_FLAGS)])
        .usage("key [key ...] timeout")
        .with_docs(
            "5.0.0",
            "Pop the highest-scoring member of the first non-empty sorted set, blocking while all are \
             empty.",
        ),
    Command::new("bzmpop", -5, Group::SortedSet, bzmpop)
        .flags(FLAGS)
        .keys(&[KeySpec::with_numkeys(2, 1, POP_KEY_FLAGS)])
        .usage("timeout numkeys key [key ...] <MIN | MAX> [COUNT count]")
        .with_docs("7.0.0", "Pop members from the first non-empty sorted set, blocking while all are empty."),
];
