//! Checks that a replica converges to its primary's data, despite a different clock and different random
//! numbers.

use proptest::prelude::*;
use pycluster_commands::registry;
use pycluster_protocol::Group;
use pycluster_testing::case_count;

use crate::fuzz::commands::{Choices, Command};
use crate::replication::dump::dump;
use crate::replication::peer::Peer;
use crate::replication::templates;

const START_MS: i64 = 1_700_000_000_000;
const COMMANDS_MAX: usize = 400;
/// Milliseconds between commands, chosen so that TTLs of a few seconds expire during a case.
const CLOCK_STEPS_MS: &[i64] = &[0, 1, 30, 700, 2_500];
/// Keyless commands that change data or affect how other commands are replicated.
const KEYLESS_COMMANDS: &[&str] = &["discard", "exec", "flushall", "flushdb", "multi", "select", "swapdb"];

/// Generates the next command that may replicate something.
fn next_command(choices: &mut Choices<'_>, now_ms: i64) -> Option<Command> {
    while choices.has_remaining() {
        if choices.choose_below(4) > 0 {
            return Some(templates::generate_command(choices, now_ms, START_MS));
        }
        let command = choices.generate_command();
        let name = String::from_utf8_lossy(&command[0]).to_ascii_lowercase();
        let entry = registry().find(name.as_bytes());
        // Flushes should be rare, so keep only one in eight.
        let skip_flush = name.starts_with("flush") && choices.choose_below(8) > 0;
        let has_keys = entry.is_some_and(|entry| {
            let mut entries = registry().subcommands(entry).iter().chain([&entry]);
            entries.any(|entry| !entry.spec.key_specs.is_empty())
        });
        if !skip_flush && (has_keys || KEYLESS_COMMANDS.contains(&name.as_str())) {
            let group = entry.map_or(Group::Generic, |entry| entry.spec.group);
            return Some(with_typed_keys(group, command, choices));
        }
    }
    None
}

/// Renames the command's keys to a separate set per data type, so that it usually finds a value of the right
/// type.
fn with_typed_keys(group: Group, mut command: Command, choices: &mut Choices<'_>) -> Command {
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
        Group::Generic => groups[choices.choose_below(groups.len())],
        group => group,
    };
    if choices.choose_below(16) > 0 {
        for arg in command.iter_mut().skip(1).filter(|arg| matches!(&arg[..], b"a" | b"b" | b"c")) {
            arg.extend_from_slice(group.name().as_bytes());
        }
    }
    command
}

fn check_replication(bytes: &[u8], clock_skew_hours: i64, apply_immediately: bool) {
    let mut primary = Peer::new(START_MS, 1).into_primary();
    let mut replica = Peer::new(START_MS + clock_skew_hours * 3_600_000, 7).into_replica();
    let mut choices = Choices::new(bytes);
    let mut transcript = Vec::new();
    for _ in 0..COMMANDS_MAX {
        let now_ms = primary.core.server.now.unix_ms();
        let Some(command) = next_command(&mut choices, now_ms) else { break };
        primary.advance_ms(CLOCK_STEPS_MS[choices.choose_below(CLOCK_STEPS_MS.len())]);
        primary.run(&command);
        let escaped: Vec<String> = command.iter().map(|arg| arg.escape_ascii().to_string()).collect();
        transcript.push(escaped.join(" "));
        if apply_immediately {
            let replicated = primary.take_replicated();
            transcript.push(format!("    -> {}", replica.run_replicated(&replicated).join("; ")));
        }
    }
    primary.expire_all();
    let replicated = primary.take_replicated();
    transcript.push(format!("    -> {}", replica.run_replicated(&replicated).join("; ")));
    assert!(replica.transaction().is_none_or(|transaction| transaction.commands().is_empty()));
    let (expected, actual) = (dump(&mut primary), dump(&mut replica));
    for (key, value) in &expected {
        assert_eq!(actual.get(key), Some(value), "{key}\n{}", transcript.join("\n"));
    }
    assert_eq!(actual.keys().find(|key| !expected.contains_key(*key)), None, "\n{}", transcript.join("\n"));
}

#[test]
fn replica_applies_command_forms_that_only_valkey_replicates() {
    let mut replica = Peer::new(START_MS, 7).into_replica();
    for id in 1..5 {
        replica.run_replicated(format!("XADD s {id}-0 f v\r\n").as_bytes());
    }
    replica.run_replicated(b"XADD s MAXLEN = 3 LIMIT 10 5-0 f v\r\nXTRIM s MAXLEN = 2 LIMIT 10\r\n");
    assert_eq!(replica.query(0, &[b"XLEN", b"s"]), [b"2"]);
    replica.run_replicated(
        b"HSET h a 1\r\nHEXPIRE h 0 FIELDS 1 a\r\nEXPIRE h -1\r\nHSETEX h PXAT 1 FIELDS 1 b 2\r\n",
    );
    assert_eq!(replica.query(0, &[b"HLEN", b"h"]), [b"2"]);
}

#[test]
fn key_named_like_an_option_replicates_correctly() {
    let mut primary = Peer::new(START_MS, 1).into_primary();
    let mut replica = Peer::new(START_MS, 7).into_replica();
    for line in [
        "HSETEX FIELDS 2 a 1 b 2",
        "HEXPIRE fields 100 FIELDS 1 a",
        "HEXPIRE FIELDS 100 FIELDS 1 a",
        "HINCRBYFLOAT FIELDS a 0.5",
    ] {
        primary.run(&line.split(' ').map(|arg| arg.as_bytes().to_vec()).collect::<Vec<_>>());
    }
    let replicated = primary.take_replicated();
    replica.run_replicated(&replicated);
    assert_eq!(dump(&mut primary).into_keys().collect::<Vec<_>>(), ["0 FIELDS"]);
    assert_eq!(dump(&mut replica), dump(&mut primary));
}

#[test]
fn restored_hash_with_expired_fields_is_identical_on_the_replica() {
    let mut primary = Peer::new(START_MS, 1).into_primary();
    let mut replica = Peer::new(START_MS + 3_600_000, 7).into_replica();
    let parse_command = |line: &str| line.split(' ').map(|arg| arg.as_bytes().to_vec()).collect::<Vec<_>>();
    primary.run(&parse_command("HSETEX h PX 10 FIELDS 2 a 1 b 2"));
    let payload = primary.query(0, &[b"DUMP", b"h"]).remove(0);
    primary.run(&parse_command("HSET h c 3"));
    let longer = primary.query(0, &[b"DUMP", b"h"]).remove(0);
    primary.advance_ms(20);
    for (key, payload) in [("over", payload), ("partly", longer)] {
        let mut command = parse_command(&format!("RESTORE {key} 0"));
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
    #![proptest_config(ProptestConfig {
        max_shrink_iters: 4_000,
        ..ProptestConfig::with_cases(case_count(256))
    })]
    #[test]
    fn replica_that_applies_the_stream_has_the_same_data(
        bytes in prop::collection::vec(any::<u8>(), 1..8_000),
        clock_skew_hours in -50i64..50,
        apply_immediately: bool,
    ) {
        check_replication(&bytes, clock_skew_hours, apply_immediately);
    }
}
