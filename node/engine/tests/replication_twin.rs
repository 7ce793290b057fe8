//! Checks that a replica converges to its primary's data, despite a different clock and different random
//! numbers.

use proptest::prelude::*;

#[path = "fuzz/commands.rs"]
#[allow(dead_code)]
mod commands;
#[path = "replication/dump.rs"]
mod dump;
#[path = "replication/peer.rs"]
#[allow(dead_code)]
mod peer;
#[path = "replication/templates.rs"]
mod templates;

use commands::{Choices, Command};
use dump::dump;
use peer::Peer;
use pycluster_engine::command_table::Group;
use pycluster_engine::commands::registry;

const START_MS: i64 = 1_700_000_000_000;
const COMMANDS_MAX: usize = 400;
/// Milliseconds between commands, chosen so that TTLs of a few seconds expire during a case.
const STEPS_MS: &[i64] = &[0, 1, 30, 700, 2_500];
/// Keyless commands that change data or affect how other commands are replicated.
const ON_NO_KEYS: &[&str] = &["discard", "exec", "flushall", "flushdb", "multi", "select", "swapdb"];

/// Generates the next command that may replicate something.
fn next_command(choices: &mut Choices<'_>, now_ms: i64) -> Option<Command> {
    while choices.any_left() {
        if choices.below(4) > 0 {
            return Some(templates::command(choices, now_ms, START_MS));
        }
        let command = choices.command();
        let name = String::from_utf8_lossy(&command[0]).to_ascii_lowercase();
        let entry = registry().find(name.as_bytes());
        // Flushes should be rare, so keep only one in eight.
        let empties = name.starts_with("flush") && choices.below(8) > 0;
        let is_on_keys = entry.is_some_and(|entry| {
            let mut rows = registry().subcommands(entry).iter().chain([&entry]);
            rows.any(|entry| !entry.spec.key_specs.is_empty())
        });
        if !empties && (is_on_keys || ON_NO_KEYS.contains(&name.as_str())) {
            let group = entry.map_or(Group::Generic, |entry| entry.spec.group);
            return Some(with_keys_of(group, command, choices));
        }
    }
    None
}

/// Renames the command's keys to a separate set per data type, so that it usually finds a value of the right
/// type.
fn with_keys_of(group: Group, mut command: Command, choices: &mut Choices<'_>) -> Command {
    let groups = [
        Group::String,
        Group::List,
        Group::Set,
        Group::SortedSet,
        Group::Hash,
        Group::Stream,
        Group::Generic,
    ];
    let group = match group {
        Group::Bitmap | Group::HyperLogLog => Group::String,
        Group::Geo => Group::SortedSet,
        Group::Generic => groups[choices.below(groups.len())],
        group => group,
    };
    if choices.below(16) > 0 {
        for word in command.iter_mut().skip(1).filter(|word| matches!(&word[..], b"a" | b"b" | b"c")) {
            word.extend_from_slice(group.name().as_bytes());
        }
    }
    command
}

fn check(bytes: &[u8], hours_apart: i64, at_once: bool) {
    let mut primary = Peer::at(START_MS, 1).be_followed();
    let mut replica = Peer::at(START_MS + hours_apart * 3_600_000, 7).follow();
    let mut choices = Choices::new(bytes);
    let mut conversation = Vec::new();
    for _ in 0..COMMANDS_MAX {
        let now_ms = primary.core.server.now.unix_ms();
        let Some(command) = next_command(&mut choices, now_ms) else { break };
        primary.wait_ms(STEPS_MS[choices.below(STEPS_MS.len())]);
        primary.run(&command);
        let shown: Vec<String> = command.iter().map(|word| word.escape_ascii().to_string()).collect();
        conversation.push(shown.join(" "));
        if at_once {
            let replicated = primary.take_replicated();
            conversation.push(format!("    -> {}", replica.run_replicated(&replicated).join("; ")));
        }
    }
    primary.expire_all();
    let replicated = primary.take_replicated();
    conversation.push(format!("    -> {}", replica.run_replicated(&replicated).join("; ")));
    assert!(replica.transaction().is_none_or(|transaction| transaction.commands().is_empty()));
    let (expected, actual) = (dump(&mut primary), dump(&mut replica));
    for (key, value) in &expected {
        assert_eq!(actual.get(key), Some(value), "{key}\n{}", conversation.join("\n"));
    }
    assert_eq!(actual.keys().find(|key| !expected.contains_key(*key)), None, "\n{}", conversation.join("\n"));
}

