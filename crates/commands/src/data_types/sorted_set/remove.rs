//! Commands that remove sorted set members: ZREM, ZREMRANGEBY*, ZPOPMIN, ZPOPMAX and ZMPOP.

use pycluster_config::EventClass;
use pycluster_protocol::{CommandError, Flags, Group, KeyFlags, KeySpec};
use pycluster_resp::parse_i64;
use pycluster_store::collections::sorted_set::{Direction, ScoredMember};
use pycluster_store::keyspace::HashedKey;

use super::bounds::{LexRange, Range, ScoreRange};
use super::edit::ZsetEdit;
use super::value::ZsetRef;
use super::{reply_pair, write_pairs_header};
use crate::Command;
use crate::call::{Call, CommandResult};
use crate::shared::multi_pop::MultiPop;

/// ZREMRANGEBYRANK key start stop
fn zremrangebyrank(call: &mut Call<'_>) -> CommandResult {
    let range = Range::parse_ranks(call.args.get(2), call.args.get(3))?;
    remove_range(call, range, "zremrangebyrank")
}

/// ZREMRANGEBYSCORE key min max
fn zremrangebyscore(call: &mut Call<'_>) -> CommandResult {
    let range = Range::Scores(ScoreRange::parse(call.args.get(2), call.args.get(3))?);
    remove_range(call, range, "zremrangebyscore")
}

/// ZREMRANGEBYLEX key min max
fn zremrangebylex(call: &mut Call<'_>) -> CommandResult {
    let range = Range::Lex(LexRange::parse(call.args.get(2), call.args.get(3))?);
    remove_range(call, range, "zremrangebylex")
}

fn remove_range(call: &mut Call<'_>, range: Range<'_>, event: &'static str) -> CommandResult {
    let key = call.key(1);
    let mut set = ZsetEdit::open(&mut call.keys, &call.server.config, &key)?;
    let (first, count) = set.get().map_or((0, 0), |set| range.resolve(set, Direction::Ascending));
    if count > 0 {
        set.remove_range(first, count, Direction::Ascending, |_| ());
        let key_deleted = set.delete_if_empty();
        notify_removed(call, event, &key, key_deleted);
    }
    call.reply.integer(count as i64);
    Ok(())
}

/// ZPOPMIN key [count]
fn zpopmin(call: &mut Call<'_>) -> CommandResult {
    pop(call, Direction::Ascending)
}

/// ZPOPMAX key [count]
fn zpopmax(call: &mut Call<'_>) -> CommandResult {
    pop(call, Direction::Descending)
}

fn pop(call: &mut Call<'_>, from: Direction) -> CommandResult {
    let requested = match call.args.len() {
        2 => None,
        3 => {
            let count = parse_i64(call.args.get(2)).and_then(|count| usize::try_from(count).ok());
            Some(count.ok_or(CommandError::from_static("ERR value is out of range, must be positive"))?)
        }
        _ => return Err(CommandError::SYNTAX),
    };
    let key = call.key(1);
    let mut set = ZsetEdit::open(&mut call.keys, &call.server.config, &key)?;
    let length = set.get().map_or(0, ZsetRef::len);
    let count = length.min(requested.unwrap_or(1));
    if count == 0 {
        call.reply.array(0);
        return Ok(());
    }
    if requested.is_some() {
        write_pairs_header(call.reply, count);
        pop_members(&mut set, length, from, count, |found| reply_pair(call.reply, found.member, found.score));
    } else {
        // Without a count, the reply is a flat pair in both RESP2 and RESP3.
        call.reply.array(2);
        pop_members(&mut set, length, from, count, |found| {
            call.reply.bulk(found.member);
            call.reply.double(found.score);
        });
    }
    let key_deleted = set.delete_if_empty();
    notify_popped(call, from, &key, key_deleted);
    Ok(())
}

