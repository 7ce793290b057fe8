//! What is known of a request before it runs, and memory that is asked for early.

use crate::clients::Session;
use crate::command_table::{Entry, FirstKey, Flags};
use crate::keyspace::HashedKey;
use crate::resp::Args;
use crate::server::Core;

/// What is known of a request before it runs: its row, and where its first key is.
#[derive(Clone, Copy, Debug)]
pub struct Prepared {
    pub(super) entry: Option<Entry>,
    pub(super) first_key: Option<FirstKey>,
    /// It is longer than all that may be in use, and lacks what is too much.
    pub(super) is_cut: bool,
}

impl Prepared {
    /// The same of a request of which something is missing, or not.
    #[inline]
    pub fn cut(self, is_cut: bool) -> Self {
        Self { is_cut, ..self }
    }
}

/// Look a request's row up, hash its first key, and start to load the table of that key's slot.
///
/// A pipeline's requests are prepared some at a time: their cache misses overlap instead of adding up.
#[inline(always)]
pub fn prepare(core: &Core, session: &Session, args: Args<'_>) -> Prepared {
    let entry = core.server.command(session, args.get(0));
    let first_key = entry.and_then(|entry| entry.spec.first_key_index).filter(|index| *index < args.len());
    let first_key = first_key.map(|index| {
        let key = core.keyspace.hash_key(args.get(index));
        core.keyspace.database(session.db).prefetch_table(key.slot);
        FirstKey { index, slot: key.slot, hash: key.hash }
    });
    Prepared { entry, first_key, is_cut: false }
}

/// The second stage of [`prepare`], when what the first one asked for has come: the cells of the key's table.
#[inline(always)]
pub fn prefetch_cells(core: &Core, session: &Session, args: Args<'_>, prepared: &Prepared) {
    if let Some(FirstKey { index, slot, hash }) = prepared.first_key {
        core.keyspace.database(session.db).prefetch(&HashedKey { bytes: args.get(index), slot, hash });
    }
}

/// The third stage: the key's entry, or the room for it.
#[inline(always)]
pub fn prefetch_entry(core: &Core, session: &Session, args: Args<'_>, prepared: &Prepared) {
    if let Some(FirstKey { index, slot, hash }) = prepared.first_key {
        let key = HashedKey { bytes: args.get(index), slot, hash };
        let database = core.keyspace.database(session.db);
        let may_add = || prepared.entry.is_some_and(|entry| entry.spec.flags.contains(Flags::DENYOOM));
        if !database.prefetch_entry(&key) && may_add() {
            database.prefetch_room(&key);
            core.keyspace.access_clock.prefetch(hash);
        }
    }
}
