//! Announces this node's subscriptions to the other nodes and tracks their acknowledgements.
//!
//! Python forwards the announcements to the bus in batches. Announcements from other nodes are handled in
//! [`crate::cluster::links`].

use std::collections::VecDeque;

use pycluster_protocol::SubscriptionKind;
use pycluster_store::keyspace::KeyHasher;

use super::CountMarkers;
use crate::cluster::links::{NameTable, SEGMENT_COUNT, name_hasher};

/// Target number of names per batch. A batch may exceed it, because a partition of the name table is never
/// split.
const NAMES_PER_BATCH: usize = 1_000;
/// A batch is closed once its names reach this total size.
const BATCH_BYTES: usize = 64 << 10;
/// Longer names do not fit into a bus frame, so a node with slots refuses to subscribe to them.
pub const NAME_BYTES_MAX: usize = 12 << 20;
/// The bus distributes at most this many names of one node (`NAMES_PER_NODE_MAX`).
pub const NAMES_MAX: usize = 1_000_000;
/// Maximum number of queued changes. Beyond it, the full list is announced again instead.
const CHANGES_MAX: usize = 1_000_000;
/// The interval between announcements of subscriber counts for which no client waits.
const FLUSH_INTERVAL_US: u64 = 100_000;

const TOPICS: [SubscriptionKind; 3] =
    [SubscriptionKind::Channel, SubscriptionKind::Pattern, SubscriptionKind::Shard];

/// One batch of subscription changes.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct AnnouncementBatch {
    /// This batch starts a full list, which replaces all earlier announcements once it is complete.
    pub begins: bool,
    pub changes: Vec<TopicChanges>,
    /// This batch completes the full list.
    pub completes: bool,
    /// The sequence number to pass to [`Announcements::acknowledge`] once all other nodes have this batch. It
    /// is 0 while the full list is incomplete.
    pub number: u64,
}

/// The names of one topic that gained their first subscriber or lost their last one.
#[derive(Debug, PartialEq, Eq)]
pub struct TopicChanges {
    pub topic: SubscriptionKind,
    pub added: Vec<Box<[u8]>>,
    pub removed: Vec<Box<[u8]>>,
}

/// The names that have local subscribers, and the progress of announcing them.
#[derive(Debug)]
pub struct Announcements {
    /// The names that have subscribers, by topic, each with the sequence number of its announcement.
    names: [NameTable<u64>; 3],
    hasher: KeyHasher,
    /// Whether this node belongs to a cluster. A standalone node records nothing.
    is_cluster: bool,
    /// Whether a bus is connected.
    has_bus: bool,
    /// Names that gained their first subscriber or lost their last one and have not been announced yet.
    changed: VecDeque<(SubscriptionKind, Box<[u8]>)>,
    /// The next partition of the full list to announce, or `None` if no full list is in progress.
    list_cursor: Option<usize>,
    begins: bool,
    /// Whether there are announcements for which Python has not been woken yet.
    needs_wakeup: bool,
    next_flush_us: u64,
    /// The sequence number of the latest change, starting from 1.
    last_change: u64,
    /// The sequence number of the latest change that was a subscription.
    last_subscription: u64,
    /// The latest change that all other nodes have acknowledged. `None` while there is no bus or a node is
    /// unresponsive.
    acknowledged: Option<u64>,
    /// While acknowledgements are not awaited, the last one that arrived.
    acknowledged_before_timeout: Option<u64>,
}

impl Announcements {
    /// Creates an empty set. Subscriptions are recorded only if `is_cluster` is true.
    pub fn new(is_cluster: bool) -> Self {
        Self {
            names: Default::default(),
            hasher: name_hasher(),
            is_cluster,
            has_bus: false,
            changed: VecDeque::new(),
            list_cursor: None,
            begins: false,
            needs_wakeup: false,
            next_flush_us: 0,
            last_change: 1,
            last_subscription: 0,
            acknowledged: None,
            acknowledged_before_timeout: None,
        }
    }

