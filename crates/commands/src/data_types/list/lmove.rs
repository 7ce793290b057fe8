//! LMOVE, RPOPLPUSH and LMPOP.

use pycluster_config::EventClass;
use pycluster_protocol::{CommandError, Flags, Group, KeyFlags, KeySpec};
use pycluster_store::collections::list::End;
use pycluster_store::keyspace::HashedKey;

use super::edit::ListEdit;
use super::pop::{notify_popped, pop_into_reply};
use crate::Command;
use crate::call::{Call, CommandResult};
use crate::shared::multi_pop::MultiPop;

/// LMOVE source destination LEFT | RIGHT LEFT | RIGHT
fn lmove(call: &mut Call<'_>) -> CommandResult {
    let (from_end, to_end) = (parse_end(call, 3)?, parse_end(call, 4)?);
    move_and_reply(call, from_end, to_end)
}

/// RPOPLPUSH source destination
fn rpoplpush(call: &mut Call<'_>) -> CommandResult {
    move_and_reply(call, End::Right, End::Left)
}

fn move_and_reply(call: &mut Call<'_>, from_end: End, to_end: End) -> CommandResult {
    let (from, to) = (call.key(1), call.key(2));
    if !move_element(call, &from, from_end, &to, to_end)? {
        call.reply.null();
    }
    Ok(())
}

/// Parses argument `index` as LEFT or RIGHT.
///
/// # Errors
/// Any other argument is a syntax error.
pub(super) fn parse_end(call: &Call<'_>, index: usize) -> Result<End, CommandError> {
    if call.is_keyword(index, "LEFT") {
        Ok(End::Left)
    } else if call.is_keyword(index, "RIGHT") {
        Ok(End::Right)
    } else {
        Err(CommandError::SYNTAX)
    }
}

/// Pops an element from `from`, pushes it onto `to` (which may be the same list) and replies with it. Returns
/// false, without replying, if the source does not exist.
///
/// # Errors
/// WRONGTYPE if either key holds another type.
pub(super) fn move_element(
    call: &mut Call<'_>,
    from: &HashedKey<'_>,
    from_end: End,
    to: &HashedKey<'_>,
    to_end: End,
) -> Result<bool, CommandError> {
    let config = &call.server.config;
    let length = ListEdit::open(&mut call.keys, config, from)?.len();
    if length == 0 {
        return Ok(false);
    }
    ListEdit::open(&mut call.keys, config, to)?;
    let mut moved = Vec::new();
    let mut source = ListEdit::open(&mut call.keys, config, from)?;
    let index = if from_end == End::Left { 0 } else { length - 1 };
    let same = from.bytes == to.bytes;
    if same && length == 1 {
        // Popping the only element would delete the key and lose its expiry.
        let element = source.get().and_then(|list| list.iter(0, End::Right).next());
        moved = element.map_or(moved, |element| element.to_vec());
    } else {
        source.take_range(index, 1, End::Right, |element| moved = element.to_vec());
        if !same {
            source.repack_if_small();
        }
        ListEdit::open(&mut call.keys, config, to)?.push(to_end, &[&moved]);
    }
    // Both lists changed, but the move counts as a single change.
    let event = if to_end == End::Left { "lpush" } else { "rpush" };
    call.record_extra_event(EventClass::LIST, event, to);
    if same {
        let mut list = ListEdit::open(&mut call.keys, &call.server.config, to)?;
        list.repack_if_small();
    }
    notify_popped(call, from_end, from, if same { length } else { length - 1 });
    call.reply.bulk(&moved);
    Ok(true)
}

/// LMPOP numkeys key [key ...] LEFT | RIGHT [COUNT count]
fn lmpop(call: &mut Call<'_>) -> CommandResult {
    if !MultiPop::parse(call, 1, parse_end)?.pop(call, pop_from)? {
        call.reply.null_array();
    }
    Ok(())
}

/// Pops up to `count` elements from `end` and replies with the key and the elements. Returns false, without
/// replying, if the list does not exist.
///
/// # Errors
/// WRONGTYPE if the key holds another type.
pub(super) fn pop_from(
    call: &mut Call<'_>,
    key: &HashedKey<'_>,
    end: End,
    count: usize,
) -> Result<bool, CommandError> {
    let mut list = ListEdit::open(&mut call.keys, &call.server.config, key)?;
    if list.len() == 0 {
        return Ok(false);
    }
    let count = count.min(list.len());
    call.reply.array(2);
    call.reply.bulk(key.bytes);
    call.reply.array(count);
    pop_into_reply(&mut list, call.reply, end, count);
    let remaining = list.len();
    notify_popped(call, end, key, remaining);
    if call.is_replicated {
        call.replicate(&[pop_command_name(end), key.bytes, itoa::Buffer::new().format(count).as_bytes()]);
    }
    Ok(true)
}

/// Returns the name of the non-blocking pop command for `end`.
pub(super) fn pop_command_name(end: End) -> &'static [u8] {
    if end == End::Left { b"LPOP" } else { b"RPOP" }
}

pub(super) const MOVE_KEYS: &[KeySpec] = &[
    KeySpec::one(1, KeyFlags::RW.union(KeyFlags::ACCESS).union(KeyFlags::DELETE)),
    KeySpec::one(2, KeyFlags::RW.union(KeyFlags::INSERT)),
];

pub(super) const TABLE: &[Command] = &[
    Command::new("lmove", 5, Group::List, lmove)
        .flags(Flags::WRITE.union(Flags::DENYOOM))
        .keys(MOVE_KEYS)
        .usage("source destination <LEFT | RIGHT> <LEFT | RIGHT>")
        .with_docs(
            "6.2.0",
            "Move an element from either end of one list to either end of another, and return it.",
        ),
    Command::new("rpoplpush", 3, Group::List, rpoplpush)
        .flags(Flags::WRITE.union(Flags::DENYOOM))
        .keys(MOVE_KEYS)
        .usage("source destination")
        .with_docs("1.2.0", "Move the tail of one list to the head of another, and return it."),
    Command::new("lmpop", -4, Group::List, lmpop)
        .flags(Flags::WRITE)
        .keys(&[KeySpec::with_numkeys(1, 1, KeyFlags::RW.union(KeyFlags::ACCESS).union(KeyFlags::DELETE))])
        .usage("numkeys key [key ...] <LEFT | RIGHT> [COUNT count]")
        .with_docs("7.0.0", "Pop elements from the first non-empty list among the given keys."),
];

#[cfg(test)]
mod tests {
    use crate::testing::Node;

    #[test]
    fn lmove_increments_the_dirty_counter_once() {
        let mut node = Node::standalone();
        node.run("RPUSH a 1 2");
        for command in ["LMOVE a b LEFT LEFT", "RPOPLPUSH a b", "LMOVE b b LEFT RIGHT"] {
            let before = node.core.keyspace.stats.dirty;
            node.run(command);
            assert_eq!(node.core.keyspace.stats.dirty, before + 1, "{command}");
        }
    }
}
