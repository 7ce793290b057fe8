//! Tests of RDB loading: values, encodings and error messages.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Instant;

use pycluster_config::Config;
use pycluster_engine::engine::{Engine, EngineError};
use pycluster_server::Identity;
use pycluster_store::keyspace::Keyspace;
use pycluster_store::rdb::opcode;
use pycluster_store::rdb::read::check;
use pycluster_testing::offset_step;

use crate::fuzz::rdb;
use crate::fuzz::rdb_builder::{self, RdbBuilder, listpack, redis_8_12_snapshot, redis_snapshot};
use crate::fuzz::rdb_compressed::{BlockMode, compress};

fn engine() -> Engine {
    let identity = Identity { node_id: "a".repeat(40), run_id: "b".repeat(40), cluster: false };
    Engine::new::<&str>(identity, []).unwrap()
}

/// Sends inline commands and returns the reply lines, without bulk length headers.
fn run_commands(engine: &mut Engine, commands: &[&str]) -> Vec<String> {
    let port = engine.listen("127.0.0.1", 0).unwrap();
    let mut client = TcpStream::connect(("127.0.0.1", port)).unwrap();
    let request: String = commands.iter().map(|command| format!("{command}\r\n")).collect();
    client.write_all(format!("{request}QUIT\r\n").as_bytes()).unwrap();
    client.set_nonblocking(true).unwrap();
    let mut received = Vec::new();
    loop {
        engine.turn(1_000).unwrap();
        match client.read_to_end(&mut received) {
            Ok(_) => break,
            Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => {}
            Err(error) => panic!("{error}"),
        }
    }
    engine.stop_listening();
    String::from_utf8_lossy(&received)
        .lines()
        .filter(|line| !line.starts_with('$'))
        .map(str::to_owned)
        .collect()
}

fn load(engine: &mut Engine, snapshot: &[u8]) {
    let (_, result) = rdb::load(snapshot, &[1_000], &mut engine.core_mut().keyspace);
    result.unwrap();
}

/// Returns the error message from loading a snapshot.
fn load_error(snapshot: &[u8]) -> String {
    let mut keyspace = Keyspace::new([1, 2, 3, 4], 2);
    let (_, result) = rdb::load(snapshot, &[usize::MAX], &mut keyspace);
    result.unwrap_err().to_string()
}

#[test]
fn values_in_current_and_legacy_encodings_load_correctly() {
    let start = Instant::now();
    let mut engine = engine();
    load(&mut engine, &redis_snapshot().finish());
    // The engine's clock keeps running during the test, at a resolution of one second.
    let idle = run_commands(&mut engine, &["OBJECT IDLETIME \"later in seconds\""]);
    let idle_s: u64 = idle[0][1..].parse().unwrap();
    assert!((100..=101 + start.elapsed().as_secs()).contains(&idle_s), "{idle_s}");
    let pairs = ["a", "1", "b", "two", "long", &"x".repeat(300), "-70000", "9223372036854775807"];
    for key in ["list of a ziplist", "hash of a zipmap", "hash of a ziplist", "hash of a listpack", "hash"] {
        let command = if key.starts_with("list") { "LRANGE" } else { "HGETALL" };
        let range = if key.starts_with("list") { " 0 -1" } else { "" };
        let reply = run_commands(&mut engine, &[&format!("{command} \"{key}\"{range}")]);
        assert_eq!(reply[1..pairs.len() + 1], pairs, "{key}");
    }
    for (command, reply) in [
        ("MGET text int8 int16 int32 digits", "*5 value -123 -32768 2147483647 1234567890123456789"),
        ("GET packed", &"a".repeat(50)),
        ("STRLEN large", ":20000"),
        ("PEXPIRETIME later", ":32503680000000"),
        ("EXPIRETIME \"later in seconds\"", ":2000000000"),
        ("EXISTS over", ":0"),
        ("LRANGE \"list of ziplists\" 8 -1", "*6 12 13 -128 32768 8388607 8388608"),
        ("LRANGE \"list of nodes\" 9 -1", "*4 4095 4096 -4097 8388608"),
        ("LLEN list", ":5"),
        ("SORT \"set of an intset\"", "*3 -5 0 70000"),
        ("SORT \"set of integers\"", "*3 -1 3 70000"),
        ("SORT \"set of a listpack\" ALPHA", "*3 1 a b"),
        ("ZRANGE \"zset of text\" 0 -1 WITHSCORES", "*6 c -inf a 3.5 b inf"),
        ("ZRANGE zset 0 -1 WITHSCORES", "*4 a -1.25 b inf"),
        ("ZRANGE \"zset of a ziplist\" 0 -1 WITHSCORES", "*6 c -inf a 1 b 2.5"),
        ("ZRANGE \"zset of a listpack\" 0 -1 WITHSCORES", "*6 c -inf a 1 b 2.5"),
        ("HPEXPIRETIME \"hash of times\" FIELDS 2 a b", "*2 :-1 :32503680000000"),
        ("HPEXPIRETIME \"hash of early times\" FIELDS 2 a b", "*2 :-1 :32503680000000"),
        ("HPEXPIRETIME \"hash of a listpack of times\" FIELDS 2 a b", "*2 :-1 :32503680000000"),
        ("HPEXPIRETIME \"hash of an early one\" FIELDS 2 a b", "*2 :-1 :32503680000000"),
        ("XRANGE stream - +", "*2 *2 5-1 *2 name value *2 7-2 *2 other thing"),
        ("XLEN stream", ":2"),
    ] {
        let mut lines = run_commands(&mut engine, &[command]);
        lines.pop();
        assert_eq!(lines.join(" "), reply, "{command}");
    }
}

