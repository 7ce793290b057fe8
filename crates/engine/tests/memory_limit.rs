//! Tests `maxmemory` under every eviction policy. Memory is counted per process, so these tests have their
//! own binary.

use std::sync::{Mutex, MutexGuard, PoisonError};

use pycluster_commands::dispatch;
use pycluster_engine::engine::Engine;
use pycluster_resp::{Arg, Args, Protocol, Reply};
use pycluster_server::Identity;
use pycluster_server::clients::{ClientKey, Session};
use pycluster_server::cluster::ownership::Topology;
use pycluster_server::server::NextTick;
use pycluster_store::evict::Policy;
use pycluster_store::rdb::{Encoder, Format};
use pycluster_system::clock::Now;

/// Serializes the tests in this file, because their allocations share one counter.
static TEST_LOCK: Mutex<()> = Mutex::new(());

const VALUE_BYTES: usize = 200;
/// Slightly more than the memory used by one key with a value of that size.
const MEMORY_PER_KEY_BYTES: u64 = 256;
const OOM_ERROR: &str = "-OOM command not allowed when used memory > 'maxmemory'.\r\n";

struct Node {
    engine: Engine,
    session: Session,
    now: Now,
    _guard: MutexGuard<'static, ()>,
}

impl Node {
    fn new() -> Self {
        let guard = TEST_LOCK.lock().unwrap_or_else(PoisonError::into_inner);
        let identity = Identity { node_id: "a".repeat(40), run_id: "b".repeat(40), cluster: false };
        let engine = Engine::new::<&str>(identity, []).unwrap();
        let key = ClientKey { index: 0, generation: 1 };
        let now = Now::read();
        let session = Session::new(1, key, -1, String::new(), String::new(), now);
        let mut node = Self { engine, session, now, _guard: guard };
        // Preallocate the first database's key and expiry tables, and the statistics of the commands used
        // here.
        for command in [
            "SET first 1 EX 100",
            "GET first",
            "DEL first",
            "EXISTS a",
            "CONFIG SET hz 10",
            "TOUCH a",
            "DBSIZE",
        ] {
            node.run(command);
        }
        // With a time budget, eviction would stop early whenever the test's process is preempted.
        assert_eq!(node.run("CONFIG SET maxmemory-eviction-tenacity 100"), "+OK\r\n");
        // A preempted command would allocate a slow log entry and histogram buckets after its eviction.
        assert_eq!(node.run("CONFIG SET slowlog-log-slower-than -1 latency-tracking no"), "+OK\r\n");
        node
    }

    fn run(&mut self, command: &str) -> String {
        let args: Vec<Arg> = command.split(' ').map(|arg| Arg::from(arg.as_bytes().to_vec())).collect();
        let args = Args::from_owned(&args);
        let core = self.engine.core_mut();
        core.set_now(self.now);
        let mut reply = Reply::new(Protocol::Resp2);
        let prepared = dispatch::prepare(core, &self.session, args);
        dispatch::run(core, &mut self.session, &mut reply, args, &prepared);
        let bytes: Vec<u8> = reply.queue.io_slices().iter().flat_map(|piece| piece.to_vec()).collect();
        String::from_utf8(bytes).unwrap()
    }

    fn used_bytes(&mut self) -> u64 {
        self.engine.core_mut().keyspace.used_bytes()
    }

    /// Sets `maxmemory` to the current usage plus space for `keys` keys, and returns the limit.
    fn set_limit(&mut self, policy: Policy, keys: u64) -> u64 {
        let limit = self.used_bytes() + keys * MEMORY_PER_KEY_BYTES;
        assert_eq!(self.run(&format!("CONFIG SET maxmemory {limit} maxmemory-policy {policy}")), "+OK\r\n");
        limit
    }

    fn set(&mut self, key: &str, options: &str) -> String {
        // Advance the clock, so that each SET is a separate batch.
        self.now.monotonic_us += 1;
        self.run(&format!("SET {key} {}{options}", "v".repeat(VALUE_BYTES)))
    }

    fn exists(&mut self, key: &str) -> bool {
        self.run(&format!("EXISTS {key}")) == ":1\r\n"
    }

