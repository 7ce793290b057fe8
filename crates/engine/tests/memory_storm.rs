//! Write bursts from many clients into a full cache. The memory limit must hold, including client input
//! buffers, and no write may be rejected. Memory is counted per process, so these tests have their own
//! binary.

use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard, PoisonError};

use pycluster_engine::engine::Engine;
use pycluster_server::Identity;

/// Serializes the tests in this file, because their allocations share one counter.
static TEST_LOCK: Mutex<()> = Mutex::new(());
const MIB: usize = 1 << 20;
/// Memory budget for the small keys that fill the cache.
const CACHE_BYTES: u64 = 96 << 20;
/// Maximum allowed overshoot at any moment, as a fraction of the limit.
const OVERSHOOT_MAX: f64 = 0.01;

/// The payload of all clients. It is shared, because the test's own memory counts towards the limit too.
static VALUE: [u8; MIB] = [b'v'; MIB];

/// A client that pipelines SET commands with fixed-size values as fast as the server accepts them.
struct Writer {
    socket: TcpStream,
    name: String,
    size: usize,
    remaining: usize,
    /// The encoded command, up to the start of the value.
    head: Vec<u8>,
    /// Bytes of the current command sent so far.
    sent: usize,
    replies: Vec<u8>,
}

impl Writer {
    fn start_next_command(&mut self) {
        let key = format!("{}:{}", self.name, self.remaining);
        self.head.clear();
        write!(self.head, "*3\r\n$3\r\nSET\r\n${}\r\n{key}\r\n${}\r\n", key.len(), self.size).unwrap();
        self.sent = 0;
    }

    /// Sends and receives as much as possible without blocking.
    fn step(&mut self) {
        while self.remaining > 0 {
            let value_offset = self.sent.saturating_sub(self.head.len());
            let chunk = match self.sent < self.head.len() {
                true => &self.head[self.sent..],
                false if value_offset < self.size => &VALUE[value_offset..self.size],
                false => &b"\r\n"[value_offset - self.size..],
            };
            match self.socket.write(chunk) {
                Ok(count) => self.sent += count,
                Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                Err(error) => panic!("{error}"),
            }
            if self.sent == self.head.len() + self.size + 2 {
                self.remaining -= 1;
                self.start_next_command();
            }
        }
        let mut buffer = [0; 4_096];
        match self.socket.read(&mut buffer) {
            Ok(count) => self.replies.extend_from_slice(&buffer[..count]),
            Err(error) => assert_eq!(error.kind(), ErrorKind::WouldBlock),
        }
    }
}

/// Returns the directory in which the servers save snapshots.
fn data_dir() -> PathBuf {
    let data_dir = PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join("memory-storm");
    std::fs::create_dir_all(&data_dir).unwrap();
    data_dir
}

/// A server whose cache is full of small keys.
struct Server {
    engine: Engine,
    port: u16,
    _guard: MutexGuard<'static, ()>,
}

impl Server {
    fn new(policy: &str) -> Self {
        let guard = TEST_LOCK.lock().unwrap_or_else(PoisonError::into_inner);
        let identity = Identity { node_id: "a".repeat(40), run_id: "b".repeat(40), cluster: false };
        let mut engine = Engine::new(identity, [("dir", data_dir().to_str().unwrap())]).unwrap();
        let port = engine.listen("127.0.0.1", 0).unwrap();
        let mut server = Self { engine, port, _guard: guard };
        server.write_burst(1, 1, 1);
        let limit = CACHE_BYTES + server.used_bytes();
        server.set_limit(limit);
        server.set_config("maxmemory-policy", policy);
        while server.evicted_keys() == 0 {
            server.write_burst(20, 2_700, 2_000);
        }
        server.engine.core_mut().server.monitoring.stats.memory_peak_bytes = 0;
        server
    }

    fn set_config(&mut self, name: &str, value: &str) {
        self.engine.config_set([(name, value)]).unwrap();
    }

    fn set_limit(&mut self, bytes: u64) {
        self.set_config("maxmemory", &bytes.to_string());
    }

