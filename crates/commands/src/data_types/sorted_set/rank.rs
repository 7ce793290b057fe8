//! ZRANK, ZREVRANK, ZCOUNT and ZLEXCOUNT.

use pycluster_protocol::{CommandError, Flags, Group, KeyFlags, KeySpec};
use pycluster_store::collections::sorted_set::{Boundary, Direction, ScoredMember};

use super::bounds::{LexRange, Range, ScoreRange};
use super::value::ZsetRef;
use crate::Command;
use crate::call::{Call, CommandResult};

/// ZRANK key member [WITHSCORE]
fn zrank(call: &mut Call<'_>) -> CommandResult {
    reply_rank(call, Direction::Ascending)
}

/// ZREVRANK key member [WITHSCORE]
fn zrevrank(call: &mut Call<'_>) -> CommandResult {
    reply_rank(call, Direction::Descending)
}

fn reply_rank(call: &mut Call<'_>, direction: Direction) -> CommandResult {
    let with_score = match call.args.len() {
        3 => false,
        4 if call.is_keyword(3, "WITHSCORE") => true,
        4 => return Err(CommandError::SYNTAX),
        _ => return Err(CommandError::wrong_arity(call.spec.name)),
    };
    let key = call.key(1);
    let member = call.args.get(2);
    let set = ZsetRef::read(&mut call.keys, &key)?;
    let Some((set, score)) = set.and_then(|set| set.score(member).map(|score| (set, score))) else {
        if with_score {
            call.reply.null_array();
        } else {
            call.reply.null();
        }
        return Ok(());
    };
    let rank = set.rank(&Boundary::At(ScoredMember { score, member }));
    let rank = if direction == Direction::Ascending { rank } else { set.len() - 1 - rank };
    if with_score {
        call.reply.array(2);
    }
    call.reply.integer(rank as i64);
    if with_score {
        call.reply.double(score);
    }
    Ok(())
}

/// ZCOUNT key min max
fn zcount(call: &mut Call<'_>) -> CommandResult {
    let range = Range::Scores(ScoreRange::parse(call.args.get(2), call.args.get(3))?);
    reply_count(call, range)
}

/// ZLEXCOUNT key min max
fn zlexcount(call: &mut Call<'_>) -> CommandResult {
    let range = Range::Lex(LexRange::parse(call.args.get(2), call.args.get(3))?);
    reply_count(call, range)
}

fn reply_count(call: &mut Call<'_>, range: Range<'_>) -> CommandResult {
    let key = call.key(1);
    let set = ZsetRef::read(&mut call.keys, &key)?;
    let count = set.map_or(0, |set| range.resolve(set, Direction::Ascending).1);
    call.reply.integer(count as i64);
    Ok(())
}

const READ_KEY: &[KeySpec] = &[KeySpec::one(1, KeyFlags::RO.union(KeyFlags::ACCESS))];
const FAST_READ_FLAGS: Flags = Flags::READONLY.union(Flags::FAST);

pub(super) const TABLE: &[Command] = &[
    Command::new("zrank", -3, Group::SortedSet, zrank)
        .flags(FAST_READ_FLAGS)
        .keys(READ_KEY)
        .usage("key member [WITHSCORE]")
        .with_docs("2.0.0", "Return a member's rank, counting from the lowest score."),
    Command::new("zrevrank", -3, Group::SortedSet, zrevrank)
        .flags(FAST_READ_FLAGS)
        .keys(READ_KEY)
        .usage("key member [WITHSCORE]")
        .with_docs("2.0.0", "Return a member's rank, counting from the highest score."),
    Command::new("zcount", 4, Group::SortedSet, zcount)
        .flags(FAST_READ_FLAGS)
        .keys(READ_KEY)
        .usage("key min max")
        .with_docs("2.0.0", "Count the members in a score range."),
    Command::new("zlexcount", 4, Group::SortedSet, zlexcount)
        .flags(FAST_READ_FLAGS)
        .keys(READ_KEY)
        .usage("key min max")
        .with_docs("2.8.9", "Count the members in a lexicographical range; all scores must be equal."),
];
