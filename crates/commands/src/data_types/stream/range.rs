//! XRANGE, XREVRANGE and XLEN.

use pycluster_protocol::{CommandError, Flags, Group, KeyFlags, KeySpec};

use super::access::{lookup_stream, parse_count, parse_interval_end, parse_interval_start, reply_entries};
use crate::Command;
use crate::call::{Call, CommandResult};

/// XRANGE key start end [COUNT count]
fn xrange(call: &mut Call<'_>) -> CommandResult {
    reply_range(call, false)
}

/// XREVRANGE key end start [COUNT count]
fn xrevrange(call: &mut Call<'_>) -> CommandResult {
    reply_range(call, true)
}

fn reply_range(call: &mut Call<'_>, backward: bool) -> CommandResult {
    let (start, end) = if backward { (3, 2) } else { (2, 3) };
    let (start, end) = (parse_interval_start(call.args.get(start))?, parse_interval_end(call.args.get(end))?);
    let mut count = usize::MAX;
    let mut index = 4;
    while index < call.args.len() {
        if !call.is_keyword(index, "count") || index + 1 == call.args.len() {
            return Err(CommandError::SYNTAX);
        }
        count = parse_count(call, index + 1)?;
        index += 2;
    }
    let key = call.key(1);
    let Some(stream) = lookup_stream(&mut call.keys, &key)? else {
        call.reply.array(0);
        return Ok(());
    };
    if count == 0 {
        call.reply.null_array();
    } else if backward {
        reply_entries(call.reply, stream.log.range_backward(start, end).take(count));
    } else {
        reply_entries(call.reply, stream.log.range(start, end).take(count));
    }
    Ok(())
}

const KEY: &[KeySpec] = &[KeySpec::one(1, KeyFlags::RO.union(KeyFlags::ACCESS))];

/// XLEN key
fn xlen(call: &mut Call<'_>) -> CommandResult {
    let key = call.key(1);
    let length = lookup_stream(&mut call.keys, &key)?.map_or(0, |stream| stream.log.len());
    call.reply.integer(length as i64);
    Ok(())
}

pub(super) const TABLE: &[Command] = &[
    Command::new("xrange", -4, Group::Stream, xrange)
        .flags(Flags::READONLY)
        .keys(KEY)
        .usage("key start end [COUNT count]")
        .with_docs("5.0.0", "Return the stream entries in an ID range."),
    Command::new("xrevrange", -4, Group::Stream, xrevrange)
        .flags(Flags::READONLY)
        .keys(KEY)
        .usage("key end start [COUNT count]")
        .with_docs("5.0.0", "Return the stream entries in an ID range, newest first."),
    Command::new("xlen", 2, Group::Stream, xlen)
        .flags(Flags::READONLY.union(Flags::FAST))
        .keys(&[KeySpec::one(1, KeyFlags::RO)])
        .usage("key")
        .with_docs("5.0.0", "Count the entries in a stream."),
];
