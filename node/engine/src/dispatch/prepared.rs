//! Prepares requests before they run: command lookup, key hashing and memory prefetching.

use crate::clients::Session;
use crate::command_table::{Entry, FirstKey, Flags};
use crate::keyspace::HashedKey;
use crate::resp::Args;
use crate::server::Core;

/// The data computed before a request runs: its command table entry and the slot and hash of its first key.
#[derive(Clone, Copy, Debug)]
pub struct PreparedRequest {
    pub(super) entry: Option<Entry>,
    pub(super) first_key: Option<FirstKey>,
    /// The request is larger than the memory limit, so the parser has discarded the excess.
    pub(super) is_truncated: bool,
}

impl PreparedRequest {
    /// Sets whether the request was truncated.
    #[inline]
    pub fn with_truncated(self, is_truncated: bool) -> Self {
        Self { is_truncated, ..self }
    }
}

/// Looks up a request's command, hashes its first key, and prefetches the table of that key's slot.
///
/// Pipelined requests are prepared in batches so that their cache misses overlap.
#[inline(always)]
pub fn prepare(core: &Core, session: &Session, args: Args<'_>) -> PreparedRequest {
    let entry = core.server.commands.find(session, args.get(0));
    let first_key = entry.and_then(|entry| entry.spec.first_key_index).filter(|index| *index < args.len());
    let first_key = first_key.map(|index| {
        let key = core.keyspace.hash_key(args.get(index));
        core.keyspace.database(session.db).prefetch_table(key.slot);
        FirstKey { index, slot: key.slot, hash: key.hash }
    });
    PreparedRequest { entry, first_key, is_truncated: false }
}

/// Prefetches the key's hash table cells. This is the second stage, run once the prefetch of [`prepare`] has
/// had time to complete.
#[inline(always)]
pub fn prefetch_cells(core: &Core, session: &Session, args: Args<'_>, prepared: &PreparedRequest) {
    if let Some(FirstKey { index, slot, hash }) = prepared.first_key {
        core.keyspace.database(session.db).prefetch(&HashedKey { bytes: args.get(index), slot, hash });
    }
}

/// Prefetches the key's entry, or the space for a new entry. This is the third stage.
#[inline(always)]
pub fn prefetch_entry(core: &Core, session: &Session, args: Args<'_>, prepared: &PreparedRequest) {
    if let Some(FirstKey { index, slot, hash }) = prepared.first_key {
        let key = HashedKey { bytes: args.get(index), slot, hash };
        let database = core.keyspace.database(session.db);
        let may_add = || prepared.entry.is_some_and(|entry| entry.spec.flags.contains(Flags::DENYOOM));
        if !database.prefetch_entry(&key) && may_add() {
            database.prefetch_insert(&key);
            core.keyspace.access_clock.prefetch(hash);
        }
    }
}
