//! Side effects on keys, such as expiry and eviction, that commands do not report themselves.

use pycluster_memory::chunk_bytes;

use super::access_log::AccessLog;
use super::entry::EntryRef;
use super::protection_state::{NEW_CANDIDATES_MAX, NewCandidates};

/// A keyspace event that is not reported by the command itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    Expired {
        db: usize,
        key: Box<[u8]>,
    },
    Evicted {
        db: usize,
        key: Box<[u8]>,
    },
    /// Hash fields expired. If `emptied` is set, they were the hash's last fields and the key was removed
    /// too.
    FieldsExpired {
        db: usize,
        key: Box<[u8]>,
        fields: Vec<Box<[u8]>>,
        emptied: bool,
    },
    /// A read command did not find the key.
    Missed {
        db: usize,
        key: Box<[u8]>,
    },
    /// The key was created, or received another key's value.
    Created {
        db: usize,
        key: Box<[u8]>,
    },
}

/// Buffers the enabled kinds of side effects until the caller takes them.
#[derive(Debug, Default)]
pub struct Effects {
    /// Whether expirations and evictions are recorded.
    pub track_removals: bool,
    /// Whether an expiration is also recorded when the expired key is simply overwritten.
    pub track_overwritten_expired: bool,
    /// Whether lookup misses are recorded.
    pub track_misses: bool,
    /// Whether key creations are recorded.
    pub track_creations: bool,
    /// Whether clients can write to this replica. No primary expires the keys whose TTL they set.
    pub accepts_local_writes: bool,
    /// Keys that became evictable since a search found no evictable key. `None` while such keys are not
    /// tracked.
    pub(super) new_candidates: Option<Box<NewCandidates>>,
    /// The databases and names of the restore buffers. May also contain stale entries.
    pub(super) restore_buffers: Vec<(usize, Box<[u8]>)>,
    /// Log of accesses to sampled keys, if enabled.
    pub access_log: AccessLog,
    pending: Vec<Effect>,
    /// The heap memory of the names of evicted keys in `pending`.
    evicted_key_bytes: usize,
}

impl Effects {
    /// Records an eviction, if enabled.
    #[inline]
    pub(super) fn record_eviction(&mut self, db: usize, key: &[u8]) {
        if self.track_removals {
            self.pending.push(Effect::Evicted { db, key: key.into() });
            self.evicted_key_bytes += chunk_bytes(key.len());
        }
    }

    /// Returns the memory of the pending evictions. It can exceed the memory of a small evicted key, so an
    /// eviction cycle that counted it would never reach its target.
    pub fn eviction_bytes(&self) -> u64 {
        (self.pending.capacity() * size_of::<Effect>() + self.evicted_key_bytes) as u64
    }

    /// Records an expiration, if enabled.
    #[inline]
    pub(super) fn record_removal(&mut self, effect: impl FnOnce() -> Effect) {
        if self.track_removals {
            self.pending.push(effect());
        }
    }

    /// Records a lookup miss, if enabled.
    #[inline]
    pub(super) fn record_miss(&mut self, db: usize, key: &[u8]) {
        if self.track_misses {
            self.pending.push(Effect::Missed { db, key: key.into() });
        }
    }

    /// Records a key creation, if enabled.
    #[inline]
    pub(super) fn record_creation(&mut self, db: usize, key: &[u8]) {
        self.track_candidate(db, key);
        if self.track_creations {
            self.pending.push(Effect::Created { db, key: key.into() });
        }
    }

    /// Records a key that may have become evictable, if new candidates are being tracked.
    #[inline]
    pub(super) fn track_candidate(&mut self, db: usize, key: &[u8]) {
        if self.new_candidates.is_some() {
            self.push_candidate(db, key);
        }
    }

    /// Like [`track_candidate`](Self::track_candidate), for an existing key that is not a coordination key.
    #[inline]
    pub(super) fn track_unprotected(&mut self, db: usize, entry: EntryRef<'_>) {
        let candidates = self.new_candidates.as_deref();
        if candidates.is_some_and(|candidates| !candidates.volatile_only || entry.expiry_ms().is_some()) {
            self.push_candidate(db, entry.key());
        }
    }

    #[cold]
    fn push_candidate(&mut self, db: usize, key: &[u8]) {
        let Some(candidates) =
            self.new_candidates.as_deref_mut().filter(|candidates| !candidates.protected.matches(key))
        else {
            return;
        };
        if candidates.keys.len() == NEW_CANDIDATES_MAX {
            self.new_candidates = None;
        } else {
            candidates.keys.push((db, key.into()));
        }
    }

    /// Whether no effects are pending.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.pending.is_empty()
    }

    /// Returns the pending effects in order, without removing them.
    pub fn as_slice(&self) -> &[Effect] {
        &self.pending
    }

    /// Removes and returns the pending effects in order.
    pub fn take(&mut self) -> Vec<Effect> {
        self.evicted_key_bytes = 0;
        std::mem::take(&mut self.pending)
    }
}
