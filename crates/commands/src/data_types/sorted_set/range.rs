//! ZRANGE and its variants.

use pycluster_protocol::{CommandError, Flags, Group, KeyFlags, KeySpec};
use pycluster_store::collections::sorted_set::{Direction, ScoredMember};

use super::bounds::{LexRange, Range, ScoreRange};
use super::store::store;
use super::value::ZsetRef;
use super::{reply_pair, write_pairs_header};
use crate::Command;
use crate::call::{Call, CommandResult};

/// The kind of range.
#[derive(Clone, Copy, PartialEq, Eq)]
enum RangeKind {
    Rank,
    Score,
    Lex,
}

/// The options that a command's name implies. A field that is `None` may be set by an argument.
#[derive(Clone, Copy)]
struct ImpliedOptions {
    kind: Option<RangeKind>,
    direction: Option<Direction>,
    /// The result is stored with its scores, so WITHSCORES is not accepted.
    is_store: bool,
}

/// A parsed range query.
struct Query<'a> {
    range: Range<'a>,
    direction: Direction,
    with_scores: bool,
    offset: i64,
    /// A negative value means unlimited.
    limit: i64,
}

impl<'a> Query<'a> {
    /// Parses the arguments that follow the key at index `key`.
    fn parse(call: &Call<'a>, key: usize, implied: ImpliedOptions) -> Result<Self, CommandError> {
        let args = call.args;
        let ImpliedOptions { mut kind, mut direction, is_store } = implied;
        let (mut with_scores, mut offset, mut limit) = (false, 0, -1);
        let mut index = key + 3;
        while index < args.len() {
            if !is_store && call.is_keyword(index, "WITHSCORES") {
                with_scores = true;
            } else if call.is_keyword(index, "LIMIT") && index + 2 < args.len() {
                (offset, limit) = (call.parse_integer(index + 1)?, call.parse_integer(index + 2)?);
                index += 2;
            } else if direction.is_none() && call.is_keyword(index, "REV") {
                direction = Some(Direction::Descending);
            } else if kind.is_none() && call.is_keyword(index, "BYLEX") {
                kind = Some(RangeKind::Lex);
            } else if kind.is_none() && call.is_keyword(index, "BYSCORE") {
                kind = Some(RangeKind::Score);
            } else {
                return Err(CommandError::SYNTAX);
            }
            index += 1;
        }
        let (kind, direction) = (kind.unwrap_or(RangeKind::Rank), direction.unwrap_or(Direction::Ascending));
        if limit != -1 && kind == RangeKind::Rank {
            return Err(CommandError::from_static(
                "ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX",
            ));
        }
        if with_scores && kind == RangeKind::Lex {
            return Err(CommandError::from_static(
                "ERR syntax error, WITHSCORES not supported in combination with BYLEX",
            ));
        }
        let (start, end) = (args.get(key + 1), args.get(key + 2));
        let (low, high) = if direction == Direction::Ascending { (start, end) } else { (end, start) };
        let range = match kind {
            RangeKind::Rank => Range::parse_ranks(start, end)?,
            RangeKind::Score => Range::Scores(ScoreRange::parse(low, high)?),
            RangeKind::Lex => Range::Lex(LexRange::parse(low, high)?),
        };
        Ok(Self { range, direction, with_scores, offset, limit })
    }

    /// Returns the starting rank and the number of members to return in the query's direction.
    fn resolve(&self, set: ZsetRef<'_>) -> (usize, usize) {
        let (first, count) = self.range.resolve(set, self.direction);
        let skipped = if let Ok(offset) = usize::try_from(self.offset) {
            offset
        } else if set.is_skiplist() {
            // Redis's skiplist treats a negative offset as counting from the other end of the range.
            usize::try_from(self.offset.saturating_add(count as i64)).unwrap_or(count)
        } else {
            count
        };
        let Some(remaining) = count.checked_sub(skipped).filter(|remaining| *remaining > 0) else {
            return (0, 0);
        };
        let begin = match self.direction {
            Direction::Ascending => first + skipped,
            Direction::Descending => first + count - 1 - skipped,
        };
        (begin, usize::try_from(self.limit).map_or(remaining, |limit| remaining.min(limit)))
    }
}

fn range(call: &mut Call<'_>, implied: ImpliedOptions) -> CommandResult {
    let query = Query::parse(call, 1, implied)?;
    let key = call.key(1);
    let Some(set) = ZsetRef::read(&mut call.keys, &key)? else {
        call.reply.array(0);
        return Ok(());
    };
    let (begin, count) = query.resolve(set);
    let members = set.iter(begin, query.direction).take(count);
    if query.with_scores {
        write_pairs_header(call.reply, count);
        members.for_each(|found| reply_pair(call.reply, found.member, found.score));
    } else {
        call.reply.array(count);
        members.for_each(|found| call.reply.bulk(found.member));
    }
    Ok(())
}

/// ZRANGE key start stop [BYSCORE | BYLEX] [REV] [LIMIT offset count] [WITHSCORES]
fn zrange(call: &mut Call<'_>) -> CommandResult {
    range(call, ImpliedOptions { kind: None, direction: None, is_store: false })
}

