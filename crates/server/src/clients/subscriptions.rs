//! The pub/sub subscriptions of one client.

use std::sync::Arc;

use pycluster_protocol::SubscriptionKind;
use pycluster_store::segmented::{Hashed, SegmentedTable};

/// The name of a channel or a pattern, with its hash.
#[derive(Clone, Debug)]
pub(crate) struct ChannelName {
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
    pub(crate) names_bytes: usize,
}

impl Subscriptions {
    pub(crate) fn table_for(&self, topic: SubscriptionKind) -> &SegmentedTable<ChannelName> {
        match topic {
            SubscriptionKind::Channel => &self.channels,
            SubscriptionKind::Pattern => &self.patterns,
            SubscriptionKind::Shard => &self.shards,
        }
    }

    pub(crate) fn table_for_mut(&mut self, topic: SubscriptionKind) -> &mut SegmentedTable<ChannelName> {
        match topic {
            SubscriptionKind::Channel => &mut self.channels,
            SubscriptionKind::Pattern => &mut self.patterns,
            SubscriptionKind::Shard => &mut self.shards,
        }
    }

    /// Returns the number of subscriptions of this kind.
    pub(crate) fn len_of(&self, topic: SubscriptionKind) -> usize {
        self.table_for(topic).len()
    }

    /// Returns the count for a confirmation message: channels plus patterns, or shard channels.
    pub fn count_for_confirmation(&self, topic: SubscriptionKind) -> usize {
        match topic {
            SubscriptionKind::Channel | SubscriptionKind::Pattern => {
                self.channels.len() + self.patterns.len()
            }
            SubscriptionKind::Shard => self.shards.len(),
        }
    }

    /// Returns the subscribed names of this kind.
    pub fn names(&self, topic: SubscriptionKind) -> Vec<Arc<[u8]>> {
        self.table_for(topic).iter().map(|name| Arc::clone(&name.bytes)).collect()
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
