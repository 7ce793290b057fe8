//! ZUNION, ZINTER, ZDIFF and their variants. Inputs may be sorted sets or plain sets; members of a plain set
//! have score 1.

use pycluster_protocol::{Flags, Group, KeyFlags, KeySpec};
use pycluster_resp::format_double;
use pycluster_store::collections::sorted_set::ScoredMember;

use super::combine::{Operation, OutputMode, Query};
use super::store::store;
use super::{reply_pair, write_pairs_header};
use crate::Command;
use crate::call::{Call, CommandResult};

fn reply_result(call: &mut Call<'_>, operation: Operation) -> CommandResult {
    let query = Query::parse(call, 1, operation, OutputMode::Reply)?;
    let result = query.evaluate(call.keys.database(), operation);
    let scored = result.iter().map(|(member, score)| ScoredMember { score: *score, member });
    let mut result: Vec<ScoredMember<'_>> = scored.collect();
    result.sort_by(|one, other| one.compare(*other));
    if query.with_scores {
        write_pairs_header(call.reply, result.len());
        result.iter().for_each(|found| reply_pair(call.reply, found.member, found.score));
    } else {
        call.reply.array(result.len());
        result.iter().for_each(|found| call.reply.bulk(found.member));
    }
    Ok(())
}

fn store_result(call: &mut Call<'_>, operation: Operation, event: &'static str) -> CommandResult {
    let query = Query::parse(call, 2, operation, OutputMode::Store)?;
    let result = query.evaluate(call.keys.database(), operation);
    let result: Vec<(Vec<u8>, f64)> =
        result.into_iter().map(|(member, score)| (member.into_owned(), score)).collect();
    let members = result.iter().map(|(member, score)| ScoredMember { score: *score, member });
    store(call, 1, members, event)?;
    if call.dirty > 0 && !query.is_backward_compatible() && call.is_replicated {
        replicate_stored(call, &result);
    }
    Ok(())
}

/// Replicates the stored result as DEL and ZADD, because not every replica supports AGGREGATE COUNT.
fn replicate_stored(call: &mut Call<'_>, result: &[(Vec<u8>, f64)]) {
    let key = call.args.get(1);
    call.replicate(&[b"DEL", key]);
    if !result.is_empty() {
        let scores: Vec<String> = result.iter().map(|(_, score)| format_double(*score)).collect();
        let mut args: Vec<&[u8]> = vec![b"ZADD", key];
        for ((member, _), score) in result.iter().zip(&scores) {
            args.extend([score.as_bytes(), member]);
        }
        call.replicate(&args);
    }
}

/// ZUNION numkeys key [key ...] [WEIGHTS weight [weight ...]] [AGGREGATE SUM | MIN | MAX | COUNT]
/// [WITHSCORES]
fn zunion(call: &mut Call<'_>) -> CommandResult {
    reply_result(call, Operation::Union)
}

/// ZINTER numkeys key [key ...] [WEIGHTS weight [weight ...]] [AGGREGATE SUM | MIN | MAX | COUNT]
/// [WITHSCORES]
fn zinter(call: &mut Call<'_>) -> CommandResult {
    reply_result(call, Operation::Intersection)
}

/// ZDIFF numkeys key [key ...] [WITHSCORES]
fn zdiff(call: &mut Call<'_>) -> CommandResult {
    reply_result(call, Operation::Difference)
}

/// ZUNIONSTORE destination numkeys key [key ...] [WEIGHTS weight [weight ...]] [AGGREGATE SUM | MIN | MAX |
/// COUNT]
fn zunionstore(call: &mut Call<'_>) -> CommandResult {
    store_result(call, Operation::Union, "zunionstore")
}

/// ZINTERSTORE destination numkeys key [key ...] [WEIGHTS weight [weight ...]] [AGGREGATE SUM | MIN | MAX |
/// COUNT]
fn zinterstore(call: &mut Call<'_>) -> CommandResult {
    store_result(call, Operation::Intersection, "zinterstore")
}