/// ZREVRANGE key start stop [WITHSCORES]
fn zrevrange(call: &mut Call<'_>) -> CommandResult {
    range(
        call,
        ImpliedOptions {
            kind: Some(RangeKind::Rank),
            direction: Some(Direction::Descending),
            is_store: false,
        },
    )
}

/// ZRANGEBYSCORE key min max [WITHSCORES] [LIMIT offset count]
fn zrangebyscore(call: &mut Call<'_>) -> CommandResult {
    range(
        call,
        ImpliedOptions {
            kind: Some(RangeKind::Score),
            direction: Some(Direction::Ascending),
            is_store: false,
        },
    )
}

/// ZREVRANGEBYSCORE key max min [WITHSCORES] [LIMIT offset count]
fn zrevrangebyscore(call: &mut Call<'_>) -> CommandResult {
    range(
        call,
        ImpliedOptions {
            kind: Some(RangeKind::Score),
            direction: Some(Direction::Descending),
            is_store: false,
        },
    )
}

/// ZRANGEBYLEX key min max [LIMIT offset count]
fn zrangebylex(call: &mut Call<'_>) -> CommandResult {
    range(
        call,
        ImpliedOptions { kind: Some(RangeKind::Lex), direction: Some(Direction::Ascending), is_store: false },
    )
}

/// ZREVRANGEBYLEX key max min [LIMIT offset count]
fn zrevrangebylex(call: &mut Call<'_>) -> CommandResult {
    range(
        call,
        ImpliedOptions {
            kind: Some(RangeKind::Lex),
            direction: Some(Direction::Descending),
            is_store: false,
        },
    )
}

/// ZRANGESTORE dst src min max [BYSCORE | BYLEX] [REV] [LIMIT offset count]
fn zrangestore(call: &mut Call<'_>) -> CommandResult {
    let query = Query::parse(call, 2, ImpliedOptions { kind: None, direction: None, is_store: true })?;
    let source = call.key(2);
    let mut members: Vec<(Vec<u8>, f64)> = Vec::new();
    if let Some(set) = ZsetRef::read(&mut call.keys, &source)? {
        let (begin, count) = query.resolve(set);
        let copy = |found: ScoredMember<'_>| (found.member.to_vec(), found.score);
        members.extend(set.iter(begin, query.direction).take(count).map(copy));
    }
    let members = members.iter().map(|(member, score)| ScoredMember { score: *score, member });
    store(call, 1, members, "zrangestore")
}

const READ_KEY: &[KeySpec] = &[KeySpec::one(1, KeyFlags::RO.union(KeyFlags::ACCESS))];

pub(super) const TABLE: &[Command] = &[
    Command::new("zrange", -4, Group::SortedSet, zrange)
        .flags(Flags::READONLY)
        .keys(READ_KEY)
        .usage("key start stop [BYSCORE | BYLEX] [REV] [LIMIT offset count] [WITHSCORES]")
        .with_docs("1.2.0", "Return the members in a rank, score or lexicographical range."),
    Command::new("zrevrange", -4, Group::SortedSet, zrevrange)
        .flags(Flags::READONLY)
        .keys(READ_KEY)
        .usage("key start stop [WITHSCORES]")
        .with_docs("1.2.0", "Return the members in a rank range, highest score first."),
    Command::new("zrangebyscore", -4, Group::SortedSet, zrangebyscore)
        .flags(Flags::READONLY)
        .keys(READ_KEY)
        .usage("key min max [WITHSCORES] [LIMIT offset count]")
        .with_docs("1.0.5", "Return the members in a score range."),
    Command::new("zrevrangebyscore", -4, Group::SortedSet, zrevrangebyscore)
        .flags(Flags::READONLY)
        .keys(READ_KEY)
        .usage("key max min [WITHSCORES] [LIMIT offset count]")
        .with_docs("2.2.0", "Return the members in a score range, highest score first."),
    Command::new("zrangebylex", -4, Group::SortedSet, zrangebylex)
        .flags(Flags::READONLY)
        .keys(READ_KEY)
        .usage("key min max [LIMIT offset count]")
        .with_docs("2.8.9", "Return the members in a lexicographical range; all scores must be equal."),
    Command::new("zrevrangebylex", -4, Group::SortedSet, zrevrangebylex)
        .flags(Flags::READONLY)
        .keys(READ_KEY)
        .usage("key max min [LIMIT offset count]")
        .with_docs(
            "2.8.9",
            "Return the members in a lexicographical range in descending order; all scores must be equal.",
        ),
    Command::new("zrangestore", -5, Group::SortedSet, zrangestore)
        .flags(Flags::WRITE.union(Flags::DENYOOM))
        .keys(&[
            KeySpec::one(1, KeyFlags::OW.union(KeyFlags::UPDATE)),
            KeySpec::one(2, KeyFlags::RO.union(KeyFlags::ACCESS)),
        ])
        .usage("dst src min max [BYSCORE | BYLEX] [REV] [LIMIT offset count]")
        .with_docs("6.2.0", "Store a range of members in another sorted set."),
];
