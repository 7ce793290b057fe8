//! Delivers pub/sub messages to local subscribers.

use std::sync::Arc;

use pycluster_protocol::SubscriptionKind;
use pycluster_protocol::proxy_link::{PUBLISHED_NOTICE, is_event_channel};
use pycluster_resp::Push;
use pycluster_resp::slot::key_slot;

use crate::clients::{ClientKey, SessionFlags};
use crate::server::Server;

impl Server {
    /// Unsubscribes clients from shard channels whose slots have moved to another shard, and notifies those
    /// clients.
    pub fn unsubscribe_moved_channels(&mut self) {
        let lost = |name: &&Arc<[u8]>| !self.ownership.topology.is_owned_by_shard(key_slot(name));
        let lost: Vec<Arc<[u8]>> = self.pubsub.names(SubscriptionKind::Shard).filter(lost).cloned().collect();
        for name in lost {
            let clients: Vec<ClientKey> = self
                .pubsub
                .subscribers(SubscriptionKind::Shard, &name)
                .into_iter()
                .flatten()
                .copied()
                .collect();
            for key in clients {
                let Some(mut client) = self.clients.take(key) else { continue };
                self.pubsub.unsubscribe(&mut client.session, SubscriptionKind::Shard, &name);
                let count = client.session.subscriptions_len(SubscriptionKind::Shard);
                let kind = SubscriptionKind::Shard.confirmation_types().1;
                let push = Push::subscription(kind, Some(&name), count, client.reply.protocol);
                self.clients.put(client);
                self.send_push(key, &push);
            }
        }
    }

    /// Sends a message to the subscribers of a channel and of matching patterns. Returns the number of
    /// receivers.
    pub fn publish(&mut self, channel: &[u8], message: &[u8]) -> usize {
        // A proxy subscribes to keyspace events on every shard, and must recognise the copies of other messages.
        let notice = is_event_channel(channel).then(|| Push::from_bulks(&[PUBLISHED_NOTICE]));
        self.send_message(channel, message, notice.as_ref())
    }

    /// Like [`Server::publish`], but sends `notice` ahead of the message to the links of proxies.
    pub(crate) fn send_message(&mut self, channel: &[u8], message: &[u8], notice: Option<&Push>) -> usize {
        if !self.pubsub.has_subscribers() {
            return 0;
        }
        let mut count = 0;
        if let Some(clients) = self.pubsub.subscribers(SubscriptionKind::Channel, channel) {
            let push = Push::from_bulks(&[b"message", channel, message]);
            let clients: Vec<ClientKey> = clients.iter().copied().collect();
            count += self.send_to_all(&clients, notice, &push);
        }
        for (pattern, clients) in self.pubsub.matching_patterns(channel) {
            let push = Push::from_bulks(&[b"pmessage", &pattern, channel, message]);
            count += self.send_to_all(&clients, notice, &push);
        }
        count
    }

    /// Publishes a message that originates from the node itself. Outside cluster mode, it is also replicated
    /// to the replicas' subscribers.
    pub fn publish_and_replicate(&mut self, channel: &[u8], message: &[u8]) {
        self.publish(channel, message);
        if self.stream.replicates_pubsub() && !self.identity.cluster && !self.replication.is_replica() {
            self.stream.begin_command();
            self.stream.add(0, [b"PUBLISH", channel, message].into_iter());
            self.stream.end_command();
        }
    }

    /// Sends a message to the subscribers of a shard channel. Returns the number of receivers.
    pub fn publish_in_shard(&mut self, channel: &[u8], message: &[u8]) -> usize {
        let Some(clients) = self.pubsub.subscribers(SubscriptionKind::Shard, channel) else { return 0 };
        let push = Push::from_bulks(&[b"smessage", channel, message]);
        let clients: Vec<ClientKey> = clients.iter().copied().collect();
        self.send_to_all(&clients, None, &push)
    }

    fn send_to_all(&mut self, clients: &[ClientKey], notice: Option<&Push>, push: &Push) -> usize {
        let mut count = 0;
        for key in clients {
            let flags =
                self.clients.get_mut(*key).map_or(SessionFlags::empty(), |client| client.session.flags);
            // A killed client keeps its subscriptions until the reactor closes it, but receives nothing.
            if flags.contains(SessionFlags::KILLED) {
                continue;
            }
            if let Some(notice) = notice
                && flags & (SessionFlags::PROXY_LINK | SessionFlags::DEDICATED_LINK)
                    == SessionFlags::PROXY_LINK
            {
                self.send_push(*key, notice);
            }
            self.send_push(*key, push);
            count += 1;
        }
        count
    }

    /// Sends a push message, even under CLIENT REPLY OFF. Disconnects the client if that exceeds its output
    /// limit.
    pub fn send_push(&mut self, key: ClientKey, push: &Push) {
        let now_us = self.now.monotonic_us;
        let Some(client) = self.clients.get_mut(key) else {
            self.pubsub.send_later(key, push);
            return;
        };
        if client.session.flags.intersects(SessionFlags::KILLED | SessionFlags::CLOSE_AFTER_REPLY) {
            return;
        }
        client.session.begin_push(&mut client.reply);
        push.write(&mut client.reply);
        if client.is_over_output_limit(&self.config, now_us) {
            self.kill_for_output_limit(key);
        } else {
            self.clients.schedule_processing(key);
        }
    }

    /// Delivers the pushes that were queued while their clients were checked out of the client table.
    #[inline]
    pub fn deliver_pending_pushes(&mut self) {
        if self.pubsub.has_pending_pushes() {
            self.send_pending_pushes();
        }
    }

    fn send_pending_pushes(&mut self) {
        for (key, push) in self.pubsub.take_pending() {
            // A client that is still missing from the table has been closed.
            if self.clients.get_mut(key).is_some() {
                self.send_push(key, &push);
            }
        }
    }
}
