//! Round-trip tests: written RDB data is loaded again and compared.

use pycluster_commands::testing::Node;
use pycluster_server::observe::Digest;
use pycluster_store::evict::Policy;
use pycluster_store::keyspace::{EntryRef, Item, ItemState, Keyspace};
use pycluster_store::rdb::read::{LoadOptions, Loader};
use pycluster_store::rdb::split::Splitter;
use pycluster_store::rdb::write::{Content, FileInfo, write_eof, write_header, write_key, write_select_db};
use pycluster_store::rdb::{Encoder, Format, OutputFinisher, dump_payload};

use crate::tests::store::rdb_write::node_with_large_values;

/// Serializes all of a node's data to an RDB file, in steps of `step_bytes`.
fn serialize_to_rdb(node: &Node, format: Format, compress: bool, step_bytes: usize) -> Vec<u8> {
    let keyspace = &node.core.keyspace;
    let mut out = Vec::new();
    let mut encoder = Encoder::new(format);
    let mut finisher = OutputFinisher::new(compress, true);
    let mut flush = |encoder: &mut Encoder| {
        encoder.take_pieces().iter().for_each(|chunk| finisher.write_piece(chunk, &mut out).unwrap());
    };
    write_header(&FileInfo::default(), &mut encoder);
    for index in 0..keyspace.database_count() {
        let database = keyspace.database(index);
        if database.is_empty() {
            continue;
        }
        write_select_db(index, database, &mut encoder);
        for_each_key(keyspace, index, |entry| {
            let mut writer = write_key(entry, Policy::NoEviction, &keyspace.access_clock, &mut encoder);
            while !writer.step(Content::from_entry(entry), &mut encoder, step_bytes) {
                flush(&mut encoder);
            }
        });
    }
    write_eof(&mut encoder);
    flush(&mut encoder);
    let checksum = finisher.checksum_bytes();
    out.extend_from_slice(&checksum);
    out
}

