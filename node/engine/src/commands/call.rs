//! One command while it runs.

use crate::acl::{Access, Request};
use crate::changes::Change;
use crate::clients::{Session, SessionFlags};
use crate::clock::Now;
use crate::command_table::{CommandError, CommandSpec, FirstKey};
use crate::config::EventClass;
use crate::keyspace::{HashedKey, Keys};
use crate::memory_limit;
use crate::resp::{Args, Reply, parse_i64};
use crate::server::Server;
use crate::slot::SlotIndex;

/// A command either wrote its reply, or gives the error to write.
pub type CommandResult = Result<(), CommandError>;

/// What a handler works with. The fields are borrowed apart, so that a value found in `keys` can be written to `reply`.
pub struct Call<'a> {
    pub spec: &'static CommandSpec,
    /// The arguments, the command's name at 0 (a container's subcommand at 1).
    pub args: Args<'a>,
    /// The selected database; look keys up here, so that expiry and access are taken care of.
    pub keys: Keys<'a>,
    pub reply: &'a mut Reply,
    pub session: &'a mut Session,
    pub server: &'a mut Server,
    /// The time as of this batch of requests.
    pub now: Now,
    /// In a cluster, the slot that all keys of the command share.
    pub slot: Option<SlotIndex>,
    /// The first key's hashes; take keys from [`Call::key`], which knows.
    pub first_key: Option<FirstKey>,
    /// Number of changes made to the data, as [`Call::changed`] counts them; a write command that leaves it at 0
    /// changed nothing.
    pub dirty: u64,
    /// The reply is an error, which was counted where it arose.
    pub has_failed: bool,
    /// Whether what the command does is replicated; see [`Call::replicate`].
    pub is_replicated: bool,
    /// The command has given other words to replicate than its own.
    pub replicates_itself: bool,
}

impl<'a> Call<'a> {
    /// The key in argument `index`, hashed.
    #[inline(always)]
    pub fn key(&self, index: usize) -> HashedKey<'a> {
        let bytes = self.args.get(index);
        match self.first_key {
            Some(first) if first.index == index => HashedKey { bytes, slot: first.slot, hash: first.hash },
            _ => self.hash_key(bytes),
        }
    }

    /// True while the client has yet to say the password.
    pub fn is_unauthenticated(&self) -> bool {
        self.server.access.is_unauthenticated(self.session)
    }

    /// Whether the client's user may read every key with this command, as it has to where their names can't be known.
    pub fn may_read_all_keys(&self) -> bool {
        let (user, name) = (&self.session.user, self.spec.name.as_bytes());
        user.is_unrestricted()
            || self.server.commands.find(name).is_some_and(|entry| {
                let databases = self.keys.keyspace.database_count();
                user.may_with_all_keys(&Request::new(entry, self.args, self.keys.db, databases), Access::READ)
            })
    }

    /// A key of this command, hashed.
    #[inline]
    pub fn hash_key(&self, bytes: &'a [u8]) -> HashedKey<'a> {
        match self.slot {
            Some(slot) => self.keys.key_in_slot(bytes, slot),
            None => self.keys.key(bytes),
        }
    }

    /// Tell that a key was changed: every command does, once for each key and event.
    #[inline]
    pub fn changed(&mut self, class: EventClass, event: &'static str, key: &HashedKey<'_>) {
        self.changed_in(self.keys.db, class, event, key);
    }

    /// The same in another database than the selected one.
    #[inline]
    pub fn changed_in(&mut self, db: usize, class: EventClass, event: &'static str, key: &HashedKey<'_>) {
        self.dirty += 1;
        if self.keys.keyspace.access_clock.tracks_changes() {
            self.keys.keyspace.database_mut(db).mark_changed(key);
        }
        if self.server.changes.are_wanted() {
            self.note(db, class, event, key, true);
        }
    }

    /// Note a second event of a change that was counted already, such as the expiry of a value just stored.
    #[inline]
    pub fn noted(&mut self, class: EventClass, event: &'static str, key: &HashedKey<'_>) {
        if self.server.changes.are_wanted() {
            self.note(self.keys.db, class, event, key, true);
        }
    }

    /// Count a change that clients watching or waiting for the key need not notice, and publish its event.
    #[inline]
    pub fn notified(&mut self, class: EventClass, event: &'static str, key: &HashedKey<'_>) {
        self.dirty += 1;
        if self.server.changes.are_wanted() {
            self.note(self.keys.db, class, event, key, false);
        }
    }

    /// Count a change that has no event to be published, but concerns clients that watch the key.
    #[inline]
    pub fn altered(&mut self, key: &HashedKey<'_>) {
        self.changed(EventClass::empty(), "", key);
    }

    /// Note what happened to whole databases.
    pub fn changed_all(&mut self, change: Change) {
        if self.server.changes.are_wanted() {
            self.server.take_effects(self.keys.keyspace);
            self.server.changes.note_all(change);
        }
    }

    // Out of line: while events are not needed, a change is to cost one test and no more.
    #[inline(never)]
    fn note(
        &mut self,
        db: usize,
        class: EventClass,
        event: &'static str,
        key: &HashedKey<'_>,
        altered: bool,
    ) {
        self.server.take_effects(self.keys.keyspace);
        if self.session.flags.contains(SessionFlags::SLOT_IMPORT) {
            // Nobody knows the key here, and the node that sends it has published the event.
            return;
        }
        let tracked = altered && self.server.tracking.wants(key);
        self.server.changes.note(db, class, event, key, altered, tracked);
    }

    /// See that a value may have `total_bytes`, of which `added_bytes` are new: one that fits only if most others go is
    /// refused before any of them does.
    ///
    /// # Errors
    /// Redis's error when too much memory is in use.
    #[inline]
    pub fn check_room(&self, total_bytes: u64, added_bytes: u64) -> CommandResult {
        let has_room = self.keys.are_done_again()
            || memory_limit::may_store(self.keys.keyspace, self.server, total_bytes, added_bytes);
        if has_room { Ok(()) } else { Err(CommandError::OUT_OF_MEMORY) }
    }

    /// Argument `index` as an integer.
    ///
    /// # Errors
    /// Redis's `value is not an integer or out of range`.
    #[inline]
    pub fn integer(&self, index: usize) -> Result<i64, CommandError> {
        parse_i64(self.args.get(index)).ok_or(CommandError::NOT_AN_INTEGER)
    }

    /// True when argument `index` is this word, in upper or lower case.
    #[inline]
    pub fn is_word(&self, index: usize, word: &str) -> bool {
        self.args.get(index).eq_ignore_ascii_case(word.as_bytes())
    }
}
