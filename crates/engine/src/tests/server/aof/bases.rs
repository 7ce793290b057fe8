//! Tests for AOF base formats and timestamp annotations.

use std::fs;

use pycluster_server::observe::Digest;
use pycluster_system::clock::Now;
use pycluster_testing::TempDir;

use super::{
    COMMANDS, append, dump_keyspace, file_names, incremental_path, rewrite, run_aof_step,
    run_persistence_step, run_snapshot_step, start_node, try_start,
};
use crate::loading::aof_files::READ_BYTES;

#[test]
fn rewrite_with_aof_disabled_creates_a_loadable_base() {
    let scratch = TempDir::new();
    let mut first = start_node(&scratch);
    append(&mut first, COMMANDS);
    for line in ["CONFIG SET appendonly no", "SET later 1", "BGREWRITEAOF"] {
        assert!(first.run(line).starts_with('+'), "{line}");
    }
    rewrite(&mut first);
    assert!(first.core.server.persistence.aof.rewrites.last_succeeded);
    assert_eq!(file_names(&scratch), ["appendonly.aof.1.base.rdb", "appendonly.aof.manifest"]);
    let expected = dump_keyspace(&mut first);
    first.run("SET lost 1");
    assert_eq!(dump_keyspace(&mut start_node(&scratch)), expected);
}

#[test]
fn enabling_the_aof_during_a_rewrite_creates_a_new_base() {
    let scratch = TempDir::new();
    let mut first = try_start(&scratch, &[]).unwrap();
    for line in ["CONFIG SET appendonly no", "SET old 1", "BGREWRITEAOF"] {
        first.run(line);
    }
    run_persistence_step(&mut first);
    for line in ["SET between 2", "CONFIG SET appendonly yes", "SET new 3"] {
        first.run(line);
    }
    rewrite(&mut first);
    let expected = dump_keyspace(&mut first);
    first.core.server.flush_aof();
    crate::loading::stop_aof(&mut first.core);
    assert_eq!(dump_keyspace(&mut start_node(&scratch)), expected);
}

#[test]
fn aof_loads_when_its_rdb_preamble_ends_on_a_read_boundary() {
    let code = b"#!lua name=lib\nserver.register_function('f', function() return 42 end)";
    let mut length = READ_BYTES - 1_000;
    // The second pass adjusts the value's length so that the base is exactly `READ_BYTES` long.
    for _ in 0..2 {
        let scratch = TempDir::new();
        let mut first = try_start(&scratch, &[("rdbcompression", "no")]).unwrap();
        first.run_binary(&[b"FUNCTION", b"LOAD", code]);
        first.run_binary(&[b"SET", b"key", &vec![b'x'; length]]);
        first.run("BGREWRITEAOF");
        rewrite(&mut first);
        crate::loading::stop_aof(&mut first.core);
        let base = scratch.path().join("appendonlydir/appendonly.aof.1.base.rdb");
        let mut bytes = fs::read(&base).unwrap();
        length = length + READ_BYTES - bytes.len();
        if bytes.len() != READ_BYTES {
            continue;
        }
        bytes.extend_from_slice(b"*3\r\n$3\r\nSET\r\n$5\r\nlater\r\n$1\r\n1\r\n");
        fs::write(&base, bytes).unwrap();
        let mut second = start_node(&scratch);
        second.expect(&[("FCALL f 0", ":42\r\n"), ("GET later", "$1\r\n1\r\n"), ("DBSIZE", ":2\r\n")]);
        return;
    }
    panic!("could not produce a snapshot of exactly READ_BYTES bytes");
}

#[test]
fn timestamps_are_written_between_commands() {
    let scratch = TempDir::new();
    let mut first = try_start(&scratch, &[("aof-timestamp-enabled", "yes")]).unwrap();
    for (unix_s, line) in [
        (1, "SET a 1"),
        (1, "SET b 1"),
        (3, "MULTI"),
        (3, "INCR a"),
        (3, "INCR b"),
        (3, "EXEC"),
        (-9, "SET c 1"),
    ] {
        first.core.set_now(Now { unix_us: (1_800_000_000 + unix_s) * 1_000_000, monotonic_us: 0 });
        first.run(line);
    }
    let path = incremental_path(&first, 1);
    let expected = dump_keyspace(&mut first);
    crate::loading::stop_aof(&mut first.core);
    let text = fs::read_to_string(path).unwrap();
    let tokens: Vec<&str> = text
        .split("\r\n")
        .filter(|token| token.starts_with("#TS") || token.starts_with(char::is_alphabetic))
        .collect();
    assert_eq!(
        tokens,
        [
            "#TS:1800000001",
            "SELECT",
            "SET",
            "a",
            "SET",
            "b",
            "#TS:1800000003",
            "MULTI",
            "INCR",
            "a",
            "INCR",
            "b",
            "EXEC",
            "SET",
            "c"
        ]
    );
    assert_eq!(dump_keyspace(&mut start_node(&scratch)), expected);
}