/// ZDIFFSTORE destination numkeys key [key ...]
fn zdiffstore(call: &mut Call<'_>) -> CommandResult {
    store_result(call, Operation::Difference, "zdiffstore")
}

/// ZINTERCARD numkeys key [key ...] [LIMIT limit]
fn zintercard(call: &mut Call<'_>) -> CommandResult {
    let query = Query::parse(call, 1, Operation::Intersection, OutputMode::Count)?;
    let count = query.count_intersection(call.keys.database());
    call.reply.integer(count as i64);
    Ok(())
}

const SOURCE_KEYS: KeySpec = KeySpec::with_numkeys(1, 1, KeyFlags::RO.union(KeyFlags::ACCESS));
const READ_FLAGS: Flags = Flags::READONLY;
const STORE_FLAGS: Flags = Flags::WRITE.union(Flags::DENYOOM);
const STORE_KEYS: &[KeySpec] = &[
    KeySpec::one(1, KeyFlags::OW.union(KeyFlags::UPDATE)),
    KeySpec::with_numkeys(2, 1, KeyFlags::RO.union(KeyFlags::ACCESS)),
];

pub(super) const TABLE: &[Command] = &[
    Command::new("zunion", -3, Group::SortedSet, zunion)
        .usage(
            "numkeys key [key ...] [WEIGHTS weight [weight ...]] [AGGREGATE <SUM | MIN | MAX | COUNT>] [WITHSCORES]",
        )
        .flags(READ_FLAGS)
        .keys(&[SOURCE_KEYS])
        .with_docs("6.2.0", "Return the union of the given sorted sets."),
    Command::new("zinter", -3, Group::SortedSet, zinter)
        .usage(
            "numkeys key [key ...] [WEIGHTS weight [weight ...]] [AGGREGATE <SUM | MIN | MAX | COUNT>] [WITHSCORES]",
        )
        .flags(READ_FLAGS)
        .keys(&[SOURCE_KEYS])
        .with_docs("6.2.0", "Return the intersection of the given sorted sets."),
    Command::new("zdiff", -3, Group::SortedSet, zdiff)
        .usage("numkeys key [key ...] [WITHSCORES]")
        .flags(READ_FLAGS)
        .keys(&[SOURCE_KEYS])
        .with_docs("6.2.0", "Return the members of the first sorted set that are in none of the others."),
    Command::new("zunionstore", -4, Group::SortedSet, zunionstore)
        .usage(
            "destination numkeys key [key ...] [WEIGHTS weight [weight ...]] [AGGREGATE <SUM | MIN | MAX | COUNT>]",
        )
        .flags(STORE_FLAGS)
        .keys(STORE_KEYS)
        .with_docs("2.0.0", "Store the union of the given sorted sets."),
    Command::new("zinterstore", -4, Group::SortedSet, zinterstore)
        .usage(
            "destination numkeys key [key ...] [WEIGHTS weight [weight ...]] [AGGREGATE <SUM | MIN | MAX | COUNT>]",
        )
        .flags(STORE_FLAGS)
        .keys(STORE_KEYS)
        .with_docs("2.0.0", "Store the intersection of the given sorted sets."),
    Command::new("zdiffstore", -4, Group::SortedSet, zdiffstore)
        .usage("destination numkeys key [key ...]")
        .flags(STORE_FLAGS)
        .keys(STORE_KEYS)
        .with_docs("6.2.0", "Store the members of the first sorted set that are in none of the others."),
    Command::new("zintercard", -3, Group::SortedSet, zintercard)
        .usage("numkeys key [key ...] [LIMIT limit]")
        .flags(READ_FLAGS)
        .keys(&[SOURCE_KEYS])
        .with_docs("7.0.0", "Count the members in the intersection of the given sorted sets."),
];
