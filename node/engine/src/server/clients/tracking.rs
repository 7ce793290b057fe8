//! Client-side caching: sends invalidation messages for keys that clients have read.

use crate::clients::{ClientTracking, Session, SessionFlags, TrackingId};
use crate::keyspace::{HashedKey, Keyspace};
use crate::ownership::Topology;
use crate::resp::Push;
use crate::server::Server;
use crate::slot::SlotIndex;
use crate::tracking::{FORGOTTEN_AT_ONCE_MAX, Message, News, Readers, Recipient};

impl Server {
    /// Enables tracking for a client, or updates its options.
    pub fn track(&mut self, session: &mut Session, asked: ClientTracking, keyspace: &mut Keyspace) {
        let redirection = asked.redirection;
        self.tracking.begin(session, asked);
        if let Some(target) = redirection.and_then(|redirection| self.clients.get_mut(redirection.client)) {
            target.session.flags.insert(SessionFlags::TRACKING_TARGET);
        }
        self.changes.want_tracked(true);
        self.set_effects_recorded(keyspace);
    }

    /// Disables tracking for a client.
    pub fn end_tracking(&mut self, session: &mut Session) {
        self.tracking.end(session);
        self.changes.want_tracked(self.tracking.is_on());
    }

    /// Invalidates random keys while the tracking table exceeds `tracking-table-max-keys`.
    pub fn limit_tracked_keys(&mut self) {
        let max = usize::try_from(self.config.tracking_table_max_keys).unwrap_or(usize::MAX);
        let count = self.tracking.keys_len();
        if max == 0 || count <= max {
            return;
        }
        for _ in 0..FORGOTTEN_AT_ONCE_MAX.min(count - max) {
            let Some((name, readers)) = self.tracking.forget_any(self.rng.next_u64()) else { return };
            // The running client must be notified too, even with NOLOOP.
            self.tell_readers(&name, &readers, None);
        }
    }

    /// Invalidates a key for the clients that have read it or track a matching prefix.
    #[inline]
    pub fn invalidate(&mut self, key: &HashedKey<'_>) {
        if self.tracking.is_on() {
            self.invalidate_tracked(key);
        }
    }

    fn tell_readers(&mut self, key: &[u8], readers: &Readers, author: Option<TrackingId>) {
        let mut message = Message::new(Some(vec![key]));
        for id in readers.iter() {
            self.tell(id, &mut message, author);
        }
    }

    /// Sends the pending invalidations to BCAST clients.
    #[inline]
    pub fn broadcast_invalidations(&mut self) {
        if self.tracking.prefixes.has_news {
            self.broadcast_all();
        }
    }

    #[cold]
    fn broadcast_all(&mut self) {
        for News { clients, changed } in self.tracking.prefixes.take_news() {
            let mut all = Message::new(Some(changed.keys().map(|key| &**key).collect()));
            for id in clients {
                let omits = self.tracking.omits_own(id) && changed.values().any(|author| *author == Some(id));
                if !omits {
                    self.tell(id, &mut all, None);
                    continue;
                }
                let others = changed.iter().filter(|(_, author)| **author != Some(id));
                let others: Vec<&[u8]> = others.map(|(key, _)| &**key).collect();
                if !others.is_empty() {
                    self.tell(id, &mut Message::new(Some(others)), None);
                }
            }
        }
    }

    /// Invalidates all keys for all tracking clients.
    pub fn invalidate_all(&mut self) {
        if !self.tracking.is_on() {
            return;
        }
        self.tracking.forget_all();
        let mut message = Message::new(None);
        for id in self.tracking.ids() {
            self.tell(id, &mut message, None);
        }
    }

    /// Installs a new topology. If the node loses a slot or is demoted, all keys are invalidated, because
    /// clients could miss later changes.
    pub fn take_topology(&mut self, topology: Topology) {
        let old = std::mem::replace(&mut self.topology, topology);
        let is_lost = |slot| old.is_of_shard(slot) && !self.topology.is_of_shard(slot);
        let is_demoted = !old.is_replica() && self.topology.is_replica();
        if self.tracking.is_on() && (is_demoted || SlotIndex::all().any(is_lost)) {
            self.invalidate_all();
        }
    }

    fn invalidate_tracked(&mut self, key: &HashedKey<'_>) {
        let author = self.tracking.author();
        if let Some(readers) = self.tracking.changed(key) {
            self.tell_readers(key.bytes, &readers, author);
        }
    }

    /// Sends an invalidation to a client, or to its REDIRECT target.
    fn tell(&mut self, id: TrackingId, message: &mut Message<'_>, author: Option<TrackingId>) {
        match self.tracking.recipient(&mut self.clients, id, author) {
            Recipient::Nobody => {}
            Recipient::Client(client, protocol) => self.send_push(client, message.push(protocol)),
            Recipient::Lost { target_id, client } => {
                self.send_push(client, &Push::of_broken_redirection(target_id));
            }
        }
    }
}
