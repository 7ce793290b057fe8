//! Randomized tests that compare a snapshot with a naive copy. A snapshot must contain the keyspace as it was
//! when the snapshot started, whatever happens during the writing.

use std::collections::BTreeMap;

use pycluster_commands::testing::Node;
use pycluster_hashing::Rng;
use pycluster_memory::DrainSelection;
use pycluster_server::clients::WaitReason;
use pycluster_server::server::NextTick;
use pycluster_store::evict::Policy;
use pycluster_store::keyspace::{Keys, Keyspace, NewExpiry, NewValue};
use pycluster_store::rdb::opcode::{OP_EOF, OP_RESIZE_DB, OP_SELECT_DB};
use pycluster_store::rdb::write::{Content, write_key};
use pycluster_store::rdb::{Encoder, Format, OutputFinisher, Piece};

/// Maps a database and key to the bytes of its RDB record.
type Records = BTreeMap<(usize, Vec<u8>), Vec<u8>>;

const DATABASE_COUNT: u64 = 3;
const KEYS: &[&str] = &["a", "b", "c", "d", "{t}1", "{t}2", "{t}3", "{t}4", "{t}5", "long", "x", "y"];

/// Command templates. K and J are keys, V is a short value, L a long value, N a small number and D a
/// database.
const COMMAND_TEMPLATES: &[&str] = &[
    "SET K V",
    "SET K N",
    "SET K L",
    "SET K V PX 30",
    "SET K V KEEPTTL",
    "GETDEL K",
    "GETEX K PX 20",
    "APPEND K V",
    "SETRANGE K N V",
    "SETBIT K N 1",
    "INCR K",
    "INCRBYFLOAT K 1.5",
    "MSET K V J N",
    "DEL K J",
    "UNLINK K",
    "PEXPIRE K 25",
    "PERSIST K",
    "RENAME K J",
    "COPY K J REPLACE",
    "COPY K J DB D REPLACE",
    "MOVE K D",
    "RPUSH K V N V",
    "LPUSH K L",
    "LPOP K",
    "LSET K 0 V",
    "LTRIM K 1 -1",
    "LINSERT K BEFORE V J",
    "LMOVE K J LEFT RIGHT",
    "SADD K V N",
    "SADD K N",
    "SREM K V N",
    "SPOP K",
    "SMOVE K J V",
    "SUNIONSTORE K J K",
    "SDIFFSTORE K J",
    "ZADD K N V N L",
    "ZINCRBY K N V",
    "ZPOPMIN K",
    "ZREMRANGEBYRANK K 0 0",
    "ZUNIONSTORE K 2 J K",
    "HSET K V N N V",
    "HDEL K V",
    "HINCRBY K N 1",
    "HPEXPIRE K 15 FIELDS 1 N",
    "HPERSIST K FIELDS 1 N",
    "HSETEX K PX 10 FIELDS 1 N V",
    "XADD K * V L",
    "XTRIM K MAXLEN 1",
    "XGROUP CREATE K V 0 MKSTREAM",
    "XREADGROUP GROUP V me STREAMS K >",
    "XAUTOCLAIM K V you 0 0",
    "SORT K ALPHA STORE J",
    "PFADD K V N",
    "GEOADD K N N V",
    "BITOP NOT K J",
    "GET K",
    "LRANGE K 0 -1",
    "HGETALL K",
    "TOUCH K",
    "SWAPDB 0 D",
];

struct Harness {
    node: Node,
    rng: Rng,
    /// The records that the snapshot in progress must contain.
    expected: Option<Records>,
    bytes: Vec<u8>,
}

impl Harness {
    fn new(seed: u64) -> Self {
        let mut harness =
            Self { node: Node::standalone(), rng: Rng::from_seed(seed), expected: None, bytes: Vec::new() };
        if seed % 2 == 1 {
            harness.node.run("CONFIG SET value-compression yes");
        }
        for db in 0..DATABASE_COUNT {
            harness.node.run(&format!("SELECT {db}"));
            for _ in 0..harness.rng.next_below(60) {
                harness.run_random_command();
            }
            harness.create_large_collections();
        }
        harness
    }

    fn random_below(&mut self, bound: u64) -> u64 {
        self.rng.next_below(bound)
    }

