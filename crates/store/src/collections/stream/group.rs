//! Consumer groups and their pending entries lists (PELs), which track delivered but unacknowledged entries.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeBounds;
use std::sync::Arc;

use super::StreamId;
use super::log::Log;

/// Estimates the memory that a B-tree uses per item of `member` bytes. Its nodes are typically just over half
/// full.
const fn btree_item_bytes(member: usize) -> usize {
    member * 5 / 3
}

/// The value at which the delivery count saturates. It marks an entry that consumers cannot process (a poison
/// message).
pub const DELIVERIES_MAX: u64 = i64::MAX as u64;

/// A handle to a consumer in a group. It is valid until the consumer is removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConsumerKey(u32);

/// The owner of a pending entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PendingOwner {
    /// The entry was released and has no owner. `release_seq` increases in order of release.
    Released { release_seq: u64 },
    Consumer {
        key: ConsumerKey,
        /// Unix time in milliseconds of the last delivery.
        delivered_ms: i64,
    },
}

/// A pending entry: delivered but not yet acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PendingEntry {
    pub(crate) holder: PendingOwner,
    /// The delivery count.
    pub deliveries: u64,
}

impl PendingEntry {
    /// Returns the owning consumer, or `None` if the entry was released.
    pub fn consumer(&self) -> Option<ConsumerKey> {
        match self.holder {
            PendingOwner::Released { .. } => None,
            PendingOwner::Consumer { key, .. } => Some(key),
        }
    }

    /// Returns the Unix time in milliseconds of the last delivery, or 0 if the entry was released.
    pub fn delivered_ms(&self) -> i64 {
        match self.holder {
            PendingOwner::Released { .. } => 0,
            PendingOwner::Consumer { delivered_ms, .. } => delivered_ms,
        }
    }

    /// Returns true if the entry has been idle for at least `min_idle_ms`. A released entry always counts as
    /// idle.
    pub fn is_idle(&self, now_ms: i64, min_idle_ms: i64) -> bool {
        let idle_ms = now_ms.wrapping_sub(self.delivered_ms());
        min_idle_ms <= 0 || self.consumer().is_none() || idle_ms >= min_idle_ms
    }

    /// Returns the sort key for claiming: released entries first, then by last delivery time.
    fn claim_order(&self, id: StreamId) -> ClaimOrder {
        match self.holder {
            PendingOwner::Released { release_seq } => (false, release_seq as i64, id),
            PendingOwner::Consumer { delivered_ms, .. } => (true, delivered_ms, id),
        }
    }
}

/// The sort key for claiming: whether the entry has an owner, its release sequence number or delivery time,
/// and its ID.
type ClaimOrder = (bool, i64, StreamId);

/// A consumer in a group.
#[derive(Clone, Debug)]
pub struct Consumer {
    name: Arc<[u8]>,
    /// Unix time in milliseconds of the last attempted read or claim.
    pub seen_ms: i64,
    /// Unix time in milliseconds of the last successful read or claim.
    pub active_ms: Option<i64>,
    pending: BTreeSet<StreamId>,
}

impl Consumer {
    pub fn name(&self) -> &[u8] {
        &self.name
    }

    /// Returns the number of entries in the consumer's PEL.
    pub fn pending_count(&self) -> usize {
        self.pending.len()
    }

    /// Iterates in order over the consumer's pending IDs in `range`.
    pub fn pending(&self, range: impl RangeBounds<StreamId>) -> impl Iterator<Item = StreamId> {
        self.pending.range(range).copied()
    }
}

/// The changes that XCLAIM or XAUTOCLAIM applies to a pending entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Claim {
    pub consumer: ConsumerKey,
    /// The new delivery time.
    pub delivered_ms: i64,
    /// The new delivery count. If `None`, the count is incremented unless `keep_delivery_count` is set.
    pub deliveries: Option<u64>,
    /// Whether to leave the delivery count unchanged, as with `JUSTID`.
    pub keep_delivery_count: bool,
}

