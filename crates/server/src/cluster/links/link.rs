//! An outgoing pub/sub link: the peers behind it and its send queue.

use std::sync::Arc;

use pycluster_protocol::SubscriptionKind;
use pycluster_resp::{Mark, SendQueue};

use super::PeerSubscriptions;
use super::frame::{END_FRAME, GAP_CHANNEL, batch_header, message_header};

/// Default limit of a link's send queue, overridden by `cluster-link-sendbuf-limit`. A link that exceeds the
/// limit is dropped along with its queued messages.
pub const QUEUE_BYTES_MAX: usize = 64 << 20;

/// A batch is closed at this size, because a peer that subscribes to any message in the batch receives the
/// whole batch.
const BATCH_BYTES_MAX: usize = 32 << 10;

/// The connection state of a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LinkState {
    /// The first connection is being established. Messages are queued.
    Connecting,
    /// Connected, and registered in the reactor under this index.
    Up(u32),
    /// The connection was lost. Messages are dropped until it is re-established, and a gap notice follows.
    Lost,
}

/// Another node of the cluster.
#[derive(Debug)]
pub struct Peer {
    pub node_id: String,
    pub subscriptions: PeerSubscriptions,
    /// Whether the peer is a recipient of the open batch.
    is_recipient: bool,
}

impl Peer {
    /// Creates a peer without subscriptions.
    pub fn new(node_id: &str) -> Self {
        Self { node_id: node_id.to_owned(), subscriptions: PeerSubscriptions::default(), is_recipient: false }
    }
}

/// The start of the open batch in the send queue.
#[derive(Debug)]
struct Batch {
    start: Mark,
    /// Number of bytes queued before the batch.
    bytes_before: usize,
}

/// A published message, as passed to every link.
pub(crate) struct PublishedMessage<'a> {
    pub topic: SubscriptionKind,
    /// The hash of the channel name.
    pub hash: u64,
    pub channel: &'a [u8],
    pub message: &'a [u8],
}

/// A link to another node on this host, or to the bus, which forwards to all nodes on other hosts.
#[derive(Debug)]
pub struct Link {
    /// The name of the socket that the link connects to.
    pub name: String,
    /// The peers behind this link that have announced subscriptions.
    pub peers: Vec<Peer>,
    pub state: LinkState,
    pub queue: SendQueue,
    batch: Option<Batch>,
    /// The send queue has exceeded its limit.
    pub is_full: bool,
    /// A frame has been queued or dropped, so the loss of the connection is a gap.
    pub is_used: bool,
}

impl Link {
    /// Creates a link that is not connected yet.
    pub fn new(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            peers: Vec::new(),
            state: LinkState::Connecting,
            queue: SendQueue::default(),
            batch: None,
            is_full: false,
            is_used: false,
        }
    }

    /// Marks the peers that subscribe to a message, which must be pushed next. Returns false if there are
    /// none.
    #[inline]
    pub(crate) fn mark_recipients(&mut self, published: &PublishedMessage<'_>) -> bool {
        let is_subscribed =
            |peer: &Peer| peer.subscriptions.matches(published.topic, published.hash, published.channel);
        let Some(first) = self.peers.iter().position(is_subscribed) else { return false };
        if self.is_full || self.state == LinkState::Lost {
            return true;
        }
        if let Some(batch) = &self.batch
            && self.queue.len() - batch.bytes_before + published.message.len() > BATCH_BYTES_MAX
        {
            self.close_batch();
        }
        self.peers[first].is_recipient = true;
        for peer in &mut self.peers[first + 1..] {
            // Skip the subscription lookup for peers that already receive this batch.
            peer.is_recipient = peer.is_recipient || is_subscribed(peer);
        }
        true
    }

    /// Queues a frame: header, channel and message. A large message is shared instead of copied. Returns
    /// false if the frame was dropped.
    #[inline]
    pub fn push(
        &mut self,
        start: [&[u8]; 2],
        message: &[u8],
        shared: Option<&Arc<Vec<u8>>>,
        queue_bytes_max: usize,
    ) -> bool {
        self.is_used = true;
        self.is_full |= self.queue.len() > queue_bytes_max;
        if self.is_full || self.state == LinkState::Lost {
            return false;
        }
        if self.batch.is_none() {
            self.batch = Some(Batch { start: self.queue.mark(), bytes_before: self.queue.len() });
        }
        start.into_iter().for_each(|piece| self.queue.push(piece));
        match shared {
            Some(shared) => self.queue.push_shared(shared),
            None => self.queue.push(message),
        }
        true
    }

    /// Inserts the batch header, which lists the recipients, before the pushed messages. Must be called
    /// before any of those messages is sent.
    pub fn close_batch(&mut self) {
        let Some(batch) = self.batch.take() else { return };
        let mut node_ids = String::new();
        for peer in &mut self.peers {
            if !std::mem::take(&mut peer.is_recipient) {
                continue;
            }
            if !node_ids.is_empty() {
                node_ids.push(' ');
            }
            node_ids.push_str(&peer.node_id);
        }
        let bytes = self.queue.len() - batch.bytes_before;
        self.queue.insert(batch.start, batch_header(&node_ids, bytes));
    }

    /// Queues a gap notice for the peer `node_id`, or for all peers if it is `None`.
    pub(super) fn push_gap(&mut self, node_id: Option<&str>, notice: &[u8], queue_bytes_max: usize) {
        let header = message_header(SubscriptionKind::Shard, GAP_CHANNEL, notice)
            .expect("a subscription's name is shorter than a frame");
        self.close_batch();
        if self.push([&header[..], GAP_CHANNEL], notice, None, queue_bytes_max) {
            for peer in &mut self.peers {
                peer.is_recipient = node_id.is_none_or(|node_id| peer.node_id == node_id);
            }
            self.close_batch();
        }
    }

    /// Records a new connection. If the previous one may have lost messages, queues a gap notice.
    pub fn mark_connected(&mut self, number: u32) {
        if std::mem::replace(&mut self.state, LinkState::Up(number)) == LinkState::Lost && self.is_used {
            self.push_gap(None, b"", usize::MAX);
        }
    }

    /// Queues the frame that ends the link in order, unless a message has been dropped.
    pub fn push_end(&mut self) {
        self.close_batch();
        if !self.is_full {
            self.queue.push(&END_FRAME);
        }
    }

    /// Marks the connection as lost and discards the queued messages.
    pub fn mark_lost(&mut self) {
        self.state = LinkState::Lost;
        self.is_full = false;
        self.batch = None;
        self.peers.iter_mut().for_each(|peer| peer.is_recipient = false);
        self.queue.clear();
    }
}
