//! AOF round-trip tests: a node that restarts from its AOF has the same data as before.

mod bases;

use std::fs;
use std::path::PathBuf;

use proptest::prelude::*;
use pycluster_commands::testing::Node;
use pycluster_config::Config;
use pycluster_server::clients::SessionFlags;
use pycluster_server::persistence::aof::{ExistingAof, StartError, aof_paths};
use pycluster_testing::{TempDir, offset_step};

use crate::testing::TestServer;

/// Starts a node with the AOF enabled in `scratch`.
fn start_node(scratch: &TempDir) -> Node {
    try_start(scratch, &[]).expect("the AOF should load")
}

fn try_start(scratch: &TempDir, settings: &[(&str, &str)]) -> Result<Node, StartError> {
    let mut node = Node::standalone();
    let dir = scratch.path().to_str().unwrap();
    let always = [("dir", dir), ("appendonly", "yes")];
    node.core.server.config.set_at_start(always.iter().chain(settings).copied()).unwrap();
    crate::loading::start_aof(&mut node.core)?;
    Ok(node)
}

/// Runs each command and flushes it to the AOF. Returns the file offset at which each one ends.
fn append(node: &mut Node, lines: &[&str]) -> Vec<u64> {
    lines
        .iter()
        .map(|line| {
            assert!(!node.run(line).starts_with('-'), "{line}");
            node.core.server.flush_aof();
            let server = &mut node.core.server;
            server.persistence.aof.drain(&server.stream.log);
            let bytes = fs::read(incremental_path(node, 1)).unwrap();
            let last_line = bytes[..bytes.len() - 1].rsplit(|byte| *byte == b'\n').next().unwrap();
            (bytes.len() - if last_line.starts_with(b"#SUM:") { last_line.len() + 1 } else { 0 }) as u64
        })
        .collect()
}

fn incremental_path(node: &Node, seq: usize) -> PathBuf {
    let paths = aof_paths(&node.core.server.config);
    paths.dir.join(paths.folder).join(format!("appendonly.aof.{seq}.incr.aof"))
}

/// Returns the replication offset of the AOF in `scratch`, without loading it.
fn stored_offset(scratch: &TempDir) -> Option<u64> {
    let mut config = Config::default();
    config.set_at_start([("dir", scratch.path().to_str().unwrap())]).unwrap();
    let position = ExistingAof::find(&config).unwrap()?.position?;
    Some(position.offset as u64)
}

/// Returns a text dump of all keys, values and expiry times.
fn dump_keyspace(node: &mut Node) -> String {
    let mut text = String::new();
    for db in [0, 1] {
        node.run(&format!("SELECT {db}"));
        let keys = node.run("SORT nokey") + &node.run("KEYS *");
        let mut keys: Vec<&str> = keys.split("\r\n").filter(|word| !word.starts_with(['*', '$'])).collect();
        keys.sort_unstable();
        for key in keys.into_iter().filter(|key| !key.is_empty()) {
            let command = match node.run(&format!("TYPE {key}")).trim() {
                "+list" => "LRANGE key 0 -1",
                "+hash" => "HGETALL key",
                "+zset" => "ZRANGE key 0 -1 WITHSCORES",
                "+stream" => "XRANGE key - +",
                _ => "GET key",
            };
            let value = node.run(&command.replace("key", key));
            text.push_str(&format!("{db} {key} {value:?} {}\n", node.run(&format!("PEXPIRETIME {key}"))));
        }
    }
    node.run("SELECT 0");
    text
}

const COMMANDS: &[&str] = &[
    "SET a 1",
    "INCRBY a 41",
    "SET volatile v EX 1000",
    "RPUSH list one two three",
    "LPOP list",
    "HSET hash f 1 g 2",
    "SELECT 1",
    "ZADD zset 1.5 a 2.5 b",
    "XADD stream 5-1 field value",
    "SELECT 0",
    "APPEND a xyz",
    "MULTI",
    "SET b 1",
    "DEL volatile",
    "SET c 2",
    "EXEC",
    "SET long 0123456789012345678901234567890123456789",
    "DEL b",
    "RENAME c d",
];

