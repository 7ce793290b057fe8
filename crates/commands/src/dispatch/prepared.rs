//! Prepares requests before they run: command lookup, key hashing and memory prefetching.

use pycluster_protocol::{Entry, FirstKey, Flags};
use pycluster_resp::Args;
use pycluster_server::Core;
use pycluster_server::clients::Session;
use pycluster_store::keyspace::{Database, HashedKey};
use pycluster_store::once::TOKEN_ARGS;

/// The data computed before a request runs: its command table entry and the slot and hash of its first key.
#[derive(Clone, Copy, Debug)]
pub struct PreparedRequest {
    pub(super) entry: Option<Entry>,
    pub(super) first_key: Option<FirstKey>,
    /// The request is larger than the memory limit, so the parser has discarded the excess.
    pub(super) is_truncated: bool,
    /// The request is an ONCE, and the other fields describe the command that it wraps.
    pub(super) has_token: bool,
}

impl PreparedRequest {
    /// Sets whether the request was truncated.
    #[inline]
    pub fn with_truncated(self, is_truncated: bool) -> Self {
        Self { is_truncated, ..self }
    }

    /// Returns the slot and hash of the first key. The name is empty, because prefetching compares no keys.
    #[inline(always)]
    fn prefetch_key(&self) -> Option<HashedKey<'static>> {
        self.first_key.map(|FirstKey { slot, hash, .. }| HashedKey { bytes: &[], slot, hash })
    }

    /// Returns the arguments and the prepared data of the command that ONCE wraps.
    #[inline]
    pub(super) fn unwrap_token<'a>(&self, args: Args<'a>) -> (Args<'a>, Self) {
        let first_key = self.first_key.map(|key| FirstKey { index: key.index - TOKEN_ARGS, ..key });
        (args.skip(TOKEN_ARGS), Self { first_key, has_token: false, ..*self })
    }
}

/// Looks up a request's command, hashes its first key, and prefetches the table of that key's slot.
///
/// Pipelined requests are prepared in batches so that their cache misses overlap.
#[inline(always)]
pub fn prepare(core: &Core, session: &Session, args: Args<'_>) -> PreparedRequest {
    let mut entry = core.server.commands.find(session, args.get(0));
    let mut first_key = entry.and_then(|entry| entry.spec.first_key_index);
    let has_token = first_key.is_none() && entry.is_some_and(|entry| entry.spec.has_token(args));
    if has_token {
        entry = core.server.commands.find(session, args.get(TOKEN_ARGS));
        first_key = entry.and_then(|entry| entry.spec.first_key_index).map(|index| index + TOKEN_ARGS);
    }
    let first_key = first_key.filter(|index| *index < args.len());
    let first_key = first_key.map(|index| {
        let key = core.keyspace.hash_key(args.get(index));
        core.keyspace.database(session.db).prefetch_table(key.slot);
        FirstKey { index, slot: key.slot, hash: key.hash }
    });
    PreparedRequest { entry, first_key, is_truncated: false, has_token }
}

/// Prefetches the key's hash table cells. This is the second stage, run once the prefetch of [`prepare`] has
/// had time to complete.
#[inline(always)]
pub fn prefetch_cells(database: &Database, prepared: &PreparedRequest) {
    if let Some(key) = prepared.prefetch_key() {
        database.prefetch(&key);
    }
}

/// Prefetches the key's entry, or the space for a new entry. This is the third stage.
#[inline(always)]
pub fn prefetch_entry(core: &Core, database: &Database, prepared: &PreparedRequest) {
    if let Some(key) = prepared.prefetch_key() {
        let may_add = || prepared.entry.is_some_and(|entry| entry.spec.flags.contains(Flags::DENYOOM));
        if !database.prefetch_entry(&key) && may_add() {
            database.prefetch_insert(&key);
            core.keyspace.access_clock.prefetch(key.hash);
        }
    }
}