    fn count_existing(&mut self, prefix: &str, count: usize) -> usize {
        (0..count).filter(|index| self.exists(&format!("{prefix}{index}"))).count()
    }

    fn advance_s(&mut self, seconds: i64) {
        self.now.unix_us += seconds * 1_000_000;
        self.now.monotonic_us += seconds as u64 * 1_000_000;
    }

    fn evicted_keys(&mut self) -> u64 {
        self.engine.core_mut().keyspace.stats.evicted
    }
}

#[test]
fn snapshot_buffers_do_not_cause_evictions() {
    let mut node = Node::new();
    for index in 0..8_000 {
        node.set(&format!("key:{index}"), "");
    }
    let keyspace = &mut node.engine.core_mut().keyspace;
    // The snapshot's output is never drained. Keys are written to that output before they are evicted, so
    // eviction initially frees nothing.
    keyspace.begin_snapshot_walk(Encoder::new(Format::Redis10), Policy::AllKeysLru);
    let limit = node.used_bytes() - 1_000 * MEMORY_PER_KEY_BYTES;
    node.run(&format!("CONFIG SET maxmemory {limit} maxmemory-policy allkeys-lru"));
    while node.engine.core_mut().tick() == NextTick::Busy {}
    // The unused capacity of the output buffer counts towards the limit too.
    assert!((800..3_000).contains(&node.evicted_keys()), "{} evicted", node.evicted_keys());
    assert_eq!(node.run("FLUSHDB"), "+OK\r\n");
    for index in 0..2_000 {
        assert_eq!(node.set(&format!("new:{index}"), ""), "+OK\r\n");
    }
    assert_eq!(node.count_existing("new:", 2_000), 2_000);
    node.engine.core_mut().keyspace.abort_snapshot();
}

#[test]
fn every_eviction_policy_enforces_the_limit_without_over_evicting() {
    for policy in Policy::ALL.into_iter().filter(|policy| *policy != Policy::NoEviction) {
        let mut node = Node::new();
        let limit = node.set_limit(policy, 2_000);
        let has_metadata = ["s3fifo", "wtinylfu"].iter().any(|name| policy.to_string().ends_with(name));
        let metadata_bytes = if has_metadata { 8 * 2_000 } else { 0 };
        for index in 0..6_000 {
            assert_eq!(node.set(&format!("key:{index}"), " EX 1000"), "+OK\r\n");
            // A key is evicted before the next one is added. The per-key metadata of some policies grows in
            // steps.
            assert!(node.used_bytes() <= limit + 2 * MEMORY_PER_KEY_BYTES + metadata_bytes, "{policy}");
        }
        assert!(node.used_bytes() > limit - 100 * MEMORY_PER_KEY_BYTES, "{policy}");
        let keys = node.engine.dbsize();
        assert!((1_900..2_300).contains(&keys), "{policy}: {keys} keys");
        assert_eq!(node.evicted_keys(), 6_000 - keys);
        // The limit also holds while smaller and then larger values replace these.
        for (size, count) in [(VALUE_BYTES / 2, 5_000), (4 * VALUE_BYTES, 1_000)] {
            for index in 0..count {
                node.now.monotonic_us += 1;
                assert_eq!(node.run(&format!("SET {size}:{index} {} EX 1000", "v".repeat(size))), "+OK\r\n");
                assert!(
                    node.used_bytes() <= limit + 8 * MEMORY_PER_KEY_BYTES + 2 * metadata_bytes,
                    "{policy}"
                );
            }
            assert!(node.used_bytes() > limit - 100 * MEMORY_PER_KEY_BYTES, "{policy}");
        }
    }
}

#[test]
fn volatile_policies_evict_only_keys_with_a_ttl() {
    for policy in Policy::ALL.into_iter().filter(|policy| policy.is_volatile_only()) {
        let mut node = Node::new();
        node.set_limit(policy, 1_000);
        for index in 0..500 {
            node.set(&format!("lasting:{index}"), "");
        }
        for index in 0..2_000 {
            assert_eq!(node.set(&format!("passing:{index}"), " EX 1000"), "+OK\r\n");
        }
        assert_eq!(node.count_existing("lasting:", 500), 500, "{policy}");
        let mut replies = (0..1_000).map(|index| node.set(&format!("more:{index}"), ""));
        assert!(replies.any(|reply| reply == OOM_ERROR), "{policy}");
        assert_eq!(node.count_existing("passing:", 2_000), 0, "{policy}");
        assert_eq!(node.count_existing("lasting:", 500), 500, "{policy}");
    }
}

