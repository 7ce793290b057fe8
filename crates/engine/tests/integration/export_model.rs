//! Checks that slots migrated under concurrent writes end up identical on the source and the target.

use proptest::prelude::*;
use pycluster_commands::registry;
use pycluster_protocol::keys_and_flags;
use pycluster_resp::slot::{SLOT_COUNT, SlotIndex, SlotSet};
use pycluster_resp::{Arg, Args};
use pycluster_server::Core;
use pycluster_server::cluster::export::Export;
use pycluster_server::cluster::ownership::Topology;
use pycluster_server::replication::Tap;
use pycluster_store::collections::Object;
use pycluster_store::evict::Policy;
use pycluster_store::keyspace::{Collection, Keyspace};
use pycluster_testing::case_count;

use crate::fuzz::commands::{Choices, Command};
use crate::replication::dump::dump;
use crate::replication::peer::Peer;
use crate::replication::templates;

const START_MS: i64 = 1_700_000_000_000;
const COMMANDS_MAX: usize = 600;
const CLOCK_STEPS_MS: &[i64] = &[0, 1, 30, 700, 2_500];
/// Hash tags that determine the slots. All keys of a command share one tag.
const HASH_TAGS: &[&[u8]] = &[b"{a}", b"{b}", b"{c}"];
/// Enough members that a value is sent in several parts.
const LARGE_MEMBER_COUNT: usize = 2_500;

/// Creates a cluster node, which has a single database.
fn new_cluster_node(unix_ms: i64, seed: u64) -> Peer {
    let mut peer = Peer::new(unix_ms, seed);
    peer.core.keyspace = Keyspace::new([seed, 2, 3, 4], 1);
    peer.core.server.identity.cluster = true;
    peer
}

/// Assigns all slots to node `owner` of two. While node 0 owns them, node 1 is importing them.
fn assign_all_slots(peer: &mut Peer, index: usize, owner: u16) {
    let owners = owner.to_le_bytes().repeat(usize::from(SLOT_COUNT));
    let endpoints = vec![("here".to_owned(), 1), ("there".to_owned(), 2)];
    let topology = Topology::new(&owners, endpoints, Some(index), false, None).unwrap();
    let importing = if index == 1 && owner == 0 { SlotIndex::all().collect() } else { SlotSet::default() };
    peer.core.set_topology(topology.with_imports(importing));
}

/// Generates a command whose keys are all in one slot.
fn next_command(choices: &mut Choices<'_>, now_ms: i64) -> Command {
    let mut command = match choices.choose_below(40) {
        0 => {
            let name = choices.choose(&["RPUSH list", "SADD set", "HSET hash", "ZADD zset"]);
            let members = (0..LARGE_MEMBER_COUNT).map(|member| member.to_string().into_bytes());
            name.split(' ').map(|arg| arg.as_bytes().to_vec()).chain(members).collect()
        }
        1 => [b"SET".as_slice(), b"str", &[b'x'; 40_000]].map(<[u8]>::to_vec).into(),
        2 => ["EVAL", "server.call('APPEND', KEYS[1], 'x') server.call('DEL', KEYS[2])", "2", "str", "list"]
            .map(|arg| arg.as_bytes().to_vec())
            .into(),
        _ => templates::generate_command(choices, now_ms, START_MS),
    };
    let args: Vec<Arg> = command.iter().map(|arg| Arg::from(arg.clone())).collect();
    let entry = registry().find(&command[0]);
    let subcommand = |entry| registry().find_subcommand(entry, command.get(1)?);
    let spec = entry.map(|entry| subcommand(entry).unwrap_or(entry).spec);
    let keys = spec.and_then(|spec| keys_and_flags(spec, Args::from_owned(&args)).ok()).unwrap_or_default();
    let tag = choices.choose(HASH_TAGS);
    for (index, _) in keys {
        command[index] = [tag, &command[index]].concat();
    }
    command
}

/// Applies the source's export stream to the target. Returns the commands, for failure messages.
fn transfer(source: &mut Peer, target: &mut Peer) -> Vec<String> {
    let Core { keyspace, server, .. } = &mut source.core;
    server.dispatch_changes(keyspace);
    let pieces = server.stream.tap_mut().map(Tap::take).unwrap_or_default();
    target.run_replicated(&pieces.iter().map(AsRef::as_ref).collect::<Vec<&[u8]>>().concat())
}