fn for_each_key(keyspace: &Keyspace, db: usize, mut visit: impl FnMut(EntryRef<'_>)) {
    let mut cursor = 0;
    loop {
        cursor = keyspace.database(db).scan(cursor, 100, &mut visit);
        if cursor == 0 {
            return;
        }
    }
}

fn load_rdb(file: &[u8], settings: &Node) -> Node {
    let mut node = Node::standalone();
    let limits = settings.core.server.config.load_limits();
    let options = LoadOptions { limits, expired_before_ms: i64::MIN, allow_newer_versions: false };
    let mut loader = Loader::new(options);
    assert_eq!(loader.feed(file, &mut node.core.keyspace), Ok(file.len()));
    assert_eq!(loader.finish(), Ok(()));
    node
}

/// Returns a node with small and large values of all types, in two databases.
fn node_with_all_types() -> Node {
    let mut node = node_with_large_values();
    for command in [
        "SET k v PX 100000",
        "SET i 12345",
        &format!("SET long {}", "x".repeat(20_000)),
        "HSET small a 1 b 2",
        "SADD few x y z",
        "SADD ints 1 2 70000",
        "ZADD ranks 1 a 0.5 b inf c",
        "RPUSH short 1 2 three",
        &format!("RPUSH plain a {} b", "y".repeat(30_000)),
        "SELECT 5",
        "SET k w",
    ] {
        node.run(command);
    }
    node
}

#[test]
fn rdb_file_round_trips_in_every_format() {
    let node = node_with_all_types();
    let digest = Digest::of_keyspace(&node.core.keyspace);
    for (format, compress, step_bytes) in [
        (Format::Redis10, true, 700),
        (Format::Redis12, true, 1),
        (Format::Valkey80, false, usize::MAX),
        (Format::Valkey80, true, 1),
    ] {
        let loaded = load_rdb(&serialize_to_rdb(&node, format, compress, step_bytes), &node);
        assert_eq!(Digest::of_keyspace(&loaded.core.keyspace), digest);
        for db in [0, 5] {
            for_each_key(&node.core.keyspace, db, |entry| {
                let key = node.core.keyspace.hash_key(entry.key());
                let reloaded = loaded.core.keyspace.database(db).find(&key).expect("the key was written");
                let name = String::from_utf8_lossy(entry.key());
                assert_eq!(reloaded.expiry_ms(), entry.expiry_ms(), "{name}");
                assert_eq!(reloaded.encoding_name(), entry.encoding_name(), "{name}");
                // Digests omit consumer groups and hash field expiries, so check them separately.
                if name == "x" && format == Format::Valkey80 {
                    assert!(dump_payload(reloaded, false) == dump_payload(entry, false));
                }
            });
        }
        let fields = if format == Format::Redis10 { 0 } else { 2 };
        let key = loaded.core.keyspace.hash_key(b"he");
        let Content::Collection(_, pycluster_store::keyspace::Collection::Object(hash)) =
            Content::from_entry(loaded.core.keyspace.database(0).find(&key).unwrap())
        else {
            panic!("a hash of a thousand fields is an object");
        };
        assert_eq!(hash.volatile_field_count(), fields);
    }
}

#[test]
fn extended_stream_metadata_survives_save_and_restore() {
    let mut node = Node::standalone();
    for line in [
        "XADD s 1-0 a b",
        "XADD s 2-0 a b",
        "XADD s 3-0 a b",
        "XGROUP CREATE s all 0",
        "XGROUP CREATE s none 0",
        "XGROUP CREATE s nameless 0",
        "XREADGROUP GROUP all c STREAMS s >",
        "XCLAIM s nameless _ 0 1-0 2-0 3-0 FORCE JUSTID",
        "XNACK s all FAIL IDS 2 3-0 1-0",
        "XNACK s nameless FATAL IDS 1 2-0",
        "XCFGSET s IDMP-DURATION 1000",
        "XADD s IDMP me 1 * a b",
        "XADD s IDMP me 1 * a b",
        "XADD s IDMP you 1 * a b",
    ] {
        let args: Vec<&[u8]> =
            line.split(' ').map(|arg| if arg == "_" { b"" } else { arg.as_bytes() }).collect();
        assert!(!node.run_binary(&args).starts_with(b"-"), "{line}");
    }
    let queries = [
        "XINFO STREAM s FULL",
        "XINFO STREAM s",
        "XADD s IDMP me 1 * c d",
        "XADD s IDMP you 1 * c d",
        "XREADGROUP GROUP all d CLAIM 100000 COUNT 2 STREAMS s >",
    ];
    let reloaded = load_rdb(&serialize_to_rdb(&node, Format::Redis10, true, 1), &node);
    let key = node.core.keyspace.hash_key(b"s");
    let payload = dump_payload(node.core.keyspace.database(0).find(&key).unwrap(), true);
    let mut restored = Node::standalone();
    restored.run_binary(&[b"RESTORE", b"s", b"0", &payload]);
    for mut copy in [reloaded, restored] {
        let mut original = load_rdb(&serialize_to_rdb(&node, Format::Valkey80, false, usize::MAX), &node);
        for query in queries {
            assert_eq!(copy.run(query), original.run(query), "{query}");
        }
    }
    for query in &queries[..2] {
        assert_eq!(
            load_rdb(&serialize_to_rdb(&node, Format::Redis10, false, 9), &node).run(query),
            node.run(query)
        );
    }
}

#[test]
fn memcached_metadata_survives_save_and_restore() {
    let mut node = Node::standalone();
    node.run("SET k v PX 100000");
    node.run("SET plain w");
    let item = Item { cas: 1_234, flags: 5, state: ItemState::STALE };
    let key = node.core.keyspace.hash_key(b"k");
    node.core.keyspace.database_mut(0).set_item(&key, item);
    let item_of = |node: &Node, name: &[u8]| {
        let key = node.core.keyspace.hash_key(name);
        node.core.keyspace.database(0).find(&key).expect("the key was stored").memcached_item()
    };
    let snapshot = serialize_to_rdb(&node, Format::Redis10, true, 1);
    let reloaded = load_rdb(&snapshot, &node);
    assert_eq!((item_of(&reloaded, b"k"), item_of(&reloaded, b"plain")), (item, Item::default()));
    // `RESTORE` keeps the flags and state but drops the CAS token.
    let (mut splitter, mut records, mut restored) = (Splitter::default(), Vec::new(), Node::standalone());
    for chunk in snapshot.chunks(1) {
        splitter.feed(chunk, &mut records).unwrap();
    }
    for record in records {
        let args: [&[u8]; 4] = [b"RESTORE", &record.read_key, b"0", &record.payload];
        assert_eq!(restored.run_binary(&args), b"+OK\r\n");
    }
    assert_eq!(
        (item_of(&restored, b"k"), item_of(&restored, b"plain")),
        (Item { cas: 0, ..item }, Item::default())
    );
}