    /// Records that a name gained its first local subscriber or lost its last one.
    pub fn record_change(&mut self, topic: SubscriptionKind, name: &[u8], subscribed: bool) {
        self.queue_change(topic, name, subscribed);
        self.flush();
    }

    /// Wakes Python if any change is queued.
    pub fn flush(&mut self) {
        self.needs_wakeup |= !self.changed.is_empty();
    }

    /// Like [`Self::flush`], but at most once in [`FLUSH_INTERVAL_US`].
    #[inline]
    pub(crate) fn flush_if_due(&mut self, now_us: u64) {
        if !self.changed.is_empty() && now_us >= self.next_flush_us {
            (self.needs_wakeup, self.next_flush_us) = (true, now_us + FLUSH_INTERVAL_US);
        }
    }

    fn queue_change(&mut self, topic: SubscriptionKind, name: &[u8], subscribed: bool) {
        if !self.is_cluster {
            return;
        }
        let hash = self.hasher.hash(name);
        let names = &mut self.names[topic as usize];
        if subscribed {
            names.insert(hash, name, self.last_change + 1);
        } else {
            names.remove(hash, name);
        }
        self.last_change += 1;
        if subscribed {
            self.last_subscription = self.last_change;
        }
        if self.has_bus && self.changed.len() >= CHANGES_MAX {
            self.announce_all();
        } else if self.has_bus {
            self.changed.push_back((topic, name.into()));
        }
    }

    /// Records that a name has reached `count` subscribers, or has dropped below that number. The change waits for
    /// the next flush, so that subscribers share the cost of announcing it.
    pub(super) fn record_count(
        &mut self,
        topic: SubscriptionKind,
        name: &[u8],
        count: u32,
        is_reached: bool,
    ) {
        if self.is_cluster {
            self.queue_change(
                SubscriptionKind::Channel,
                &CountMarkers::new(topic, name).marker(count),
                is_reached,
            );
        }
    }

    /// Starts announcing the full list, for example after a bus has connected.
    pub fn announce_all(&mut self) {
        self.has_bus = true;
        self.changed.clear();
        self.list_cursor = Some(0);
        self.begins = true;
        self.needs_wakeup = true;
    }

    /// Handles the loss of the bus. Subscriptions are then confirmed as if the bus had stopped responding.
    pub fn on_bus_lost(&mut self) {
        self.has_bus = false;
        self.changed = VecDeque::new();
        self.list_cursor = None;
        self.needs_wakeup = false;
    }

    /// Returns whether there are announcements for which Python has not been woken yet.
    #[inline]
    pub fn needs_wakeup(&self) -> bool {
        self.needs_wakeup
    }

    /// Records that Python has been woken and will take batches until none is left.
    pub fn mark_woken(&mut self) {
        self.needs_wakeup = false;
    }

    /// Takes the next batch to announce, or returns `None` if there is nothing to announce.
    pub fn take_batch(&mut self) -> Option<AnnouncementBatch> {
        if self.changed.is_empty() && self.list_cursor.is_none() {
            return None;
        }
        let mut batch =
            AnnouncementBatch { begins: std::mem::take(&mut self.begins), ..AnnouncementBatch::default() };
        let (mut names, mut bytes) = (0, 0);
        while names < NAMES_PER_BATCH && bytes < BATCH_BYTES {
            if let Some((topic, name)) = self.changed.pop_front() {
                names += 1;
                bytes += name.len();
                // Announce the current state; intermediate states do not matter.
                let has_subscribers =
                    self.names[topic as usize].get(self.hasher.hash(&name), &name).is_some();
                batch.add(topic, name, has_subscribers);
            } else if let Some(list_cursor) = self.list_cursor {
                let topic = TOPICS[list_cursor / SEGMENT_COUNT];
                for name in self.names[topic as usize].names_in_segment(list_cursor % SEGMENT_COUNT) {
                    names += 1;
                    bytes += name.len();
                    batch.add(topic, name.into(), true);
                }
                batch.completes = list_cursor + 1 == TOPICS.len() * SEGMENT_COUNT;
                self.list_cursor = (!batch.completes).then_some(list_cursor + 1);
            } else {
                break;
            }
        }
        if self.list_cursor.is_none() {
            batch.number = self.last_change - self.changed.len() as u64;
        }
        Some(batch)
    }

