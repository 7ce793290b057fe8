//! Compares serialized values with the bytes that Valkey 9.1 writes, and incremental writes with one-shot
//! writes.

use proptest::prelude::*;
use pycluster_commands::testing::Node;
use pycluster_store::evict::Policy;
use pycluster_store::keyspace::{EntryRef, NewValue};
use pycluster_store::rdb::write::{
    Content, FileInfo, ReplicationInfo, ValueWriter, write_eof, write_header, write_key, write_select_db,
};
use pycluster_store::rdb::{Encoder, Format, OutputFinisher};

fn finish_encoding(encoder: &mut Encoder) -> Vec<u8> {
    let mut out = Vec::new();
    let mut finisher = OutputFinisher::new(false, false);
    for piece in encoder.take_pieces() {
        finisher.write_piece(&piece, &mut out).unwrap();
    }
    out
}

fn with_entry<T>(node: &Node, key: &str, inspect: impl FnOnce(EntryRef<'_>) -> T) -> T {
    let key = node.core.keyspace.hash_key(key.as_bytes());
    inspect(node.core.keyspace.database(0).find(&key).expect("the key exists"))
}

/// Serializes a key's type and value in steps of `step_bytes`. Returns the bytes and the number of steps.
fn serialize_in_steps(node: &Node, key: &str, format: Format, step_bytes: usize) -> (Vec<u8>, usize) {
    with_entry(node, key, |entry| {
        let mut encoder = Encoder::new(format);
        let content = Content::from_entry(entry);
        let mut writer = ValueWriter::new(content, format);
        let mut out = vec![writer.type_code()];
        let mut steps = 0;
        loop {
            steps += 1;
            let finished_now = writer.step(content, &mut encoder, step_bytes);
            out.extend(finish_encoding(&mut encoder));
            if finished_now {
                return (out, steps);
            }
        }
    })
}

fn serialize(node: &Node, key: &str, format: Format) -> Vec<u8> {
    serialize_in_steps(node, key, format, usize::MAX).0
}

#[test]
fn small_values_match_valkey_byte_for_byte() {
    let mut node = Node::standalone();
    for command in [
        "SET s hello",
        "SET i -70000",
        "SET big 12345678901",
        "SADD ls a b 1",
        "SADD is 1 2 3",
        "HSET h f v",
        "ZADD z 1 a 2.5 b -0 n",
        "RPUSH l a b 1",
        "XADD x 1-1 a b",
        "XGROUP CREATE x g 0",
        "CONFIG SET set-max-listpack-entries 0 hash-max-listpack-entries 0 zset-max-listpack-entries 0",
        "SADD hs a",
        "HSET hh a b",
        "ZADD hz -0 b 1.5 c",
    ] {
        node.run(command);
    }
    let stream = [
        &b"\x15\x01\x10\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\x01\x1d\x1d\0\0\0\n\0\x01\x01\0\x01\x01\x01\x81a\x02\0\x01"[..],
        b"\x02\x01\0\x01\0\x01\x81b\x02\x04\x01\xff\x01\x01\x01\x01\x01\0\0\x01\x01\x01g\0\0\x81\xff\xff\xff\xff\xff\xff\xff\xff\0\0",
    ]
    .concat();
    for (key, bytes) in [
        ("s", &b"\0\x05hello"[..]),
        ("i", b"\0\xc2\x90\xee\xfe\xff"),
        ("big", b"\0\x0b12345678901"),
        ("ls", b"\x14\x0f\x0f\0\0\0\x03\0\x81a\x02\x81b\x02\x01\x01\xff"),
        ("is", b"\x0b\x0e\x02\0\0\0\x03\0\0\0\x01\0\x02\0\x03\0"),
        ("h", b"\x10\r\r\0\0\0\x02\0\x81f\x02\x81v\x02\xff"),
        ("z", b"\x11\x19\x19\0\0\0\x06\0\x81n\x02\0\x01\x81a\x02\x01\x01\x81b\x02\x832.5\x04\xff"),
        ("l", b"\x12\x01\x02\x0f\x0f\0\0\0\x03\0\x81a\x02\x81b\x02\x01\x01\xff"),
        ("hs", b"\x02\x01\x01a"),
        ("hh", b"\x04\x01\x01a\x01b"),
        ("hz", b"\x05\x02\x01c\0\0\0\0\0\0\xf8?\x01b\0\0\0\0\0\0\0\x80"),
        ("x", &stream),
    ] {
        assert_eq!(serialize(&node, key, Format::Valkey80), bytes, "{key}");
    }
}

#[test]
fn older_formats_use_only_types_that_their_readers_support() {
    let mut node = Node::standalone();
    node.run("SADD s a b");
    assert_eq!(serialize(&node, "s", Format::Redis10), b"\x02\x02\x01a\x01b");
    node.run("HSET h f v g w");
    node.run("HPEXPIREAT h 1700000001000 FIELDS 1 f");
    let plain = serialize(&node, "h", Format::Redis10);
    assert!(plain == b"\x04\x02\x01f\x01v\x01g\x01w" || plain == b"\x04\x02\x01g\x01w\x01f\x01v");
    let expiry = 1_700_000_001_000i64.to_le_bytes();
    let (f, g) = ([&b"\x01f\x01v"[..], &expiry].concat(), [&b"\x01g\x01w"[..], &[0xff; 8]].concat());
    let full = serialize(&node, "h", Format::Valkey80);
    assert!(full == [b"\x16\x02", &f[..], &g].concat() || full == [b"\x16\x02", &g[..], &f].concat());
    // The earliest expiry comes first. Each field then has its offset from that expiry, plus one.
    let (f, g) = (b"\x01\x01f\x01v", b"\0\x01g\x01w");
    let redis = serialize(&node, "h", Format::Redis12);
    let begin = [&b"\x18"[..], &expiry, b"\x02"].concat();
    assert!(redis == [&begin[..], f, g].concat() || redis == [&begin[..], g, f].concat());

    node.run("XADD x 1-1 a b");
    node.run("XGROUP CREATE x g 0");
    node.run("XREADGROUP GROUP g c STREAMS x >");
    let (newer, older) = (serialize(&node, "x", Format::Valkey80), serialize(&node, "x", Format::Redis10));
    assert_eq!((newer[0], older[0]), (21, 19));
    // The difference is the consumer's active time.
    assert_eq!(newer.len(), older.len() + 8);
}

#[test]
fn intset_uses_the_smallest_width_that_fits() {
    let mut node = Node::standalone();
    node.run("CONFIG SET set-max-intset-entries 10000");
    let members: Vec<String> = (0..3_000).map(|member| (member * 7).to_string()).collect();
    node.run(&format!("SADD s {}", members.join(" ")));
    let bytes = serialize(&node, "s", Format::Redis10);
    assert_eq!(bytes[..10], [&[11, 0x57, 0x78][..], &[2, 0, 0, 0, 0xb8, 0x0b, 0]].concat());
    let integers: Vec<u16> =
        bytes[11..].chunks(2).map(|bytes| u16::from_le_bytes([bytes[0], bytes[1]])).collect();
    assert!(integers.iter().enumerate().all(|(index, value)| usize::from(*value) == 7 * index));
}

/// Returns a node with values of all types that are large enough to need many steps.
pub(super) fn node_with_large_values() -> Node {
    let mut node = Node::standalone();
    node.run("CONFIG SET stream-node-max-entries 10 list-max-listpack-size 16");
    for number in 0..1_000 {
        let text = "v".repeat(number % 70);
        node.run(&format!("HSET h field:{number} {text}{number}"));
        node.run(&format!("HSET he field:{number} {number}"));
        node.run(&format!("SADD s member:{text}{number}"));
        node.run(&format!("ZADD z {}.5 member:{number}", number % 31));
        node.run(&format!("RPUSH l {text} {number}"));
        node.run(&format!("XADD x {number}-1 name {text} other {number}"));
    }
    node.run("HPEXPIREAT he 1700000001000 FIELDS 2 field:1 field:700");
    node.run("XGROUP CREATE x g 0 ENTRIESREAD 5");
    node.run("XGROUP CREATE x h 0");
    node.run("XREADGROUP GROUP g one COUNT 100 STREAMS x >");
    node.run("XREADGROUP GROUP g two COUNT 50 STREAMS x >");
    node.run("XREADGROUP GROUP h three COUNT 60 STREAMS x >");
    node.run("XGROUP CREATECONSUMER x h four");
    node
}

#[test]
fn incremental_output_equals_one_shot_output() {
    let node = node_with_large_values();
    for format in [Format::Redis10, Format::Redis12, Format::Valkey80] {
        for key in ["h", "he", "s", "z", "l", "x"] {
            let at_once = serialize_in_steps(&node, key, format, usize::MAX);
            assert_eq!(at_once.1, 1);
            for step_bytes in [1, 100, 1_000] {
                let (bytes, steps) = serialize_in_steps(&node, key, format, step_bytes);
                assert!(bytes == at_once.0, "{key} in steps of {step_bytes} bytes");
                assert!(steps > 10, "{key} took {steps} steps");
            }
        }
    }
}

proptest! {
    #[test]
    fn output_is_independent_of_step_sizes(
        sizes in prop::collection::vec(1..5_000usize, 1..10),
        key in prop::sample::select(vec!["h", "s", "z", "l", "x"]),
    ) {
        thread_local!(static NODE: Node = node_with_large_values());
        NODE.with(|node| {
            let at_once = serialize(node, key, Format::Redis10);
            let in_steps = with_entry(node, key, |entry| {
                let mut encoder = Encoder::new(Format::Redis10);
                let content = Content::from_entry(entry);
                let mut writer = ValueWriter::new(content, Format::Redis10);
                encoder.write_byte(writer.type_code());
                let mut sizes = sizes.iter().cycle();
                while !writer.step(content, &mut encoder, *sizes.next().unwrap()) {}
                // A finished writer keeps returning true.
                assert!(writer.step(content, &mut encoder, 1));
                finish_encoding(&mut encoder)
            });
            assert!(in_steps == at_once);
        });
    }
}

#[test]
fn file_header_and_key_attributes_match_redis_format() {
    let mut node = Node::standalone();
    node.run("SET k v PXAT 1700000001000");
    let info = FileInfo {
        created_s: 1_700_000_000,
        used_memory_bytes: 1_000,
        aof_base: true,
        replication: Some(ReplicationInfo {
            db: Some(3),
            version: 7,
            shard: String::new(),
            id: "a".repeat(40),
            offset: 70_000,
            is_resumable: true,
            is_exact: true,
        }),
    };
    let mut encoder = Encoder::new(Format::Redis10);
    write_header(&info, &mut encoder);
    let header = [
        &b"REDIS0010\xfa\x09redis-ver\x057.2.4\xfa\x0aredis-bits\xc0\x40\xfa\x05ctime\xc2\x00\xf1\x53\x65"[..],
        b"\xfa\x08used-mem\xc1\xe8\x03\xfa\x0erepl-stream-db\xc0\x03\xfa\x07repl-id\x28",
        &[b'a'; 40],
        b"\xfa\x0brepl-offset\xc2\x70\x11\x01\x00\xfa\x08aof-base\xc0\x01\xfa\x0fpycluster-place\x337:",
        &[b'a'; 40],
        b":70000::1",
    ]
    .concat();
    assert_eq!(finish_encoding(&mut encoder), header);

    write_select_db(2, node.core.keyspace.database(0), &mut encoder);
    write_eof(&mut encoder);
    assert_eq!(finish_encoding(&mut encoder), b"\xfe\x02\xfb\x01\x01\xff");

    let expiry = [&b"\xfc"[..], &1_700_000_001_000i64.to_le_bytes()].concat();
    for (policy, access_bytes) in [
        (Policy::NoEviction, &b""[..]),
        (Policy::VolatileLru, b"\xf8\x08"),
        (Policy::AllKeysLfu, b"\xf9\x05"),
        (Policy::AllKeysS3Fifo, b"\xf9\x00"),
    ] {
        let mut clock = node.core.keyspace.access_clock.snapshot();
        clock.configure(policy, 10, 1);
        let bits = clock.initial_bits(0, &node.core.keyspace.hash_key(b"k"), &NewValue::Int(0), false);
        clock.set_time(8_000);
        with_entry(&node, "k", |entry| {
            assert!(policy.tracks_frequency() || bits == entry.access_bits());
            let mut writer = write_key(entry, policy, &clock, &mut encoder);
            assert!(writer.step(Content::from_entry(entry), &mut encoder, 1));
        });
        let key = finish_encoding(&mut encoder);
        if !policy.tracks_frequency() {
            assert_eq!(key, [&expiry, access_bytes, b"\x00\x01k\x01v"].concat());
        } else {
            assert_eq!((key.len(), key[9]), (expiry.len() + 7, 0xf9));
        }
    }

    encoder = Encoder::new(Format::Valkey80);
    write_header(&FileInfo::default(), &mut encoder);
    assert!(finish_encoding(&mut encoder).starts_with(b"VALKEY080\xfa\x09redis-ver"));
}
