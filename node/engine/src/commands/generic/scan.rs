//! SCAN, KEYS, DBSIZE and RANDOMKEY.

use super::proxy_scan::scan_for_proxy;
use crate::clients::SessionFlags;
use crate::command_table::{Category, Flags, Group};
use crate::commands::Command;
use crate::commands::call::{Call, CommandResult};
use crate::commands::scan_options::{ScanOptions, ScanTarget, parse_cursor_arg};
use crate::glob;
use crate::keyspace::EntryRef;
use crate::slot::{SlotIndex, pattern_slot};

/// Maximum number of table scan steps in one SCAN call. The limit applies while the call has visited fewer
/// than COUNT keys.
const SCAN_STEPS_MAX: usize = 16;

/// SCAN cursor [MATCH pattern] [COUNT count] [TYPE type]
fn scan(call: &mut Call<'_>) -> CommandResult {
    let cursor = parse_cursor_arg(call, 1)?;
    let options = ScanOptions::parse(call.args, 2, ScanTarget::Keys)?;
    if call.session.flags.contains(SessionFlags::PROXY_LINK) {
        return scan_for_proxy(call, &options, cursor);
    }
    let slot = options.pattern.and_then(|pattern| single_slot_for_pattern(call, pattern));
    call.reply.array(2);
    reply_scan_batch(call, &options, cursor, slot, None, 0, |cursor| {
        itoa::Buffer::new().format(cursor).into()
    });
    Ok(())
}

/// Scans from `cursor`, then writes the next cursor (formatted by `format_cursor`) and the matching keys.
/// Covers only `slot` if it is given, otherwise all slots up to `last`. The page is extended until the cursor has none of `omitted_bits`.
pub fn reply_scan_batch(
    call: &mut Call<'_>,
    options: &ScanOptions<'_>,
    mut cursor: u64,
    slot: Option<SlotIndex>,
    last: Option<SlotIndex>,
    omitted_bits: u64,
    format_cursor: impl FnOnce(u64) -> String,
) {
    let now_ms = call.keys.expiry_now_ms();
    let database = call.keys.database();
    let last = last.unwrap_or(SlotIndex::LAST);
    let mut found: Vec<&[u8]> = Vec::new();
    let mut expired: Vec<Vec<u8>> = Vec::new();
    let mut collect = |entry| {
        if !matches_filters(entry, options) {
            return;
        }
        if entry.is_expired(now_ms) { expired.push(entry.key().to_vec()) } else { found.push(entry.key()) }
    };
    let mut seen = 0;
    for _ in 0..SCAN_STEPS_MAX {
        let remaining = options.count.saturating_sub(seen).max(1);
        let visit = |entry| {
            seen += 1;
            collect(entry);
        };
        cursor = match slot {
            Some(slot) => database.scan_slot(slot, cursor, remaining, visit),
            None => database.scan_until(last, cursor, remaining, visit),
        };
        if cursor == 0 || seen >= options.count {
            break;
        }
    }
    while cursor & omitted_bits != 0 {
        cursor = database.scan_until(last, cursor, 1, &mut collect);
    }
    call.reply.bulk(format_cursor(cursor).as_bytes());
    call.reply.array(found.len());
    found.into_iter().for_each(|key| call.reply.bulk(key));
    // Looking up an expired key deletes it, if this node is allowed to expire keys.
    for format_cursor in expired {
        let key = call.keys.hash_key(&format_cursor);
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
    let pattern = call.args.get(1);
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
    use crate::keyspace::{NewExpiry, NewValue};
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
