//! Disconnects the subscribers that may have missed a message. An open connection would hide the gap.

use pycluster_protocol::proxy_link::{GAP_NOTICE, receives_events};
use pycluster_protocol::{CommandSpec, SubscriptionKind};
use pycluster_system::log_lines;

use crate::clients::{ClientKey, Session, SessionFlags};
use crate::server::Server;

impl Server {
    /// Disconnects all subscribers, because messages from other nodes may have been lost.
    pub fn disconnect_subscribers(&mut self, cause: &str) {
        self.disconnect_subscribers_if(cause, |_, _, _, _| true);
    }

    /// Disconnects the subscribers of one name, which another node has not known while it published.
    pub fn disconnect_subscribers_of(&mut self, kind: SubscriptionKind, name: &[u8]) {
        let announcements = &self.pubsub.announcements;
        // A subscriber expects no message before its confirmation.
        if !announcements.is_announced_after(kind, name, announcements.acked_sequence())
            && !kind.is_for_invalidations(name)
        {
            let keys = self.pubsub.subscribers(kind, name).into_iter().flatten().copied().collect();
            self.disconnect_for_gap(keys, "a publishing node did not know their subscription");
        }
    }

    /// Records that all other nodes know the subscriptions up to `sequence`, and disconnects the subscribers that were
    /// confirmed without that proof.
    pub fn acknowledge_subscriptions(&mut self, sequence: u64) {
        if let Some(previous) = self.pubsub.announcements.acknowledge(sequence) {
            self.disconnect_subscribers_if(
                "they subscribed while a node or a bus did not respond",
                |server, _, kind, name| server.pubsub.announcements.is_announced_after(kind, name, previous),
            );
        }
    }

    /// Disconnects the subscribers whose messages come from the replication stream, which may not continue where it
    /// ended. A proxy checks the continuity of its own subscribers.
    pub(crate) fn disconnect_stream_subscribers(&mut self, cause: &str) {
        if !self.ownership.is_member {
            return;
        }
        self.disconnect_subscribers_if(cause, |server, session, kind, name| {
            let is_replicated = if server.identity.cluster {
                !server.config.notify_keyspace_events.is_empty() && receives_events(kind, name)
            } else {
                // Each node publishes Sentinel's events, such as `+switch-master`, itself.
                !name.starts_with(b"+")
            };
            is_replicated && !session.flags.contains(SessionFlags::PROXY_LINK)
        });
    }

    /// Returns whether a command is refused because its messages could not cross a partition.
    pub(super) fn refuses_pubsub(&self, session: &Session, spec: &CommandSpec) -> bool {
        self.is_cut_off_from_messages()
            && matches!(spec.name, "publish" | "spublish" | "subscribe" | "psubscribe" | "ssubscribe")
            && !session.flags.contains(SessionFlags::PRIMARY)
    }

    pub(super) fn is_cut_off_from_messages(&self) -> bool {
        self.ownership.lease.is_cut_off_from_subscribers() && !self.config.cluster_allow_reads_when_down
    }

    fn disconnect_subscribers_if(
        &mut self,
        cause: &str,
        is_affected: impl Fn(&Self, &Session, SubscriptionKind, &[u8]) -> bool,
    ) {
        if self.pubsub.clients_count == 0 {
            return;
        }
        let has_gap = |session: &Session| {
            let Some(subscriptions) = &session.subscriptions else { return false };
            [SubscriptionKind::Channel, SubscriptionKind::Pattern, SubscriptionKind::Shard].into_iter().any(
                |kind| {
                    subscriptions.table_for(kind).iter().any(|name| {
                        !kind.is_for_invalidations(&name.bytes)
                            && is_affected(self, session, kind, &name.bytes)
                    })
                },
            )
        };
        let keys = self
            .clients
            .others()
            .filter(|client| has_gap(&client.session))
            .map(|client| client.key)
            .collect();
        self.disconnect_for_gap(keys, cause);
    }

    #[cold]
    fn disconnect_for_gap(&mut self, keys: Vec<ClientKey>, cause: &str) {
        let mut count = 0;
        for key in keys {
            let Some(client) = self.clients.get_mut(key) else { continue };
            let flags = client.session.flags;
            if flags.contains(SessionFlags::KILLED) {
                continue;
            }
            if flags.contains(SessionFlags::PROXY_LINK) && client.session.partial_reply.is_none() {
                client.reply.raw(GAP_NOTICE);
            }
            self.clients.kill(key);
            count += 1;
        }
        if count > 0 {
            log_lines::add(&format!("closing {count} subscribers that may have missed messages: {cause}"));
        }
    }
}
