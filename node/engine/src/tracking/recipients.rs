//! Determines the recipient of a tracking client's invalidations: the client itself or its redirect target.

use super::Tracking;
use crate::clients::{ClientKey, Clients, Redirection, SessionFlags, TrackingId};
use crate::resp::Protocol;

/// The recipient of an invalidation message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Recipient {
    /// No message is sent: NOLOOP applies, or the connection cannot receive push messages.
    Nobody,
    /// Send the message to this client in this protocol.
    Client(ClientKey, Protocol),
    /// The redirect target `target_id` has disconnected, so notify the tracking `client` instead.
    Lost { target_id: u64, client: ClientKey },
}

impl Tracking {
    /// Returns the recipient of an invalidation for tracking client `id`, for a change made by `author`.
    pub fn recipient(
        &mut self,
        clients: &mut Clients,
        id: TrackingId,
        author: Option<TrackingId>,
    ) -> Recipient {
        let Some(tracker) = self.trackers.get(&id).copied() else { return Recipient::Nobody };
        if tracker.no_loop && author == Some(id) {
            return Recipient::Nobody;
        }
        let speaks_resp3 = |listener: Option<(Protocol, bool)>| {
            listener.is_some_and(|(protocol, _)| protocol == Protocol::Resp3)
        };
        let Some(Redirection { id: target_id, client: target }) = tracker.redirection else {
            return if speaks_resp3(self.listener(clients, tracker.client)) {
                Recipient::Client(tracker.client, Protocol::Resp3)
            } else {
                Recipient::Nobody
            };
        };
        match self.listener(clients, target) {
            Some((Protocol::Resp3, _)) => return Recipient::Client(target, Protocol::Resp3),
            Some((Protocol::Resp2, true)) => return Recipient::Client(target, Protocol::Resp2),
            Some(_) => return Recipient::Nobody,
            None => {}
        }
        self.has_broken = true;
        if let Some(tracker) = self.trackers.get_mut(&id) {
            tracker.is_broken = true;
        }
        if let Some(client) = clients.get_mut(tracker.client) {
            client.session.flags.insert(SessionFlags::TRACKING_BROKEN);
        }
        if speaks_resp3(self.listener(clients, tracker.client)) {
            Recipient::Lost { target_id, client: tracker.client }
        } else {
            Recipient::Nobody
        }
    }

    /// Returns whether a client has set NOLOOP.
    pub fn omits_own(&self, id: TrackingId) -> bool {
        self.trackers.get(&id).is_some_and(|tracker| tracker.no_loop)
    }

    /// Returns a client's protocol and whether it has subscriptions, or `None` if it has disconnected.
    fn listener(&self, clients: &Clients, key: ClientKey) -> Option<(Protocol, bool)> {
        match self.author {
            Some(author) if author.client == key => Some((author.protocol, author.is_subscriber)),
            _ => {
                let client = clients.get(key)?;
                Some((client.reply.protocol, client.session.flags.contains(SessionFlags::SUBSCRIBED)))
            }
        }
    }
}
