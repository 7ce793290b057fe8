//! The pub/sub subscriptions of one client.

use std::sync::Arc;

use crate::segmented::{Hashed, SegmentedTable};

/// The kind of a subscription.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Topic {
    Channel,
    Pattern,
    /// A channel whose messages stay within the shard that serves its slot.
    Shard,
}

impl Topic {
    /// Parses the topic name used in bus messages.
    pub fn from_name(name: &str) -> Option<Self> {
        [Self::Channel, Self::Pattern, Self::Shard].into_iter().find(|topic| topic.name() == name)
    }

    /// Returns the topic name used in bus messages.
    pub fn name(self) -> &'static str {
        match self {
            Self::Channel => "channel",
            Self::Pattern => "pattern",
            Self::Shard => "shard",
        }
    }

    /// Returns the message types that confirm subscribing and unsubscribing.
    pub fn confirmation_types(self) -> (&'static str, &'static str) {
        match self {
            Self::Channel => ("subscribe", "unsubscribe"),
            Self::Pattern => ("psubscribe", "punsubscribe"),
            Self::Shard => ("ssubscribe", "sunsubscribe"),
        }
    }
}

/// The name of a channel or a pattern, with its hash.
#[derive(Clone, Debug)]
pub struct ChannelName {
    pub bytes: Arc<[u8]>,
    pub hash: u64,
}

impl Hashed for ChannelName {
    fn hash(&self) -> u64 {
        self.hash
    }
}

/// A client's subscribed channels, patterns and shard channels.
#[derive(Debug, Default)]
pub struct Subscriptions {
    channels: SegmentedTable<ChannelName>,
    patterns: SegmentedTable<ChannelName>,
    shards: SegmentedTable<ChannelName>,
    /// The total length of all names.
    pub names_bytes: usize,
}

impl Subscriptions {
    pub fn of(&self, topic: Topic) -> &SegmentedTable<ChannelName> {
        match topic {
            Topic::Channel => &self.channels,
            Topic::Pattern => &self.patterns,
            Topic::Shard => &self.shards,
        }
    }

    pub fn of_mut(&mut self, topic: Topic) -> &mut SegmentedTable<ChannelName> {
        match topic {
            Topic::Channel => &mut self.channels,
            Topic::Pattern => &mut self.patterns,
            Topic::Shard => &mut self.shards,
        }
    }

    /// Returns the number of subscriptions of this kind.
    pub fn len_of(&self, topic: Topic) -> usize {
        self.of(topic).len()
    }

    /// Returns the count for a confirmation message: channels plus patterns, or shard channels.
    pub fn confirmed_count(&self, topic: Topic) -> usize {
        match topic {
            Topic::Channel | Topic::Pattern => self.channels.len() + self.patterns.len(),
            Topic::Shard => self.shards.len(),
        }
    }

    /// Returns the subscribed names of this kind.
    pub fn names(&self, topic: Topic) -> Vec<Arc<[u8]>> {
        self.of(topic).iter().map(|name| Arc::clone(&name.bytes)).collect()
    }

    /// Returns the total number of subscriptions.
    pub fn count(&self) -> usize {
        self.channels.len() + self.patterns.len() + self.shards.len()
    }

    /// Returns the bytes held for these subscriptions.
    pub fn len_bytes(&self) -> usize {
        self.names_bytes + self.count() * 2 * size_of::<ChannelName>()
    }
}
