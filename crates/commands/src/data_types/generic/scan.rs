//! SCAN, KEYS, DBSIZE and RANDOMKEY.

use pycluster_protocol::{Category, CommandError, Flags, Group};
use pycluster_resp::glob;
use pycluster_resp::slot::{SlotIndex, pattern_slot};
use pycluster_server::clients::SessionFlags;
use pycluster_store::keyspace::{EntryRef, KeyPosition};
use pycluster_store::rdb::crc64::Crc64;

use super::routed_scan::reply_routed_page;
use crate::Command;
use crate::call::{Call, CommandResult};
use crate::shared::scan_cursor::{Fingerprint, KeyCursor, check_is_synced, parse_cursor_arg, process_hash};
use crate::shared::scan_options::{ScanOptions, ScanTarget};

const STALE_CURSOR_ERROR: CommandError = CommandError::from_static(
    "ERR the scan would miss keys, because the node or its slots have changed: start it again, or use CLUSTERSCAN",
);

/// The code is not TRYAGAIN, after which clients would repeat a script that may have written.
const OPEN_SLOT_ERROR: CommandError = CommandError::from_static(
    "ERR the pattern can match keys of a slot that is being migrated key by key, and some are on another node",
);

/// Fails if a script or transaction would list only this node's part of an open slot. A transaction whose pattern
/// has no hash tag lists the keys of one node in any case.
pub(super) fn check_open_slots(call: &Call<'_>, pattern: Option<&[u8]>) -> CommandResult {
    let topology = &call.server.ownership.topology;
    let is_partial = topology.has_open_slots()
        && call.session.flags.contains(SessionFlags::IN_EXEC)
        && pattern
            .and_then(pattern_slot)
            .map_or(call.session.is_script, |slot| topology.open_slot(slot).is_some());
    if is_partial { Err(OPEN_SLOT_ERROR) } else { Ok(()) }
}

/// SCAN cursor [MATCH pattern] [COUNT count] [TYPE type]
fn scan(call: &mut Call<'_>) -> CommandResult {
    let bits = parse_cursor_arg(call, 1)?;
    let options = ScanOptions::parse(call.args, 2, ScanTarget::Keys)?;
    let (cursor, is_cluster) = (KeyCursor::decode(bits), call.server.identity.cluster);
    // A cluster client gets no redirect for SCAN, so it may mistake a restarted node for the primary.
    if bits != 0 || is_cluster {
        check_is_synced(call)?;
    }
    if is_cluster && !call.session.flags.contains(SessionFlags::PROXY_LINK) {
        return scan_shard(call, &options, cursor);
    }
    reply_routed_page(call, &options, cursor, SlotIndex::LAST, format_cursor)
}

/// Replies with one page of a cluster node's own keys.
///
/// Clients combine the scans of all primaries, and would miss a slot that moves meanwhile. Every cursor therefore
/// has a fingerprint of the shard's slots. Within a slot, that fingerprint also covers the process, because a
/// cursor has no room for two.
fn scan_shard(call: &mut Call<'_>, options: &ScanOptions<'_>, cursor: KeyCursor) -> CommandResult {
    check_open_slots(call, options.pattern)?;
    let (slots, process) = (shard_hash(call), process_hash(call));
    let fingerprint_at =
        |position: u16| Fingerprint::from_hash(if position == 0 { slots } else { slots ^ process });
    if ![Fingerprint::NONE, fingerprint_at(cursor.table.position)].contains(&cursor.table.fingerprint) {
        return Err(STALE_CURSOR_ERROR);
    }
    let only_slot = options.pattern.and_then(pattern_slot);
    let cursor = only_slot.filter(|slot| *slot != cursor.slot).map_or(cursor, KeyCursor::start_of);
    let (cursor, count) = cursor.resume(call, fingerprint_at(cursor.table.position), options.count)?;
    reply_page(call, options, cursor.position(), only_slot.unwrap_or(SlotIndex::LAST), count, |next| {
        format_cursor(next.map(|next| {
            let mut next = cursor.advance_to(next);
            next.table.fingerprint = fingerprint_at(next.table.position);
            next
        }))
    });
    Ok(())
}

