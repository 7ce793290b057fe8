//! Determines the recipient of a tracking client's invalidations: the client itself or its redirect target.

use pycluster_resp::Protocol;

use super::Tracking;
use crate::clients::{ClientKey, Clients, Redirection, SessionFlags, TrackingId};

/// The recipient of an invalidation message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Recipient {
    /// No message is sent: NOLOOP applies, or the connection cannot receive push messages.
    Skip,
    /// Send the message to this client in this protocol.
    Client(ClientKey, Protocol),
    /// The redirect target `target_id` has disconnected, so notify the tracking `client` instead.
    BrokenRedirect { target_id: u64, client: ClientKey },
}

impl Tracking {
    /// Returns the recipient of an invalidation for tracking client `id`, for a change made by `writer`.
    pub(crate) fn recipient(
        &mut self,
        clients: &mut Clients,
        id: TrackingId,
        writer: Option<TrackingId>,
    ) -> Recipient {
        let Some(tracker) = self.trackers.get(&id).copied() else { return Recipient::Skip };
        if tracker.no_loop && writer == Some(id) {
            return Recipient::Skip;
        }
        let is_resp3 = |push_state: Option<(Protocol, bool)>| {
            push_state.is_some_and(|(protocol, _)| protocol == Protocol::Resp3)
        };
        let Some(Redirection { id: target_id, client: target }) = tracker.redirection else {
            return if is_resp3(self.protocol_and_subscribed(clients, tracker.client)) {
                Recipient::Client(tracker.client, Protocol::Resp3)
            } else {
                Recipient::Skip
            };
        };
        match self.protocol_and_subscribed(clients, target) {
            Some((Protocol::Resp3, _)) => return Recipient::Client(target, Protocol::Resp3),
            Some((Protocol::Resp2, true)) => return Recipient::Client(target, Protocol::Resp2),
            Some(_) => return Recipient::Skip,
            None => {}
        }
        self.has_broken = true;
        if let Some(tracker) = self.trackers.get_mut(&id) {
            tracker.is_broken = true;
        }
        if let Some(client) = clients.get_mut(tracker.client) {
            client.session.flags.insert(SessionFlags::TRACKING_BROKEN_REDIRECT);
        }
        if is_resp3(self.protocol_and_subscribed(clients, tracker.client)) {
            Recipient::BrokenRedirect { target_id, client: tracker.client }
        } else {
            Recipient::Skip
        }
    }

    /// Returns whether a client has set NOLOOP.
    pub(crate) fn has_no_loop(&self, id: TrackingId) -> bool {
        self.trackers.get(&id).is_some_and(|tracker| tracker.no_loop)
    }

    /// Returns a client's protocol and whether it has subscriptions, or `None` if it has disconnected.
    fn protocol_and_subscribed(&self, clients: &Clients, key: ClientKey) -> Option<(Protocol, bool)> {
        match self.writer {
            Some(writer) if writer.client == key => Some((writer.protocol, writer.is_subscriber)),
            _ => {
                let client = clients.get(key)?;
                Some((client.reply.protocol, client.session.flags.contains(SessionFlags::SUBSCRIBED)))
            }
        }
    }
}
