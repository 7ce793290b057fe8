//! The execution context of a running command.

use pycluster_config::EventClass;
use pycluster_protocol::{CommandError, CommandSpec, FirstKey};
use pycluster_resp::slot::SlotIndex;
use pycluster_resp::{Args, Reply, parse_i64};
use pycluster_server::Server;
use pycluster_server::acl::{Access, Request};
use pycluster_server::changes::Change;
use pycluster_server::clients::{Session, SessionFlags};
use pycluster_server::limits::memory as memory_limit;
use pycluster_store::keyspace::{HashedKey, Keys};
use pycluster_system::clock::Now;

/// `Ok` if the handler has written its reply; otherwise the error reply to send.
pub(crate) type CommandResult = Result<(), CommandError>;

/// The context passed to a command handler. The fields are separate borrows, so a value found in `keys` can
/// be written to `reply`.
pub struct Call<'a> {
    pub spec: &'static CommandSpec,
    /// The arguments. Index 0 is the command name, and index 1 is the subcommand of a container.
    pub args: Args<'a>,
    /// The selected database. Look keys up through this field, which handles expiry and access tracking.
    pub keys: Keys<'a>,
    pub reply: &'a mut Reply,
    pub session: &'a mut Session,
    pub server: &'a mut Server,
    /// The cached time of the current batch of requests.
    pub now: Now,
    /// In a cluster, the slot that all keys of the command share.
    pub slot: Option<SlotIndex>,
    /// The precomputed slot and hash of the first key. [`Call::key`] uses them.
    pub(crate) first_key: Option<FirstKey>,
    /// The number of changes counted by [`Call::record_change`]. A write command that leaves it at 0 has
    /// changed nothing.
    pub dirty: u64,
    /// The reply is an error that has already been counted in the error statistics.
    pub(crate) has_failed: bool,
    /// Whether the command's effects are replicated; see [`Call::replicate`].
    pub is_replicated: bool,
    /// The handler has supplied rewritten commands, which are replicated instead of the original arguments.
    pub(crate) has_custom_replication: bool,
}

