//! Conformance tests of DUMP payloads, RDB files and the AOF.

use pycluster_commands::testing::Node;
use pycluster_config::Config;
use pycluster_server::observe::Digest;
use pycluster_store::keyspace::type_names;
use pycluster_store::rdb::crc64::Crc64;
use pycluster_store::rdb::modules::module_id;
use pycluster_store::rdb::opcode::{PAYLOAD_FOOTER_BYTES, TYPE_MODULE};
use pycluster_store::rdb::read::{LoadOptions, Loader, Report, check};
use pycluster_store::rdb::split::{Record, SplitError, Splitter};
use pycluster_store::rdb::write::{Content, ValueWriter};
use pycluster_store::rdb::{Encoder, Format, dump_payload};
use pycluster_testing::TempDir;

use super::{
    EXPIRY_MS, KEYS, MEDIUM_BYTES, SMALL_BYTES, Sample, args, create, digest, entry, for_each_type,
    modifications, populate, populated_node, run, try_run, with_node,
};
use crate::testing::TestServer;

const BAD_FORMAT: &[u8] = b"-ERR Bad data format\r\n";

fn load_options() -> LoadOptions {
    Config::default().load_options(0)
}

/// Returns a value's uncompressed payload without the footer.
fn serialized_value(sample: &Sample, bytes: usize) -> Vec<u8> {
    let mut node = Node::standalone();
    create(&mut node, sample, "key", bytes);
    let mut payload = dump_payload(entry(&node, "key"), false);
    payload.truncate(payload.len() - PAYLOAD_FOOTER_BYTES);
    payload
}

/// Restores a serialized value as `key`, with a valid footer.
fn restore(node: &mut Node, value: &[u8]) -> Vec<u8> {
    let mut payload = [value, b"\x0a\0"].concat();
    payload.extend(Crc64::of(&payload).to_le_bytes());
    node.run_binary(&[b"RESTORE", b"key", b"0", &payload, b"REPLACE"])
}

/// Returns an RDB file without a checksum, in which `key` holds a serialized value.
fn rdb_file(value: &[u8]) -> Vec<u8> {
    [b"REDIS0010", &value[..1], b"\x03key", &value[1..], b"\xff\0\0\0\0\0\0\0\0"].concat()
}

fn check_file(file: &[u8]) -> Report {
    check(file, load_options(), 0).unwrap()
}

/// Splits a file into records. Returns `None` if it is incomplete.
fn split(file: &[u8], chunk_bytes: usize) -> Result<Option<Vec<Record>>, SplitError> {
    let (mut splitter, mut records, mut is_done) = (Splitter::default(), Vec::new(), false);
    for chunk in file.chunks(chunk_bytes) {
        is_done = splitter.feed(chunk, &mut records)?;
    }
    Ok(is_done.then_some(records))
}

/// Saves a populated node while its keys are modified, replaced and deleted. Returns the file, and the digest
/// from the start of the save.
fn save_under_writes(sample: &Sample) -> (Vec<u8>, Digest) {
    let (directory, mut host) = (TempDir::new(), TestServer::standalone());
    host.core.server.config.dir = directory.path().display().to_string();
    with_node(&mut host, |node| populate(node, sample));
    let before = Digest::of_keyspace(&host.core.keyspace);
    let mut client = host.connect();
    client.send("BGSAVE\nDEL {moved}large:ttl\nSET {moved}medium:ttl v\nPERSIST {moved}small:ttl");
    client.send_bytes(&modifications(sample, 0));
    host.run_until_idle();
    while host.core.server.persistence.saves.is_running() {
        host.wait();
    }
    assert_ne!(Digest::of_keyspace(&host.core.keyspace), before);
    (std::fs::read(directory.path().join("dump.rdb")).unwrap(), before)
}

