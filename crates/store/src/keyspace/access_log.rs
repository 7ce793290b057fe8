//! A log of accesses to a sample of the keys, which the eviction advisor replays to evaluate other policies.

use std::collections::VecDeque;

/// One in this many keys is sampled, selected by hash.
pub(crate) const KEYS_PER_SAMPLE: u64 = 128;
/// Position of the hash bits used for sampling. Neither the tables nor the ghost queue use these bits.
const SAMPLE_SHIFT: u32 = 13;
/// A selector that matches no key.
const DISABLED_SELECTOR: u64 = u64::MAX;
/// Maximum number of buffered events. Further events are dropped.
const EVENTS_MAX: usize = 8_192;

/// The type of event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AccessKind {
    /// A read found the key.
    Hit,
    Miss,
    /// The key was created. `Changed` is a write to an existing key.
    Created,
    Changed,
    /// The key was deleted or expired. Evictions are not logged.
    Removed,
    /// A database was flushed.
    Flushed,
}

/// One logged access to a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AccessEvent {
    pub hash: u64,
    pub kind: AccessKind,
    /// Whether the key has a TTL.
    pub expires: bool,
}

/// A buffer of the events that have not been taken yet.
#[derive(Debug)]
pub struct AccessLog {
    /// The value that a key's sampling bits must have, or `DISABLED_SELECTOR` while logging is disabled.
    selector: u64,
    events: VecDeque<AccessEvent>,
}

impl Default for AccessLog {
    fn default() -> Self {
        Self { selector: DISABLED_SELECTOR, events: VecDeque::new() }
    }
}

impl AccessLog {
    /// Enables or disables logging.
    pub fn set_enabled(&mut self, enabled: bool) {
        if enabled == self.is_enabled() {
            return;
        }
        self.selector = if enabled { 0 } else { DISABLED_SELECTOR };
        if !enabled {
            self.events = VecDeque::new();
        }
    }

    /// Logs an event if the key is in the sample.
    #[inline]
    pub(super) fn log(&mut self, hash: u64, kind: AccessKind, expires: bool) {
        if (hash >> SAMPLE_SHIFT) % KEYS_PER_SAMPLE == self.selector {
            self.push(AccessEvent { hash, kind, expires });
        }
    }

    #[cold]
    fn push(&mut self, event: AccessEvent) {
        if self.events.len() < EVENTS_MAX {
            self.events.push_back(event);
        }
    }

    /// Logs that a database was flushed.
    pub(super) fn log_flush(&mut self) {
        if self.selector != DISABLED_SELECTOR {
            self.push(AccessEvent { hash: 0, kind: AccessKind::Flushed, expires: false });
        }
    }

    /// Whether logging is enabled.
    pub fn is_enabled(&self) -> bool {
        self.selector != DISABLED_SELECTOR
    }

    /// Removes and returns up to `count` of the oldest events.
    pub fn take(&mut self, count: usize) -> Vec<AccessEvent> {
        let count = count.min(self.events.len());
        self.events.drain(..count).collect()
    }
}