#[test]
fn supported_types_from_newer_rdb_versions_are_loaded() {
    let mut engine = engine();
    load(&mut engine, &redis_8_12_snapshot().finish());
    for (command, reply) in [
        ("GET text", "value"),
        ("HGETALL \"hash of a listpack\"", "*4 a 1 name two"),
        ("HGETALL \"hash of values\"", "*4 a 1 name two"),
        ("XLEN stream", ":2"),
        // As in Redis, the released entry has no consumer and can be claimed.
        ("XPENDING stream group", "*4 :2 5-1 7-2 *1 *2 consumer 1"),
        ("XCLAIM stream group other 0 7-2 JUSTID", "*1 7-2"),
    ] {
        let mut lines = run_commands(&mut engine, &[command]);
        lines.pop();
        assert_eq!(lines.join(" "), reply, "{command}");
    }
    for (number, header, description) in [
        (28, "REDIS0014", "an array, a type of Redis 8.8,"),
        (34, "REDIS0017", "a set whose members expire, a type of Redis 8.12,"),
        (23, "VALKEY081", "a path hash, a type of Valkey 9.2,"),
    ] {
        let error = load_error(&RdbBuilder::new(header).opcode(number).string("key").finish());
        assert_eq!(error, format!("key 'key' is {description} and can't be loaded at offset 14"));
    }
}

#[test]
fn restore_accepts_payloads_from_newer_servers() {
    let names = |snapshot: RdbBuilder| {
        snapshot.length(opcode::TEMPLATE_FIELDS_PACKED).string(listpack(&["a", "name"]))
    };
    let plain = |snapshot: RdbBuilder| {
        snapshot.length(opcode::TEMPLATE_FIELDS_PLAIN).length(2).string("a").string("name")
    };
    let values = listpack(&["3", "1", "two"]);
    let start = |number| RdbBuilder::new("").opcode(number);
    let listed = opcode::TYPE_REDIS_HASH_TEMPLATE_LISTPACK;
    let meta = start(opcode::OP_REDIS_KEY_META).length(1).raw(b"kind\x02\x05\x00");
    for payload in [
        names(start(listed)).string(&values),
        plain(start(listed)).string(&values),
        names(start(opcode::TYPE_REDIS_HASH_TEMPLATE)).string("1").string("two"),
        plain(start(opcode::TYPE_REDIS_HASH_TEMPLATE)).string("1").string("two"),
        meta.opcode(opcode::TYPE_HASH).length(2).string("a").string("1").string("name").string("two"),
    ] {
        // Redis 8.10 omits the checksum when it replicates a hash.
        let payload = payload.raw(&[15, 0]).raw(&[0; 8]).0;
        let text: String = payload.iter().map(|byte| format!("\\x{byte:02x}")).collect();
        let replies = run_commands(&mut engine(), &[&format!("RESTORE key 0 \"{text}\""), "HGETALL key"]);
        assert_eq!(replies[..6], ["+OK", "*4", "a", "1", "name", "two"]);
    }
    // This payload refers to a hash template from a snapshot. RESTORE does not have that template.
    let payload = r"\x20\x05\xc0\x01\xc0\x02\x0f\x00\x00\x00\x00\x00\x00\x00\x00\x00";
    let replies = run_commands(&mut engine(), &[&format!("RESTORE key 0 \"{payload}\"")]);
    assert_eq!(replies[0], "-ERR Bad data format");
}

