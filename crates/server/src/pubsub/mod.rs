//! Pub/sub: the subscribers of channels, patterns and shard channels, and their pending messages.
//!
//! Messages that arrive during a client's own command are sent after its reply.

mod announcements;
mod count_markers;
pub(crate) mod moves;
mod pattern_map;

pub(crate) use announcements::Announcements;
pub use announcements::{AnnouncementBatch, NAME_BYTES_MAX, NAMES_MAX, TopicChanges};
pub(crate) use count_markers::CountMarkers;
pub use moves::MOVE_MARKER;
pub(crate) use pattern_map::PatternMap;

use std::sync::Arc;

use indexmap::IndexSet;
use pycluster_protocol::SubscriptionKind;
use pycluster_protocol::proxy_link::receives_events;
use pycluster_resp::{Push, Reply};
use pycluster_store::keyspace::KeyHasher;
use pycluster_store::segmented::{Hashed, SegmentedTable};
use pycluster_system::clock::random_seeds;

use crate::clients::{ChannelName, ClientKey, Session, SessionFlags};

/// The subscribers of one name. They are stored contiguously so that publishing does not chase pointers.
#[derive(Debug)]
struct Subscribers {
    name: ChannelName,
    clients: IndexSet<ClientKey>,
    /// The number that the count markers announce. It is 0 until a proxy subscribes, and no markers are announced.
    announced_count: u32,
}

impl Hashed for Subscribers {
    fn hash(&self) -> u64 {
        self.name.hash
    }
}

type Table = SegmentedTable<Subscribers>;

/// All subscriptions on this node.
#[derive(Debug)]
pub struct PubSub {
    hasher: KeyHasher,
    channels: Table,
    patterns: Table,
    /// The names in `patterns`.
    pattern_index: PatternMap<()>,
    shards: Table,
    /// The number of clients with at least one subscription.
    pub clients_count: usize,
    /// Messages for clients whose commands are running. They are delivered after the command's reply.
    pending: Vec<(ClientKey, Push)>,
    /// The subscription changes to announce to other nodes.
    pub announcements: Announcements,
    pub(crate) moves: moves::Moves,
}

impl PubSub {
    /// Creates an empty registry. If `is_cluster` is true, subscriptions are announced to other nodes.
    pub fn new(is_cluster: bool) -> Self {
        Self {
            hasher: KeyHasher::new(random_seeds()),
            channels: Table::default(),
            patterns: Table::default(),
            pattern_index: PatternMap::default(),
            shards: Table::default(),
            clients_count: 0,
            pending: Vec::new(),
            announcements: Announcements::new(is_cluster),
            moves: moves::Moves::default(),
        }
    }

    fn table(&self, topic: SubscriptionKind) -> &Table {
        match topic {
            SubscriptionKind::Channel => &self.channels,
            SubscriptionKind::Pattern => &self.patterns,
            SubscriptionKind::Shard => &self.shards,
        }
    }

    fn table_mut(&mut self, topic: SubscriptionKind) -> &mut Table {
        match topic {
            SubscriptionKind::Channel => &mut self.channels,
            SubscriptionKind::Pattern => &mut self.patterns,
            SubscriptionKind::Shard => &mut self.shards,
        }
    }

    /// Returns the number of channels, patterns or shard channels that have subscribers.
    pub fn subscribed_name_count(&self, topic: SubscriptionKind) -> usize {
        self.table(topic).len()
    }

    /// Returns the names of this kind that have subscribers.
    pub fn names(&self, topic: SubscriptionKind) -> impl Iterator<Item = &Arc<[u8]>> {
        self.table(topic).iter().map(|subscribers| &subscribers.name.bytes)
    }

    /// Returns the subscribers of `name`.
    pub fn subscribers(&self, topic: SubscriptionKind, name: &[u8]) -> Option<&IndexSet<ClientKey>> {
        let table = self.table(topic);
        if table.is_empty() {
            return None;
        }
        let found = table.find(self.hasher.hash(name), |subscribers| *subscribers.name.bytes == *name);
        found.map(|subscribers| &subscribers.clients)
    }