/// Returns a hash that is equal on all nodes of a shard. It changes if a slot, or a key of an open slot, leaves or
/// reaches the shard, and if the node stops serving its slots.
fn shard_hash(call: &Call<'_>) -> u64 {
    let topology = &call.server.ownership.topology;
    let mut state = topology.shard_slots().to_bitmap();
    state.push(u8::from(topology.is_down()));
    for slot in topology.open_slots() {
        state.extend((call.keys.database().slot_len(slot) as u64).to_le_bytes());
    }
    Crc64::of(&state)
}

fn format_cursor(cursor: Option<KeyCursor>) -> String {
    cursor.map_or(0, KeyCursor::encode).to_string()
}

/// Scans about `count` keys from `from` to the end of slot `last`, and replies with the next cursor and the
/// matching keys. `format` receives the position to resume from, or `None` after slot `last`.
pub(super) fn reply_page(
    call: &mut Call<'_>,
    options: &ScanOptions<'_>,
    from: KeyPosition,
    last: SlotIndex,
    count: usize,
    format: impl FnOnce(Option<KeyPosition>) -> String,
) {
    let now_ms = call.keys.expiry_now_ms();
    let mut found: Vec<&[u8]> = Vec::new();
    let mut expired: Vec<Vec<u8>> = Vec::new();
    let next = call.keys.database().scan_by_hash(call.keys.keyspace.hasher(), from, last, count, |entry| {
        if !matches_filters(entry, options) {
            return;
        }
        if entry.is_expired(now_ms) { expired.push(entry.key().to_vec()) } else { found.push(entry.key()) }
    });
    call.reply.array(2);
    call.reply.bulk(format(next).as_bytes());
    call.reply.array(found.len());
    found.into_iter().for_each(|key| call.reply.bulk(key));
    // Looking up an expired key deletes it, if this node is allowed to expire keys.
    for name in expired {
        let key = call.keys.hash_key(&name);
        call.keys.exists(&key);
    }
}

fn matches_filters(entry: EntryRef<'_>, options: &ScanOptions<'_>) -> bool {
    options.type_name.is_none_or(|name| entry.type_name() == name) && options.matches(entry.key())
}

/// In cluster mode, if all keys that match `pattern` must be in one slot, returns that slot.
fn single_slot_for_pattern(call: &Call<'_>, pattern: &[u8]) -> Option<SlotIndex> {
    if !call.server.identity.cluster {
        return None;
    }
    pattern_slot(pattern)
}

/// KEYS pattern
fn keys(call: &mut Call<'_>) -> CommandResult {
    if call.server.identity.cluster {
        check_is_synced(call)?;
    }
    let pattern = call.args.get(1);
    check_open_slots(call, Some(pattern))?;
    let all = pattern == b"*";
    let slot = single_slot_for_pattern(call, pattern);
    let now_ms = call.keys.expiry_now_ms();
    let array_start = call.reply.begin_aggregate();
    let mut count = 0;
    let mut visit = |entry: EntryRef<'_>| {
        if !entry.is_expired(now_ms) && (all || glob::matches(pattern, entry.key(), false)) {
            call.reply.bulk(entry.key());
            count += 1;
        }
    };
    let database = call.keys.database();
    let mut cursor = 0;
    loop {
        cursor = match slot {
            Some(slot) => database.scan_slot(slot, cursor, usize::MAX, &mut visit),
            None => database.scan(cursor, usize::MAX, &mut visit),
        };
        if cursor == 0 {
            break;
        }
    }
    call.reply.end_array(array_start, count);
    Ok(())
}

/// DBSIZE
fn dbsize(call: &mut Call<'_>) -> CommandResult {
    // A restarted primary is listed as the owner of its slots until a replica has been promoted.
    if call.server.identity.cluster && call.server.ownership.topology.is_down() {
        check_is_synced(call)?;
    }
    call.reply.integer(call.keys.database().len() as i64);
    Ok(())
}