#[test]
fn aof_base_without_rdb_preamble_preserves_all_data_types() {
    let scratch = TempDir::new();
    let mut first = try_start(&scratch, &[("aof-use-rdb-preamble", "no")]).unwrap();
    append(&mut first, COMMANDS);
    let numbers: Vec<String> = (0..3_000).map(|number| number.to_string()).collect();
    for (command, tokens) in
        [("RPUSH many:list", 1), ("SADD many:set", 1), ("HSET many:hash", 2), ("ZADD many:zset", 2)]
    {
        first.run(&format!(
            "{command} {}",
            numbers.iter().flat_map(|number| vec![number.as_str(); tokens]).collect::<Vec<_>>().join(" ")
        ));
    }
    for line in [
        "SADD set a b",
        "ZADD infinite inf a -inf b 0.1 c",
        "HPEXPIREAT hash 4000000000000 FIELDS 1 f",
        "XADD log 1-1 a b",
        "XADD log 2-1 a b c d",
        "XADD log 3-1 a b",
        "XGROUP CREATE log group 1-1",
        "XREADGROUP GROUP group consumer COUNT 1 STREAMS log >",
        "XGROUP CREATECONSUMER log group idle",
        "XDEL log 3-1",
        "XGROUP CREATE empty group $ MKSTREAM",
        // Pending entries that were trimmed, deleted or both, located before, between and after the remaining
        // entries.
        "XADD gaps 1-1 a b",
        "XADD gaps 2-1 a b",
        "XADD gaps 3-1 a b",
        "XADD gaps 4-1 a b",
        "XADD gaps 5-1 a b",
        "XGROUP CREATE gaps group 0",
        "XREADGROUP GROUP group consumer COUNT 3 STREAMS gaps >",
        "XREADGROUP GROUP group other COUNT 2 STREAMS gaps >",
        "XTRIM gaps MAXLEN 4",
        "XDEL gaps 3-1 5-1",
        "XADD trimmed 1-1 a b",
        "XGROUP CREATE trimmed group 0",
        "XREADGROUP GROUP group consumer STREAMS trimmed >",
        "XTRIM trimmed MAXLEN 0",
        "XNACK gaps group FAIL IDS 2 4-1 2-1",
        "XNACK gaps group FATAL IDS 1 3-1",
        "XADD sent IDMP me 1 * a b",
        "XADD sent IDMP me 2 * a b",
        "XCFGSET sent IDMP-MAXSIZE 5",
        "XADD sent IDMP me 3 * a b",
        "SET empty: \"\"",
    ] {
        assert!(!first.run(line).starts_with('-'), "{line}");
    }
    let queries = [
        "XINFO STREAM log",
        "XINFO GROUPS log",
        "XPENDING log group - + 10",
        "XINFO STREAM empty",
        "XINFO STREAM gaps",
        "XINFO GROUPS gaps",
        "XPENDING gaps group - + 10 consumer",
        "XPENDING gaps group - + 10 other",
        "XINFO STREAM trimmed",
        "XPENDING trimmed group - + 10",
        "XPENDING gaps group - + 10",
        "XADD sent IDMP me 3 * a b",
        "HPEXPIRETIME hash FIELDS 2 f g",
    ];
    let replies = queries.map(|line| first.run(line));
    let expected = Digest::of_keyspace(&first.core.keyspace);
    first.run("BGREWRITEAOF");
    rewrite(&mut first);
    crate::loading::stop_aof(&mut first.core);
    assert_eq!(
        file_names(&scratch),
        ["appendonly.aof.1.base.aof", "appendonly.aof.2.incr.aof", "appendonly.aof.manifest"]
    );
    let mut second = start_node(&scratch);
    assert_eq!(Digest::of_keyspace(&second.core.keyspace), expected);
    assert_eq!(queries.map(|line| second.run(line)), replies);
    let claimed = second.run("XREADGROUP GROUP group third CLAIM 100000 STREAMS gaps >");
    assert!(claimed.find("4-1") < claimed.find("2-1"), "{claimed}");
}

#[test]
fn cancelled_base_conversion_leaves_no_temporary_files() {
    let scratch = TempDir::new();
    let mut first = try_start(&scratch, &[("aof-use-rdb-preamble", "no")]).unwrap();
    append(&mut first, COMMANDS);
    first.run("BGREWRITEAOF");
    // The snapshot's end starts the conversion, and the AOF's next step would collect a finished one.
    while !first.core.server.persistence.aof.is_converting() {
        run_aof_step(&mut first);
        run_snapshot_step(&mut first);
        assert!(first.core.server.persistence.aof.rewrites.is_running(), "the rewrite has ended");
    }
    for line in ["CONFIG SET appendonly no", "SET more 1", "CONFIG SET appendonly yes"] {
        assert_eq!(first.run(line), "+OK\r\n");
    }
    rewrite(&mut first);
    let expected = dump_keyspace(&mut first);
    crate::loading::stop_aof(&mut first.core);
    assert_eq!(dump_keyspace(&mut start_node(&scratch)), expected);
    assert!(file_names(&scratch).iter().all(|name| !name.starts_with("temp-")), "{:?}", file_names(&scratch));
}