    /// Returns the number of subscribers of `name`.
    pub fn subscriber_count(&self, topic: SubscriptionKind, name: &[u8]) -> usize {
        self.subscribers(topic, name).map_or(0, IndexSet::len)
    }

    /// Returns whether any channel or pattern has a local subscriber.
    #[inline]
    pub fn has_subscribers(&self) -> bool {
        !self.channels.is_empty() || !self.patterns.is_empty()
    }

    /// Returns the patterns that match `channel`, each with its subscribers. They are sorted, so a client
    /// with several matching patterns always receives its messages in the same order.
    pub(crate) fn matching_patterns(&self, channel: &[u8]) -> Vec<(Arc<[u8]>, Vec<ClientKey>)> {
        let mut matching: Vec<(Arc<[u8]>, Vec<ClientKey>)> = self
            .pattern_index
            .matching(channel)
            .filter_map(|pattern| {
                let clients = self.subscribers(SubscriptionKind::Pattern, pattern)?;
                Some((Arc::clone(pattern), clients.iter().copied().collect()))
            })
            .collect();
        matching.sort_unstable_by(|(one, _), (other, _)| one.cmp(other));
        matching
    }

    /// Subscribes a client. Returns false if it was already subscribed.
    pub fn subscribe(&mut self, session: &mut Session, topic: SubscriptionKind, name: &[u8]) -> bool {
        if session.flags.contains(SessionFlags::CONTINUING) && !self.is_continuous(session, topic, name) {
            session.flags.insert(SessionFlags::HAS_MESSAGE_GAP);
        }
        self.moves.settle(session, topic, name, true);
        let hash = self.hasher.hash(name);
        let subscriptions = session.subscriptions.get_or_insert_default();
        if subscriptions.table_for(topic).find(hash, |known| *known.bytes == *name).is_some() {
            return false;
        }
        let (subscribers, is_first) = self.table_mut(topic).find_or_insert(
            hash,
            |subscribers| *subscribers.name.bytes == *name,
            || Subscribers {
                name: ChannelName { bytes: name.into(), hash },
                clients: IndexSet::new(),
                announced_count: 0,
            },
        );
        subscribers.clients.insert(session.key);
        let own = subscribers.name.clone();
        let previous_count = subscribers.announced_count;
        if previous_count > 0
            || (session.flags.contains(SessionFlags::PROXY_LINK) && topic != SubscriptionKind::Shard)
        {
            subscribers.announced_count = subscribers.clients.len() as u32;
        }
        let added_counts = previous_count.max(1) + 1..=subscribers.announced_count;
        if is_first && topic == SubscriptionKind::Pattern {
            self.pattern_index.insert(Arc::clone(&own.bytes), ());
        }
        subscriptions.names_bytes += name.len();
        subscriptions.table_for_mut(topic).find_or_insert(hash, |_| false, || own);
        if !session.flags.contains(SessionFlags::SUBSCRIBED) {
            session.flags.insert(SessionFlags::SUBSCRIBED);
            self.clients_count += 1;
        }
        if is_first {
            self.announcements.record_change(topic, name, true);
        }
        added_counts.for_each(|count| self.announcements.record_count(topic, name, count, true));
        true
    }

    /// Returns whether a subscription that a proxy restores on this link has missed no message.
    fn is_continuous(&self, session: &Session, topic: SubscriptionKind, name: &[u8]) -> bool {
        let was_filtered = session.flags.contains(SessionFlags::BECOMES_HOME) && receives_events(topic, name);
        let is_subscribed =
            self.subscribers(topic, name).is_some_and(|clients| clients.contains(&session.key));
        (is_subscribed && !was_filtered)
            || self.moves.awaits(session, topic, name)
            || topic.is_for_invalidations(name)
    }

