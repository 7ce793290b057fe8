//! Determines the recipient of a tracking client's invalidations: the client itself or its redirect target.

use pycluster_resp::Protocol;

use super::Tracking;
use crate::clients::{ClientKey, Clients, Redirection, Session, SessionFlags, TrackingId};

/// The recipient of an invalidation message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Recipient {
    /// No message is sent: NOLOOP applies, or the connection cannot receive push messages.
    Skip,
    /// The tracking client or its redirect target is out of the client table between two commands, as during the
    /// eviction that follows a read from its socket. Its protocol is unknown until it is back.
    CheckedOut,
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
        let is_checked_out =
            |key| clients.is_checked_out(key) && self.writer.is_none_or(|running| running.client != key);
        if is_checked_out(tracker.client) || tracker.redirection.is_some_and(|to| is_checked_out(to.client)) {
            return Recipient::CheckedOut;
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

    /// Reconnects the redirections from and to a proxy's client that has been restored on a new link. Returns the
    /// tracking clients that may have lost invalidations, and whose recipient is connected.
    pub(crate) fn reconnect(&mut self, clients: &mut Clients, session: &mut Session) -> Vec<TrackingId> {
        let own = session.tracking.as_ref().filter(|tracking| {
            tracking.redirection.is_none_or(|target| clients.get(target.client).is_some())
        });
        let mut ids = Vec::from_iter(own.map(|tracking| tracking.id));
        if !self.has_redirected {
            return ids;
        }
        for (id, tracker) in &mut self.trackers {
            let Some(target) = tracker.redirection.as_mut().filter(|target| target.id == session.id) else {
                continue;
            };
            (target.client, tracker.is_broken) = (session.key, false);
            session.flags.insert(SessionFlags::TRACKING_TARGET);
            if let Some(client) = clients.get_mut(tracker.client) {
                client.session.flags.remove(SessionFlags::TRACKING_BROKEN_REDIRECT);
            }
            ids.push(*id);
        }
        ids
    }

    /// Ends what [`Tracking::begin_command`] began, for a request that is not a command.
    pub(crate) fn end_request(&mut self) {
        self.writer = None;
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
                Some((
                    push_protocol(&client.session, client.reply.protocol),
                    client.session.flags.contains(SessionFlags::SUBSCRIBED),
                ))
            }
        }
    }
}

/// Returns the protocol of a client's invalidations. A tracking link can receive them in any protocol.
pub(super) fn push_protocol(session: &Session, protocol: Protocol) -> Protocol {
    if session.flags.contains(SessionFlags::TRACKING_LINK) { Protocol::Resp3 } else { protocol }
}
