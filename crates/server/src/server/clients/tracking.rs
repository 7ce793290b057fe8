//! Client-side caching: sends invalidation messages for keys that clients have read.

use pycluster_resp::slot::SlotIndex;
use pycluster_resp::{Protocol, Push};
use pycluster_store::keyspace::{HashedKey, Keyspace};

use crate::clients::{ClientTracking, Session, SessionFlags, TrackingId};
use crate::cluster::ownership::Topology;
use crate::server::Server;
use crate::tracking::{
    EVICTIONS_PER_STEP_MAX, InvalidationMessage, PostponedInvalidation, PrefixInvalidation, Readers,
    Recipient,
};

impl Server {
    /// Enables tracking for a client, or updates its options.
    pub fn enable_tracking(
        &mut self,
        session: &mut Session,
        options: ClientTracking,
        keyspace: &mut Keyspace,
    ) {
        let redirection = options.redirection;
        self.tracking.enable(session, options);
        if let Some(target) = redirection.and_then(|redirection| self.clients.get_mut(redirection.client)) {
            target.session.flags.insert(SessionFlags::TRACKING_TARGET);
        }
        self.changes.set_tracking_enabled(true);
        self.update_effect_recording(keyspace);
    }

    /// Disables tracking for a client.
    pub fn disable_tracking(&mut self, session: &mut Session) {
        self.tracking.disable(session);
        self.changes.set_tracking_enabled(self.tracking.is_active());
    }

    /// Invalidates random keys while the tracking table exceeds `tracking-table-max-keys`.
    pub fn limit_tracked_keys(&mut self) {
        let max = usize::try_from(self.config.tracking_table_max_keys).unwrap_or(usize::MAX);
        let count = self.tracking.key_count();
        if max == 0 || count <= max {
            return;
        }
        for _ in 0..EVICTIONS_PER_STEP_MAX.min(count - max) {
            let Some((name, readers)) = self.tracking.evict_random(self.rng.next_u64()) else { return };
            // The running client must be notified too, even with NOLOOP.
            self.invalidate_for_readers(&name, &readers, None);
        }
    }

    /// Invalidates a key for the clients that have read it or track a matching prefix. NOLOOP applies only to
    /// `author`.
    #[inline]
    pub(crate) fn invalidate(&mut self, key: &HashedKey<'_>, author: Option<TrackingId>) {
        if self.tracking.is_active() {
            self.invalidate_tracked(key, author);
        }
    }

    fn invalidate_for_readers(&mut self, key: &[u8], readers: &Readers, author: Option<TrackingId>) {
        let mut message = InvalidationMessage::new(Some(vec![key]));
        for id in readers.iter() {
            self.send_invalidation(id, &mut message, author);
        }
    }

    /// Sends the postponed invalidations, and the pending ones of BCAST clients.
    #[inline]
    pub fn send_pending_invalidations(&mut self) {
        if self.tracking.has_pending() {
            self.send_postponed_invalidations();
            self.send_prefix_invalidations();
        }
    }

    /// Returns whether an invalidation or another push message waits for the end of a batch.
    #[inline]
    pub fn has_pending_pushes(&self) -> bool {
        self.tracking.has_pending() || self.pubsub.has_pending_pushes()
    }

    #[cold]
    fn send_postponed_invalidations(&mut self) {
        for postponed in std::mem::take(&mut self.tracking.postponed) {
            self.send_invalidation(postponed.id, &mut postponed.message(), None);
        }
    }

    #[cold]
    fn send_prefix_invalidations(&mut self) {
        for PrefixInvalidation { clients, changed } in self.tracking.prefixes.take_pending() {
            let mut all = InvalidationMessage::new(Some(changed.keys().map(|key| &**key).collect()));
            for id in clients {
                let skips_own_changes =
                    self.tracking.has_no_loop(id) && changed.values().any(|author| *author == Some(id));
                if !skips_own_changes {
                    self.send_invalidation(id, &mut all, None);
                    continue;
                }
                let others = changed.iter().filter(|(_, author)| **author != Some(id));
                let others: Vec<&[u8]> = others.map(|(key, _)| &**key).collect();
                if !others.is_empty() {
                    self.send_invalidation(id, &mut InvalidationMessage::new(Some(others)), None);
                }
            }
        }
    }

    /// Invalidates all keys for all tracking clients.
    pub(crate) fn invalidate_all(&mut self) {
        if !self.tracking.is_active() {
            return;
        }
        self.tracking.clear_keys();
        let mut message = InvalidationMessage::new(None);
        for id in self.tracking.ids() {
            self.send_invalidation(id, &mut message, None);
        }
    }

    /// Invalidates all keys that are tracked by or redirected to a proxy's client, after it has been restored on a
    /// new link.
    pub fn invalidate_after_restore(&mut self, session: &mut Session, protocol: Protocol) {
        self.tracking.begin_command(session, protocol);
        let mut message = InvalidationMessage::new(None);
        for id in self.tracking.reconnect(&mut self.clients, session) {
            self.send_invalidation(id, &mut message, None);
        }
        self.tracking.end_request();
    }

    /// Installs a new topology. If the node loses a slot or is demoted, all keys are invalidated, because
    /// clients could miss later changes.
    pub fn set_topology(&mut self, topology: Topology) {
        let old = std::mem::replace(&mut self.ownership.topology, topology);
        self.record_home_change(old.shard_slots());
        let new = &self.ownership.topology;
        if old.shard_slots() != new.shard_slots() || !old.open_slots().eq(new.open_slots()) {
            self.ownership.slots_version = self.ownership.slots_version.wrapping_add(1);
        }
        let is_lost = |slot| old.is_owned_by_shard(slot) && !self.ownership.topology.is_owned_by_shard(slot);
        let is_demoted = !old.is_replica() && self.ownership.topology.is_replica();
        if self.tracking.is_active() && (is_demoted || SlotIndex::all().any(is_lost)) {
            self.invalidate_all();
        }
    }

    fn invalidate_tracked(&mut self, key: &HashedKey<'_>, author: Option<TrackingId>) {
        if let Some(readers) = self.tracking.invalidate(key, author) {
            self.invalidate_for_readers(key.bytes, &readers, author);
        }
    }

    /// Sends an invalidation to a client, or to its REDIRECT target.
    fn send_invalidation(
        &mut self,
        id: TrackingId,
        message: &mut InvalidationMessage<'_>,
        author: Option<TrackingId>,
    ) {
        match self.tracking.recipient(&mut self.clients, id, author) {
            Recipient::Skip => {}
            Recipient::CheckedOut => self.tracking.postponed.push(PostponedInvalidation::new(id, message)),
            Recipient::Client(client, protocol) => self.send_push(client, message.encoded_for(protocol)),
            Recipient::BrokenRedirect { target_id, client } => {
                self.send_push(client, &Push::broken_redirection(target_id));
            }
        }
    }
}