#[test]
fn restart_restores_all_data_from_the_aof() {
    let scratch = TempDir::new();
    let mut first = start_node(&scratch);
    append(&mut first, COMMANDS);
    let expected = dump_keyspace(&mut first);
    crate::loading::stop_aof(&mut first.core);
    let mut second = start_node(&scratch);
    assert_eq!(dump_keyspace(&mut second), expected);
    append(&mut second, &["SELECT 1", "SET more 1"]);
    let expected = dump_keyspace(&mut second);
    drop(second);
    let mut third = start_node(&scratch);
    assert_eq!(third.core.server.monitoring.stats.commands_processed, 0);
    assert_eq!(dump_keyspace(&mut third), expected);
}

#[test]
fn aof_truncated_at_any_offset_loads_a_prefix_of_the_writes() {
    let scratch = TempDir::new();
    let mut first = start_node(&scratch);
    let mut states = vec![(0, dump_keyspace(&mut first), 0)];
    for line in COMMANDS {
        let length = append(&mut first, &[line])[0];
        if first.session.flags.contains(SessionFlags::MULTI) {
            continue;
        }
        let db = first.session.db;
        states.push((length, dump_keyspace(&mut first), first.core.server.stream.log.end()));
        first.session.db = db;
    }
    let path = incremental_path(&first, 1);
    crate::loading::stop_aof(&mut first.core);
    let complete = fs::read(&path).unwrap();
    for length in (0..=complete.len()).rev().step_by(offset_step()) {
        // A power failure can leave zeros in place of unwritten bytes. Test that only at every fifth length,
        // because restarts are slow.
        for zeros in [0, 7].into_iter().take(if (length / offset_step()).is_multiple_of(5) { 2 } else { 1 }) {
            let mut bytes = complete[..length].to_vec();
            bytes.resize(length + zeros, 0);
            fs::write(&path, &bytes).unwrap();
            let index = states.partition_point(|(at, ..)| *at <= length as u64) - 1;
            // The offset may include the `SELECT` that precedes the next command.
            let next = states.get(index + 1).map_or(u64::MAX, |next| next.2);
            let offset = stored_offset(&scratch);
            let is_expected = |offset| (states[index].2..next).contains(&offset);
            assert!(
                offset.map_or(index == 0, is_expected),
                "offset {offset:?} after truncating to {length} bytes"
            );
            let mut restarted = start_node(&scratch);
            assert_eq!(dump_keyspace(&mut restarted), states[index].1, "truncated to {length} bytes");
            // The torn tail was truncated, so new commands follow a complete command.
            append(&mut restarted, &["SET after 1"]);
            let expected = dump_keyspace(&mut restarted);
            drop(restarted);
            assert_eq!(dump_keyspace(&mut start_node(&scratch)), expected);
        }
    }
}

#[test]
fn startup_fails_on_a_damaged_or_missing_aof() {
    let scratch = TempDir::new();
    let mut first = start_node(&scratch);
    append(&mut first, &["SET a 1", "SET b 2"]);
    let path = incremental_path(&first, 1);
    crate::loading::stop_aof(&mut first.core);
    let text = fs::read_to_string(&path).unwrap();
    // Work on the commands between the position markers.
    let mut bytes =
        text.split_inclusive('\n').filter(|line| !line.starts_with("#SUM:")).collect::<String>().into_bytes();
    let start = bytes.iter().position(|byte| *byte == b'*').unwrap();
    bytes.truncate(bytes.iter().rposition(|byte| *byte == b'#').unwrap());
    let message = |result: Result<Node, StartError>| result.err().unwrap().to_string();
    fs::write(&path, &bytes[..bytes.len() - 3]).unwrap();
    let error_text = message(try_start(&scratch, &[("aof-load-truncated", "no")]));
    let location = format!("{} at offset {}", path.display(), bytes.len() - 27);
    assert!(error_text.contains(&location), "{error_text}");
    assert_eq!(fs::read(&path).unwrap().len(), bytes.len() - 3);
    // Corruption before the tail is never truncated away.
    let mut damaged = bytes.clone();
    damaged[start + 30] = b'x';
    fs::write(&path, &damaged).unwrap();
    let error_text = message(try_start(&scratch, &[]));
    assert!(
        error_text.contains(&format!("bad file format reading the append only file {}", path.display())),
        "{error_text}"
    );
    assert!(error_text.contains(&format!("at offset {}", start + 23)), "{error_text}");
    fs::remove_file(&path).unwrap();
    assert!(message(try_start(&scratch, &[])).contains("listed in the AOF manifest but does not exist"));
    fs::write(path.parent().unwrap().join("appendonly.aof.manifest"), "nonsense\n").unwrap();
    assert!(message(try_start(&scratch, &[])).contains("Invalid AOF manifest file format at line 1"));
}

