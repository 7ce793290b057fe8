//! CLUSTER SLOT-STATS: key counts for the slots of this shard.

use std::cmp::Reverse;

use pycluster_protocol::CommandError;
use pycluster_resp::parse_i64;
use pycluster_resp::slot::{SLOT_COUNT, SlotIndex};

use super::{LOADING_STALE_FLAGS, require_cluster_mode, row};
use crate::Command;
use crate::call::{Call, CommandResult};

const DUPLICATE_FILTER_ERROR: CommandError =
    CommandError::from_static("ERR Multiple filters of the same type are disallowed.");
const INVALID_LIMIT_ERROR: CommandError =
    CommandError::from_static("ERR Limit has to lie in between 1 and 16384 (maximum number of slots).");

/// CLUSTER SLOT-STATS <SLOTSRANGE start-slot end-slot | ORDERBY metric [LIMIT limit] [ASC | DESC]>
pub(super) fn slot_stats(call: &mut Call<'_>) -> CommandResult {
    require_cluster_mode(call)?;
    let stats = if call.args.len() == 5 && call.is_keyword(2, "SLOTSRANGE") {
        stats_in_range(call)?
    } else if call.is_keyword(2, "ORDERBY") {
        ordered_stats(call)?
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

/// Returns this shard's slots with their key counts, summed over all databases.
fn owned_slot_key_counts(call: &Call<'_>) -> impl Iterator<Item = (SlotIndex, usize)> {
    let (topology, keyspace) = (&call.server.ownership.topology, &*call.keys.keyspace);
    SlotIndex::all()
        .filter(|slot| topology.is_owned_by_shard(*slot))
        .map(|slot| (slot, keyspace.slot_len(slot)))
}

fn stats_in_range(call: &Call<'_>) -> Result<Vec<(SlotIndex, usize)>, CommandError> {
    let (start, end) = (parse_slot(call, 3)?, parse_slot(call, 4)?);
    if start > end {
        return Err(CommandError::new(format!(
            "ERR Start slot number {} is greater than end slot number {}",
            start.get(),
            end.get()
        )));
    }
    Ok(owned_slot_key_counts(call).filter(|(slot, _)| (start..=end).contains(slot)).collect())
}

fn ordered_stats(call: &Call<'_>) -> Result<Vec<(SlotIndex, usize)>, CommandError> {
    if !call.is_keyword(3, "KEY-COUNT") {
        return Err(CommandError::from_static("ERR Unrecognized sort metric for ORDERBY."));
    }
    let (mut limit, mut ascending) = (None, None);
    let mut index = 4;
    while index < call.args.len() {
        let is_duplicate = if call.is_keyword(index, "LIMIT") && index + 1 < call.args.len() {
            index += 1;
            limit.replace(parse_limit(call, index)?).is_some()
        } else if call.is_keyword(index, "ASC") || call.is_keyword(index, "DESC") {
            ascending.replace(call.is_keyword(index, "ASC")).is_some()
        } else {
            return Err(CommandError::SYNTAX);
        };
        if is_duplicate {
            return Err(DUPLICATE_FILTER_ERROR);
        }
        index += 1;
    }
    let mut stats: Vec<_> = owned_slot_key_counts(call).collect();
    if ascending == Some(true) {
        stats.sort_by_key(|(slot, keys_count)| (*keys_count, *slot));
    } else {
        stats.sort_by_key(|(slot, keys_count)| (Reverse(*keys_count), *slot));
    }
    stats.truncate(limit.unwrap_or(usize::from(SLOT_COUNT)));
    Ok(stats)
}

/// Parses argument `index` as a slot number.
pub(super) fn parse_slot(call: &Call<'_>, index: usize) -> Result<SlotIndex, CommandError> {
    let number = parse_i64(call.args.get(index)).and_then(|number| u16::try_from(number).ok());
    number.and_then(SlotIndex::new).ok_or(CommandError::INVALID_SLOT)
}

fn parse_limit(call: &Call<'_>, index: usize) -> Result<usize, CommandError> {
    let limit = parse_i64(call.args.get(index)).filter(|limit| (1..=i64::from(SLOT_COUNT)).contains(limit));
    limit.map(|limit| limit as usize).ok_or(INVALID_LIMIT_ERROR)
}

/// The command table entry, included in CLUSTER's subcommands.
pub(super) const ROW: Command = row("cluster|slot-stats", -4, slot_stats, LOADING_STALE_FLAGS)
    .tips(&["nondeterministic_output", "request_policy:all_shards"])
    .usage("<SLOTSRANGE start-slot end-slot | ORDERBY metric [LIMIT limit] [ASC | DESC]>")
    .with_docs("8.0.0", "Return the key count of each slot in this node's shard.");
