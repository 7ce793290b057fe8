//! MEMORY: reports on memory usage.

use pycluster_memory::DrainSelection;
use pycluster_protocol::{CommandError, Flags, Group, KeyFlags, KeySpec};
use pycluster_server::server::observe::{MemoryUsage, memory_report};

use crate::Command;
use crate::call::{Call, CommandResult};
use crate::shared::help;

/// MEMORY USAGE key [SAMPLES count]
fn usage(call: &mut Call<'_>) -> CommandResult {
    let mut index = 3;
    while index < call.args.len() {
        if !call.is_keyword(index, "SAMPLES") || index + 1 == call.args.len() {
            return Err(CommandError::SYNTAX);
        }
        // Sizes are tracked exactly, so SAMPLES is validated but ignored.
        if call.parse_integer(index + 1)? < 0 {
            return Err(CommandError::SYNTAX);
        }
        index += 2;
    }
    let key = call.key(2);
    match call.keys.peek(&key).map(|entry| entry.memory_bytes()) {
        Some(bytes) => call.reply.integer(bytes as i64),
        None => call.reply.null(),
    }
    Ok(())
}

/// MEMORY STATS
fn stats(call: &mut Call<'_>) -> CommandResult {
    let keyspace = &*call.keys.keyspace;
    let memory = MemoryUsage::read(keyspace, call.server);
    let databases: Vec<usize> =
        keyspace.database_numbers().filter(|index| !keyspace.database(*index).is_empty()).collect();
    let keys = keyspace.total_len();
    let net = memory.used.saturating_sub(memory.startup);
    let percent = |part: u64, total: u64| 100.0 * part as f64 / total.max(1) as f64;
    let ratio = |part: u64, total: u64| part as f64 / total.max(1) as f64;
    let difference = |part: u64, total: u64| part as i64 - total as i64;

    let header = call.reply.begin_aggregate();
    let mut fields = 0;
    let mut field = |reply: &mut pycluster_resp::Reply, name: &str, value: StatValue| {
        reply.bulk(name.as_bytes());
        match value {
            StatValue::Integer(count) => reply.integer(count),
            StatValue::Float(share) => reply.double(share),
        }
        fields += 1;
    };
    let count = |bytes: u64| StatValue::Integer(bytes as i64);
    for (name, bytes) in [
        ("peak.allocated", memory.peak),
        ("total.allocated", memory.used),
        ("startup.allocated", memory.startup),
        ("replication.backlog", memory.backlog),
        ("replicas.repl.buffer", 0),
        ("clients.slaves", memory.replicas),
        ("clients.normal", memory.clients),
        ("cluster.links", call.server.peers.total_queue_bytes()),
        ("cluster.slot_import", 0),
        ("cluster.slot_export", 0),
        ("aof.buffer", 0),
        ("lua.caches", call.server.scripting.scripts.cached_bytes() as u64),
        ("functions.caches", call.server.scripting.libraries.code_bytes() as u64),
    ] {
        field(call.reply, name, count(bytes));
    }
    for index in &databases {
        call.reply.bulk(format!("db.{index}").as_bytes());
        call.reply.map(2);
        call.reply.bulk(b"overhead.hashtable.main");
        call.reply.integer(keyspace.database(*index).table_bytes() as i64);
        // There is no separate table for keys with an expiry.
        call.reply.bulk(b"overhead.hashtable.expires");
        call.reply.integer(0);
    }
    field(call.reply, "overhead.db.hashtable.lut", StatValue::Integer(0));
    field(call.reply, "overhead.db.hashtable.rehashing", StatValue::Integer(0));
    field(call.reply, "overhead.total", count(memory.overhead()));
    field(call.reply, "db.dict.rehashing.count", StatValue::Integer(0));
    field(call.reply, "keys.count", count(keys));
    field(call.reply, "keys.bytes-per-key", count(net.checked_div(keys).unwrap_or_default()));
    field(call.reply, "dataset.bytes", count(memory.dataset()));
    field(call.reply, "dataset.percentage", StatValue::Float(percent(memory.dataset(), net)));
    field(call.reply, "peak.percentage", StatValue::Float(percent(memory.used, memory.peak)));
    field(call.reply, "allocator.allocated", count(memory.used));
    field(call.reply, "allocator.active", count(memory.active));
    field(call.reply, "allocator.resident", count(memory.active));
    field(call.reply, "allocator.muzzy", StatValue::Integer(0));
    field(call.reply, "allocator-fragmentation.ratio", StatValue::Float(ratio(memory.active, memory.used)));
    field(
        call.reply,
        "allocator-fragmentation.bytes",
        StatValue::Integer(difference(memory.active, memory.used)),
    );
    field(call.reply, "allocator-rss.ratio", StatValue::Float(1.0));
    field(call.reply, "allocator-rss.bytes", StatValue::Integer(0));
    field(call.reply, "rss-overhead.ratio", StatValue::Float(ratio(memory.resident, memory.active)));
    field(call.reply, "rss-overhead.bytes", StatValue::Integer(difference(memory.resident, memory.active)));
    field(call.reply, "fragmentation", StatValue::Float(ratio(memory.resident, memory.used)));
    field(call.reply, "fragmentation.bytes", StatValue::Integer(difference(memory.resident, memory.used)));
    call.reply.end_map(header, fields + databases.len());
    Ok(())
}

/// The value of a MEMORY STATS field.
enum StatValue {
    Integer(i64),
    Float(f64),
}

