//! LPOP and RPOP.

use pycluster_protocol::{CommandError, Flags, Group, KeyFlags, KeySpec};
use pycluster_resp::{Reply, parse_i64};
use pycluster_store::collections::list::End;
use pycluster_store::keyspace::HashedKey;

use super::edit::ListEdit;
use super::{notify_removed, reply_element};
use crate::Command;
use crate::call::{Call, CommandResult};

/// Records a pop from `end` of a list that now has `remaining` elements.
pub(super) fn notify_popped(call: &mut Call<'_>, end: End, key: &HashedKey<'_>, remaining: usize) {
    notify_removed(call, if end == End::Left { "lpop" } else { "rpop" }, key, remaining);
}

/// LPOP key [count]
fn lpop(call: &mut Call<'_>) -> CommandResult {
    pop(call, End::Left)
}

/// RPOP key [count]
fn rpop(call: &mut Call<'_>) -> CommandResult {
    pop(call, End::Right)
}

fn pop(call: &mut Call<'_>, end: End) -> CommandResult {
    let count = match call.args.len() {
        2 => None,
        3 => Some(parse_count(call.args.get(2))?),
        _ => return Err(CommandError::wrong_arity(call.spec.name)),
    };
    let key = call.key(1);
    let mut list = ListEdit::open(&mut call.keys, &call.server.config, &key)?;
    let pop_count = match (list.len(), count) {
        (0, None) => {
            call.reply.null();
            0
        }
        (0, Some(_)) => {
            call.reply.null_array();
            0
        }
        (_, None) => 1,
        (length, Some(count)) => {
            let count = count.min(length);
            call.reply.array(count);
            count
        }
    };
    if pop_count > 0 {
        pop_into_reply(&mut list, call.reply, end, pop_count);
        let remaining = list.len();
        notify_popped(call, end, &key, remaining);
    }
    Ok(())
}

/// Pops `count` elements from `end` and writes them without an array header. The list must have at least
/// `count` elements.
#[inline]
pub(super) fn pop_into_reply(list: &mut ListEdit<'_, '_>, reply: &mut Reply, end: End, count: usize) {
    let (start, towards) = match end {
        End::Left => (0, End::Right),
        End::Right => (list.len() - count, End::Left),
    };
    list.take_range(start, count, towards, |element| reply_element(reply, element));
    list.repack_if_small();
}

/// Parses a non-negative count.
fn parse_count(text: &[u8]) -> Result<usize, CommandError> {
    let count = parse_i64(text).and_then(|count| usize::try_from(count).ok());
    count.ok_or(CommandError::from_static("ERR value is out of range, must be positive"))
}

const POP_FLAGS: Flags = Flags::WRITE.union(Flags::FAST);
const POP_KEY: &[KeySpec] = &[KeySpec::one(1, KeyFlags::RW.union(KeyFlags::ACCESS).union(KeyFlags::DELETE))];

pub(super) const TABLE: &[Command] = &[
    Command::new("lpop", -2, Group::List, lpop)
        .flags(POP_FLAGS)
        .keys(POP_KEY)
        .usage("key [count]")
        .with_docs("1.0.0", "Pop elements from the head of a list."),
    Command::new("rpop", -2, Group::List, rpop)
        .flags(POP_FLAGS)
        .keys(POP_KEY)
        .usage("key [count]")
        .with_docs("1.0.0", "Pop elements from the tail of a list."),
];