    /// Makes `clients` concurrent clients write `count` values of `size` bytes each.
    fn write_burst(&mut self, clients: usize, count: usize, size: usize) {
        let mut writers: Vec<Writer> = (0..clients).map(|index| self.writer(index, count, size)).collect();
        while writers.iter().any(|writer| writer.replies.len() < count * "+OK\r\n".len()) {
            writers.iter_mut().for_each(Writer::step);
            self.engine.turn(0).unwrap();
        }
        for writer in &writers {
            assert_eq!(String::from_utf8_lossy(&writer.replies), "+OK\r\n".repeat(count));
        }
    }

    fn writer(&self, index: usize, count: usize, size: usize) -> Writer {
        let socket = TcpStream::connect(("127.0.0.1", self.port)).unwrap();
        socket.set_nonblocking(true).unwrap();
        let name = format!("{size}:{index}");
        let (head, replies) = (Vec::with_capacity(64), Vec::with_capacity(count * 5));
        let mut writer = Writer { socket, name, size, remaining: count, head, sent: 0, replies };
        writer.start_next_command();
        writer
    }

    fn used_bytes(&mut self) -> u64 {
        self.engine.core_mut().keyspace.used_bytes()
    }

    fn evicted_keys(&mut self) -> u64 {
        self.engine.core_mut().keyspace.stats.evicted
    }

    /// Returns the peak overshoot as a fraction of the limit.
    fn peak_overshoot(&mut self) -> f64 {
        let server = &self.engine.core_mut().server;
        server.monitoring.stats.memory_peak_bytes as f64 / server.config.maxmemory as f64 - 1.0
    }
}

#[test]
fn large_values_evict_small_keys_without_exceeding_the_limit() {
    let mut server = Server::new("allkeys-random");
    server.write_burst(1, 60, MIB);
    assert!(server.peak_overshoot() <= OVERSHOOT_MAX, "{}", server.peak_overshoot());
}

#[test]
fn hundred_concurrent_writers_get_no_oom_errors() {
    let mut server = Server::new("allkeys-lru");
    server.write_burst(100, 2, 400_000);
    assert!(server.peak_overshoot() <= OVERSHOOT_MAX, "{}", server.peak_overshoot());
    server.write_burst(100, 50, 2_000);
    assert!(server.peak_overshoot() <= OVERSHOOT_MAX, "{}", server.peak_overshoot());
}

#[test]
fn lowered_limit_is_reached_while_clients_write() {
    let mut server = Server::new("allkeys-lru");
    let limit = server.used_bytes() / 2;
    server.set_limit(limit);
    let mut longest_us = 0;
    while server.used_bytes() > limit + limit / 100 {
        let start = std::time::Instant::now();
        server.write_burst(10, 5, 2_000);
        longest_us = longest_us.max(start.elapsed().as_micros());
    }
    // Even on a loaded machine, this is much less than the time needed to evict the entire excess at once.
    assert!(longest_us < 5_000_000, "{longest_us} us");
    server.engine.core_mut().server.monitoring.stats.memory_peak_bytes = 0;
    server.write_burst(10, 80, 100_000);
    assert!(server.peak_overshoot() <= OVERSHOOT_MAX, "{}", server.peak_overshoot());
}

/// A client that sends complete requests and waits for their replies.
struct Client(TcpStream);

impl Client {
    fn new(server: &Server) -> Self {
        let socket = TcpStream::connect(("127.0.0.1", server.port)).unwrap();
        socket.set_nonblocking(true).unwrap();
        Self(socket)
    }

