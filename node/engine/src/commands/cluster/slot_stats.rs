//! CLUSTER SLOT-STATS: key counts for the slots of this shard.

use std::cmp::Reverse;

use super::{ALWAYS, in_cluster, row};
use crate::command_table::CommandError;
use crate::commands::Command;
use crate::commands::call::{Call, CommandResult};
use crate::resp::parse_i64;
use crate::slot::{SLOT_COUNT, SlotIndex};

const TWICE: CommandError = CommandError::text("ERR Multiple filters of the same type are disallowed.");
const LIMIT: CommandError =
    CommandError::text("ERR Limit has to lie in between 1 and 16384 (maximum number of slots).");

/// CLUSTER SLOT-STATS <SLOTSRANGE start-slot end-slot | ORDERBY metric [LIMIT limit] [ASC | DESC]>
pub(super) fn slot_stats(call: &mut Call<'_>) -> CommandResult {
    in_cluster(call)?;
    let stats = if call.args.len() == 5 && call.is_word(2, "SLOTSRANGE") {
        in_range(call)?
    } else if call.is_word(2, "ORDERBY") {
        ordered(call)?
    } else {
        return Err(CommandError::unknown_subcommand_or_arity("CLUSTER", call.args.get(1)));
    };
    call.reply.array(stats.len());
    for (slot, keys_count) in stats {
        call.reply.array(2);
        call.reply.integer(i64::from(slot.get()));
        call.reply.map(1);
        call.reply.bulk(b"key-count");
        call.reply.integer(keys_count as i64);
    }
    Ok(())
}

/// Returns this shard's slots with their key counts.
fn own_slots(call: &Call<'_>) -> impl Iterator<Item = (SlotIndex, usize)> {
    let (topology, database) = (&call.server.topology, call.keys.database());
    SlotIndex::all().filter(|slot| topology.is_of_shard(*slot)).map(|slot| (slot, database.slot_len(slot)))
}

fn in_range(call: &Call<'_>) -> Result<Vec<(SlotIndex, usize)>, CommandError> {
    let (start, end) = (slot(call, 3)?, slot(call, 4)?);
    if start > end {
        return Err(CommandError::new(format!(
            "ERR Start slot number {} is greater than end slot number {}",
            start.get(),
            end.get()
        )));
    }
    Ok(own_slots(call).filter(|(slot, _)| (start..=end).contains(slot)).collect())
}

fn ordered(call: &Call<'_>) -> Result<Vec<(SlotIndex, usize)>, CommandError> {
    if !call.is_word(3, "KEY-COUNT") {
        return Err(CommandError::text("ERR Unrecognized sort metric for ORDERBY."));
    }
    let (mut limit, mut ascends) = (None, None);
    let mut index = 4;
    while index < call.args.len() {
        let before = if call.is_word(index, "LIMIT") && index + 1 < call.args.len() {
            index += 1;
            limit.replace(limit_of(call, index)?).is_some()
        } else if call.is_word(index, "ASC") || call.is_word(index, "DESC") {
            ascends.replace(call.is_word(index, "ASC")).is_some()
        } else {
            return Err(CommandError::SYNTAX);
        };
        if before {
            return Err(TWICE);
        }
        index += 1;
    }
    let mut stats: Vec<_> = own_slots(call).collect();
    if ascends == Some(true) {
        stats.sort_by_key(|(slot, keys_count)| (*keys_count, *slot));
    } else {
        stats.sort_by_key(|(slot, keys_count)| (Reverse(*keys_count), *slot));
    }
    stats.truncate(limit.unwrap_or(usize::from(SLOT_COUNT)));
    Ok(stats)
}

/// Parses argument `index` as a slot number.
pub(super) fn slot(call: &Call<'_>, index: usize) -> Result<SlotIndex, CommandError> {
    let number = parse_i64(call.args.get(index)).and_then(|number| u16::try_from(number).ok());
    number.and_then(SlotIndex::new).ok_or(CommandError::INVALID_SLOT)
}

fn limit_of(call: &Call<'_>, index: usize) -> Result<usize, CommandError> {
    let limit = parse_i64(call.args.get(index)).filter(|limit| (1..=i64::from(SLOT_COUNT)).contains(limit));
    limit.map(|limit| limit as usize).ok_or(LIMIT)
}

/// The command table entry, included in CLUSTER's subcommands.
pub(super) const ROW: Command = row("cluster|slot-stats", -4, slot_stats, ALWAYS)
    .tips(&["nondeterministic_output", "request_policy:all_shards"])
    .usage("<SLOTSRANGE start-slot end-slot | ORDERBY metric [LIMIT limit] [ASC | DESC]>")
    .about("8.0.0", "Return the key count of each slot in this node's shard.");

#[cfg(test)]
mod tests {
    use crate::testing::Host;

    #[test]
    fn slot_stats_selects_by_range_or_orders_by_key_count() {
        let mut host = Host::member(8_000);
        let mut wire = host.connect();
        host.run(&mut wire, "MSET {b}1 v {b}2 v\nSET {c}1 v");
        let stat = |slot, count| format!("*2\r\n:{slot}\r\n*2\r\n$9\r\nkey-count\r\n:{count}\r\n");
        let expected = [
            ("ORDERBY key-count LIMIT 2", format!("*2\r\n{}{}", stat(3_300, 2), stat(7_365, 1))),
            ("ORDERBY key-count ASC LIMIT 1", format!("*1\r\n{}", stat(0, 0))),
            ("SLOTSRANGE 7999 9000", format!("*1\r\n{}", stat(7_999, 0))),
        ];
        for (words, reply) in expected {
            assert_eq!(host.run(&mut wire, &format!("CLUSTER SLOT-STATS {words}")), reply, "{words}");
        }
    }
}
