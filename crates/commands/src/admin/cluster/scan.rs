//! CLUSTERSCAN: iterates over the keys of the entire cluster, node by node.
//!
//! A cursor has Valkey's form `fingerprint-{tag}-position`. The hash tag maps to the scan's current slot, so
//! clients route a cursor like a key. The first field is always 0, because the position has its own fingerprint.

use pycluster_protocol::{Category, CommandError, Flags, Group, InvalidKeysError, KeyFlags, KeySpec};
use pycluster_resp::Args;
use pycluster_resp::slot::{SlotIndex, key_slot, pattern_slot};

use super::require_cluster_mode;
use super::slot_tag::slot_tag;
use crate::Command;
use crate::call::{Call, CommandResult};
use crate::data_types::generic::routed_scan::reply_routed_page;
use crate::shared::scan_cursor::{KeyCursor, TableCursor, check_is_synced};
use crate::shared::scan_options::{ScanOptions, ScanTarget};

/// The cursor that starts and ends a scan.
const ZERO_CURSOR: &[u8] = b"0";

const INVALID_CURSOR_ERROR: CommandError = CommandError::from_static("ERR Invalid cursor");

/// CLUSTERSCAN cursor [MATCH pattern] [COUNT count] [TYPE type] [SLOT slot]
fn clusterscan(call: &mut Call<'_>) -> CommandResult {
    require_cluster_mode(call)?;
    let text = call.args.get(1);
    let cursor =
        if text == ZERO_CURSOR { None } else { Some(parse_cursor(text).ok_or(INVALID_CURSOR_ERROR)?) };
    let options = ScanOptions::parse(call.args, 2, ScanTarget::Slots)?;
    let match_slot = options.pattern.and_then(pattern_slot);
    let Some(cursor) = cursor else {
        reply_empty_page(call, options.slot.or(match_slot).or(SlotIndex::new(0)));
        return Ok(());
    };
    if options.slot.is_some_and(|slot| slot != cursor.slot) {
        return Err(CommandError::from_static("ERR Cursor slot mismatch with SLOT argument"));
    }
    if let Some(match_slot) = match_slot.filter(|slot| *slot != cursor.slot) {
        let is_ahead = match_slot > cursor.slot && options.slot.is_none();
        reply_empty_page(call, is_ahead.then_some(match_slot));
        return Ok(());
    }
    check_is_synced(call)?;
    let last = options.slot.or(match_slot).unwrap_or(SlotIndex::LAST);
    reply_routed_page(call, &options, cursor, last, format_cursor)
}

/// Parses a cursor other than the initial `0`.
fn parse_cursor(text: &[u8]) -> Option<KeyCursor> {
    let mut parts = text.split(|byte| *byte == b'-');
    let position = std::str::from_utf8(parts.nth(2)?).ok()?.parse().ok()?;
    parts.next().is_none().then(|| KeyCursor { slot: key_slot(text), table: TableCursor::decode(position) })
}

/// Formats a cursor. Returns the final cursor `0` for `None`.
fn format_cursor(cursor: Option<KeyCursor>) -> String {
    match cursor {
        Some(cursor) => format!("0-{{{}}}-{}", slot_tag(cursor.slot), cursor.table.encode()),
        None => "0".to_owned(),
    }
}

fn reply_empty_page(call: &mut Call<'_>, next: Option<SlotIndex>) {
    call.reply.array(2);
    call.reply.bulk(format_cursor(next.map(KeyCursor::start_of)).as_bytes());
    call.reply.array(0);
}

/// Returns the cursor as the routing key. The initial cursor has no routing key, so any node accepts that
/// cursor.
fn routing_key(args: Args<'_>) -> Result<Vec<(usize, KeyFlags)>, InvalidKeysError> {
    let is_routed = args.len() > 1 && args.get(1) != ZERO_CURSOR;
    Ok(if is_routed { vec![(1, KeyFlags::NOT_KEY)] } else { Vec::new() })
}

pub(super) const TABLE: &[Command] = &[Command::new("clusterscan", -2, Group::Cluster, clusterscan)
    .flags(Flags::READONLY)
    .with_categories(Category::KEYSPACE)
    .keys(&[KeySpec::one(1, KeyFlags::NOT_KEY)])
    .with_key_finder(routing_key)
    .first_key_varies()
    .tips(&["nondeterministic_output", "request_policy:special", "response_policy:special"])
    .usage("cursor [MATCH match-pattern] [COUNT count] [TYPE type] [SLOT slot]")
    .with_docs(
        "9.1.0",
        "Iterate over the keys of the whole cluster. The returned cursor may route to another node.",
    )];

#[cfg(test)]
mod tests {
    use pycluster_resp::slot::SLOT_COUNT;
    use pycluster_server::cluster::ownership::Topology;

    use crate::testing::Node;

    /// Returns a cluster node that serves every slot.
    fn node() -> Node {
        let mut node = Node::cluster_member();
        let owners = vec![0; 2 * usize::from(SLOT_COUNT)];
        node.core.server.ownership.topology =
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
    fn cluster_scan_is_routed_by_cursor_slot_or_pattern_hash_tag() {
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
        Node::standalone()
            .expect(&[("CLUSTERSCAN 0", "-ERR This instance has cluster support disabled\r\n")]);
    }
}
