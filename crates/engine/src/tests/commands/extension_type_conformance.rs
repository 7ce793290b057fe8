//! The conformance tests, which run every registered extension type through the engine's generic features.

mod persistence;
mod samples;
mod transfer;

use std::collections::BTreeSet;

use pycluster_commands::testing::Node;
use pycluster_memory::DrainSelection;
use pycluster_protocol::Group;
use pycluster_server::observe::Digest;
use pycluster_server::replication::write_command;
use pycluster_store::collections::extension::ExtensionType;
use pycluster_store::keyspace::{EntryRef, type_names};
use pycluster_store::rdb::modules::{loadable_type, module_id};

use crate::testing::TestServer;

/// The arguments of one command.
pub(super) type CommandArgs = Vec<Vec<u8>>;

/// The commands with which the tests use a type. Each function takes the key first.
pub(super) struct Sample {
    /// Returns commands that create a value that uses at least this many bytes.
    pub create: fn(&str, usize) -> Vec<CommandArgs>,
    /// Returns a short command that changes an existing value, differently in each round.
    pub modify: fn(&str, usize) -> CommandArgs,
    /// Returns a read-only command whose reply depends on the value.
    pub read: fn(&str) -> CommandArgs,
}

/// Splits a command at single spaces.
pub(super) fn args(command: &str) -> CommandArgs {
    command.split(' ').map(Vec::from).collect()
}

const SMALL_BYTES: usize = 100;
const MEDIUM_BYTES: usize = 6_000;
const LARGE_BYTES: usize = 1 << 20;
/// The keys that `populate` creates, with their sizes. They are in the slot that the migration test moves.
const KEYS: [(&str, usize); 3] =
    [("{moved}small", SMALL_BYTES), ("{moved}medium", MEDIUM_BYTES), ("{moved}large", LARGE_BYTES)];
/// An expiry time in the year 2100.
const EXPIRY_MS: i64 = 4_102_444_800_000;

fn for_each_type(test: impl Fn(&'static ExtensionType, &Sample)) {
    for value_type in ExtensionType::all() {
        // The output is shown if the test fails.
        println!("type {}", value_type.name);
        test(value_type, samples::sample_of(value_type));
    }
}

fn try_run(node: &mut Node, command: &CommandArgs) -> Vec<u8> {
    node.run_binary(&command.iter().map(Vec::as_slice).collect::<Vec<_>>())
}

/// Runs a command that must succeed.
fn run(node: &mut Node, command: &CommandArgs) -> Vec<u8> {
    let reply = try_run(node, command);
    assert!(reply.first().is_some_and(|kind| *kind != b'-'), "{}", reply.escape_ascii());
    reply
}

fn create(node: &mut Node, sample: &Sample, key: &str, bytes: usize) {
    (sample.create)(key, bytes).iter().for_each(|command| drop(run(node, command)));
}

/// Creates `KEYS`, and a copy of each with a TTL.
fn populate(node: &mut Node, sample: &Sample) {
    for (key, bytes) in KEYS {
        create(node, sample, key, bytes);
        run(node, &args(&format!("COPY {key} {key}:ttl")));
        run(node, &args(&format!("PEXPIREAT {key}:ttl {EXPIRY_MS}")));
    }
}

fn populated_node(sample: &Sample) -> Node {
    let mut node = Node::standalone();
    populate(&mut node, sample);
    node
}

/// Calls `action` with a socketless client of `host`.
fn with_node<R>(host: &mut TestServer, action: impl FnOnce(&mut Node) -> R) -> R {
    let mut node = Node::standalone();
    std::mem::swap(&mut node.core, &mut host.core);
    let result = action(&mut node);
    std::mem::swap(&mut node.core, &mut host.core);
    result
}

/// Returns the encoded commands that modify each of `KEYS` once.
fn modifications(sample: &Sample, round: usize) -> Vec<u8> {
    let mut out = Vec::new();
    for (key, _) in KEYS {
        write_command(&mut out, (sample.modify)(key, round).iter().map(Vec::as_slice));
    }
    out
}

fn entry<'a>(node: &'a Node, key: &str) -> EntryRef<'a> {
    let keyspace = &node.core.keyspace;
    keyspace.database(0).find(&keyspace.hash_key(key.as_bytes())).expect("the key should exist")
}

