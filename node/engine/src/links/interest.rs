//! The pub/sub subscriptions of one peer.

use indexmap::IndexMap;

use super::NameTable;
use super::names::PARTS;
use crate::glob;

pub use crate::clients::Topic;

/// Number of patterns freed per step.
const PATTERNS_AT_ONCE: usize = 1_000;

/// The generation in which a name was last announced. Each full resync starts a new generation.
type Round = u32;

/// The channels, shard channels and patterns that a peer is subscribed to.
#[derive(Debug, Default)]
pub struct Interest {
    channels: NameTable<Round>,
    shards: NameTable<Round>,
    patterns: IndexMap<Box<[u8]>, Round>,
    round: Round,
    /// The next table segment to purge of names from earlier generations, or `None` if no purge is pending.
    stale_part: Option<usize>,
}

impl Interest {
    /// Returns whether a message to this channel matches a subscription.
    #[inline]
    pub fn wants(&self, topic: Topic, hash: u64, channel: &[u8]) -> bool {
        match topic {
            Topic::Shard => self.shards.get(hash, channel).is_some(),
            Topic::Channel | Topic::Pattern => {
                self.channels.get(hash, channel).is_some()
                    || self.patterns.keys().any(|pattern| glob::matches(pattern, channel, false))
            }
        }
    }

    /// Adds a subscription.
    pub fn add(&mut self, topic: Topic, hash: u64, name: &[u8]) {
        let round = self.round;
        match topic {
            Topic::Channel => self.channels.insert(hash, name, round),
            Topic::Shard => self.shards.insert(hash, name, round),
            Topic::Pattern => drop(self.patterns.insert(name.into(), round)),
        }
    }

    /// Removes a subscription.
    pub fn remove(&mut self, topic: Topic, hash: u64, name: &[u8]) {
        match topic {
            Topic::Channel => drop(self.channels.remove(hash, name)),
            Topic::Shard => drop(self.shards.remove(hash, name)),
            Topic::Pattern => drop(self.patterns.swap_remove(name)),
        }
    }

    /// Starts a full resync. Existing subscriptions stay in effect until it finishes.
    pub fn renew(&mut self) {
        self.round += 1;
        self.stale_part = None;
    }

    /// Finishes a full resync. Subscriptions that were not announced again become stale.
    pub fn complete(&mut self) {
        self.stale_part = Some(0);
    }

    /// Purges stale subscriptions from one segment. Returns false if there was nothing to do.
    pub fn tidy(&mut self) -> bool {
        let Some(part) = self.stale_part else { return false };
        let current = self.round;
        if part == 0 {
            self.patterns.retain(|_, round| *round == current);
        }
        self.channels.retain_in_part(part, |round| *round == current);
        self.shards.retain_in_part(part, |round| *round == current);
        self.stale_part = (part + 1 < PARTS).then_some(part + 1);
        true
    }

    /// Frees one portion of the subscriptions. Returns false if none were left.
    pub fn dissolve(&mut self) -> bool {
        let patterns = self.patterns.len();
        self.patterns.truncate(patterns.saturating_sub(PATTERNS_AT_ONCE));
        patterns > 0 || self.channels.drop_part() || self.shards.drop_part()
    }
}