/// RANDOMKEY
fn randomkey(call: &mut Call<'_>) -> CommandResult {
    match call.keys.random_key(&mut call.server.rng) {
        Some(key) => call.reply.bulk(&key),
        None => call.reply.null(),
    }
    Ok(())
}

pub(super) const TABLE: &[Command] = &[
    Command::new("scan", -2, Group::Generic, scan)
        .flags(Flags::READONLY)
        .tips(&["nondeterministic_output", "request_policy:special", "response_policy:special"])
        .usage("cursor [MATCH pattern] [COUNT count] [TYPE type]")
        .with_docs("2.8.0", "Return the next batch of keys and a cursor to continue from."),
    Command::new("keys", 2, Group::Generic, keys)
        .flags(Flags::READONLY)
        .with_categories(Category::KEYSPACE.union(Category::DANGEROUS))
        .tips(&["request_policy:all_shards", "nondeterministic_output_order"])
        .usage("pattern")
        .with_docs("1.0.0", "List all keys that match a pattern."),
    Command::new("dbsize", 1, Group::Server, dbsize)
        .flags(Flags::READONLY.union(Flags::FAST))
        .with_categories(Category::KEYSPACE)
        .tips(&["request_policy:all_shards", "response_policy:agg_sum"])
        .with_docs("1.0.0", "Count the keys in the selected database."),
    Command::new("randomkey", 1, Group::Generic, randomkey)
        .flags(Flags::READONLY)
        .tips(&["request_policy:all_shards", "response_policy:special", "nondeterministic_output"])
        .with_docs("1.0.0", "Return a random key."),
];

#[cfg(test)]
mod tests {
    use pycluster_store::keyspace::{NewExpiry, NewValue};

    use crate::testing::{Node, START_MS};

    /// Runs a full SCAN iteration and returns the sorted keys.
    fn scan_all(node: &mut Node, options: &str) -> Vec<String> {
        let mut keys = Vec::new();
        let mut cursor = "0".to_owned();
        loop {
            let reply = node.run(&format!("SCAN {cursor} {options}"));
            let mut lines = reply.lines().filter(|line| !line.starts_with(['*', '$']));
            cursor = lines.next().unwrap().to_owned();
            keys.extend(lines.map(str::to_owned));
            if cursor == "0" {
                keys.sort();
                return keys;
            }
        }
    }

    #[test]
    fn scan_returns_every_unexpired_matching_key() {
        for mut node in [Node::standalone(), Node::cluster_member()] {
            let names: Vec<String> = (0..500).map(|number| format!("{{tag}}{number:03}")).collect();
            for name in &names {
                let key = node.core.keyspace.hash_key(name.as_bytes());
                node.core.keyspace.database_mut(0).set(&key, NewValue::Int(1), NewExpiry::None);
            }
            let key = node.core.keyspace.hash_key(b"{tag}gone");
            node.core.keyspace.database_mut(0).set(&key, NewValue::Int(1), NewExpiry::At(START_MS - 1));
            assert!(scan_all(&mut node, "MATCH other* TYPE string").is_empty());
            assert!(scan_all(&mut node, "TYPE zset").is_empty());
            node.expect(&[("DBSIZE", ":501\r\n")]);
            assert_eq!(scan_all(&mut node, "COUNT 7"), names);
            // The scan has deleted the expired key.
            node.expect(&[("DBSIZE", ":500\r\n")]);
            assert_eq!(scan_all(&mut node, "MATCH {tag}12?"), names[120..130]);
            assert_eq!(scan_all(&mut node, "MATCH *7 TYPE string").len(), 50);
            assert!(node.run("KEYS {tag}*").starts_with("*500\r\n"));
            assert_eq!(node.run("KEYS {tag}007"), "*1\r\n$8\r\n{tag}007\r\n");
        }
    }
}