#[test]
fn compressed_snapshot_loads_like_the_uncompressed_one() {
    let snapshot = redis_snapshot().finish();
    for blocks in [BlockMode::Linked, BlockMode::Independent, BlockMode::Uncompressed] {
        let packed = compress(&snapshot, blocks);
        let intact = rdb::check_chunked_load(&snapshot, &[usize::MAX]);
        for chunk_sizes in [&[1][..], &[100, 7], &[usize::MAX]] {
            assert_eq!(rdb::check_chunked_load(&packed, chunk_sizes), intact);
        }
        let report = |bytes: &[u8]| check(bytes, Config::default().load_options(0), 1_000).unwrap();
        let found = report(&packed);
        assert_eq!((found.version, found.has_checksum, found.error), (12, true, None));
        assert_eq!((found.total_bytes, found.valid_bytes), (packed.len() as u64, packed.len() as u64));
        for length in (0..packed.len()).step_by(37 * offset_step()) {
            assert!(report(&packed[..length]).error.is_some(), "truncated at {length}");
            let mut corrupt = packed.clone();
            corrupt[length] ^= 1;
            // Within a run of identical bytes, a changed LZ4 match offset can produce the same output.
            let found = report(&corrupt);
            let is_the_same = found.has_checksum && found.counts == report(&snapshot).counts;
            assert!(found.error.is_some() || is_the_same, "bit flipped at {length}");
        }
        let followed = report(&[&packed[..], b"*1\r\n"].concat());
        assert!(followed.has_trailing_data && followed.valid_bytes == packed.len() as u64);
    }
    let error = load_error(&compress(&snapshot[..1_000], BlockMode::Linked));
    assert!(error.starts_with("unexpected end of RDB data"), "{error}");
    let error = load_error(b"VCS\x01\x02\x00\x01 and more");
    assert_eq!(error, "an RDB file with a compression other than LZ4 can't be loaded at offset 7");
}

#[test]
fn loaded_encoding_depends_on_the_stored_type_and_the_limits() {
    let mut engine = engine();
    load(&mut engine, &redis_snapshot().finish());
    let many: Vec<String> = (0..1_200).map(|index| format!("word{index}")).collect();
    let many: Vec<&str> = many.iter().map(String::as_str).collect();
    let snapshot = RdbBuilder::new("REDIS0011")
        .blob(opcode::TYPE_HASH_LISTPACK, "listpack of many fields", &listpack(&many))
        .blob(opcode::TYPE_SET_LISTPACK, "listpack of many members", &listpack(&many))
        .string_list(opcode::TYPE_LIST, "list of many", &many, 1)
        .string_list(opcode::TYPE_HASH, "hash of few", &["a", "1"], 2)
        .blob(opcode::TYPE_HASH_ZIPMAP, "zipmap of few", &rdb_builder::zipmap(&["a", "1"], 0));
    load(&mut engine, &snapshot.finish());
    for (key, encoding) in [
        ("listpack of many fields", "hashtable"),
        ("listpack of many members", "hashtable"),
        ("list of many", "quicklist"),
        ("hash of few", "listpack"),
        ("zipmap of few", "listpack"),
        ("list", "quicklist"),
        ("list of a ziplist", "listpack"),
        ("list of ziplists", "quicklist"),
        ("list of nodes", "quicklist"),
        ("set", "listpack"),
        ("set of integers", "intset"),
        ("set of an intset", "intset"),
        ("set of a listpack", "listpack"),
        ("zset", "listpack"),
        ("zset of text", "listpack"),
        ("hash", "hashtable"),
        ("hash of a zipmap", "hashtable"),
        ("hash of a ziplist", "listpack"),
        ("hash of a listpack", "listpack"),
        ("hash of times", "hashtable"),
        ("text", "embstr"),
        ("int8", "int"),
        ("digits", "int"),
        ("large", "raw"),
        ("stream", "stream"),
    ] {
        let reply = run_commands(&mut engine, &[&format!("OBJECT ENCODING \"{key}\"")]);
        assert_eq!(reply[0], encoding, "{key}");
    }
}

#[test]
fn load_errors_include_the_offset() {
    let header = || RdbBuilder::new("REDIS0011");
    let key = |snapshot: RdbBuilder| {
        snapshot.record(opcode::TYPE_STRING, "key", |snapshot| snapshot.string("value"))
    };
    let mut corrupt = key(header()).finish();
    let last = corrupt.len() - 1;
    corrupt[last] ^= 1;
    assert!(load_error(&corrupt).starts_with("checksum mismatch: "), "{}", load_error(&corrupt));
    for (snapshot, error) in [
        (b"NOTHING LIKE IT".to_vec(), "no RDB header at offset 9"),
        (
            RdbBuilder::new("REDIS0099").finish(),
            "RDB version 99 is not known: the latest supported versions are 17 (Redis 8.12) and 81 (Valkey 9.2) at offset 9",
        ),
        (
            RdbBuilder::new("VALKEY082").finish(),
            "RDB version 82 is not known: the latest supported versions are 17 (Redis 8.12) and 81 (Valkey 9.2) at offset 9",
        ),
        (key(key(header())).finish(), "key 'key' already exists at offset 31"),
        (header().opcode(99).finish(), "unknown type or opcode 99 at offset 10"),
        (
            header().opcode(opcode::OP_SELECT_DB).length(2).finish(),
            "only 2 databases are configured (see the databases setting, or cluster-databases in cluster mode), but the data has keys in database 2 at offset 11",
        ),
        (
            header().opcode(opcode::TYPE_MODULE).string("key").length(0x4d20_c1f9_360f_1003).finish(),
            "key 'key' is a value of a module (type TSDB-TYPE) and can't be loaded at offset 23",
        ),
        (
            header().opcode(opcode::TYPE_STRING).length(1 << 40).0,
            "a string of 1099511627776 bytes exceeds the limit of 2147483647 bytes at offset 19",
        ),
        (
            header().string_list(opcode::TYPE_HASH, "key", &["a", "1", "a", "2"], 2).finish(),
            "duplicate field in hash at offset 23",
        ),
        (key(header()).0, "unexpected end of RDB data at offset 20"),
    ] {
        assert_eq!(load_error(&snapshot), error);
    }
}