/// A consumer group.
#[derive(Clone, Debug)]
pub struct Group {
    /// The ID of the last entry that was delivered as new.
    pub last_id: StreamId,
    /// The number of entries ever added up to and including `last_id`, if known.
    pub entries_read: Option<u64>,
    pending: BTreeMap<StreamId, PendingEntry>,
    /// An index of `pending` in claim order, built on the first query for idle entries.
    by_claim_order: Option<BTreeSet<ClaimOrder>>,
    /// The number of released entries, and the sequence number for the next release.
    released: usize,
    next_release_seq: u64,
    /// Indexed by `ConsumerKey`. A removed consumer leaves a free slot.
    consumers: Vec<Option<Consumer>>,
    names: BTreeMap<Arc<[u8]>, ConsumerKey>,
}

impl Group {
    /// Creates a group with no consumers whose last delivered ID is `last_id`.
    pub fn new(last_id: StreamId, entries_read: Option<u64>) -> Self {
        Self {
            last_id,
            entries_read,
            pending: BTreeMap::new(),
            by_claim_order: None,
            released: 0,
            next_release_seq: 0,
            consumers: Vec::new(),
            names: BTreeMap::new(),
        }
    }

    /// Looks up a consumer by name.
    pub fn find_consumer(&self, name: &[u8]) -> Option<ConsumerKey> {
        self.names.get(name).copied()
    }

    /// Adds a consumer. The name must not be in use.
    pub fn add_consumer(&mut self, name: &[u8], now_ms: i64) -> ConsumerKey {
        let name: Arc<[u8]> = name.into();
        let consumer =
            Consumer { name: Arc::clone(&name), seen_ms: now_ms, active_ms: None, pending: BTreeSet::new() };
        let free = self.consumers.iter().position(Option::is_none).unwrap_or(self.consumers.len());
        if free == self.consumers.len() {
            self.consumers.push(Some(consumer));
        } else {
            self.consumers[free] = Some(consumer);
        }
        let key = ConsumerKey(
            u32::try_from(free).expect("memory runs out before the number of consumers overflows u32"),
        );
        self.names.insert(name, key);
        key
    }

    /// Removes a consumer and its pending entries. Returns the number of pending entries removed.
    pub fn remove_consumer(&mut self, key: ConsumerKey) -> usize {
        let consumer = self.consumers[key.0 as usize]
            .take()
            .expect("a ConsumerKey is not used after its consumer is removed");
        self.names.remove(&consumer.name);
        for id in &consumer.pending {
            if let Some(pending) = self.pending.remove(id)
                && let Some(by_claim_order) = &mut self.by_claim_order
            {
                by_claim_order.remove(&pending.claim_order(*id));
            }
        }
        consumer.pending.len()
    }

    /// Returns a consumer. `key` must belong to a current consumer of this group.
    pub fn consumer(&self, key: ConsumerKey) -> &Consumer {
        self.consumers[key.0 as usize]
            .as_ref()
            .expect("a ConsumerKey is not used after its consumer is removed")
    }

    /// Mutable version of [`consumer`](Self::consumer).
    pub fn consumer_mut(&mut self, key: ConsumerKey) -> &mut Consumer {
        self.consumers[key.0 as usize]
            .as_mut()
            .expect("a ConsumerKey is not used after its consumer is removed")
    }

    /// Iterates over all consumers in name order.
    pub fn consumers(&self) -> impl ExactSizeIterator<Item = &Consumer> {
        self.names.values().map(|key| self.consumer(*key))
    }

    /// Returns the number of entries in the group's PEL.
    pub fn pending_count(&self) -> usize {
        self.pending.len()
    }

    /// Returns the number of pending entries that were released.
    pub fn released_count(&self) -> usize {
        self.released
    }

    /// Returns the pending entry with this ID.
    pub fn pending(&self, id: StreamId) -> Option<PendingEntry> {
        self.pending.get(&id).copied()
    }

    /// Iterates over the pending entries in `range`, in ID order.
    pub fn pending_range(
        &self,
        range: impl RangeBounds<StreamId>,
    ) -> impl DoubleEndedIterator<Item = (StreamId, &PendingEntry)> {
        self.pending.range(range).map(|(id, pending)| (*id, pending))
    }

    /// Records that the group has read a new entry, advancing `last_id` and `entries_read`.
    pub fn record_read(&mut self, log: &Log, id: StreamId) {
        if id <= self.last_id {
            return;
        }
        self.entries_read = match self.entries_read {
            Some(read) if self.last_id >= log.first_id() && !self.has_gaps_ahead(log) => Some(read + 1),
            _ => log.position_of(id),
        };
        self.last_id = id;
    }

