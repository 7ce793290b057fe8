//! Engine methods for cluster-wide pub/sub: announcing local subscriptions, tracking those of peers, and
//! attaching links.

use std::os::fd::BorrowedFd;

use pycluster_protocol::SubscriptionKind;
use pycluster_server::cluster::links::ClosedLink;
use pycluster_server::pubsub::{AnnouncementBatch, MOVE_MARKER};

use super::{Engine, EngineError};

impl Engine {
    /// Publishes a message to local subscribers. On a server without slots, the message also reaches the
    /// subscribers of the server's replicas.
    ///
    /// # Errors
    /// The engine is closed, or setting a timer failed.
    pub fn publish(&mut self, channel: &[u8], message: &[u8]) -> Result<(), EngineError> {
        self.ensure_open()?;
        self.core.server.publish_and_replicate(channel, message);
        Ok(self.reactor.run_post_batch(&mut self.core)?)
    }

    /// Returns whether subscriptions have changed or links have closed since the last call to
    /// [`Engine::take_closed_links`].
    pub fn has_pubsub_changes(&self) -> bool {
        self.core.server.pubsub.announcements.needs_wakeup() || self.core.server.peers.has_closed_links()
    }

    /// Takes the links that have closed since the last call.
    pub fn take_closed_links(&mut self) -> Vec<ClosedLink> {
        self.core.server.pubsub.announcements.mark_woken();
        self.core.server.peers.take_closed()
    }

    /// Queues all local subscriptions for a newly connected bus. [`Engine::take_subscriptions`] returns them.
    pub fn announce_subscriptions(&mut self) {
        self.core.server.pubsub.announcements.announce_all();
    }

    /// Records that the bus connection was lost. New subscriptions wait a bounded time for a reconnect before
    /// they are confirmed.
    pub fn on_bus_lost(&mut self) {
        self.core.server.pubsub.announcements.on_bus_lost();
    }

    /// Takes the next batch of subscription changes to announce, if any.
    pub fn take_subscriptions(&mut self) -> Option<AnnouncementBatch> {
        self.core.server.pubsub.announcements.take_batch()
    }

    /// Confirms subscriptions, because all other nodes have received the batches up to `sequence`.
    ///
    /// # Errors
    /// The engine is closed, or setting a timer failed.
    pub fn confirm_subscriptions(&mut self, sequence: u64) -> Result<(), EngineError> {
        self.ensure_open()?;
        self.core.server.acknowledge_subscriptions(sequence);
        if self.core.server.is_moving_subscriptions() {
            // Python notices the progress of a move only after an iteration.
            self.reactor.waker().wake();
        }
        Ok(self.reactor.run_post_batch(&mut self.core)?)
    }

    /// Adds and removes subscriptions of a peer. `link` names the socket through which the peer is reached.
    pub fn update_peer_subscriptions(
        &mut self,
        node_id: &str,
        link: &str,
        topic: SubscriptionKind,
        added: &[&[u8]],
        removed: &[&[u8]],
    ) {
        self.core.server.peers.update_subscriptions(node_id, link, topic, added, removed);
        if added.contains(&MOVE_MARKER) || removed.contains(&MOVE_MARKER) {
            self.follow_peer_markers();
        }
    }

    /// Starts a full resync of a peer's subscriptions. The old subscriptions stay in effect until the resync
    /// finishes.
    pub fn begin_peer_resync(&mut self, node_id: &str) {
        self.core.server.peers.begin_resync(node_id);
    }

    /// Finishes a full resync of a peer's subscriptions.
    pub fn finish_peer_resync(&mut self, node_id: &str) {
        self.core.server.peers.finish_resync(node_id);
        self.follow_peer_markers();
    }

    /// Removes a peer that has left. Returns true if its link was closed because no other peer uses it.
    pub fn remove_peer(&mut self, node_id: &str) -> bool {
        let is_closed = self.reactor.remove_peer(&mut self.core, node_id);
        self.follow_peer_markers();
        is_closed
    }

    fn follow_peer_markers(&mut self) {
        self.core.server.follow_peer_markers(&mut self.core.keyspace);
        self.reactor.waker().wake();
    }

    /// Sets whether this replica is a candidate in a switchover, which may pause the other nodes' publishers.
    pub fn set_switchover_candidate(&mut self, is_candidate: bool) {
        self.core.server.set_switchover_candidate(is_candidate);
        self.reactor.waker().wake();
    }

    /// Drops the record of the subscriptions that a switchover would have moved to this replica.
    pub fn drop_promotion_record(&mut self) {
        self.core.server.drop_promotion_record();
        self.reactor.waker().wake();
    }

    /// Sets how late the proxies of other hosts may receive new routes, although their host has not failed.
    pub fn set_remote_route_delay(&mut self, delay_ms: u64) {
        self.core.server.set_remote_route_delay(delay_ms);
    }

    /// Attaches `stream`, connected to the socket `link`, as the outgoing link for messages to peers.
    ///
    /// # Errors
    /// The stream is unusable, or the engine is closed.
    pub fn attach_outgoing_link(&mut self, stream: BorrowedFd<'_>, link: &str) -> Result<(), EngineError> {
        self.ensure_open()?;
        Ok(self.reactor.add_outgoing_link(&mut self.core, stream.try_clone_to_owned()?, link)?)
    }

    /// Attaches an incoming link, whose messages are delivered to local subscribers.
    ///
    /// # Errors
    /// The stream is unusable, or the engine is closed.
    pub fn attach_incoming_link(&mut self, stream: BorrowedFd<'_>) -> Result<(), EngineError> {
        self.ensure_open()?;
        Ok(self.reactor.add_incoming_link(stream.try_clone_to_owned()?)?)
    }
}
