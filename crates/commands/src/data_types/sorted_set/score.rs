//! ZSCORE, ZMSCORE and ZCARD.

use pycluster_protocol::{Flags, Group, KeyFlags, KeySpec};
use pycluster_resp::Reply;

use super::value::ZsetRef;
use crate::Command;
use crate::call::{Call, CommandResult};

/// ZSCORE key member
fn zscore(call: &mut Call<'_>) -> CommandResult {
    let key = call.key(1);
    let score = ZsetRef::read(&mut call.keys, &key)?.and_then(|set| set.score(call.args.get(2)));
    reply_score(call.reply, score);
    Ok(())
}

fn reply_score(reply: &mut Reply, score: Option<f64>) {
    match score {
        Some(score) => reply.double(score),
        None => reply.null(),
    }
}

/// ZMSCORE key member [member ...]
fn zmscore(call: &mut Call<'_>) -> CommandResult {
    let key = call.key(1);
    let set = ZsetRef::read(&mut call.keys, &key)?;
    call.reply.array(call.args.len() - 2);
    for member in call.args.iter_from(2) {
        reply_score(call.reply, set.and_then(|set| set.score(member)));
    }
    Ok(())
}

/// ZCARD key
fn zcard(call: &mut Call<'_>) -> CommandResult {
    let key = call.key(1);
    let count = ZsetRef::read(&mut call.keys, &key)?.map_or(0, ZsetRef::len);
    call.reply.integer(count as i64);
    Ok(())
}

const READ_KEY: &[KeySpec] = &[KeySpec::one(1, KeyFlags::RO.union(KeyFlags::ACCESS))];
const FAST_READ_FLAGS: Flags = Flags::READONLY.union(Flags::FAST);

pub(super) const TABLE: &[Command] = &[
    Command::new("zscore", 3, Group::SortedSet, zscore)
        .flags(FAST_READ_FLAGS)
        .keys(READ_KEY)
        .usage("key member")
        .with_docs("1.2.0", "Return a sorted set member's score."),
    Command::new("zmscore", -3, Group::SortedSet, zmscore)
        .flags(FAST_READ_FLAGS)
        .keys(READ_KEY)
        .usage("key member [member ...]")
        .with_docs("6.2.0", "Return the scores of several sorted set members."),
    Command::new("zcard", 2, Group::SortedSet, zcard)
        .flags(FAST_READ_FLAGS)
        .keys(&[KeySpec::one(1, KeyFlags::RO)])
        .usage("key")
        .with_docs("1.2.0", "Count the members in a sorted set."),
];
