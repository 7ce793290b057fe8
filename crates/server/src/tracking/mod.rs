//! Client-side caching: tracks the keys that clients have read and finds the recipients of invalidation
//! messages.
//!
//! By default the server records the keys that a client reads, by name only and regardless of the database.
//! The client gets one invalidation on the next change of each key. With BCAST nothing is recorded: the
//! client gets invalidations for all keys with its prefixes at the end of each batch of requests. Changes
//! arrive here from `settle`, like those for WATCH and blocked clients.

mod broadcast;
mod message;
mod readers;
mod recipients;

use crate::clients::{ClientTracking, Redirection, TrackingId, TrackingMode};

pub(crate) use broadcast::PrefixInvalidation;
pub(crate) use message::{InvalidationMessage, PostponedInvalidation};
pub(crate) use readers::Readers;
pub(crate) use recipients::Recipient;

use std::collections::HashMap;

use pycluster_protocol::{CommandSpec, FirstKey, Flags, Group, for_each_key};
use pycluster_resp::{Args, Protocol};
use pycluster_store::keyspace::{HashedKey, Keyspace};
use pycluster_store::segmented::{Hashed, SegmentedTable};

use crate::clients::{ClientKey, Session, SessionFlags};
use broadcast::Prefixes;
use recipients::push_protocol;

/// Maximum number of keys evicted at once when the table exceeds `tracking-table-max-keys`.
pub(crate) const EVICTIONS_PER_STEP_MAX: usize = 100;

/// The part of a client's tracking state that is needed to route invalidations.
#[derive(Clone, Copy, Debug)]
struct Tracker {
    client: ClientKey,
    no_loop: bool,
    redirection: Option<Redirection>,
    /// The redirect target has disconnected, and an invalidation was lost.
    is_broken: bool,
}

/// A tracked key and the clients that have read it.
#[derive(Debug)]
struct TrackedKey {
    hash: u64,
    name: Box<[u8]>,
    readers: Readers,
}

impl Hashed for TrackedKey {
    fn hash(&self) -> u64 {
        self.hash
    }
}

/// The running client, if it uses tracking or is a redirect target. This field is needed because the running
/// client is temporarily absent from the client table.
#[derive(Clone, Copy, Debug)]
pub struct RunningClient {
    client: ClientKey,
    id: Option<TrackingId>,
    protocol: Protocol,
    is_subscriber: bool,
}

/// The tracking table: tracked keys, prefixes and clients.
#[derive(Debug, Default)]
pub struct Tracking {
    last_id: TrackingId,
    trackers: HashMap<TrackingId, Tracker>,
    keys: SegmentedTable<TrackedKey>,
    /// The total number of (key, client) pairs.
    items: usize,
    /// The BCAST prefixes.
    pub prefixes: Prefixes,
    /// The invalidations to send at the end of the batch, because their recipients were checked out.
    pub(crate) postponed: Vec<PostponedInvalidation>,
    writer: Option<RunningClient>,
    /// Whether any redirection has ever broken. This is rare, so the flag usually saves a lookup.
    has_broken: bool,
    /// Whether any client has ever used REDIRECT.
    has_redirected: bool,
}

impl Tracking {
    /// Returns the number of tracking clients.
    pub fn client_count(&self) -> usize {
        self.trackers.len()
    }

    /// Returns the number of tracked keys.
    pub fn key_count(&self) -> usize {
        self.keys.len()
    }

    /// Returns the total number of (key, client) pairs.
    pub fn item_count(&self) -> usize {
        self.items
    }

    /// Returns the number of BCAST prefixes.
    pub(crate) fn prefix_count(&self) -> usize {
        self.prefixes.len()
    }

    /// Returns whether any client uses tracking.
    #[inline]
    pub fn is_active(&self) -> bool {
        !self.trackers.is_empty()
    }

    /// Returns whether any invalidation waits for the end of the batch.
    #[inline]
    pub(crate) fn has_pending(&self) -> bool {
        self.prefixes.has_pending() || !self.postponed.is_empty()
    }

    /// Returns whether a change to `key` may need an invalidation.
    #[inline]
    pub fn may_be_tracked(&self, key: &HashedKey<'_>) -> bool {
        !self.prefixes.is_empty() || self.keys.find(key.hash, |tracked| *tracked.name == *key.bytes).is_some()
    }

    /// Returns whether a client's redirect target has disconnected.
    pub fn is_redirect_broken(&self, id: TrackingId) -> bool {
        self.has_broken && self.trackers.get(&id).is_some_and(|tracker| tracker.is_broken)
    }

    fn track_key(&mut self, key: &HashedKey<'_>, reader: TrackingId) {
        let Self { keys, trackers, items, .. } = self;
        let make = || TrackedKey { hash: key.hash, name: key.bytes.into(), readers: Readers::default() };
        let (tracked, _) = keys.find_or_insert(key.hash, |tracked| *tracked.name == *key.bytes, make);
        let before = tracked.readers.count();
        tracked.readers.insert(reader, |id| trackers.contains_key(&id));
        *items = *items + tracked.readers.count() - before;
    }