    fn random_key(&mut self) -> &'static str {
        KEYS[self.random_below(KEYS.len() as u64) as usize]
    }

    /// Creates collections that are large enough to be written in slices.
    fn create_large_collections(&mut self) {
        let member = |index: usize| format!("{index}{}", "m".repeat(1_200));
        for command in ["RPUSH", "SADD", "ZADD", "HSET", "XADD"] {
            let key =
                format!("{}{}", self.random_key(), if self.random_below(2) == 0 { "" } else { ":large" });
            if self.random_below(3) == 0 {
                continue;
            }
            self.node.run(&format!("DEL {key}"));
            for index in 0..60 {
                let separator = match command {
                    "ZADD" => " 7 ",
                    "HSET" => " f",
                    "XADD" => " * f ",
                    _ => " ",
                };
                let value =
                    if command == "HSET" { format!("{index} {}", member(index)) } else { member(index) };
                self.node.run(&format!("{command} {key}{separator}{value}"));
            }
            if self.random_below(2) == 0 {
                self.node.run(&format!("PEXPIRE {key} {}", 20 + self.rng.next_below(100)));
            }
        }
    }

    fn expand_template(&mut self, template: &str) -> String {
        let args = template.split(' ').map(|arg| match arg {
            "K" | "J" => {
                let large = if self.rng.next_below(3) == 0 { ":large" } else { "" };
                format!("{}{large}", KEYS[self.rng.next_below(KEYS.len() as u64) as usize])
            }
            "V" => format!("value{}", self.rng.next_below(5)),
            "L" => "long".repeat(1 + self.rng.next_below(6_000) as usize),
            "N" => self.rng.next_below(60).to_string(),
            "D" => self.rng.next_below(DATABASE_COUNT).to_string(),
            arg => arg.to_owned(),
        });
        args.collect::<Vec<_>>().join(" ")
    }

    /// Runs a random command, retrying while the snapshot blocks it.
    fn run_random_command(&mut self) {
        let template = COMMAND_TEMPLATES[self.random_below(COMMAND_TEMPLATES.len() as u64) as usize];
        let args = self.expand_template(template);
        let in_transaction = self.random_below(10) == 0;
        if in_transaction {
            self.node.run("MULTI");
            self.node.run(&args);
            self.run_until_unblocked("EXEC");
        } else {
            self.run_until_unblocked(&args);
        }
    }

    fn run_until_unblocked(&mut self, args: &str) {
        self.node.run(args);
        for _ in 0..100_000 {
            if self.node.session.waiting != WaitReason::Snapshot {
                return;
            }
            self.node.session.waiting = WaitReason::No;
            self.step();
            self.node.run(args);
        }
        panic!("{args} is still blocked by the snapshot");
    }

    fn keyspace(&mut self) -> &mut Keyspace {
        &mut self.node.core.keyspace
    }

    /// Triggers a random background event, or a direct keyspace change that does not wait for the snapshot.
    fn trigger_random_event(&mut self) {
        let db = self.random_below(DATABASE_COUNT) as usize;
        let (name, other) = (self.random_key(), self.random_key());
        let number = self.random_below(1_000);
        let now_ms = self.node.core.server.now.unix_ms();
        let keyspace = &mut self.node.core.keyspace;
        let (key, other) = (keyspace.hash_key(name.as_bytes()), keyspace.hash_key(other.as_bytes()));
        match self.rng.next_below(17) {
            0 => {
                self.node.run(&format!("SELECT {db}"));
            }
            1 => self.node.advance_ms((number % 30) as u32),
            2 => while self.node.core.tick() == NextTick::Busy {},
            3 => drop(keyspace.evict(db, &key)),
            4 => drop(keyspace.database_mut(db).rename(&key, &other)),
            5 => drop(keyspace.database_mut(db).set_expiry(&key, Some(now_ms + number as i64))),
            6 => drop(keyspace.move_key(db, (db + 1) % DATABASE_COUNT as usize, &key)),
            7 => drop(keyspace.copy_key(db, &key, (db + 1) % DATABASE_COUNT as usize, &other)),
            8 => {
                let mut keys = Keys::new(keyspace, db, now_ms, true);
                keys.set(&key, NewValue::Bytes(b"new"), NewExpiry::Keep);
            }
            9 => {
                let object = keyspace.object_mut(db, &key);
                if let Some((list, slabs)) = object.and_then(|object| object.into_list()) {
                    list.replace(slabs, 0, b"replaced");
                }
            }
            10 if number < 300 => self.create_large_collections(),
            11 if number < 200 => keyspace.clear_lazily(db),
            11 => drop(keyspace.free_step(number as usize)),
            12 if number < 100 => keyspace.clear(db),
            13 if number < 100 => {
                self.node.run("FLUSHALL");
            }
            14 => drop(keyspace.database_mut(db).remove(&key)),
            15 => {
                keyspace.request_dictionary_rotation();
                (0..number / 4).for_each(|_| _ = keyspace.compression_step(|| false));
            }
            _ => {
                keyspace.expire_step(now_ms, || true);
                keyspace.expire_fields_step(now_ms, || true);
            }
        }
    }

    fn begin_snapshot(&mut self) {
        let mut encoder = Encoder::new(Format::Valkey80);
        encoder.write_raw(b"HEADER");
        self.expected = Some(reference_records(self.keyspace()));
        self.bytes.clear();
        self.keyspace().begin_snapshot_walk(encoder, Policy::NoEviction);
    }

    /// Advances the snapshot, if there is one. Sometimes every movable block is relocated first.
    fn step(&mut self) {
        let budget_bytes = 1 << self.random_below(18);
        if budget_bytes == 1 << 16 {
            self.keyspace().begin_defragmentation(DrainSelection::All);
            while self.keyspace().defragment_step(|| true) {}
        }
        let progress = self.keyspace().snapshot_step(budget_bytes as usize);
        let pieces = if progress.complete {
            self.keyspace().finish_snapshot()
        } else if self.random_below(2) == 0 {
            self.keyspace().take_snapshot_output()
        } else {
            Vec::new()
        };
        append(&pieces, &mut self.bytes);
        if progress.complete {
            let expected = self.expected.take().expect("a snapshot is in progress");
            assert_records(&self.bytes, expected);
        }
    }

    /// Runs one snapshot with concurrent changes until it completes or is aborted.
    fn run_snapshot(&mut self, may_abort: bool) {
        self.begin_snapshot();
        let changes = 1 + self.random_below(40);
        while self.expected.is_some() {
            for _ in 0..self.random_below(changes) {
                if self.random_below(4) == 0 {
                    self.trigger_random_event()
                } else {
                    self.run_random_command()
                }
            }
            if self.expected.is_some() {
                self.step();
            }
            if may_abort && self.random_below(8) == 0 {
                self.keyspace().abort_snapshot();
                self.expected = None;
            }
        }
    }

    /// Flushes all databases and checks that no memory was leaked.
    fn assert_no_leaks(mut self) {
        let count = self.keyspace().database_count();
        for db in 0..count {
            self.keyspace().clear(db);
        }
        while self.keyspace().free_step(1_000) {}
        assert_eq!(self.keyspace().slab_bytes(), 0);
        assert_eq!(self.keyspace().compression_status().totals, Default::default());
    }
}