#[test]
fn dump_uses_the_module_encoding_and_restores_the_value() {
    for_each_type(|value_type, sample| {
        let mut node = populated_node(sample);
        let id = module_id(value_type.name, value_type.saved_version).to_be_bytes();
        for ((key, _), compress) in KEYS.into_iter().flat_map(|key| [(key, false), (key, true)]) {
            let payload = dump_payload(entry(&node, key), compress);
            assert_eq!(payload[..10], [&[TYPE_MODULE, 0x81][..], &id].concat());
            assert_eq!(node.run_binary(&[b"RESTORE", b"copy", b"0", &payload, b"REPLACE"]), b"+OK\r\n");
            assert_eq!(Digest::of_value(entry(&node, "copy")), Digest::of_value(entry(&node, key)));
            assert!(run(&mut node, &(sample.read)("copy")) == run(&mut node, &(sample.read)(key)));
        }
    });
}

#[test]
fn large_value_is_saved_in_bounded_steps() {
    for_each_type(|_, sample| {
        let node = populated_node(sample);
        let content = Content::from_entry(entry(&node, KEYS[2].0));
        let mut writer = ValueWriter::new(content, Format::Redis10);
        let mut is_done = false;
        while !is_done {
            let mut out = Encoder::new(Format::Redis10);
            is_done = writer.step(content, &mut out, 1);
            assert!(out.bytes_pending() <= 128 << 10, "{}", out.bytes_pending());
        }
    });
}

#[test]
fn snapshot_under_writes_holds_the_values_from_its_start() {
    for_each_type(|value_type, sample| {
        let (file, expected) = save_under_writes(sample);
        for chunk_bytes in [7, file.len()] {
            let (mut node, mut loader) = (Node::standalone(), Loader::new(load_options()));
            for chunk in file.chunks(chunk_bytes) {
                loader.feed(chunk, &mut node.core.keyspace).unwrap();
            }
            assert_eq!((loader.finish(), digest(&node)), (Ok(()), expected));
        }
        let report = check_file(&file);
        let counts: Vec<_> = type_names().zip(report.types).filter(|(_, count)| *count > 0).collect();
        assert_eq!((report.error, counts), (None, vec![(value_type.name, 6)]));
    });
}

#[test]
fn backup_is_split_into_payloads_that_restore() {
    for_each_type(|_, sample| {
        let (file, expected) = save_under_writes(sample);
        for chunk_bytes in [7, file.len()] {
            let mut node = Node::standalone();
            for Record { read_key, expiry_ms, payload, .. } in split(&file, chunk_bytes).unwrap().unwrap() {
                let expiry = expiry_ms.unwrap_or(0).to_string();
                let reply = node.run_binary(&[b"RESTORE", &read_key, expiry.as_bytes(), &payload, b"ABSTTL"]);
                assert_eq!(reply, b"+OK\r\n");
            }
            assert_eq!(digest(&node), expected);
        }
    });
}

#[test]
fn truncated_values_are_rejected() {
    for_each_type(|_, sample| {
        let mut node = Node::standalone();
        for bytes in [SMALL_BYTES, MEDIUM_BYTES] {
            let value = serialized_value(sample, bytes);
            let file = rdb_file(&value);
            assert_eq!(check_file(&file).error, None);
            for end in (1..value.len()).filter(|end| *end < 64 || value.len() - end < 16) {
                assert_eq!(restore(&mut node, &value[..end]), BAD_FORMAT, "{end}");
                let truncated = &file[..b"REDIS0010\x03key".len() + end];
                assert!(check_file(truncated).error.is_some(), "{end}");
                assert_eq!(split(truncated, 5), Ok(None), "{end}");
            }
            // The framing is valid, but all fields are missing or there is one too many.
            assert_eq!(restore(&mut node, &[&value[..10], b"\0"].concat()), BAD_FORMAT);
            assert_eq!(restore(&mut node, &[&value[..value.len() - 1], b"\x02\x01\0"].concat()), BAD_FORMAT);
        }
        assert_eq!(node.core.keyspace.total_len(), 0);
    });
}

