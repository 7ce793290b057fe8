//! Dispatches key changes to WATCH, blocked clients, client-side caching and keyspace notifications.
//!
//! Every change to a key, whether by a command, expiry or eviction, ends up in [`Server::on_key_changed`].

use pycluster_config::EventClass;
use pycluster_store::keyspace::{Effect, HashedKey, Keyspace};
use pycluster_store::search::INDEXED_DB;

use super::Server;
use crate::changes::Change;
use crate::clients::TrackingId;

impl Server {
    /// Dispatches all changes recorded since the last call. `keyspace` must already reflect them.
    #[inline]
    pub fn dispatch_changes(&mut self, keyspace: &mut Keyspace) {
        if !self.changes.is_empty() || !keyspace.effects.is_empty() {
            self.publish_changes(keyspace);
        }
    }

    #[inline(never)]
    fn publish_changes(&mut self, keyspace: &mut Keyspace) {
        self.collect_side_effects(keyspace);
        let mut changes = self.changes.take();
        let mut is_invalidated = false;
        for change in changes.drain(..) {
            // Send a single invalidation for consecutive database flushes.
            let is_database_event = matches!(change, Change::Flushed { .. } | Change::Swapped { .. });
            if is_database_event && !is_invalidated {
                self.invalidate_all();
            }
            is_invalidated = is_database_event;
            match change {
                Change::Key { name, class, event, altered: true } => {
                    let author = self.tracking.running_client_id();
                    self.on_key_changed(name.db, class, event, &name.as_hashed_key(), author);
                }
                Change::Key { name, class, event, altered: false } => {
                    self.notify(name.db, class, event, &name.bytes);
                }
                Change::Effect(effect) => self.publish_effect(keyspace, effect),
                Change::Indexed { key } => keyspace.reindex(INDEXED_DB, &key),
                Change::Flushed { db } => self.on_database_changed(keyspace, db),
                Change::Swapped { first, second } => {
                    self.on_database_changed(keyspace, first);
                    self.on_database_changed(keyspace, second);
                }
            }
        }
        self.changes.recycle(changes);
        self.update_effect_recording(keyspace);
    }

    /// Collects side effects such as expiries, so that they are ordered before the next command's changes.
    pub fn collect_side_effects(&mut self, keyspace: &mut Keyspace) {
        if !keyspace.effects.is_empty() {
            self.replicate_effects(keyspace);
            self.stream.effects_replicated = 0;
            self.changes.record_effects(keyspace.effects.take());
        }
    }

    /// Dispatches a side effect. It has no author, even if it occurs during a client's command.
    fn publish_effect(&mut self, keyspace: &Keyspace, effect: Effect) {
        match effect {
            Effect::Expired { db, key } => {
                self.on_key_changed(db, EventClass::EXPIRED, "expired", &keyspace.hash_key(&key), None);
            }
            Effect::Evicted { db, key } => {
                self.on_key_changed(db, EventClass::EVICTED, "evicted", &keyspace.hash_key(&key), None);
            }
            Effect::FieldsExpired { db, key, emptied, .. } => {
                let key = keyspace.hash_key(&key);
                self.on_key_changed(db, EventClass::HASH, "hexpired", &key, None);
                if emptied {
                    self.notify(db, EventClass::GENERIC, "del", key.bytes);
                }
            }
            Effect::Missed { db, key } => self.notify(db, EventClass::KEY_MISS, "keymiss", &key),
            Effect::Created { db, key } => self.notify(db, EventClass::NEW, "new", &key),
        }
    }

    /// Signals that any key may have changed, so that watching, blocked and tracking clients are updated.
    pub(crate) fn on_keyspace_replaced(&mut self, keyspace: &mut Keyspace) {
        self.dispatch_changes(keyspace);
        self.fail_export(keyspace, "the keyspace was replaced during the export");
        self.reconcile_foreign_slots(keyspace);
        self.invalidate_all();
        for db in keyspace.database_numbers() {
            self.on_database_changed(keyspace, db);
        }
        self.update_effect_recording(keyspace);
    }

    fn on_key_changed(
        &mut self,
        db: usize,
        class: EventClass,
        event: &str,
        key: &HashedKey<'_>,
        author: Option<TrackingId>,
    ) {
        self.transactions.watches.touch(db, key);
        self.waiting.blocking.signal_key_ready(db, key);
        self.invalidate(key, author);
        self.notify(db, class, event, key.bytes);
    }

    /// Signals that a database was flushed or swapped.
    fn on_database_changed(&mut self, keyspace: &Keyspace, db: usize) {
        let now_ms = self.now.unix_ms();
        self.transactions.watches.touch_all(db, |name| {
            keyspace.database(db).find(&name.as_hashed_key()).is_some_and(|entry| !entry.is_expired(now_ms))
        });
        self.waiting.blocking.signal_all_keys_ready(db);
    }

    /// Configures which side effects the keyspace records, depending on the current consumers.
    pub(super) fn update_effect_recording(&self, keyspace: &mut Keyspace) {
        keyspace.effects.track_removals = self.changes.has_consumers() || self.stream.is_enabled();
        keyspace.effects.track_overwritten_expired =
            self.changes.is_class_published(EventClass::EXPIRED | EventClass::NEW);
        keyspace.effects.track_misses = self.changes.is_class_published(EventClass::KEY_MISS);
        keyspace.effects.track_creations = self.changes.is_class_published(EventClass::NEW);
        // Loaded keys belong to the primary, which may have renewed them since the file was written.
        keyspace.effects.accepts_local_writes = self.replication.is_replica()
            && !self.config.replication.read_only
            && !self.persistence.loading.is_active();
    }
}
