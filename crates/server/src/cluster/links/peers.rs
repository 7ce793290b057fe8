//! The peers that have pub/sub subscriptions, and message routing to them.

use std::collections::HashSet;
use std::sync::Arc;

use pycluster_protocol::SubscriptionKind;
use pycluster_store::keyspace::KeyHasher;

use super::PeerSubscriptions;
use super::frame::{encode_gap, message_header};
use super::link::{Link, LinkState, Peer, PublishedMessage, QUEUE_BYTES_MAX};
use super::name_table::name_hasher;

/// Messages of at least this size are shared between the link queues instead of being copied into each.
const SHARED_BYTES_MIN: usize = 16 << 10;

/// A closed link, reported to Python so that it can log the reason and reconnect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClosedLink {
    /// The socket name of an outgoing link. For an incoming link, the sender's node id, or empty if it never
    /// identified itself.
    pub name: String,
    /// Whether this node was the sender.
    pub is_outgoing: bool,
    /// Empty if the link was closed cleanly between two frames.
    pub reason: String,
}

/// The peers, grouped by link, and the messages queued for them.
#[derive(Debug)]
pub struct Peers {
    links: Vec<Link>,
    hasher: KeyHasher,
    /// Whether messages have been queued since the reactor last flushed the links.
    pub has_unsent: bool,
    /// Whether the first message of a link is unsent. It must leave before the reply to its publisher, because the
    /// receiver sees no gap in the end of an unused link.
    pub has_unsent_first: bool,
    /// Whether this node has ever published a message.
    has_published: bool,
    /// The peers whose full list of subscriptions is arriving.
    resyncing: HashSet<String>,
    closed: Vec<ClosedLink>,
    /// Subscriptions of removed peers, which are freed incrementally.
    garbage: Vec<PeerSubscriptions>,
    queue_bytes_max: usize,
    /// Number of messages dropped because they were too large, or the peer was unreachable or too slow.
    pub dropped: u64,
}

impl Default for Peers {
    fn default() -> Self {
        Self {
            links: Vec::new(),
            hasher: name_hasher(),
            has_unsent: false,
            has_unsent_first: false,
            has_published: false,
            resyncing: HashSet::new(),
            closed: Vec::new(),
            garbage: Vec::new(),
            queue_bytes_max: QUEUE_BYTES_MAX,
            dropped: 0,
        }
    }
}

impl Peers {
    /// Returns the subscriptions of a peer, if it has ever announced any.
    pub fn subscriptions_of(&mut self, node_id: &str) -> Option<&mut PeerSubscriptions> {
        find_subscriptions(&mut self.links, node_id)
    }

    /// Returns the link with this socket name.
    pub fn find(&mut self, name: &str) -> Option<&mut Link> {
        self.links.iter_mut().find(|link| link.name == name)
    }

    /// Returns the connected link with this reactor index.
    pub fn find_by_number(&mut self, number: u32) -> Option<&mut Link> {
        self.links.iter_mut().find(|link| link.state == LinkState::Up(number))
    }

    /// Iterates over all links.
    pub fn iter_mut(&mut self) -> impl Iterator<Item = &mut Link> {
        self.links.iter_mut()
    }

    /// Starts a full resync of a peer's subscriptions. The old ones stay in effect until it finishes.
    pub fn begin_resync(&mut self, node_id: &str) {
        self.resyncing.insert(node_id.to_owned());
        if let Some(subscriptions) = self.subscriptions_of(node_id) {
            subscriptions.begin_resync();
        }
    }

    /// Finishes a full resync of a peer's subscriptions.
    pub fn finish_resync(&mut self, node_id: &str) {
        self.resyncing.remove(node_id);
        if let Some(subscriptions) = self.subscriptions_of(node_id) {
            subscriptions.finish_resync();
        }
    }