#[test]
fn corrupt_values_are_rejected_or_usable_in_bounded_memory() {
    // Each byte is replaced with each field tag and with lengths up to the maximum.
    let tags = (0..=6).map(|tag| vec![tag]);
    let lengths =
        [1 << 28, 1 << 32, 1 << 40, u64::MAX].map(|length| [&[0x81][..], &length.to_be_bytes()].concat());
    let replacements: Vec<Vec<u8>> =
        tags.chain(lengths).chain([vec![0x3f], vec![0xc3], vec![0xff]]).collect();
    for_each_type(|_, sample| {
        let mut node = Node::standalone();
        let value = serialized_value(sample, SMALL_BYTES);
        // A replacement covers a length that is encoded in 1, 2 or 5 bytes.
        for (at, width) in (10..value.len().min(256)).flat_map(|at| [(at, 1), (at, 2), (at, 5)]) {
            for replacement in &replacements {
                let corrupt =
                    [&value[..at], replacement, value.get(at + width..).unwrap_or_default()].concat();
                let reply = restore(&mut node, &corrupt);
                if reply != BAD_FORMAT {
                    assert_eq!(reply, b"+OK\r\n");
                    assert!(entry(&node, "key").memory_bytes() < 64 * value.len() + (64 << 10), "{at}");
                    assert!(matches!(split(&rdb_file(&corrupt), 64), Ok(Some(_))), "{at}");
                    // These commands may fail, but must not panic.
                    try_run(&mut node, &(sample.read)("key"));
                    try_run(&mut node, &(sample.modify)("key", 0));
                    run(&mut node, &args("DUMP key"));
                }
            }
        }
    });
}

#[test]
fn unknown_types_and_versions_are_rejected_by_name() {
    for_each_type(|value_type, sample| {
        let (name, version) = (value_type.name, value_type.loaded_versions.end() + 1);
        for (id, description) in [
            (module_id("unknown-1", 0), "a value of a module (type unknown-1)".to_owned()),
            (
                module_id(name, version),
                format!("a value of type {name} in the unsupported encoding version {version}"),
            ),
        ] {
            let mut value = serialized_value(sample, SMALL_BYTES);
            value[2..10].copy_from_slice(&id.to_be_bytes());
            assert_eq!(restore(&mut Node::standalone(), &value), BAD_FORMAT);
            let file = rdb_file(&value);
            let (load_error, split_error) = (check_file(&file).error.unwrap(), split(&file, 3).unwrap_err());
            assert_eq!(
                load_error.reason.to_string(),
                format!("key 'key' is {description} and can't be loaded")
            );
            assert_eq!(split_error.to_string(), format!("key 'key' is {description} and can't be imported"));
        }
    });
}

#[test]
fn aof_restores_values_from_both_base_formats_and_later_commands() {
    for_each_type(|_, sample| {
        for preamble in ["yes", "no"] {
            let directory = TempDir::new();
            let start = || {
                let (mut node, dir) = (Node::standalone(), directory.path().to_str().unwrap());
                let settings = [("dir", dir), ("appendonly", "yes"), ("aof-use-rdb-preamble", preamble)];
                node.core.server.config.set_at_start(settings).unwrap();
                crate::loading::start_aof(&mut node.core).unwrap();
                node
            };
            let mut first = start();
            populate(&mut first, sample);
            run(&mut first, &args("BGREWRITEAOF"));
            crate::tests::server::aof::rewrite(&mut first);
            assert!(first.core.server.persistence.aof.rewrites.last_succeeded);
            KEYS.iter().for_each(|(key, _)| drop(run(&mut first, &(sample.modify)(key, 0))));
            first.core.server.flush_aof();
            crate::loading::stop_aof(&mut first.core);
            let mut second = start();
            assert_eq!(digest(&second), digest(&first), "{preamble}");
            assert_eq!(entry(&second, "{moved}large:ttl").expiry_ms(), Some(EXPIRY_MS));
            crate::loading::stop_aof(&mut second.core);
        }
    });
}