    /// Sends the requests followed by a PING, and returns the replies that precede the PONG.
    fn execute(&mut self, server: &mut Server, requests: &[&[TestArg<'_>]]) -> String {
        for request in requests {
            self.send(server, &format!("*{}\r\n", request.len()), 0);
            for arg in *request {
                match arg {
                    Text(text) => self.send(server, &format!("${}\r\n{text}\r\n", text.len()), 0),
                    Bytes(size) => {
                        self.send(server, &format!("${size}\r\n"), *size);
                        self.send(server, "\r\n", 0);
                    }
                }
            }
        }
        self.send(server, "PING\r\n", 0);
        let (mut replies, mut buffer) = (Vec::new(), [0; 4_096]);
        while !replies.ends_with(b"+PONG\r\n") {
            server.engine.turn(0).unwrap();
            if let Ok(count) = self.0.read(&mut buffer) {
                replies.extend_from_slice(&buffer[..count]);
            }
        }
        String::from_utf8(replies).unwrap().replace("+PONG\r\n", "")
    }

    /// Sends `line`, followed by `size` bytes of filler.
    fn send(&mut self, server: &mut Server, line: &str, size: usize) {
        let mut sent = 0;
        while sent < line.len() + size {
            let chunk = match sent.checked_sub(line.len()) {
                None => &line.as_bytes()[sent..],
                Some(value_offset) => &VALUE[..MIB.min(size - value_offset)],
            };
            match self.0.write(chunk) {
                Ok(count) => sent += count,
                Err(_) => drop(server.engine.turn(0).unwrap()),
            }
        }
    }
}

#[derive(Clone, Copy)]
enum TestArg<'a> {
    Text(&'a str),
    Bytes(usize),
}
use TestArg::{Bytes, Text};

const OOM_ERROR: &str = "-OOM command not allowed when used memory > 'maxmemory'.\r\n";

/// Builds an MSET with `count` values of 10,000 bytes.
fn mset(count: usize) -> Vec<TestArg<'static>> {
    let pair = [Text("k"), Bytes(10_000)];
    std::iter::once(Text("MSET")).chain(std::iter::repeat_n(pair, count).flatten()).collect()
}

#[test]
fn write_needing_most_of_the_cache_is_rejected_instead_of_evicting() {
    let mut server = Server::new("allkeys-lru");
    // This request counts as used memory too, so allocate it before setting the limit.
    let pairs = mset(server.used_bytes() as usize * 6 / 100_000);
    let limit = server.used_bytes() / 100 * 101;
    server.set_limit(limit);
    // A single request may evict at most half of the limit.
    let [excessive_bytes, large_bytes] = [6, 3].map(|tenths| limit as usize / 10 * tenths);
    let (byte, bit) = (excessive_bytes.to_string(), (8 * excessive_bytes).to_string());
    let script = format!("return redis.call('SET', 'k', string.rep('x', {excessive_bytes}))");
    let mut client = Client::new(&server);
    let requests: [&[TestArg]; 5] = [
        &[Text("SET"), Text("huge"), Bytes(2 * excessive_bytes)],
        &[Text("SET"), Text("huge"), Bytes(excessive_bytes)],
        &[Text("SETRANGE"), Text("long"), Text(&byte), Text("x")],
        &[Text("SETBIT"), Text("long"), Text(&bit), Text("1")],
        &[Text("BITFIELD"), Text("long"), Text("SET"), Text("u8"), Text(&bit), Text("1")],
    ];
    let before = server.evicted_keys();
    for request in requests {
        assert_eq!(client.execute(&mut server, &[request]), OOM_ERROR);
        assert_eq!(server.evicted_keys(), before);
    }
    // In these requests, some values are received before the length of the excessive value is known.
    let keys = server.engine.core_mut().keyspace.total_len();
    let two =
        [Text("MSET"), Text("a"), Bytes(large_bytes), Text("b"), Bytes(large_bytes), Text("c"), Text("d")];
    for request in [&two[..], &pairs] {
        assert_eq!(client.execute(&mut server, &[request]), OOM_ERROR);
    }
    assert!(
        server.evicted_keys() - before < keys * 2 / 3,
        "{} of {keys} keys were evicted",
        server.evicted_keys() - before
    );
    // Large values grow by 1 MB at a time, which is 1% of this limit.
    assert!(server.peak_overshoot() <= 2.0 * OVERSHOOT_MAX, "{}", server.peak_overshoot());
    let reply = client.execute(&mut server, &[&[Text("EVAL"), Text(&script), Text("0")]]);
    assert!(reply.starts_with("-OOM command not allowed"), "{reply}");
    let exist = [Text("EXISTS"), Text("huge"), Text("long"), Text("a"), Text("k")];
    assert_eq!(client.execute(&mut server, &[&exist]), ":0\r\n");
}

#[test]
fn transaction_has_the_same_eviction_cap_as_a_single_command() {
    let mut server = Server::new("allkeys-lru");
    let mut client = Client::new(&server);
    let limit = server.engine.core_mut().server.config.maxmemory as usize;
    let set = [Text("SET"), Text("a"), Bytes(limit * 3 / 10)];
    let replies = client.execute(&mut server, &[&[Text("MULTI")], &set, &set, &[Text("EXEC")]]);
    let aborted = "-EXECABORT Transaction discarded because of previous errors.\r\n";
    assert_eq!(replies, format!("+OK\r\n+QUEUED\r\n{OOM_ERROR}{aborted}"));
    let few = mset(100);
    let begin = std::iter::once(&[Text("MULTI")][..]);
    let many = std::iter::repeat_n(&few[..], limit * 6 / 10_000_000);
    let requests: Vec<&[TestArg]> = begin.chain(many).chain([&[Text("EXEC")][..]]).collect();
    let replies = client.execute(&mut server, &requests);
    assert!(replies.contains(OOM_ERROR) && replies.ends_with(aborted), "{replies}");
}

#[test]
fn allocations_of_small_commands_are_summed_across_a_transaction() {
    let mut server = Server::new("allkeys-lru");
    let mut client = Client::new(&server);
    let length = server.engine.core_mut().server.config.maxmemory * 3 / 10;
    let last = (length - 1).to_string();
    let [one, two] = ["a", "b"].map(|key| [Text("SETRANGE"), Text(key), Text(&last), Text("x")]);
    let replies = client.execute(&mut server, &[&[Text("MULTI")], &one, &two, &[Text("EXEC")]]);
    assert!(replies.ends_with(&format!("*2\r\n:{length}\r\n{OOM_ERROR}")), "{replies}");
}

#[test]
fn write_that_cannot_fit_alongside_protected_keys_evicts_nothing() {
    let mut server = Server::new("allkeys-lru");
    let mut client = Client::new(&server);
    // Protect the keys of all but one of the 20 clients that filled the cache.
    server.set_config("eviction-protect", "2000:[1-9]*");
    let limit = server.used_bytes() / 100 * 101;
    server.set_limit(limit);
    server.engine.core_mut().tick();
    let before = server.evicted_keys();
    let large = [Text("SET"), Text("large"), Bytes(limit as usize * 4 / 10)];
    assert_eq!(client.execute(&mut server, &[&large]), OOM_ERROR);
    assert_eq!(server.evicted_keys(), before);
}

#[test]
fn single_value_cannot_grow_beyond_free_memory() {
    let mut server = Server::new("allkeys-lru");
    let mut client = Client::new(&server);
    assert_eq!(client.execute(&mut server, &[&[Text("FLUSHALL"), Text("SYNC")]]), "+OK\r\n");
    let limit = server.engine.core_mut().server.config.maxmemory;
    let tenth = (limit - server.used_bytes()) as usize / 10;
    assert_eq!(client.execute(&mut server, &[&[Text("SET"), Text("a"), Bytes(7 * tenth)]]), "+OK\r\n");
    let length = format!(":{}\r\n", 8 * tenth);
    assert_eq!(client.execute(&mut server, &[&[Text("APPEND"), Text("a"), Bytes(tenth)]]), length);
    let end = limit.to_string();
    let beyond = [Text("SETRANGE"), Text("a"), Text(&end), Text("x")];
    assert_eq!(client.execute(&mut server, &[&beyond]), OOM_ERROR);
    assert_eq!(client.execute(&mut server, &[&[Text("STRLEN"), Text("a")]]), length);
}

#[test]
fn bgsave_of_a_full_cache_evicts_few_keys() {
    let mut server = Server::new("allkeys-lru");
    let before = server.evicted_keys();
    let mut client = TcpStream::connect(("127.0.0.1", server.port)).unwrap();
    client.write_all(b"BGSAVE\r\n").unwrap();
    while server.engine.core_mut().server.persistence.snapshots.running.is_none() {
        server.engine.turn(0).unwrap();
    }
    while server.engine.core_mut().server.persistence.snapshots.running.is_some() {
        server.write_burst(1, 1, 100);
    }
    assert!(data_dir().join("dump.rdb").exists());
    assert!(server.evicted_keys() - before < 1_000, "{}", server.evicted_keys() - before);
    std::fs::remove_file(data_dir().join("dump.rdb")).unwrap();
}