/// MEMORY COMPRESSION-ESTIMATE. The estimate is made in the background, so the caller polls.
fn compression_estimate(call: &mut Call<'_>) -> CommandResult {
    let Some(estimate) = call.keys.keyspace.poll_compression_estimate(call.server.now.monotonic_us) else {
        call.reply.null();
        return Ok(());
    };
    call.reply.map(2);
    for (name, value) in [("sampled-values", estimate.sampled_values), ("saved-bytes", estimate.saved_bytes)]
    {
        call.reply.bulk(name.as_bytes());
        call.reply.integer(value as i64);
    }
    Ok(())
}

/// MEMORY DOCTOR
fn doctor(call: &mut Call<'_>) -> CommandResult {
    let text = memory_report::doctor_report(&MemoryUsage::read(call.keys.keyspace, call.server), call.server);
    call.reply.verbatim(text.as_bytes());
    Ok(())
}

/// MEMORY MALLOC-STATS
fn malloc_stats(call: &mut Call<'_>) -> CommandResult {
    let text = memory_report::malloc_stats_report(call.keys.keyspace);
    call.reply.verbatim(text.as_bytes());
    Ok(())
}

/// MEMORY PURGE
fn purge(call: &mut Call<'_>) -> CommandResult {
    call.keys.keyspace.release_unused_memory();
    // Fragmented memory is released incrementally.
    call.keys.keyspace.begin_defragmentation(DrainSelection::Emptiest);
    call.server.memory.defragmentation.force_full_round();
    call.reply.ok();
    Ok(())
}

const ALL_SHARDS_TIPS: &[&str] =
    &["nondeterministic_output", "request_policy:all_shards", "response_policy:special"];

pub(super) const TABLE: &[Command] = &[Command::container(
    "memory",
    Group::Server,
    &[
        Command::new("memory|compression-estimate", 2, Group::Server, compression_estimate)
            .tips(ALL_SHARDS_TIPS)
            .with_docs(
                "9.1.0",
                "Estimate the memory that value compression saves. Returns null until the estimate is ready.",
            ),
        Command::new("memory|doctor", 2, Group::Server, doctor)
            .tips(ALL_SHARDS_TIPS)
            .with_docs("4.0.0", "Report memory problems and suggest fixes."),
        help::row("memory|help", Group::Server, "4.0.0"),
        Command::new("memory|malloc-stats", 2, Group::Server, malloc_stats)
            .flags(Flags::LOADING)
            .tips(ALL_SHARDS_TIPS)
            .with_docs("4.0.0", "Return the allocator's statistics."),
        Command::new("memory|purge", 2, Group::Server, purge)
            .flags(Flags::LOADING)
            .tips(&["request_policy:all_shards", "response_policy:all_succeeded"])
            .with_docs("4.0.0", "Release unused memory to the operating system."),
        Command::new("memory|stats", 2, Group::Server, stats)
            .tips(ALL_SHARDS_TIPS)
            .with_docs("4.0.0", "Return a breakdown of memory usage."),
        Command::new("memory|usage", -3, Group::Server, usage)
            .flags(Flags::READONLY)
            .keys(&[KeySpec::one(2, KeyFlags::RO)])
            .usage("key [SAMPLES count]")
            .with_docs("4.0.0", "Return the number of bytes that a key and its value use."),
    ],
)
.with_docs("4.0.0", "Inspect and reclaim memory.")];

#[cfg(test)]
mod tests {
    use crate::testing::Node;

    fn usage(node: &mut Node, key: &str) -> u64 {
        let reply = node.run(&format!("MEMORY USAGE {key}"));
        reply.trim().trim_start_matches(':').parse().unwrap()
    }

    #[test]
    fn memory_usage_matches_the_allocated_bytes() {
        let mut node = Node::standalone();
        // The first keys allocate the tables, which leaves capacity for more keys in the same slot.
        node.run("MSET {a}1 1 {a}2 1 {a}3 1 {a}4 1 {a}5 1 {a}6 1");
        for (key, value) in [("{a}7", "1".to_owned()), ("{a}8", "v".repeat(1_000))] {
            let before = node.core.keyspace.slab_bytes();
            node.run(&format!("SET {key} {value}"));
            let taken = node.core.keyspace.slab_bytes() - before;
            let shown = usage(&mut node, key);
            assert!(
                shown.abs_diff(taken) <= 64,
                "{key}: MEMORY USAGE reported {shown} bytes, but {taken} were allocated"
            );
        }
        node.run(&format!("SET large {}", "v".repeat(100_000)));
        assert!((100_000..100_300).contains(&usage(&mut node, "large")));
    }

    #[test]
    fn memory_usage_validates_the_samples_option() {
        let mut node = Node::standalone();
        node.expect(&[
            ("MEMORY USAGE none", "$-1\r\n"),
            ("MEMORY USAGE none SAMPLES", "-ERR syntax error\r\n"),
            ("MEMORY USAGE none junk 1", "-ERR syntax error\r\n"),
            ("MEMORY USAGE none SAMPLES -1", "-ERR syntax error\r\n"),
            ("MEMORY USAGE none SAMPLES x", "-ERR value is not an integer or out of range\r\n"),
            ("MEMORY USAGE none SAMPLES 0 samples 5", "$-1\r\n"),
            ("MEMORY PURGE", "+OK\r\n"),
        ]);
    }

    #[test]
    fn memory_stats_includes_every_non_empty_database() {
        let mut node = Node::standalone();
        assert!(node.run("MEMORY STATS").starts_with("*68\r\n$14\r\npeak.allocated\r\n:"));
        node.run("SET k v");
        let shown = node.run("MEMORY STATS");
        assert!(shown.starts_with("*70\r\n"), "{shown}");
        assert!(shown.contains("$4\r\ndb.0\r\n*4\r\n$23\r\noverhead.hashtable.main\r\n:"), "{shown}");
        assert!(shown.contains("$10\r\nkeys.count\r\n:1\r\n"), "{shown}");
    }
}