fn digest(node: &Node) -> Digest {
    Digest::of_keyspace(&node.core.keyspace)
}

#[test]
fn registrations_are_valid_and_distinct() {
    let names: BTreeSet<String> = type_names().map(str::to_lowercase).collect();
    assert_eq!(names.len(), type_names().count());
    for value_type in ExtensionType::all() {
        let ExtensionType { name, saved_version, .. } = value_type;
        let (found, version) = loadable_type(module_id(name, *saved_version)).expect(name);
        assert!(std::ptr::eq(found, value_type) && version == *saved_version, "{name}");
    }
    let rows = pycluster_commands::extension_types::TABLES.iter().copied().flatten().copied().flatten();
    assert!(rows.into_iter().all(|row| row.spec.group == Group::Module));
}

#[test]
fn generic_commands_report_the_type() {
    for_each_type(|value_type, sample| {
        let mut node = populated_node(sample);
        node.run("SET string v");
        for (key, bytes) in KEYS {
            assert_eq!(node.run(&format!("TYPE {key}")), format!("+{}\r\n", value_type.name));
            assert_eq!(node.run(&format!("OBJECT ENCODING {key}")), "$3\r\nraw\r\n");
            let usage: usize = node.run(&format!("MEMORY USAGE {key}"))[1..].trim().parse().unwrap();
            assert!(usage >= bytes, "{usage} for {bytes}");
        }
        let mut scan = |name: &str| node.run(&format!("SCAN 0 COUNT 100000 TYPE {name}"));
        assert!(scan(&value_type.name.to_uppercase()).starts_with("*2\r\n$1\r\n0\r\n*6\r\n"));
        assert_eq!(scan("stream"), "*2\r\n$1\r\n0\r\n*0\r\n");
    });
}

#[test]
fn commands_of_other_types_are_rejected() {
    for_each_type(|value_type, sample| {
        let mut node = populated_node(sample);
        let mut other_keys = vec!["string", "list", "stream"];
        for command in ["SET string v", "RPUSH list v", "XADD stream * f v"] {
            run(&mut node, &args(command));
        }
        for other in ExtensionType::all().filter(|other| other.name != value_type.name) {
            create(&mut node, samples::sample_of(other), other.name, SMALL_BYTES);
            other_keys.push(other.name);
        }
        let mut commands: Vec<CommandArgs> =
            other_keys.iter().flat_map(|key| [(sample.read)(key), (sample.modify)(key, 0)]).collect();
        for command in ["GET ?", "APPEND ? v", "LLEN ?", "SCARD ?", "HLEN ?", "ZCARD ?", "XLEN ?", "SORT ?"] {
            commands.extend(KEYS.map(|(key, _)| args(&command.replace('?', key))));
        }
        let before = digest(&node);
        for command in commands {
            assert!(try_run(&mut node, &command).starts_with(b"-WRONGTYPE"), "{}", command[0].escape_ascii());
        }
        assert_eq!(digest(&node), before);
    });
}

#[test]
fn copy_is_independent_and_rename_preserves_the_value() {
    for_each_type(|_, sample| {
        let mut node = populated_node(sample);
        for (key, _) in KEYS {
            let (before, reply) = (Digest::of_value(entry(&node, key)), run(&mut node, &(sample.read)(key)));
            node.expect(&[(&format!("COPY {key} copy REPLACE"), ":1\r\n")]);
            run(&mut node, &(sample.modify)(key, 0));
            assert_ne!(Digest::of_value(entry(&node, key)), before);
            node.expect(&[(&format!("RENAME copy {key}"), "+OK\r\n")]);
            assert_eq!(Digest::of_value(entry(&node, key)), before);
            assert!(run(&mut node, &(sample.read)(key)) == reply);
        }
    });
}