    /// Adds and removes subscriptions of a peer. `name` is the socket of its link.
    ///
    /// The peer may have confirmed a subscription long before a resync reveals it, so it gets a gap notice.
    pub fn update_subscriptions(
        &mut self,
        node_id: &str,
        name: &str,
        topic: SubscriptionKind,
        added: &[&[u8]],
        removed: &[&[u8]],
    ) {
        if self.subscriptions_of(node_id).is_none() {
            if added.is_empty() {
                return;
            }
            if self.find(name).is_none() {
                self.links.push(Link::new(name));
            }
            self.find(name).expect("the link was just inserted").peers.push(Peer::new(node_id));
        }
        let subscriptions = find_subscriptions(&mut self.links, node_id).expect("the peer was just inserted");
        for name in removed {
            subscriptions.remove(topic, self.hasher.hash(name), name);
        }
        let may_have_missed = self.has_published && self.resyncing.contains(node_id);
        let mut missed = Vec::new();
        for name in added {
            let hash = self.hasher.hash(name);
            if may_have_missed && !subscriptions.contains(topic, hash, name) {
                missed.push(name);
            }
            subscriptions.add(topic, hash, name);
        }
        if let Some(link) = self.links.iter_mut().find(|link| link.name == name) {
            for name in missed {
                link.push_gap(Some(node_id), &encode_gap(topic, name), self.queue_bytes_max);
                self.has_unsent = true;
            }
        }
    }

    /// Removes a peer. Also removes and returns its link if no other peer uses it.
    pub fn remove(&mut self, node_id: &str) -> Option<Link> {
        self.resyncing.remove(node_id);
        let has_id = |peer: &Peer| peer.node_id == node_id;
        let (index, at) = self
            .links
            .iter()
            .enumerate()
            .find_map(|(index, link)| Some((index, link.peers.iter().position(has_id)?)))?;
        self.garbage.push(self.links[index].peers.swap_remove(at).subscriptions);
        self.links[index].peers.is_empty().then(|| self.links.swap_remove(index))
    }

    /// Sets the size limit of each link's send queue. 0 selects [`QUEUE_BYTES_MAX`].
    pub(crate) fn set_queue_limit(&mut self, bytes: u64) {
        self.queue_bytes_max =
            if bytes == 0 { QUEUE_BYTES_MAX } else { usize::try_from(bytes).unwrap_or(usize::MAX) };
    }

    /// Returns the memory used by all send queues.
    pub fn total_queue_bytes(&self) -> u64 {
        self.links.iter().map(|link| link.queue.memory_bytes() as u64).sum()
    }

    /// Records that a link has closed.
    pub fn record_closed(&mut self, link: ClosedLink) {
        self.closed.push(link);
    }

    /// Returns whether [`Peers::take_closed`] has anything to return.
    pub fn has_closed_links(&self) -> bool {
        !self.closed.is_empty()
    }

    /// Takes the links that have closed since the last call.
    pub fn take_closed(&mut self) -> Vec<ClosedLink> {
        std::mem::take(&mut self.closed)
    }

    /// Does one step of freeing removed or stale subscriptions. Returns false if there was nothing to do.
    pub(crate) fn cleanup_step(&mut self) -> bool {
        if let Some(subscriptions) = self.garbage.last_mut() {
            if !subscriptions.free_step() {
                self.garbage.pop();
            }
            return true;
        }
        self.links
            .iter_mut()
            .flat_map(|link| &mut link.peers)
            .any(|peer| peer.subscriptions.purge_stale_step())
    }

    /// Returns whether any peer subscribes to the channel.
    pub fn has_subscribers(&self, topic: SubscriptionKind, channel: &[u8]) -> bool {
        let hash = self.hasher.hash(channel);
        self.links
            .iter()
            .flat_map(|link| &link.peers)
            .any(|peer| peer.subscriptions.matches(topic, hash, channel))
    }

    /// Returns whether any peer announces exactly this channel name.
    pub(crate) fn announces_channel(&self, channel: &[u8]) -> bool {
        let hash = self.hasher.hash(channel);
        self.links
            .iter()
            .flat_map(|link| &link.peers)
            .any(|peer| peer.subscriptions.has_channel(hash, channel))
    }

    /// Returns the largest number of receivers that a channel's message has on one peer.
    pub fn receivers_max(&self, channel: &[u8]) -> usize {
        let peers = self.links.iter().flat_map(|link| &link.peers);
        peers.map(|peer| peer.subscriptions.count_receivers(&self.hasher, channel)).max().unwrap_or(0)
    }

    /// Queues a message for the peers that subscribe to it.
    #[inline]
    pub fn publish(&mut self, topic: SubscriptionKind, channel: &[u8], message: &[u8]) {
        self.has_published = true;
        if !self.links.is_empty() {
            self.publish_to_links(topic, channel, message);
        }
    }

