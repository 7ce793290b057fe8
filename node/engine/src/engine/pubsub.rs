//! Engine methods for cluster-wide pub/sub: announcing local subscriptions, tracking those of peers, and
//! attaching links.

use std::os::fd::BorrowedFd;

use super::{Engine, EngineError};
use crate::clients::Topic;
use crate::links::EndedLink;
use crate::pubsub::Portion;

impl Engine {
    /// Publishes a message to local subscribers. On a server without slots, it also reaches the subscribers
    /// of its replicas.
    ///
    /// # Errors
    /// The engine is closed, or setting a timer failed.
    pub fn announce(&mut self, channel: &[u8], message: &[u8]) -> Result<(), EngineError> {
        self.open()?;
        self.core.server.announce(channel, message);
        Ok(self.reactor.settle(&mut self.core)?)
    }

    /// Returns whether subscriptions have changed or links have closed since the last call to
    /// [`Engine::take_ended_links`].
    pub fn has_pubsub(&self) -> bool {
        self.core.server.pubsub.announcements.has_news() || self.core.server.peers.have_ended()
    }

    /// Takes the links that have closed since the last call.
    pub fn take_ended_links(&mut self) -> Vec<EndedLink> {
        self.core.server.pubsub.announcements.note_woken();
        self.core.server.peers.take_ended()
    }

    /// Queues all local subscriptions for a newly connected bus. [`Engine::take_subscriptions`] returns them.
    pub fn announce_subscriptions(&mut self) {
        self.core.server.pubsub.announcements.announce_all();
    }

    /// Records that the bus connection was lost. New subscriptions wait a bounded time for a reconnect before
    /// they are confirmed.
    pub fn bus_lost(&mut self) {
        self.core.server.pubsub.announcements.bus_lost();
    }

    /// Takes the next batch of subscription changes to announce, if any.
    pub fn take_subscriptions(&mut self) -> Option<Portion> {
        self.core.server.pubsub.announcements.take_portion()
    }

    /// Confirms subscriptions, because all other nodes have received the batches up to `number`.
    ///
    /// # Errors
    /// The engine is closed, or setting a timer failed.
    pub fn subscriptions_heard(&mut self, number: u64) -> Result<(), EngineError> {
        self.open()?;
        self.core.server.pubsub.announcements.note_heard(number);
        Ok(self.reactor.settle(&mut self.core)?)
    }

    /// Adds and removes subscriptions of a peer. `link` names the socket through which the peer is reached.
    pub fn change_interest(
        &mut self,
        node_id: &str,
        link: &str,
        topic: Topic,
        added: &[&[u8]],
        removed: &[&[u8]],
    ) {
        self.core.server.peers.change_interest(node_id, link, topic, added, removed);
    }

    /// Starts a full resync of a peer's subscriptions. The old ones stay in effect until it finishes.
    pub fn renew_interest(&mut self, node_id: &str) {
        if let Some(interest) = self.core.server.peers.interest_of(node_id) {
            interest.renew();
        }
    }

    /// Finishes a full resync of a peer's subscriptions.
    pub fn complete_interest(&mut self, node_id: &str) {
        if let Some(interest) = self.core.server.peers.interest_of(node_id) {
            interest.complete();
        }
    }

    /// Removes a peer that has left. Returns true if its link was closed because no other peer uses it.
    pub fn forget_peer(&mut self, node_id: &str) -> bool {
        self.reactor.forget_peer(&mut self.core, node_id)
    }

    /// Attaches `stream`, connected to the socket `link`, as the outgoing link for messages to peers.
    ///
    /// # Errors
    /// The stream is unusable, or the engine is closed.
    pub fn send_on(&mut self, stream: BorrowedFd<'_>, link: &str) -> Result<(), EngineError> {
        self.open()?;
        Ok(self.reactor.send_on(&mut self.core, stream.try_clone_to_owned()?, link)?)
    }

    /// Attaches an incoming link, whose messages are delivered to local subscribers.
    ///
    /// # Errors
    /// The stream is unusable, or the engine is closed.
    pub fn receive_on(&mut self, stream: BorrowedFd<'_>) -> Result<(), EngineError> {
        self.open()?;
        Ok(self.reactor.receive_on(stream.try_clone_to_owned()?)?)
    }
}