    /// Records that all other nodes have acknowledged the changes up to `number`.
    ///
    /// After a timeout, returns the previous acknowledgement. Later subscriptions were confirmed while some node
    /// did not know them.
    pub fn acknowledge(&mut self, number: u64) -> Option<u64> {
        self.acknowledged = self.acknowledged.max(Some(number));
        self.acknowledged_before_timeout.take()
    }

    /// Returns whether a name's announcement follows the change with this sequence number.
    pub(crate) fn is_announced_after(&self, topic: SubscriptionKind, name: &[u8], sequence: u64) -> bool {
        self.sequence_of(topic, name) > sequence
    }

    /// Returns the sequence number of a name's announcement, or 0 if the name is not announced.
    pub fn sequence_of(&self, topic: SubscriptionKind, name: &[u8]) -> u64 {
        self.names[topic as usize].get(self.hasher.hash(name), name).copied().unwrap_or(0)
    }

    /// Returns whether `count` more subscriptions can be announced. Each adds a name or a count marker.
    pub fn has_capacity_for(&self, count: usize) -> bool {
        !self.is_cluster || self.names.iter().map(NameTable::len).sum::<usize>() + count <= NAMES_MAX
    }

    /// Confirms subscriptions immediately until the next acknowledgement arrives. Otherwise a hung node would
    /// delay every subscription.
    pub(crate) fn stop_waiting_for_acks(&mut self) {
        self.acknowledged_before_timeout = self.acknowledged.take().or(self.acknowledged_before_timeout);
    }

    /// Returns the latest change that all other nodes have acknowledged, or `u64::MAX` if acknowledgements
    /// are not awaited.
    pub(crate) fn acked_sequence(&self) -> u64 {
        self.acknowledged.unwrap_or(u64::MAX)
    }

    /// Returns the sequence number of the latest subscription, if some node has not acknowledged it yet.
    pub(crate) fn unacked_sequence(&self) -> Option<u64> {
        (self.last_subscription > self.acked_sequence()).then_some(self.last_subscription)
    }
}

impl AnnouncementBatch {
    fn add(&mut self, topic: SubscriptionKind, name: Box<[u8]>, has_subscribers: bool) {
        let index = self.changes.iter().position(|changes| changes.topic == topic).unwrap_or_else(|| {
            self.changes.push(TopicChanges { topic, added: Vec::new(), removed: Vec::new() });
            self.changes.len() - 1
        });
        let TopicChanges { added, removed, .. } = &mut self.changes[index];
        if has_subscribers { added.push(name) } else { removed.push(name) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_subscription_list_is_announced_in_batches_while_it_changes() {
        let mut announcements = Announcements::new(true);
        let names: Vec<String> = (0..20_000).map(|number| format!("name:{number}")).collect();
        names
            .iter()
            .for_each(|name| announcements.record_change(SubscriptionKind::Channel, name.as_bytes(), true));
        announcements.announce_all();
        let (mut known, mut batches) = (std::collections::BTreeSet::new(), 0);
        while let Some(batch) = announcements.take_batch() {
            for changes in batch.changes {
                assert!(changes.added.len() < 2 * NAMES_PER_BATCH);
                known.extend(changes.added);
                known.retain(|name| !changes.removed.contains(name));
            }
            if batches < 10 {
                // Only some of these names have been announced so far.
                for name in &names[batches * 100..][..100] {
                    announcements.record_change(SubscriptionKind::Channel, name.as_bytes(), false);
                }
                announcements.record_change(
                    SubscriptionKind::Channel,
                    format!("new:{batches}").as_bytes(),
                    true,
                );
            }
            batches += 1;
        }
        assert!(batches >= 20, "{batches}");
        assert_eq!((known.len(), announcements.names[0].len()), (19_010, 19_010));
    }
}
