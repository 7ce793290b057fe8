//! Tests of S3-FIFO and W-TinyLFU with values of very different sizes.
//!
//! The heap counter is shared by all tests in the process, so [`Cache`] enforces its limit from the sizes of
//! its own keys.

use std::collections::HashMap;

use pycluster_commands::testing::Node;
use pycluster_store::keyspace::Effect;

const POLICIES: [&str; 2] = ["allkeys-s3fifo", "allkeys-wtinylfu"];
const SET_TEMPLATE: &str = "SET KEY VALUE";
const LIMIT_BYTES: usize = 4_000_000;
const LARGE_VALUE_BYTES: usize = 20_000;
const SMALL_VALUE_BYTES: usize = 100;

struct Cache {
    node: Node,
    /// Bytes of each stored key.
    sizes: HashMap<String, usize>,
    used_bytes: usize,
}

impl Cache {
    fn new(policy: &str) -> Self {
        let mut cache = Self { node: Node::standalone(), sizes: HashMap::new(), used_bytes: 0 };
        cache.set_policy(policy);
        cache
    }

    fn set_policy(&mut self, policy: &str) {
        assert_eq!(self.node.run(&format!("CONFIG SET maxmemory-policy {policy}")), "+OK\r\n");
        let core = &mut self.node.core;
        core.evictor.configure(core.server.config.maxmemory_policy, 5);
        core.keyspace.access_clock.set_limit(LIMIT_BYTES as u64);
    }

    fn bytes_of(&self, key: &str) -> usize {
        let keyspace = &self.node.core.keyspace;
        keyspace.database(0).find(&keyspace.hash_key(key.as_bytes())).map_or(0, |entry| entry.memory_bytes())
    }

    /// Runs `command` with `KEY` replaced by `key` and `VALUE` by a string of length `bytes`, then evicts
    /// down to the limit.
    fn write(&mut self, command: &str, key: &str, bytes: usize) {
        let value = vec![b'v'; bytes];
        let args = command.split(' ').map(|arg| match arg {
            "KEY" => key.as_bytes(),
            "VALUE" => &value[..],
            _ => arg.as_bytes(),
        });
        assert_ne!(self.node.run_binary(&args.collect::<Vec<_>>())[0], b'-');
        pycluster_store::evict::record_new_collection_size(&mut self.node.core.keyspace);
        let size = self.bytes_of(key);
        self.used_bytes = self.used_bytes + size - self.sizes.insert(key.to_owned(), size).unwrap_or(0);
        while self.used_bytes > LIMIT_BYTES {
            let core = &mut self.node.core;
            core.keyspace.effects.track_removals = true;
            core.evictor.evict_one(&mut core.keyspace, &mut core.server.rng).unwrap();
            for effect in core.keyspace.effects.take() {
                if let Effect::Evicted { key, .. } = effect {
                    self.used_bytes -= self.sizes.remove(str::from_utf8(&key).unwrap()).unwrap();
                }
            }
        }
    }

    /// Runs `command` for the keys `prefix:0` to `prefix:count-1`.
    fn fill(&mut self, command: &str, prefix: &str, count: usize, bytes: usize) {
        (0..count).for_each(|index| self.write(command, &format!("{prefix}:{index}"), bytes));
    }

    /// Returns the number of stored keys with this prefix.
    fn count(&self, prefix: &str) -> usize {
        self.sizes.keys().filter(|key| key.starts_with(prefix)).count()
    }

    /// Reads 1,000 small keys and stores the missing ones. Returns the number of misses.
    fn read_hot_keys(&mut self) -> usize {
        let mut misses = 0;
        for key in (0..1_000).map(|index| format!("hot:{index}")) {
            if self.node.run(&format!("STRLEN {key}")) == ":0\r\n" {
                misses += 1;
                self.write(SET_TEMPLATE, &key, SMALL_VALUE_BYTES);
            }
        }
        misses
    }
}

