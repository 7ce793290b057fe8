//! CLUSTERSCAN: iterates over the keys of the entire cluster, node by node.
//!
//! A cursor has the form `fingerprint-{tag}-position`. The hash tag maps to the scan's current slot, so
//! clients route a cursor like a key. The position is valid only on the node with that fingerprint; any other
//! node restarts the slot.

use super::in_cluster;
use super::slot_tag::slot_tag;
use crate::command_table::{Category, CommandError, Flags, Group, InvalidKeys, KeyFlags, KeySpec};
use crate::commands::Command;
use crate::commands::call::{Call, CommandResult};
use crate::commands::generic::scan::list_some;
use crate::commands::scan_options::{ScanOptions, Scanned};
use crate::resp::Args;
use crate::slot::{SLOT_COUNT, SlotIndex, key_slot, pattern_slot};

/// The cursor that starts and ends a scan.
const EDGE: &[u8] = b"0";

const INVALID_CURSOR: CommandError = CommandError::text("ERR Invalid cursor");

/// CLUSTERSCAN cursor [MATCH pattern] [COUNT count] [TYPE type] [SLOT slot]
fn clusterscan(call: &mut Call<'_>) -> CommandResult {
    in_cluster(call)?;
    let text = call.args.get(1);
    let cursor = if text == EDGE { None } else { Some(Cursor::parse(text).ok_or(INVALID_CURSOR)?) };
    let options = ScanOptions::parse(call.args, 2, Scanned::Slots)?;
    let matching = options.pattern.and_then(pattern_slot);
    let Some(cursor) = cursor else {
        answer_nothing(call, options.slot.or(matching).or(SlotIndex::new(0)));
        return Ok(());
    };
    if options.slot.is_some_and(|slot| slot != cursor.slot) {
        return Err(CommandError::text("ERR Cursor slot mismatch with SLOT argument"));
    }
    if let Some(matching) = matching.filter(|slot| *slot != cursor.slot) {
        let is_ahead = matching > cursor.slot && options.slot.is_none();
        answer_nothing(call, is_ahead.then_some(matching));
        return Ok(());
    }
    let only = options.slot.or(matching);
    let last = only.unwrap_or_else(|| last_in_a_row(call, cursor.slot));
    let own = fingerprint(call);
    let place = if cursor.fingerprint == own.as_bytes() { cursor.place } else { 0 };
    let start = if slot_of(place) >= cursor.slot && slot_of(place) <= last {
        place
    } else {
        first_place(cursor.slot)
    };
    call.reply.array(2);
    list_some(call, &options, start, None, Some(last), |next| {
        if next != 0 {
            return format!("{own}-{{{}}}-{next}", slot_tag(slot_of(next)));
        }
        beginning(SlotIndex::new(last.get() + 1).filter(|_| only.is_none()))
    });
    Ok(())
}

/// A parsed cursor other than the initial `0`.
struct Cursor<'a> {
    fingerprint: &'a [u8],
    slot: SlotIndex,
    place: u64,
}

impl<'a> Cursor<'a> {
    fn parse(text: &'a [u8]) -> Option<Self> {
        let mut parts = text.split(|byte| *byte == b'-');
        let (fingerprint, _tag, place) = (parts.next()?, parts.next()?, parts.next()?);
        let place = std::str::from_utf8(place).ok()?.parse().ok()?;
        parts.next().is_none().then(|| Self { fingerprint, slot: key_slot(text), place })
    }
}

/// Returns the slot that a scan position is in.
fn slot_of(place: u64) -> SlotIndex {
    SlotIndex::new((place % u64::from(SLOT_COUNT)) as u16).unwrap_or(SlotIndex::LAST)
}

fn first_place(slot: SlotIndex) -> u64 {
    u64::from(slot.get())
}

/// Returns the cursor for the start of `slot`, valid on any node. Returns the final cursor `0` for `None`.
fn beginning(slot: Option<SlotIndex>) -> String {
    slot.map_or_else(|| "0".to_owned(), |slot| format!("0-{{{}}}-0", slot_tag(slot)))
}

fn answer_nothing(call: &mut Call<'_>, next: Option<SlotIndex>) {
    call.reply.array(2);
    call.reply.bulk(beginning(next).as_bytes());
    call.reply.array(0);
}

/// Returns the fingerprint of this node's scan positions. Tables are ordered by hash, and each process has
/// its own hash seed.
fn fingerprint(call: &Call<'_>) -> String {
    format!("{:08x}", call.keys.key(b"").hash as u32)
}