    fn publish_to_links(&mut self, topic: SubscriptionKind, channel: &[u8], message: &[u8]) {
        let published = PublishedMessage { topic, hash: self.hasher.hash(channel), channel, message };
        let (mut header, mut shared) = (None, None);
        for link in &mut self.links {
            if !link.mark_recipients(&published) {
                continue;
            }
            let Some(header) = header.get_or_insert_with(|| message_header(topic, channel, message)) else {
                self.dropped += 1;
                return;
            };
            if message.len() >= SHARED_BYTES_MIN && shared.is_none() {
                shared = Some(Arc::new(message.to_vec()));
            }
            self.has_unsent_first |= !link.is_used;
            let is_queued = link.push([&header[..], channel], message, shared.as_ref(), self.queue_bytes_max);
            self.dropped += u64::from(!is_queued);
            self.has_unsent = true;
        }
    }
}

fn find_subscriptions<'a>(links: &'a mut [Link], node_id: &str) -> Option<&'a mut PeerSubscriptions> {
    let mut peers = links.iter_mut().flat_map(|link| &mut link.peers);
    peers.find(|peer| peer.node_id == node_id).map(|peer| &mut peer.subscriptions)
}

#[cfg(test)]
mod tests {
    use super::super::{Frame, parse};
    use super::*;

    /// Drains a link's queue into readable lines: each batch's recipients, followed by its messages.
    fn drain_queue(peers: &mut Peers, name: &str) -> Vec<String> {
        let link = peers.find(name).unwrap();
        link.close_batch();
        let bytes = link.queue.io_slices().iter().flat_map(|piece| piece.to_vec()).collect::<Vec<_>>();
        link.queue.clear();
        let (mut at, mut batch_end, mut found) = (0, 0, Vec::new());
        while let Ok(Some((frame, length))) = parse(&bytes[at..]) {
            at += length;
            let line = match frame {
                Frame::Message { channel, message, .. } => [channel, b" ", message].concat(),
                Frame::Batch { node_ids, bytes } => {
                    assert_eq!(at - length, batch_end);
                    batch_end = at + bytes;
                    [b"for ", node_ids].concat()
                }
                Frame::Gap { subscription } => {
                    [&b"gap "[..], subscription.map_or(&b"all"[..], |(_, name)| name)].concat()
                }
                Frame::Hello { .. } | Frame::End => panic!("unexpected frame in a send queue"),
            };
            found.push(String::from_utf8_lossy(&line).into_owned());
        }
        assert_eq!((at, batch_end), (bytes.len(), bytes.len()));
        found
    }

    /// Updates a peer's subscriptions, using its node id as the link name.
    fn change_subscriptions(
        peers: &mut Peers,
        node_id: &str,
        topic: SubscriptionKind,
        added: &[&[u8]],
        removed: &[&[u8]],
    ) {
        peers.update_subscriptions(node_id, node_id, topic, added, removed);
    }

    fn publish(peers: &mut Peers, channels: &[&str]) {
        for channel in channels {
            peers.publish(SubscriptionKind::Channel, channel.as_bytes(), b"x");
        }
    }

    #[test]
    fn message_is_queued_once_per_subscribed_peer() {
        let mut peers = Peers::default();
        change_subscriptions(&mut peers, "a", SubscriptionKind::Channel, &[b"news", b"other"], &[]);
        change_subscriptions(&mut peers, "a", SubscriptionKind::Pattern, &[b"n*", b"*s"], &[]);
        change_subscriptions(&mut peers, "b", SubscriptionKind::Shard, &[b"news"], &[]);
        publish(&mut peers, &["news", "no", "yes", "x"]);
        peers.publish(SubscriptionKind::Shard, b"news", b"y");
        assert_eq!(drain_queue(&mut peers, "a"), ["for a", "news x", "no x", "yes x"]);
        assert_eq!(drain_queue(&mut peers, "b"), ["for b", "news y"]);
        change_subscriptions(&mut peers, "a", SubscriptionKind::Channel, &[], &[b"news"]);
        change_subscriptions(&mut peers, "a", SubscriptionKind::Pattern, &[], &[b"n*", b"*s"]);
        publish(&mut peers, &["news", "other"]);
        assert_eq!(drain_queue(&mut peers, "a"), ["for a", "other x"]);
    }