/// Acknowledges deleted stream entries that are still pending, because no command can recreate them as
/// pending.
fn ack_deleted_stream_entries(peer: &mut Peer) {
    // Inside a transaction, the XACK commands would only be queued.
    peer.run(&[b"DISCARD".to_vec()]);
    let (mut commands, mut cursor): (Vec<Command>, _) = (Vec::new(), 0);
    loop {
        cursor = peer.core.keyspace.database(0).scan(cursor, 100, |entry| {
            let Collection::Object(Object::Stream(stream)) = entry.collection() else { return };
            for (name, group) in stream.groups.iter() {
                let pending = group.consumers().flat_map(|consumer| consumer.pending(..));
                for id in pending.filter(|id| !stream.log.contains(*id)) {
                    let id = id.to_string();
                    commands.push([b"XACK", entry.key(), name, id.as_bytes()].map(<[u8]>::to_vec).into());
                }
            }
        });
        if cursor == 0 {
            break;
        }
    }
    commands.iter().for_each(|command| peer.run(command));
}

fn check_replication(bytes: &[u8], clock_skew_hours: i64) {
    let mut source = new_cluster_node(START_MS, 1);
    let mut target = new_cluster_node(START_MS + clock_skew_hours * 3_600_000, 7).into_importer();
    assign_all_slots(&mut source, 0, 0);
    assign_all_slots(&mut target, 1, 0);
    let mut choices = Choices::new(bytes);
    let mut transcript = Vec::new();
    let export_start = choices.choose_below(COMMANDS_MAX / 2);
    for index in 0..COMMANDS_MAX {
        if index == export_start {
            let Core { keyspace, server, .. } = &mut source.core;
            let export = Export::new(SlotIndex::all().collect(), keyspace, Policy::NoEviction);
            server.begin_export(keyspace, export);
        }
        if !choices.has_remaining() && index > export_start {
            break;
        }
        let now_ms = source.core.server.now.unix_ms();
        if choices.choose_below(8) == 0 {
            let Core { keyspace, server, .. } = &mut source.core;
            server.dispatch_changes(keyspace);
            server.write_exported_keys(keyspace, 1 + choices.choose_below(3_000));
            transcript.push("    (export step)".to_owned());
            continue;
        }
        let command = next_command(&mut choices, now_ms);
        source.advance_ms(CLOCK_STEPS_MS[choices.choose_below(CLOCK_STEPS_MS.len())]);
        source.run(&command);
        let escaped = command.iter().take(12).map(|arg| arg.escape_ascii().to_string());
        transcript.push(escaped.collect::<Vec<_>>().join(" "));
    }
    let Core { keyspace, server, .. } = &mut source.core;
    while !server.write_exported_keys(keyspace, 1_000) {}
    source.expire_all();
    ack_deleted_stream_entries(&mut source);
    let sent = transfer(&mut source, &mut target);
    assert_eq!(target.core.keyspace.total_len(), 0, "keys that are being imported must be hidden");
    assign_all_slots(&mut target, 1, 1);
    let format_transcript = || {
        let sent = sent.iter().map(|line| format!("    -> {}", &line[..line.len().min(200)]));
        transcript.iter().cloned().chain(sent).collect::<Vec<_>>().join("\n")
    };
    let (expected, actual) = (dump(&mut source), dump(&mut target));
    for (key, value) in &expected {
        assert_eq!(actual.get(key), Some(value), "{key}\n{}", format_transcript());
    }
    assert_eq!(actual.keys().find(|key| !expected.contains_key(*key)), None, "\n{}", format_transcript());
}

proptest! {
    // Large values make each case about ten times as slow as in other tests.
    #![proptest_config(ProptestConfig {
        cases: case_count(26),
        max_shrink_iters: 1_000,
        ..ProptestConfig::default()
    })]
    #[test]
    fn slots_modified_during_migration_are_identical_on_the_target(
        bytes in prop::collection::vec(any::<u8>(), 1..8_000),
        clock_skew_hours in -50i64..50,
    ) {
        check_replication(&bytes, clock_skew_hours);
    }
}