#[test]
fn new_small_keys_survive_among_large_values() {
    for policy in POLICIES {
        for command in [SET_TEMPLATE, "HSET KEY field VALUE", "RPUSH KEY VALUE"] {
            let mut cache = Cache::new(policy);
            cache.fill(command, "page", 300, LARGE_VALUE_BYTES);
            cache.fill(SET_TEMPLATE, "session", 2_000, SMALL_VALUE_BYTES);
            assert!(cache.count("session") >= 1_950, "{policy}, {command}: {}", cache.count("session"));
        }
    }
}

#[test]
fn new_small_keys_survive_among_large_values_after_a_policy_change() {
    for policy in POLICIES {
        let mut cache = Cache::new("allkeys-lru");
        cache.node.advance_ms(1_000);
        cache.fill(SET_TEMPLATE, "page", 300, LARGE_VALUE_BYTES);
        cache.set_policy(policy);
        cache.fill(SET_TEMPLATE, "session", 2_000, SMALL_VALUE_BYTES);
        assert!(cache.count("session") >= 1_950, "{policy}: {}", cache.count("session"));
    }
}

#[test]
fn deleted_or_shrunk_values_release_their_queue_space() {
    for policy in POLICIES {
        for command in ["DEL KEY", SET_TEMPLATE] {
            let mut cache = Cache::new(policy);
            cache.fill(SET_TEMPLATE, "page", 300, LARGE_VALUE_BYTES);
            for index in 0..1_000 {
                cache.write(SET_TEMPLATE, &format!("job:{index}"), LARGE_VALUE_BYTES);
                cache.write(command, &format!("job:{index}"), 1);
                cache.write(SET_TEMPLATE, &format!("session:{index}"), SMALL_VALUE_BYTES);
            }
            assert!(cache.count("session") >= 950, "{policy}, {command}: {}", cache.count("session"));
        }
    }
}

#[test]
fn unread_large_values_do_not_displace_hot_small_keys() {
    // Each value is large from the start, or is created small and then grows.
    let histories: [&[(&str, usize)]; 5] = [
        &[(SET_TEMPLATE, LARGE_VALUE_BYTES)],
        &[("HSET KEY field VALUE", LARGE_VALUE_BYTES)],
        &[(SET_TEMPLATE, 1), (SET_TEMPLATE, LARGE_VALUE_BYTES)],
        &[(SET_TEMPLATE, 1), ("APPEND KEY VALUE", LARGE_VALUE_BYTES)],
        &[("RPUSH KEY VALUE", 1), ("RPUSH KEY VALUE", LARGE_VALUE_BYTES)],
    ];
    for policy in POLICIES {
        for history in histories {
            let mut cache = Cache::new(policy);
            cache.read_hot_keys();
            let mut misses = 0;
            for round in 0..16 {
                // When eviction starts, S3-FIFO treats a key that was written repeatedly as hot, so such
                // histories need a warm-up.
                let is_warm = history.len() == 1 || round >= 12;
                misses += cache.read_hot_keys() * usize::from(is_warm);
                for key in (0..40).map(|index| format!("once:{round}:{index}")) {
                    history.iter().for_each(|(command, bytes)| cache.write(command, &key, *bytes));
                }
            }
            assert!(misses < 100, "{policy}, {history:?}: {misses}");
        }
    }
}

#[test]
fn small_queue_holds_a_seventh_of_the_evictable_bytes() {
    let mut cache = Cache::new("volatile-s3fifo");
    cache.fill(SET_TEMPLATE, "persistent", 100, LARGE_VALUE_BYTES);
    cache.fill("SET KEY VALUE EX 1000", "page", 200, LARGE_VALUE_BYTES);
    cache.fill("SET KEY VALUE EX 1000", "session", 6_000, SMALL_VALUE_BYTES);
    let queue_bytes = cache.count("session") * cache.bytes_of("session:5999");
    assert!((LIMIT_BYTES / 18..LIMIT_BYTES / 10).contains(&queue_bytes), "{queue_bytes}");
}
