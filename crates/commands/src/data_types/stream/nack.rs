//! XNACK: releases pending entries back to their consumer group.

use std::ops::Range;

use pycluster_protocol::{CommandError, Flags, Group, KeyFlags, KeySpec};
use pycluster_store::collections::stream::DELIVERIES_MAX;

use super::access::{error_from_pieces, lookup_group, no_key_or_group_error, parse_strict_id};
use super::idempotent::replicate_by_name;
use crate::Command;
use crate::call::{Call, CommandResult};

const INVALID_NUMIDS_ERROR: CommandError = CommandError::from_static("ERR numids must be a positive integer");
const NUMIDS_MISMATCH_ERROR: CommandError =
    CommandError::from_static("ERR number of IDs doesn't match numids");

/// The kind of failure, which determines the entry's new delivery count.
#[derive(Clone, Copy)]
enum Mode {
    /// The failure was unrelated to the entry, so the last delivery is not counted.
    Silent,
    Fail,
    /// No consumer can process the entry.
    Fatal,
}

impl Mode {
    fn parse(arg: &[u8]) -> Result<Self, CommandError> {
        match arg.to_ascii_uppercase().as_slice() {
            b"SILENT" => Ok(Self::Silent),
            b"FAIL" => Ok(Self::Fail),
            b"FATAL" => Ok(Self::Fatal),
            _ => Err(CommandError::from_static("ERR mode must be SILENT, FAIL, or FATAL")),
        }
    }

    /// Returns the entry's new delivery count.
    fn new_delivery_count(self, previous: u64) -> u64 {
        match self {
            Self::Silent => previous.saturating_sub(1),
            Self::Fail => previous,
            Self::Fatal => DELIVERIES_MAX,
        }
    }
}

/// The arguments that follow the mode.
#[derive(Default)]
struct Options {
    /// The argument range of the IDs.
    ids: Range<usize>,
    deliveries: Option<u64>,
    force: bool,
}

impl Options {
    /// Parses the options, but not the IDs themselves. If IDS is repeated, the last list wins.
    fn parse(call: &Call<'_>, first: usize) -> Result<Self, CommandError> {
        let mut options = Self::default();
        let mut index = first;
        while index < call.args.len() {
            let has_value = index + 1 < call.args.len();
            if has_value && call.is_keyword(index, "ids") {
                let count = call.parse_integer(index + 1).ok().and_then(|count| i32::try_from(count).ok());
                let count = count.filter(|count| *count > 0).ok_or(INVALID_NUMIDS_ERROR)? as usize;
                let end = index + 2 + count;
                if end > call.args.len() {
                    return Err(NUMIDS_MISMATCH_ERROR);
                }
                options.ids = index + 2..end;
                index = end;
            } else if has_value && call.is_keyword(index, "retrycount") {
                let count = u64::try_from(call.parse_integer(index + 1)?);
                let count = count
                    .map_err(|_| CommandError::from_static("ERR Invalid RETRYCOUNT value, must be >= 0"))?;
                options.deliveries = Some(count);
                index += 2;
            } else if call.is_keyword(index, "force") {
                options.force = true;
                index += 1;
            } else {
                return Err(error_from_pieces(&[
                    b"ERR Unrecognized XNACK option '",
                    call.args.get(index),
                    b"'",
                ]));
            }
        }
        if options.ids.is_empty() {
            return Err(CommandError::from_static("ERR syntax error, expected IDS keyword"));
        }
        Ok(options)
    }
}

/// XNACK key group <SILENT | FAIL | FATAL> IDS numids id [id ...] [RETRYCOUNT count] [FORCE]
fn xnack(call: &mut Call<'_>) -> CommandResult {
    let (key, args) = (call.key(1), call.args);
    let no_group = || no_key_or_group_error(key.bytes, args.get(2));
    lookup_group(&mut call.keys, &key, args.get(2))?.ok_or_else(no_group)?;
    let mode = Mode::parse(args.get(3))?;
    let options = Options::parse(call, 4)?;
    let ids = options.ids.map(|index| parse_strict_id(args.get(index), 0)).collect::<Result<Vec<_>, _>>()?;
    let (log, group) = lookup_group(&mut call.keys, &key, args.get(2))?.ok_or_else(no_group)?;
    let mut released = 0;
    for id in ids {
        let pending = group.pending(id);
        if pending.is_none() && !(options.force && log.contains(id)) {
            continue;
        }
        let previous = pending.map_or(0, |pending| pending.deliveries);
        group.release(id, options.deliveries.unwrap_or_else(|| mode.new_delivery_count(previous)));
        released += 1;
    }
    if released > 0 {
        call.dirty += released;
        replicate_by_name(call, b"XNACK");
        // Wake clients blocked with CLAIM: released entries can be claimed immediately.
        call.server.waiting.blocking.signal_key_ready(call.keys.db, &key);
    }
    call.reply.integer(released as i64);
    Ok(())
}

pub(super) const TABLE: &[Command] = &[Command::new("xnack", -7, Group::Stream, xnack)
    .flags(Flags::WRITE.union(Flags::FAST))
    .keys(&[KeySpec::one(1, KeyFlags::RW.union(KeyFlags::UPDATE))])
    .usage("key group <SILENT | FAIL | FATAL> IDS numids id [id ...] [RETRYCOUNT count] [FORCE]")
    .with_docs("8.8.0", "Release pending entries so that any consumer in the group can claim them.")];

#[cfg(test)]
mod tests {
    use crate::testing::Node;

    #[test]
    fn nacked_entries_are_claimed_first_regardless_of_min_idle_time() {
        let mut node = Node::standalone();
        for line in ["XADD s 1-0 a b", "XADD s 2-0 a b", "XADD s 3-0 a b", "XGROUP CREATE s g 0"] {
            node.run(line);
        }
        node.run("XREADGROUP GROUP g c STREAMS s >");
        node.advance_ms(50);
        let entry = |id, idle, count| {
            format!("*4\r\n$3\r\n{id}\r\n*2\r\n$1\r\na\r\n$1\r\nb\r\n:{idle}\r\n:{count}\r\n")
        };
        let now_ms = crate::testing::START_MS + 50;
        let both = format!("*2\r\n{}{}", entry("3-0", now_ms, 0), entry("2-0", now_ms, 1));
        node.expect(&[
            ("XNACK s g SILENT IDS 1 3-0", ":1\r\n"),
            ("XNACK s g FAIL IDS 2 2-0 9-0", ":1\r\n"),
            ("XREADGROUP GROUP g d CLAIM 1000 STREAMS s >", &format!("*1\r\n*2\r\n$1\r\ns\r\n{both}")),
            (
                "XREADGROUP GROUP g d CLAIM 50 STREAMS s >",
                &format!("*1\r\n*2\r\n$1\r\ns\r\n*1\r\n{}", entry("1-0", 50, 1)),
            ),
        ]);
    }
}