    /// Handles a changed key: removes it from the table and returns its readers. BCAST clients are notified
    /// at the end of the batch.
    pub fn invalidate(&mut self, key: &HashedKey<'_>, author: Option<TrackingId>) -> Option<Readers> {
        if !self.prefixes.is_empty() {
            self.prefixes.record_change(key.bytes, author);
        }
        let removed = self.keys.remove(key.hash, |tracked| *tracked.name == *key.bytes)?;
        self.items -= removed.readers.count();
        Some(removed.readers)
    }

    /// Evicts a random key from the table and returns its name and readers.
    pub(crate) fn evict_random(&mut self, random: u64) -> Option<(Box<[u8]>, Readers)> {
        let removed = self.keys.remove_random(random)?;
        self.items -= removed.readers.count();
        Some((removed.name, removed.readers))
    }

    /// Returns the tracking id of the running client, if it uses tracking.
    pub(crate) fn running_client_id(&self) -> Option<TrackingId> {
        self.writer.and_then(|writer| writer.id)
    }

    /// Returns the ids of all tracking clients.
    pub fn ids(&self) -> Vec<TrackingId> {
        self.trackers.keys().copied().collect()
    }

    /// Enables tracking for a client, or updates its options.
    pub fn enable(&mut self, session: &mut Session, mut options: ClientTracking) {
        match &session.tracking {
            Some(known) => options.id = known.id,
            None => {
                self.last_id = self.last_id.wrapping_add(1);
                options.id = self.last_id;
            }
        }
        let ClientTracking { id, no_loop, redirection, .. } = options;
        self.has_redirected |= redirection.is_some();
        self.trackers.insert(id, Tracker { client: session.key, no_loop, redirection, is_broken: false });
        options.prefixes.iter().for_each(|prefix| self.prefixes.add(prefix, id));
        session.tracking = Some(Box::new(options));
        session.flags.remove(SessionFlags::TRACKING_BROKEN_REDIRECT);
        session.flags.insert(SessionFlags::TRACKING);
    }

    /// Disables tracking for a client. Its entries are removed lazily, when their keys change.
    pub fn disable(&mut self, session: &mut Session) {
        session.flags.remove(SessionFlags::TRACKING | SessionFlags::TRACKING_BROKEN_REDIRECT);
        let Some(known) = session.tracking.take() else { return };
        self.trackers.remove(&known.id);
        known.prefixes.iter().for_each(|prefix| self.prefixes.remove(prefix, known.id));
        if !self.is_active() {
            self.clear_keys();
        }
    }

    /// Records the start of a command from a tracking client or redirect target.
    pub fn begin_command(&mut self, session: &Session, protocol: Protocol) {
        self.writer = Some(RunningClient {
            client: session.key,
            id: session.tracking.as_ref().map(|tracking| tracking.id),
            protocol: push_protocol(session, protocol),
            is_subscriber: session.flags.contains(SessionFlags::SUBSCRIBED),
        });
    }

    /// Records the end of the command. CLIENT CACHING applied only to that command, or to its transaction.
    pub fn end_command(&mut self, session: &mut Session, spec: &CommandSpec) {
        self.writer = None;
        if session.tracking.as_ref().is_some_and(|tracking| self.is_redirect_broken(tracking.id)) {
            session.flags.insert(SessionFlags::TRACKING_BROKEN_REDIRECT);
        }
        if let Some(tracking) = &mut session.tracking
            && tracking.caching
            && !session.flags.contains(SessionFlags::MULTI)
            && !spec.name.starts_with("client|")
            && !(spec.name == "asking" && session.flags.contains(SessionFlags::TRACKING_LINK))
        {
            tracking.caching = false;
        }
    }

    /// Records the keys that a client has read with the command that just ran.
    pub fn track_reads(
        &mut self,
        session: &Session,
        keyspace: &Keyspace,
        spec: &CommandSpec,
        args: Args<'_>,
        first_key: Option<FirstKey>,
    ) {
        let Some(options) = &session.tracking else { return };
        // Scripts are skipped because the commands that they call are tracked individually.
        let is_wanted = match options.mode {
            TrackingMode::Read => true,
            TrackingMode::OptIn => options.caching,
            TrackingMode::OptOut => !options.caching,
            TrackingMode::Broadcast => false,
        };
        if !is_wanted
            || !spec.flags.contains(Flags::READONLY)
            || spec.flags.contains(Flags::PUBSUB)
            || spec.group == Group::Scripting
        {
            return;
        }
        // If the keys cannot be extracted, the command read nothing.
        let _ = for_each_key(spec, args, |_, index| {
            let bytes = args.get(index);
            let key = match first_key.filter(|key| key.index == index) {
                Some(FirstKey { slot, hash, .. }) => HashedKey { bytes, slot, hash },
                None => keyspace.hash_key(bytes),
            };
            self.track_key(&key, options.id);
        });
    }

    /// Clears the tracked keys. A large table is freed on another thread, because freeing a million keys is
    /// slow.
    pub(crate) fn clear_keys(&mut self) {
        self.items = 0;
        let keys = std::mem::take(&mut self.keys);
        if keys.len() > EVICTIONS_PER_STEP_MAX {
            let freeing = std::thread::Builder::new().name("pycluster-free".to_owned());
            // If the thread cannot be spawned, the keys are dropped here instead.
            let _ = freeing.spawn(move || drop(keys));
        }
    }
}