fn append(pieces: &[Piece], bytes: &mut Vec<u8>) {
    let mut finisher = OutputFinisher::new(false, false);
    pieces.iter().for_each(|piece| finisher.write_piece(piece, bytes).expect("writing to a Vec cannot fail"));
}

/// Serializes the whole keyspace synchronously, as the reference.
fn reference_records(keyspace: &Keyspace) -> Records {
    let mut records = Records::new();
    for db in 0..keyspace.database_count() {
        keyspace.database(db).visit_all(&mut |entry| {
            let mut encoder = Encoder::new(Format::Valkey80);
            let mut writer = write_key(entry, Policy::NoEviction, &keyspace.access_clock, &mut encoder);
            assert!(writer.step(Content::from_entry(entry), &mut encoder, usize::MAX));
            let mut bytes = Vec::new();
            append(&encoder.take_pieces(), &mut bytes);
            records.insert((db, entry.key().to_vec()), bytes);
        });
    }
    records
}

/// Asserts that `bytes` contains each expected record exactly once, in any order.
fn assert_records(bytes: &[u8], mut expected: Records) {
    let mut rest = bytes.strip_prefix(b"HEADER").expect("the output starts with the header");
    let mut db = usize::MAX;
    loop {
        match rest {
            [OP_EOF] => break,
            [OP_SELECT_DB, number, OP_RESIZE_DB, keys, volatile, tail @ ..] => {
                assert!(*keys < 64 && *volatile < 64, "key counts must fit in a one-byte RDB length");
                (db, rest) = (usize::from(*number), tail);
                continue;
            }
            _ => {}
        }
        let next = expected
            .range((db, Vec::new())..(db + 1, Vec::new()))
            .find(|(_, record)| rest.starts_with(record));
        let Some((name, record)) = next else {
            panic!(
                "no expected record of database {db} matches the output at {:?}",
                String::from_utf8_lossy(&rest[..rest.len().min(80)])
            );
        };
        rest = &rest[record.len()..];
        let name = name.clone();
        expected.remove(&name);
    }
    assert!(expected.is_empty(), "keys missing from the snapshot: {:?}", expected.keys().collect::<Vec<_>>());
}

/// Default number of random schedules. `PROPTEST_CASES` overrides it.
const DEFAULT_SCHEDULE_COUNT: u64 = 40;

#[test]
fn snapshot_contains_keyspace_as_of_its_start() {
    let case_count = std::env::var("PROPTEST_CASES").ok().and_then(|cases| cases.parse().ok());
    for seed in 0..case_count.unwrap_or(DEFAULT_SCHEDULE_COUNT) {
        let result = std::panic::catch_unwind(|| {
            let mut harness = Harness::new(seed);
            for _ in 0..3 {
                harness.run_snapshot(true);
            }
            harness.run_snapshot(false);
            harness.assert_no_leaks();
        });
        assert!(result.is_ok(), "seed {seed}");
    }
}

#[test]
fn snapshot_is_correct_after_aborted_snapshots_wrap_the_epoch() {
    let mut harness = Harness::new(1);
    for _ in 0..100 {
        harness.begin_snapshot();
        harness.run_random_command();
        harness.step();
        harness.keyspace().abort_snapshot();
        harness.expected = None;
    }
    harness.run_snapshot(false);
    harness.assert_no_leaks();
}
