//! The links that serve the clients of a proxy; see `pycluster_protocol::proxy_link`.

use pycluster_protocol::proxy_link::{KEY_WAIT_ERROR, SHARING_LEASE_US};
use pycluster_resp::HALT_BYTE;

use crate::clients::{Admission, Session, SessionFlags, WaitReason};
use crate::server::Server;

/// How long a shared link may wait for a key. Most values are serialized sooner than the link is reconnected.
const SHARED_KEY_WAIT_US: u64 = 5_000;

impl Server {
    /// Makes a link the dedicated link of a new client, or of the existing client `id`. Returns false if this
    /// node has disconnected that client, or if the client already has a newer link.
    pub fn dedicate_link(&mut self, session: &mut Session, id: Option<u64>, age_us: u64) -> bool {
        if id.is_some_and(|id| !self.release_client_id(id, &session.address, age_us)) {
            return false;
        }
        session.id = id.unwrap_or_else(|| self.clients.dedicated.next_id(self.now.unix_us));
        self.clients.dedicated.insert(session.id, session.key, age_us);
        // The handshake has checked that a new client fits. A restored client was admitted earlier.
        self.clients.set_admission(session, Admission::Client);
        session.flags.insert(SessionFlags::DEDICATED_LINK | SessionFlags::MARKS_PUSHES);
        true
    }

    /// Returns whether hidden links may carry requests. A monitor or a pause must see each client separately.
    pub fn allows_hidden_links(&self) -> bool {
        let is_paused =
            self.waiting.pauses.client.is_some_and(|pause| pause.until_us > self.now.monotonic_us);
        self.monitoring.monitors.is_empty()
            && !is_paused
            && !self.replication.is_replica()
            && self.now.monotonic_us >= self.clients.dedicated.unshared_until_us
    }

    /// Returns whether `session` is a dedicated link, and this node is a replica only because it imports another
    /// server's data after REPLICAOF. It is still its shard's primary, so the proxy must not wait for another.
    pub fn imports_for(&self, session: &Session) -> bool {
        session.flags.contains(SessionFlags::DEDICATED_LINK)
            && self.listeners.serves_plain_port
            && self.replication.upstream.as_ref().is_some_and(|upstream| upstream.port != 0)
    }

    /// Closes the hidden links. Their proxies repeat the unanswered requests on the dedicated links.
    pub fn close_hidden_links(&mut self) {
        let hidden =
            self.clients.others().filter(|client| client.session.flags.contains(SessionFlags::HIDDEN_LINK));
        for key in hidden.map(|client| client.key).collect::<Vec<_>>() {
            self.clients.kill(key);
        }
    }

    /// Keeps the clients of killed dedicated links from using hidden links until their proxies notice.
    pub fn end_sharing_leases(&mut self) {
        self.clients.dedicated.unshared_until_us = self.now.monotonic_us + SHARING_LEASE_US;
        self.close_hidden_links();
    }

    /// Registers a client whose write waits for a large value or a migrating key.
    pub fn wait_for_key(&mut self, session: &Session) {
        let snapshots = &mut self.persistence.snapshots;
        snapshots.add_waiter(session.key);
        if session.flags.contains(SessionFlags::NO_KEY_WAIT) {
            snapshots.shared_link_deadline_us.get_or_insert(self.now.monotonic_us + SHARED_KEY_WAIT_US);
        }
    }

    /// Rejects the writes that have kept shared links waiting for a key. The proxy repeats each on its client's own link.
    #[inline]
    pub fn reject_overdue_key_waits(&mut self) {
        let (snapshots, now_us) = (&mut self.persistence.snapshots, self.now.monotonic_us);
        if snapshots.shared_link_deadline_us.take_if(|deadline_us| *deadline_us <= now_us).is_none() {
            return;
        }
        for key in &snapshots.waiting {
            if let Some(client) = self.clients.get_mut(*key)
                && client.session.flags.contains(SessionFlags::NO_KEY_WAIT)
                && client.session.waiting == WaitReason::Snapshot
            {
                client.session.waiting = WaitReason::No;
                client.session.flags.insert(SessionFlags::CLOSE_AFTER_REPLY | SessionFlags::INTERRUPTED);
                client.drop_input();
                client.reply.raw(&[&[HALT_BYTE], KEY_WAIT_ERROR, b"\r\n"].concat());
                self.clients.schedule_processing(*key);
            }
        }
    }

    /// Closes the link that a client's proxy has abandoned, if it is still open. Returns whether the client may
    /// continue on another link.
    fn release_client_id(&mut self, id: u64, address: &str, age_us: u64) -> bool {
        let Some((key, link_age_us)) = self.clients.dedicated.link_of(id) else {
            return !self.clients.dedicated.was_disconnected(id);
        };
        let unused_id = self.clients.next_id();
        let Some(session) = self.clients.get_mut(key).map(|client| &mut client.session) else { return false };
        let is_disconnected =
            session.flags.intersects(SessionFlags::KILLED | SessionFlags::CLOSE_AFTER_REPLY)
                && !session.flags.intersects(SessionFlags::RESUMABLE);
        // The network can deliver an abandoned link's requests after those of its replacement.
        if is_disconnected || session.address != address || age_us < link_age_us {
            return false;
        }
        // Blocked clients are indexed by their id.
        self.waiting.blocking.unblock(&mut self.changes, session);
        session.id = unused_id;
        self.clients.kill(key);
        true
    }
}
