//! Checks that defragmentation between commands does not change a node's behaviour.

use proptest::prelude::*;
use pycluster_commands::registry;
use pycluster_memory::DrainSelection;
use pycluster_testing::case_count;

use crate::fuzz::commands::{Choices, Command};
use crate::replication::dump::dump;
use crate::replication::peer::Peer;
use crate::replication::templates;

const START_MS: i64 = 1_700_000_000_000;
const COMMANDS_MAX: usize = 100;
/// Enough members that a collection is not stored inline in its key's entry.
const MEMBERS: usize = 700;

/// Returns commands that create separately allocated collections under the keys that the templates use.
fn large_collection_commands() -> Vec<Command> {
    let member = |index: usize| format!("member:{}", index * 7_919 % 1_000);
    let mut commands = Vec::new();
    for (name, key) in [("rpush", "list"), ("sadd", "set"), ("hset", "hash"), ("zadd", "zset")] {
        let mut command = vec![name.to_owned(), key.to_owned()];
        for index in 0..MEMBERS {
            command.extend((key == "zset").then(|| (index % 50).to_string()));
            command.push(member(index));
            command.extend((key == "hash").then(|| "v".repeat(index % 40)));
        }
        commands.push(command.into_iter().map(String::into_bytes).collect());
    }
    commands
}

/// Generates a command that operates on keys.
fn next_command(choices: &mut Choices<'_>, now_ms: i64) -> Command {
    if choices.choose_below(3) == 0 {
        let command = choices.generate_command();
        let entry = registry().find(&command[0].to_ascii_lowercase());
        if entry.is_some_and(|entry| !entry.spec.key_specs.is_empty() && entry.spec.name != "migrate") {
            return command;
        }
    }
    templates::generate_command(choices, now_ms, START_MS)
}

/// Relocates every allocation that can be moved.
fn defragment_all(peer: &mut Peer) {
    let keyspace = &mut peer.core.keyspace;
    keyspace.begin_defragmentation(DrainSelection::All);
    while keyspace.defragment_step(|| true) {}
}

fn check_replication(bytes: &[u8], every: usize) -> u64 {
    let (mut defragmented, mut reference) =
        (Peer::new(START_MS, 1).into_primary(), Peer::new(START_MS, 1).into_primary());
    let mut choices = Choices::new(bytes);
    let mut transcript = Vec::new();
    for command in large_collection_commands() {
        defragmented.run(&command);
        reference.run(&command);
    }
    for index in 0..COMMANDS_MAX {
        if !choices.has_remaining() {
            break;
        }
        let command = next_command(&mut choices, defragmented.core.server.now.unix_ms());
        if index % every == 0 {
            defragment_all(&mut defragmented);
        }
        let escaped: Vec<String> = command.iter().map(|arg| arg.escape_ascii().to_string()).collect();
        transcript.push(escaped.join(" "));
        for peer in [&mut defragmented, &mut reference] {
            peer.advance_ms(30);
            peer.run(&command);
        }
        let (expected_stream, actual_stream) = (reference.take_replicated(), defragmented.take_replicated());
        assert_eq!(
            actual_stream.escape_ascii().to_string(),
            expected_stream.escape_ascii().to_string(),
            "{transcript:#?}"
        );
    }
    defragment_all(&mut defragmented);
    let (expected, actual) = (dump(&mut reference), dump(&mut defragmented));
    assert_eq!(actual, expected, "{transcript:#?}");
    assert_eq!(defragmented.core.keyspace.slab_bytes(), reference.core.keyspace.slab_bytes());
    defragmented.core.keyspace.defragmentation_stats().hits
}

#[test]
fn defragmentation_relocates_the_parts_of_large_collections() {
    // This covers records, list nodes, index nodes and table arrays.
    assert!(check_replication(&[0; 40], 1) > 1_000);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(case_count(12)))]
    #[test]
    fn defragmentation_does_not_change_the_data(bytes in prop::collection::vec(any::<u8>(), 1..3_000), every in 1..8usize) {
        check_replication(&bytes, every);
    }
}