/// Pops `count` members from a set of `length` members, lowest scores first for `Direction::Ascending` and
/// highest first for `Direction::Descending`.
pub(super) fn pop_members(
    set: &mut ZsetEdit<'_, '_>,
    length: usize,
    from: Direction,
    count: usize,
    visit: impl FnMut(ScoredMember<'_>),
) {
    let first = if from == Direction::Ascending { 0 } else { length - count };
    set.remove_range(first, count, from, visit);
}

/// Records a pop from a sorted set. `key_deleted` is true if the pop deleted the key.
pub(super) fn notify_popped(call: &mut Call<'_>, from: Direction, key: &HashedKey<'_>, key_deleted: bool) {
    notify_removed(call, if from == Direction::Ascending { "zpopmin" } else { "zpopmax" }, key, key_deleted);
}

/// ZMPOP numkeys key [key ...] MIN | MAX [COUNT count]
fn zmpop(call: &mut Call<'_>) -> CommandResult {
    if !MultiPop::parse(call, 1, parse_min_or_max)?.pop(call, pop_from)? {
        call.reply.null_array();
    }
    Ok(())
}

/// Parses argument `index` as MIN or MAX.
///
/// # Errors
/// Any other argument is a syntax error.
pub(super) fn parse_min_or_max(call: &Call<'_>, index: usize) -> Result<Direction, CommandError> {
    if call.is_keyword(index, "MIN") {
        Ok(Direction::Ascending)
    } else if call.is_keyword(index, "MAX") {
        Ok(Direction::Descending)
    } else {
        Err(CommandError::SYNTAX)
    }
}

/// Pops up to `count` members from one end and replies with the key and the members. Returns false, without
/// replying, if the set does not exist.
///
/// # Errors
/// WRONGTYPE if the key holds another type.
pub(super) fn pop_from(
    call: &mut Call<'_>,
    key: &HashedKey<'_>,
    from: Direction,
    count: usize,
) -> Result<bool, CommandError> {
    let mut set = ZsetEdit::open(&mut call.keys, &call.server.config, key)?;
    let length = set.get().map_or(0, ZsetRef::len);
    let count = length.min(count);
    if count == 0 {
        return Ok(false);
    }
    call.reply.array(2);
    call.reply.bulk(key.bytes);
    call.reply.array(count);
    pop_members(&mut set, length, from, count, |found| {
        // Nested pairs in both RESP2 and RESP3.
        call.reply.array(2);
        call.reply.bulk(found.member);
        call.reply.double(found.score);
    });
    let key_deleted = set.delete_if_empty();
    notify_popped(call, from, key, key_deleted);
    if call.is_replicated {
        call.replicate(&[pop_command_name(from), key.bytes, itoa::Buffer::new().format(count).as_bytes()]);
    }
    Ok(true)
}

/// Returns the name of the non-blocking pop command for this end of the set.
pub(super) fn pop_command_name(from: Direction) -> &'static [u8] {
    if from == Direction::Ascending { b"ZPOPMIN" } else { b"ZPOPMAX" }
}

const REMOVE_KEY: &[KeySpec] = &[KeySpec::one(1, KeyFlags::RW.union(KeyFlags::DELETE))];
const POP_KEY_FLAGS: KeyFlags = KeyFlags::RW.union(KeyFlags::ACCESS).union(KeyFlags::DELETE);
const POP_KEY: &[KeySpec] = &[KeySpec::one(1, POP_KEY_FLAGS)];

/// Records a removal from a sorted set, plus a `del` event if the key was deleted.
pub(super) fn notify_removed(
    call: &mut Call<'_>,
    event: &'static str,
    key: &HashedKey<'_>,
    key_deleted: bool,
) {
    call.record_change(EventClass::SORTED_SET, event, key);
    if key_deleted {
        call.record_extra_event(EventClass::GENERIC, "del", key);
    }
}

/// ZREM key member [member ...]
fn zrem(call: &mut Call<'_>) -> CommandResult {
    let key = call.key(1);
    let mut set = ZsetEdit::open(&mut call.keys, &call.server.config, &key)?;
    let mut removed = 0;
    let mut key_deleted = false;
    for member in call.args.iter_from(2) {
        if set.is_missing() {
            break;
        }
        if set.remove(member) {
            removed += 1;
            key_deleted = set.delete_if_empty();
        }
    }
    if removed > 0 {
        notify_removed(call, "zrem", &key, key_deleted);
    }
    call.reply.integer(removed);
    Ok(())
}

pub(super) const TABLE: &[Command] = &[
    Command::new("zremrangebyrank", 4, Group::SortedSet, zremrangebyrank)
        .flags(Flags::WRITE)
        .keys(REMOVE_KEY)
        .usage("key start stop")
        .with_docs("2.0.0", "Remove the members in a rank range."),
    Command::new("zremrangebyscore", 4, Group::SortedSet, zremrangebyscore)
        .flags(Flags::WRITE)
        .keys(REMOVE_KEY)
        .usage("key min max")
        .with_docs("1.2.0", "Remove the members in a score range."),
    Command::new("zremrangebylex", 4, Group::SortedSet, zremrangebylex)
        .flags(Flags::WRITE)
        .keys(REMOVE_KEY)
        .usage("key min max")
        .with_docs("2.8.9", "Remove the members in a lexicographical range; all scores must be equal."),
    Command::new("zpopmin", -2, Group::SortedSet, zpopmin)
        .flags(Flags::WRITE.union(Flags::FAST))
        .keys(POP_KEY)
        .usage("key [count]")
        .with_docs("5.0.0", "Pop the members with the lowest scores."),
    Command::new("zpopmax", -2, Group::SortedSet, zpopmax)
        .flags(Flags::WRITE.union(Flags::FAST))
        .keys(POP_KEY)
        .usage("key [count]")
        .with_docs("5.0.0", "Pop the members with the highest scores."),
    Command::new("zmpop", -4, Group::SortedSet, zmpop)
        .flags(Flags::WRITE)
        .keys(&[KeySpec::with_numkeys(1, 1, POP_KEY_FLAGS)])
        .usage("numkeys key [key ...] <MIN | MAX> [COUNT count]")
        .with_docs("7.0.0", "Pop members from the first non-empty sorted set among the given keys."),
    Command::new("zrem", -3, Group::SortedSet, zrem)
        .flags(Flags::WRITE.union(Flags::FAST))
        .keys(&[KeySpec::one(1, KeyFlags::RW.union(KeyFlags::DELETE))])
        .usage("key member [member ...]")
        .with_docs("1.2.0", "Remove members from a sorted set."),
];
