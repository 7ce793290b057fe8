//! Collects keyspace changes for WATCH, blocked clients and keyspace notifications.

mod blocking;
mod watches;

pub(crate) use blocking::BlockedClients;
pub use blocking::{UNBLOCKED_ERROR, UnblockReason, Wait};
pub(crate) use watches::Watches;

use pycluster_config::EventClass;
use pycluster_store::keyspace::{Effect, HashedKey};
use pycluster_store::segmented::{KeyName, SegmentedTable};

/// An event buffer with a larger capacity than this is freed instead of reused.
const RECYCLED_CAPACITY_MAX: usize = 256;

/// A keyspace event.
#[derive(Clone, Debug)]
pub enum Change {
    /// A key was modified or deleted. If `altered` is false, the event does not affect watching or blocked
    /// clients.
    Key { name: KeyName, class: EventClass, event: &'static str, altered: bool },
    /// An expiry, an eviction or another side effect that the command did not request.
    Effect(Effect),
    /// A key that a search index covers was modified or deleted.
    Indexed { key: Box<[u8]> },
    /// A database was flushed.
    Flushed { db: usize },
    /// Two databases were swapped.
    Swapped { first: usize, second: usize },
}

/// The events of the running command, in order. They are collected only while there is a consumer.
#[derive(Debug, Default)]
pub struct Changes {
    /// Whether there is any consumer. While false, a change costs a single branch.
    wanted: bool,
    /// Whether any client uses key tracking. [`crate::tracking::Tracking`] knows which keys are tracked.
    tracked: bool,
    /// Event classes that are published for all keys.
    classes: EventClass,
    /// Hashes of the keys that clients watch or block on, each with a reference count.
    keys: SegmentedTable<(u64, usize)>,
    list: Vec<Change>,
}

impl Changes {
    /// Records a key event. Call only while events [have consumers](Self::has_consumers). If `altered` is
    /// false, the event is only published. `tracked` means that a client may have cached the key.
    pub fn record(
        &mut self,
        db: usize,
        class: EventClass,
        event: &'static str,
        key: &HashedKey<'_>,
        altered: bool,
        tracked: bool,
    ) {
        if tracked
            || self.classes.intersects(class)
            || self.keys.find(key.hash, |(hash, _)| *hash == key.hash).is_some()
        {
            self.list.push(Change::Key { name: KeyName::new(db, key), class, event, altered });
        }
    }

    /// Records an event that affects whole databases. Call only while events [have
    /// consumers](Self::has_consumers).
    pub fn record_database_event(&mut self, change: Change) {
        self.list.push(change);
    }

    /// Records that the search indexes must be updated for `key` when the command has finished.
    pub fn record_indexed(&mut self, key: &[u8]) {
        if !matches!(self.list.last(), Some(Change::Indexed { key: last }) if **last == *key) {
            self.list.push(Change::Indexed { key: key.into() });
        }
    }

    /// Records side effects, which precede the next recorded event.
    pub(crate) fn record_effects(&mut self, effects: Vec<Effect>) {
        self.list.extend(effects.into_iter().map(Change::Effect));
    }

    /// Returns whether events have any consumer.
    #[inline]
    pub fn has_consumers(&self) -> bool {
        self.wanted
    }

    /// Returns whether events of this class are published for all keys.
    #[inline]
    pub(crate) fn is_class_published(&self, class: EventClass) -> bool {
        self.classes.intersects(class)
    }

    /// Sets the classes whose events are collected for all keys.
    pub(crate) fn set_published_classes(&mut self, classes: EventClass) {
        self.classes = classes;
        self.update_has_consumers();
    }

    /// Sets whether each change is checked against the keys that clients have cached.
    pub(crate) fn set_tracking_enabled(&mut self, tracked: bool) {
        self.tracked = tracked;
        self.update_has_consumers();
    }

    /// Collects events for keys with this hash. Reference-counted: each call needs a matching
    /// [`Changes::unregister_key`].
    pub(crate) fn register_key(&mut self, hash: u64) {
        self.keys.find_or_insert(hash, |(other, _)| *other == hash, || (hash, 0)).0.1 += 1;
        self.update_has_consumers();
    }

    /// Undoes one call to [`Changes::register_key`].
    pub(crate) fn unregister_key(&mut self, hash: u64) {
        if let Some((_, count)) = self.keys.find_mut(hash, |(other, _)| *other == hash) {
            *count -= 1;
            if *count == 0 {
                self.keys.remove(hash, |(other, _)| *other == hash);
            }
        }
        self.update_has_consumers();
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.list.is_empty()
    }

    /// Takes the events recorded since the last call.
    pub fn take(&mut self) -> Vec<Change> {
        std::mem::take(&mut self.list)
    }

    /// Recycles a buffer returned by [`Changes::take`].
    pub(crate) fn recycle(&mut self, mut list: Vec<Change>) {
        if self.list.capacity() == 0 && list.capacity() <= RECYCLED_CAPACITY_MAX {
            list.clear();
            self.list = list;
        }
    }

    fn update_has_consumers(&mut self) {
        self.wanted = !self.keys.is_empty() || !self.classes.is_empty() || self.tracked;
    }
}
