//! The pub/sub subscriptions of one peer.

use pycluster_store::keyspace::KeyHasher;

use super::NameTable;
use super::name_table::SEGMENT_COUNT;
use crate::pubsub::{CountMarkers, PatternMap};

pub(super) use pycluster_protocol::SubscriptionKind;

/// Number of patterns freed per step.
const PATTERNS_PER_STEP: usize = 1_000;

/// The generation in which a name was last announced. Each full resync starts a new generation.
type Generation = u32;

/// The channels, shard channels and patterns that a peer is subscribed to.
#[derive(Debug, Default)]
pub struct PeerSubscriptions {
    channels: NameTable<Generation>,
    shards: NameTable<Generation>,
    patterns: PatternMap<Generation>,
    generation: Generation,
    /// The next table segment to purge of names from earlier generations, or `None` if no purge is pending.
    stale_segment: Option<usize>,
}

impl PeerSubscriptions {
    /// Returns whether a message to this channel matches a subscription.
    #[inline]
    pub fn matches(&self, topic: SubscriptionKind, hash: u64, channel: &[u8]) -> bool {
        match topic {
            SubscriptionKind::Shard => self.shards.get(hash, channel).is_some(),
            SubscriptionKind::Channel | SubscriptionKind::Pattern => {
                self.channels.get(hash, channel).is_some() || self.patterns.matching(channel).next().is_some()
            }
        }
    }

    /// Returns whether the peer's latest list contains exactly this channel name.
    pub(super) fn has_channel(&self, hash: u64, channel: &[u8]) -> bool {
        self.channels.get(hash, channel) == Some(&self.generation)
    }

    /// Returns the number of receivers of a channel's message. A name to which no proxy subscribes counts as one.
    pub(super) fn count_receivers(&self, hasher: &KeyHasher, channel: &[u8]) -> usize {
        let is_announced = |name: &[u8]| self.channels.get(hasher.hash(name), name).is_some();
        let patterns = self.patterns.matching(channel);
        let names = patterns
            .map(|pattern| (SubscriptionKind::Pattern, &**pattern))
            .chain(is_announced(channel).then_some((SubscriptionKind::Channel, channel)));
        names.map(|(topic, name)| CountMarkers::new(topic, name).count(is_announced)).sum()
    }

    /// Returns whether this subscription is in effect.
    pub(super) fn contains(&self, topic: SubscriptionKind, hash: u64, name: &[u8]) -> bool {
        match topic {
            SubscriptionKind::Channel => self.channels.get(hash, name).is_some(),
            SubscriptionKind::Shard => self.shards.get(hash, name).is_some(),
            SubscriptionKind::Pattern => self.patterns.contains(name),
        }
    }

    /// Adds a subscription.
    pub fn add(&mut self, topic: SubscriptionKind, hash: u64, name: &[u8]) {
        let generation = self.generation;
        match topic {
            SubscriptionKind::Channel => self.channels.insert(hash, name, generation),
            SubscriptionKind::Shard => self.shards.insert(hash, name, generation),
            SubscriptionKind::Pattern => self.patterns.insert(name.into(), generation),
        }
    }

    /// Removes a subscription.
    pub fn remove(&mut self, topic: SubscriptionKind, hash: u64, name: &[u8]) {
        match topic {
            SubscriptionKind::Channel => drop(self.channels.remove(hash, name)),
            SubscriptionKind::Shard => drop(self.shards.remove(hash, name)),
            SubscriptionKind::Pattern => self.patterns.remove(name),
        }
    }

    /// Starts a full resync. Existing subscriptions stay in effect until the resync finishes.
    pub fn begin_resync(&mut self) {
        self.generation += 1;
        self.stale_segment = None;
    }

    /// Finishes a full resync. Subscriptions that were not announced again become stale.
    pub fn finish_resync(&mut self) {
        self.stale_segment = Some(0);
    }

    /// Purges stale subscriptions from one segment. Returns false if there was nothing to do.
    pub(crate) fn purge_stale_step(&mut self) -> bool {
        let Some(segment) = self.stale_segment else { return false };
        let current = self.generation;
        if segment == 0 {
            self.patterns.retain(|generation| *generation == current);
        }
        self.channels.retain_in_segment(segment, |generation| *generation == current);
        self.shards.retain_in_segment(segment, |generation| *generation == current);
        self.stale_segment = (segment + 1 < SEGMENT_COUNT).then_some(segment + 1);
        true
    }

    /// Frees one portion of the subscriptions. Returns false if none were left.
    pub fn free_step(&mut self) -> bool {
        let patterns = (0..PATTERNS_PER_STEP).take_while(|_| self.patterns.pop()).count();
        patterns > 0 || self.channels.drop_segment() || self.shards.drop_segment()
    }
}
