//! Tests that `maxmemory` bounds resident memory while a cache's contents change. Resident memory belongs to the
//! process, so these tests have their own binary.
#![cfg(not(feature = "asan"))]

use std::ops::Range;

use pycluster_commands::testing::Node;
use pycluster_hashing::Rng;
use pycluster_store::evict::Policy;
use pycluster_store::rdb::{Encoder, Format};
use pycluster_testing::resident_kb;

const MIB: u64 = 1 << 20;
const LIMIT_BYTES: u64 = 64 * MIB;
/// The excess that the manual allows for a small limit.
const EXCESS_BYTES_MAX: u64 = 15 * MIB;

#[derive(Clone, Debug)]
enum Contents {
    Strings(Range<u64>),
    Documents(Range<u64>),
    Streams(Range<u64>),
}

struct Cache {
    node: Node,
    rng: Rng,
    key_count: u64,
    idle_bytes: u64,
    peak_bytes: u64,
}

impl Cache {
    fn new(policy: Policy) -> Self {
        let mut node = Node::standalone();
        // With time budgets, the result would depend on the speed of the build and on preemption.
        let budgets = "maxmemory-eviction-tenacity 100 active-defrag-cycle-us 100000";
        node.expect(&[(
            &format!("CONFIG SET maxmemory {LIMIT_BYTES} maxmemory-policy {policy} {budgets}"),
            "+OK\r\n",
        )]);
        pycluster_memory::trim_heap();
        Self { node, rng: Rng::from_seed(1), key_count: 0, idle_bytes: resident_bytes(), peak_bytes: 0 }
    }

    /// Writes new keys with `bytes` of values, as one batch of requests each. Returns false if a write is refused.
    fn write(&mut self, contents: &Contents, bytes: u64) -> bool {
        let (Contents::Strings(sizes) | Contents::Documents(sizes) | Contents::Streams(sizes)) = contents;
        let mut written_bytes = 0;
        while written_bytes < bytes {
            let size = sizes.start + self.rng.next_below(sizes.end - sizes.start);
            let (key, mut value) = (format!("key:{}", self.key_count), vec![b'v'; size as usize]);
            (value[0], value[size as usize - 1]) = (b'"', b'"');
            let reply = match contents {
                Contents::Strings(_) => self.node.run_binary(&[b"SET", key.as_bytes(), &value]),
                Contents::Documents(_) => self.node.run_binary(&[b"JSON.SET", key.as_bytes(), b"$", &value]),
                Contents::Streams(_) => {
                    self.node.run_binary(&[b"XADD", key.as_bytes(), b"*", b"field", &value])
                }
            };
            if reply[0] == b'-' {
                return false;
            }
            self.node.core.reclaim_if_grown();
            self.key_count += 1;
            written_bytes += size;
            if self.key_count.is_multiple_of(16) {
                self.peak_bytes = self.peak_bytes.max(resident_bytes().saturating_sub(self.idle_bytes));
            }
        }
        true
    }

    fn early_evictions(&mut self) -> u64 {
        let stats = self.node.run("INFO stats");
        stats.lines().find_map(|line| line.strip_prefix("evicted_keys_early:")).unwrap().parse().unwrap()
    }
}

impl Drop for Cache {
    fn drop(&mut self) {
        self.node.core.keyspace.abort_snapshot();
        self.node.core.keyspace.clear(0);
        while self.node.core.keyspace.free_step(usize::MAX) {}
    }
}

fn resident_bytes() -> u64 {
    resident_kb() << 10
}

/// Leaves one live block in every page of `bytes` of the heap, as the remains of a search index would. Returns the pinning blocks.
fn fragment_heap(bytes: u64) -> Vec<Vec<u8>> {
    let mut blocks: Vec<Vec<u8>> = (0..bytes / 512).map(|_| vec![1; 500]).collect();
    let mut numbers = 0..;
    blocks.retain(|_| numbers.next().is_some_and(|number| number % 8 == 0));
    blocks.shrink_to_fit();
    blocks
}

#[test]
fn resident_memory_stays_near_the_limit_while_contents_change() {
    let mut cache = Cache::new(Policy::AllKeysRandom);
    for contents in [
        Contents::Strings(40_000..120_000),
        Contents::Strings(2_000..6_000),
        Contents::Strings(17_000..24_000),
        Contents::Documents(5_000..9_000),
        Contents::Strings(1_000..2_000),
        Contents::Streams(8_000..9_000),
    ] {
        assert!(cache.write(&contents, LIMIT_BYTES));
        let (peak_bytes, used_bytes) = (cache.peak_bytes, cache.node.core.keyspace.used_bytes());
        assert!(peak_bytes < LIMIT_BYTES + EXCESS_BYTES_MAX, "{peak_bytes} bytes with {contents:?}");
        assert!(used_bytes > LIMIT_BYTES / 100 * 90, "only {used_bytes} bytes are used with {contents:?}");
    }
}

#[test]
fn defragmentation_continues_during_a_snapshot() {
    let mut cache = Cache::new(Policy::AllKeysRandom);
    assert!(cache.write(&Contents::Strings(6_000..7_000), LIMIT_BYTES));
    let keyspace = &mut cache.node.core.keyspace;
    keyspace.begin_snapshot_walk(Encoder::new(Format::Valkey80), Policy::NoEviction);
    for _ in 0..LIMIT_BYTES / (MIB / 4) {
        assert!(cache.write(&Contents::Strings(40_000..50_000), MIB / 4));
        cache.node.core.keyspace.take_snapshot_output();
    }
    assert!(cache.node.core.keyspace.has_snapshot());
    assert!(cache.peak_bytes < LIMIT_BYTES + EXCESS_BYTES_MAX, "{} bytes", cache.peak_bytes);
}

#[test]
fn cache_evicts_early_while_immovable_blocks_pin_memory() {
    let mut cache = Cache::new(Policy::AllKeysLru);
    let pinning_blocks = fragment_heap(24 * MIB);
    assert!(cache.write(&Contents::Strings(3_000..4_000), 2 * LIMIT_BYTES));
    assert!(cache.peak_bytes < LIMIT_BYTES + EXCESS_BYTES_MAX, "{} bytes", cache.peak_bytes);
    assert!(cache.early_evictions() > 0);
    drop(pinning_blocks);
    assert!(cache.write(&Contents::Strings(3_000..4_000), LIMIT_BYTES));
    assert!(cache.node.core.keyspace.used_bytes() > LIMIT_BYTES / 100 * 99);
}

#[test]
fn node_without_evictable_keys_accepts_data_up_to_the_limit_despite_fragmentation() {
    for policy in [Policy::NoEviction, Policy::VolatileLru] {
        let mut cache = Cache::new(policy);
        let _pinning_blocks = fragment_heap(24 * MIB);
        assert!(!cache.write(&Contents::Strings(3_000..4_000), LIMIT_BYTES));
        assert!(cache.node.core.keyspace.used_bytes() > LIMIT_BYTES / 100 * 99);
        assert_eq!((cache.early_evictions(), cache.node.core.keyspace.stats.evicted), (0, 0));
    }
}