    /// Returns the number of entries not yet delivered to the group, if known.
    pub fn lag(&self, log: &Log) -> Option<u64> {
        if log.entries_added == 0 {
            return Some(0);
        }
        let read = match self.entries_read {
            Some(read) if !self.has_gaps_ahead(log) => read,
            _ => log.position_of(self.last_id)?,
        };
        Some(log.entries_added.wrapping_sub(read))
    }

    fn has_gaps_ahead(&self, log: &Log) -> bool {
        log.may_have_gaps(self.last_id, StreamId::MAX)
    }

    /// Assigns an entry to `consumer` with a delivery count of 1, replacing any previous owner.
    pub fn deliver(&mut self, id: StreamId, consumer: ConsumerKey, now_ms: i64) {
        let holder = PendingOwner::Consumer { key: consumer, delivered_ms: now_ms };
        self.put_pending(id, PendingEntry { holder, deliveries: 1 });
    }

    /// Records a redelivery of an entry to its current owner.
    pub fn redeliver(&mut self, id: StreamId, now_ms: i64) {
        if let Some(PendingEntry { holder: PendingOwner::Consumer { key, .. }, deliveries }) =
            self.pending(id)
        {
            let holder = PendingOwner::Consumer { key, delivered_ms: now_ms };
            self.put_pending(id, PendingEntry { holder, deliveries: increment_deliveries(deliveries) });
        }
    }

    /// Assigns an entry to the claiming consumer, replacing any previous owner.
    pub fn claim(&mut self, id: StreamId, claim: Claim) {
        let Claim { consumer, delivered_ms, deliveries, keep_delivery_count } = claim;
        let before = self.pending(id).map_or(1, |pending| pending.deliveries);
        let counted = if keep_delivery_count { before } else { increment_deliveries(before) };
        let holder = PendingOwner::Consumer { key: consumer, delivered_ms };
        self.put_pending(id, PendingEntry { holder, deliveries: deliveries.unwrap_or(counted) });
    }

    /// Releases an entry from its owner. The entry stays pending, and is claimed before any entry that has an
    /// owner. An entry that is not pending is added to the PEL.
    pub fn release(&mut self, id: StreamId, deliveries: u64) {
        let release_seq = self.next_release_seq;
        self.next_release_seq += 1;
        self.put_pending(id, PendingEntry { holder: PendingOwner::Released { release_seq }, deliveries });
    }

    /// Returns the IDs and delivery counts of the released entries, in order of release.
    pub fn released(&self) -> Vec<(StreamId, u64)> {
        let ids = self.pending.iter().filter(|(_, pending)| pending.consumer().is_none());
        let mut released: Vec<_> =
            ids.map(|(id, pending)| (pending.claim_order(*id), pending.deliveries)).collect();
        released.sort_unstable();
        released.into_iter().map(|((.., id), deliveries)| (id, deliveries)).collect()
    }

    /// Iterates over the pending entries in claim order: released entries first, then the longest idle.
    pub fn pending_in_claim_order(&mut self) -> impl Iterator<Item = (StreamId, PendingEntry)> {
        let pending = &self.pending;
        let ranks = || pending.iter().map(|(id, pending)| pending.claim_order(*id)).collect();
        let by_claim_order = self.by_claim_order.get_or_insert_with(ranks);
        by_claim_order.iter().filter_map(|(.., id)| Some((*id, *pending.get(id)?)))
    }

    /// Inserts or updates a pending entry, and keeps the claim index and the consumers' PELs consistent.
    fn put_pending(&mut self, id: StreamId, new: PendingEntry) {
        let old = self.pending.insert(id, new);
        if let Some(by_claim_order) = &mut self.by_claim_order {
            if let Some(old) = old {
                by_claim_order.remove(&old.claim_order(id));
            }
            by_claim_order.insert(new.claim_order(id));
        }
        let (old_owner, new_owner) = (old.map(|old| old.consumer()), new.consumer());
        if old_owner == Some(new_owner) {
            return;
        }
        self.detach_owner(id, old_owner);
        match new_owner {
            Some(consumer) => {
                self.consumer_mut(consumer).pending.insert(id);
            }
            None => self.released += 1,
        }
    }

