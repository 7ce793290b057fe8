//! Model-based test of CAS tokens and delayed flushes under failovers, restarts and clock skew.

use std::collections::{BTreeMap, HashMap};

use pycluster_hashing::Rng;
use pycluster_resp::{Parser, Progress, Protocol, Reply, RequestLimits, advance_memcached};
use pycluster_server::server::snapshots::{load_now, save_now};
use pycluster_store::keyspace::{CasGenerator, ExpiryMode};
use pycluster_testing::{TempDir, case_count};

use crate::dispatch::{prepare_memcached, replay, run_memcached};
use crate::testing::{Node, START_MS};

const RUNS: u32 = 60;
const STEPS: usize = 250;
const DATABASES: u64 = 3;
const KEYS: [&str; 3] = ["a", "b", "c"];
const CLOCK_SKEW_MS: u64 = 4_000;

#[derive(Clone, Debug, PartialEq)]
struct Value {
    text: String,
    flags: u32,
    /// Unique to this value, across all keys.
    version: u64,
}

/// The reference model: the state that a node should have.
#[derive(Clone, Debug, Default)]
struct Model {
    values: BTreeMap<(u64, &'static str), Value>,
    flushes: BTreeMap<u64, i64>,
}

/// A CAS token that a client has received.
#[derive(Clone, Copy)]
struct IssuedToken {
    location: (u64, &'static str),
    cas: u64,
    version: u64,
    /// The value of `Simulation::losses` at that time: the number of events that invalidated all tokens or
    /// may have lost some tokens.
    losses: u64,
}

struct Simulation {
    rng: Rng,
    now_ms: i64,
    nodes: u64,
    versions: u64,
    losses: u64,
    primary: Node,
    /// How far the primary's clock is ahead of the simulated time.
    skew_ms: i64,
    model: Model,
    replica: Node,
    /// The model state that has reached the replica.
    replica_model: Model,
    directory: TempDir,
    saved: Option<Model>,
    issued_tokens: Vec<IssuedToken>,
    /// Every CAS token ever issued, with the value version that it identifies.
    token_versions: HashMap<u64, u64>,
    log: Vec<String>,
}

/// Starts a node. With `has_data`, it loads the dump in `directory`.
fn start_node(directory: &TempDir, number: u64, has_data: bool) -> Node {
    let mut node = Node::standalone();
    node.core.server.config.dir = directory.path().display().to_string();
    node.core.keyspace.cas_generator = CasGenerator::new(number << 10);
    if has_data {
        load_now(&mut node.core.keyspace, &mut node.core.server).expect("the saved dump should load");
    }
    node
}

impl Simulation {
    fn new(seed: u64) -> Self {
        let directory = TempDir::new();
        let [mut primary, mut replica] = [1, 2].map(|number| start_node(&directory, number, false));
        primary.enable_replication();
        replica.core.keyspace.expiry_mode = ExpiryMode::Ignore;
        Self {
            rng: Rng::from_seed(seed),
            now_ms: START_MS,
            nodes: 2,
            versions: 0,
            losses: 0,
            primary,
            skew_ms: 0,
            model: Model::default(),
            replica,
            replica_model: Model::default(),
            directory,
            saved: None,
            issued_tokens: Vec::new(),
            token_versions: HashMap::new(),
            log: Vec::new(),
        }
    }

    fn random_below(&mut self, end: u64) -> u64 {
        self.rng.next_below(end)
    }

    fn random_location(&mut self) -> (u64, &'static str) {
        (self.random_below(DATABASES), KEYS[self.random_below(KEYS.len() as u64) as usize])
    }

    fn time_ms(&self) -> i64 {
        self.now_ms + self.skew_ms
    }

    /// Sends a memcached request to the primary.
    fn run_memcached_request(&mut self, db: u64, request: &str) -> String {
        let Node { core, session, .. } = &mut self.primary;
        session.db = db as usize;
        let bytes = format!("{request}\r\n").into_bytes();
        let (mut parser, limits) = (Parser::default(), RequestLimits::default());
        let progress = advance_memcached(&mut parser, &bytes, &limits);
        assert!(matches!(progress, Ok(Progress::Complete { .. })), "{request}");
        let (args, mut reply) = (parser.args(&bytes), Reply::new(Protocol::Memcached));
        let prepared = prepare_memcached(core, session, args);
        run_memcached(core, session, &mut reply, args, &prepared);
        let answer = String::from_utf8(reply.take_all()).expect("text");
        self.log.push(format!("{db}: {request:?} {answer:?}"));
        answer
    }