#[test]
fn replica_applies_command_forms_that_only_valkey_replicates() {
    let mut replica = Peer::at(START_MS, 7).follow();
    for id in 1..5 {
        replica.run_replicated(format!("XADD s {id}-0 f v\r\n").as_bytes());
    }
    replica.run_replicated(b"XADD s MAXLEN = 3 LIMIT 10 5-0 f v\r\nXTRIM s MAXLEN = 2 LIMIT 10\r\n");
    assert_eq!(replica.ask(0, &[b"XLEN", b"s"]), [b"2"]);
    replica.run_replicated(
        b"HSET h a 1\r\nHEXPIRE h 0 FIELDS 1 a\r\nEXPIRE h -1\r\nHSETEX h PXAT 1 FIELDS 1 b 2\r\n",
    );
    assert_eq!(replica.ask(0, &[b"HLEN", b"h"]), [b"2"]);
}

#[test]
fn key_named_like_an_option_replicates_correctly() {
    let mut primary = Peer::at(START_MS, 1).be_followed();
    let mut replica = Peer::at(START_MS, 7).follow();
    for line in [
        "HSETEX FIELDS 2 a 1 b 2",
        "HEXPIRE fields 100 FIELDS 1 a",
        "HEXPIRE FIELDS 100 FIELDS 1 a",
        "HINCRBYFLOAT FIELDS a 0.5",
    ] {
        primary.run(&line.split(' ').map(|word| word.as_bytes().to_vec()).collect::<Vec<_>>());
    }
    let replicated = primary.take_replicated();
    replica.run_replicated(&replicated);
    assert_eq!(dump(&mut primary).into_keys().collect::<Vec<_>>(), ["0 FIELDS"]);
    assert_eq!(dump(&mut replica), dump(&mut primary));
}

#[test]
fn restored_hash_with_expired_fields_is_identical_on_the_replica() {
    let mut primary = Peer::at(START_MS, 1).be_followed();
    let mut replica = Peer::at(START_MS + 3_600_000, 7).follow();
    let words = |line: &str| line.split(' ').map(|word| word.as_bytes().to_vec()).collect::<Vec<_>>();
    primary.run(&words("HSETEX h PX 10 FIELDS 2 a 1 b 2"));
    let payload = primary.ask(0, &[b"DUMP", b"h"]).remove(0);
    primary.run(&words("HSET h c 3"));
    let longer = primary.ask(0, &[b"DUMP", b"h"]).remove(0);
    primary.wait_ms(20);
    for (key, payload) in [("over", payload), ("partly", longer)] {
        let mut command = words(&format!("RESTORE {key} 0"));
        command.push(payload);
        primary.run(&command);
    }
    primary.expire_all();
    let replicated = primary.take_replicated();
    replica.run_replicated(&replicated);
    assert_eq!(dump(&mut replica), dump(&mut primary));
    assert_eq!(dump(&mut primary).into_keys().collect::<Vec<_>>(), ["0 h", "0 partly"]);
}

proptest! {
    #![proptest_config(ProptestConfig { max_shrink_iters: 4_000, ..ProptestConfig::default() })]
    #[test]
    fn replica_that_applies_the_stream_has_the_same_data(
        bytes in prop::collection::vec(any::<u8>(), 1..8_000),
        hours_apart in -50i64..50,
        at_once: bool,
    ) {
        check(&bytes, hours_apart, at_once);
    }
}