    /// Removes an entry from its previous owner's PEL, or from the count of released entries. `old_owner` is
    /// `None` if the entry was not pending.
    fn detach_owner(&mut self, id: StreamId, old_owner: Option<Option<ConsumerKey>>) {
        match old_owner {
            Some(Some(consumer)) => {
                self.consumer_mut(consumer).pending.remove(&id);
            }
            Some(None) => self.released -= 1,
            None => {}
        }
    }

    /// Returns true if the entry is undelivered or unacknowledged in this group.
    pub(crate) fn needs_entry(&self, id: StreamId) -> bool {
        id > self.last_id || self.pending.contains_key(&id)
    }

    /// Removes an entry from the PEL. Returns false if it was not pending.
    pub fn acknowledge(&mut self, id: StreamId) -> bool {
        let Some(pending) = self.pending.remove(&id) else { return false };
        if let Some(by_claim_order) = &mut self.by_claim_order {
            by_claim_order.remove(&pending.claim_order(id));
        }
        self.detach_owner(id, Some(pending.consumer()));
        true
    }

    /// Returns the estimated memory usage in bytes. Visits every consumer.
    pub(super) fn memory_bytes(&self) -> usize {
        let consumers: usize = self
            .consumers()
            .map(|consumer| {
                size_of::<Consumer>()
                    + 2 * size_of::<usize>()
                    + consumer.name.len()
                    + btree_item_bytes(size_of::<(Arc<[u8]>, ConsumerKey)>())
                    + consumer.pending.len() * btree_item_bytes(size_of::<StreamId>())
            })
            .sum();
        let ranks = self.by_claim_order.as_ref().map_or(0, |by_claim_order| by_claim_order.len());
        size_of::<Self>()
            + consumers
            + ranks * btree_item_bytes(size_of::<ClaimOrder>())
            + self.pending.len() * btree_item_bytes(size_of::<StreamId>() + size_of::<PendingEntry>())
    }

    /// Frees up to `budget` pending entries. Returns true when all are freed. After the first call, the group
    /// must not be used for anything else.
    pub(super) fn free_step(&mut self, budget: &mut usize) -> bool {
        while *budget > 0 && self.pending.pop_first().is_some() {
            *budget -= 1;
        }
        while *budget > 0
            && self.by_claim_order.as_mut().and_then(|by_claim_order| by_claim_order.pop_first()).is_some()
        {
            *budget -= 1;
        }
        while *budget > 0
            && let Some(last) = self.consumers.last_mut()
        {
            if last.as_mut().and_then(|consumer| consumer.pending.pop_first()).is_none() {
                self.consumers.pop();
            }
            *budget -= 1;
        }
        let has_ranks = self.by_claim_order.as_ref().is_some_and(|by_claim_order| !by_claim_order.is_empty());
        self.pending.is_empty() && self.consumers.is_empty() && !has_ranks
    }
}

/// Increments a delivery count, saturating at `DELIVERIES_MAX`.
fn increment_deliveries(deliveries: u64) -> u64 {
    if deliveries == DELIVERIES_MAX { deliveries } else { deliveries.wrapping_add(1) }
}

impl Log {
    /// Returns the number of entries ever added up to and including `id`, if it can be determined.
    pub(crate) fn position_of(&self, id: StreamId) -> Option<u64> {
        if self.entries_added == 0 {
            return Some(0);
        }
        if self.is_empty() && id <= self.last_id {
            return Some(self.entries_added);
        }
        // Below the highest deleted id, the number of entries that were deleted before `id` is unknown.
        if id != StreamId::MIN && id < self.max_deleted_id {
            return None;
        }
        if id >= self.last_id {
            return (id == self.last_id).then_some(self.entries_added);
        }
        let no_gaps = self.max_deleted_id == StreamId::MIN || self.max_deleted_id < self.first_id();
        let before_first = self.entries_added.wrapping_sub(self.len());
        match id.cmp(&self.first_id()) {
            std::cmp::Ordering::Less if no_gaps => Some(before_first),
            std::cmp::Ordering::Equal if no_gaps => Some(before_first.wrapping_add(1)),
            _ => None,
        }
    }
}
