//! Shadow caches, which simulate another cache size or policy for a sample of the keys.
//!
//! A shadow cache is a keyspace without values, managed by the real evictors.
//!
//! Shadow caches treat all keys as equal in size.

use pycluster_hashing::Rng;
use pycluster_memory::record_slab_bytes_change;

use super::evictor::Evictor;
use super::policy::Policy;
use super::sampled::SampledEvictor;
use crate::keyspace::{AccessEvent, AccessKind, Keyspace, NewExpiry, NewValue};

/// Hash tag that puts all shadow keys in one slot, since there are few of them.
const HASH_TAG: &[u8] = b"{s}";
const KEY_BYTES: usize = HASH_TAG.len() + size_of::<u64>();
/// Expiry time for shadow keys that have a TTL. They are removed only when the real key expires.
const NEVER_EXPIRES_MS: i64 = i64::MAX;

/// A simulated cache with its own policy and size.
pub(super) struct ShadowCache {
    pub policy: Policy,
    /// Size relative to the real cache.
    pub size_factor: f64,
    keyspace: Keyspace,
    evictor: SampledEvictor,
    rng: Rng,
}

impl std::fmt::Debug for ShadowCache {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "Shadow {{ {} x {} }}", self.policy, self.size_factor)
    }
}

impl ShadowCache {
    /// Creates an empty shadow cache.
    pub(super) fn new(policy: Policy, size_factor: f64, seed: u64) -> Self {
        Self {
            policy,
            size_factor,
            keyspace: Keyspace::new([seed, 2, 3, 4], 1),
            evictor: SampledEvictor::default(),
            rng: Rng::from_seed(seed),
        }
    }

    /// Applies the eviction settings and the current time, in milliseconds on the monotonic clock.
    pub(super) fn configure(&mut self, samples: usize, log_factor: u32, decay_minutes: u32, now_ms: u64) {
        self.evictor.configure(self.policy, samples);
        self.keyspace.access_clock.configure(self.policy, log_factor, decay_minutes);
        self.keyspace.access_clock.set_time(now_ms);
    }

    /// Whether the cache has evicted a key. From then on, its misses are capacity misses.
    pub(super) fn is_full(&self) -> bool {
        self.keyspace.stats.evicted > 0
    }

    /// Replays an access to the real keyspace and returns true on a hit. `keys` is the real key count, scaled
    /// by the sampling rate.
    pub(super) fn replay(&mut self, access: AccessEvent, keys: f64) -> bool {
        let before = self.keyspace.slab_bytes();
        let found = self.apply(access, keys);
        // Slab memory is counted per keyspace, and nothing queries this keyspace, so count its memory as heap
        // memory.
        record_slab_bytes_change(before, self.keyspace.slab_bytes());
        found
    }

    fn apply(&mut self, access: AccessEvent, keys: f64) -> bool {
        let mut name = [0; KEY_BYTES];
        name[..HASH_TAG.len()].copy_from_slice(HASH_TAG);
        name[HASH_TAG.len()..].copy_from_slice(&access.hash.to_le_bytes());
        let key = self.keyspace.hash_key(&name);
        let found = self.keyspace.database(0).find(&key).map(|entry| entry.access_bits());
        if found.is_none() && matches!(access.kind, AccessKind::Hit | AccessKind::Miss) {
            self.keyspace.access_clock.record_miss(key.hash);
        }
        match (access.kind, found) {
            (AccessKind::Removed, _) => {
                self.keyspace.database_mut(0).remove(&key);
            }
            (AccessKind::Hit | AccessKind::Miss | AccessKind::Changed, Some(bits)) => {
                let clock = &mut self.keyspace.access_clock;
                let bits = if access.kind == AccessKind::Changed {
                    clock.touch_modified(bits)
                } else {
                    clock.touch(bits)
                };
                self.keyspace.database_mut(0).set_access_bits(&key, bits);
            }
            // A client stores a key after a miss. The key exists here, so that write would not have happened.
            (AccessKind::Created, Some(_)) | (AccessKind::Miss, None) | (AccessKind::Flushed, _) => {}
            (AccessKind::Hit | AccessKind::Created | AccessKind::Changed, None) => {
                let expiry = if access.expires { NewExpiry::At(NEVER_EXPIRES_MS) } else { NewExpiry::None };
                self.keyspace.database_mut(0).set(&key, NewValue::Int(0), expiry);
                self.evict_to_size(keys);
            }
        }
        found.is_some()
    }

    fn evict_to_size(&mut self, keys: f64) {
        let Self { keyspace, evictor, rng, .. } = self;
        while keyspace.total_len() as f64 > (keys * self.size_factor).max(1.0)
            && evictor.evict_one(keyspace, rng).is_ok()
        {}
    }
}

impl Drop for ShadowCache {
    fn drop(&mut self) {
        record_slab_bytes_change(self.keyspace.slab_bytes(), 0);
    }
}