#[test]
fn noeviction_rejects_growing_writes_and_serves_other_commands() {
    let mut node = Node::new();
    node.set_limit(Policy::NoEviction, 100);
    let stored = (0..200).take_while(|index| node.set(&format!("key:{index}"), "") == "+OK\r\n").count();
    assert!((90..130).contains(&stored), "{stored}");
    assert_eq!(node.run("GET key:0").len(), VALUE_BYTES + 8);
    assert_eq!(node.run("APPEND key:0 more"), OOM_ERROR);
    assert!(node.run("INFO errorstats").contains("errorstat_OOM:count=2\r\n"));
    node.advance_s(3);
    let stats = node.run("INFO stats");
    assert!(stats.contains("current_eviction_exceeded_time:3000\r\n"), "{stats}");
    (0..80).for_each(|index| drop(node.run(&format!("DEL key:{index}"))));
    assert_eq!(node.set("key:0", ""), "+OK\r\n");
}

#[test]
fn lru_evicts_the_least_recently_used_keys_first() {
    let mut node = Node::new();
    node.set_limit(Policy::AllKeysLru, 1_000);
    for index in 0..900 {
        node.set(&format!("key:{index}"), "");
    }
    node.advance_s(100);
    for index in (0..900).step_by(2) {
        node.run(&format!("GET key:{index}"));
    }
    node.advance_s(10);
    for index in 0..400 {
        node.set(&format!("new:{index}"), "");
    }
    let used = (0..900).step_by(2).filter(|index| node.exists(&format!("key:{index}"))).count();
    assert!(node.evicted_keys() > 100);
    assert!(used >= 445, "{used}");
    assert!(node.count_existing("new:", 400) >= 395);
}

#[test]
fn lfu_evicts_the_least_frequently_used_keys_first() {
    let mut node = Node::new();
    node.set_limit(Policy::AllKeysLfu, 1_000);
    for index in 0..900 {
        node.set(&format!("key:{index}"), "");
    }
    for index in (0..900).step_by(2) {
        (0..50).for_each(|_| drop(node.run(&format!("GET key:{index}"))));
    }
    for index in 0..400 {
        node.set(&format!("new:{index}"), "");
    }
    let used = (0..900).step_by(2).filter(|index| node.exists(&format!("key:{index}"))).count();
    assert!(used >= 445, "{used}");
}

#[test]
fn volatile_ttl_evicts_the_keys_closest_to_expiry_first() {
    let mut node = Node::new();
    node.set_limit(Policy::VolatileTtl, 1_000);
    for index in 0..900 {
        node.set(&format!("key:{index}"), &format!(" EX {}", 1_000 + index));
    }
    for index in 0..400 {
        node.set(&format!("new:{index}"), " EX 100000");
    }
    let late = (600..900).filter(|index| node.exists(&format!("key:{index}"))).count();
    assert!(late >= 295, "{late}");
}

#[test]
fn s3fifo_and_wtinylfu_keep_hot_keys_despite_one_hit_wonders() {
    for policy in [Policy::AllKeysS3Fifo, Policy::AllKeysWTinyLfu] {
        let mut node = Node::new();
        node.set_limit(policy, 1_000);
        // Each hot key is read again before the intervening keys could fill the cache.
        for round in 0..20 {
            for index in 0..300 {
                if !node.run(&format!("GET key:{index}")).starts_with("$2") {
                    node.set(&format!("key:{index}"), "");
                }
                node.set(&format!("once:{round}:{index}"), "");
            }
        }
        let used = node.count_existing("key:", 300);
        assert!(used > 270, "{policy}: {used}");
    }
}