    /// Unsubscribes a client. Returns false if it was not subscribed.
    pub fn unsubscribe(&mut self, session: &mut Session, topic: SubscriptionKind, name: &[u8]) -> bool {
        self.moves.settle(session, topic, name, false);
        let Some(subscriptions) = session.subscriptions.as_deref_mut() else { return false };
        let hash = self.hasher.hash(name);
        let removed = subscriptions.table_for_mut(topic).remove(hash, |known| *known.bytes == *name);
        if let Some(name) = &removed {
            self.end_subscription(session, topic, name);
        }
        removed.is_some()
    }

    /// Removes all of a client's subscriptions without sending confirmations.
    pub fn unsubscribe_all(&mut self, session: &mut Session) {
        self.unsubscribe_up_to(session, usize::MAX);
    }

    /// Removes up to `count_max` of a client's subscriptions without sending confirmations. Returns the
    /// number removed.
    pub(crate) fn unsubscribe_up_to(&mut self, session: &mut Session, count_max: usize) -> usize {
        let mut count = 0;
        for topic in [SubscriptionKind::Channel, SubscriptionKind::Pattern, SubscriptionKind::Shard] {
            while count < count_max
                && let Some(subscriptions) = &mut session.subscriptions
                && let Some(name) = subscriptions.table_for_mut(topic).pop()
            {
                count += 1;
                self.end_subscription(session, topic, &name);
            }
        }
        count
    }

    /// Unregisters a subscription that has already been removed from the client's own set.
    fn end_subscription(&mut self, session: &mut Session, topic: SubscriptionKind, name: &ChannelName) {
        let is_match = |subscribers: &Subscribers| Arc::ptr_eq(&subscribers.name.bytes, &name.bytes);
        let table = self.table_mut(topic);
        let (mut was_last, mut removed_count) = (false, 0);
        if let Some(subscribers) = table.find_mut(name.hash, is_match) {
            subscribers.clients.swap_remove(&session.key);
            was_last = subscribers.clients.is_empty();
            removed_count = subscribers.announced_count;
            subscribers.announced_count = removed_count.saturating_sub(1);
        }
        if was_last {
            table.remove(name.hash, is_match);
            if topic == SubscriptionKind::Pattern {
                self.pattern_index.remove(&name.bytes);
            }
        }
        if let Some(subscriptions) = &mut session.subscriptions {
            subscriptions.names_bytes -= name.bytes.len();
            if subscriptions.count() == 0 {
                session.subscriptions = None;
                session.flags.remove(SessionFlags::SUBSCRIBED);
                self.clients_count -= 1;
            }
        }
        if was_last {
            self.announcements.record_change(topic, &name.bytes, false);
        } else if removed_count > 1 {
            self.announcements.record_count(topic, &name.bytes, removed_count, false);
        }
    }

    /// Queues a message for a client whose command is running. Such a client is temporarily absent from the
    /// client table.
    pub(crate) fn send_later(&mut self, key: ClientKey, push: &Push) {
        self.pending.push((key, push.clone()));
    }

    /// Takes all messages queued by [`PubSub::send_later`].
    pub(crate) fn take_pending(&mut self) -> Vec<(ClientKey, Push)> {
        std::mem::take(&mut self.pending)
    }

    #[inline]
    pub(crate) fn has_pending_pushes(&self) -> bool {
        !self.pending.is_empty()
    }

    /// Appends the messages that were queued for a client while its command ran.
    #[inline]
    pub fn deliver_pending(&mut self, session: &Session, reply: &mut Reply) {
        if !self.pending.is_empty() {
            self.deliver_pending_to(session, reply);
        }
    }

    #[cold]
    fn deliver_pending_to(&mut self, session: &Session, reply: &mut Reply) {
        self.pending.retain(|(client, push)| {
            let is_recipient = *client == session.key;
            if is_recipient {
                session.begin_push(reply);
                push.write(reply);
            }
            !is_recipient
        });
    }
}