#[test]
fn check_report_counts_the_records_before_the_corruption() {
    let snapshot = redis_snapshot().finish();
    let report = |bytes: &[u8]| check(bytes, Config::default().load_options(0), 1_000).unwrap();
    let intact = report(&snapshot);
    assert_eq!((intact.version, intact.valkey, intact.has_checksum, intact.error), (12, false, true, None));
    assert_eq!(intact.databases[&0], (32, 3));
    let (built_in, extensions) = intact.types.split_at(6);
    assert_eq!(built_in, [11, 4, 4, 4, 8, 1]);
    assert!(extensions.iter().all(|&count| count == 0), "{extensions:?}");
    assert_eq!((intact.expired, intact.counts.functions, intact.counts.module_data), (1, 1, 1));
    assert_eq!((intact.total_bytes, intact.valid_bytes), (snapshot.len() as u64, snapshot.len() as u64));
    let truncated = report(&snapshot[..1_000]);
    assert!(truncated.error.is_some() && truncated.total_bytes == 1_000 && truncated.databases[&0].0 == 6);
}

#[test]
fn snapshot_truncated_at_any_offset_is_reported_as_corrupt() {
    let snapshot = RdbBuilder::new("REDIS0011")
        .record(opcode::TYPE_STRING, "key", |snapshot| snapshot.string("value"))
        .string_list(opcode::TYPE_HASH, "hash", &["a", "1", "b", "2"], 2)
        .finish();
    for length in 0..snapshot.len() {
        let report = check(&snapshot[..length], Config::default().load_options(0), 1_000).unwrap();
        assert!(report.error.is_some(), "truncated at {length}");
    }
}

#[test]
fn rdb_file_is_loaded_unless_corrupt() {
    let dir = std::env::temp_dir().join(format!("pycluster-rdb-read-{}", std::process::id()));
    std::fs::create_dir_all(&dir).unwrap();
    let path = dir.join("dump.rdb");
    let snapshot = redis_snapshot().finish();
    std::fs::write(&path, &snapshot).unwrap();
    let mut node = engine();
    node.load_rdb(&path).unwrap();
    // The timer has not fired yet, so nothing is loaded.
    let port = node.listen("127.0.0.1", 0).unwrap();
    let mut client = TcpStream::connect(("127.0.0.1", port)).unwrap();
    client.write_all(b"GET text\r\nINFO persistence\r\n").unwrap();
    assert!(node.is_loading());
    while node.is_loading() {
        node.turn(100).unwrap();
    }
    client.write_all(b"GET text\r\nQUIT\r\n").unwrap();
    let replies = run_commands(&mut node, &["GET text"]);
    assert_eq!(replies[0], "value");
    assert_eq!(node.loading_progress().keys_loaded, 31);
    assert_eq!(node.loading_progress().loaded_bytes, snapshot.len() as u64);
    let mut received = String::new();
    client.set_nonblocking(false).unwrap();
    client.read_to_string(&mut received).unwrap();
    assert!(received.ends_with("$5\r\nvalue\r\n+OK\r\n"), "{received}");

    std::fs::write(&path, &snapshot[..snapshot.len() - 20]).unwrap();
    let mut node = engine();
    node.load_rdb(&path).unwrap();
    let error = loop {
        match node.turn(100) {
            Ok(_) => assert!(node.is_loading()),
            Err(error) => break error,
        }
    };
    assert!(matches!(error, EngineError::Load(_)));
    let text = error.to_string();
    assert!(text.contains("dump.rdb: unexpected end of RDB data at offset"), "{text}");
    assert!(node.is_loading(), "partially loaded data must not be visible");
    std::fs::remove_dir_all(&dir).unwrap();
}