#[test]
fn eviction_policy_can_change_while_the_cache_is_full() {
    let mut node = Node::new();
    let limit = node.set_limit(Policy::AllKeysLru, 1_000);
    let mut stored = 0;
    for (from, policy) in Policy::ALL.into_iter().flat_map(|from| Policy::ALL.map(|to| (from, to))) {
        for policy in [from, policy].into_iter().filter(|policy| *policy != Policy::NoEviction) {
            node.run(&format!("CONFIG SET maxmemory-policy {policy}"));
            // A clock jump of one day must affect only the ages of keys.
            node.advance_s(86_400);
            for _ in 0..50 {
                assert_eq!(node.set(&format!("key:{stored}"), " EX 100000000"), "+OK\r\n", "{policy}");
                node.run(&format!("GET key:{}", stored / 2));
                stored += 1;
            }
            assert!(node.used_bytes() <= limit + 40_000, "{from} to {policy}");
        }
    }
    assert!(node.engine.dbsize() > 800);
}

#[test]
fn lrm_evicts_the_least_recently_modified_keys_regardless_of_reads() {
    let mut node = Node::new();
    node.set_limit(Policy::AllKeysLrm, 1_000);
    for index in 0..900 {
        node.set(&format!("key:{index}"), "");
    }
    node.advance_s(100);
    for index in 0..900 {
        let command = if index % 2 == 0 { "APPEND" } else { "STRLEN" };
        node.run(&format!("{command} key:{index}{}", if index % 2 == 0 { " x" } else { "" }));
    }
    node.advance_s(10);
    assert_eq!(node.run("OBJECT IDLETIME key:0"), ":10\r\n");
    assert_eq!(node.run("OBJECT IDLETIME key:1"), ":110\r\n");
    for index in 0..400 {
        node.set(&format!("new:{index}"), "");
    }
    let changed = (0..900).step_by(2).filter(|index| node.exists(&format!("key:{index}"))).count();
    assert!(changed >= 445, "{changed}");
}

#[test]
fn lazily_flushed_memory_is_reclaimed_before_any_key_is_evicted() {
    let mut node = Node::new();
    let limit = node.set_limit(Policy::AllKeysLru, 1_000);
    for index in 0..900 {
        node.set(&format!("old:{index}"), "");
    }
    assert_eq!(node.run("FLUSHALL ASYNC"), "+OK\r\n");
    for index in 0..900 {
        node.set(&format!("new:{index}"), "");
    }
    assert_eq!((node.engine.dbsize(), node.evicted_keys()), (900, 0));
    assert!(node.used_bytes() <= limit + MEMORY_PER_KEY_BYTES);
}

#[test]
fn sharply_lowered_maxmemory_is_reached_by_incremental_eviction() {
    let mut node = Node::new();
    for index in 0..20_000 {
        node.set(&format!("key:{index}"), "");
    }
    let before = node.used_bytes();
    // With no time budget, eviction stops at the first clock check, which occurs every 16 keys.
    node.run("CONFIG SET maxmemory-eviction-tenacity 0");
    let limit = before - 15_000 * MEMORY_PER_KEY_BYTES;
    node.run(&format!("CONFIG SET maxmemory {limit} maxmemory-policy allkeys-lru"));
    node.now.monotonic_us += 1;
    assert_eq!(node.run("GET none"), "$-1\r\n");
    assert_eq!(node.evicted_keys(), 16);
    assert!(node.used_bytes() > limit);
    let ticks = (0..10_000).take_while(|_| node.engine.core_mut().tick() != NextTick::Regular).count();
    assert!(ticks > 100);
    assert!(node.used_bytes() <= limit);
}

#[test]
fn a_replica_leaves_eviction_to_its_primary() {
    let mut node = Node::new();
    node.set_limit(Policy::AllKeysLru, 10);
    let owners = vec![0; 2 * 16_384];
    let endpoints = vec![("127.0.0.1".to_owned(), 7_000)];
    let topology = Topology::new(&owners, endpoints, Some(0), true, None).unwrap();
    node.engine.set_topology(topology).unwrap();
    for index in 0..100 {
        node.set(&format!("key:{index}"), "");
    }
    assert_eq!((node.engine.dbsize(), node.evicted_keys()), (100, 0));
}