    /// Sends a Redis command to the primary.
    fn run_redis_command(&mut self, db: u64, command: &str) -> String {
        self.primary.session.db = db as usize;
        let answer = self.primary.run(command);
        self.log.push(format!("{db}: {command} {answer:?}"));
        answer
    }

    /// Stores a new value in the model. If `flags` is `None`, the previous flags are kept.
    fn store(&mut self, location: (u64, &'static str), text: String, flags: Option<u32>) {
        self.versions += 1;
        let before = self.model.values.get(&location).map_or(0, |value| value.flags);
        let value = Value { text, flags: flags.unwrap_or(before), version: self.versions };
        self.model.values.insert(location, value);
    }

    fn flush(&mut self, db: u64) {
        self.model.values.retain(|(other, _), _| *other != db);
    }

    fn step(&mut self) {
        self.sync_clock();
        let location @ (db, key) = self.random_location();
        let found = self.model.values.get(&location).cloned();
        match self.random_below(24) {
            0..4 => {
                let (text, flags) = (format!("{}", 1 + self.versions), self.random_below(2) as u32);
                self.run_memcached_request(db, &format!("set {key} {flags} 0 {}\r\n{text}", text.len()));
                self.store(location, text, Some(flags));
            }
            4 => {
                self.run_memcached_request(db, &format!("append {key} 9 0 1\r\n1"));
                if let Some(Value { text, .. }) = found {
                    self.store(location, text + "1", None);
                }
            }
            5 => {
                let answer = self.run_memcached_request(db, &format!("incr {key} 1"));
                if answer.as_bytes()[0].is_ascii_digit() {
                    self.store(location, answer.trim_end().to_owned(), None);
                }
            }
            6 => {
                let request =
                    ["delete K", "md K", "touch K -1", "set K 0 -1 0\r\n"][self.random_below(4) as usize];
                self.run_memcached_request(db, &request.replace('K', key));
                self.model.values.remove(&location);
            }
            7 => {
                // The value is unchanged, so it keeps its version.
                self.run_memcached_request(db, &format!("touch {key} 0"));
            }
            8 => {
                self.run_memcached_request(db, &format!("md {key} I"));
                if let Some(Value { text, .. }) = found {
                    self.store(location, text, None);
                }
            }
            9..13 => self.fetch_cas_token(location, found),
            13..16 => self.try_cas(),
            16 => {
                self.run_memcached_request(db, "flush_all");
                self.flush(db);
                self.model.flushes.remove(&db);
            }
            17 => {
                let seconds = 2 + self.random_below(6) as i64;
                self.run_memcached_request(db, &format!("flush_all {seconds}"));
                self.model.flushes.insert(db, self.time_ms() + 1_000 * (seconds - 1));
            }
            18 | 19 => self.modify_via_redis(location, found),
            20 => self.now_ms += self.rng.next_below(3_000) as i64,
            21 => self.replicate(),
            22 => {
                save_now(&mut self.primary.core.keyspace, &mut self.primary.core.server)
                    .expect("the save should succeed");
                self.saved = Some(self.model.clone());
            }
            _ => self.kill_primary(),
        }
        self.assert_matches_model();
    }

    /// Sets the primary's clock and runs the delayed flushes that are due, on the node and in the model.
    fn sync_clock(&mut self) {
        let time_ms = self.time_ms();
        let now = &mut self.primary.core.server.now;
        now.monotonic_us += 1_000;
        now.unix_us = time_ms * 1_000;
        self.primary.core.run_due_flushes();
        while let Some((db, _)) = self.model.flushes.iter().find(|(_, at_ms)| **at_ms <= time_ms) {
            let db = *db;
            self.flush(db);
            self.model.flushes.remove(&db);
        }
    }

    fn fetch_cas_token(&mut self, location: (u64, &'static str), found: Option<Value>) {
        let is_meta = self.random_below(2) == 0;
        let request = format!("{} {}", if is_meta { "mg" } else { "gets" }, location.1);
        let answer =
            self.run_memcached_request(location.0, &format!("{request}{}", if is_meta { " c" } else { "" }));
        let line = answer.lines().next().unwrap_or_default();
        let number = if is_meta { line.split([' ', 'c']).nth(2) } else { line.split(' ').nth(4) };
        assert_eq!(number.is_some(), found.is_some(), "{}", self.recent_events());
        if let (Some(number), Some(Value { version, .. })) = (number, found) {
            let number = number.parse().expect("the CAS token should be numeric");
            let first = *self.token_versions.entry(number).or_insert(version);
            assert_eq!(
                first,
                version,
                "CAS token {number} was already issued for another value\n{}",
                self.recent_events()
            );
            self.issued_tokens.push(IssuedToken { location, cas: number, version, losses: self.losses });
        }
    }

    /// Attempts a compare-and-swap with a previously issued token.
    fn try_cas(&mut self) {
        if self.issued_tokens.is_empty() {
            return;
        }
        let index = self.random_below(self.issued_tokens.len() as u64) as usize;
        let IssuedToken { location, cas: number, version, losses } = self.issued_tokens[index];
        let text = format!("{}", 1 + self.versions);
        let (request, success_reply) = if self.random_below(2) == 0 {
            (format!("cas {} 5 0 {} {number}\r\n{text}", location.1, text.len()), "STORED\r\n")
        } else {
            (format!("ms {} {} C{number} F5\r\n{text}", location.1, text.len()), "HD\r\n")
        };
        let is_stored = self.run_memcached_request(location.0, &request) == success_reply;
        let is_same = self.model.values.get(&location).is_some_and(|value| value.version == version);
        assert!(
            is_same || !is_stored,
            "CAS succeeded although the value had changed\n{}",
            self.recent_events()
        );
        assert!(
            is_stored || !is_same || losses < self.losses,
            "CAS failed although the value had not changed\n{}",
            self.recent_events()
        );
        if is_stored {
            self.store(location, text, Some(5));
        }
    }

    fn modify_via_redis(&mut self, location @ (db, key): (u64, &'static str), found: Option<Value>) {
        let other = KEYS[(KEYS.iter().position(|other| *other == key).unwrap_or(0) + 1) % KEYS.len()];
        let next = (db + 1) % DATABASES;
        match self.random_below(8) {
            0 => {
                self.run_redis_command(db, &format!("SET {key} 7"));
                self.store(location, "7".to_owned(), Some(0));
            }
            1 => {
                self.run_redis_command(db, &format!("APPEND {key} 8"));
                self.store(location, found.map(|value| value.text).unwrap_or_default() + "8", None);
            }
            2 => {
                self.run_redis_command(db, &format!("SETRANGE {key} 0 9"));
                let text = found.map(|value| value.text).unwrap_or_default();
                self.store(location, format!("9{}", text.get(1..).unwrap_or_default()), None);
            }
            3 => {
                self.run_redis_command(db, &format!("RENAME {key} {other}"));
                if let Some(value) = self.model.values.remove(&location) {
                    self.store((db, other), value.text, Some(value.flags));
                }
            }
            4 => {
                self.run_redis_command(db, &format!("COPY {key} {other} REPLACE"));
                if let Some(value) = found {
                    self.store((db, other), value.text, Some(value.flags));
                }
            }
            5 => {
                if self.run_redis_command(db, &format!("MOVE {key} {next}")) == ":1\r\n" {
                    let value =
                        self.model.values.remove(&location).expect("a moved key should be in the model");
                    self.store((next, key), value.text, Some(value.flags));
                }
            }
            6 => {
                self.primary.session.db = db as usize;
                let payload = self.primary.run_binary(&[b"DUMP", key.as_bytes()]);
                if let Some(value) = found {
                    let start = payload
                        .iter()
                        .position(|byte| *byte == b'\n')
                        .expect("DUMP should return a bulk string")
                        + 1;
                    let payload = &payload[start..payload.len() - 2];
                    let args: [&[u8]; 5] = [b"RESTORE", key.as_bytes(), b"0", payload, b"REPLACE"];
                    assert_eq!(self.primary.run_binary(&args), b"+OK\r\n");
                    self.log.push(format!("{db}: {key} is restored from its dump"));
                    self.store(location, value.text, Some(value.flags));
                }
            }
            _ => {
                self.run_redis_command(db, &format!("SWAPDB {db} {next}"));
                self.losses += 1;
                for ((at, key), value) in std::mem::take(&mut self.model.values) {
                    let at = if at == db {
                        next
                    } else if at == next {
                        db
                    } else {
                        at
                    };
                    self.store((at, key), value.text, Some(value.flags));
                }
            }
        }
    }

    /// Applies the pending replication stream to the replica.
    fn replicate(&mut self) {
        let Node { core, .. } = &mut self.primary;
        core.server.dispatch_changes(&mut core.keyspace);
        let log = &mut core.server.stream.log;
        let bytes = log.chunks_from(log.start()).collect::<Vec<_>>().concat();
        *log = pycluster_server::replication::Log::starting_at(log.end());
        let (mut parser, mut reply, mut at) = (Parser::default(), Reply::default(), 0);
        while let Ok(Progress::Complete { consumed }) =
            parser.advance(&bytes[at..], &RequestLimits::default())
        {
            let args = parser.args(&bytes[at..]);
            if !matches!(args.get(0), b"MULTI" | b"EXEC") {
                replay(&mut self.replica.core, &mut self.replica.session, &mut reply, args)
                    .expect("a replicated command should replay");
            }
            parser.reset();
            at += consumed;
        }
        self.replica_model = self.model.clone();
        self.log.push("replicated".to_owned());
    }

    /// Kills the primary. Either the replica is promoted with the data it has received, or a new process
    /// loads the last dump.
    fn kill_primary(&mut self) {
        self.losses += 1;
        self.nodes += 1;
        let saved = self.saved.clone().filter(|_| self.random_below(3) == 0);
        let (primary, model) = if let Some(saved) = saved {
            self.log.push("restarted".to_owned());
            (start_node(&self.directory, self.nodes, true), saved)
        } else {
            self.log.push("failed over".to_owned());
            let replica = std::mem::replace(&mut self.replica, Node::standalone());
            (replica, self.replica_model.clone())
        };
        (self.primary, self.model) = (primary, model);
        self.skew_ms = self.random_below(CLOCK_SKEW_MS) as i64 - CLOCK_SKEW_MS as i64 / 2;
        self.primary.core.keyspace.expiry_mode = ExpiryMode::Remove;
        self.primary.enable_replication();
        self.sync_clock();
        // The new replica starts from a full snapshot.
        save_now(&mut self.primary.core.keyspace, &mut self.primary.core.server)
            .expect("the save should succeed");
        self.nodes += 1;
        self.replica = start_node(&self.directory, self.nodes, true);
        self.replica.core.keyspace.expiry_mode = ExpiryMode::Ignore;
        self.replica_model = self.model.clone();
        self.saved = Some(self.model.clone());
        let log = &mut self.primary.core.server.stream.log;
        *log = pycluster_server::replication::Log::starting_at(log.end());
        self.primary.core.server.stream.force_select();
    }

    /// Asserts that the primary's data matches the model.
    fn assert_matches_model(&mut self) {
        self.sync_clock();
        for db in 0..DATABASES {
            let values = KEYS.iter().filter_map(|key| Some((key, self.model.values.get(&(db, *key))?)));
            let lines = values.map(|(key, Value { text, flags, .. })| {
                format!("VALUE {key} {flags} {}\r\n{text}\r\n", text.len())
            });
            let expected = lines.collect::<String>() + "END\r\n";
            let answer = self.run_memcached_request(db, "get a b c");
            self.log.pop();
            assert_eq!(answer, expected, "{db}\n{}", self.recent_events());
        }
    }

    /// Returns the most recent events, for failure messages.
    fn recent_events(&self) -> String {
        self.log[self.log.len().saturating_sub(60)..].join("\n")
    }
}

#[test]
fn cas_tokens_and_delayed_flushes_survive_failover_and_restart() {
    for seed in 0..u64::from(case_count(RUNS)) {
        let mut simulation = Simulation::new(seed);
        simulation.log.push(format!("seed {seed}"));
        (0..STEPS).for_each(|_| simulation.step());
    }
}