#[test]
fn legacy_aof_is_adopted_as_the_base() {
    let scratch = TempDir::new();
    let old = scratch.path().join("appendonly.aof");
    fs::write(&old, "*3\r\n$3\r\nSET\r\n$3\r\nold\r\n$1\r\n1\r\n").unwrap();
    let mut first = start_node(&scratch);
    append(&mut first, &["SET new 2"]);
    crate::loading::stop_aof(&mut first.core);
    assert!(!old.exists());
    let mut second = start_node(&scratch);
    second.expect(&[("GET old", "$1\r\n1\r\n"), ("GET new", "$1\r\n2\r\n")]);
}

#[test]
fn any_corrupt_byte_of_a_command_fails_the_load_with_its_offset() {
    let scratch = TempDir::new();
    let mut first = start_node(&scratch);
    append(&mut first, &["SET key value", "RPUSH list a b c"]);
    let path = incremental_path(&first, 1);
    crate::loading::stop_aof(&mut first.core);
    let bytes = fs::read(&path).unwrap();
    for at in 0..bytes.len() {
        let mut damaged = bytes.clone();
        damaged[at] ^= 0x80;
        fs::write(&path, &damaged).unwrap();
        match try_start(&scratch, &[]) {
            Err(error) => assert!(error.to_string().contains(" at offset "), "{error}"),
            // The flipped byte was in an annotation.
            Ok(mut node) => node.expect(&[("GET key", "$5\r\nvalue\r\n"), ("LINDEX list 2", "$1\r\nc\r\n")]),
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn random_commands_survive_restarts(
        ops in prop::collection::vec((0usize..9, 0usize..6, 0i64..50), 1..60),
        restarts in prop::collection::vec(0usize..60, 0..3),
    ) {
        let scratch = TempDir::new();
        let mut current = start_node(&scratch);
        for (index, (op, key, number)) in ops.into_iter().enumerate() {
            let line = match op {
                0 => format!("SET s{key} {number}"),
                1 => format!("INCRBY s{key} {number}"),
                2 => format!("RPUSH l{key} {number}"),
                3 => format!("LPOP l{key}"),
                4 => format!("HINCRBY h{key} f {number}"),
                5 => format!("ZADD z{key} {number} m{number}"),
                6 => format!("EXPIRE s{key} {}", 100 + number),
                7 => format!("SELECT {}", number % 2),
                _ => format!("DEL s{key} l{key}"),
            };
            current.run(&line);
            current.core.server.flush_aof();
            if restarts.contains(&index) {
                let expected = dump_keyspace(&mut current);
                crate::loading::stop_aof(&mut current.core);
                current = start_node(&scratch);
                prop_assert_eq!(dump_keyspace(&mut current), expected);
            }
        }
    }
}

/// Runs the persistence work of one event-loop iteration.
fn run_persistence_step(node: &mut Node) {
    run_snapshot_step(node);
    run_aof_step(node);
}

fn run_snapshot_step(node: &mut Node) {
    node.core.advance_snapshot(false);
    node.core.handle_disk_reports();
}

fn run_aof_step(node: &mut Node) {
    let core = &mut node.core;
    core.handle_aof_events();
    core.rewrite_if_scheduled();
    core.server.flush_aof();
}

pub(crate) fn rewrite(node: &mut Node) {
    run_persistence_step(node);
    while node.core.server.persistence.aof.rewrites.is_running() {
        run_persistence_step(node);
    }
}

/// Copies the files as a crash would leave them. Retries if the manifest changes meanwhile, because files
/// exist only while the manifest lists them.
fn copy_files_as_if_crashed(scratch: &TempDir) -> TempDir {
    let folder = scratch.path().join("appendonlydir");
    let manifest = || fs::read(folder.join("appendonly.aof.manifest")).unwrap();
    loop {
        let copy = TempDir::new();
        let before = manifest();
        fs::create_dir(copy.path().join("appendonlydir")).unwrap();
        for name in file_names(scratch) {
            // A temporary file may have been renamed in the meantime.
            let _ = fs::copy(folder.join(&name), copy.path().join("appendonlydir").join(name));
        }
        if manifest() == before {
            return copy;
        }
    }
}

fn file_names(scratch: &TempDir) -> Vec<String> {
    let entries = fs::read_dir(scratch.path().join("appendonlydir")).unwrap();
    let mut file_names: Vec<String> =
        entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
    file_names.sort();
    file_names
}

#[test]
fn rewrite_replaces_old_files_and_preserves_data() {
    let scratch = TempDir::new();
    let mut first = start_node(&scratch);
    append(&mut first, COMMANDS);
    for _ in 0..500 {
        first.run("INCR counter");
    }
    first.run("SELECT 1");
    first.expect(&[("BGREWRITEAOF", "+Background append only file rewriting started\r\n")]);
    run_persistence_step(&mut first);
    first.expect(&[
        ("BGREWRITEAOF", "-ERR Background append only file rewriting already in progress\r\n"),
        // This write relies on the stream's earlier `SELECT`, which the new file must repeat.
        ("SET after 1", "+OK\r\n"),
    ]);
    rewrite(&mut first);
    assert!(first.core.server.persistence.aof.rewrites.last_succeeded);
    assert_eq!(
        file_names(&scratch),
        ["appendonly.aof.1.base.rdb", "appendonly.aof.2.incr.aof", "appendonly.aof.manifest"]
    );
    let expected = dump_keyspace(&mut first);
    assert!(expected.contains("1 after"));
    crate::loading::stop_aof(&mut first.core);
    assert_eq!(dump_keyspace(&mut start_node(&scratch)), expected);
}

#[test]
fn crash_at_any_point_of_a_rewrite_loses_no_data() {
    let scratch = TempDir::new();
    let mut first = start_node(&scratch);
    append(&mut first, COMMANDS);
    first.run("BGREWRITEAOF");
    for step in 0..40 {
        first.run(&format!("SET step {step}"));
        first.run(&format!("SELECT {}", step % 2));
        run_persistence_step(&mut first);
        let server = &mut first.core.server;
        server.persistence.aof.drain(&server.stream.log);
        let copy = copy_files_as_if_crashed(&scratch);
        assert_eq!(stored_offset(&copy), Some(first.core.server.stream.log.end()), "step {step}");
        let db = first.session.db;
        let expected = dump_keyspace(&mut first);
        first.session.db = db;
        assert_eq!(dump_keyspace(&mut start_node(&copy)), expected, "step {step}");
        if step == 20 {
            first.run("BGREWRITEAOF");
        }
    }
    rewrite(&mut first);
    assert_eq!(first.core.server.persistence.aof.rewrites.count, 2);
}

#[test]
fn enabling_the_aof_at_runtime_includes_existing_data() {
    let scratch = TempDir::new();
    let mut first = try_start(&scratch, &[]).unwrap();
    first.expect(&[
        ("SET old 1", "+OK\r\n"),
        ("CONFIG SET appendonly no", "+OK\r\n"),
        ("SET between 2", "+OK\r\n"),
    ]);
    assert!(!first.core.server.persistence.aof.is_enabled());
    first.expect(&[("CONFIG SET appendonly yes", "+OK\r\n"), ("SET new 3", "+OK\r\n")]);
    rewrite(&mut first);
    first.run("SET newer 4");
    let expected = dump_keyspace(&mut first);
    first.core.server.flush_aof();
    crate::loading::stop_aof(&mut first.core);
    assert_eq!(
        file_names(&scratch),
        ["appendonly.aof.1.base.rdb", "appendonly.aof.2.incr.aof", "appendonly.aof.manifest"]
    );
    assert_eq!(dump_keyspace(&mut start_node(&scratch)), expected);
    let mut none = Node::standalone();
    let dir = [("dir", "/nosuch/folder")];
    none.core.server.config.set_at_start(dir).unwrap();
    none.expect(&[
        (
            "CONFIG SET appendonly yes",
            "-ERR CONFIG SET failed (possibly related to argument 'appendonly') - Unable to turn on AOF. Check server \
             logs.\r\n",
        ),
        ("CONFIG GET appendonly", "*2\r\n$10\r\nappendonly\r\n$2\r\nno\r\n"),
    ]);
}

#[test]
fn position_marker_is_repeated_in_long_files() {
    let scratch = TempDir::new();
    let mut first = start_node(&scratch);
    let value = vec![b'x'; 5 << 20];
    for number in 0..8 {
        first.run_binary(&[b"SET", format!("{number}").as_bytes(), &value]);
        append(&mut first, &["INCR counter"]);
    }
    let bytes = fs::read(incremental_path(&first, 1)).unwrap();
    assert_eq!(memchr::memmem::find_iter(&bytes, b"#PLACE:").count(), 3);
    assert_eq!(stored_offset(&scratch), Some(first.core.server.stream.log.end()));
}

#[test]
fn rewrite_inside_a_transaction_starts_after_exec() {
    let scratch = TempDir::new();
    let mut first = start_node(&scratch);
    for line in ["MULTI", "INCR a", "BGREWRITEAOF", "INCR a"] {
        first.run(line);
    }
    assert_eq!(first.run("EXEC"), "*3\r\n:1\r\n+Background append only file rewriting scheduled\r\n:2\r\n");
    rewrite(&mut first);
    let expected = dump_keyspace(&mut first);
    crate::loading::stop_aof(&mut first.core);
    assert_eq!(dump_keyspace(&mut start_node(&scratch)), expected);
}

#[test]
fn aof_growth_triggers_automatic_rewrite() {
    let scratch = TempDir::new();
    let settings = [("auto-aof-rewrite-min-size", "1kb"), ("auto-aof-rewrite-percentage", "100")];
    let mut first = try_start(&scratch, &settings).unwrap();
    for _ in 0..100 {
        append(&mut first, &["SET k v"]);
        first.core.schedule_rewrite_if_due();
        if first.core.server.persistence.aof.rewrites.scheduled {
            break;
        }
    }
    let sizes = first.core.server.persistence.aof.stats();
    assert!((1_024..1_200).contains(&sizes.current_bytes), "{sizes:?}");
    rewrite(&mut first);
    let sizes = first.core.server.persistence.aof.stats();
    assert!(sizes.base_bytes > 0 && sizes.current_bytes < 300, "{sizes:?}");
    first.core.schedule_rewrite_if_due();
    assert!(!first.core.server.persistence.aof.rewrites.scheduled);
}

#[test]
fn debug_loadaof_reloads_the_files_at_runtime() {
    let scratch = TempDir::new();
    let mut host = TestServer::standalone();
    let mut wire = host.connect();
    let config = &mut host.core.server.config;
    config.enable_debug_command = pycluster_config::DebugAccess::Enabled;
    config.dir = scratch.path().display().to_string();
    let no_file = "-ERR there is no append only file that could be loaded now\r\n";
    assert_eq!(host.run(&mut wire, "DEBUG LOADAOF"), no_file);
    assert_eq!(host.run(&mut wire, "SET k before\nCONFIG SET appendonly yes"), "+OK\r\n+OK\r\n");
    while !host.core.server.persistence.aof.is_loadable() {
        host.wait();
    }
    host.run(&mut wire, "SET k v\nRPUSH l 1 2\nSELECT 1\nSET other v");
    let digest = host.run(&mut wire, "DEBUG DIGEST");
    // Clear the keyspace behind the AOF's back, so that the data must come from the files.
    host.core.keyspace.clear(0);
    assert_eq!(host.run(&mut wire, "DEBUG LOADAOF\nDEBUG DIGEST"), format!("+OK\r\n{digest}"));
    // Appending continues after the reload.
    assert_eq!(host.run(&mut wire, "INCR n\nDEBUG LOADAOF\nINCR n"), ":1\r\n+OK\r\n:2\r\n");
    let in_transaction = "-ERR DEBUG LOADAOF is not possible in a transaction\r\n";
    assert!(host.run(&mut wire, "MULTI\nDEBUG LOADAOF\nEXEC").ends_with(in_transaction));
}
