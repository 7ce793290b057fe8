//! The commands that find or list the names of elements.

use std::ops::Bound;

use pycluster_protocol::{CommandError, Flags};
use pycluster_resp::parse_i64;

use super::{command, read, read_element};
use crate::Command;
use crate::call::{Call, CommandResult};
use crate::shared::sampling::{checked_sample_count, sample};

pub(crate) const TABLE: &[Command] = &[
    command("vismember", 3, Flags::READONLY, vismember)
        .usage("key element")
        .with_docs("8.2.0", "Return whether a vector set has an element."),
    command("vrandmember", -2, Flags::READONLY, vrandmember)
        .usage("key [count]")
        .with_docs("8.0.0", "Return random elements of a vector set."),
    command("vrange", -4, Flags::READONLY, vrange)
        .usage("key start end [count]")
        .with_docs("8.4.0", "Return the elements in a lexicographic range."),
];

fn vismember(call: &mut Call<'_>) -> CommandResult {
    let key = call.key(1);
    call.reply.boolean(read_element(&mut call.keys, &key, call.args.get(2))?.is_some());
    Ok(())
}

fn vrandmember(call: &mut Call<'_>) -> CommandResult {
    let (key, count) = (call.key(1), parse_last_count(call, 2, "ERR COUNT value is not an integer")?);
    let set = if count == Some(0) { None } else { read(&mut call.keys, &key)? };
    let rng = &mut call.server.rng;
    match (set, count) {
        (None, None) => call.reply.null(),
        (None, Some(_)) => call.reply.array(0),
        (Some(set), None) => call.reply.bulk(set.name(rng.next_below(set.len() as u64) as u32)),
        (Some(set), Some(count @ ..0)) => {
            let repeats = checked_sample_count(count)?;
            call.reply.array(repeats);
            (0..repeats).for_each(|_| call.reply.bulk(set.name(rng.next_below(set.len() as u64) as u32)));
        }
        (Some(set), Some(count)) => {
            let positions = sample(rng, set.len(), set.len().min(count as usize));
            call.reply.array(positions.len());
            positions.into_iter().for_each(|position| call.reply.bulk(set.name(position as u32)));
        }
    }
    Ok(())
}

fn vrange(call: &mut Call<'_>) -> CommandResult {
    let (key, count) = (call.key(1), parse_last_count(call, 4, "ERR invalid COUNT value")?);
    let (start, end) = (call.args.get(2), call.args.get(3));
    let bounds = (parse_bound(start, "start")?, parse_bound(end, "end")?);
    if start == b"+" || end == b"-" {
        return Err(CommandError::from_static(
            "ERR '-' can only be used as first argument, '+' only as second",
        ));
    }
    let limit = count.and_then(|count| usize::try_from(count).ok()).unwrap_or(usize::MAX);
    let set = read(&mut call.keys, &key)?;
    let names: Vec<&[u8]> = set.iter().flat_map(|set| set.names(bounds.0, bounds.1)).take(limit).collect();
    call.reply.array(names.len());
    names.into_iter().for_each(|name| call.reply.bulk(name));
    Ok(())
}

/// Parses an optional count at `index`, which must be the last argument.
fn parse_last_count(call: &Call<'_>, index: usize, error: &'static str) -> Result<Option<i64>, CommandError> {
    if call.args.len() > index + 1 {
        return Err(CommandError::wrong_arity(call.spec.name));
    }
    let count = call.args.iter_from(index).next();
    count.map(|text| parse_i64(text).ok_or(CommandError::from_static(error))).transpose()
}

fn parse_bound<'a>(text: &'a [u8], side: &str) -> Result<Bound<&'a [u8]>, CommandError> {
    match text {
        b"-" | b"+" => Ok(Bound::Unbounded),
        [b'[', name @ ..] if !name.is_empty() => Ok(Bound::Included(name)),
        [b'(', name @ ..] if !name.is_empty() => Ok(Bound::Excluded(name)),
        _ => Err(CommandError::new(format!("ERR invalid {side} range format"))),
    }
}