#[test]
fn modified_values_keep_their_ttl_and_expire() {
    for_each_type(|_, sample| {
        let mut node = Node::standalone();
        for (key, bytes) in KEYS {
            create(&mut node, sample, key, bytes);
            node.run(&format!("PEXPIRE {key} 100"));
            run(&mut node, &(sample.modify)(key, 0));
            assert_eq!(node.run(&format!("PTTL {key}")), ":100\r\n");
        }
        node.advance_ms(101);
        assert_eq!(node.run(&format!("EXISTS {}", KEYS[0].0)), ":0\r\n");
        node.core.keyspace.expire_step(node.core.server.now.unix_ms(), || true);
        assert_eq!(node.core.keyspace.total_len(), 0);
    });
}

#[test]
fn values_are_evicted_at_the_memory_limit() {
    const VALUE_BYTES: usize = 100_000;
    for_each_type(|_, sample| {
        let mut node = Node::standalone();
        let limit = node.core.keyspace.used_bytes() + 20 * VALUE_BYTES as u64;
        run(&mut node, &args(&format!("CONFIG SET maxmemory-policy allkeys-lru maxmemory {limit}")));
        let has_evicted = (1..2_000).any(|count| {
            create(&mut node, sample, &format!("key:{count}"), VALUE_BYTES);
            node.core.keyspace.total_len() + 20 < count
        });
        assert!(has_evicted);
        assert!(node.core.keyspace.used_bytes() < limit + 10 * VALUE_BYTES as u64);
    });
}

#[test]
fn memory_is_reported_and_freed_incrementally() {
    /// Allows for the database's own tables.
    const SLACK_BYTES: u64 = 64 << 10;
    for_each_type(|_, sample| {
        let mut node = Node::standalone();
        // On a busy machine, the slow log would keep the arguments of many commands.
        run(&mut node, &args("CONFIG SET slowlog-log-slower-than -1"));
        create(&mut node, sample, "key", SMALL_BYTES);
        node.run("DEL key");
        let baseline = node.core.keyspace.used_bytes() + SLACK_BYTES;
        for removal in ["DEL key", "SET key v", "FLUSHALL ASYNC"] {
            create(&mut node, sample, "key", LARGE_BYTES);
            let reported = entry(&node, "key").memory_bytes() as u64;
            assert!(node.core.keyspace.used_bytes() < baseline + reported + reported / 8);
            let parts = entry(&node, "key").object().expect("a large value is an object").len();
            run(&mut node, &args(removal));
            let mut steps = 1;
            while node.core.keyspace.free_step(64) {
                steps += 1;
            }
            assert!(steps >= parts / 128, "{removal} freed {parts} parts in {steps} steps");
            assert!(node.core.keyspace.used_bytes() < baseline, "{removal}");
            node.run("DEL key");
        }
    });
}

#[test]
fn defragmentation_preserves_values_while_others_are_replaced() {
    for_each_type(|_, sample| {
        let mut node = populated_node(sample);
        let keys = (0..400).map(|index| (index, format!("key:{index}")));
        keys.clone().for_each(|(index, key)| create(&mut node, sample, &key, KEYS[index % 2].1));
        keys.filter(|(index, _)| index % 7 != 0).for_each(|(_, key)| drop(node.run(&format!("DEL {key}"))));
        let before = digest(&node);
        node.core.keyspace.begin_defragmentation(DrainSelection::All);
        // The value shrinks and grows between steps, which invalidates its cursor.
        for source in ["key:0", "key:7", "key:7", "key:7"].iter().cycle() {
            run(&mut node, &args(&format!("COPY {source} replaced REPLACE")));
            if !node.core.keyspace.defragment_step(|| false) {
                break;
            }
        }
        node.run("DEL replaced");
        assert!(node.core.keyspace.defragmentation_stats().hits > 0);
        assert_eq!(digest(&node), before);
    });
}
