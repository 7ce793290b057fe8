//! A log of accesses to a sample of the keys, which the eviction advisor replays to evaluate other policies.

use std::collections::VecDeque;

/// One in this many keys is sampled, selected by hash.
pub const KEYS_PER_SAMPLE: u64 = 128;
/// Position of the hash bits used for sampling. Neither the tables nor the ghost queue use these bits.
const SAMPLE_SHIFT: u32 = 13;
/// A selector that matches no key.
const NONE: u64 = u64::MAX;
/// Maximum number of buffered events. Further events are dropped.
const USES_MAX: usize = 8_192;

/// The type of event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UseKind {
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
pub struct Use {
    pub hash: u64,
    pub kind: UseKind,
    /// Whether the key has a TTL.
    pub expires: bool,
}

/// A buffer of the events that have not been taken yet.
#[derive(Debug)]
pub struct Usage {
    /// The value that a key's sampling bits must have, or `NONE` while logging is disabled.
    wanted: u64,
    uses: VecDeque<Use>,
}

impl Default for Usage {
    fn default() -> Self {
        Self { wanted: NONE, uses: VecDeque::new() }
    }
}

impl Usage {
    /// Enables or disables logging.
    pub fn record(&mut self, wanted: bool) {
        if wanted == self.is_recorded() {
            return;
        }
        self.wanted = if wanted { 0 } else { NONE };
        if !wanted {
            self.uses = VecDeque::new();
        }
    }

    /// Logs an event if the key is in the sample.
    #[inline]
    pub(super) fn note(&mut self, hash: u64, kind: UseKind, expires: bool) {
        if (hash >> SAMPLE_SHIFT) % KEYS_PER_SAMPLE == self.wanted {
            self.push(Use { hash, kind, expires });
        }
    }

    #[cold]
    fn push(&mut self, used: Use) {
        if self.uses.len() < USES_MAX {
            self.uses.push_back(used);
        }
    }

    /// Logs that a database was flushed.
    pub(super) fn flushed(&mut self) {
        if self.wanted != NONE {
            self.push(Use { hash: 0, kind: UseKind::Flushed, expires: false });
        }
    }

    /// Whether logging is enabled.
    pub fn is_recorded(&self) -> bool {
        self.wanted != NONE
    }

    /// Removes and returns up to `count` of the oldest events.
    pub fn take(&mut self, count: usize) -> Vec<Use> {
        let count = count.min(self.uses.len());
        self.uses.drain(..count).collect()
    }
}