    #[test]
    fn peers_on_the_same_link_share_one_message_batch() {
        let mut peers = Peers::default();
        for (node_id, channel) in [("a", "one"), ("b", "both"), ("c", "both"), ("c", "one"), ("d", "other")] {
            peers.update_subscriptions(node_id, "far", SubscriptionKind::Channel, &[channel.as_bytes()], &[]);
        }
        publish(&mut peers, &["both", "none"]);
        assert_eq!(drain_queue(&mut peers, "far"), ["for b c", "both x"]);
        // Short messages share a batch, and a subscriber to any of them receives the whole batch.
        publish(&mut peers, &["other", "one"]);
        assert_eq!(drain_queue(&mut peers, "far"), ["for a c d", "other x", "one x"]);
        // A long message gets its own batch.
        publish(&mut peers, &["other"]);
        peers.publish(SubscriptionKind::Channel, b"both", &[b'y'; 40_000]);
        publish(&mut peers, &["one"]);
        let found = drain_queue(&mut peers, "far");
        let long = format!("both {}", "y".repeat(40_000));
        assert_eq!(found, ["for d", "other x", "for b c", &long, "for a c", "one x"]);
        // The link is kept until its last peer is removed.
        let are_last = ["a", "b", "c", "d", "d"].map(|node_id| peers.remove(node_id).is_some());
        assert_eq!(are_last, [false, false, false, true, false]);
    }

    #[test]
    fn resync_replaces_old_subscriptions_only_when_finished() {
        let mut peers = Peers::default();
        change_subscriptions(&mut peers, "a", SubscriptionKind::Channel, &[b"old", b"both"], &[]);
        change_subscriptions(&mut peers, "a", SubscriptionKind::Pattern, &[b"o?d"], &[]);
        peers.subscriptions_of("a").unwrap().begin_resync();
        change_subscriptions(&mut peers, "a", SubscriptionKind::Channel, &[b"both", b"new"], &[]);
        publish(&mut peers, &["old", "both", "new"]);
        assert_eq!(drain_queue(&mut peers, "a"), ["for a", "old x", "both x", "new x"]);
        peers.subscriptions_of("a").unwrap().finish_resync();
        while peers.cleanup_step() {}
        publish(&mut peers, &["old", "both", "new"]);
        assert_eq!(drain_queue(&mut peers, "a"), ["for a", "both x", "new x"]);
    }

    #[test]
    fn subscription_that_only_a_resync_reveals_to_a_publisher_gets_a_gap_notice() {
        let mut peers = Peers::default();
        peers.begin_resync("a");
        change_subscriptions(&mut peers, "a", SubscriptionKind::Channel, &[b"listed"], &[]);
        peers.finish_resync("a");
        publish(&mut peers, &["unknown"]);
        change_subscriptions(&mut peers, "a", SubscriptionKind::Channel, &[b"added"], &[]);
        peers.begin_resync("a");
        change_subscriptions(
            &mut peers,
            "a",
            SubscriptionKind::Channel,
            &[b"listed", b"added", b"unknown"],
            &[],
        );
        assert_eq!(drain_queue(&mut peers, "a"), ["for a", "gap unknown"]);
    }

    #[test]
    fn removed_peer_is_freed_incrementally() {
        let mut peers = Peers::default();
        let names: Vec<Vec<u8>> = (0..3_000).map(|number| format!("name:{number}").into_bytes()).collect();
        let names: Vec<&[u8]> = names.iter().map(Vec::as_slice).collect();
        change_subscriptions(&mut peers, "a", SubscriptionKind::Channel, &names, &[]);
        assert!(peers.remove("a").is_some() && peers.remove("a").is_none());
        publish(&mut peers, &["name:1"]);
        assert!((0..).find(|_| !peers.cleanup_step()).unwrap() > 1_000);
        change_subscriptions(&mut peers, "a", SubscriptionKind::Channel, &[b"x"], &[]);
        publish(&mut peers, &["name:1", "x"]);
        assert_eq!(drain_queue(&mut peers, "a"), ["for a", "x x"]);
    }

    #[test]
    fn messages_are_dropped_on_queue_overflow_or_when_too_large() {
        let mut peers = Peers::default();
        change_subscriptions(&mut peers, "a", SubscriptionKind::Channel, &[b"x"], &[]);
        let message = vec![0; 10 << 20];
        (0..10).for_each(|_| peers.publish(SubscriptionKind::Channel, b"x", &message));
        let link = peers.find("a").unwrap();
        assert!(
            link.is_full
                && link.queue.len() > QUEUE_BYTES_MAX
                && link.queue.len() < QUEUE_BYTES_MAX + (11 << 20)
        );
        link.mark_lost();
        assert_eq!(peers.dropped, 3);
        publish(&mut peers, &["x"]);
        peers.publish(SubscriptionKind::Channel, b"x", &vec![0; 33 << 20]);
        assert_eq!((peers.find("a").unwrap().queue.len(), peers.dropped), (0, 5));
    }
}