impl<'a> Call<'a> {
    /// Returns the hashed key at argument `index`.
    #[inline(always)]
    pub fn key(&self, index: usize) -> HashedKey<'a> {
        let bytes = self.args.get(index);
        match self.first_key {
            Some(first) if first.index == index => HashedKey { bytes, slot: first.slot, hash: first.hash },
            _ => self.hash_key(bytes),
        }
    }

    /// Returns whether the client still has to authenticate.
    pub fn is_unauthenticated(&self) -> bool {
        self.server.access.is_unauthenticated(self.session)
    }

    /// Returns whether the client's user may read all keys with this command. This is required when the key
    /// names are not known in advance.
    pub(crate) fn may_read_all_keys(&self) -> bool {
        let (user, name) = (&self.session.user, self.spec.name.as_bytes());
        user.is_unrestricted()
            || self.server.commands.registry.find(name).is_some_and(|entry| {
                let databases = self.keys.keyspace.database_count();
                user.allows_with_all_keys(
                    &Request::new(entry, self.args, self.keys.db, databases),
                    Access::READ,
                )
            })
    }

    /// Hashes a key of this command, reusing the command's slot if it is known.
    #[inline]
    pub fn hash_key(&self, bytes: &'a [u8]) -> HashedKey<'a> {
        match self.slot {
            Some(slot) => self.keys.hash_key_in_slot(bytes, slot),
            None => self.keys.hash_key(bytes),
        }
    }

    /// Records a change to a key. Every write command must call this once for each key and event.
    #[inline]
    pub(crate) fn record_change(&mut self, class: EventClass, event: &'static str, key: &HashedKey<'_>) {
        self.record_change_in_db(self.keys.db, class, event, key);
    }

    /// Like [`Call::record_change`], but for a key in database `db`.
    #[inline]
    pub(crate) fn record_change_in_db(
        &mut self,
        db: usize,
        class: EventClass,
        event: &'static str,
        key: &HashedKey<'_>,
    ) {
        self.dirty += 1;
        if self.keys.keyspace.access_clock.tracks_modifications() {
            self.keys.keyspace.database_mut(db).mark_modified(key);
        }
        if self.has_change_listeners() {
            self.queue_event(db, class, event, key, true);
        }
    }

    /// Records an additional event for a change that is already counted, such as the expiry set on a newly
    /// stored value.
    #[inline]
    pub(crate) fn record_extra_event(&mut self, class: EventClass, event: &'static str, key: &HashedKey<'_>) {
        if self.has_change_listeners() {
            self.queue_event(self.keys.db, class, event, key, true);
        }
    }

    /// Counts a change and publishes its keyspace event, without signalling clients that watch or are blocked
    /// on the key.
    #[inline]
    pub(crate) fn record_change_without_signal(
        &mut self,
        class: EventClass,
        event: &'static str,
        key: &HashedKey<'_>,
    ) {
        self.dirty += 1;
        if self.has_change_listeners() {
            self.queue_event(self.keys.db, class, event, key, false);
        }
    }

    /// Counts a change that has no keyspace event but must still signal clients that watch the key.
    #[inline]
    pub(crate) fn record_change_without_event(&mut self, key: &HashedKey<'_>) {
        self.record_change(EventClass::empty(), "", key);
    }

    /// Records a change that affects entire databases.
    pub(crate) fn record_database_change(&mut self, change: Change) {
        if self.server.changes.has_consumers() {
            self.server.collect_side_effects(self.keys.keyspace);
            self.server.changes.record_database_event(change);
        }
    }

    /// Returns whether a client or a search index must learn of changes to keys.
    #[inline]
    fn has_change_listeners(&self) -> bool {
        // Without short-circuiting, both conditions together cost one branch.
        self.server.changes.has_consumers() | self.keys.keyspace.search.has_indexes()
    }

    // Not inlined, so that a change costs only one branch while nothing consumes events.
    #[inline(never)]
    fn queue_event(
        &mut self,
        db: usize,
        class: EventClass,
        event: &'static str,
        key: &HashedKey<'_>,
        signal_key: bool,
    ) {
        self.server.collect_side_effects(self.keys.keyspace);
        if !matches!(event, "expire" | "persist") && self.keys.keyspace.search.covers(db, key.bytes) {
            self.server.changes.record_indexed(key.bytes);
        }
        if self.session.flags.contains(SessionFlags::SLOT_IMPORT) {
            // No client can see a key that is still being imported, and the source node has already published
            // the event.
            return;
        }
        let tracked = signal_key && self.server.tracking.may_be_tracked(key);
        self.server.changes.record(db, class, event, key, signal_key, tracked);
    }

    /// Checks that a value may grow by `added_bytes` to `total_bytes`. A value that would fit only by
    /// evicting most other keys is rejected before any eviction.
    ///
    /// # Errors
    /// Redis's `OOM` error if there is not enough memory.
    #[inline]
    pub(crate) fn check_memory(&self, total_bytes: u64, added_bytes: u64) -> CommandResult {
        let fits = self.keys.is_replaying()
            || memory_limit::may_store(self.keys.keyspace, self.server, total_bytes, added_bytes);
        if fits { Ok(()) } else { Err(memory_limit::out_of_memory_error(self.server)) }
    }

    /// Like [`Call::check_memory`], for commands whose errors need not match Redis's text.
    ///
    /// # Errors
    /// An `OOM` error that names the requested size and the limit.
    #[inline]
    pub(crate) fn check_allocation(&self, total_bytes: u64, added_bytes: u64) -> CommandResult {
        self.check_memory(total_bytes, added_bytes).map_err(|_| {
            CommandError::new(memory_limit::refusal(
                self.keys.keyspace,
                self.server,
                total_bytes,
                added_bytes,
            ))
        })
    }

    /// Parses argument `index` as an integer.
    ///
    /// # Errors
    /// Redis's `value is not an integer or out of range`.
    #[inline]
    pub fn parse_integer(&self, index: usize) -> Result<i64, CommandError> {
        parse_i64(self.args.get(index)).ok_or(CommandError::NOT_AN_INTEGER)
    }

    /// Returns whether argument `index` equals `keyword`, ignoring case.
    #[inline]
    pub(crate) fn is_keyword(&self, index: usize, keyword: &str) -> bool {
        self.args.get(index).eq_ignore_ascii_case(keyword.as_bytes())
    }
}
