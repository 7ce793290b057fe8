//! ZRANDMEMBER and ZSCAN.

use pycluster_protocol::{CommandError, Flags, Group, KeyFlags, KeySpec};
use pycluster_resp::format_double;
use pycluster_store::collections::sorted_set::{Direction, ScoredMember};

use super::value::ZsetRef;
use super::{reply_pair, write_pairs_header};
use crate::Command;
use crate::call::{Call, CommandResult};
use crate::shared::sampling::{checked_sample_count, parse_sample_count, sample};
use crate::shared::scan_cursor::CollectionCursor;
use crate::shared::scan_options::{ScanOptions, ScanTarget};

/// ZRANDMEMBER key [count [WITHSCORES]]
fn zrandmember(call: &mut Call<'_>) -> CommandResult {
    if call.args.len() > 2 {
        return reply_random_members(call);
    }
    let key = call.key(1);
    let rng = &mut call.server.rng;
    let found = ZsetRef::read(&mut call.keys, &key)?
        .and_then(|set| set.iter(rng.next_below(set.len() as u64) as usize, Direction::Ascending).next());
    match found {
        Some(found) => call.reply.bulk(found.member),
        None => call.reply.null(),
    }
    Ok(())
}

fn reply_random_members(call: &mut Call<'_>) -> CommandResult {
    let count = parse_sample_count(call, 2)?;
    let with_scores = match call.args.len() {
        3 => false,
        4 if call.is_keyword(3, "WITHSCORES") => true,
        _ => return Err(CommandError::SYNTAX),
    };
    if with_scores && count.unsigned_abs() > i64::MAX as u64 / 2 {
        return Err(CommandError::from_static("ERR value is out of range"));
    }
    let key = call.key(1);
    let rng = &mut call.server.rng;
    let mut members: Vec<ScoredMember<'_>> = Vec::new();
    if let Some(set) = ZsetRef::read(&mut call.keys, &key)? {
        let length = set.len();
        let at = |rank| set.iter(rank, Direction::Ascending).next();
        if count < 0 {
            let repeats = checked_sample_count(count)?;
            members.extend((0..repeats).filter_map(|_| at(rng.next_below(length as u64) as usize)));
        } else if count as usize >= length {
            members.extend(set.iter(length - 1, Direction::Descending));
        } else {
            members.extend(sample(rng, length, count as usize).into_iter().filter_map(at));
        }
    }
    if with_scores {
        write_pairs_header(call.reply, members.len());
        members.iter().for_each(|found| reply_pair(call.reply, found.member, found.score));
    } else {
        call.reply.array(members.len());
        members.iter().for_each(|found| call.reply.bulk(found.member));
    }
    Ok(())
}

/// ZSCAN key cursor [MATCH pattern] [COUNT count] [NOSCORES]
fn zscan(call: &mut Call<'_>) -> CommandResult {
    let cursor = CollectionCursor::parse(call)?;
    let key = call.key(1);
    let Some(set) = ZsetRef::read(&mut call.keys, &key)? else {
        // The options are not validated if the key does not exist.
        call.reply.array(2);
        call.reply.bulk(b"0");
        call.reply.array(0);
        return Ok(());
    };
    let options = ScanOptions::parse(call.args, 3, ScanTarget::SortedSet)?;
    let mut found: Vec<ScoredMember<'_>> = Vec::new();
    let next = match set {
        ZsetRef::Object(set) if set.skiplist => {
            cursor.scan(set.len(), options.count, |position, count| {
                set.scan(position, count, |member| {
                    if options.matches(member.member) {
                        found.push(member);
                    }
                })
            })?
        }
        // A listpack-encoded set is returned in a single batch.
        _ => {
            found.extend(set.iter(0, Direction::Ascending).filter(|member| options.matches(member.member)));
            0
        }
    };
    call.reply.array(2);
    call.reply.bulk(itoa::Buffer::new().format(next).as_bytes());
    call.reply.array(if options.names_only { found.len() } else { 2 * found.len() });
    for member in found {
        call.reply.bulk(member.member);
        if !options.names_only {
            call.reply.bulk(format_double(member.score).as_bytes());
        }
    }
    Ok(())
}

const READ_KEY: &[KeySpec] = &[KeySpec::one(1, KeyFlags::RO.union(KeyFlags::ACCESS))];

pub(super) const TABLE: &[Command] = &[
    Command::new("zrandmember", -2, Group::SortedSet, zrandmember)
        .usage("key [count [WITHSCORES]]")
        .flags(Flags::READONLY)
        .keys(READ_KEY)
        .tips(&["nondeterministic_output"])
        .with_docs("6.2.0", "Return randomly chosen members of a sorted set."),
    Command::new("zscan", -3, Group::SortedSet, zscan)
        .usage("key cursor [MATCH pattern] [COUNT count] [NOSCORES]")
        .flags(Flags::READONLY)
        .keys(READ_KEY)
        .tips(&["nondeterministic_output"])
        .with_docs("2.8.0", "Return the next batch of sorted set members and a cursor to continue from."),
];