/// Returns the last slot of the contiguous range that starts at `first` and belongs to this shard.
fn last_in_a_row(call: &Call<'_>, first: SlotIndex) -> SlotIndex {
    let row = SlotIndex::all().skip(first.index());
    row.take_while(|slot| call.server.topology.is_of_shard(*slot)).last().unwrap_or(first)
}

/// Returns the cursor as the routing key. The initial cursor has none, so any node accepts it.
fn routing_key(args: Args<'_>) -> Result<Vec<(usize, KeyFlags)>, InvalidKeys> {
    let leads = args.len() > 1 && args.get(1) != EDGE;
    Ok(if leads { vec![(1, KeyFlags::NOT_KEY)] } else { Vec::new() })
}

pub(super) const TABLE: &[Command] = &[Command::new("clusterscan", -2, Group::Cluster, clusterscan)
    .flags(Flags::READONLY)
    .with_categories(Category::KEYSPACE)
    .keys(&[KeySpec::one(1, KeyFlags::NOT_KEY)])
    .finds_keys(routing_key)
    .first_key_varies()
    .tips(&["nondeterministic_output", "request_policy:special", "response_policy:special"])
    .usage("cursor [MATCH match-pattern] [COUNT count] [TYPE type] [SLOT slot]")
    .about(
        "9.1.0",
        "Iterate over the keys of the whole cluster. The returned cursor may route to another node.",
    )];

#[cfg(test)]
mod tests {
    use crate::ownership::Topology;
    use crate::slot::SLOT_COUNT;
    use crate::testing::Node;

    /// Returns a cluster node that serves every slot.
    fn node() -> Node {
        let mut node = Node::member();
        let owners = vec![0; 2 * usize::from(SLOT_COUNT)];
        node.core.server.topology =
            Topology::new(&owners, vec![("here".to_owned(), 1)], Some(0), false, None).unwrap();
        node
    }

    fn cursor(reply: &str) -> String {
        reply.lines().nth(2).unwrap().to_owned()
    }

    #[test]
    fn scan_returns_every_key_and_terminates() {
        let mut node = node();
        let keys: Vec<String> = (0..300).map(|number| format!("{{{}}}{number}", number % 7)).collect();
        for key in &keys {
            node.run(&format!("SET {key} v"));
        }
        let mut found = Vec::new();
        let mut at = "0".to_owned();
        loop {
            let reply = node.run(&format!("CLUSTERSCAN {at} COUNT 20"));
            found.extend(
                reply.lines().skip(3).filter(|line| !line.starts_with(['*', '$'])).map(str::to_owned),
            );
            at = cursor(&reply);
            if at == "0" {
                break;
            }
        }
        found.sort();
        let mut keys = keys;
        keys.sort();
        assert_eq!(found, keys);
    }

    #[test]
    fn cursor_routes_to_its_slot_and_hash_tag_patterns_skip_other_slots() {
        let mut node = node();
        node.run("SET {a}1 v");
        node.expect(&[
            ("CLUSTERSCAN 0", "*2\r\n$9\r\n0-{06S}-0\r\n*0\r\n"),
            ("CLUSTERSCAN 0 SLOT 15495", "*2\r\n$7\r\n0-{a}-0\r\n*0\r\n"),
            ("CLUSTERSCAN 0-{06S}-0 MATCH {a}*", "*2\r\n$7\r\n0-{a}-0\r\n*0\r\n"),
            ("CLUSTERSCAN 0-{a}-0 MATCH {a}*", "*2\r\n$1\r\n0\r\n*1\r\n$4\r\n{a}1\r\n"),
            ("CLUSTERSCAN x-{a}-5 SLOT 15495", "*2\r\n$1\r\n0\r\n*1\r\n$4\r\n{a}1\r\n"),
            ("CLUSTERSCAN 0-{a}-0 MATCH {b}*", "*2\r\n$1\r\n0\r\n*0\r\n"),
            ("CLUSTERSCAN 0-{a}-0 SLOT 5", "-ERR Cursor slot mismatch with SLOT argument\r\n"),
            ("CLUSTERSCAN 0-{a}", "-ERR Invalid cursor\r\n"),
            ("CLUSTERSCAN 5", "-ERR Invalid cursor\r\n"),
            ("CLUSTERSCAN 0 SLOT 16384", "-ERR Invalid or out of range slot\r\n"),
        ]);
        Node::alone().expect(&[("CLUSTERSCAN 0", "-ERR This instance has cluster support disabled\r\n")]);
    }
}
